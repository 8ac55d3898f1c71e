package proxy

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/tenant"
	"jetway/test/harness"
)

// startRuled starts a proxy with these filters for a.test, *.apps.test and a.test/shop. Domain d has the sub-domains worker, api
// and the restricted mgt; a.test/private and secret.test are restricted, too. a.test/self has no domain.
func startRuled(t *testing.T, filters filter.Config, serve func(net.Conn)) *testProxy {
	t.Helper()
	var members []balancer.Member
	port := portOf(t, startMember(t, serve))
	for _, id := range []string{"m1", "m2"} {
		members = append(members, balancer.Member{ID: id, Domain: "d", Host: "127.0.0.1", HTTP: port, Weight: 1})
	}
	members = append(members, balancer.Member{ID: "api", Domain: "d", SubDomains: []string{"api", "mgt"}, Host: "127.0.0.1", Weight: 1,
		HTTP: portOf(t, startMember(t, mirrorMember("X-From: api\r\n")))})
	p := startCluster(t, nil, balancer.ClusterConfig{}, members)
	routing := testRouting(t, balancer.ClusterConfig{RewriteLocation: true})
	tenants, err := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 42}, {Name: "beta", ID: 7}}, nil)
	if err == nil {
		routing.Tenants, err = tenant.NewResolver(tenant.Config{RefuseUnknown: true, Identify: []tenant.Rule{{Host: "{tenant}.apps.test"}, {Path: "/t/{tenant}/"}, {Query: "tenant"}}}, tenants)
	}
	if err != nil {
		t.Fatal(err)
	}
	base, inside := routing.Clusters[0], []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	routing.Clusters = nil
	chains := filter.NewSet(testLog()).Prepare(func(string) ([]byte, error) { return []byte("{}\n"), nil })
	add := func(service string, id balancer.ClusterID, allowed []netip.Prefix, hosts ...string) {
		c := base
		c.Service, c.Key, c.AllowFrom, c.Hosts = service, id, allowed, hosts
		routing.Clusters = append(routing.Clusters, c)
		if err := chains.Add(id, filters.Entries()); err != nil {
			t.Fatal(err)
		}
	}
	add("s", base.Key, nil, "a.test", "*.apps.test", "a.test/shop")
	add("s", balancer.ClusterID{Domain: "d", SubDomain: "api"}, nil)
	add("s", balancer.ClusterID{Domain: "d", SubDomain: "mgt"}, inside, "a.test/private", "secret.test")
	add("self", balancer.WithoutDomain("self"), nil, "a.test/self")
	chains.Fill(&routing)
	p.router.Configure(routing)
	return p
}

func responding(m filter.Match, text string) filter.Rule {
	return filter.Rule{Match: m, Filters: filter.Config{Respond: &filter.Respond{Status: 200, Body: "<" + text + ">"}}}
}

func rewriting(prefix string, to filter.URLRewrite) filter.Rule {
	return filter.Rule{Match: filter.Match{Prefix: prefix}, Filters: filter.Config{URLRewrite: &to}}
}

// TestMostSpecificRule: the order of the rules and the spelling of the path do not matter.
func TestMostSpecificRule(t *testing.T) {
	t.Parallel()
	type is = filter.Match
	rules := filter.Rules{responding(is{Prefix: "/"}, "all"), responding(is{Regex: `\.php$`}, "regex"), responding(is{Prefix: "/a/"}, "a"), responding(is{Prefix: "/a/b"}, "ab"),
		responding(is{Prefix: "/a", Query: map[string]string{"v": "x y"}}, "query"), responding(is{Prefix: "/a", Headers: map[string]string{"x-v": "2"}}, "header"),
		responding(is{Prefix: "/a", Methods: []string{"PUT"}}, "method"), responding(is{Path: "/a/b"}, "exact"), responding(is{Path: "/é"}, "accent"), responding(is{Path: "/"}, "root")}
	for round := range 2 {
		p := startRuled(t, filter.Config{Rules: rules}, mirrorMember(""))
		for request, want := range map[string]string{"GET /": "root", "GET /ab": "all", "GET /A": "all", "GET /x.php?a": "regex", "GET /x.ph%70;a": "regex", "GET /a/x.php": "a", "GET /a": "a",
			"GET /a/b": "exact", "GET //%61;x//b": "exact", "GET /./a/b": "exact", "GET /a/b/": "ab", "GET /a/bc": "a", "GET /a/x%2Fy": "a", "GET /%C3%a9": "accent",
			"GET /a?w&v=x+y": "query", "GET /a?%76=x%20y": "query", "GET /a?v=x": "a", "GET /a?v=x+y\nX-V: 1\nX-V: 2": "header", "PUT /a\nX-V: 2": "method", "PUT /a/b/c": "ab",
			"GET /a/b/" + strings.Repeat("x/", 400): "ab"} {
			p.expect(t, request, "<"+want+">")
		}
		for _, path := range []string{"/a%2Fb", `/a\b`, "/a%5cb", `/\x/a`} {
			p.expect(t, "GET "+path, "(bad_path,")
		}
		if rules = append(rules[5:], rules[:5]...); round == 0 {
			e, err := p.Explain(ExplainRequest{Method: "GET", Target: "/a/b/c", Headers: [][2]string{{"Host", "a.test"}}, Client: netip.MustParseAddr("127.0.0.1")})
			if err != nil || e.Status != 200 || !strings.Contains(fmt.Sprint(e.Filters), "rule 4 matches: path_prefix /a/b") {
				t.Errorf("explain: %+v, %v", e, err)
			}
		}
	}
}

func TestSettingsOfRules(t *testing.T) {
	t.Parallel()
	below := func(prefix string, route balancer.Rule) filter.Rule {
		return filter.Rule{Match: filter.Match{Prefix: prefix}, Route: route, Restricted: route.SubDomain == "mgt"}
	}
	slow := make(chan struct{})
	defer close(slow)
	p := startRuled(t, filter.Config{RequestHeaders: filter.RequestHeaders{{Name: "X-A", Value: "service"}, {Name: "X-B", Value: "service"}}, ResponseHeaders: filter.ResponseHeaders{{Name: "X-C", Value: "service"}},
		Rules: filter.Rules{below("/api", balancer.Rule{SubDomain: "api"}), below("/admin", balancer.Rule{SubDomain: "mgt"}), below("/small", balancer.Rule{Body: 1}),
			below("/login", balancer.Rule{SourceRate: 0.001}), below("/reset", balancer.Rule{SourceRate: 0.001}), below("/export", balancer.Rule{TenantRate: 0.001, TenantBurst: 1}),
			below("/slow", balancer.Rule{Timeouts: balancer.Timeouts{ResponseHeader: 1e6}}),
			{Match: filter.Match{Regex: `^/\.git`}, Filters: filter.Config{Respond: &filter.Respond{Status: 403}}},
			{Match: filter.Match{Path: "/own"}, Filters: filter.Config{RequestHeaders: filter.RequestHeaders{{Name: "X-B", Value: "rule"}}, ResponseHeaders: filter.ResponseHeaders{{Name: "X-D", Value: "rule"}}}},
			{Match: filter.Match{Path: "/none"}, Filters: filter.Config{Off: []string{"request_headers"}}}}},
		func(c net.Conn) {
			buf := make([]byte, 4096)
			n, _ := c.Read(buf)
			if strings.HasPrefix(string(buf), "GET /slow") {
				<-slow
			}
			fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n%s", buf[:n])
		})
	p.expect(t, "GET /api/x", "X-From: api")
	p.expect(t, "GET /API/x", "HTTP/1.1 200 ", "!X-From")
	for _, path := range []string{"/admin", "/ADMIN/x", "//%61dmin;a/"} {
		p.expect(t, "GET "+path, "(no_host,")
	}
	p.expect(t, "GET //x/admin", "\nGET /x/admin ")
	p.expect(t, "GET /%2eGIT/config", "HTTP/1.1 403 ")
	e, err := p.Explain(ExplainRequest{Method: "GET", Target: "/admin", Headers: [][2]string{{"Host", "a.test"}}, Client: netip.MustParseAddr("10.0.0.1")})
	if err != nil || e.Status != 0 || e.RoutingDecision.Cluster.Config.Key.SubDomain != "mgt" {
		t.Errorf("from inside: %+v, %v", e, err)
	}
	p.expect(t, "GET /own", "\nX-A: service\n", "X-B", "\nX-B: rule\n", "\nX-C: service\n", "\nX-D: rule\n")
	p.expect(t, "GET /none", "!X-A", "\nX-C: service\n")
	p.expect(t, "POST /small\nContent-Length: 2", "HTTP/1.1 413 ")
	for _, path := range []string{"/login", "/reset", "/export?tenant=acme", "/export?tenant=beta"} {
		p.expect(t, "GET "+path, "HTTP/1.1 200 ")
		p.expect(t, "GET "+path, "HTTP/1.1 429 ", "Retry-After")
	}
	p.expect(t, "GET /?tenant=acme", "HTTP/1.1 200 ")
	p.expect(t, "GET /slow", "HTTP/1.1 504 ")
}

func TestRedirects(t *testing.T) {
	t.Parallel()
	type to = filter.Redirect
	var rules filter.Rules
	cases := []struct {
		to         to
		rest, want string
	}{
		{to{URL: "https://b.test"}, "/a%20b?q=%2F", "https://b.test/0/a%20b?q=%2F"},
		{to{URL: "https://b.test:8443/new#top"}, "/a?q", "https://b.test:8443/new?q#top"},
		{to{URL: "/new?"}, "?q", "http://a.test/new"},
		{to{URL: "/new?r"}, "?q", "http://a.test/new?r"},
		{to{Scheme: "https", Port: 443}, "", "https://a.test/4"},
		{to{Hostname: "::1", Port: 81}, "", "http://[::1]:81/5"},
		{to{Path: filter.NewPath{Prefix: "/v2/"}}, "/a/?q", "http://a.test/v2/a/?q"},
		{to{Path: filter.NewPath{Prefix: "/"}}, "", "http://a.test/"},
		{to{Path: filter.NewPath{Prefix: "/"}}, "//other.test/", "http://a.test//other.test/"},
	}
	statuses := []string{"301", "302", "303", "307", "308"}
	for i, c := range cases {
		c.to.Status = statuses[i%5]
		rules = append(rules, filter.Rule{Match: filter.Match{Prefix: fmt.Sprint("/", i)}, Filters: filter.Config{Redirect: &c.to}})
	}
	rules = append(rules, responding(filter.Match{Path: "/health"}, "ok"))
	p := startRuled(t, filter.Config{Rules: rules, Redirect: &to{URL: "/there", Status: "302"}, ResponseHeaders: filter.ResponseHeaders{{Name: "X-A", Value: "a"}}}, mirrorMember(""))
	for i, c := range cases {
		p.expect(t, fmt.Sprint("GET /", i, c.rest), "HTTP/1.1 "+statuses[i%5], "\nLocation: "+c.want+"\n", "\nX-A: a\n")
	}
	p.expect(t, "GET /health", "<ok>", "!Location")
	p.expect(t, "GET /here", "\nLocation: http://a.test/there\n")
	p.expect(t, "GET /there", "\nGET /there ") // no loop
}

// TestServiceWithoutDomain: it responds whatever the tenant is, and is no cluster for operators.
func TestServiceWithoutDomain(t *testing.T) {
	t.Parallel()
	p := startRuled(t, filter.Config{Rules: filter.Rules{{Match: filter.Match{Path: "/self/a"}, Filters: filter.Config{Respond: &filter.Respond{Status: 200, File: "a.json"}}}}}, mirrorMember(""))
	p.expect(t, "GET /self/a?tenant=nobody", "HTTP/1.1 200 ", "\nContent-Type: application/json\n", "{}")
	p.expect(t, "HEAD /self/a", "\nContent-Length: 3\n", "!{}")
	p.expect(t, "GET /self/b", "HTTP/1.1 404 ")
	if n := len(p.router.Table().Clusters()); n != 3 {
		t.Errorf("%d clusters", n)
	}
}

func TestURLRewrite(t *testing.T) {
	t.Parallel()
	type to = filter.URLRewrite
	strip := to{Path: filter.NewPath{Prefix: "/"}}
	rewriting := func(prefix string, to to) filter.Rule { // as an exception to the last rule
		r := rewriting(prefix, to)
		r.Filters.Off = []string{"respond"}
		return r
	}
	p := startRuled(t, filter.Config{Rules: filter.Rules{rewriting("/app", strip), rewriting("/t/acme", strip), rewriting("/shop", strip), rewriting("/v1/a", to{Path: filter.NewPath{Prefix: "/v2"}}),
		rewriting("/full", to{Path: filter.NewPath{Full: "/index.php"}}), rewriting("/host", to{Hostname: "in.test:8080"}), rewriting("/beta", to{Hostname: "beta.apps.test"}),
		rewriting("/secret", to{Hostname: "secret.test"}), {Match: filter.Match{Prefix: "/admin"}, Route: balancer.Rule{SubDomain: "mgt"}, Restricted: true},
		{Match: filter.Match{Prefix: "/metrics"}, Filters: filter.Config{Respond: &filter.Respond{Status: 404, Body: "no"}}},
		{Filters: filter.Config{Respond: &filter.Respond{Status: 404}}}}},
		mirrorMember("Location: /login\r\nContent-Location: http://in.test:8080/x\r\nSet-Cookie: a=b; Domain=in.test; Path=/\r\n"))
	p.expect(t, "GET /app/x?y\nX_Forwarded_Prefix: /other", "\nGET /x?y ", "\nX-Forwarded-Prefix: /app\n", "!/other", "\nLocation: /app/login\n", "; Domain=in.test; Path=/app\n", "http://in.test:8080/x")
	for sent, want := range map[string]string{"/app": "/", "/app?a/b": "/?a/b", "/%61pp/a%2Fb%20": "/a%2Fb%20", "//app;v/x;w": "/x;w", "/app;jsessionid=1": "/;jsessionid=1", "/shop/x": "/x",
		"/v1//a/x": "/v2/x", "/v1/a": "/v2", "/v1/a/": "/v2/", "/full/x?y": "/index.php?y", "/t/acme/x": "/x", "/t/acme/x?tenant=acme": "/x?tenant=acme"} {
		p.expect(t, "GET "+sent, "\nGET "+want+" HTTP")
	}
	p.expect(t, "GET /app?q\nAccept: text/html", "HTTP/1.1 302 ", "\nLocation: http://a.test/app/?q\n")
	p.expect(t, "GET /app/\nAccept: text/html", "\nGET / HTTP")
	p.expect(t, "GET /host", "\nHost: ", "\nHost: in.test:8080\n", "\nX-Forwarded-Host: a.test\n", "\nContent-Location: http://a.test/x\n", "a=b; Path=/\n")
	for _, path := range []string{"/app/admin", "/app/%41dmin/x", "/app/private", "/app/metrics", "/secret"} {
		p.expect(t, "GET "+path, "(no_host,")
	}
	for _, path := range []string{"/app//admin", "/app/admin%2Fx", "/app%2Fx", "/app/..;/admin"} {
		p.expect(t, "GET "+path, "!HTTP/1.1 200")
	}
	for _, path := range []string{"/app/t/beta/", "/t/acme/t/beta/", "/t/acme/x?tenant=beta", "/beta"} {
		p.expect(t, "GET "+path, "(ambiguous_tenant,")
	}
}

// TestGroups: a group is as the client has spelled it, and cannot leave its place in the new URL.
func TestGroups(t *testing.T) {
	t.Parallel()
	rewrite := func(regex, to string) filter.Rule {
		return filter.Rule{Match: filter.Match{Regex: regex}, Filters: filter.Config{URLRewrite: &filter.URLRewrite{Path: filter.NewPath{Full: to}}}}
	}
	redirect := func(regex, to string) filter.Rule {
		return filter.Rule{Match: filter.Match{Regex: regex}, Filters: filter.Config{Redirect: &filter.Redirect{URL: to, Status: "301"}}}
	}
	p := startRuled(t, filter.Config{Rules: filter.Rules{rewrite(`^/api(/|$)(.*)`, "/$2"), rewrite(`^/cut(.*)`, "$1"), rewrite(`^/wiki/(.*)`, "/index.php?title=$1"), rewrite(`^/as/(\w+)`, "/?tenant=$1"),
		rewrite(`^/swap/([^/]+)/([^/]+)(/x)?`, "/$2/$1$3"), redirect(`^(/old.+)\.html$`, "$1"), redirect(`^/go(.*)`, "https://b.test$1"), redirect(`^/find/(.*)`, "https://b.test?q=$1"),
		responding(filter.Match{HeaderRegexes: map[string]string{"accept": `(activity|ld)\+json`}}, "header"), responding(filter.Match{QueryRegexes: map[string]string{"dl": "^a b"}}, "query")}}, mirrorMember(""))
	for sent, want := range map[string]string{"/api": "/", "/api/?a": "/?a", "/%61pi//g%2fp/a%20b%3F%2541;v?q": "/g%2fp/a%20b%3F%2541;v?q", "/cut/a": "/a", "/cuta": "/a", "/swap/%c3%a9;p/b/y": "/b/%c3%a9",
		"/wiki/A&tenant=b+c%26?x=1": "/index.php?title=A%26tenant%3Db%2Bc%26&x=1", "/wiki/?": "/index.php?title="} {
		p.expect(t, "GET "+sent, "\nGET "+want+" HTTP")
	}
	for sent, want := range map[string]string{"/old/a%20b.html?q": "http://a.test/old/a%20b?q", "/go": "https://b.test/", "/go.other.test/a": "https://b.test/.other.test/a", "/go@other.test": "https://b.test/@other.test",
		"/find/a&b?c": "https://b.test/find/a&b?q=a%26b"} {
		p.expect(t, "GET "+sent, "\nLocation: "+want+"\n")
	}
	for _, path := range []string{"/cut..", "/cut%2e%2e/x", "/api/private", "/api/t/beta/", "/as/beta"} {
		p.expect(t, "GET "+path, "!HTTP/1.1 200")
	}
	p.expect(t, "GET /\nAccept: text/html\nAccept: application/ld+json; a=b", "<header>")
	p.expect(t, "GET /?x&d%6c=a+bc", "<query>")
	p.expect(t, "GET /?dl=ca+b\nAccept: application/json", "\nGET /?dl")
}

// TestRulesWithOtherFeatures: a rule's own limit for requests at a time, and headers on its redirects.
func TestRulesWithOtherFeatures(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}), make(chan struct{})
	p := startRuled(t, filter.Config{HSTS: filter.HSTS(time.Hour), Rules: filter.Rules{{Match: filter.Match{Prefix: "/export"}, Route: balancer.Rule{TenantInFlight: 1}},
		{Match: filter.Match{Prefix: "/old"}, Filters: filter.Config{Redirect: &filter.Redirect{URL: "/new", Status: "301"}}}}}, func(c net.Conn) {
		buf := make([]byte, 4096)
		if n, _ := c.Read(buf); strings.HasPrefix(string(buf[:n]), "GET /export/slow") {
			close(arrived)
			<-release
		}
		fmt.Fprint(c, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
	})
	defer close(release)
	fmt.Fprint(dial(t, p.address), "GET /export/slow?tenant=acme HTTP/1.1\r\nHost: a.test\r\n\r\n")
	<-arrived
	p.expect(t, "GET /export?tenant=acme", "HTTP/1.1 429 ")
	p.expect(t, "GET /export?tenant=beta", "HTTP/1.1 200 ")
	p.expect(t, "GET /?tenant=acme", "HTTP/1.1 200 ")

	cfg := *p.activeConfig.Load()
	cfg.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	p.activeConfig.Store(&cfg)
	p.expect(t, "GET /old\nX-Forwarded-Proto: https", "\nLocation: https://a.test/new\n", "Strict-Transport-Security")
}

// TestRedirectToHTTPSKeepsPrefix: it is for the path of the client.
func TestRedirectToHTTPSKeepsPrefix(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{RedirectPort: 443}, mirrorMember(""), &filter.URLRewrite{Path: filter.NewPath{Full: "/other"}})
	p.expect(t, "GET /app/x?y", "\nLocation: https://a.test/app/x?y\n")
}

// TestRewriteOnce: a retry has the same path as the first attempt.
func TestRewriteOnce(t *testing.T) {
	t.Parallel()
	var failed atomic.Bool
	p := startRuled(t, filter.Config{Rules: filter.Rules{rewriting("/a", filter.URLRewrite{Path: filter.NewPath{Prefix: "/"}})}}, func(c net.Conn) {
		if failed.Swap(true) {
			mirrorMember("")(c)
		} else {
			c.Read(make([]byte, 4096))
		}
	})
	p.expect(t, "GET /a/a/a", "\nGET /a/a HTTP")
}

func manyRules(n int) (rules filter.Rules) {
	for i := range n - 1 {
		rules = append(rules, responding(filter.Match{Prefix: fmt.Sprint("/services/", i)}, ""))
	}
	return append(rules, rewriting("/services", filter.URLRewrite{Path: filter.NewPath{Prefix: "/"}}))
}

func TestRulesAllocateNothing(t *testing.T) {
	harness.Thorough(t)
	if raceEnabled {
		t.Skip("the race detector allocates")
	}
	requireNoAllocations(t, startRuled(t, filter.Config{Rules: manyRules(1000)}, echoMember(plainAnswer)))
	inheriting := filter.Rules{{Match: filter.Match{Regex: "/"}}, {Filters: filter.Config{Off: []string{"respond"}}}}
	requireNoAllocations(t, startRuled(t, filter.Config{Rules: inheriting}, echoMember(plainAnswer)))
}

// TestRulesSeeReplacedHeaders: a rule reads the headers that Jetway writes anew for members, in each spelling that Jetway follows.
// Those about the client count only from a trusted proxy.
func TestRulesSeeReplacedHeaders(t *testing.T) {
	t.Parallel()
	type is = filter.Match
	type has = map[string]string
	rules := filter.Rules{responding(is{Prefix: "/a", Headers: has{"upgrade": "websocket"}}, "rule"), responding(is{Prefix: "/b", Headers: has{"connection": "Upgrade"}}, "rule"),
		responding(is{Prefix: "/c", HeaderRegexes: has{"upgrade": "^websocket$"}}, "rule"), responding(is{Prefix: "/d", Headers: has{"x-forwarded-proto": "http"}}, "rule"),
		responding(is{Prefix: "/e", Headers: has{"x-forwarded-for": "10.0.0.1"}}, "rule")}
	for i := range 10 { // so many have an index
		rules = append(rules, responding(is{Prefix: "/a", Headers: has{"x-v": fmt.Sprint(i)}}, "other"))
	}
	p := startRuled(t, filter.Config{Rules: rules}, mirrorMember(""))
	for _, path := range []string{"/a", "/b", "/c"} {
		p.expect(t, "GET "+path, "!<rule>")
		for _, headers := range []string{"Connection: Upgrade\nUpgrade: websocket", "Connection: keep-alive, upgrade\nUpgrade: WebSocket"} {
			p.expect(t, "GET "+path+"\n"+headers+"\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\nSec-WebSocket-Version: 13", "<rule>")
		}
	}
	p.expect(t, "GET /d\nX-Forwarded-Proto: http", "!<rule>")
	cfg := *p.activeConfig.Load()
	cfg.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	p.activeConfig.Store(&cfg)
	p.expect(t, "GET /d\nX-Forwarded-Proto: http", "<rule>")
	p.expect(t, "GET /e\nX-Forwarded-For: 10.0.0.1", "!<rule>")
}
