package health

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// inNamespace runs the test in its own network namespace, where it can
// drop packets. It returns true inside.
func inNamespace(t *testing.T) bool {
	if os.Getenv(insideEnv) == "" {
		t.Parallel()
		harness.InNamespace(t, insideEnv+"=1")
		return false
	}
	return true
}

// lossySite is a Jetway with two members whose packets can be dropped.
type lossySite struct {
	*site
	recorded []*harness.TestMember
}

func newLossySite(t *testing.T, health string, script harness.Script) *lossySite {
	s := &lossySite{site: &site{http: harness.FreePort(t)}}
	var static strings.Builder
	for i := range 2 {
		m := harness.StartMember(t, fmt.Sprintf("m%d", i), script)
		s.recorded = append(s.recorded, m)
		fmt.Fprintf(&static, "    - {id: m%d, domain: d, host: 127.0.0.1, http: %d}\n", i, m.Port)
	}
	s.Jetway = harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
membership:
  static:
%sservices:
  s: {hosts: [h.test], affinity: {mode: none}, balance: round_robin, health: %s, domains: {d: {}}}
`, s.http, harness.FreePort(t), &static, health))
	return s
}

// send sends a request and returns the status and how long the response took.
func (s *lossySite) send(t *testing.T, method, body string) (status int, took time.Duration) {
	t.Helper()
	req, err := http.NewRequest(method, "http://"+harness.Loopback(s.http)+"/", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Host = "h.test"
	began := time.Now()
	resp, err := (&http.Client{Timeout: 70 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}).Do(req)
	if err != nil {
		t.Fatalf("%s after %v: %v", method, time.Since(began), err)
	}
	resp.Body.Close()
	return resp.StatusCode, time.Since(began)
}

// wantNoHang fails the test if a response took so long that only a timeout can
// have ended the wait. Timeouts that a client must not notice are a minute.
func wantNoHang(t *testing.T, took time.Duration) {
	t.Helper()
	if took > 45*time.Second {
		t.Errorf("a response took %v", took)
	}
}

// wantUp fails the test if a member is not up, or was ejected before.
func (s *lossySite) wantUp(t *testing.T) {
	t.Helper()
	for id, v := range s.views(t) {
		if v.State != "up" {
			t.Errorf("member %s is %s", id, v.State)
		}
	}
	if log := s.Log(); strings.Contains(log, "member ejected") {
		t.Errorf("a member was ejected:\n%s", log)
	}
}

// drop replaces all rules with one that drops packets.
func drop(t *testing.T, rule string) {
	t.Helper()
	nft(t, "add table inet t; delete table inet t; add table inet t; add chain inet t c { type filter hook input priority 0; }; add rule inet t c "+rule+" counter drop")
}

// dropped reports whether the rule of drop has dropped a packet.
func dropped(t *testing.T) bool {
	t.Helper()
	out, err := exec.Command("nft", "list table inet t").CombinedOutput()
	if err != nil {
		t.Fatalf("nft: %v: %s", err, out)
	}
	return strings.Contains(string(out), "counter packets") && !strings.Contains(string(out), "counter packets 0 ")
}

// closing responds and closes the connection, so that each request needs a new
// one.
func closing(c *harness.MemberConn, r *harness.Request) {
	if r.ReadBody() == nil {
		c.Send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
	}
}

// TestLostSYN: if the first packet of a connection to a member is lost, the
// request takes a little longer, and the member stays in service.
func TestLostSYN(t *testing.T) {
	harness.Thorough(t)
	if !inNamespace(t) {
		return
	}
	for _, health := range []string{"{type: none}", "{}"} {
		s := newLossySite(t, health, closing)
		fastest := time.Hour // a busy machine may delay some
		tries := 0
		harness.Eventually(t, "a response before the kernel repeats the packet", func() bool {
			tries++
			drop(t, fmt.Sprintf("tcp dport { %d, %d } tcp flags syn / syn,ack numgen inc mod 1000000 0", s.recorded[0].Port, s.recorded[1].Port))
			status, took := s.send(t, http.MethodPost, "x=1")
			if status != 200 {
				t.Errorf("health %s: status %d after %v", health, status, took)
			}
			if !dropped(t) {
				t.Error("no packet was dropped")
			}
			fastest = min(fastest, took)
			return tries >= harness.Scale(1, 4) && fastest < 900*time.Millisecond
		})
		within(t, "response after a lost SYN", fastest, 300*time.Millisecond)
		s.wantUp(t)
	}
}

// TestDeadHost: if a host does not respond at all, only one request takes a
// second, with and without health checks.
func TestDeadHost(t *testing.T) {
	harness.Thorough(t)
	if !inNamespace(t) {
		return
	}
	f := func(health string, script harness.Script, method string) {
		t.Helper()
		s := newLossySite(t, health, script)
		s.sendAll(t, 4, method, 200)
		drop(t, fmt.Sprintf("tcp dport %d", s.recorded[0].Port))
		for range 6 {
			status, took := s.send(t, method, "")
			if status != 200 {
				t.Errorf("health %s: status %d after %v", health, status, took)
			}
			within(t, "response with a dead host", took, 1200*time.Millisecond)
			wantNoHang(t, took)
		}
		if v := s.views(t)["m0"]; v.State == "up" {
			t.Error("the dead host is still in service")
		}
		nft(t, "delete table inet t")
	}
	for _, health := range []string{"{type: none}", "{}"} {
		if harness.Full() || health == "{}" {
			f(health, closing, http.MethodPost)
		}
		if harness.Full() || health != "{}" {
			f(health, harness.Echo, http.MethodGet) // on open connections
		}
	}
}

// forget drops the packets of all connections to members that are open now, as
// a firewall does after a restart. New connections work.
// hook is input for a firewall on the way, and output for one on the host of Jetway.
func (s *lossySite) forget(t *testing.T, hook string) {
	t.Helper()
	ports := fmt.Sprintf("tcp dport { %d, %d }", s.recorded[0].Port, s.recorded[1].Port)
	nft(t, "add table inet t; delete table inet t; add table inet t; add set inet t known { type inet_service; flags dynamic; size 65535; }; "+
		"add chain inet t c { type filter hook "+hook+" priority 0; }; "+
		"add rule inet t c "+ports+" tcp flags syn / syn,ack add @known { tcp sport }; "+
		"add rule inet t c "+ports+" tcp sport != @known counter drop")
}

// thinking responds after some time.
func thinking(d time.Duration) harness.Script {
	return func(c *harness.MemberConn, r *harness.Request) {
		time.Sleep(d)
		harness.Echo(c, r)
	}
}

// sendAll sends requests at the same time and returns how long the slowest
// response took.
func (s *lossySite) sendAll(t *testing.T, n int, method string, want int) time.Duration {
	t.Helper()
	var wg sync.WaitGroup
	var slowest atomic.Int64
	for range n {
		wg.Go(func() {
			status, took := s.send(t, method, "")
			if status != want && (want != 502 || status != 200) { // on a new connection, each request succeeds
				t.Errorf("%s: status %d after %v, want %d", method, status, took, want)
			}
			for old := slowest.Load(); int64(took) > old && !slowest.CompareAndSwap(old, int64(took)); old = slowest.Load() {
			}
		})
	}
	wg.Wait()
	wantNoHang(t, time.Duration(slowest.Load()))
	return time.Duration(slowest.Load())
}

// TestForgottenConnections: a firewall forgets the open connections to members.
// Jetway repeats GET requests on new ones, and the members stay in service.
func TestForgottenConnections(t *testing.T) {
	harness.LongOnly(t)
	if !inNamespace(t) {
		return
	}
	s := newLossySite(t, "{}", thinking(50*time.Millisecond))
	s.sendAll(t, 40, http.MethodGet, 200)
	s.forget(t, "input")
	within(t, "response on a forgotten connection", s.sendAll(t, 40, http.MethodGet, 200), time.Second)
	if !dropped(t) {
		t.Error("no packet was dropped")
	}
	s.wantUp(t)
	s.forget(t, "input")
	within(t, "error for a POST, which cannot be repeated", s.sendAll(t, 10, http.MethodPost, 502), 15*time.Second)
	s.wantUp(t)
}

// TestOwnFirewall: if the firewall of its own host forgets the connections, Jetway knows that the requests
// were never sent. So it repeats all of them, and members get each one once.
func TestOwnFirewall(t *testing.T) {
	harness.Thorough(t)
	if !inNamespace(t) {
		return
	}
	s := newLossySite(t, "{type: none}", thinking(50*time.Millisecond))
	s.sendAll(t, 20, http.MethodGet, 200)
	s.forget(t, "output")
	within(t, "response on a forgotten connection", s.sendAll(t, 20, http.MethodPost, 200), time.Second)
	if n := len(s.recorded[0].Requests()) + len(s.recorded[1].Requests()); n != 40 || !dropped(t) {
		t.Errorf("members got %d of 40 requests; dropped packets: %v", n, dropped(t))
	}
	s.wantUp(t)
}

// TestPatience: a member that does not read, or needs long for a response,
// keeps its connection.
func TestPatience(t *testing.T) {
	harness.Thorough(t)
	if !inNamespace(t) {
		return
	}
	const pause = 40 * time.Second
	s := newLossySite(t, "{type: none}", func(c *harness.MemberConn, r *harness.Request) {
		time.Sleep(pause) // reads nothing
		harness.Echo(c, r)
	})
	var wg sync.WaitGroup
	for _, size := range []int{0, 1 << 10, 32 << 20} {
		wg.Go(func() {
			status, took := s.send(t, http.MethodPost, strings.Repeat("x", size))
			if status != 200 || took < pause {
				t.Errorf("body of %d bytes: status %d after %v", size, status, took)
			}
		})
	}
	wg.Wait()
	if n := len(s.recorded[0].Requests()) + len(s.recorded[1].Requests()); n != 3 {
		t.Errorf("members got %d requests, want 3", n)
	}
	s.wantUp(t)
}

// TestFalseAlarm: a member is unreachable for a second, and responds to the
// next health check. It then gets its full share of the requests immediately.
func TestFalseAlarm(t *testing.T) {
	harness.Thorough(t)
	if !inNamespace(t) {
		return
	}
	s := newLossySite(t, "{interval: 4s, rise: 1}", closing)
	drop(t, fmt.Sprintf("tcp dport %d", s.recorded[0].Port))
	for !strings.Contains(s.Log(), "member ejected") {
		if status, _ := s.send(t, http.MethodPost, "x=1"); status != 200 {
			t.Errorf("status %d", status)
		}
	}
	nft(t, "delete table inet t")
	s.awaitState(t, "m0", "up")
	_, member := s.Get("/api/v1/members/m0")
	if s.Metric(`jetway_checks_total{result="bad"}`) != "0" {
		t.Skip("the machine is so busy that a health check failed, too")
	}
	if !strings.Contains(member, `"slow_start_factor": 1,`) {
		t.Errorf("it is in slow start: %s", member)
	}
}

// TestOwnNetworkDown: for a moment, the load balancer reaches no member at all,
// for example because its own cable is out. Sessions stay with their members.
func TestOwnNetworkDown(t *testing.T) {
	harness.Thorough(t)
	if !inNamespace(t) {
		return
	}
	const members, clients = 3, 24
	s := &site{http: harness.FreePort(t)}
	var static strings.Builder
	var ports []string
	for i := range members {
		m := harness.StartMember(t, fmt.Sprintf("m%d", i), nil)
		ports = append(ports, fmt.Sprint(m.Port))
		fmt.Fprintf(&static, "    - {id: m%d, domain: d, host: 127.0.0.1, http: %d}\n", i, m.Port)
	}
	s.Jetway = harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
membership:
  static:
%sservices:
  s: {hosts: [h.test], affinity: {mode: cookie}, domains: {d: {}}}
`, s.http, harness.FreePort(t), &static))
	var served, failed, moved atomic.Int32
	stop := make(chan struct{})
	var all sync.WaitGroup
	first := make(chan struct{}, clients)
	for range clients {
		all.Go(func() {
			c := &http.Client{Timeout: 2 * time.Second}
			cookie := ""
			for {
				select {
				case <-stop:
					return
				case <-time.After(50 * time.Millisecond):
				}
				req, _ := http.NewRequest("GET", "http://"+harness.Loopback(s.http)+"/", nil)
				req.Host = "h.test"
				if cookie != "" {
					req.Header.Set("Cookie", cookie)
				}
				resp, err := c.Do(req)
				if err != nil || resp.StatusCode != 200 {
					if err == nil {
						resp.Body.Close()
					}
					failed.Add(1)
					continue
				}
				resp.Body.Close()
				served.Add(1)
				for _, k := range resp.Cookies() {
					if cookie != "" {
						moved.Add(1)
					} else {
						first <- struct{}{}
					}
					cookie = k.Name + "=" + k.Value
				}
			}
		})
	}
	for range clients {
		<-first
	}
	for _, outage := range []time.Duration{700 * time.Millisecond, time.Duration(harness.Scale(2, 10)) * time.Second} {
		drop(t, "tcp dport {"+strings.Join(ports, ",")+"}")
		time.Sleep(outage)
		nft(t, "delete table inet t")
		good := served.Load()
		harness.Eventually(t, "all clients are served again", func() bool { return served.Load() > good+10*clients })
	}
	close(stop)
	all.Wait()
	t.Logf("%d requests failed, %d sessions moved", failed.Load(), moved.Load())
	if moved.Load() > 0 {
		t.Errorf("%d sessions have lost their member\n%s", moved.Load(), s.Log())
	}
}

// TestOwnFirewallWithHTTP2: the same holds for the streams of a connection with HTTP/2, also if packets of the member still arrive.
// What the member has got is not repeated.
func TestOwnFirewallWithHTTP2(t *testing.T) {
	harness.Thorough(t)
	if !inNamespace(t) {
		return
	}
	for _, scheme := range []string{"http", "https"} {
		var got atomic.Int32
		respond := make(chan struct{})
		member := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if got.Add(1); r.Method == http.MethodPatch {
				select {
				case <-respond:
				case <-t.Context().Done():
				}
			}
		}))
		member.Config.Protocols, member.EnableHTTP2 = new(http.Protocols), true
		member.Config.Protocols.SetUnencryptedHTTP2(true)
		member.Config.Protocols.SetHTTP2(true)
		if scheme == "https" {
			member.StartTLS()
		} else {
			member.Start()
		}
		t.Cleanup(member.Close)
		m := &harness.TestMember{Port: member.Listener.Addr().(*net.TCPAddr).Port}
		s := &lossySite{&site{http: harness.FreePort(t)}, []*harness.TestMember{m, m}}
		s.Jetway = harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
membership: {static: [{domain: d, host: 127.0.0.1, %s: %d}]}
services:
  s: {hosts: [h.test], member_protocol: h2, member_tls: {insecure: true}, health: {type: none}, domains: {d: {}}}
`, s.http, harness.FreePort(t), scheme, m.Port))
		s.sendAll(t, 20, http.MethodGet, 200)
		var delivered sync.WaitGroup
		delivered.Go(func() { s.sendAll(t, 2, http.MethodPatch, 502) })
		harness.Eventually(t, "the member holds two requests", func() bool { return got.Load() == 22 })
		s.forget(t, "output")
		respond <- struct{}{} // the member repeats this response, and never sends the other
		within(t, "response on a forgotten connection", s.sendAll(t, 20, http.MethodPost, 200), 2*time.Second)
		if delivered.Wait(); got.Load() != 42 || !dropped(t) {
			t.Errorf("%s: the member got %d of 42 requests; dropped packets: %v", scheme, got.Load(), dropped(t))
		}
		if scheme == "http" {
			s.wantNewConnectionBesideLostRequest(t, &got)
		}
	}
}

// wantNewConnectionBesideLostRequest: if a firewall on the way forgets a connection, new requests avoid it before its own ones fail.
func (s *lossySite) wantNewConnectionBesideLostRequest(t *testing.T, arrived *atomic.Int32) {
	s.forget(t, "input")
	before := arrived.Load()
	var clients []net.Conn
	for arrived.Load() == before && len(clients) < 300 {
		c, err := net.Dial("tcp", harness.Loopback(s.http))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprint(c, "POST / HTTP/1.1\r\nHost: h.test\r\nContent-Length: 0\r\n\r\n")
		clients = append(clients, c)
		clients[0].SetReadDeadline(time.Now().Add(200 * time.Millisecond))
		if n, _ := clients[0].Read(make([]byte, 1)); n > 0 {
			t.Fatal("the first request has ended before a later one reached the member")
		}
	}
	if arrived.Load() == before {
		t.Error("no request has reached the member")
	}
}
