package balancer

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"jetway/tenant"
)

func mustRanges(t testing.TB, s string) tenant.Ranges {
	t.Helper()
	r, err := tenant.ParseRanges(s)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func resolver(t testing.TB, refuse bool) *tenant.Resolver {
	t.Helper()
	var entries []tenant.Entry
	for id := tenant.ID(1); id <= 300; id++ {
		entries = append(entries, tenant.Entry{Name: fmt.Sprintf("t%d", id), ID: id})
	}
	list, err := tenant.NewList(entries, nil)
	if err != nil {
		t.Fatal(err)
	}
	r, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}}, RefuseUnknown: refuse}, list)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// cluster returns a short ClusterConfig.
func cluster(t testing.TB, service, domain, sub, ranges string, hosts ...string) ClusterConfig {
	return ClusterConfig{Service: service, Key: ClusterID{Domain: domain, SubDomain: sub}, Hosts: hosts, TenantRanges: mustRanges(t, ranges),
		Balance: "least_requests", MemberScheme: SchemeSame, Retry: Retry{TotalAttempts: 2, Budget: 0.2}}
}

func example(t testing.TB) Config {
	mgt := cluster(t, "as", "shared", "mgt", "*", "mgt.as.test")
	mgt.AllowFrom = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	mgt.Listeners = []string{"http"}
	return Config{FailOver: true, Tenants: resolver(t, false),
		Listeners: []Listener{{"http", 80, false}, {"alt", 8281, false}, {"https", 443, true}},
		Clusters: []ClusterConfig{
			cluster(t, "as", "shared", "worker", "*", "as.test", "*.as.test"),
			cluster(t, "as", "jet", "worker", "42", "as.test", "*.as.test"),
			cluster(t, "as", "group", "worker", "100-200,250", "as.test"),
			cluster(t, "as", "deep", "worker", "*", "*.deep.as.test"),
			cluster(t, "esb", "esb", "worker", "1-10", "esb.test"),
			mgt,
		}}
}

func member(domain, id string, http uint16, subs ...string) Member {
	return Member{ID: id, Domain: domain, SubDomains: subs, Host: "127.0.0.1", HTTP: http, Weight: 1}
}

func newRouter(t testing.TB, cfg Config, members ...Member) *Router {
	t.Helper()
	r, err := NewRouter(cfg, Options{})
	if err != nil {
		t.Fatal(err)
	}
	r.SetMembers(members)
	return r
}

func TestRoute(t *testing.T) {
	r := newRouter(t, example(t), member("shared", "w1", 8001, "worker"), member("shared", "m1", 8002, "mgt"),
		member("jet", "j1", 8003), member("group", "g1", 8004), member("deep", "d1", 8005))
	f := func(host, path, want string) {
		t.Helper()
		var d RoutingDecision
		req := Request{Host: []byte(host), Path: []byte(path), Listener: "http", PublicPort: 80, Client: netip.MustParseAddr("192.0.2.1")}
		got := string(r.Table().Route(&req, &d))
		if got == "" {
			got = d.Cluster.Config.Key.String()
		}
		if got != want {
			t.Fatalf("%s%s goes to %s, want %s", host, path, got, want)
		}
	}
	f("as.test", "/", "shared/worker")
	f("as.test", "/t/t42/x", "jet/worker")
	f("as.test", "/t/t41/x", "shared/worker")
	f("as.test", "/t/t100", "group/worker")
	f("as.test", "/t/t200", "group/worker")
	f("as.test", "/t/t201", "shared/worker")
	f("as.test", "/t/t250", "group/worker")
	f("as.test", "/t/nobody", "shared/worker")
	f("as.test", "/t/carbon.super", "shared/worker")
	f("x.as.test", "/t/t42/x", "jet/worker")
	f("x.as.test", "/t/t100", "shared/worker") // the group does not have the wildcard
	f("x.deep.as.test", "/", "deep/worker")    // the longest suffix
	f("deep.as.test", "/", "shared/worker")
	f(".as.test", "/", "no_host")
	f("test", "/", "no_host")
	f("evil-as.test", "/", "no_host")
	f("mgt.as.test", "/", "no_host") // allow_from: as if it were not there
	f("esb.test", "/", "no_domain")
	f("esb.test", "/t/t11", "no_domain")
	f("esb.test", "/t/t10", "no_member")
}

func TestRouteCatchAll(t *testing.T) {
	r := newRouter(t, Config{Tenants: resolver(t, false), Listeners: []Listener{{"http", 80, false}},
		Clusters: []ClusterConfig{cluster(t, "all", "all", "worker", "*", "*"), cluster(t, "a", "a", "worker", "*", "*.a.test")}},
		member("all", "w1", 8001), member("a", "w2", 8002))
	f := func(host, want string) {
		t.Helper()
		var d RoutingDecision
		r.Table().Route(&Request{Host: []byte(host), Path: []byte("/"), PublicPort: 80}, &d)
		if d.Cluster == nil || d.Cluster.Config.Key.Domain != want {
			t.Fatalf("%q: %+v, want domain %s", host, d.Cluster, want)
		}
	}
	f("x.a.test", "a")
	f("a.test", "all")
	f("localhost", "all")
	f("[::1]", "all")
	f("", "all") // HTTP/1.0 without Host
}

// TestRoutePaths: the longest path counts, however a client writes it. If none fits, the next
// pattern for the host counts.
func TestRoutePaths(t *testing.T) {
	restricted := cluster(t, "mgt", "mgt", "worker", "*", "a.test/Admin")
	restricted.AllowFrom = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	r := newRouter(t, Config{Tenants: resolver(t, false), Listeners: []Listener{{"http", 80, false}}, Clusters: []ClusterConfig{
		restricted, cluster(t, "web", "web", "worker", "*", "a.test"), cluster(t, "v2", "v2", "worker", "*", "a.test/api/v2"),
		cluster(t, "api", "api", "worker", "*", "a.test/api", "*.b.test/api"), cluster(t, "any", "any", "worker", "*", "*/any")}})
	f := func(url, want string) {
		t.Helper()
		var d RoutingDecision
		host, path, _ := strings.Cut(url, "/")
		got := string(r.Table().Route(&Request{Host: []byte(host), Path: []byte("/" + path), PublicPort: 80}, &d))
		if d.Cluster != nil {
			got = d.Cluster.Config.Service
		}
		if got != want {
			t.Errorf("%s goes to %s, want %s", url, got, want)
		}
	}
	f("a.test/", "web")
	f("a.test/apis", "web")
	f("a.test/API", "web")
	f("a.test/x/api", "web")
	f("a.test/api", "api")
	f("a.test/api/v1", "api")
	f("a.test/api/v2/x", "v2")
	f("a.test/%61pi;x=1//v%32", "v2")
	f("a.test/;x/api", "api")
	f("a.test/x%2fy", "web")
	f("a.test/api%2fv2", "bad_path") // some members take it for /api/v2
	f("a.test/\\api", "bad_path")
	f("a.test/\\x/y", "bad_path") // some members take it for /y at host x
	f("a.test/x;/Admin", "web")
	f("a.test/;x/Admin;x/y", "no_host")
	f("a.test/a%44MIN/y", "no_host") // some members ignore the case
	f("a.test/admins", "web")
	f("x.b.test/api", "api")
	f("x.b.test/", "no_host")
	f("x.b.test/any/x", "any")
	f("a.test/any", "web") // the name counts more than the path
}

func TestRouteRestricted(t *testing.T) {
	r := newRouter(t, example(t), member("shared", "m1", 8002, "mgt"))
	f := func(listener, client string, want RouteResult) {
		t.Helper()
		var d RoutingDecision
		req := Request{Host: []byte("mgt.as.test"), Path: []byte("/"), Listener: listener, PublicPort: 80, Client: netip.MustParseAddr(client)}
		if got := r.Table().Route(&req, &d); got != want {
			t.Fatalf("%s from %s: %q, want %q", listener, client, got, want)
		}
	}
	f("http", "10.1.2.3", OK)
	f("http", "::ffff:10.1.2.3", OK)
	f("http", "11.0.0.1", UnknownHost)
	f("alt", "10.1.2.3", UnknownHost)
}

func TestRefuseUnknownTenant(t *testing.T) {
	cfg := example(t)
	cfg.Tenants = resolver(t, true)
	r := newRouter(t, cfg, member("shared", "w1", 8001))
	var d RoutingDecision
	req := Request{Host: []byte("as.test"), Path: []byte("/t/nobody/"), Listener: "http", PublicPort: 80}
	if got := r.Table().Route(&req, &d); got != UnknownTenant {
		t.Fatalf("%q", got)
	}
	req.Path = []byte("/t/carbon.super/")
	if got := r.Table().Route(&req, &d); got != UnknownTenant {
		t.Fatalf("a super tenant that the configuration does not name: %q", got)
	}
}

func TestPortsAndSchemes(t *testing.T) {
	m := Member{ID: "w", Domain: "d", Host: "::1", HTTP: 8001, HTTPS: 8443, Weight: 1,
		Ports: []PortMapping{{8281, 9001}}}
	f := func(scheme Scheme, m Member, port uint16, tls bool, want string) {
		t.Helper()
		c := cluster(t, "s", "d", "worker", "*", "a.test")
		c.MemberScheme = scheme
		r := newRouter(t, Config{Tenants: resolver(t, false), Clusters: []ClusterConfig{c},
			Listeners: []Listener{{"http", 80, false}, {"alt", 8281, false}, {"https", 443, true}}}, m)
		var d RoutingDecision
		req := Request{Host: []byte("a.test"), Path: []byte("/"), PublicPort: port, TLS: tls}
		got := string(r.Table().Route(&req, &d))
		if got == "" {
			e := d.View.Pick(1, 0, nil)
			got = fmt.Sprintf("%s %v", e.Address, e.TLS)
		}
		if got != want {
			t.Fatalf("%s port %d tls %v: %s, want %s", scheme, port, tls, got, want)
		}
	}
	f(SchemeSame, m, 80, false, "[::1]:8001 false")
	f(SchemeSame, m, 443, true, "[::1]:8443 true")
	f(SchemeSame, m, 8281, false, "[::1]:9001 false")
	f(SchemeHTTP, m, 443, true, "[::1]:8001 false")
	f(SchemeHTTPS, m, 80, false, "[::1]:8443 true")
	m.HTTPS = 0
	f(SchemeSame, m, 443, true, "no_port")
	m.HTTP = 0
	f(SchemeSame, m, 8281, false, "[::1]:9001 false")
	f(SchemeSame, m, 80, false, "no_port")
}

// TestSchemeAuto: the client's scheme if the member has that port, otherwise
// the one that it has. Requests of HTTPS clients stay encrypted if anything
// suggests that members use TLS.
func TestSchemeAuto(t *testing.T) {
	both, plain, secure := Member{HTTP: 8001, HTTPS: 8443}, Member{HTTP: 8001}, Member{HTTPS: 8443}
	http, https := Listener{PublicPort: 80}, Listener{PublicPort: 443, TLS: true}
	none, ca := MemberTLS{}, MemberTLS{CAFile: "ca.pem"}
	mapped := func(m Member, from, to uint16) Member {
		m.Ports = []PortMapping{{from, to}}
		return m
	}
	f := func(what string, m Member, l Listener, mt MemberTLS, others bool, want string) {
		t.Helper()
		c := ClusterConfig{MemberScheme: SchemeAuto, MemberTLS: mt}
		port, tls := c.PortFor(&m, l, others || m.HTTPS != 0)
		got := fmt.Sprintf("%d %v", port, tls)
		if port == 0 {
			got = "none"
		}
		if got != want {
			t.Errorf("%s: %s, want %s", what, got, want)
		}
	}
	f("HTTP client, both ports", both, http, none, true, "8001 false")
	f("HTTPS client, both ports", both, https, none, true, "8443 true")
	f("HTTP client, plain member", plain, http, none, true, "8001 false")
	f("HTTP client, HTTPS member", secure, http, none, false, "8443 true")
	f("HTTPS client, HTTPS member", secure, https, none, false, "8443 true")
	f("HTTPS client, plain members", plain, https, none, false, "8001 false")
	f("HTTPS client, others have HTTPS", plain, https, none, true, "none")
	f("HTTPS client, member_tls", plain, https, ca, false, "none")
	f("HTTP client, member_tls", both, http, ca, false, "8001 false")
	f("neither port", Member{}, http, none, false, "none")

	f("mapped port of an HTTP client", mapped(both, 80, 9001), http, none, true, "9001 false")
	f("mapped port of an HTTPS client", mapped(plain, 443, 9001), https, none, false, "9001 true")
	f("mapped to the http port", mapped(plain, 443, 8001), https, none, false, "8001 false")
	f("mapped to the http port, others have HTTPS", mapped(plain, 443, 8001), https, none, true, "none")
	f("mapped to the http port, with an https port", mapped(both, 443, 8001), https, none, false, "8443 true")
	f("mapped to the https port", mapped(both, 80, 8443), http, none, false, "8443 true")
	f("mapping for another listener", mapped(plain, 8281, 9001), https, none, false, "8001 false")
}

func TestOneSchemeWithMappedPorts(t *testing.T) {
	m := Member{HTTP: 9763, HTTPS: 9443, Ports: []PortMapping{{80, 9763}, {443, 9443}, {81, 9001}}}
	for scheme, want := range map[Scheme][3]uint16{SchemeHTTP: {9763, 9763, 9001}, SchemeHTTPS: {9443, 9443, 9001}} {
		for i, p := range m.Ports {
			c := ClusterConfig{MemberScheme: scheme}
			if port, tls := c.PortFor(&m, Listener{PublicPort: p.PublicPort, TLS: p.PublicPort == 443}, true); port != want[i] || tls != (scheme == SchemeHTTPS) {
				t.Errorf("%s from port %d: port %d, TLS %v", scheme, p.PublicPort, port, tls)
			}
		}
	}
}

func view(t testing.TB, r *Router, host string) *ListenerView {
	t.Helper()
	var d RoutingDecision
	req := Request{Host: []byte(host), Path: []byte("/"), Listener: "http", PublicPort: 80}
	if reason := r.Table().Route(&req, &d); reason != OK {
		t.Fatal(reason)
	}
	return d.View
}

// Pick chooses a member for a request with this hash.
func (v *ListenerView) Pick(now int64, hash uint64, tried []*Upstream) *Endpoint {
	return (&Candidates{View: v, Hash: hash}).Pick(now, tried)
}

// HashEndpoint chooses a member for a request without a tenant.
func (v *ListenerView) HashEndpoint(hash uint64, now int64, tried []*Upstream) *Endpoint {
	return (&Candidates{View: v}).HashEndpoint(hash, now, tried)
}

// Endpoints returns the members with their ports, sorted by ID.
func (v *ListenerView) Endpoints() (list []*Endpoint) {
	for i := range v.slots {
		list = append(list, v.slots[i].endpoint)
	}
	return list
}

func workers(n int) []Member {
	var list []Member
	for i := range n {
		list = append(list, member("shared", fmt.Sprintf("w%03d", i), uint16(8000+i)))
	}
	return list
}

func TestRetryBudget(t *testing.T) {
	r := newRouter(t, example(t))
	c := r.Table().Clusters()[0]
	for c.State.retryBudget.Take() {
	}
	granted := 0
	for range 1000 {
		c.BeginRequest(time.Now())
		c.EndRequest(200)
		if c.State.retryBudget.Take() {
			granted++
		}
	}
	if granted < 190 || granted > 200 {
		t.Fatalf("%d of 1000 requests were repeated, want 20 %%", granted)
	}
}

func TestRouteAndPickAllocateNothing(t *testing.T) {
	r := newRouter(t, example(t), workers(20)...)
	var d RoutingDecision
	req := Request{Host: []byte("x.as.test"), Path: []byte("/services/t/t41/echo"), Listener: "http", PublicPort: 80}
	if n := testing.AllocsPerRun(100, func() {
		r.Table().Route(&req, &d)
		e := d.Pick(1, nil)
		e.BeginRequest()
		e.EndRequest()
	}); n != 0 {
		t.Fatalf("%v allocations", n)
	}
}

// BenchmarkRoute measures the search for host, tenant and range.
func BenchmarkRoute(b *testing.B) {
	cfg, list := large(b)
	r := newRouter(b, cfg, list...)
	var d RoutingDecision
	req := Request{Host: []byte("h3.test"), Path: []byte("/services/t/t300/echo"), Listener: "http", PublicPort: 80}
	req.Path = []byte("/services/t/t300/echo")
	req.Host = []byte("h2.test")
	b.ReportAllocs()
	for b.Loop() {
		if r.Table().Route(&req, &d) != OK {
			b.Fatal("not routed")
		}
	}
}

func BenchmarkPick(b *testing.B) {
	for _, n := range []int{3, 16, 100, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			r := newRouter(b, example(b), workers(n)...)
			c := Candidates{View: view(b, r, "as.test")}
			for b.Loop() {
				e := c.Pick(1, nil)
				e.BeginRequest()
				e.EndRequest()
			}
		})
	}
}

// TestCandidatesOfKeepHTTPS: the question to a login service has the cookies of its client.
func TestCandidatesOfKeepHTTPS(t *testing.T) {
	both := member("shared", "w1", 8001)
	both.HTTPS = 8443
	table := newRouter(t, example(t), both, member("jet", "j1", 8002)).Table()
	f := func(domain string, https bool, want string) {
		t.Helper()
		if got := table.CandidatesOf(ClusterID{Domain: domain, SubDomain: "worker"}, https, 0).View.Endpoints()[0].Port(); got != want {
			t.Errorf("%s with https %v: port %s, want %s", domain, https, got, want)
		}
	}
	f("shared", false, "8001")
	f("shared", true, "8443")
	f("jet", true, "8002")
}
