package edge

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// runWith starts Jetway with another program, such as prlimit, that runs its
// remaining arguments. It has its own working directory and state.
func runWith(t testing.TB, s *site, program ...string) (p *harness.Process, admin func(path string) (string, time.Duration)) {
	t.Helper()
	dir := t.TempDir()
	conf := filepath.Join(dir, "loadbalancer.conf")
	if err := os.WriteFile(conf, []byte(s.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	own := []string{"STATE_DIRECTORY=" + filepath.Join(dir, "state"), harness.RequireTool(t, program[0])}
	p = harness.StartTool(t, harness.RequireTool(t, "env"), slices.Concat(own, program[1:], []string{harness.Binary(t), "run", "-c", conf})...)
	p.AwaitTCP(harness.Loopback(s.admin))
	return p, func(path string) (string, time.Duration) { return adminGet(harness.Loopback(s.admin), path) }
}

// adminGet sends a request to an admin address. It returns "" if there is no
// response.
func adminGet(addr, path string) (body string, took time.Duration) {
	start := time.Now()
	conn, err := net.DialTimeout("tcp", addr, harness.ClientTimeout)
	if err != nil {
		return "", time.Since(start)
	}
	defer conn.Close()
	c := harness.NewClient(conn)
	c.Send("GET " + path + " HTTP/1.1\r\nHost: " + addr + "\r\nConnection: close\r\n\r\n")
	a, err := c.Await("GET", harness.ClientTimeout)
	if err != nil {
		return "", time.Since(start)
	}
	return string(a.Body), time.Since(start)
}

// adminAnswers requests the metrics three times. Each request needs a response.
// One of them may take longer than a second: if the kernel drops the first
// packet of a connection, it sends the packet again only then (RFC 6298). It
// returns the last response and the median of the times, for which the long
// form has a limit.
func adminAnswers(t testing.TB, admin func(path string) (string, time.Duration)) (page string, median time.Duration) {
	t.Helper()
	tooks := make([]time.Duration, 3)
	for i := range tooks {
		if page, tooks[i] = admin("/metrics"); page == "" {
			t.Errorf("admin does not answer, given up after %v", tooks[i])
		}
	}
	slices.Sort(tooks)
	if harness.Long() && tooks[1] > time.Second {
		t.Errorf("admin answered in %v", tooks)
	}
	return page, tooks[1]
}

// metricOf returns the value of a series in the text of the metrics.
func metricOf(page, series string) string {
	for line := range strings.Lines(page) {
		if value, ok := strings.CutPrefix(line, series+" "); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// TestDescriptors: there are more clients than descriptors, of which Jetway has
// 256. Jetway continues, the admin address responds, members are not affected,
// and everything works when the clients are gone.
func TestDescriptors(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m := harness.StartMember(t, "m", nil)
	s := newSite(t, m)
	p, admin := runWith(t, s, "prlimit", "--nofile=256:256")
	clients := 300
	if harness.Full() {
		clients = 1000
	}
	var served, busy, none atomic.Int64
	var wg sync.WaitGroup
	conns := make([]net.Conn, clients)
	for i := range conns {
		wg.Go(func() {
			conn, err := net.DialTimeout("tcp", s.addr(), harness.ClientTimeout)
			if err != nil {
				none.Add(1)
				return
			}
			conns[i] = conn
			c := harness.NewClient(conn)
			c.Send(get("/"))
			switch a, _ := c.Await("GET", harness.ClientTimeout); a.Status {
			case 200:
				served.Add(1)
			case 503:
				busy.Add(1)
			default:
				none.Add(1)
			}
		})
	}
	wg.Wait()
	page, took := adminAnswers(t, admin)
	t.Logf("%d clients: %d served, %d told that it is busy, %d without answer; limit %s, %d descriptors, admin %v", clients,
		served.Load(), busy.Load(), none.Load(), metricOf(page, "jetway_connections_limit"), p.Descriptors(), took)
	if limit, _ := strconv.Atoi(metricOf(page, "jetway_connections_limit")); served.Load() < int64(limit*6/10) || none.Load() > int64(clients/100) {
		t.Error("too few clients were answered")
	}
	if up := metricOf(page, `jetway_member_up{domain="d",member="m"}`); up != "1" {
		t.Errorf("jetway_member_up is %q: the member paid for it", up)
	}
	for _, c := range conns {
		if c != nil {
			c.Close()
		}
	}
	took = harness.Eventually(t, "a request is served again", func() bool {
		c := harness.Dial(t, s.addr())
		defer c.Close()
		_, status := ask(t, c, get("/"))
		return status == 200
	})
	between(t, "recovery", took, 0, time.Second)
}

// TestIdleClientsMakeRoom: connections that are only kept open do not keep new clients out.
func TestIdleClientsMakeRoom(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t, harness.StartMember(t, "m", nil))
	runWith(t, s, "prlimit", "--nofile=256:256")
	for range 150 { // far more than fit
		harness.Eventually(t, "a new client is served", func() bool {
			c := harness.Dial(t, s.addr())
			c.Send(get("/"))
			a, _ := c.Await("GET", harness.ClientTimeout)
			if a.Status != 200 {
				c.Close()
			}
			return a.Status == 200
		})
	}
}

// TestDescriptorsOfIdleMembers: open connections to members must not use up the
// descriptors that clients and the admin address need.
func TestDescriptorsOfIdleMembers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const domains, clients = 4, 60 // together more than there are descriptors
	s := newSite(t, harness.StartMember(t, "m", nil))
	var members []*harness.TestMember
	var releases []context.CancelFunc
	for i := range domains {
		held, release := context.WithCancel(t.Context())
		m := harness.StartMember(t, fmt.Sprint("m", i), func(c *harness.MemberConn, r *harness.Request) {
			<-held.Done()
			harness.Echo(c, r)
		})
		members, releases = append(members, m), append(releases, release)
		s.static += fmt.Sprintf("    - {id: m%d, domain: d%d, host: 127.0.0.1, http: %d}\n", i, i, m.Port)
		s.services += fmt.Sprintf("  s%d:\n    hosts: [d%d.test]\n    domains: {d%d: {}}\n", i, i, i)
	}
	p, admin := runWith(t, s, "prlimit", "--nofile=300:300")
	var conns []*harness.Client
	for range clients {
		conns = append(conns, harness.Dial(t, s.addr()))
	}
	for i := range domains {
		var wg sync.WaitGroup
		var failed atomic.Int64
		var why atomic.Value
		for _, c := range conns {
			wg.Go(func() {
				if a, status := ask(t, c, strings.Replace(get("/"), "a.test", fmt.Sprintf("d%d.test", i), 1)); status != 200 {
					why.Store(fmt.Sprintf("%d %s", status, a.Body))
					failed.Add(1)
				}
			})
		}
		harness.Eventually(t, "every request is at the member or refused", func() bool {
			return len(members[i].Requests())+int(failed.Load()) == clients
		})
		releases[i]()
		wg.Wait()
		if n := failed.Load(); n > 0 {
			t.Errorf("domain %d: %d of %d requests failed with %d descriptors open, such as %v", i, n, clients, p.Descriptors(), why.Load())
		}
	}
	adminAnswers(t, admin)
}
