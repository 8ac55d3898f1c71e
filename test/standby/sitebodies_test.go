package standby

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"jetway/test/harness"
)

// hanging returns a script whose requests to /hang wait until release is called.
func hanging(t *testing.T) (script harness.Script, release func()) {
	gate := make(chan struct{})
	release = sync.OnceFunc(func() { close(gate) })
	t.Cleanup(release)
	return func(c *harness.MemberConn, r *harness.Request) {
		if strings.Contains(r.Line, "/hang") {
			<-gate
		}
		harness.Echo(c, r)
	}, release
}

// hang sends n requests that wait at a member. Each one has arrived before the next, because
// of several at the same moment, some can go to the other site.
func (s *site) hang(t *testing.T, n int) {
	t.Helper()
	for range n {
		before := s.arrived()
		harness.Dial(t, s.HTTP).Send("GET /hang HTTP/1.1\r\nHost: app.test\r\n\r\n")
		harness.Eventually(t, s.Site+" gets the request", func() bool { return s.arrived() > before })
	}
}

// arrived returns how many requests to /hang the members have got. Health checks do not count.
func (s *site) arrived() (n int) {
	for _, m := range s.members {
		for _, r := range m.Requests() {
			if strings.Contains(r.Line, "/hang") {
				n++
			}
		}
	}
	return n
}

// TestSiteBodies: bodies of all sizes reach the other site as they are. If that site is full, they are not lost.
func TestSiteBodies(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	sites := startSites(t, options{service: "    member_capacity: 2\n"})
	eu, us := sites[0], sites[1]
	send := func(want string, size int, more string) {
		t.Helper()
		body := strings.Repeat("0123456789", size/10)
		head := fmt.Sprintf("POST /%d HTTP/1.1\r\nHost: app.test\r\n%s", size, more)
		if strings.Contains(more, "chunked") {
			body = fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", size, body)
		} else {
			head += fmt.Sprintf("Content-Length: %d\r\n", size)
		}
		c := harness.Dial(t, eu.HTTP)
		defer c.Close()
		c.Send(head + "\r\n")
		if !strings.Contains(more, "Expect") {
			go c.Send(body)
		}
		c.OnInterim = func(int) { go c.Send(body) }
		a, err := c.Await("POST", harness.ClientTimeout)
		if err != nil || a.Status != 200 || !strings.HasPrefix(string(a.Body), want) {
			t.Fatalf("%d bytes %s: %d %q %v, want a member of %s", size, more, a.Status, a.Body, err, want)
		}
		for _, s := range sites {
			for _, m := range s.members {
				for _, r := range m.Requests() {
					if strings.HasPrefix(r.Line, fmt.Sprintf("POST /%d ", size)) && (!r.Complete || r.BodyLen != int64(size)) {
						t.Errorf("%s: the member got %d of %d bytes", more, r.BodyLen, size)
					}
				}
			}
		}
	}
	all := func(want string) {
		t.Helper()
		for _, size := range []int{10, 60_000, 300_000, 3_000_000} {
			for _, more := range []string{"", "Transfer-Encoding: chunked\r\n", "Expect: 100-continue\r\n"} {
				send(want, size, more)
			}
		}
	}
	all("eu")
	for _, s := range sites {
		script, _ := hanging(t)
		for _, m := range s.members {
			m.Take()
			m.SetScript(script)
		}
	}
	eu.hang(t, 4)
	all("us") // the members of eu are full
	for _, m := range us.members {
		m.Take()
	}
	us.hang(t, 3)
	all("eu") // us has no capacity to spare
}

// TestSiteWebSocket: a tunnel to a member of the other site.
func TestSiteWebSocket(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	sites := startSites(t, options{})
	sites[0].close()
	for _, m := range sites[1].members {
		m.SetScript(func(c *harness.MemberConn, r *harness.Request) {
			c.Send("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			c.EchoTunnel(">")
		})
	}
	c := harness.Dial(t, sites[0].HTTP)
	c.Send("GET /ws HTTP/1.1\r\nHost: app.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: x\r\nSec-WebSocket-Version: 13\r\n\r\n")
	if a, err := c.Await("GET", harness.ClientTimeout); err != nil || a.Status != 101 {
		t.Fatalf("%v %v", a.Status, err)
	}
	c.Send("hello")
	if got := c.Raw(6, harness.ClientTimeout); got != ">hello" {
		t.Errorf("the tunnel returned %q", got)
	}
}

// TestSiteGRPC: gRPC calls to a member of the other site.
func TestSiteGRPC(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	tool, port := harness.GoTool(t, "grpc"), harness.FreePort(t)
	harness.StartTool(t, tool, "member", harness.Loopback(port)).AwaitTCP(harness.Loopback(port))
	eu := startSites(t, options{service: "    member_protocol: h2\n", ports: [2]int{harness.FreePort(t), port}})[0]
	out, err := exec.Command(tool, "interop", eu.HTTP).CombinedOutput()
	if n := strings.Count(string(out), "passed "); err != nil || n != 14 {
		t.Errorf("%d of 14 cases passed (%v):\n%s", n, err, out)
	}
}

// TestSiteBusyMemberKeepsSessions: a tenant floods the members here. Its sessions do not move to the other site.
func TestSiteBusyMemberKeepsSessions(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	const tenants = "acme.com,1\nbeta.com,2\n"
	sites := startSites(t, options{service: "    member_capacity: 1\n    affinity: {mode: cookie}\n", tenants: [2]string{tenants, tenants}})
	eu, us := sites[0], sites[1]
	script, release := hanging(t)
	for _, m := range eu.members {
		m.SetScript(script)
	}
	ask := func(path, more string) string {
		return "GET /t/" + path + " HTTP/1.1\r\nHost: app.test\r\n" + more + "\r\n"
	}
	own := cookie(eu.exchange(t, ask("acme.com/x", "")))
	harness.Dial(t, eu.HTTP).Send(ask("beta.com/hang", ""))
	harness.Eventually(t, "beta.com uses the domain, too", func() bool { return eu.arrived() == 1 })
	for range 15 {
		harness.Dial(t, eu.HTTP).Send(ask("acme.com/hang", own))
	}
	harness.Eventually(t, "requests wait", func() bool {
		const labels = `{domain="d",service="app",sub_domain="worker"}`
		return us.arrived() > 0 || eu.Metric("jetway_queue_length"+labels) > "0" || eu.Metric("jetway_queue_wait_seconds_count"+labels) > "0"
	})
	if n := us.arrived(); n > 0 {
		t.Errorf("%d requests with a session at eu went to us", n)
	}
	release()
}
