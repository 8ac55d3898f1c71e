package tenants

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// sleepers is a member that handles a number of requests at the same time. Each sleeps for the
// time in its path, such as /t/t1/250ms. The others wait, first come, first served. A path such
// as /t/t1/poll20s sleeps without a place.
type sleepers struct {
	port   int
	places chan struct{}
	served atomic.Int64
	has    atomic.Int64 // requests that it works on, or has in its queue
}

func startSleepers(t *testing.T, places int) *sleepers {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	s := &sleepers{port: ln.Addr().(*net.TCPAddr).Port, places: make(chan struct{}, places)}
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go s.serve(c)
		}
	}()
	return s
}

func (s *sleepers) serve(c net.Conn) {
	defer c.Close()
	in := bufio.NewReaderSize(c, 1024)
	for {
		path := ""
		for {
			line, err := in.ReadSlice('\n')
			if err != nil {
				return
			}
			if path == "" {
				path = strings.Fields(string(line))[1]
			} else if len(line) == 2 {
				break
			}
		}
		last := path[strings.LastIndexByte(path, '/')+1:]
		if last == "broken" {
			return // an application that closes the connection without a response
		}
		last, isPoll := strings.CutPrefix(last, "poll")
		last, isStream := strings.CutPrefix(last, "stream")
		d, _ := time.ParseDuration(last) // a health check has none
		rest := "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
		if isPoll {
			time.Sleep(d)
		} else {
			s.has.Add(1)
			s.places <- struct{}{}
			if isStream {
				d, rest = streamEvents(c, d), "0\r\n\r\n"
			}
			time.Sleep(d)
			<-s.places
			s.has.Add(-1)
		}
		s.served.Add(1)
		if _, err := io.WriteString(c, rest); err != nil {
			return
		}
	}
}

// streamEvents begins a response, and sends four events a second. It returns what is left of the time.
func streamEvents(c net.Conn, d time.Duration) time.Duration {
	const gap = 250 * time.Millisecond
	io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n")
	for ; d > gap; d -= gap {
		io.WriteString(c, "9\r\ndata: x\n\n\r\n")
		time.Sleep(gap)
	}
	return d
}

// clients sends requests of some tenants at random times, whether earlier ones are complete or
// not. It measures from the time at which each should have been sent.
type clients struct {
	addr    string
	path    func() string
	retries bool // repeat a failed request immediately
	mu      sync.Mutex
	idle    []*idleClient
	took    []time.Duration
	work    []time.Duration // for how long the same requests have asked the member to sleep
	workP99 time.Duration   // of those before the last reset
	status  map[int]int
	pending sync.WaitGroup
	stopped atomic.Bool
}

type idleClient struct {
	net.Conn
	in *bufio.Reader
}

func startClients(addr string, rate float64, path func() string) *clients {
	c := &clients{addr: addr, path: path, status: map[int]int{}}
	c.pending.Go(func() {
		for next := time.Now(); !c.stopped.Load(); {
			next = next.Add(time.Duration(rand.ExpFloat64() / rate * 1e9))
			if wait := time.Until(next); wait > 0 {
				time.Sleep(wait)
			}
			due := next
			c.pending.Go(func() { c.send(due) })
		}
	})
	return c
}

func (c *clients) send(due time.Time) {
	path := c.path()
	work, _ := time.ParseDuration(path[strings.LastIndexByte(path, '/')+1:]) // only sleepers have it
	status := c.request(path)
	for c.retries && status != 200 && !c.stopped.Load() {
		status = c.request(c.path())
	}
	took := time.Since(due)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.status[status]++; status == 200 {
		c.took, c.work = append(c.took, took), append(c.work, work)
	}
}

func (c *clients) request(path string) (status int) {
	c.mu.Lock()
	var conn *idleClient
	if n := len(c.idle); n > 0 {
		conn, c.idle = c.idle[n-1], c.idle[:n-1]
	}
	c.mu.Unlock()
	reused := conn != nil
	if conn == nil {
		nc, err := net.Dial("tcp", c.addr)
		if err != nil {
			return -1
		}
		conn = &idleClient{nc, bufio.NewReaderSize(nc, 1024)}
	}
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: app.test\r\n\r\n", path)
	resp, err := http.ReadResponse(conn.in, nil)
	if err != nil {
		conn.Close()
		if reused { // it was idle for too long
			return c.request(path)
		}
		return -2
	}
	io.Copy(io.Discard, resp.Body)
	if resp.Close {
		conn.Close()
		return resp.StatusCode
	}
	c.mu.Lock()
	c.idle = append(c.idle, conn)
	c.mu.Unlock()
	return resp.StatusCode
}

// measure returns the 99th percentile and the results of the requests that end within d.
func (c *clients) measure(d time.Duration) (p50, p99 time.Duration, status map[int]int) {
	c.reset()
	time.Sleep(d)
	return c.reset()
}

func (c *clients) reset() (p50, p99 time.Duration, status map[int]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Sort(c.took); len(c.took) > 0 {
		p50, p99 = c.took[len(c.took)/2], c.took[len(c.took)*99/100]
		c.workP99 = slices.Sorted(slices.Values(c.work))[len(c.work)*99/100]
	}
	status = c.status
	c.took, c.work, c.status = nil, nil, map[int]int{}
	return p50, p99, status
}

// stop ends the clients and waits for their last responses.
func (c *clients) stop() {
	c.stopped.Store(true)
	c.pending.Wait()
	for _, conn := range c.idle {
		conn.Close()
	}
}

// sharingSite is a Jetway with one cluster of members for the tenants t1 to t1999.
func sharingSite(t *testing.T, keys string, members ...*sleepers) (addr string, jetway *harness.Jetway) {
	t.Helper()
	return sharingPeer(t, keys, "", members...)
}

// sharingPeer is sharingSite with other sections.
func sharingPeer(t *testing.T, keys, sections string, members ...*sleepers) (addr string, jetway *harness.Jetway) {
	t.Helper()
	var tenants, list strings.Builder
	for i := range 1999 {
		fmt.Fprintf(&tenants, "t%d,%d\n", i+1, i+1)
	}
	for i, m := range members {
		fmt.Fprintf(&list, "    - {id: m%d, domain: d, host: 127.0.0.1, http: %d}\n", i+1, m.port)
	}
	port := harness.FreePort(t)
	return harness.Loopback(port), harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{name: http, address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
membership:
  static:
%stenants:
  directory: {file: tenants.csv}
services:
  app:
    hosts: [app.test]
    affinity: {mode: none}
    %s
    domains: {d: {}}
%s`, port, harness.FreePort(t), list.String(), keys, sections), harness.WithFile("tenants.csv", tenants.String()),
		harness.WithKeys())
}

// TestSharing: one tenant sends ten times as many requests as the member can handle. They wait in
// Jetway, and those of another tenant go first.
func TestSharing(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m := startSleepers(t, 1000)
	addr, _ := sharingSite(t, "member_capacity: 5", m)
	var largest atomic.Int64
	// send sends n requests, one after another, and returns their mean time.
	send := func(tenant string, n int) time.Duration {
		c := &clients{addr: addr}
		defer c.stop()
		begun := time.Now()
		for range n {
			if status := c.request("/t/" + tenant + "/10ms"); status != 200 {
				t.Errorf("a request of %s gets %d", tenant, status)
			}
			if n := int64(len(m.places)); n > largest.Load() {
				largest.Store(n)
			}
		}
		return time.Since(begun) / time.Duration(n)
	}
	var flood sync.WaitGroup
	var total atomic.Int64
	for range 50 {
		flood.Go(func() { total.Add(int64(send("t1", 15))) })
	}
	send("t2", 10) // before that, t1 is alone, and needs not wait
	largest.Store(0)
	other := send("t2", 10)
	most := largest.Load()
	flood.Wait()
	t.Logf("%v for a request of the flood, %v for one of another tenant, at most %d at the same time", time.Duration(total.Load()/50), other, most)
	if most > 10 || other > time.Duration(total.Load()/50) {
		t.Error("want about 5 requests at the same time, and the other tenant should not wait")
	}
}

// TestPagePassesExports: the page of a tenant does not wait for its exports, although they came first and none ends.
func TestPagePassesExports(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m := startSleepers(t, 8)
	addr, jetway := sharingSite(t, "member_capacity: 8", m)
	defer jetway.KillAll() // a stop would wait for the exports
	c := &clients{addr: addr}
	defer c.stop()
	c.request("/t/t2/1ms")
	c.request("/t/t1/1ms")
	for i := range 24 {
		export, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer export.Close()
		fmt.Fprintf(export, "GET /t/t1/export/%d/1h HTTP/1.1\r\nHost: app.test\r\n\r\n", i)
	}
	harness.Eventually(t, "exports run", func() bool { return m.has.Load() >= 3 })
	if status := c.request("/t/t1/1ms"); status != 200 {
		t.Errorf("the page gets %d", status)
	}
}

// evenTimes returns a function that draws times with an exponential distribution. All of 1,000 draws are different
// and together have exactly this distribution, so that percentiles vary little.
func evenTimes() func() float64 {
	times := make([]float64, 1000)
	for i := range times {
		times[i] = -math.Log(1 - (float64(i)+0.5)/float64(len(times)))
	}
	rand.Shuffle(len(times), func(i, j int) { times[i], times[j] = times[j], times[i] })
	var next atomic.Int64
	return func() float64 { return times[next.Add(1)%int64(len(times))] }
}

// TestSharingTable attacks a cluster whose 999 other tenants use 60 % of it. It prints a table and checks each row.
func TestSharingTable(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs 7 minutes on a quiet machine, with JETWAY_LONG=1")
	}
	const places, mean = 100, 250 * time.Millisecond
	capacity := float64(places) / mean.Seconds()
	from := func(first, n int, mean *atomic.Int64) func() string {
		draw := evenTimes()
		return func() string {
			return fmt.Sprintf("/t/t%d/%dus", first+rand.IntN(n), int64(draw()*float64(mean.Load()))/1000)
		}
	}
	var usual, long atomic.Int64
	usual.Store(int64(mean))
	long.Store(int64(10 * time.Second))
	var slowP99 [3]time.Duration // of the requests while the database is slow, without sharing and with it
	for i, sharing := range []string{"off", "fair", "given"} {
		t.Run(sharing, func(t *testing.T) {
			var slow atomic.Int64
			slow.Store(int64(mean))
			m := startSleepers(t, places)
			addr, jetway := sharingSite(t, map[string]string{"off": "sharing: off", "fair": "sharing: fair", "given": fmt.Sprint("member_capacity: ", places)}[sharing], m)
			others := startClients(addr, 0.6*capacity, from(1, 999, &slow))
			defer others.stop()
			time.Sleep(21 * time.Second)
			// measure returns the time of the other requests during an attack, and the part of the member that the
			// attacker gets.
			measure := func(name string, attack *clients, d time.Duration) (p99 time.Duration, part float64) {
				t.Helper()
				served := m.served.Load()
				p50, p99, status := others.measure(d)
				served = m.served.Load() - served - int64(status[200]) // also those that an earlier attack has left in the queue
				line := fmt.Sprintf("| %s | %s | %.3f s | %.3f s | %v |", sharing, name, p50.Seconds(), p99.Seconds(), status)
				if attack != nil {
					_, _, status := attack.reset()
					attack.stopped.Store(true)
					part = float64(served) / d.Seconds() / capacity
					line += fmt.Sprintf(" attacker: %.1f %% %v |", 100*part, status)
				}
				t.Log(line, "capacity", jetway.Metric(`jetway_member_capacity{domain="d",member="m1"}`))
				if sharing != "off" && len(status) > 1 {
					t.Errorf("%s: requests of the others fail", name)
				}
				return p99, part
			}
			calm, _ := measure("no attack", nil, 20*time.Second)
			overhead := calm - others.workP99
			slow.Store(int64(mean * 3 / 2))
			time.Sleep(3 * time.Second)
			slowP99[i], _ = measure("slow database", nil, 15*time.Second)
			slow.Store(int64(mean))
			time.Sleep(5 * time.Second)
			measure("first attack", startClients(addr, 2*capacity, from(1000, 1, &usual)), 8*time.Second)
			if sharing == "off" {
				return
			}
			limit := func(name string, p99 time.Duration, most float64) {
				t.Helper()
				// The percentile of the work itself differs by 2 % between rows, so compare with the same requests.
				if before := others.workP99 + overhead; p99.Seconds() > before.Seconds()*most {
					t.Errorf("%s: 99 %% of the other requests take up to %v instead of %v", name, p99, before)
				}
			}
			time.Sleep(5 * time.Second)
			p99, part := measure("one attacker", startClients(addr, 2*capacity, from(1000, 1, &usual)), 25*time.Second)
			if limit("one attacker", p99, 1.05); part < 0.33 || part > 0.42 {
				t.Errorf("the attacker gets %.1f %%, want 33 to 40 %%", 100*part)
			}
			time.Sleep(3 * time.Second)
			p99, _ = measure("requests of 10 s", startClients(addr, 2*places/10.0, from(1001, 1, &long)), 20*time.Second)
			limit("requests of 10 s", p99, 1.05)
			time.Sleep(time.Second)
			p99, _ = measure("1 s later", nil, 10*time.Second)
			limit("1 s later", p99, 1.05)
			broken := startClients(addr, 2, func() string { return "/t/t1002/broken" })
			broken.retries = true
			p99, _ = measure("application that does not respond", broken, 8*time.Second)
			limit("application that does not respond", p99, 1.05)
			if n := jetway.Metric(`jetway_member_ejections_total{domain="d",member="m1",reason="failing"}`); n != "" && n != "0" {
				t.Errorf("the member is ejected %s times", n)
			}
			time.Sleep(3 * time.Second)
			p99, _ = measure("16 attackers", startClients(addr, 2*capacity, from(1100, 16, &usual)), 20*time.Second)
			limit("16 attackers", p99, 1.1)
		})
	}
	if shared := max(slowP99[1], slowP99[2]); slowP99[0] > 0 && shared.Seconds() > 1.03*slowP99[0].Seconds() {
		t.Errorf("slow database: 99 %% of the requests take up to %v, and %v without sharing", shared, slowP99[0])
	}
}

// TestSharingWithPeers: one tenant floods a load balancer. The clients of both wait for nothing, also
// when the other load balancer dies.
func TestSharingWithPeers(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs a minute on a quiet machine, with JETWAY_LONG=1")
	}
	const places, mean = 80, 250 * time.Millisecond
	capacity := float64(places) / mean.Seconds()
	m := startSleepers(t, places)
	var addr [2]string
	var lbs [2]*harness.Jetway
	for i, n := range harness.NewPeers(t, 2).Nodes {
		addr[i], lbs[i] = sharingPeer(t, fmt.Sprintf("member_capacity: %d", places), n.Standby(), m)
	}
	path := func(first, n int) func() string {
		return func() string {
			return fmt.Sprintf("/t/t%d/%dus", first+rand.IntN(n), int64(rand.ExpFloat64()*float64(mean))/1000)
		}
	}
	one, two := startClients(addr[0], 0.3*capacity, path(1, 999)), startClients(addr[1], 0.3*capacity, path(1, 999))
	defer one.stop()
	report := func(when string, c *clients) {
		t.Helper()
		p50, p99, status := c.reset()
		t.Logf("| %s | %.3f s | %.3f s | %v |", when, p50.Seconds(), p99.Seconds(), status)
		if len(status) > 1 || p99 > 2*time.Second { // without sharing, the queue of the member grows all the time
			t.Errorf("%s: the other clients must not notice the flood", when)
		}
	}
	time.Sleep(15 * time.Second)
	report("before, first load balancer", one)
	report("before, second", two)
	attack := startClients(addr[0], 2*capacity, path(1000, 1))
	defer attack.stop()
	time.Sleep(5 * time.Second)
	one.reset()
	two.reset()
	time.Sleep(15 * time.Second)
	report("flood at the first one", one)
	report("flood at the first one, second", two)
	two.stopped.Store(true)
	lbs[1].Kill()
	three := startClients(addr[0], 0.3*capacity, path(1, 999)) // its clients use the other one now
	defer three.stop()
	time.Sleep(15 * time.Second)
	report("after the second one died", one)
	report("its clients", three)
	_, _, status := attack.reset()
	t.Log("attacker", status)
}
