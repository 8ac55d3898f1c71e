package proxy

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/proxy/http1"
	"jetway/tenant"
	"jetway/test/harness"
)

// startSite starts a proxy for a site. others are the addresses of the other one.
func startSite(t *testing.T, name, key string, ring *session.Keyring, change func(*balancer.Config), others ...string) *testProxy {
	t.Helper()
	return startSiteWith(t, name, key, ring, nil, change, others...)
}

func startSiteWith(t *testing.T, name, key string, ring *session.Keyring, amounts []string, change func(*balancer.Config), others ...string) *testProxy {
	t.Helper()
	a := balancer.Affinity{Mode: balancer.AffinityCookie, Keyring: ring.ForCluster("d/worker").ForSite(name),
		Timeout: time.Hour}
	a.Cookie.Name, a.Cookie.Path, a.Cookie.SameSite = "JETWAY", "/", "Lax"
	c := testRouting(t, balancer.ClusterConfig{Affinity: a})
	if change != nil {
		change(&c)
	}
	members := []balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", Weight: 1}}
	member := startMember(t, echoMember("HTTP/1.1 200 OK\r\nX-Site: "+name+"\r\nContent-Length: 0\r\n\r\n"))
	members[0].HTTP = portOf(t, member)
	if len(others) > 0 {
		c.Clusters = append(c.Clusters, balancer.SiteCluster("us", key))
		members = append(members, balancer.SiteMembers("us", others)...)
	}
	p := startCluster(t, func(cfg *Config) {
		cfg.Site, cfg.SiteLink, cfg.Limits.HeaderBytes = name, &SiteLink{Listen: "127.0.0.1:0", KeyFile: key}, 4<<10
		cfg.Amounts = amounts
	}, balancer.ClusterConfig{}, nil)
	p.router.Configure(c)
	p.router.SetMembers(members)
	return p
}

func passChecks(p *testProxy) {
	for _, c := range p.router.Table().Checks() {
		c.RecordResult(time.Now().UnixNano(), balancer.CheckResult{RequestSent: true})
	}
}

func siteKey(t *testing.T) string {
	t.Helper()
	key := filepath.Join(t.TempDir(), "site.key")
	if err := os.WriteFile(key, []byte(session.NewSecret()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return key
}

func portOf(t *testing.T, address string) uint16 {
	t.Helper()
	return balancer.SiteMembers("x", []string{address})[0].HTTPS
}

// TestForeignRequestIsNoLoad: no member that autoscaling starts here could serve it.
func TestForeignRequestIsNoLoad(t *testing.T) {
	t.Parallel()
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	list, _ := tenant.NewList([]tenant.Entry{{Name: "far", ID: 1}, {Name: "near", ID: 2}}, nil)
	tenants, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}},
		Residency: []tenant.Residency{{Sites: []string{"us"}, Tenants: []string{"far"}}}}, list)
	if err != nil {
		t.Fatal(err)
	}
	us := startSite(t, "us", key, ring, nil)
	eu := startSite(t, "eu", key, ring, func(c *balancer.Config) { c.Tenants, c.Clusters[0].Elastic = tenants, true }, us.Addresses()[1].String())
	passChecks(eu)
	f := func(name, site string, isLoad bool) {
		t.Helper()
		got := say(t, eu.address, "GET /t/"+name+"/ HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n")
		var load uint64
		for _, c := range eu.router.Table().Pools() {
			if !c.Config.Elastic {
				continue
			}
			harness.Eventually(t, "the request has ended", func() bool { return c.State.Responses[2].Load() > 0 })
			totals := c.State.LoadTotals(time.Now())
			load += totals.RequestTime + totals.Ended // an end without its time would lower the mean duration
		}
		if !strings.Contains(got, "X-Site: "+site) || (load > 0) != isLoad {
			t.Errorf("%q with a load of %d, want a member of %s and load: %v", got, load, site, isLoad)
		}
	}
	f("far", "us", false)
	f("near", "eu", true)
}

// TestOnlyTheNamedSiteJudgesAge: the clocks of two sites can differ by an hour. A session stays at its site, although
// its cookie is too old here.
func TestOnlyTheNamedSiteJudgesAge(t *testing.T) {
	t.Parallel()
	key := siteKey(t)
	ring, err := session.ParseKeyring([]byte(session.NewSecret()))
	if err != nil {
		t.Fatal(err)
	}
	us := startSite(t, "us", key, ring, func(c *balancer.Config) { c.Clusters[0].Affinity.Timeout = 3 * time.Hour })
	eu := startSite(t, "eu", key, ring, func(c *balancer.Config) { c.Clusters[0].Affinity.Timeout = time.Minute }, us.Addresses()[1].String())
	strict := startSite(t, "eu", key, ring, func(c *balancer.Config) { c.FailOver = false }, us.Addresses()[1].String())
	passChecks(eu)
	passChecks(strict)
	f := func(eu *testProxy, site string, issued time.Duration, want string) {
		t.Helper()
		scope, w := ring.ForCluster("d/worker").ForSite(site), new(session.Scratch)
		name := scope.CookieNameSuffix(w, 0)
		value := scope.AppendCookieValue(nil, w, 0, session.MemberID("d", "m"), time.Now().Add(issued))
		got := say(t, eu.address, "GET / HTTP/1.1\r\nHost: a.test\r\nCookie: JETWAY-"+string(name[:])+"="+string(value)+"\r\nConnection: close\r\n\r\n")
		if !strings.Contains(got, want) {
			t.Errorf("a cookie of %s, issued %v ago: %q, want a member of %s", site, -issued, got, want)
		}
	}
	f(eu, "us", 0, "X-Site: us")
	f(eu, "us", -time.Hour, "X-Site: us")
	f(eu, "us", -5*time.Hour, "X-Site: eu") // us says that the session is over
	f(eu, "eu", 0, "X-Site: eu")
	f(eu, "asia", 0, "X-Site: eu") // there is no such site
	f(strict, "us", -5*time.Hour, "X-Site: eu")
	us.stop()
	harness.Eventually(t, "us has stopped", func() bool { return len(us.ended) > 0 })
	f(eu, "us", 0, "X-Site: eu")
	f(strict, "us", 0, "503") // the session must not move
	f(strict, "us", -2*time.Hour, "X-Site: eu")
}

// TestElasticClusterOrdersMembers: while another site serves the requests of an elastic cluster without members, it
// orders one.
func TestElasticClusterOrdersMembers(t *testing.T) {
	t.Parallel()
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	us := startSite(t, "us", key, ring, nil)
	eu := startSite(t, "eu", key, ring, nil, us.Addresses()[1].String())
	ordered := make(chan balancer.ClusterID, 1)
	eu.OnRequestQueued(func(id balancer.ClusterID) { ordered <- id })
	c := testRouting(t, balancer.ClusterConfig{Elastic: true, Queue: balancer.QueueLimits{MaxWait: time.Hour, Requests: 10, MemberInFlight: 1}})
	c.Clusters = append(c.Clusters, balancer.SiteCluster("us", key))
	eu.router.Configure(c)
	eu.router.SetMembers(balancer.SiteMembers("us", []string{us.Addresses()[1].String()}))
	passChecks(eu)
	if got := say(t, eu.address, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"); !strings.Contains(got, "X-Site: us\r\n") {
		t.Errorf("%q, want a member of us", got)
	}
	if id := <-ordered; id.Domain != "d" {
		t.Errorf("ordered a member for %s", id)
	}
}

// TestDrainingSiteRefuses: a site that drains gives a request back. It counts neither as an error of the tenant nor of the
// members.
func TestDrainingSiteRefuses(t *testing.T) {
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	us := startSite(t, "us", key, ring, func(c *balancer.Config) { c.Clusters = append(c.Clusters, balancer.SiteCluster("us", key)) })
	us.router.SetMembers(append(balancer.SiteMembers("us", nil), *us.router.Table().Upstreams()[0].Member()))
	if _, err := us.router.SetDrained(balancer.SiteMemberName("us"), true); err != nil {
		t.Fatal(err)
	}
	eu := startSite(t, "eu", key, ring, nil, us.Addresses()[1].String())
	eu.router.SetMembers(balancer.SiteMembers("us", []string{us.Addresses()[1].String()}))
	passChecks(eu)
	if got := say(t, eu.address, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"); !strings.Contains(got, "no_member") {
		t.Errorf("%q, want no member", got)
	}
	if n := us.stats.faults[siteRefused].Load(); n != 1 || siteRefused.status() != 503 {
		t.Errorf("us has refused %d requests, want 1", n)
	}
	for _, c := range us.router.Table().Clusters() {
		if c.State.Responses[4].Load()+c.State.Responses[5].Load() != 0 {
			t.Errorf("%s counts an error", c.Config.Key)
		}
	}
}

// TestMoveKeepsSessionsOfOtherSites: a tenant moves to another domain here. Its sessions at another site stay there.
func TestMoveKeepsSessionsOfOtherSites(t *testing.T) {
	t.Parallel()
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	list, err := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	tenants, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}}}, list)
	if err != nil {
		t.Fatal(err)
	}
	us := startSite(t, "us", key, ring, func(c *balancer.Config) { c.Tenants = tenants })
	link := us.Addresses()[1].String()
	eu := startSite(t, "eu", key, ring, func(c *balancer.Config) {
		next := c.Clusters[0]
		next.Key.Domain, next.TenantRanges = "next", tenant.Ranges{}
		next.Affinity.Keyring = ring.ForCluster("next/worker").ForSite("eu")
		c.Tenants, c.Clusters = tenants, append(c.Clusters, next)
	}, link)
	members := balancer.SiteMembers("us", []string{link})
	for _, domain := range []string{"d", "next"} {
		address := startMember(t, echoMember("HTTP/1.1 200 OK\r\nX-Site: eu, "+domain+"\r\nContent-Length: 0\r\n\r\n"))
		members = append(members, balancer.Member{ID: "m", Domain: domain, Host: "127.0.0.1", HTTP: portOf(t, address), Weight: 1})
	}
	eu.router.SetMembers(members)
	passChecks(eu)
	eu.router.SetMove(balancer.Move{ID: 1, Tenant: "acme", From: "d", To: "next", Begun: true, StayTill: time.Now().Add(time.Hour)}, true)
	f := func(site, want string) {
		t.Helper()
		scope, w := ring.ForCluster("d/worker").ForSite(site), new(session.Scratch)
		name := scope.CookieNameSuffix(w, 1)
		value := scope.AppendCookieValue(nil, w, 1, session.MemberID("d", "m"), time.Now())
		got := say(t, eu.address, "GET /t/acme/ HTTP/1.1\r\nHost: a.test\r\nCookie: JETWAY-"+string(name[:])+"="+string(value)+"\r\nConnection: close\r\n\r\n")
		if !strings.Contains(got, "X-Site: "+want+"\r\n") {
			t.Errorf("a session at %s: %q, want %s", site, got, want)
		}
	}
	f("us", "us")
	f("eu", "eu, d")
	f("asia", "eu, next") // there is no such site, so this is a new session
}

// TestMoveEndsLostSession: otherwise the user returns to the old domain with its member, and loses the session in the new one.
func TestMoveEndsLostSession(t *testing.T) {
	t.Parallel()
	ring := session.KeyringOf([]byte("secret"))
	list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1}}, nil)
	tenants, _ := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}}}, list)
	p := startSite(t, "eu", siteKey(t), ring, func(c *balancer.Config) {
		next := c.Clusters[0]
		next.Key.Domain, next.TenantRanges = "next", tenant.Ranges{}
		next.Affinity.Keyring = ring.ForCluster("next/worker").ForSite("eu")
		next.Affinity.Cookie.Name = "NEXT"
		c.Tenants, c.Clusters, c.FailOver = tenants, append(c.Clusters, next), true
	})
	p.router.SetMove(balancer.Move{ID: 1, Tenant: "acme", From: "d", To: "next", Begun: true, StayTill: time.Now().Add(time.Hour)}, true)
	scope, w := ring.ForCluster("d/worker").ForSite("eu"), new(session.Scratch)
	suffix := scope.CookieNameSuffix(w, 1)
	name, port := "JETWAY-"+string(suffix[:]), portOf(t, startMember(t, echoMember("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")))
	cookie := name + "=" + string(scope.AppendCookieValue(nil, w, 1, session.MemberID("d", "m"), time.Now()))
	f := func(cookie string, isDeleted bool, oldMembers ...string) {
		t.Helper()
		members := []balancer.Member{{ID: "n", Domain: "next", Host: "127.0.0.1", HTTP: port, Weight: 1}}
		for _, id := range oldMembers {
			members = append(members, balancer.Member{ID: id, Domain: "d", Host: "127.0.0.1", HTTP: port, Weight: 1})
		}
		p.router.SetMembers(members)
		passChecks(p)
		got := say(t, p.address, "GET /t/acme/ HTTP/1.1\r\nHost: a.test\r\nCookie: "+cookie+"\r\nConnection: close\r\n\r\n")
		if !strings.HasPrefix(got, "HTTP/1.1 200") || strings.Contains(got, name+"=; Max-Age=0") != isDeleted {
			t.Errorf("with %q: %q", oldMembers, got)
		}
	}
	f(cookie, false, "m")
	f(cookie, true, "other")
	f(cookie, true)
	f("a=b", false, "other")
}

// TestOtherSiteLacksChange: a site that was cut off serves no request for the former owner of a name, or in a former domain.
func TestOtherSiteLacksChange(t *testing.T) {
	t.Parallel()
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	directory := func() (*tenant.Live, func(*balancer.Config)) {
		numbers := new(tenant.PlanNumbers)
		live := tenant.NewLive(numbers)
		tenants, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}}}, live)
		if err != nil {
			t.Fatal(err)
		}
		tenants.SetPlans(nil, numbers)
		return live, func(c *balancer.Config) { c.Tenants = tenants }
	}
	f := func(atEU, atUS tenant.Entry, versionAtUS int64, wantsChange bool) {
		t.Helper()
		ours, useOurs := directory()
		theirs, useTheirs := directory()
		ours.Put(&atEU)
		theirs.Put(&atUS)
		var looks atomic.Int32
		ours.Version = func(tenant.ID) int64 { return 2 }
		theirs.Version = func(tenant.ID) int64 {
			if looks.Add(1) == 1 {
				if versionAtUS <= 2 { // an older entry replaces no newer one
					theirs.Put(&atEU) // the request is routed already
				}
				return versionAtUS
			}
			return 2
		}
		link := startSite(t, "us", key, ring, useTheirs).Addresses()[1].String()
		eu := startSite(t, "eu", key, ring, useOurs, link)
		eu.router.SetMembers(balancer.SiteMembers("us", []string{link}))
		passChecks(eu)
		got := say(t, eu.address, "GET /t/acme/ HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n")
		if isRoutedAgain := looks.Load() > 1; isRoutedAgain != wantsChange || !strings.Contains(got, "X-Site: us") {
			t.Errorf("routed again: %v, want %v; response %q", isRoutedAgain, wantsChange, got)
		}
	}
	acme := tenant.Entry{Name: "acme", ID: 7}
	f(acme, tenant.Entry{Name: "acme", ID: 3}, 0, true)
	f(acme, tenant.Entry{Name: "bolt", ID: 3}, 0, true)
	f(tenant.Entry{Name: "acme", ID: 7, Domain: "d"}, acme, 1, true)
	f(acme, tenant.Entry{Name: "acme", ID: 3}, 2, true)  // the former owner has not yet given the name up
	f(acme, tenant.Entry{Name: "bolt", ID: 3}, 2, true)  // it has arrived after the routing
	f(acme, acme, 1, false)                              // the change does not matter
	f(acme, tenant.Entry{Name: "acme", ID: 9}, 3, false) // eu is behind
}

// TestClientLeavesWhileSiteLacksChange: the wait ends with the client.
func TestClientLeavesWhileSiteLacksChange(t *testing.T) {
	t.Parallel()
	live, looks := tenant.NewLive(new(tenant.PlanNumbers)), atomic.Int32{}
	live.Version = func(tenant.ID) int64 { looks.Add(1); return 1 }
	tenants, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}}}, live)
	if err != nil {
		t.Fatal(err)
	}
	key := siteKey(t)
	us := startSite(t, "us", key, session.KeyringOf([]byte("secret")), func(c *balancer.Config) { c.Tenants = tenants })
	secure, err := siteTLS(key)
	if err != nil {
		t.Fatal(err)
	}
	c, err := tls.Dial("tcp", us.Addresses()[1].String(), secure)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintf(c, "GET /t/acme/ HTTP/1.1\r\nHost: a.test\r\n%s: tenant 0 2 7 acme \"\"\r\n%[1]s: 1 eu 127.0.0.1 80 http client new \r\n\r\n", http1.SiteHeader)
	harness.Eventually(t, "the request waits", func() bool { return looks.Load() > 0 })
	c.Close()
	harness.Eventually(t, "the request ends", func() bool { return us.stats.inFlight.Load() == 0 })
	if n := us.stats.faults[clientGone].Load(); n != 1 {
		t.Errorf("%d clients have left after %d looks", n, looks.Load())
	}
}

// TestOtherSiteFindsOtherTenant: sites with the same records can have other rules, and no wait ends this.
func TestOtherSiteFindsOtherTenant(t *testing.T) {
	t.Parallel()
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	identify := func(path string) func(*balancer.Config) {
		numbers := new(tenant.PlanNumbers)
		live := tenant.NewLive(numbers)
		tenants, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: path}}}, live)
		if err != nil {
			t.Fatal(err)
		}
		tenants.SetPlans(nil, numbers)
		live.Put(&tenant.Entry{Name: "acme", ID: 7})
		live.Put(&tenant.Entry{Name: "bolt", ID: 8})
		live.Version = func(tenant.ID) int64 { return 2 }
		return func(c *balancer.Config) { c.Tenants = tenants }
	}
	link := startSite(t, "us", key, ring, identify("**/u/{tenant}/")).Addresses()[1].String()
	eu := startSite(t, "eu", key, ring, identify("**/t/{tenant}/"), link)
	eu.router.SetMembers(balancer.SiteMembers("us", []string{link}))
	passChecks(eu)
	for _, path := range []string{"/t/acme/", "/t/acme/u/bolt/", "/t/acme/u/nobody/"} {
		if got := say(t, eu.address, "GET "+path+" HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"); !strings.Contains(got, "X-Site: us") {
			t.Errorf("%s: response %q", path, got)
		}
	}
}
