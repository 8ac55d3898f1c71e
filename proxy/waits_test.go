package proxy_test

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

// These tests change the world while a request waits.

// gate lets the first request that reaches it wait until it is opened.
type gate struct {
	first         sync.Once
	reached, open chan struct{}
}

func newGate() *gate { return &gate{reached: make(chan struct{}), open: make(chan struct{})} }

func (g *gate) pass(r *http.Request) (isFirst bool) {
	if g.first.Do(func() { isFirst = true }); isFirst {
		close(g.reached)
		select {
		case <-g.open:
		case <-r.Context().Done():
		}
	}
	return isFirst
}

func (g *gate) login(w http.ResponseWriter, r *http.Request) {
	g.pass(r)
	sessionLogin(w, r)
}

// reload changes the routes and tenants, and keeps the members.
func (s *site) reload(p plan) { s.router.Configure(s.routingOf(p)) }

func (s *site) routingOf(p plan) balancer.Config {
	next := p.load(s.t)
	list := must(next.ReadTenantList(new(tenant.PlanNumbers)))
	routing := must(next.RoutingConfig(list, list.Numbers()))
	must(next.NewFilters(s.filters)).Fill(&routing)
	for i := range routing.Clusters {
		routing.Clusters[i].Affinity, routing.Clusters[i].Health.Type = balancer.Affinity{}, balancer.CheckNone
	}
	return routing
}

// A request is not in flight before its login has named the tenant, so no pause waits for it.
func TestPlaceChangesDuringLogin(t *testing.T) {
	t.Parallel()
	f := func(place, want string, wantQuestions int) {
		t.Helper()
		g, questions := newGate(), make(chan struct{}, 10)
		p := plan{tenants: "directory: {file: tenants.csv, domain_column: cell}", tenantsFile: "name,id,cell\nacme,1,old\n",
			services: `app: {hosts: [app.test], forward_auth: {url: LOGIN, timeout: 1m, tenant_header: X-Org}, domains: {old: {}, new: {tenant_range: none}}}`,
			login: func(w http.ResponseWriter, r *http.Request) {
				questions <- struct{}{}
				g.login(w, r)
			}}
		s := start(t, p)
		c := s.dial()
		c.send("POST /\nCookie: sid=ann\n\nrow")
		<-g.reached

		p.tenantsFile = "name,id,cell\nacme,1," + place + "\n"
		s.reload(p)
		close(g.open)
		if got := c.receive("POST"); !strings.Contains(got.body, "X-Member: "+want) || len(questions) != wantQuestions {
			t.Errorf("after %d questions to the login: %v", len(questions), got)
		}
		if n := s.bills()["acme"][meter.ClassOf(200)]; n != 1 {
			t.Errorf("the bill has %d requests", n)
		}
	}
	f("new", "new", 2)
	f("old", "old", 1) // a login can renew its session only once
}

// Members know tenants by their names, so none gets a request of the tenant that had the name before.
func TestNameChangesHandsDuringWait(t *testing.T) {
	t.Parallel()
	f := func(before, after string, deletedAt int64, want string) {
		t.Helper()
		p := plan{services: `app: {hosts: ["*.app.test"], collect_body: 1MiB, domains: {web: {}}}`, members: 2, tenantsFile: before}
		s := start(t, p)
		c, routed := s.beginUpload("acme.app.test"), time.Now()
		p.tenantsFile = after
		next := s.routingOf(p)
		next.Tenants.SetDeletions(func([]byte, tenant.ID) int64 { return deletedAt })
		s.router.Configure(next)
		harness.Eventually(t, "it counts as a wait", func() bool { return time.Since(routed) > time.Millisecond })
		if got := c.endUpload(); !strings.Contains(got, want) {
			t.Errorf("from %q to %q: %v", before, after, got)
		}
	}
	const served, refused = "X-Tenant-Name: acme", "unknown_tenant"
	f("name,id\nacme,1\n", "name,id\nacme,2\n", 0, refused)
	f("name,id\nacme,1\n", "name,id\nbolt,2\n", 7, refused)
	f("name\nacme\n", "name\nacme\n", 7, refused)
	f("name,id\nacme,1\n", "name,id\nacme,1\n", 0, served)
	f("name,id\nacme,1\n", "name,id\nbolt,2\n", 0, served) // it is only missing
	f("name\nacme\n", "name,id\nacme,1\n", 0, served)
}

func TestMemberLeavesDuringWait(t *testing.T) {
	t.Parallel()
	f := func(p plan, request string, await func(*site), end func(client)) {
		t.Helper()
		p.members = 2
		s := start(t, p)
		c := s.dial()
		c.send(request)
		await(s)
		members := []balancer.Member{{ID: "next", Domain: "web", Host: "127.0.0.1", HTTP: serve(t, "next", mirror)}}
		for _, u := range s.router.Table().Upstreams() {
			m := *u.Member()
			m.Domain = "private"
			members = append(members, m)
		}
		s.router.SetMembers(members)
		end(c)
		if got := c.receive("GET"); !strings.Contains(got.body, "X-Member: next") {
			t.Errorf("%s: %v", p.services, got)
		}
	}
	with := func(keys string) string {
		return `app: {hosts: ["*.app.test"], domains: {web: {}, private: {tenants: [bolt]}}, ` + keys + `}`
	}
	var g *gate
	reached, open := func(*site) { <-g.reached }, func(client) { close(g.open) }

	g = newGate()
	f(plan{services: with("forward_auth: {url: LOGIN, timeout: 1m}"), login: g.login}, "GET acme.app.test/\nCookie: sid=ann", reached, open)

	g = newGate()
	retried := g
	f(plan{services: with("affinity: {mode: none}"), app: func(w http.ResponseWriter, r *http.Request) {
		if retried.pass(r) {
			panic(http.ErrAbortHandler)
		}
		mirror(w, r)
	}}, "GET acme.app.test/", reached, open)

	f(plan{services: with("collect_body: 1MiB")}, "POST acme.app.test/\nTransfer-Encoding: chunked",
		func(s *site) {
			harness.Eventually(t, "the request is routed", func() bool { return s.TenantLoad("acme", 1, "", false).InFlight == 1 })
		},
		func(c client) { io.WriteString(c, "0\r\n\r\n") })
}

// moveMembers gives the servers of one domain to another one.
func (s *site) moveMembers(old *balancer.Table, from, to string) {
	var members []balancer.Member
	for _, u := range old.Upstreams() {
		m := *u.Member()
		if m.Domain == from {
			m.Domain = to
		}
		members = append(members, m)
	}
	s.router.SetMembers(members)
}

// beginUpload returns a client whose request is routed, and waits for its body.
func (s *site) beginUpload(host string) client {
	c := s.dial()
	c.send("POST " + host + "/\nTransfer-Encoding: chunked")
	harness.Eventually(s.t, "the request is routed", func() bool {
		return slices.ContainsFunc(s.router.Table().Clusters(), func(c *balancer.Cluster) bool { return c.State.InFlight.Load() > 0 })
	})
	return c
}

func (c client) endUpload() string {
	io.WriteString(c, "0\r\n\r\n")
	return c.receive("POST").String()
}

// In a rolling restart, the only member that can serve a request may have joined after it was routed.
func TestMemberJoinsDuringWait(t *testing.T) {
	t.Parallel()
	f := func(drains bool) {
		t.Helper()
		g := newGate()
		s := start(t, plan{services: `app: {hosts: [app.test], collect_body: 1MiB, affinity: {mode: none}, domains: {web: {}}}`, app: func(_ http.ResponseWriter, r *http.Request) {
			g.pass(r)
			panic(http.ErrAbortHandler)
		}})
		var c client
		if drains {
			c = s.beginUpload("app.test")
		} else {
			c = s.dial()
			c.send("GET /")
			<-g.reached
		}
		old := *s.router.Table().Upstreams()[0].Member()
		old.Draining = drains
		s.router.SetMembers([]balancer.Member{old, {ID: "next", Domain: "web", Host: "127.0.0.1", HTTP: serve(t, "next", mirror)}})
		if close(g.open); drains {
			io.WriteString(c, "0\r\n\r\n")
		}
		if got := c.receive("GET"); !strings.Contains(got.body, "X-Member: next") {
			t.Errorf("the first member drains: %v; %v", drains, got)
		}
	}
	f(true)
	f(false) // it fails
}

// The server of a removed domain gets the waiting request only if it still serves the tenant.
func TestDomainGoesDuringWait(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(before, after, heir, want string) {
		t.Helper()
		with := func(keys string) plan {
			return plan{services: `app: {hosts: ["*.app.test"], collect_body: 1MiB, ` + strings.Replace(keys, "domains: {", "domains: {private: {tenants: [bolt]}, ", 1) + `}`}
		}
		s := start(t, with(before))
		c, old := s.beginUpload("acme.app.test"), s.router.Table()
		s.reload(with(after))
		s.moveMembers(old, "web", heir)
		if got := c.endUpload(); !strings.Contains(got, want) {
			t.Errorf("with %s, the server is in %s: %v", after, heir, got)
		}
	}
	const served, refused = "X-Member: web", "no_member"
	f("domains: {web: {}}", "domains: {next: {}}", "private", refused)
	f("domains: {web: {}}", "domains: {next: {}}", "next", served)
	f("domains: {web: {}}", "domains: {next: {}}", "unused", served)

	split := func(domain string) string {
		return "domains: {usual: {}, " + domain + ": {tenant_range: none}}, rules: [{methods: [POST], split: {usual: 0, " + domain + ": 1}}]"
	}
	f(split("web"), split("next"), "private", refused)
	f(split("web"), split("next"), "next", served)
	f(split("web"), "domains: {usual: {}}", "private", refused)
	f(split("web"), "domains: {usual: {}}", "usual", served)
	f(split("web"), strings.Replace(split("next"), "POST", "PUT", 1), "next", refused) // that rule can have a login
}

// A pod of a removed backend can lose its address to one of another route.
func TestAddedDomainGoesDuringWait(t *testing.T) {
	t.Parallel()
	f := func(heir, want string) {
		t.Helper()
		s := start(t, plan{services: `app: {hosts: [app.test], collect_body: 1MiB, domains: {web: {}}}`})
		s.addDomains(filter.Config{}, mirror, filter.Rule{Route: balancer.Rule{Domain: "shop"}})
		c, old := s.beginUpload("added.test"), s.router.Table().Clusters()[1]
		s.addDomains(filter.Config{}, mirror, filter.Rule{Route: balancer.Rule{Domain: "store"}}, filter.Rule{Match: filter.Match{Prefix: "/blog"}, Route: balancer.Rule{Domain: "blog"}})
		next := balancer.AddedCluster{Config: *old.Config, Members: []balancer.Member{*old.Upstreams[0].Member()}}
		next.Config.Service, next.Config.Key.Domain, next.Members[0].Domain = heir, heir, heir
		s.router.ChangeAdded(balancer.Added{Domains: map[string]*balancer.AddedCluster{"shop": nil, heir: &next}})
		if got := c.endUpload(); !strings.Contains(got, want) {
			t.Errorf("the pod is in %s: %v", heir, got)
		}
	}
	f("blog", "no_member")
	f("store", "X-Member: shop")
}

// A request in the queue of a removed domain is like any other that waits, and still waits for its place.
func TestDomainGoesDuringQueue(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(heir, want string) {
		t.Helper()
		with := func(domain string) plan {
			return plan{services: `app: {hosts: ["*.app.test"], member_capacity: 1, domains: {` + domain + `: {}, private: {tenants: [core]}}}`}
		}
		g, p := newGate(), with("web")
		p.app = func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/slow" {
				g.pass(r)
			}
			mirror(w, r)
		}
		s := start(t, p)
		s.want("GET bolt.app.test/", "status 200")
		s.dial().send("GET acme.app.test/slow")
		<-g.reached
		c, old := s.dial(), s.router.Table()
		c.send("POST acme.app.test/\n\nrow")
		isQueued := func() bool { return old.Clusters()[1].State.Waiting() == 1 }
		harness.Eventually(t, "the request is queued", isQueued)
		s.reload(with("next"))
		harness.Eventually(t, "it is queued again, at a member that no table has", isQueued)
		s.moveMembers(old, "web", heir)
		close(g.open)
		if got := c.receive("POST"); !strings.Contains(got.String(), want) {
			t.Errorf("the server is in %s: %v", heir, got)
		}
	}
	f("next", "X-Member: web")
	f("private", "no_member")
}

// The question to a login has the secrets of a client, and its answer lets the client in.
func TestLoginMemberLeavesDuringWait(t *testing.T) {
	t.Parallel()
	g := newGate()
	s := start(t, plan{members: 2, services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: {domain: auth, path: /check, timeout: 1m}}, login: {domains: {auth: {}}}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			if g.pass(r) {
				w.WriteHeader(http.StatusInternalServerError)
			}
		}})
	c := s.dial()
	c.send("GET /")
	<-g.reached
	members := []balancer.Member{{ID: "next", Domain: "auth", Host: "127.0.0.1", HTTP: serve(t, "next", sessionLogin)}}
	for _, u := range s.router.Table().Upstreams() {
		m := *u.Member()
		m.Domain = "web"
		members = append(members, m)
	}
	s.router.SetMembers(members)
	close(g.open)
	if got := c.receive("GET"); got.StatusCode != http.StatusUnauthorized {
		t.Error(got)
	}
}

// The question goes to no server that a removed login domain has lost to others.
func TestLoginDomainGoesDuringWait(t *testing.T) {
	t.Parallel()
	f := func(heir string, want int) {
		t.Helper()
		with := func(domain string) plan {
			return plan{members: 2, services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: {domain: ` + domain + `, timeout: 1m}}, login: {domains: {` + domain + `: {}}}`}
		}
		g, p := newGate(), with("auth")
		p.app = func(w http.ResponseWriter, r *http.Request) {
			if g.pass(r) {
				w.WriteHeader(http.StatusInternalServerError)
			}
		}
		s := start(t, p)
		c, old := s.dial(), s.router.Table()
		c.send("GET /")
		<-g.reached
		s.reload(with("next"))
		s.moveMembers(old, "auth", heir)
		close(g.open)
		if got := c.receive("GET"); got.StatusCode != want {
			t.Errorf("the servers are in %s: %v", heir, got)
		}
	}
	f("web", http.StatusServiceUnavailable)
	f("next", http.StatusOK)
}

// A login that has renewed a session before a pause is asked with the new cookie afterwards, and the client gets that.
func TestLoginRenewsSessionBeforePause(t *testing.T) {
	t.Parallel()
	f := func(keys string, second http.HandlerFunc, wantStatus int, wantCookies ...string) {
		t.Helper()
		var questions atomic.Int32
		s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}, forward_auth: {url: LOGIN, ` + keys + `}}`,
			login: func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("X-Org", "acme")
				switch sent := strings.Join(r.Header["Cookie"], "|"); {
				case questions.Add(1) == 1:
					w.Header()["Set-Cookie"] = []string{"sid=2; Path=/", "part=; Max-Age=0", "more=1", "lang=fr; Path=/other"}
				case sent != "lang=en; sid=2; more=1":
					http.Error(w, "stolen: "+sent, http.StatusForbidden)
				default:
					second(w, r)
				}
			}})
		s.order(orders.Record{ChangedAt: 1, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Holding}})
		const request = "GET acme.app.test/\nCookie: sid=1; lang=en; part=1"
		c := s.dial()
		c.send(request)
		harness.Eventually(t, "the request is held", func() bool { return s.HeldRequests()["acme"] == 1 })
		s.order(orders.Record{ChangedAt: 2, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Resumed}})
		got := c.receive("GET")
		sessions := slices.DeleteFunc(slices.Clone(got.Header["Set-Cookie"]), func(line string) bool { return !strings.HasPrefix(line, "sid=") })
		if got.StatusCode != wantStatus || !slices.Equal(sessions, wantCookies) {
			t.Errorf("with %q: %v", keys, got)
		}
		s.want(request, "stolen") // no cache has the consent under the old cookie
	}
	agree := func(http.ResponseWriter, *http.Request) {}
	f("", agree, 200, "sid=2; Path=/")
	f("cache: 1m", agree, 200, "sid=2; Path=/")
	f("tenant_header: X-Org", agree, 200, "sid=2; Path=/")
	f("", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Set-Cookie", "sid=3") }, 200, "sid=2; Path=/", "sid=3")
	f("", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) }, 503, "sid=2; Path=/")
	f("", func(w http.ResponseWriter, _ *http.Request) { // the user has logged out meanwhile
		w.Header().Set("Set-Cookie", "sid=")
		w.WriteHeader(401)
	}, 401, "sid=2; Path=/", "sid=")
}

// A member is not too slow for a request that has used a part of timeouts.total elsewhere.
func TestTotalTimeoutAfterWait(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	const wait, total = 150 * time.Millisecond, 600 * time.Millisecond
	f := func(keys string, isFirstCut bool, failures uint64) {
		t.Helper()
		g := newGate()
		s := start(t, plan{members: 2, services: `app: {hosts: ["*.app.test"], domains: {web: {}}, timeouts: {total: ` + total.String() + `}, ` + keys + `}`,
			app: func(w http.ResponseWriter, r *http.Request) {
				if !g.pass(r) {
					<-r.Context().Done()
				} else if isFirstCut {
					panic(http.ErrAbortHandler)
				}
			}})
		began, c := time.Now(), s.dial()
		c.send("GET acme.app.test/")
		if <-g.reached; !isFirstCut { // another request waits for its response
			c = s.dial()
			c.send("GET acme.app.test/")
			harness.Eventually(t, "both are routed", func() bool { return s.TenantLoad("acme", 1, "", false).InFlight == 2 || time.Since(began) > total })
		}
		time.Sleep(wait)
		if close(g.open); time.Since(began) > total-wait {
			t.Skip("the first request can time out, because this machine is too slow")
		}
		got := c.receive("GET")
		s.awaitIdle()
		n := uint64(0)
		for _, u := range s.router.Table().Upstreams() {
			n += u.Status(time.Now().UnixNano()).Failures
		}
		if got.StatusCode != 504 || n != failures {
			t.Errorf("%s: %d failures, want %d; %v", keys, n, failures, got)
		}
	}
	f("cache: true", false, 0)
	f("affinity: {mode: none}", true, 1)
}
