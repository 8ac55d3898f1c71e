package proxy_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"jetway/tenant/meter"
	"jetway/test/harness"
)

// withoutChance hides what differs from run to run: IDs, times, and the values of cookies.
func withoutChance() func(string) string {
	chance := regexp.MustCompile(`[0-9a-f]{32}|(?m:^(Date|Age|Retry-After): .*$)|ttl=\d+|(JETWAY-....|jetway_version_....)=[^;\n]*`)
	return func(text string) string { return chance.ReplaceAllString(text, "*") }
}

// TestRequestBeginsEmpty serves each kind of request after each other kind, with the same exchange. It must give the same
// response, log line and bill as with a new one.
func TestRequestBeginsEmpty(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	log := filepath.Join(t.TempDir(), "access.log")
	s := start(t, plan{balancer: fmt.Sprintf("access_log: {path: %q},", log), services: `plain: {hosts: [plain.test], domains: {plain: {}}},
		app: {hosts: ["*.app.test"], domains: {web: {}, new: {tenant_range: none}, private: {tenants: [core], allow_from: [10.0.0.0/8]}}, rules: [
			{path: /pass, basic_auth: users}, {path: /org, forward_auth: {url: LOGIN, tenant_header: X-Org, headers: [X-Auth-User]}}, {path: /cached, cache: true, compress: {min_size: 1B}},
			{path_prefix: /v1, url_rewrite: {replace_prefix_match: /, hostname: inner.test}, request_headers: {X-Plan: a}}, {path: /old, redirect_to: /new}, {path: /fixed, respond: 410, pages: error.html},
			{path: /small, limits: {body: 1B}, timeouts: {total: 1h}}, {path: /cors, cors: ["*"]}, {path: /new, domain: new}]}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/cut" {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Location", "/site/next")
			if r.URL.Path == "/cached" {
				w.Header().Set("Cache-Control", "max-age=3600")
				fmt.Fprint(w, "the same")
				return
			}
			mirror(w, r)
		}})
	s.release("web", "new", 0, "bolt")
	kinds := []string{"GET plain.test/", "HEAD plain.test/", "POST plain.test/\n\nbody", "GET nowhere.test/", "GET plain.test/\nHost: twice", "TRACE plain.test/", "GET acme.app.test/", "GET nobody.app.test/",
		"GET bolt.app.test/\nAccept: text/html", "GET core.app.test/", "GET www.acme.test/a", "GET acme.app.test/a/../b", "GET acme.app.test/pass", "GET acme.app.test/pass" + password("ann", "secret"),
		"GET x.y.app.test/org\nCookie: sid=ann", "GET acme.app.test/cached\nAccept-Encoding: gzip", "MOVE acme.app.test/v1/a\nDestination: /v1/b", "GET acme.app.test/old",
		"GET acme.app.test/fixed\nAccept: text/html", "PUT acme.app.test/small\n\nbody", "OPTIONS acme.app.test/cors\nOrigin: https://a.test\nAccess-Control-Request-Method: PUT", "GET acme.app.test/new"}
	mask := withoutChance()
	play := func(kind int) string {
		r := s.ask(kinds[kind])
		bills := s.bills()
		for name, c := range bills {
			c[meter.MemberMicros], c[meter.QueueMicros], c[meter.BytesOut] = 0, 0, 0
			bills[name] = c
		}
		return mask(fmt.Sprint(r, bills))
	}
	var want []string
	for kind := range kinds {
		play(kind) // fills the cache
		s.UseOneExchange()
		want = append(want, play(kind))
	}
	for first := range kinds {
		for second := range kinds {
			s.UseOneExchange()
			play(first)
			if got := play(second); got != want[second] {
				t.Fatalf("%q after %q:\n%s\nwant\n%s", kinds[second], kinds[first], got, want[second])
			}
		}
	}
	s.stop()
	requireSameLines(t, log, len(kinds))
}

// requireSameLines requires that all requests of a kind have the same line in the access log, but for times and sizes.
func requireSameLines(t *testing.T, log string, kinds int) {
	counts := map[string]int{}
	for line := range strings.Lines(string(must(os.ReadFile(log)))) {
		var fields map[string]any
		if err := json.Unmarshal([]byte(line), &fields); err != nil {
			t.Fatal(err)
		}
		for name := range fields {
			if strings.Contains(name, "time") || strings.HasPrefix(name, "t_") || name == "request_id" || name == "bytes_out" || name == "reused" {
				delete(fields, name)
			}
		}
		counts[fmt.Sprint(fields)]++
	}
	if len(counts) != kinds+1 { // one for the miss that fills the cache
		t.Errorf("%d kinds of request have %d different lines: %v", kinds, len(counts), counts)
	}
}

// TestReleaseLeavesOthersAlone: what the new domain refuses does not concern the tenants that stay in the old one.
func TestReleaseLeavesOthersAlone(t *testing.T) {
	t.Parallel()
	for _, next := range []string{"allow_from: [10.0.0.1], sub_domains: {worker: {}, mgt: {hosts: []}}", "sub_domains: {worker: {}, mgt: {hosts: [], allow_from: [10.0.0.1]}}"} {
		s := start(t, plan{services: `app: {hosts: ["*.app.test"], rules: [{path_prefix: /admin, sub_domain: mgt}],
			domains: {web: {sub_domains: {worker: {}, mgt: {hosts: []}}}, new: {tenant_range: none, ` + next + `}}}`})
		s.release("web", "new", 0, "bolt")
		for _, host := range []string{"acme.app.test", "shop.acme.test"} {
			s.want("GET "+host+"/", "X-Member: web/worker")
			s.want("GET "+host+"/admin", "X-Member: web/mgt")
		}
		s.want("GET bolt.app.test/admin", "status 404")
	}
}
