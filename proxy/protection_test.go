package proxy_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"jetway/app/config/diff"
	"jetway/tenant"
	"jetway/test/harness"
)

// This file compares what orders, check and check --against say about protection with what requests get.

// guardedScene is a service with the domains web, sec and new.
type guardedScene struct {
	*rand.Rand
	login         string
	guards, rules []string
}

func newGuardedScene(t *testing.T, seed uint64) *guardedScene {
	port := serve(t, "login", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "staff" {
			w.WriteHeader(403)
		}
	})
	s := &guardedScene{Rand: rand.New(rand.NewPCG(seed, 56)), login: fmt.Sprintf(`forward_auth: "http://127.0.0.1:%d/?`, port)}
	s.guards = []string{s.guard(), s.guard(), s.guard()}
	for range 1 + s.IntN(3) {
		s.rules = append(s.rules, s.rule())
	}
	return s
}

func (s *guardedScene) oneOf(list ...string) string { return list[s.IntN(len(list))] }

func (s *guardedScene) guard() string {
	return s.oneOf("", "", "", "basic_auth: {users: ['ann:"+secretHash()+"']}", s.login+`staff"`, s.login+`all"`, "respond: 403")
}

func (s *guardedScene) rule() string {
	return "{" + s.oneOf("path_prefix: /a", "path_prefix: /a/b", "path: /a/b/c", "path_regex: 'c$'", "path_regex: '^/a'", "query_params: {q: '1'}", "query_params: {q: '2'}") + ", " +
		s.oneOf(s.guard(), s.guard(), s.guard(), "basic_auth: off", "forward_auth: off", "domain: web", "domain: sec", "domain: new", "redirect_to: /a/b/c",
			"split: {web: 0, sec: 1}", "split: {web: 1, sec: 0}", "split: {sec: 1, new: 1}") + "}"
}

func (s *guardedScene) String() string {
	return fmt.Sprintf(`app: {hosts: ["*.app.test"], rules: [%s], domains: {web: {%s}, sec: {tenant_range: none, %s}, new: {tenant_range: none, %s}}}`,
		strings.Join(s.rules, ", "), s.guards[0], s.guards[1], s.guards[2])
}

// strangerGets returns the statuses for a client without credentials.
func strangerGets(s *site) (statuses []int) {
	c := s.dial()
	for _, path := range []string{"/", "/a", "/A", "/a/b", "/a/b/c", "/c"} {
		for _, query := range []string{"", "?q=1", "?q=2", "?q=1&q=2"} {
			statuses = append(statuses, c.ask("GET acme.app.test"+path+query).StatusCode)
		}
	}
	return statuses
}

// withoutCaution takes those refusals out of statuses that only a redirect to itself has caused. Jetway refuses there
// whatever the login behind it would say, and also for a domain with the weight 0.
func (s guardedScene) withoutCaution(t *testing.T, statuses []int) []int {
	n := len(s.rules)
	s.rules = slices.DeleteFunc(slices.Clone(s.rules), func(rule string) bool { return strings.Contains(rule, "redirect_to") })
	if len(s.rules) < n && slices.Contains(statuses, 403) {
		for i, direct := range strangerGets(start(t, plan{services: s.String()})) {
			if statuses[i] == 403 && direct == 200 {
				statuses[i] = direct
			}
		}
	}
	return statuses
}

func letsIn(before, after []int) bool {
	for i := range before {
		if (before[i] == 401 || before[i] == 403) && after[i] == 200 {
			return true
		}
	}
	return false
}

// checkDetours adds redirects that let requests pass, and a rewrite with a query, to a service whose statuses are known. If check
// is content with that service, no stranger may get further by them, at the tenant's usual host or at its own.
func (s *guardedScene) checkDetours(t *testing.T, direct []int, service string) {
	if len(start(t, plan{services: service}).config.Warnings) > 0 {
		return
	}
	host := s.oneOf("acme.app.test", "shop.acme.test")
	redirect := "{path: /a/b/c, methods: [GET], redirect_to: 'http://" + host + "'" + s.oneOf("", "", ", domain: new") + "}, "
	c := start(t, plan{services: strings.Replace(service, "rules: [", "rules: ["+redirect+strings.Replace(redirect, "[GET]", "[GET, PUT]", 1)+
		"{path: /to, url_rewrite: {replace_full_path: '/c?q=1'}}, ", 1)}).dial()
	for path, i := range map[string]int{"/a/b/c": 16, "/a/b/c?q=1": 17, "/to": 21} { // as in strangerGets
		if letsIn(direct[i:i+1], []int{c.ask("GET " + host + path).StatusCode}) && (path != "/to" || direct[0] == 200) {
			t.Errorf("%s%s lets a stranger in, with %s before %s", host, path, redirect, service)
		}
	}
}

// TestNoProtectionVanishesSilently: whenever a stranger gets in who did not before, Jetway has said so.
func TestNoProtectionVanishesSilently(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	side := func(s *site) *diff.Side {
		list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1}}, nil)
		return must(diff.NewSide(s.config, list))
	}
	counts := map[string]int{}
	first, end := harness.Seeds(100)
	for seed := first; seed < end; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			scene := newGuardedScene(t, seed)
			was, old := scene.String(), start(t, plan{services: scene.String()})
			before, added := scene.withoutCaution(t, strangerGets(old)), ""
			switch i := scene.IntN(len(scene.rules)); scene.IntN(6) {
			case 0:
				scene.guards[scene.IntN(3)] = scene.guard()
			case 1:
				scene.rules[i] = scene.rule()
			case 2:
				scene.rules = slices.Delete(scene.rules, i, i+1)
			case 3:
				slices.Reverse(scene.rules)
			default:
				added = scene.rule()
				scene.rules = slices.Insert(scene.rules, i, added)
			}
			next := start(t, plan{services: scene.String()})
			if losses := diff.Compare(side(old), side(old)).Losses; len(losses) > 0 {
				t.Errorf("the same file loses %q: %s", losses, was)
			}
			if letsIn(before, strangerGets(next)) {
				if counts["against"]++; len(diff.Compare(side(old), side(next)).Losses) == 0 {
					t.Errorf("check --against is silent from\n%s to\n%s", was, scene)
				}
				// A rule says that it is meant by off, by the usual domain, or by a login of its own.
				if added != "" && !strings.Contains(added, "off") && !strings.Contains(added, "web") && !strings.Contains(added, `all"`) {
					if counts["check"]++; len(next.config.Warnings) == 0 {
						t.Errorf("check is silent about %s in\n%s", added, scene)
					}
				}
			}
			scene.checkDetours(t, before, was)
			to := scene.oneOf("sec", "new")
			lost := old.router.Table().ProtectionLost("app", "web", to)
			if old.release("web", to, 100, "acme"); letsIn(before, strangerGets(old)) {
				if counts["order"]++; len(lost) == 0 {
					t.Errorf("a release to %s needs no --force: %s", to, was)
				}
			}
		})
	}
	if min(counts["against"], counts["check"], counts["order"]) < 3 && end-first >= 200 {
		t.Errorf("too few of a kind: %v", counts)
	}
}

func TestCutoverFromTwoDomains(t *testing.T) {
	t.Parallel()
	table := start(t, plan{services: `app: {domains: {web: {hosts: [adm.test]}, sec: {hosts: ["*.app.test"], basic_auth: users},
		new: {hosts: ["*.app.test", adm.test], tenant_range: none}}}`}).router.Table()
	f := table.Tenants().Peek("acme")
	if p := table.PlanCutover(&f, "new", ""); !strings.Contains(p.Opens, "sec/worker has basic_auth") || !strings.Contains(p.Several, "both sec and web") {
		t.Errorf("%+v", p)
	}
}

func TestOtherServiceChangesNothing(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: lasting(), services: `app: {hosts: [app.test], cache: {ignore_cookies: [_ga], public_paths: [/s]}, domains: {web: {}}},
		other: {hosts: [other.test/api], affinity: {cookie: {name: shop}}, domains: {o: {}}}`})
	s.want("GET /files/a%2F..%2Fb", "status 200")
	s.want("GET other.test/api/a%2F..%2Fb", "bad_path")
	for path, cookie := range map[string]string{"/a": "shop-user=1", "/b": "_ga=1, sid=2", "/s/%252e%252e/me": "sid=2"} {
		s.want("GET " + path + "\nCookie: " + cookie)
		s.want("GET "+path, "!"+hit)
	}
}

func TestLoginIgnoresCaseOfAllLetters(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], rules: [{path_prefix: /ä, basic_auth: users}], domains: {web: {}}}`})
	s.want("GET /%C3%84/a", "status 401")
}

func TestLoginSeesPathOfOwnHost(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], forward_auth: LOGIN, domains: {web: {}}}`, login: func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Forwarded-Routed-Uri") == "/site/admin?a" {
			w.WriteHeader(403)
		}
	}})
	s.want("GET www.acme.test/admin?a\nX-Forwarded-Routed-Uri: /", "status 403")
	s.want("GET acme.app.test/site/admin?a", "status 403")
	s.want("GET shop.acme.test/admin?a", "status 200")
}

func TestExplainOwnHostWithoutTarget(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [bolt.app.test], domains: {web: {}}}`})
	s.want("GET www.acme.test/", "status 404", "!acme.app.test")
	if e := s.explain("GET www.acme.test/"); !strings.Contains(e.Text, "its target acme.app.test/site") {
		t.Error(e.Text)
	}
}

// TestRedirectToItselfAtOwnHost: there, the client's path is not the one that the rule matches.
func TestRedirectToItselfAtOwnHost(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}, rules: [{path_prefix: /site/a, basic_auth: users},
		{path: /site/a/b, redirect_to: /a/b}, {path: /site/a/c, redirect_to: /a/c, basic_auth: off}, {path: /site/d, redirect_to: /d}]}`})
	s.want("GET www.acme.test/a/b", "status 401")
	s.want("GET www.acme.test/a/c", "status 200")
	s.want("GET www.acme.test/d", "status 200")
	s.want("GET acme.app.test/site/a/b"+password("ann", "secret"), "status 302")
}

// TestFinalFormMeetsNoOtherGuard has requests that fall through a redirect, or are rewritten.
func TestFinalFormMeetsNoOtherGuard(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const (
		strip = `{path_prefix: /old, url_rewrite: {replace_prefix_match: /}`
		query = `{path_regex: '^/p/(.*)', url_rewrite: {replace_full_path: '/i?p=$1'}}, {path: /i, query_params: {p: admin}, basic_auth: users}`
		self  = `{path_regex: '^/', redirect_to: {hostname: acme.app.test}`
		own   = `redirect_to: 'http://shop.acme.test'`
		admin = `{path_regex: /admin, basic_auth: users}`
	)
	for _, c := range [][4]string{ // rules, settings of web, request, status
		{self + "}, " + admin, "", "acme.app.test/admin", "401"},
		{self + "}, " + admin, "", "acme.app.test/a", "200"},
		{self + ", basic_auth: off}, " + admin, "", "acme.app.test/admin", "200"},
		{self + "}, {path_regex: /a, respond: 200}, " + admin, "", "acme.app.test/admin", "401"},
		{self + ", domain: new}, {path_regex: /admin, domain: closed}", "", "acme.app.test/admin", "403"},
		{"{path_regex: ^/a, " + own + "}, {path_regex: '/$', " + own + "}, " + admin, "", "shop.acme.test/admin/", "401"},
		{"{path_prefix: /a, domain: new, " + own + "}", "basic_auth: users", "shop.acme.test/a", "403"},
		{"{path_prefix: /a, domain: new, " + own + "}", "", "shop.acme.test/a", "200"},
		{query, "", "acme.app.test/p/admin", "404"},
		{strip + "}, " + self + "}, {path_regex: ^/admin, basic_auth: users}", "", "acme.app.test/old/admin", "404"},
		{strip + "}, " + self + "}, {path_regex: ^/admin, basic_auth: users}", "", "acme.app.test/old/a", "200"},
		{query, "", "acme.app.test/p/a", "200"},
		{strip + "}, {path_prefix: /admin, domain: closed}", "", "acme.app.test/old/admin", "404"},
		{strip + "}, {path_prefix: /admin, domain: closed, respond: off}", "", "acme.app.test/old/admin", "200"},
		{strip + "}, " + admin, "", "acme.app.test/old/admin", "401"},
		{strip + ", basic_auth: off}, " + admin, "", "acme.app.test/old/admin", "200"},
	} {
		t.Run(c[0], func(t *testing.T) {
			start(t, plan{services: `app: {hosts: ["*.app.test"], rules: [` + c[0] + `], domains: {web: {` + c[1] +
				`}, new: {tenant_range: none}, closed: {tenant_range: none, respond: 403}}}`}).want("GET "+c[2], "status "+c[3])
		})
	}
}

// TestRewriteClosesOnlyHoles has rewrites that must work beside a guard, and those that would lead past one.
func TestRewriteClosesOnlyHoles(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const (
		strip = `url_rewrite: {replace_prefix_match: /}`
		root  = `hosts: [app.test], `
		below = `hosts: [app.test/app], ` + strip + `, `
		php   = root + `rules: [{path: /index.php, redirect_to: /}, {path_regex: '\.php$', respond: 404}, `
		gone  = `, gone: {hosts: [app.test/v1], respond: 410}`
		open  = below + `basic_auth: users, rules: [{path_prefix: /app/up, basic_auth: off`
		admin = below + `rules: [{path_prefix: /app/admin, basic_auth: users, url_rewrite: {replace_prefix_match: /admin}}, {path_prefix: /app/up, `
	)
	for _, c := range [][4]string{ // settings of app, other services, path, status
		{php + `{url_rewrite: {replace_full_path: /index.php}}]`, "", "/about", "200"},
		{php + `{path_regex: '^/old/(.*)p$', url_rewrite: {replace_full_path: '/$1p'}, methods: [GET]}]`, "", "/old/index.php", "404"},
		{root + `rules: [{path_regex: '^(.+)\.html$', redirect_to: $1}, {path_regex: '^/([a-z]+)$', url_rewrite: {replace_full_path: /$1.html}}, {path_regex: '\.html$|~$', respond: 404}]`, "", "/about", "200"},
		{root + `rules: [{path_prefix: /old, ` + strip + `}, {path: /admin/a, redirect_to: /b}, {path_prefix: /admin, respond: 403}]`, "", "/old/admin/a", "404"},
		{root + `rules: [{path_prefix: /old, ` + strip + `}]`, gone, "/old/v1", "404"},
		{root + `rules: [{path_prefix: /old, respond: off, ` + strip + `}]`, gone, "/old/v1", "200"},
		{root + `rules: [{path_prefix: /old, respond: off, ` + strip + `}, {path_prefix: /v1, respond: 403}]`, "", "/old/v1", "404"},
		{below + `rules: [{path: /app/x, respond: 403}]`, gone, "/app/v1", "200"},
		{open + `}]`, "", "/app/up/admin", "404"},
		{open + `}]`, "", "/app/up//admin", "404"},
		{open + `}]`, "", "/app/up", "200"},
		{open + `, url_rewrite: {replace_prefix_match: /up}}]`, "", "/app/up/admin", "200"},
		{open + `, ` + strip + `}]`, "", "/app/up/admin", "200"},
		{open + `, domain: new}]`, "", "/app/up/admin", "200"},
		{open + `, domain: web}]`, "", "/app/up/admin", "404"},
		{admin + `limits: {body: 1GiB}}]`, "", "/app/up/admin", "404"},
		{admin + `limits: {body: 1GiB}}]`, "", "/app/up/a", "200"},
		{admin + strip + `}]`, "", "/app/up/admin", "404"},
		{admin + strip + `}, {path_regex: '^/app/p/(.*)', url_rewrite: {replace_full_path: /$1}}]`, "", "/app/p/admin", "404"},
		{admin + strip + `}, {path_regex: '^/app/p/(.*)', url_rewrite: {replace_full_path: /$1}}]`, "", "/app/p/a", "200"},
	} {
		t.Run(c[0], func(t *testing.T) {
			start(t, plan{services: `app: {` + c[0] + `, domains: {web: {}, new: {tenant_range: none}}}` + c[1]}).want("GET app.test"+c[2], "status "+c[3])
		})
	}
}

// TestExplainDoesNotBlameHostForRewrite: the client may use the host, but not the new path.
func TestExplainDoesNotBlameHostForRewrite(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path_prefix: /old, url_rewrite: {replace_prefix_match: /}}, {path: /a, respond: 403}]}`})
	if e := s.explain("GET app.test/old/a"); e.Status != 404 || e.ForbiddenHost != nil {
		t.Errorf("status %d, forbidden host %v", e.Status, e.ForbiddenHost)
	}
}
