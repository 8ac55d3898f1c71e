package proxy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// TestRulesReadAsMembersDo: no other spelling of what a member gets leads past a rule.
func TestRulesReadAsMembersDo(t *testing.T) {
	t.Parallel()
	others := ""
	for i := range 10 { // so many have an index
		others += fmt.Sprintf(`{headers: {X-V: "%d"}, respond: 404}, `, i)
	}
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: ["*.app.test"], domains: {web: {}}, identify: [], rules: [` + others + `
    {headers: {Host: a.app.test}, respond: 403}, {headers_regex: {Host: '^b\.app\.test$'}, respond: 403}, {headers: {Connection: Upgrade}, respond: 403},
    {headers: {Host: bücher.app.test}, respond: 403}, {headers: {X-Debug: "1"}, respond: 403}, {headers: {X-Plain: "1"}, respond: {status: 202}}, {query_params_regex: {export: "^a b"}, respond: 403},
    {headers: {X-Forwarded-Proto: http}, respond: 403}, {headers: {X-Forwarded-Host: inside.test}, respond: {status: 202}}]}`})
	for _, host := range []string{"a.app.test", "A.app.test", "a.app.test:8280", "a.app.test.", "B.app.test.:80", "xn--bcher-kva.app.test"} {
		s.want("GET "+host+"/", "status 403")
	}
	for request, status := range map[string]string{"": "200", "\nConnection: Upgrade, Connection": "403", "\nX_Debug: 1": "403", "\nX-Debug: \x85 1\xa0": "403", "\nX_Plain: 1": "200", "?export=%61+b100%": "403",
		"\nX-Forwarded-Proto: https, HTTP": "403", "\nX-Forwarded-Proto: http\nX-Forwarded-Proto: https": "200",
		"\nX-Forwarded-Host: inside.test": "202", "\nX-Forwarded-Host: inside.test\nX-Forwarded-Host: c.app.test": "200"} {
		s.want("GET c.app.test/"+request, "status "+status)
	}
}

func TestConditionsWithHTTP3(t *testing.T) {
	t.Parallel()
	s := start(t, plan{http3: true, services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /a, headers: {Host: app.test}, respond: 403},
    {headers_regex: {Cookie: "^a=b; beta=1$"}, respond: 403}]}`})
	s.want("GET /", "status 200")
	s.want("GET app.test:8443/a", "status 403")
	s.want("GET /\nCookie: a=b\nCookie: beta=1", "status 403")
}

func (s *site) wantStatuses(all map[string]string) {
	s.t.Helper()
	for request, status := range all {
		s.want("GET "+request, "status "+status)
	}
}

// TestGuardReadsAnyParameter: PHP, ASP.NET, Ruby and Node.js know other spellings of a parameter.
func TestGuardReadsAnyParameter(t *testing.T) {
	t.Parallel()
	for _, others := range []string{"", strings.Repeat(`{headers: {X-V: "1"}, respond: 404}, `, 10)} { // so many have an index
		s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [` + others + `
    {query_params: {my_action: delete}, basic_auth: users}, {query_params_regex: {export: "^all$"}, respond: 403}, {query_params: {plain: "1"}, respond: {status: 202}}]}`})
		s.wantStatuses(map[string]string{"/?my_action=delete": "401", "/?my.action=delete": "401", "/?+my_action=delete": "401", "/?MY_action=d%65lete": "401", "/?my[action=delete": "401", "/??my_action=delete": "401",
			"/?my_action[]=delete": "401", "/?a=1;my_action=delete": "401", "/?my_action=delete;a": "401", "/?my_action=x&my_action=delete": "401", "/?Export=all": "403",
			"/?my_actions=delete": "200", "/?a=delete": "200", "/?my_action=deleted": "200", "/?plain=1": "202", "/?PLAIN=1": "200"})
		s.want("GET /?my_action=x&my_action=delete"+password("ann", "secret"), "status 200")
	}
}

// TestSecondValuePassesNoGuard: one value must not choose the rule while the member follows the other.
func TestSecondValuePassesNoGuard(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, basic_auth: users, rules: [{query_params: {action: login}, basic_auth: off},
    {query_params: {action: "a;b"}, basic_auth: off}, {headers: {X-Action: ping}, basic_auth: off}, {headers_regex: {Cookie: open=1}, basic_auth: off},
    {query_params_regex: {file: '\.css$'}, basic_auth: off}, {query_params: {action: view}, basic_auth: off, forward_auth: LOGIN}, {query_params: {tag: a}, timeouts: {total: 1m}}]},
  open: {hosts: [open.test], domains: {other: {}}, rules: [{query_params: {tag: a}, timeouts: {total: 1m}}, {query_params: {tag: b}, timeouts: {total: 2m}},
    {query_params: {tag: secret}, basic_auth: users}]}`})
	s.wantStatuses(map[string]string{"/?action=login": "200", "/?action=login&action=login": "200", "/?action=a;b": "200", "/?Action=login": "401",
		"/?file=a.css": "200", "/?file=a.css;v=1.css": "200", "/?file=secret;.css": "400",
		"/?action=login&action=delete": "400", "/?action=delete&action=login": "400", "/?action=login&+action=delete": "400", "/?action=login&a;action=delete": "400",
		"/\nX-Action: ping": "200", "/\nX-Action: ping\nX-Action: delete": "400", "/\nX-Action: ping\nX_Action: delete": "400", "/\nCookie: a=1\nCookie: open=1": "200",
		"/?action=view\nCookie: sid=1": "200", "/?action=view&action=delete\nCookie: sid=1": "400", "/?Action=view\nCookie: sid=1": "400",
		"/?tag=a&tag=b" + password("ann", "secret"): "200", "open.test/?tag=a&tag=b": "200", "open.test/?tag=a&tag=b&tag=secret": "401"})
}

// TestQueryReplacesNoRewrite: PHP takes the last value of a parameter, which is the client's.
func TestQueryReplacesNoRewrite(t *testing.T) {
	t.Parallel()
	const rewrite = `{path_regex: "^/(.*)", url_rewrite: {replace_full_path: "/index.php?a=1&p=$1"}}`
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, basic_auth: users, rules: [{path: /status, basic_auth: off, url_rewrite: {replace_full_path: "/index.php?p=status"}}]},
  guarded: {hosts: [guarded.test], domains: {second: {}}, rules: [{path_prefix: /admin, respond: 403}, ` + rewrite + `]},
  open: {hosts: [open.test], domains: {third: {}}, rules: [` + rewrite + `]}`})
	s.wantStatuses(map[string]string{"/status?q=admin": "200", "/status?p=st%61tus": "200", "/status?p=admin": "400", "/status?+p=admin": "400",
		"guarded.test/items?p=items": "200", "guarded.test/items?p=admin": "400", "open.test/items?p=other": "200"})
}

// TestGroupKeepsNameWithSemicolon: without it, a DELETE of that file would be for its folder.
func TestGroupKeepsNameWithSemicolon(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: func(w http.ResponseWriter, r *http.Request) { w.Header().Set("X-Got", "<"+r.RequestURI+">") },
		services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path_regex: '^/files/(.*)$', url_rewrite: {replace_full_path: /store/$1}},
    {path_regex: '^/last(/|$)(.*)', url_rewrite: {replace_full_path: /store/$2}}, {path_regex: '^/both(/|$)(.*)', url_rewrite: {replace_full_path: /store$1$2}},
    {path_regex: '^/slash(/.*)', url_rewrite: {replace_full_path: /store$1}}, {path_regex: '^/user(/(\w+))/x', url_rewrite: {replace_full_path: /$2$1}},
    {path_regex: '^/lazy/(.*?)(x/)?(/?)$', url_rewrite: {replace_full_path: /store/$1$2$3}}, {path_regex: '^/nested/((.*/)?([^/]*))$', url_rewrite: {replace_full_path: /$1/thumb/$3}}]}`})
	s.want("GET /lazy/;n", "X-Got: </store/;n>")
	s.want("GET /nested/x/;n", "X-Got: </x/;n/thumb/;n>")
	s.want("GET /user/;other/ann/x", "X-Got: </ann/ann>")
	for _, folder := range []string{"files", "last", "both", "slash"} {
		for _, rest := range []string{";notes", ";old/keep.txt", ";a/;b", ";a/", "a/;b", "a;b", ""} {
			s.want("GET /"+folder+"/"+rest, "X-Got: </store/"+rest+">")
		}
	}
}

// TestGuardReadsAnyPath: for Express and Rails, a last slash means nothing. For nginx and Apache, a semicolon is a part of the name.
func TestGuardReadsAnyPath(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /metrics, basic_auth: users}, {path: /files/, respond: 403},
    {path: /own, respond: 403}, {path: /own/, respond: {status: 202}}, {path: /plain, respond: {status: 202}}, {path_regex: '\.php$', respond: 403}]},
  closed: {hosts: [closed.test], domains: {other: {}}, basic_auth: users, rules: [{path: /a, basic_auth: users}, {path: /b, forward_auth: LOGIN}, {path_prefix: /b, forward_auth: LOGIN}]}`})
	s.wantStatuses(map[string]string{"closed.test/a/": "401", "closed.test/b/": "401"})
	s.wantStatuses(map[string]string{"/metrics/": "401", "/Metrics//": "401", "/metrics/;a": "401", "/metrics/a": "200", "/files": "403", "/files/a": "200", "/own/": "202", "/plain/": "200", "/": "200",
		"/a.php;b": "403", "/a;b.php": "400", "/a;jsessionid=1": "200", "/metrics%2F": "400", `/metrics\`: "400", "/files/a%2F": "200"})
}

// TestGuardTakesLastSlash: the guard lets its own users in, and no mix of spellings leads past it.
func TestGuardTakesLastSlash(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /metrics, basic_auth: users}, {path_regex: ^/stats$, basic_auth: users},
    {path: /admin/, basic_auth: users}, {path_regex: ^/admin$, redirect_to: /admin/}, {path: /old/, basic_auth: users}, {path_regex: ^/old$, redirect_to: "http://app.test/old"},
    {path: /do, query_params: {a: login}, basic_auth: off}, {path: /do, basic_auth: users}, {path: /two/a, basic_auth: users}, {path_prefix: /two, forward_auth: LOGIN},
    {path_regex: '\.php$', respond: 403}, {path_regex: '^/u/(\w+)$', basic_auth: users, url_rewrite: {replace_full_path: /users/$1}},
    {path: /list/a/, methods: [POST], basic_auth: users}, {path_regex: ^/list/.*/$, respond: 403}]},
  api: {hosts: [app.test/api], domains: [app], rules: [{path: /api/metrics, basic_auth: users}, {path_regex: '\.sql$', respond: 403}]},
  closed: {hosts: [closed.test], domains: {other: {}}, basic_auth: users, rules: [{path: /a, basic_auth: off, forward_auth: LOGIN}]}`})
	s.wantStatuses(map[string]string{"/metrics/" + password("ann", "secret"): "200", "/stats/": "401", "/stats/" + password("ann", "secret"): "200", "/admin": "302", "/old": "403",
		"/do/?a=login": "200", "/do/?a=login&a=delete": "400", "/do%2F?a=login&a=delete": "400", "/two/a/": "401", "/a.php/": "403", "/a;b.php/": "400", "/u/ann/": "401", "/list/a": "200",
		"/API/metrics/": "401", "/API/a;b.sql": "400", "/API/metrics%2F": "400", "closed.test/a/\nCookie: sid=1": "400"})
	s.want("GET /u/ann/"+password("ann", "secret"), "GET /users/ann\n")
}

// TestReplyHidesNoGuard: a rule that would respond to another reading does not respond to this request.
func TestReplyHidesNoGuard(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /metrics, headers: {Accept: text/html}, redirect_to: /graphs, basic_auth: off}, {path: /metrics, basic_auth: users},
    {path: /do, query_params: {a: login}, basic_auth: off}, {path: /do, query_params: {old: "1"}, redirect_to: /new}, {path: /do, basic_auth: users},
    {path_regex: '\.bak$', headers: {X-A: "1"}, respond: {status: 202}}, {path_regex: '\.bak$', respond: 403}, {path: /moved, redirect_to: /new}]}`})
	s.wantStatuses(map[string]string{"/metrics\nAccept: text/html": "302", "/metrics/\nAccept: text/html": "401", "/do?a=login&old=1": "200", "/do?a=login&a=delete&old=1": "400",
		"/do/?a=login&a=delete&old=1": "400", "/do/?old=1": "401", "/a;b.bak\nX-A: 1": "400", "/moved/": "200"})
}

// TestSecondValueBelowRedirect: the redirect lets requests for its target pass.
func TestSecondValueBelowRedirect(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test, old.test], domains: {web: {}}, rules: [{redirect_to: {hostname: app.test}}, {path_prefix: /old, url_rewrite: {replace_prefix_match: /}},
    {path: /do, query_params: {a: login}, basic_auth: off}, {path: /do, basic_auth: users},
    {path: /x/do, redirect_to: {hostname: app.test}}, {path_prefix: /x, query_params: {a: login}, basic_auth: off}, {path_prefix: /x, basic_auth: users}]}`})
	s.wantStatuses(map[string]string{"/do/?a=login": "200", "/do/?a=login&a=delete": "403", "/old/do/?a=login&a=delete": "404", "/x/do?a=login": "200", "/x/do?a=login&a=delete": "400"})
}

// TestHomePageOfFrontController: the last slash of /index.php/ is that of the configuration.
func TestHomePageOfFrontController(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path_regex: '\.php$', respond: 404}, {path_regex: ^/stats$, respond: 404},
    {path_prefix: /s, url_rewrite: {replace_prefix_match: /stats}}, {path_regex: '^/p/(.*)', url_rewrite: {replace_full_path: /$1/}}, {path_regex: '^/(.*)', url_rewrite: {replace_full_path: /index.php/$1}}]},
  wiki: {hosts: [wiki.test], domains: {other: {}}, url_rewrite: {replace_prefix_match: /index.php}, rules: [{path: /index.php, redirect_to: /}, {path_regex: '\.php$', respond: 404}]}`})
	s.wantStatuses(map[string]string{"/": "200", "/about": "200", "/index.php/": "404", "/s/": "404", "/p/a.php": "404", "wiki.test/": "200", "wiki.test/a.php/": "404"})
}

// TestHomePageOfOtherFrontControllers: the group can have that slash, and the ^ of a class anchors nothing.
func TestHomePageOfOtherFrontControllers(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path_regex: '\.php$', respond: 404}, {path_regex: '^(/.*)', url_rewrite: {replace_full_path: /index.php$1}}]},
  wiki: {hosts: [wiki.test], domains: {other: {}}, rules: [{path_regex: '/[^/]+\.php$', respond: 404}, {path_regex: '^/(.*)', url_rewrite: {replace_full_path: /index.php/$1}}]}`})
	s.wantStatuses(map[string]string{"/": "200", "/about": "200", "/a.php/": "404", "wiki.test/": "200", "wiki.test/a.php/": "404"})
}

// TestLateParameterLiftsNoGuard: PHP and Node.js read only the first 1,000.
func TestLateParameterLiftsNoGuard(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, basic_auth: users, rules: [{query_params: {do: login}, basic_auth: off}]}`})
	s.wantStatuses(map[string]string{"/?" + strings.Repeat("a&", 999) + "do=login": "200", "/?" + strings.Repeat("a&", 1000) + "do=login": "400"})
}

// TestRuleReadsHostOfProxy: like Host, X-Forwarded-Host has the client's spelling.
func TestRuleReadsHostOfProxy(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{headers: {X-Forwarded-Host: admin.test}, respond: 403}]}`})
	s.wantStatuses(map[string]string{"/\nX-Forwarded-Host: admin.test:443": "403", "/\nX-Forwarded-Host: Admin.test.": "403", "/\nX-Forwarded-Host: admin.test.a": "200"})
}

// TestPatternWithGuardIgnoresCase: in another case, the path would go to the wider pattern, whose members can ignore that.
func TestPatternWithGuardIgnoresCase(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}, closed: {hosts: [app.test/internal], respond: 403}, fixed: {hosts: [app.test/ping], respond: {status: 202}},
  api: {hosts: [app.test/api], domains: [app], rules: [{path_prefix: /api/admin, basic_auth: users}, {path_regex: ^/api/.*\.sql$, respond: 403}, {path_prefix: /api/v, respond: {status: 202}}]}`})
	s.wantStatuses(map[string]string{"/Internal/a": "403", "/PING": "200", "/API/admin": "401", "/%41pi//Admin/a": "401", "/API/a.sql": "403", "/API/v": "200"})
}

// TestQueryLeadsToNoOtherPattern is TestQueryReplacesNoRewrite for the guards of host patterns.
func TestQueryLeadsToNoOtherPattern(t *testing.T) {
	t.Parallel()
	const rules = `rules: [{path_regex: "^/(.*)", url_rewrite: {replace_full_path: "/index.php?p=$1"}}]`
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, basic_auth: users},
  status: {hosts: [app.test/status], domains: [app], url_rewrite: {replace_full_path: "/index.php?p=status"}},
  shop: {hosts: [shop.test, open.test], domains: {shop: {}}, ` + rules + `},
  admin: {hosts: [shop.test/admin], domains: [shop], allow_from: [10.0.0.0/8]}, files: {hosts: [open.test/files], domains: [shop]}`})
	s.wantStatuses(map[string]string{"/status?q=admin": "200", "/status?p=admin": "400", "shop.test/items?p=items": "200", "shop.test/items?p=admin": "400", "open.test/items?p=other": "200"})
}

// TestPortPlaceholder: like {scheme}, {port} is what the client has used, also if a proxy in front has ended TLS.
func TestPortPlaceholder(t *testing.T) {
	t.Parallel()
	const services = `app: {hosts: [a.test], domains: {app: {}}, request_headers: {X-Origin: "{scheme}:{port};"}}`
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: services})
	const https = "\nX-Forwarded-Proto: https"
	s.want("GET a.test/", "http:8280;")
	s.want("GET a.test/"+https, "https:443;")
	s.want("GET a.test/\nX-Forwarded-Proto: http", "http:80;")
	s.want("GET a.test:8443/"+https, "https:8443;")
	s.want("GET a.test/\nX-Forwarded-Host: a.test:9443"+https, "https:9443;")
	s.want("GET a.test:8280/\nX-Forwarded-Host: a.test"+https, "https:443;")
	s.want("GET a.test/\nX-Forwarded-Port: 7443"+https, "https:7443;")
	s.want("GET a.test/\nX-Forwarded-Port: 1@b.test"+https, "https:443;")
	q, _ := parts("GET a.test/")
	q.TLS, q.PublicPort = true, 6443 // only the connection has the port, as with the PROXY protocol
	if got := string(must(s.Explain(q)).MemberHeaders); !strings.Contains(got, "https:6443;") {
		t.Errorf("the member gets %q", got)
	}
	start(t, plan{services: services}).want("GET a.test:8443/\nX-Forwarded-Port: 7443"+https, "http:8280;")
}

// TestGuardSeesQueryInPath: for Fastify 4, the path ends and the query begins at the first semicolon.
func TestGuardSeesQueryInPath(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /login, basic_auth: users}, {path_prefix: /admin, basic_auth: users},
    {path_prefix: /admin/public, basic_auth: off}, {path_regex: "^/reports/[^/]+/export$", respond: 403}, {query_params: {do: delete}, respond: 403},
    {query_params: {plain: "1"}, respond: {status: 202}}]}`})
	s.wantStatuses(map[string]string{"/login;/x": "400", "/admin;/public": "400", "/reports/1/export;/x": "400", "/a;do=delete": "403", "/a;b&do=delete": "403",
		"/login;jsessionid=1": "401", "/admin;a/b": "401", "/admin/public;a/b": "200", "/admin/public/b;jsessionid=1": "200", "/a;b/login": "200", "/a;do=list": "200", "/a;plain=1": "200",
		"/login/;/x": "400"})
	s = start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, basic_auth: users, rules: [{path_regex: "[.]css$", basic_auth: off}, {path_prefix: /open, basic_auth: off},
    {path_regex: "^/v/(.*)", basic_auth: off, url_rewrite: {replace_full_path: "/do/$1?mode=view"}}]}`})
	s.wantStatuses(map[string]string{"/data;/x.css": "400", "/data;/x": "401", "/x.css;jsessionid=1": "200", "/open;v=1/x": "200", "/v/a;mode=edit&": "400", "/v/a;jsessionid=1": "200"})
}
