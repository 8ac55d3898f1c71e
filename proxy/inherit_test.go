package proxy_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
)

// This file checks that a request gets each kind of guard from the most specific rule or level that names it.

// guardModel is a rule, or the keys of a level. It describes them as the manual does.
type guardModel struct {
	path, prefix, regex, method string
	keys                        map[string]string
}

// levelModel is the defaults, a service or a domain.
type levelModel struct {
	guardModel
	rules []guardModel // nil: it has no list
}

func (m *guardModel) String() string {
	var parts []string
	conditions := [][2]string{
		{"path: %s", m.path}, {"path_prefix: %s", m.prefix}, {"path_regex: '%s'", m.regex}, {"methods: [%s]", m.method},
	}
	for _, c := range conditions {
		if c[1] != "" {
			parts = append(parts, fmt.Sprintf(c[0], c[1]))
		}
	}
	for _, key := range []string{"basic_auth", "forward_auth", "respond", "sub_domain", "limits"} {
		if value := m.keys[key]; value != "" {
			parts = append(parts, key+": "+value)
		}
	}
	return strings.Join(parts, ", ")
}

func (l *levelModel) with(more ...string) string {
	if keys := l.guardModel.String(); keys != "" {
		more = append(more, keys)
	}
	if l.rules != nil {
		var rules []string
		for _, r := range l.rules {
			rules = append(rules, "{"+r.String()+"}")
		}
		more = append(more, "rules: ["+strings.Join(rules, ", ")+"]")
	}
	return "{" + strings.Join(more, ", ") + "}"
}

func (m *guardModel) matches(method, path string) bool {
	return (m.method == "" || m.method == method) && (m.path == "" || m.path == path) &&
		(m.prefix == "" || strings.HasPrefix(path+"/", m.prefix+"/")) && regexp.MustCompile(m.regex).MatchString(path)
}

func moreSpecific(a, b guardModel) int {
	return cmp.Or(len(b.path)-len(a.path), len(b.prefix)-len(a.prefix), min(len(b.regex), 1)-min(len(a.regex), 1),
		min(len(b.method), 1)-min(len(a.method), 1))
}

// guardOf returns the value of a key for a request. The levels are from the lowest to the highest.
func guardOf(levels []levelModel, key, method, path string) string {
	first := max(slices.IndexFunc(levels, func(l levelModel) bool { return l.rules != nil }), 0)
	valueFrom := func(levels []levelModel) string {
		for _, l := range levels {
			if l.keys[key] != "" {
				return l.keys[key]
			}
		}
		return ""
	}
	for i := first; i < len(levels); i++ {
		if valueFrom(levels[first:]) == "off" && valueFrom(levels[i:]) != "off" {
			continue
		}
		for _, r := range slices.SortedStableFunc(slices.Values(levels[i].rules), moreSpecific) {
			if r.matches(method, path) && r.keys[key] != "" {
				return r.keys[key]
			}
		}
	}
	return valueFrom(levels)
}

func userKey(name string) string { return "{users: ['" + name + ":" + secretHash() + "']}" }

func randomLevels(random *rand.Rand) []levelModel {
	oneOf := func(list ...string) string { return list[random.IntN(len(list))] }
	levels := make([]levelModel, 3)
	for i := range levels {
		l := &levels[i]
		l.keys = map[string]string{
			"basic_auth":   oneOf("", "", "", "", "", "off", userKey("ann")),
			"forward_auth": oneOf("", "", "", "", "", "off", "LOGIN"),
		}
		for range random.IntN(2) * random.IntN(7) {
			r := []guardModel{{}, {prefix: "/a"}, {prefix: "/a"}, {prefix: "/a/b"}, {prefix: "/a/b/c"}, {path: "/a/b"},
				{path: "/c"}, {regex: "c$"}, {regex: "^/a"}}[random.IntN(9)]
			r.method, r.keys = oneOf("", "", "", "PUT"), map[string]string{
				"basic_auth":   oneOf("", "", "", "", "off", userKey("ann"), userKey("bob")),
				"forward_auth": oneOf("", "", "", "", "", "off", "LOGIN"),
				"respond":      oneOf("", "", "", "", "", "off", "410"),
				"sub_domain":   oneOf("", "", "", "", "", "", "worker", "mgt"),
				"limits":       "{body: 1GiB}",
			}
			l.rules = append(l.rules, r)
		}
	}
	return levels
}

func TestRandomGuards(t *testing.T) {
	t.Parallel()
	first, end := harness.Seeds(100)
	statuses := map[int]int{}
	for seed := first; seed < end; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			levels := randomLevels(rand.New(rand.NewPCG(seed, 129)))
			web := levels[0].with(`sub_domains: {worker: {hosts: [app.test]},
  mgt: {hosts: [mgt.test], allow_from: [10.0.0.0/8]}}`)
			services := "defaults: " + levels[2].with() + ", app: " + levels[1].with("domains: {web: "+web+"}")
			c := start(t, plan{services: services}).dial()
			for i := range 2 * 7 * 4 {
				method := []string{"GET", "PUT"}[i%2]
				path := []string{"/", "/a", "/a/x", "/a/b", "/a/b/c", "/a/b/c/d", "/c"}[i/2%7]
				user, hasCookie := []string{"", "ann", "ann", "bob"}[i/14], i/14 > 1
				request, want := method+" app.test"+path, http.StatusOK
				if user != "" {
					request += password(user, "secret")
				}
				if hasCookie {
					request += "\nCookie: sid=x"
				}
				switch users := guardOf(levels, "basic_auth", method, path); {
				case guardOf(levels, "sub_domain", method, path) == "mgt":
					want = http.StatusNotFound
				case users != "" && users != "off" && users != userKey(user):
					want = http.StatusUnauthorized
				case guardOf(levels, "forward_auth", method, path) == "LOGIN" && !hasCookie:
					want = http.StatusUnauthorized
				case guardOf(levels, "respond", method, path) == "410":
					want = http.StatusGone
				}
				if statuses[want]++; c.ask(request).StatusCode != want {
					t.Fatalf("%q gets %d, want %d, with %s", request, c.ask(request).StatusCode, want, services)
				}
			}
		})
	}
	if len(statuses) < 4 && end-first >= 20 {
		t.Errorf("the scenes lack a kind: %v", statuses)
	}
}

// TestInheritedGuards has the ways in which requests can meet a wider rule that the random ones lack.
func TestInheritedGuards(t *testing.T) {
	t.Parallel()
	const (
		big   = `limits: {body: 1GiB}`
		strip = `url_rewrite: {replace_prefix_match: /}`
		admin = `{path_prefix: /admin, basic_auth: users}, `
		paid  = `{path_prefix: /export, plans: [gold]}, {path_prefix: /export, respond: 402}, `

		byQuery = `{query_params: {p: '1'}, basic_auth: off}, {basic_auth: users}, {path: /a/b, ` + big + `}`
	)
	for _, c := range [][3]string{ // rules, request, status
		{admin + `{path_prefix: /admin/up, ` + big + `}`, "acme.app.test/ADMIN//up", "401"},
		{admin + `{path_prefix: /admin/up, ` + big + `}`, "shop.acme.test/admin/up", "401"},
		{admin + `{path_prefix: /admin/up, ` + big + `}`, "acme.app.test/admin/up" + password("ann", "secret"), "200"},
		{admin + `{path: /admin/file, respond: {body: secret}}`, "acme.app.test/admin/file", "401"},
		{admin + `{path_prefix: /admin, plans: [gold], ` + big + `}`, "acme.app.test/admin", "401"},
		{`{path: /a, basic_auth: users}, {path: /a/, ` + big + `}`, "acme.app.test/a/", "401"},
		{`{path: /a, basic_auth: users}, {path: /a/, basic_auth: off}`, "acme.app.test/a/", "200"},
		{`{path_regex: '^/a$', respond: 403}, {path_prefix: /a, ` + big + `}`, "acme.app.test/a/", "403"},
		{`{path_prefix: /a, respond: 403}, {path: /a/b, redirect_to: /c}`, "acme.app.test/a/b", "302"},
		{`{respond: 403}, {path_prefix: /a, respond: 200}, {path: /a/b, ` + big + `}`, "acme.app.test/a/b", "403"},

		{byQuery, "acme.app.test/a/b?p=1", "200"},
		{byQuery, "acme.app.test/a/b?p=1&p=2", "400"},

		{paid + `{path_prefix: /export/big, ` + big + `}`, "acme.app.test/export/big", "200"},
		{paid + `{path_prefix: /export/big, ` + big + `}`, "bolt.app.test/export/big", "402"},
		{paid + `{path_regex: '/\.git', respond: 404}`, "acme.app.test/export/.git", "404"},
		{paid + `{basic_auth: users}`, "acme.app.test/export", "401"},

		{`{path_prefix: /a, domain: sec}, {path: /a/b, ` + big + `}`, "acme.app.test/a/b", "401"},
		{`{path_prefix: /a, domain: sec}, {path: /a/b, domain: web}`, "acme.app.test/a/b", "200"},
		{`{path_prefix: /old, url_rewrite: {replace_prefix_match: /}}, ` + admin + `{path: /admin/up, ` + big + `}`,
			"acme.app.test/old/admin/up", "404"},
		{`{basic_auth: users}, {path_prefix: /a, basic_auth: off}, {path_prefix: /a/b, ` + strip + `}`,
			"acme.app.test/a/b/secret", "401"},
		{`{basic_auth: users}, {path: /to, basic_auth: off, url_rewrite: {replace_full_path: /up}}, {path: /up, ` + big + `}`,
			"acme.app.test/to", "200"},
	} {
		t.Run(c[0], func(t *testing.T) {
			start(t, plan{
				tenants:     "directory: {file: tenants.csv}, plans: {gold: {}, free: {}}",
				tenantsFile: "name,id,plan,hosts\nacme,1,gold,shop.acme.test=acme.app.test\nbolt,2,free,\n",
				services: `app: {hosts: ["*.app.test"], rules: [` + c[0] + `],
  domains: {web: {}, sec: {tenant_range: none, basic_auth: users}}}`,
			}).want("GET "+c[1], "status "+c[2])
		})
	}
}

// TestUnguardedRouteIsNotInherited: a split or a sub-domain that keeps nobody out is a setting like any other.
func TestUnguardedRouteIsNotInherited(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], allow_from: [127.0.0.0/8],
  domains: {web: {}, new: {tenant_range: none}}, rules: [{domain: new}, {path: /up, limits: {body: 1GiB}}]}`})
	s.want("GET app.test/", "X-Member: new")
	s.want("GET app.test/up", "X-Member: web")
}
