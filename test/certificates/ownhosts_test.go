package certificates

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"jetway/app/hosts"
	"jetway/test/harness"
)

// visit requests a page from the load balancer at 192.0.2.n, as a client that checks certificates.
func (in *internet) visit(n int, url string) (status int, body string, err error) {
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: in.pebble.Roots()}, DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return net.Dial("tcp", fmt.Sprintf("192.0.2.%d:%s", n, port))
	}}
	req, _ := http.NewRequest("GET", url, nil)
	res, err := transport.RoundTrip(req)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(text), nil
}

func (in *internet) servesAcme(n int, host string) error {
	status, body, err := in.visit(n, "https://"+host+"/")
	if err == nil && (status != 200 || !strings.Contains(body, "private")) {
		err = fmt.Errorf("%s: %d %s", host, status, body)
	}
	return err
}

// TestOwnHosts follows hosts from their first DNS record to their removal, on two load balancers and in real zones. In its long form, nobody
// asks for a check after a repair.
func TestOwnHosts(t *testing.T) {
	in := enterInternet(t)
	if in == nil {
		return
	}
	var mu sync.Mutex
	events := map[string][]hosts.State{}
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var e struct{ Data hosts.Status }
		json.NewDecoder(r.Body).Decode(&e)
		mu.Lock()
		defer mu.Unlock()
		events[e.Data.Host] = append(events[e.Data.Host], e.Data.State)
	}))
	defer receiver.Close()
	var both [2]*harness.Jetway
	for i, n := range harness.NewPeers(t, 2).Nodes {
		both[i] = n.Start(in.config(i+1,
			fmt.Sprintf("webhooks: {url: %q, secret_file: hook, types: [host.changed]}", receiver.URL),
			"directory: {store: true}"),
			harness.WithFile("pebble.pem", in.pebble.CA), harness.WithFile("hook", "whsec_"+tsigKey),
			harness.Unready()).Jetway
	}
	a, b := both[0], both[1]
	for _, j := range both {
		harness.Eventually(t, "it is ready", func() bool { return strings.Contains(j.Log(), `"message":"ready"`) })
	}
	in.set("shop.acme.test", "CNAME acme.app.example.com.")
	if _, status := call[struct{}](t, b, "POST", "/tenants", `{"name": "acme", "hosts": [{"host": "shop.acme.test"}]}`); status != 201 {
		t.Fatalf("sign-up: %d", status)
	}
	for i, j := range both {
		awaitState(t, j, "shop.acme.test", hosts.Active, "works")
		if err := in.servesAcme(i+1, "shop.acme.test"); err != nil {
			t.Error(err)
		}
		harness.EventuallyNil(t, "the wildcard serves", func() error { return in.servesAcme(i+1, "acme.app.example.com") })
	}
	if harness.Long() {
		t.Run("browser", func(t *testing.T) {
			if page := browse(t, in.pebble, "MAP shop.acme.test 192.0.2.2", "http://shop.acme.test/"); !strings.Contains(page, "private") {
				t.Errorf("Chromium shows %s", page)
			}
		})
	}
	if _, status := call[struct{}](t, a, "POST", "/tenants", `{"name": "rival", "hosts": [{"host": "SHOP.acme.test."}]}`); status != 409 {
		t.Errorf("a second claim gets %d", status)
	}

	if _, status := call[struct{}](t, a, "PUT", "/tenants/acme/hosts/192.0.2.1", ""); status != 422 {
		t.Errorf("an IP address gets %d", status)
	}

	var trapped atomic.Int32
	in.serve("10.9.9.9:80", func(http.ResponseWriter, *http.Request) { trapped.Add(1) })
	trap := &dns.Server{Addr: "10.9.9.9:53", Net: "udp", Handler: dns.HandlerFunc(func(dns.ResponseWriter, *dns.Msg) { trapped.Add(1) })}
	go trap.ListenAndServe()
	defer trap.Shutdown()
	in.serve("198.51.100.7:80", http.NotFound)
	in.serve("198.51.100.8:80", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Server", "cloudflare")
		w.WriteHeader(http.StatusForbidden)
	})
	in.serve("198.51.100.9:80", (&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "192.0.2.2" }}).ServeHTTP)
	in.serve("198.51.100.10:80", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, map[bool]string{true: "http://10.9.9.9/", false: "http://private.acme.test/"}[strings.HasPrefix(r.Host, "direct.")], http.StatusFound)
	})
	in.set("caa.test", `CAA 0 issue "other.example"`)
	in.set("other.acme.test", "A 198.51.100.7")
	mistakes := []struct {
		host    string
		records []string
		state   hosts.State
		words   string
	}{
		{"new.acme.test", nil, hosts.WaitingForDNS, "has no DNS record yet"},
		{"old.acme.test", []string{"A 198.51.100.7"}, hosts.PointsElsewhere, "the address 198.51.100.7"},
		{"alias.acme.test", []string{"CNAME other.acme.test."}, hosts.PointsElsewhere, "a CNAME for other.acme.test"},
		{"circle.acme.test", []string{"CNAME circle.acme.test."}, hosts.WaitingForDNS, "circle"},
		{"two.acme.test", []string{"A 192.0.2.1", "A 198.51.100.7"}, hosts.PointsElsewhere, "also has an A record for 198.51.100.7"},
		{"apex.test", []string{"A 192.0.2.1", "AAAA 2001:db8::7"}, hosts.StaleAAAA, "2001:db8::7"},
		{"www.shop.caa.test", []string{"CNAME acme.app.example.com."}, hosts.ForbiddenByCAA, "The CAA records of caa.test"},
		{"cdn.acme.test", []string{"A 198.51.100.8"}, hosts.BehindCDN, "CDN or proxy at 198.51.100.8"},
		{"private.acme.test", []string{"A 10.9.9.9"}, hosts.PointsElsewhere, "the private address"},
		{"direct.acme.test", []string{"A 198.51.100.10"}, hosts.PointsElsewhere, "198.51.100.10"},
		{"named.acme.test", []string{"A 198.51.100.10"}, hosts.PointsElsewhere, "198.51.100.10"},
		{"moving.acme.test", []string{"A 198.51.100.7"}, hosts.PointsElsewhere, "198.51.100.7"},
		{"passing.acme.test", []string{"A 198.51.100.9"}, hosts.WaitingForProof, "Set the TXT record"},
		{"www.trap.test", nil, hosts.WaitingForDNS, "has no DNS record yet"},
	}
	for _, m := range mistakes {
		in.set(m.host, m.records...)
		if v, status := call[struct {
			States []hosts.Status `json:"host_states"`
		}](t, a, "PUT", "/tenants/acme/hosts/"+m.host, ""); status != 201 || !slices.ContainsFunc(v.States, func(s hosts.Status) bool { return s.Host == m.host && len(s.Records) > 1 }) {
			t.Fatalf("%s: %d %+v", m.host, status, v)
		}
	}
	states := map[string]hosts.Status{}
	for _, m := range mistakes {
		states[m.host] = awaitState(t, b, m.host, m.state, m.words)
	}
	if out := command(t, b, "tenants", "show", "acme"); !strings.Contains(out, "new.acme.test  waiting for dns: ") || !strings.Contains(out, "  new.acme.test  CNAME  acme.app.example.com\n") {
		t.Errorf("tenants show:\n%s", out)
	}
	if list := command(t, a, "certificates"); strings.Count(list, ".test ") != 1 || trapped.Load() > 0 {
		t.Errorf("%d requests to a private address; certificates:\n%s", trapped.Load(), list)
	}

	for _, host := range []string{"passing.acme.test", "apex.test"} { // these can have no CNAME record
		in.follow(states[host], "proof")
	}
	command(t, a, "tenants", "check", "acme", "passing.acme.test")
	awaitState(t, b, "passing.acme.test", hosts.Active, "through a CDN or proxy at 198.51.100.9")

	began, repaired := time.Now(), mistakes[:8]
	for _, m := range repaired {
		if in.follow(states[m.host], "traffic"); m.state == hosts.ForbiddenByCAA {
			in.follow(states[m.host], "certificate")
		}
	}
	in.follow(states["moving.acme.test"], "certificate")
	in.set("shop.acme.test", "A 198.51.100.7")
	if harness.Long() {
		time.Sleep(30 * time.Second)
	} else {
		for _, host := range []string{"shop.acme.test", "moving.acme.test"} {
			command(t, a, "tenants", "check", "acme", host)
		}
		for _, m := range repaired {
			if s, _ := call[hosts.Status](t, b, "POST", "/tenants/acme/hosts/"+m.host+"/check", ""); s.State != hosts.Ordering && s.State != hosts.Active {
				t.Errorf("after the repair: %+v", s)
			}
		}
	}
	for _, m := range repaired {
		awaitState(t, a, m.host, hosts.Active, "The host works.")
	}
	if t.Logf("all repaired hosts are active after %v", time.Since(began)); harness.Long() && time.Since(began) > time.Minute {
		t.Error("that is too long")
	}
	awaitState(t, b, "moving.acme.test", hosts.PointsElsewhere, "The certificate is ready")
	awaitState(t, b, "shop.acme.test", hosts.MovedAway, "198.51.100.7")
	if err := errors.Join(in.servesAcme(2, "moving.acme.test"), in.servesAcme(2, "shop.acme.test"), in.servesAcme(1, "apex.test")); err != nil {
		t.Error(err)
	}
	harness.EventuallyNil(t, "the webhook has each state once, and no challenge is left in the zone", func() error {
		mu.Lock()
		defer mu.Unlock()
		got := slices.Sorted(slices.Values(events["apex.test"]))
		left := append(askKnot("_acme-challenge.app.example.com.", dns.TypeTXT).Answer, askKnot(states["moving.acme.test"].Records[2].Value+".", dns.TypeTXT).Answer...)
		if fmt.Sprint(got) != "[active ordering stale_aaaa]" || !slices.Contains(events["shop.acme.test"], hosts.MovedAway) || len(left) > 0 {
			return fmt.Errorf("%v; %v", events, left)
		}
		return nil
	})

	call[struct{}](t, b, "DELETE", "/tenants/acme/hosts/old.acme.test", "")
	if _, status := call[struct{}](t, a, "GET", "/tenants/acme/hosts/old.acme.test", ""); status != 404 || in.servesAcme(1, "old.acme.test") == nil {
		t.Errorf("a removed host has the status %d, or still serves", status)
	}
	call[struct{}](t, b, "DELETE", "/tenants/acme", "")
	for _, j := range both {
		harness.Eventually(t, "the certificates of the deleted tenant are gone", func() bool { return !strings.Contains(command(t, j, "certificates"), ".test") })
	}
}

// TestProof: a host serves only after its DNS has shown whose it is, with a directory that Jetway can only ask. A refresh brings new hosts.
func TestProof(t *testing.T) {
	in := enterInternet(t)
	if in == nil {
		return
	}
	var owners sync.Map
	in.serve("127.0.0.1:7100", func(w http.ResponseWriter, r *http.Request) {
		if owner, has := owners.Load(strings.TrimPrefix(r.URL.Path, "/hosts/")); has {
			fmt.Fprintf(w, `{"tenant": %q, "target": "%[1]s.app.example.com"}`, owner)
		} else if id := slices.Index([]string{"/acme", "/rival"}, r.URL.Path); id >= 0 {
			fmt.Fprintf(w, `{"id": %d}`, id+1)
		} else {
			http.NotFound(w, r)
		}
	})
	conf := strings.Replace(in.config(1, "", `directory: {negative_ttl: 1h, http: {url: "http://127.0.0.1:7100/{tenant}", hosts_url: "http://127.0.0.1:7100/hosts/{host}"}}
  own_hosts: {proof: true}`), `"192.0.2.1:`, `"0.0.0.0:`, 2)
	j := harness.Start(t, conf, harness.WithFile("pebble.pem", in.pebble.CA))
	isUnknown := func(host string) {
		t.Helper()
		if status, _, err := in.visit(1, "http://"+host+"/"); status != 404 {
			t.Errorf("%s: %d %v", host, status, err)
		}
	}
	isUnknown("shop.acme.test")
	for host, record := range map[string]string{"shop.acme.test": "CNAME acme.app.example.com.", "apex.test": "A 192.0.2.1", "taken.acme.test": "CNAME rival.app.example.com."} {
		owners.Store(host, "acme")
		in.set(host, record)
	}
	command(t, j, "tenants", "refresh", "acme")
	in.visit(1, "http://shop.acme.test/")
	harness.Eventually(t, "a visitor has made it known", func() bool {
		return strings.Contains(command(t, j, "tenants", "show", "acme"), "shop.acme.test  active")
	})
	for _, host := range []string{"apex.test", "taken.acme.test"} {
		command(t, j, "tenants", "check", "acme", host)
		awaitState(t, j, host, hosts.WaitingForProof, "TXT")
		isUnknown(host)
		if in.servesAcme(1, host) == nil || strings.Contains(command(t, j, "certificates"), host) {
			t.Errorf("%s serves without proof, or has a certificate", host)
		}
	}
	in.follow(awaitState(t, j, "apex.test", hosts.WaitingForProof, ""), "proof")
	command(t, j, "tenants", "check", "acme", "apex.test")
	awaitState(t, j, "apex.test", hosts.Active, "")

	in.set("_jetway.apex.test")
	command(t, j, "tenants", "check", "acme", "apex.test")
	j.Stop()
	j.StartAgain(t)
	if err := errors.Join(in.servesAcme(1, "apex.test"), in.servesAcme(1, "shop.acme.test")); err != nil {
		t.Errorf("the proof does not last: %v", err)
	}
	owners.Store("shop.acme.test", "rival")
	command(t, j, "tenants", "refresh", "acme")
	if status, _, err := in.visit(1, "https://shop.acme.test/"); status != 404 {
		t.Errorf("the proof of one tenant counts for the next: %d %v", status, err)
	}
}

// TestChoiceOfChallenge: the wildcard gets DNS, and a customer's host another challenge if the written one cannot work for it.
func TestChoiceOfChallenge(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	s := newSite(t, "lb1")
	p := harness.StartPebble(t, s.http, s.tls)
	s.hosts, s.acme, s.more = `"*.shop.test"`, ", challenge: dns-01, command: [sh, own.sh]", "tenants: {directory: {file: tenants.csv}}\n"
	s.start(t, p, dnsScript(t, p), harness.WithFile("own.sh", `case $2 in *.shop.test) exec sh dns.sh "$@" ;; esac; exit 1`),
		harness.WithFile("tenants.csv", "name,id,hosts\nacme,1,www.acme.com=acme.shop.test\n"))
	s.awaitCertificate(t, "acme.shop.test", p)
	s.awaitCertificate(t, "www.acme.com", p)
	if r := s.get(t, false, "two.labels.shop.test"); r.StatusCode != 200 {
		t.Errorf("a host that the wildcard does not cover gets %d", r.StatusCode)
	}
}

// TestPerTenant: without DNS, hosts under a wildcard are not redirected to the certificate of another host. With per_tenant, those of known
// tenants get their own.
func TestPerTenant(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	s := newSite(t, "lb1")
	p := harness.StartPebble(t, s.http, s.tls)
	s.hosts, s.more = `shop.test, "*.shop.test"`, "tenants: {identify: [{host: \"{tenant}.shop.test\"}], directory: {file: tenants.csv}}\n"
	j := s.start(t, p, harness.WithFile("tenants.csv", "name,id\nacme,1\n"))
	s.awaitCertificate(t, "shop.test", p)
	if r := s.get(t, false, "acme.shop.test"); r.StatusCode != 200 || strings.Contains(command(t, j, "certificates"), "acme") {
		t.Errorf("without per_tenant: %d, or a certificate", r.StatusCode)
	}
	s.acme = ", per_tenant: true"
	j.Reload(t, s.config(p))
	s.awaitCertificate(t, "acme.shop.test", p)
	if known, unknown := s.get(t, false, "acme.shop.test"), s.get(t, false, "nobody.shop.test"); known.StatusCode != 308 || unknown.StatusCode != 200 {
		t.Errorf("a tenant gets %d, and a stranger %d", known.StatusCode, unknown.StatusCode)
	}
	if list := command(t, j, "certificates"); strings.Contains(list, "nobody") {
		t.Errorf("certificates:\n%s", list)
	}
}

// TestOneOwner: commands refuse a second claim. If a file has one, the host stays with its owner: after a reload, after a restart, if the file
// was changed while Jetway was stopped, and at a new peer.
func TestOneOwner(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	a, b, key := newPair(t)
	file := func(hosts string) string {
		return "name,id,hosts\nolder,1," + hosts + "\nacme,2,a.acme.com=acme.shop.test b.acme.com=acme.shop.test\n"
	}
	start := func(s *site, tenants string) *harness.Jetway {
		return harness.Start(t, fmt.Sprintf(`loadbalancer:
  name: %s
  state_dir: %q
  listeners: [{address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
membership: {static: [{domain: d, host: 127.0.0.1, http: %d}]}
tenants: {identify: [{host: "{tenant}.shop.test"}], directory: {file: tenants.csv}}
services: {app: {hosts: ["*.shop.test", www.test], domains: {d: {}}}}
%s`, s.name, s.stateDir, s.http, s.admin, s.member.Port, s.more), key, harness.WithFile("tenants.csv", tenants))
	}
	owner := func(s *site, host string) string {
		s.member.Take()
		if s.get(t, false, host).StatusCode != 200 {
			return ""
		}
		var names []string // health checks have none
		for _, r := range s.member.Take() {
			names = append(names, harness.Values(r.Fields, "X-Tenant-Name")...)
		}
		return strings.Join(names, "")
	}
	holds := func(when string, s *site) {
		t.Helper()
		if got := owner(s, "a.acme.com") + " " + owner(s, "b.acme.com"); got != "acme acme" {
			t.Errorf("%s, the owners are %s", when, got)
		}
	}
	ja := start(a, file(""))
	run := func(args ...string) (string, error) {
		cmd := exec.Command(harness.Binary(t), args...)
		cmd.Dir, cmd.Env = ja.Dir, append(cmd.Environ(), "RUNTIME_DIRECTORY="+ja.RuntimeDir)
		out, err := harness.Output(cmd)
		return string(out), err
	}
	tenants := func(args ...string) (string, error) { return run(append([]string{"tenants"}, args...)...) }
	for _, args := range [][]string{{"set", "older", "--hosts", "A.acme.com=older.shop.test"}, {"add", "third", "--hosts", "a.acme.com"}} {
		if out, err := tenants(args...); err == nil || !strings.Contains(out, `because tenant "acme" has it`) {
			t.Errorf("%v: %v: %s", args, err, out)
		}
	}
	for _, host := range []string{"192.0.2.7", "192.0.2.7=older.shop.test"} { // only the second is taken, and then the first would change nothing
		if out, err := tenants("set", "older", "--hosts", host); (err == nil) != strings.Contains(host, "=") || !strings.Contains(out, "is an IP address") {
			t.Errorf("%s: %v: %s", host, err, out)
		}
	}
	if out, err := tenants("set", "older", "--hosts", "www.older.com"); err != nil {
		t.Errorf("a host without a target: %v: %s", err, out)
	}
	harness.Eventually(t, "the host without a target serves", func() bool { return owner(a, "www.older.com") == "older" })
	ja.WriteFile(t, "tenants.csv", file("a.acme.com=older.shop.test www.older.com=older.shop.test new.older.com=older.shop.test"))
	harness.Eventually(t, "the file is in use", func() bool { return owner(a, "new.older.com") == "older" })
	holds("after a reload", a)
	ja.Stop()
	last := file("a.acme.com=older.shop.test b.acme.com=older.shop.test")
	ja.WriteFile(t, "tenants.csv", last)
	for range 2 {
		ja.StartAgain(t)
		if holds("after a restart", a); !strings.Contains(ja.Log(), "is listed before") {
			t.Error("there is no warning")
		}
		ja.Stop()
	}
	if out, _ := run("explain", "--offline", "GET", "http://a.acme.com/"); !strings.Contains(out, "known acme") {
		t.Errorf("explain --offline:\n%s", out)
	}
	if out, _ := run("check"); !strings.Contains(out, `tenant "acme" has the host "a.acme.com"`) {
		t.Errorf("check:\n%s", out)
	}
	ja.StartAgain(t)
	start(b, last)
	holds("at a new peer", b)
	if out, err := tenants("import", "--store", "tenants.csv"); err != nil {
		t.Fatalf("import: %v: %s", err, out)
	}
	text, _ := os.ReadFile(filepath.Join(ja.Dir, "loadbalancer.conf"))
	ja.Reload(t, strings.Replace(string(text), "file: tenants.csv", "store: true", 1))
	holds("in the store", a)
}
