package proxy

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/test/harness"
)

// waitingProxy is a Server with an elastic cluster that has no members yet.
type waitingProxy struct {
	*Server
	t       *testing.T
	router  *balancer.Router
	address string
	wakes   atomic.Int64
	state   *balancer.ClusterState
	stop    func()
}

func startWaiting(t *testing.T, wait balancer.QueueLimits) *waitingProxy {
	t.Helper()
	return startWaitingWith(t, wait, Limits{}, 0)
}

// startWaitingWith also sets the limits, and the memory unless it is 0.
func startWaitingWith(t *testing.T, wait balancer.QueueLimits, limits Limits, memory int64) *waitingProxy {
	t.Helper()
	list, err := tenant.NewList([]tenant.Entry{{Name: "t1", ID: 1}, {Name: "t2", ID: 2}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	resolver, err := tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}}}, list)
	if err != nil {
		t.Fatal(err)
	}
	all, _ := tenant.ParseRanges("*")
	router, err := balancer.NewRouter(balancer.Config{Tenants: resolver, FailOver: true,
		Listeners: []balancer.Listener{{Name: "http", PublicPort: 80}},
		Clusters: []balancer.ClusterConfig{{Service: "s", Key: balancer.ClusterID{Domain: "d", SubDomain: "worker"}, Hosts: []string{"a.test"}, TenantRanges: all,
			Retry: balancer.Retry{TotalAttempts: 2, Budget: 0.2}, Elastic: true, Queue: wait}}},
		balancer.Options{NewConnPool: NewPools(testLog()).NewEndpointPool})
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(Config{Listeners: []ListenerConfig{{Name: "http", Address: "127.0.0.1:0", PublicPort: 80}}, Limits: limits,
		Timeouts: Timeouts{Header: far, Idle: far, Connect: far, ResponseHeader: far, ResponseIdle: far, Drain: far}}, router, testLog())
	if err != nil {
		t.Fatal(err)
	}
	if memory > 0 {
		s.memory.start(memory)
	}
	w := &waitingProxy{Server: s, t: t, router: router, state: router.Table().Clusters()[0].State}
	s.OnRequestQueued(func(k balancer.ClusterID) {
		if k.Domain != "d" {
			t.Errorf("wake for %s", k)
		}
		w.wakes.Add(1)
	})
	if err := s.Listen(); err != nil {
		t.Fatal(err)
	}
	w.address = s.Addresses()[0].String()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	w.stop = sync.OnceFunc(func() {
		cancel()
		<-ended
		if n := w.state.LoadMeter.Queued() + w.state.InFlight.Load(); n != 0 || w.state.LoadTotals(time.Now()).InFlight != 0 {
			t.Errorf("%d requests stay counted", n)
		}
		harness.Eventually(t, "the queues are forgotten", func() bool {
			s.queues.mu.Lock()
			defer s.queues.mu.Unlock()
			return len(s.queues.clusters) == 0
		})
	})
	t.Cleanup(w.stop)
	return w
}

func (w *waitingProxy) join(address string) {
	host, port, _ := net.SplitHostPort(address)
	n, _ := net.LookupPort("tcp", port)
	w.router.SetMembers([]balancer.Member{{ID: "m", Domain: "d", Host: host, HTTP: uint16(n), Weight: 1}})
}

// ask sends a request and returns the status, -1 if there was no response.
func (w *waitingProxy) ask(path, body string) (int, http.Header) {
	c, err := net.Dial("tcp", w.address)
	if err != nil {
		return -1, nil
	}
	defer c.Close()
	fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n%s", path, len(body), body)
	c.SetReadDeadline(time.Now().Add(harness.ClientTimeout))
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return -1, nil
	}
	return resp.StatusCode, resp.Header
}

func (w *waitingProxy) await(n int64) {
	w.t.Helper()
	harness.EventuallyNil(w.t, "requests wait", func() error {
		if got := w.state.LoadMeter.Queued(); got != n {
			return fmt.Errorf("%d do, want %d", got, n)
		}
		return nil
	})
}

// TestQueueLeavesRoom: the queue of one tenant never takes the last connections or memory, even before it counts as a flood.
func TestQueueLeavesRoom(t *testing.T) {
	harness.Thorough(t)
	const room = 40
	for _, memory := range []int64{0, (room + 0.5) * (connMemory + awakeMemory + requestMemory) * 100 / clientsPercent} {
		limits := Limits{Connections: room}
		if memory > 0 {
			limits.Connections = 0
		}
		w := startWaitingWith(t, balancer.QueueLimits{MaxWait: far, Requests: 20}, limits, memory)
		end, running := make(chan struct{}), new(atomic.Int64)
		member := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/t/t1/slow" {
				running.Add(1)
				<-end
			}
		}))
		w.router.SetMembers([]balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: uint16(member.Listener.Addr().(*net.TCPAddr).Port), Weight: 1, Capacity: 8}})
		w.ask("/t/t2/", "")
		var flood sync.WaitGroup
		harness.Eventually(t, "it has ended", func() bool { return w.stats.inFlight.Load() == 0 })
		for range room*3/4 - 1 {
			flood.Go(func() { w.ask("/t/t1/slow", "") })
		}
		harness.Eventually(t, "all run or wait", func() bool { return running.Load()+w.state.Waiting() == room*3/4-1 })
		for _, want := range []struct {
			path   string
			status int
		}{{"/t/t1/slow", 429}, {"/t/t2/", 200}} {
			e, err := w.Explain(ExplainRequest{Method: "GET", Target: want.path, Headers: [][2]string{{"Host", "a.test"}}, Client: netip.MustParseAddr("127.0.0.1")})
			if err != nil || cmp.Or(e.Status, 200) != want.status {
				t.Errorf("memory %d: %s is explained as %+v, %v", memory, want.path, e, err)
			}
			if status, _ := w.ask(want.path, ""); status != want.status {
				t.Errorf("memory %d: %s gets %d", memory, want.path, status)
			}
		}
		close(end)
		flood.Wait()
		w.stop()
		member.Close()
	}
}

// TestWaitFromZero: requests wait for the first member. It gets them in order,
// and only as many at a time as it should. All get a response.
func TestWaitFromZero(t *testing.T) {
	t.Parallel()
	const requests, most = 40, 5
	w := startWaiting(t, balancer.QueueLimits{MaxWait: far, Requests: 100, MemberInFlight: most})
	var now, peak atomic.Int64
	member := startMember(t, func(c net.Conn) {
		defer c.Close()
		r := bufio.NewReader(c)
		for {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			body, _ := io.ReadAll(req.Body)
			n := now.Add(1)
			for old := peak.Load(); n > old && !peak.CompareAndSwap(old, n); old = peak.Load() {
			}
			time.Sleep(10 * time.Millisecond)
			now.Add(-1)
			fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		}
	})
	var wg sync.WaitGroup
	for i := range requests {
		wg.Go(func() {
			if status, _ := w.ask("/", strings.Repeat("x", i*1000)); status != 200 {
				t.Errorf("request %d is answered %d", i, status)
			}
		})
	}
	w.await(requests)
	if w.wakes.Load() == 0 {
		t.Error("nobody is told")
	}
	w.join(member)
	wg.Wait()
	if p := peak.Load(); p > most {
		t.Errorf("%d requests at a time at the new member, want at most %d", p, most)
	}
	if _, n, sum := w.state.QueueWaits.Counts(); n != requests || sum <= 0 {
		t.Errorf("%d waits of %s were counted, want %d", n, sum, requests)
	}
}

// TestWaitBounds: there are limits for the number of requests, for each tenant,
// and for the size. Requests above them get 503 with Retry-After immediately.
func TestWaitBounds(t *testing.T) {
	t.Parallel()
	w := startWaiting(t, balancer.QueueLimits{MaxWait: far, Requests: 6, TenantRequests: 4, Bytes: 50_000, MemberInFlight: 5})
	refused := func(path string) {
		t.Helper()
		if status, header := w.ask(path, ""); status != 503 || header.Get("Retry-After") == "" {
			t.Errorf("%.20s is answered %d, Retry-After %q", path, status, header.Get("Retry-After"))
		}
	}
	var wg sync.WaitGroup
	wait := func(path string) {
		wg.Go(func() { w.ask(path, "") })
	}
	for range 4 {
		wait("/t/t1/")
	}
	w.await(4)
	refused("/t/t1/")
	refused("/t/t2/?" + strings.Repeat("x", 20_000)) // bytes
	wait("/t/t2/")
	wait("/")
	w.await(6)
	refused("/t/t2/")
	if n := w.state.LoadMeter.Refused.Load(); n != 3 {
		t.Errorf("%d refused, want 3", n)
	}
	w.stop()
	wg.Wait()
}

// TestWaitTime: if there is no member in time, a request gets 503 with
// Retry-After.
func TestWaitTime(t *testing.T) {
	t.Parallel()
	const most = 200 * time.Millisecond
	w := startWaiting(t, balancer.QueueLimits{MaxWait: most, Requests: 6, MemberInFlight: 5})
	begun := time.Now()
	if status, header := w.ask("/", ""); status != 503 || header.Get("Retry-After") == "" || time.Since(begun) < most {
		t.Errorf("answered %d, Retry-After %q after %s", status, header.Get("Retry-After"), time.Since(begun))
	}
	if n := w.state.LoadMeter.Refused.Load(); n != 1 {
		t.Errorf("%d refused, want 1", n)
	}
}

func TestRefusalWithoutQueueIsDemand(t *testing.T) {
	t.Parallel()
	w := startWaiting(t, balancer.QueueLimits{})
	if status, _ := w.ask("/", ""); status != 503 || w.state.LoadMeter.Refused.Load() != 1 {
		t.Errorf("status %d, %d refused", status, w.state.LoadMeter.Refused.Load())
	}
}

// TestWaitClientsLeave: the queue removes requests whose client has left, and
// the server can stop while requests wait.
func TestWaitClientsLeave(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	w := startWaiting(t, balancer.QueueLimits{MaxWait: far, Requests: 100, MemberInFlight: 5})
	var conns []net.Conn
	for i := range 10 {
		c, err := net.Dial("tcp", w.address)
		if err != nil {
			t.Fatal(err)
		}
		size := i % 3 * 10_000
		fmt.Fprintf(c, "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n%s", size, strings.Repeat("x", size))
		conns = append(conns, c)
	}
	w.await(10)
	for _, c := range conns[:9] {
		c.Close()
	}
	w.await(1)
	w.stop()
	b, _ := io.ReadAll(conns[9])
	if !strings.HasPrefix(string(b), "HTTP/1.1 503 ") {
		t.Errorf("%q", b)
	}
}

// TestWaitPipelined: data that a client sends after a waiting request is its
// next request.
func TestWaitPipelined(t *testing.T) {
	w := startWaiting(t, balancer.QueueLimits{MaxWait: far, Requests: 100, MemberInFlight: 5})
	c, err := net.Dial("tcp", w.address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, "GET /1 HTTP/1.1\r\nHost: a.test\r\n\r\nGET /2 HT")
	w.await(1)
	io.WriteString(c, "TP/1.1\r\nHost: a.test\r\n\r\n")
	time.Sleep(20 * time.Millisecond) // so that Jetway reads it while the first request waits; it must work in any case
	w.join(startMember(t, func(c net.Conn) {
		defer c.Close()
		r := bufio.NewReader(c)
		for {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(req.URL.Path), req.URL.Path)
		}
	}))
	r := bufio.NewReader(c)
	for _, want := range []string{"/1", "/2"} {
		c.SetReadDeadline(time.Now().Add(harness.ClientTimeout))
		resp, err := http.ReadResponse(r, nil)
		if err != nil {
			t.Fatal(err)
		}
		if b, _ := io.ReadAll(resp.Body); string(b) != want {
			t.Errorf("%q, want %q", b, want)
		}
	}
}

// TestExplainSaysThatItWaits: the explanation says whether a request would wait
// for a member, or be refused because the queue is full.
func TestExplainSaysThatItWaits(t *testing.T) {
	w := startWaiting(t, balancer.QueueLimits{MaxWait: far, Requests: 2, MemberInFlight: 1})
	defer w.stop()
	f := func(held time.Duration, before, status int, reason string) {
		t.Helper()
		e, err := w.Explain(ExplainRequest{Method: "GET", Target: "/", Headers: [][2]string{{"Host", "a.test"}}})
		if err != nil {
			t.Fatal(err)
		}
		if e.MaxQueueTime != held || e.RequestsAhead != before || e.Status != status || e.Reason != reason {
			t.Errorf("held %s behind %d, %d %s; want %s behind %d, %d %s", e.MaxQueueTime, e.RequestsAhead, e.Status, e.Reason, held, before, status, reason)
		}
	}
	f(far, 0, 0, "")
	if n := w.wakes.Load(); n != 0 {
		t.Errorf("explaining ordered %d members", n)
	}
	for i := range 2 {
		conn, err := net.Dial("tcp", w.address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
		w.await(int64(i + 1))
		if i == 0 {
			f(far, 1, 0, "")
		}
	}
	f(0, 0, 503, overloaded.code())
}

// TestNoMemberGetsALateRequest: its client would get an error for something that happens nevertheless.
func TestNoMemberGetsALateRequest(t *testing.T) {
	t.Parallel()
	p := startCluster(t, nil, balancer.ClusterConfig{CollectBody: 1, Timeouts: balancer.Timeouts{Total: balancer.Timeout(time.Nanosecond)}},
		[]balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: portOf(t, startMember(t, echoMember(plainAnswer))), Weight: 1}})
	c := dial(t, p.address)
	io.WriteString(c, "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n")
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if n := p.router.Table().Upstreams()[0].Requests(); err != nil || resp.StatusCode != 504 || n != 0 {
		t.Errorf("the member has got %d requests: %v, %v", n, resp, err)
	}
}

// TestWaitEndsAtTotalTimeout: afterwards, no member would get the request.
func TestWaitEndsAtTotalTimeout(t *testing.T) {
	t.Parallel()
	const total = 10 * time.Millisecond
	p := startCluster(t, nil, balancer.ClusterConfig{Elastic: true, Queue: balancer.QueueLimits{MaxWait: far, Requests: 10, MemberInFlight: 10},
		Timeouts: balancer.Timeouts{Total: balancer.Timeout(total)}}, nil)
	if e, err := p.Explain(ExplainRequest{Method: "GET", Target: "/", Headers: [][2]string{{"Host", "a.test"}}}); err != nil || e.MaxQueueTime != total {
		t.Fatalf("explain: %v, %+v", err, e)
	}
	p.expect(t, "GET /", "HTTP/1.1 503")
	if load := &p.router.Table().Clusters()[0].State.LoadMeter; load.Queued() != 0 || load.Refused.Load() != 1 {
		t.Errorf("%d requests wait, and %d count as demand", load.Queued(), load.Refused.Load())
	}
}

// TestConnectionAfterTotalTimeout: a write whose client gets 504 must not begin then. The member is not to blame for a short limit.
func TestConnectionAfterTotalTimeout(t *testing.T) {
	t.Parallel()
	const total = 50 * time.Millisecond
	received := make(chan int64, 1)
	address := startMember(t, func(c net.Conn) {
		n, _ := io.Copy(io.Discard, c)
		received <- n
	})
	p := startProxy(t, func(c *Config) { c.Timeouts.Total = total }, address)
	u := p.router.Table().Upstreams()[0]
	pools := u.Endpoints()[0].ConnPool.(*endpointPool).pools
	pools.openConns.Add(pools.limit) // delays the connection
	got := make(chan string, 1)
	go func() { got <- say(t, p.address, "POST / HTTP/1.0\r\nHost: a.test\r\nContent-Length: 0\r\n\r\n") }()
	harness.Eventually(t, "the request connects", func() bool { return pools.reserving.Load() > 0 || len(got) > 0 })
	if len(got) > 0 {
		t.Skip("the time was over before the request could connect")
	}
	time.Sleep(total)
	pools.openConns.Add(-pools.limit)
	if text, n := <-got, <-received; !strings.HasPrefix(text, "HTTP/1.1 504") || n > 0 {
		t.Errorf("the member got %d bytes, and the client %q", n, text)
	}
	if s := u.Status(time.Now().UnixNano()); s.State != balancer.StateUp || pools.openConns.Load() != 0 {
		t.Errorf("the member is %s, and %d connections are counted", s.State, pools.openConns.Load())
	}
}
