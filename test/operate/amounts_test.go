package operate

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestAmountsAgree: the member, the bill and the quota have the same sum, with retries, cache hits and an upgrade.
func TestAmountsAgree(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var calls, reported atomic.Int64
	member := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/t/") { // a health check
			return
		}
		n, name := calls.Add(1), "Jetway-Amounts"
		if n%7 == 0 && r.ProtoMajor == 1 {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Cache-Control", "max-age=600")
		if n%2 == 0 {
			name = http.TrailerPrefix + name
		}
		w.Header().Set(name, fmt.Sprint("tokens=", n))
		reported.Add(n)
		io.WriteString(w, "text")
	}))
	member.Config.Protocols = new(http.Protocols)
	member.Config.Protocols.SetHTTP1(true)
	member.Config.Protocols.SetUnencryptedHTTP2(true)
	member.Start()
	defer member.Close()
	port, month := harness.FreePort(t), time.Now().UTC().Month()
	s := site{Jetway: harness.Start(t, fmt.Sprintf(`loadbalancer:
  name: lb1
  state_dir: state
  listeners: [{name: http, address: "127.0.0.1:%d", public_port: 80}]
  admin: {address: "127.0.0.1:%d"}
membership: {static: [{id: a, domain: one, host: 127.0.0.1, http: %d}, {id: b, domain: two, host: 127.0.0.1, http: %[3]d}]}
tenants: {directory: {file: tenants.csv}, amounts: [tokens], plans: {gold: {monthly_quota: {amounts: {tokens: 1000000}}}}}
services:
  one: {hosts: [one.test], cache: true, domains: {one: {}}}
  two: {hosts: [two.test], member_protocol: h2, domains: {two: {}}}
`, port, harness.FreePort(t), member.Listener.Addr().(*net.TCPAddr).Port), harness.WithFile("tenants.csv", "acme,42,true,gold\n"))}
	s.port = port
	visit := func() {
		for i := range 30 {
			if a := s.ask(t, fmt.Sprintf("GET /t/acme/%d HTTP/1.1\r\nHost: %s.test\r\n\r\n", i%10, []string{"one", "one", "two"}[i%3])); a.Status != 200 {
				t.Fatal(a.Status, string(a.Body))
			}
		}
	}
	visit()
	if out, err := s.Upgrade(t); err != nil {
		t.Fatal(out)
	}
	visit()
	has := func(want string, args ...string) {
		t.Helper()
		harness.EventuallyNil(t, fmt.Sprint(args), func() error {
			if out := run(t, 0, append(args, "--admin", "unix:"+s.Socket())...); !strings.Contains(out, want) && time.Now().UTC().Month() == month {
				return fmt.Errorf("no %q in\n%s", want, out)
			}
			return nil
		})
	}
	has(fmt.Sprintf(`"tokens": %d`+"\n", reported.Load()), "usage", "-o", "json")
	has("unknown_amounts,amount_tokens\n", "usage", "-o", "csv")
	has("unknown_amounts,amount_tokens\n", "usage", "-o", "csv", "--from", "2020-01", "--to", "2020-01") // so that all bills have the same columns
	has(fmt.Sprintf("%d of 1000000 tokens this month", reported.Load()), "tenants", "show", "acme")
	has("GET /t/acme/{id}", "tenants", "show", "acme")
	has("TOKENS", "tenants", "top", "--by", "time")
}

// startFarAndNear starts two sites. Only the first one has a member for far.test.
func startFarAndNear(t *testing.T, member *httptest.Server) (far, near site) {
	nodes := harness.NewFleet(t, "s0", "s1").Nodes
	boot := func(i int, domain string) site {
		return siteOf(nodes[i].Start(fmt.Sprintf(`loadbalancer:
  listeners: [{address: "@HTTP", public_port: 80}]
membership: {static: [{id: a, domain: %s, host: 127.0.0.1, http: %d}]}
tenants: {directory: {file: tenants.csv}, amounts: [tokens]}
services:
  far: {hosts: [far.test], cache: true, rules: [{path_prefix: /, cost: 5}], domains: {far: {}}}
  near: {hosts: [near.test], domains: {near: {}}}
`, domain, member.Listener.Addr().(*net.TCPAddr).Port), harness.WithFile("tenants.csv", "acme,42\n")))
	}
	return boot(1, "far"), boot(0, "near")
}

// TestHitAtAnotherSiteCostsNothing: the site with the client bills the cost of a rule, but only the other one has the cache.
func TestHitAtAnotherSiteCostsNothing(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var asked atomic.Int64
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("Cache-Control", "max-age=600"); r.URL.Path == "/t/acme/" {
			asked.Add(1)
		}
	}))
	defer member.Close()
	_, near := startFarAndNear(t, member)
	served := int64(0)
	harness.Eventually(t, "the other site has had hits", func() bool {
		if near.ask(t, "GET /t/acme/ HTTP/1.1\r\nHost: far.test\r\n\r\n").Status == 200 {
			served++
		}
		return served > asked.Load()+2
	})
	bill := run(t, 0, "usage", "--from", "2020-01", "-o", "json", "--admin", "unix:"+near.Socket())
	if !strings.Contains(bill, fmt.Sprintf(`"cost": %d`+"\n", 5*asked.Load())) {
		t.Errorf("the member has had %d requests, and the bill is %s", asked.Load(), bill)
	}
}

// TestBoundTenantLeavesTheCache: a site that may no longer serve a tenant does not do so with stored responses.
func TestBoundTenantLeavesTheCache(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Cache-Control", "max-age=600") }))
	defer member.Close()
	far, _ := startFarAndNear(t, member)
	status := func() int { return far.ask(t, "GET /t/acme/ HTTP/1.1\r\nHost: far.test\r\n\r\n").Status }
	harness.Eventually(t, "it serves", func() bool { return status() == 200 })
	text, err := os.ReadFile(filepath.Join(far.Dir, "loadbalancer.conf"))
	if err != nil {
		t.Fatal(err)
	}
	far.WriteFile(t, "loadbalancer.conf", strings.Replace(string(text), "amounts: [tokens]", "amounts: [tokens], residency: [{sites: [s0], tenants: [acme]}]", 1))
	run(t, 0, "reload", "--admin", "unix:"+far.Socket())
	if got := status(); got != 503 {
		t.Errorf("status %d, although the other site has no member", got)
	}
}

// TestAmountsOfAnotherSite: the site with the client bills them, and the client sees none.
func TestAmountsOfAnotherSite(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Jetway-Amounts", "tokens=3")
		w.Header().Set(http.TrailerPrefix+"Jetway-Amounts", "tokens=40")
		io.WriteString(w, "text")
	}))
	defer member.Close()
	far, near := startFarAndNear(t, member)
	harness.Eventually(t, "the other site serves", func() bool {
		conn, err := net.Dial("tcp", harness.Loopback(near.port))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		io.WriteString(conn, "GET /t/acme/ HTTP/1.1\r\nHost: far.test\r\nTE: trailers\r\nConnection: close\r\n\r\n")
		text, _ := io.ReadAll(conn)
		if strings.Contains(string(text), "mounts") {
			t.Errorf("the client has got\n%s", text)
		}
		return strings.HasPrefix(string(text), "HTTP/1.1 200")
	})
	bill := func(s site) string {
		return run(t, 0, "usage", "--from", "2020-01", "-o", "json", "--admin", "unix:"+s.Socket())
	}
	if here, there := bill(near), bill(far); !strings.Contains(here, `"tokens": 43`) || !strings.Contains(there, `"usage": []`) || !strings.Contains(there, `"tokens": 0`) {
		t.Error(here, there)
	}
}

// startReporting starts peers whose member reports 30 tokens for each request.
func startReporting(t *testing.T) (peers [2]site) {
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Jetway-Amounts", "tokens=30") }))
	t.Cleanup(member.Close)
	fleet := harness.NewPeers(t, 2).Start(fmt.Sprintf(`loadbalancer:
  state_dir: state
  listeners: [{address: "@HTTP", public_port: 80}]
membership: {static: [{id: a, domain: one, host: 127.0.0.1, http: %d}]}
tenants: {directory: {file: tenants.csv}, amounts: [tokens], plans: {gold: {minute_quota: {amounts: {tokens: 60}}}}}
services: {one: {hosts: [one.test], domains: {one: {}}}}
`, member.Listener.Addr().(*net.TCPAddr).Port), harness.WithFile("tenants.csv", "acme,42,true,gold\nbolt,43,true,\n"))
	return [2]site{siteOf(fleet.Nodes[0]), siteOf(fleet.Nodes[1])}
}

// TestAmountsOfPeers: the quota of a minute and the costliest paths are sums over all peers.
func TestAmountsOfPeers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	peers := startReporting(t)
	get := func(i int, path string) int {
		return peers[i].ask(t, "GET /t/"+path+" HTTP/1.1\r\nHost: one.test\r\n\r\n").Status
	}
	show := func(name string) string {
		return run(t, 0, "tenants", "show", name, "--admin", "unix:"+peers[1].Socket())
	}
	get(0, "bolt/orders/1")
	get(1, "bolt/orders/2")
	sum := regexp.MustCompile(` 2 +one +GET /t/bolt/orders/\{id\}`)
	harness.Eventually(t, "the path has the requests of both", func() bool { return sum.MatchString(show("bolt")) })
	harness.Eventually(t, "a peer refuses what the other has used up", func() bool { // again, if a minute has begun
		return get(0, "acme/") == 429 && strings.Contains(show("acme"), "tokens this minute; USED UP") && get(1, "acme/") == 429
	})
}

// TestAmountsAreOnTheScreen: the page of a tenant has its amounts, their quota, and its costliest paths as text.
func TestAmountsAreOnTheScreen(t *testing.T) {
	harness.LongOnly(t)
	s := &scene{browser: startBrowser(t)}
	peers := startReporting(t)
	for i, path := range []string{"orders/1", "<b>/" + strings.Repeat("long", 30)} {
		peers[i].ask(t, "GET /t/acme/"+path+" HTTP/1.1\r\nHost: one.test\r\n\r\n")
	}
	s.size(1440, 900)
	s.open(regexp.MustCompile(`http://\S+`).FindString(run(t, 0, "dashboard", "--admin", "unix:"+peers[1].Socket())))
	s.click("acme")
	s.shows("main", `(?s)tokens\s+60.*Costliest paths.*GET /t/acme/orders/\{id\}.*Tokens per minute.* of 60`)
	s.shows("main", `GET /t/acme/<b>/long`)
	s.screenshot("amounts")
	s.clean()
	s.open("about:blank")
}
