package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/test/harness"
)

// unsteady responds to requests in many ways, and counts how often it has processed each.
type unsteady struct {
	mu        sync.Mutex
	processed map[string]int // by the header X-Id
}

// serve responds as a member, or as a load balancer of another site.
func (u *unsteady) serve(c net.Conn, isSite bool) {
	for in := bufio.NewReader(c); ; {
		r, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		what := rand.IntN(8)
		if isSite && what < 3 {
			fmt.Fprintf(c, "HTTP/1.1 503 Site\r\nJetway-Site: %s\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", [...]string{"full", "refuses", "x"}[what])
			io.Copy(io.Discard, in) // the client may still be sending
			return
		}
		if r.Header.Get("Expect") != "" && what != 3 {
			io.WriteString(c, "HTTP/1.1 100 Continue\r\n\r\n")
		}
		if what != 3 { // otherwise it responds early
			if _, err := io.Copy(io.Discard, r.Body); err != nil {
				return
			}
		}
		u.mu.Lock()
		u.processed[r.Method+r.Header.Get("X-Id")]++
		u.mu.Unlock()
		switch what {
		case 3:
			io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
			io.Copy(io.Discard, in)
			return
		case 4:
			return
		case 5:
			io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nab")
			return
		case 6:
			io.WriteString(c, "HTTP/1.1 103 Early Hints\r\nLocation: /x\r\n\r\n")
		}
		io.WriteString(c, "HTTP/1.1 200 OK\r\n")
		if !isSite {
			io.WriteString(c, "Jetway-Site: full\r\n") // a member cannot say this
		}
		io.WriteString(c, "Content-Length: 2\r\n\r\nok")
	}
}

// startUnsteadySite starts a load balancer of another site.
func startUnsteadySite(t *testing.T, key string, serve func(net.Conn)) string {
	t.Helper()
	c, err := siteTLS(key)
	if err != nil {
		t.Fatal(err)
	}
	return startMember(t, func(conn net.Conn) {
		secure := tls.Server(conn, c)
		defer secure.Close()
		serve(secure)
	})
}

// TestNothingStaysCounted: members and the other site fail or refuse at random. Each request gets at most one response,
// no POST is processed twice, and all counters return to zero.
func TestNothingStaysCounted(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	key := siteKey(t)
	u := &unsteady{processed: map[string]int{}}
	site := func() string { return startUnsteadySite(t, key, func(c net.Conn) { u.serve(c, true) }) }
	c := testRouting(t, balancer.ClusterConfig{Elastic: true, MemberCapacity: 1, Queue: balancer.QueueLimits{MaxWait: 5 * time.Millisecond, Requests: 10, MemberInFlight: 1}, RewriteLocation: true})
	c.Clusters = append(c.Clusters, balancer.SiteCluster("us", key))
	members := balancer.SiteMembers("us", []string{site(), site()})
	for i := range 3 {
		port := portOf(t, startMember(t, func(c net.Conn) { u.serve(c, false) }))
		members = append(members, balancer.Member{ID: fmt.Sprint("m", i), Domain: "d", Host: "127.0.0.1", HTTP: port, Weight: 1})
	}
	p := startCluster(t, func(cfg *Config) { cfg.Site = "eu" }, balancer.ClusterConfig{}, nil)
	p.router.Configure(c)
	p.router.SetMembers(members)
	passChecks(p)
	bodies := []string{"Content-Length: 0\r\n\r\n", "Content-Length: 5\r\n\r\nhello", "Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n",
		"Content-Length: 100000\r\n\r\n" + strings.Repeat("x", 100_000)}
	var clients sync.WaitGroup
	for i := range 6 {
		clients.Go(func() {
			for n := range harness.Scale(20, 300) {
				p.fullSites.Clear()
				method, body := "GET", bodies[0]
				if rand.IntN(2) == 0 {
					method, body = "POST", bodies[rand.IntN(len(bodies))]
				}
				got := say(t, p.address, fmt.Sprintf("%s / HTTP/1.1\r\nHost: a.test\r\nX-Id: %d-%d\r\nConnection: close\r\n%s", method, i, n, body))
				if strings.Count(strings.ReplaceAll(got, "HTTP/1.1 103", ""), "HTTP/1.1 ") > 1 || strings.Contains(got, "Jetway-Site") {
					t.Errorf("%q", got)
				}
			}
		})
	}
	clients.Wait()
	u.mu.Lock()
	defer u.mu.Unlock()
	for id, n := range u.processed {
		if n > 1 && strings.HasPrefix(id, "POST") {
			t.Errorf("%s was processed %d times", id, n)
		}
	}
	counts := func() (all []int64) {
		for _, c := range p.router.Table().Clusters() {
			s, held := c.State, int64(len(c.Loads()))
			l := s.LoadTotals(time.Now())
			all = append(all, s.InFlight.Load(), l.InFlight, l.Queued, s.Waiting(), held)
		}
		for _, u := range p.router.Table().Upstreams() {
			all = append(all, u.InFlight())
		}
		p.uploads.mu.Lock()
		defer p.uploads.mu.Unlock()
		return append(all, p.InFlight(), int64(p.conns.len()), p.stats.openAndPendingTunnels.Load(), int64(len(p.uploads.sources)))
	}
	harness.Eventually(t, fmt.Sprint("all counters are 0: ", counts()), func() bool {
		for _, n := range counts() {
			if n != 0 {
				return false
			}
		}
		return true
	})
	own := p.router.Table().Clusters()[1]
	if own.Config.Site != "" {
		own = p.router.Table().Clusters()[0]
	}
	own.State.InFlight.Add(4)
	defer own.State.InFlight.Add(-4)
	if used, known := own.IsUsed(1, time.Now().UnixNano()); !used || !known {
		t.Error("requests still count as served elsewhere")
	}
}

// TestManyDeadMembers: the other site serves a request although ten attempts failed here, and its headers are as long
// as allowed.
func TestManyDeadMembers(t *testing.T) {
	t.Parallel()
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	us := startSite(t, "us", key, ring, nil)
	eu := startSite(t, "eu", key, ring, nil, us.Addresses()[1].String())
	members := balancer.SiteMembers("us", []string{us.Addresses()[1].String()})
	for i := range 2 * attemptsMax {
		members = append(members, balancer.Member{ID: fmt.Sprint(i), Domain: "d", Host: "127.0.0.1", HTTP: uint16(harness.FreePort(t)), Weight: 1})
	}
	eu.router.SetMembers(members)
	passChecks(eu)
	head := "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 0\r\nConnection: close\r\n" + strings.Repeat("X: y\r\n", 96)
	head += "Long: " + strings.Repeat("z", 4<<10-len(head)-len("Long: \r\n\r\n")) + "\r\n\r\n"
	for range 3 {
		if got := say(t, eu.address, head); !strings.Contains(got, "X-Site: us\r\n") {
			t.Errorf("%q, want a member of us", got)
		}
	}
}

// TestSlowSiteIsAskedOnce: a request that takes too long at the other site is not repeated.
func TestSlowSiteIsAskedOnce(t *testing.T) {
	key, asked := siteKey(t), make(chan bool, 10)
	slow := func() string {
		return startUnsteadySite(t, key, func(c net.Conn) {
			if _, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
				asked <- true
				io.Copy(io.Discard, c)
			}
		})
	}
	c := testRouting(t, balancer.ClusterConfig{})
	c.Clusters = append(c.Clusters, balancer.SiteCluster("us", key))
	p := startCluster(t, func(cfg *Config) { cfg.Site, cfg.Timeouts.ResponseHeader = "eu", 20*time.Millisecond }, balancer.ClusterConfig{}, nil)
	p.router.Configure(c)
	p.router.SetMembers(balancer.SiteMembers("us", []string{slow(), slow()}))
	passChecks(p)
	if got := say(t, p.address, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"); !strings.HasPrefix(got, "HTTP/1.1 504") || len(asked) > 1 {
		t.Errorf("%q after %d requests, want 504 after one", got, len(asked))
	}
}

// TestDeadSiteIsNotFull: one site is full, and the next one does not respond. So the next request asks that one again.
func TestDeadSiteIsNotFull(t *testing.T) {
	key := siteKey(t)
	full := startUnsteadySite(t, key, func(c net.Conn) {
		if _, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
			io.WriteString(c, "HTTP/1.1 503 Site\r\nJetway-Site: full\r\nContent-Length: 0\r\n\r\n")
		}
	})
	c := testRouting(t, balancer.ClusterConfig{})
	c.Clusters = append(c.Clusters, balancer.SiteCluster("asia", key), balancer.SiteCluster("us", key))
	p := startCluster(t, func(cfg *Config) { cfg.Site = "eu" }, balancer.ClusterConfig{}, nil)
	p.router.Configure(c)
	p.router.SetMembers(slices.Concat(balancer.SiteMembers("asia", []string{full}), balancer.SiteMembers("us", []string{harness.Loopback(harness.FreePort(t))})))
	passChecks(p)
	if got := say(t, p.address, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"); !strings.HasPrefix(got, "HTTP/1.1 503") {
		t.Errorf("%q, want 503", got)
	}
	var sites []string
	for k := range p.fullSites.Range {
		sites = append(sites, k.(siteCluster).site)
	}
	if !slices.Equal(sites, []string{"asia"}) {
		t.Errorf("the sites %v are full, want only asia", sites)
	}
}
