package proxy

import (
	"os"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/test/harness"
)

// TestAwaitRestart: requests wait while their only member restarts, but not if their client
// leaves. The first response shows that the member works again.
func TestAwaitRestart(t *testing.T) {
	t.Parallel()
	m := harness.StartMember(t, "m", nil)
	p := startProxy(t, nil, harness.Loopback(m.Port))
	const post = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
	f := func(got string) {
		t.Helper()
		if !strings.HasPrefix(got, "HTTP/1.1 200") {
			t.Fatalf("%q", got)
		}
	}
	f(say(t, p.address, post))
	m.Close()

	c := dial(t, p.address)
	c.Write([]byte(strings.Replace(post, "close", "keep-alive", 1))) // after its last request, a client can still be reading
	harness.Eventually(t, "the request waits", func() bool { return p.InFlight() == 1 })
	c.Close()
	harness.Eventually(t, "the request has ended", func() bool { return p.InFlight() == 0 })
	if n := p.stats.faults[clientGone].Load(); n != 1 {
		t.Errorf("%d clients have left, want 1", n)
	}

	got := make(chan string)
	go func() { got <- say(t, p.address, post) }()
	harness.Eventually(t, "another request waits", func() bool { return p.InFlight() == 1 })
	harness.StartMemberAt(t, m.Name, m.Port, nil)
	f(<-got)
	if s := p.router.Table().Upstreams()[0].Status(time.Now().UnixNano()); s.State != "up" {
		t.Errorf("the member is %s", s.State)
	}
}

// TestAwaitRestartAmongOthers: a request also waits if the member that refuses it last was never reachable, because it has
// long been dead or has just replaced the one that was.
func TestAwaitRestartAmongOthers(t *testing.T) {
	t.Parallel()
	f := func(name string, keepsOld bool) {
		t.Helper()
		m := harness.StartMember(t, "m", nil)
		old := balancer.Member{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: uint16(m.Port)}
		p := startCluster(t, nil, balancer.ClusterConfig{Retry: balancer.Retry{TotalAttempts: 2}}, []balancer.Member{old})
		say(t, p.address, lastRequest)
		m.Close()
		port := harness.FreePort(t)
		list := []balancer.Member{{ID: "other", Domain: "d", Host: "127.0.0.1", HTTP: uint16(port), Suspect: keepsOld}} // so it comes last
		if keepsOld {
			list, port = append(list, old), m.Port
		}
		p.router.SetMembers(list)
		other := p.router.Table().Upstreams()[len(list)-1]
		got := make(chan string, 1)
		go func() { got <- say(t, p.address, lastRequest) }()
		harness.Eventually(t, "it has refused the request", func() bool { return other.Status(time.Now().UnixNano()).State == balancer.StateEjected })
		harness.StartMemberAt(t, "m", port, nil)
		if text := <-got; !strings.HasPrefix(text, "HTTP/1.1 200") {
			t.Errorf("%s: %q", name, text)
		}
	}
	f("beside a dead member", true)
	f("at a new address", false)
}

// TestAwaitOtherMember: a request that waits for the restart of the members that it has tried
// goes to another member as soon as one is available.
func TestAwaitOtherMember(t *testing.T) {
	t.Parallel()
	var list []balancer.Member
	for _, id := range []string{"a", "b", "c"} {
		m := harness.StartMember(t, id, nil)
		list = append(list, balancer.Member{ID: id, Domain: "d", Host: "127.0.0.1", HTTP: uint16(m.Port), Weight: 1})
		if id != "c" {
			m.Close()
		}
	}
	p := startCluster(t, nil, balancer.ClusterConfig{}, list)
	p.router.SetDrained("c", true)
	tried := p.router.Table().Upstreams()[:2]
	for _, u := range tried {
		pool := u.Endpoints()[0].ConnPool.(*endpointPool)
		pool.mu.Lock()
		pool.lastReachedAt = time.Since(pool.pools.epoch)
		pool.triedAgainAt = time.Hour // no request may try it again
		pool.mu.Unlock()
	}
	got := make(chan string)
	go func() { got <- say(t, p.address, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n") }()
	harness.Eventually(t, "both have refused the request", func() bool {
		now := time.Now().UnixNano()
		return tried[0].Status(now).State == balancer.StateEjected && tried[1].Status(now).State == balancer.StateEjected
	})
	p.router.SetDrained("c", false)
	if text := <-got; !strings.HasPrefix(text, "HTTP/1.1 200") {
		t.Errorf("%q", text)
	}
}

// TestAwaitNewAddress: a waiting request goes to a member that returns at another address.
func TestAwaitNewAddress(t *testing.T) {
	t.Parallel()
	m := harness.StartMember(t, "m", nil)
	p := startProxy(t, nil, harness.Loopback(m.Port))
	say(t, p.address, lastRequest)
	m.Close()
	got := make(chan string)
	go func() { got <- say(t, p.address, lastRequest) }()
	harness.Eventually(t, "the request waits", func() bool { return p.router.Table().Upstreams()[0].Status(time.Now().UnixNano()).State != "up" })
	p.router.SetMembers(nil)
	p.router.SetMembers(startMirror(t))
	if text := <-got; !strings.HasPrefix(text, "HTTP/1.1 200") {
		t.Errorf("%q", text)
	}
}

// TestAwaitRestartOfGoneMember: a waiting request goes on waiting while its cluster is empty, and does not go to a server that
// has taken over the address of its member.
func TestAwaitRestartOfGoneMember(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m := harness.StartMember(t, "m", nil)
	p := startProxy(t, nil, harness.Loopback(m.Port))
	say(t, p.address, lastRequest)
	m.Close()
	got := make(chan string, 1)
	go func() { got <- say(t, p.address, lastRequest) }()
	harness.Eventually(t, "the request waits", func() bool { return p.router.Table().Upstreams()[0].Status(time.Now().UnixNano()).State != "up" })
	p.router.SetMembers(nil)
	harness.StartMemberAt(t, "stranger", m.Port, nil)
	select {
	case text := <-got:
		t.Fatalf("%q", text)
	case <-time.After(4 * restartPoll):
	}
	p.router.SetMembers(startMirror(t))
	if text := <-got; !strings.HasPrefix(text, "HTTP/1.1 200") {
		t.Errorf("%q", text)
	}
}

// TestAwaitRestartBesideDrainingMember: a cluster that has only a draining member left is as good as empty.
func TestAwaitRestartBesideDrainingMember(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m, other := harness.StartMember(t, "m", nil), startMirror(t)
	other[0].ID = "other"
	p := startCluster(t, nil, balancer.ClusterConfig{}, append(other, balancer.Member{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: uint16(m.Port)}))
	p.router.SetDrained("other", true)
	say(t, p.address, lastRequest)
	m.Close()
	got := make(chan string, 1)
	go func() { got <- say(t, p.address, lastRequest) }()
	harness.Eventually(t, "the request waits", func() bool { return p.router.Table().Upstreams()[0].Status(time.Now().UnixNano()).State != "up" })
	p.router.SetMembers(other)
	select {
	case text := <-got:
		t.Fatalf("%q", text)
	case <-time.After(4 * restartPoll):
	}
	p.router.SetMembers(startMirror(t))
	if text := <-got; !strings.HasPrefix(text, "HTTP/1.1 200") {
		t.Errorf("%q", text)
	}
}

// TestNoFailOver: the first request of a session that finds its member dead gets the same response as the
// later ones.
func TestNoFailOver(t *testing.T) {
	t.Parallel()
	p := startSite(t, "eu", siteKey(t), session.KeyringOf([]byte("secret")), func(c *balancer.Config) { c.FailOver = false })
	m := harness.StartMember(t, "m", nil)
	p.router.SetMembers([]balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: uint16(m.Port), Weight: 1}})
	_, cookie, _ := strings.Cut(say(t, p.address, lastRequest), "Set-Cookie: ")
	cookie, _, _ = strings.Cut(cookie, ";")
	m.Close()
	for range 2 {
		if got := say(t, p.address, "GET / HTTP/1.0\r\nHost: a.test\r\nCookie: "+cookie+"\r\n\r\n"); !strings.Contains(got, "(no_member, ") {
			t.Errorf("%q", got)
		}
	}
}

// TestSiteAsLastResort: a site whose checks time out gets only the requests that no member here can serve.
func TestSiteAsLastResort(t *testing.T) {
	t.Parallel()
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	us := []string{startSite(t, "us", key, ring, nil).Addresses()[1].String()}
	eu := startSite(t, "eu", key, ring, nil, us...)
	dead := balancer.Member{ID: "dead", Domain: "d", Host: "127.0.0.1", HTTP: uint16(harness.FreePort(t)), Weight: 1}
	f := func(want string) {
		t.Helper()
		for range 3 {
			eu.router.Table().Checks()[0].RecordResult(time.Now().UnixNano(), balancer.CheckResult{Err: os.ErrDeadlineExceeded, NoResponse: true})
		}
		if n := len(eu.router.Table().OtherSites(time.Now().UnixNano())); n > 0 {
			t.Fatal("the other site counts as reachable")
		}
		if got := say(t, eu.address, lastRequest); !strings.Contains(got, "X-Site: "+want) {
			t.Errorf("%q, want a member of %s", got, want)
		}
	}
	f("eu")
	eu.router.SetMembers(append(balancer.SiteMembers("us", us), dead))
	f("us")
	eu.router.SetMembers(balancer.SiteMembers("us", us))
	f("us")
}
