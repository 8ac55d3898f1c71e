package config

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/test/harness"
)

const withRules = `loadbalancer:
  listeners: [{address: ":8080"}]
membership:
  static: [{domain: d, sub_domain: "worker,mgt", host: 10.0.0.1, http: 80}]
services:
  www: {hosts: [www.a.test], redirect_to: "https://a.test"}
  app:
    hosts: [a.test/app]
    respond: {status: 503, body: later}
    rules: RULES
    domains:
      d:
        sub_domains:
          worker: {redirect_to: {hostname: b.test, status: 301}}
          mgt: {hosts: [], allow_from: [10.0.0.0/8], respond: 204}
`

func loadRules(t *testing.T, rules string) (*Config, error) {
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, []byte(strings.Replace(withRules, "RULES", rules, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	return alsoLive(Load(path))
}

// TestRulesAreRead: they are printed so that they can be read again, and a redirect and a response replace each other.
func TestRulesAreRead(t *testing.T) {
	c, err := loadRules(t, `[{path_prefix: /app/admin, sub_domain: mgt, redirect_to: off, timeouts: {total: 0s}, limits: {body: 0B, source_rate: 1}},
      {path_regex: '\.php$', methods: [POST], headers: {X-Api-Key: s3cret}, query_params: {a.b: "1"}, url_rewrite: {replace_full_path: /x}}]`)
	if err != nil || len(c.Warnings) > 0 {
		t.Fatal(err, c)
	}
	worker, mgt := c.filters[c.Clusters[1].Key], c.filters[c.Clusters[2].Key]
	if r := worker.Rules[0]; worker.Respond != nil || mgt.Respond.Body != "" || !r.Restricted || r.Route.Body != balancer.NoSizeLimit || !slices.Contains(r.Filters.Off, "redirect_to") {
		t.Errorf("%+v\n%+v", worker, mgt)
	}
	printed := c.EffectiveYAML()
	again, err := Parse("f", printed, os.LookupEnv)
	if err != nil || string(again.EffectiveYAML()) != string(printed) || strings.Contains(string(printed), "s3cret") {
		t.Fatalf("%v in\n%s", err, printed)
	}
	for _, cl := range c.Clusters {
		if a, b := c.FilterTexts()(cl.Key), again.FilterTexts()(cl.Key); len(a) == 0 || !maps.Equal(a, b) {
			t.Errorf("%s: %v and %v", cl.Key, a, b)
		}
	}
}

func TestRuleMistakes(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	f := func(rules, want string) {
		t.Helper()
		c, err := loadRules(t, "["+rules+", {path: /app/m, sub_domain: mgt}]")
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(c.Warnings)
		}
		if !strings.Contains(got, "f:10:"+want) {
			t.Errorf("%s: %s, want %s", rules, got, want)
		}
	}
	f(`{path_regex: "a("}`, `26: "a(" is wrong for "path_regex": missing closing )`)
	f(`{path_prefix: /app/*}`, `27: "/app/*" is wrong for "path_prefix"`)
	f(`{path: /app, path_regex: a}`, "13: the rule has several of")
	f(`{methods: [get]}`, `24: "get" is wrong`)
	f(`{sub_domain: api}`, `26: the domain of d/worker has no sub-domain "api"`)
	f(`{rules: []}`, `14: key "rules" is unknown`)
	f(`{path: /other}`, "13: the rule can never match, because its path is outside")
	f(`{path_prefix: /app}, {path_prefix: /app/}`, "34: the rule can never match, because the one at line 10 column 13")
	f(`{methods: [GET], respond: 403}, {methods: [HEAD]}`, "45: the rule can never match")
	f(`{methods: [GET]}, {methods: [PUT]}, {methods: [PUT, GET]}`, "49: the rule can never match")
	for _, condition := range []string{`path_prefix: "/app/{tenant}/a"`, `path: /app/:id`, `path: "/app/(a|b)"`, `path: /app$`, `path_prefix: "/app/a, /app/b"`,
		`path_regex: "^a"`, `path_regex: "/a%20b"`, `path_regex: 'php\?a'`, `path_regex: ";id="`, `path_regex: "/(a| b)"`, `methods: [ALL]`, `methods: [CONNECT]`, `methods: [TRACE]`, `headers: {A: "*b*"}`,
		`headers: {A: "b "}`, `headers: {Cookie: a=1}`, `headers: {Host: "a.test:81"}`, `query_params: {a: "b%2Fc"}`,
		`path: /app/<id>`, `path: "/app/[id]"`, `path: /app/(a)`, `path: /app/.+`, `path_prefix: "/app/a "`, `headers: {A: ^b}`,
		`query_params: {a: "b*"}`, `query_params: {a: ^b}`, `query_params: {"?a": b}`, `query_params: {a=b: ""}`} {
		f("{"+condition+"}", "13: the rule misses its requests")
	}
	if c, err := loadRules(t, `[{path: /app/$metadata}, {path: /app/Items(1)}, {path_regex: 'a%2Fb'}, {path_regex: '/a b/$'}, {headers: {Accept: "*/*", Host: "[::1]"}}, {query_params: {a: 5%}},
      {path: /app/m, sub_domain: mgt}]`); err != nil || strings.Contains(fmt.Sprint(c.Warnings), "misses") {
		t.Error(err, c.Warnings)
	}
	const login = `forward_auth: "http://127.0.0.1:1/"`
	if c, err := loadRules(t, `[{path_prefix: /app/a, `+login+`}, {path: /app/a/b, forward_auth: off}, {path: /app/a/c, respond: 404}, {path: /app/ab}, {path_regex: x},
      {path_prefix: /app/m, sub_domain: mgt}, {path: /app/m/x, sub_domain: worker}]`); err != nil || len(c.Warnings) > 0 {
		t.Error(err, c.Warnings)
	}
	f(`{respond: 200, redirect_to: /a}`, `23: "respond" stands beside "redirect_to"`)
	f(`{respond: {status: 204, body: a}}`, "23: cannot use respond: a response with status 204 has no body")
	f(`{respond: {file: missing}}`, "30: ")
	f(`{redirect_to: /a/$1}`, "12: cannot use rules: rule 1: redirect_to has $1, but no path_regex")
	f(`{path_regex: (a), url_rewrite: {replace_full_path: /$2}}`, "12: cannot use rules: rule 1: url_rewrite has $2, but no path_regex")
	f(`{path_regex: (a), redirect_to: "https://www.$1.test/"}`, "44: cannot use redirect_to: this is no URL")
	f(`{headers_regex: {Accept: "("}}`, `38: "(" is wrong for "headers_regex": missing closing )`)
	f(`{redirect_to: example.com}`, "27: cannot use redirect_to: this is no URL")
	f(`{redirect_to: "https://a.test$request_uri"}`, "27: ")
	f(`{redirect_to: {url: /a, status: 200}}`, `45: "200" is wrong for "status"`)
	f(`{redirect_to: {url: /a, port: 1}}`, "27: cannot use redirect_to: it has a url, and also parts")
	f(`{url_rewrite: true}`, "27: cannot use url_rewrite: it changes nothing")
	f(`{url_rewrite: {replace_full_path: /a/../b}}`, `27: cannot use url_rewrite: "/a/../b" cannot be the new path`)
}
