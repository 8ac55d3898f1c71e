package standby

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// prober opens new connections to the virtual address at a steady rate.
type prober struct {
	w    *world
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu   sync.Mutex // guards seen
	seen []probe
}

type probe struct {
	start time.Time
	took  time.Duration
	err   error
}

const (
	probeEvery = 10 * time.Millisecond
	probesGood = 5
)

// probeWait is how long a probe waits for its connection. The long form, which measures
// outages, does not wait for a packet that was lost.
func probeWait() time.Duration { return time.Duration(harness.Scale(5000, 100)) * time.Millisecond }

// dialIn connects from a namespace. The socket stays there.
func (w *world) dialIn(ns, address string, wait time.Duration) (c net.Conn, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err = w.enter(ns); err != nil {
			return
		}
		c, err = net.DialTimeout("tcp", address, wait)
	}()
	<-done
	return c, err
}

// client returns a client that reuses its connections to the virtual address.
func (w *world) client() *http.Client {
	return &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			return w.dialIn("cl", w.virtual(), 5*time.Second)
		}}}
}

// ask sends a request and returns the body and the new cookies.
func ask(c *http.Client, req *http.Request) (body, cookies string, err error) {
	res, err := c.Do(req)
	if err != nil {
		return "", "", err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != 200 {
		err = fmt.Errorf("status %d: %s", res.StatusCode, b)
	}
	var pairs []string
	for _, k := range res.Cookies() {
		pairs = append(pairs, k.Name+"="+k.Value)
	}
	return string(b), strings.Join(pairs, "; "), err
}

func (w *world) virtual() string { return w.at("9", virtualPort) }

// get sends one request on a new connection.
func (w *world) get(path, cookie string, dial, total time.Duration) (body string, res *http.Response, err error) {
	c := &http.Client{Timeout: total, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return w.dialIn("cl", w.virtual(), dial) }}}
	req, err := http.NewRequest("GET", "http://"+w.virtual()+path, nil)
	if err != nil {
		return "", nil, err
	}
	req.Host = "as.example.com"
	if cookie != "" {
		req.Header.Set("Cookie", cookie)
	}
	res, err = c.Do(req)
	if err != nil {
		return "", nil, err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != 200 {
		err = fmt.Errorf("status %d: %s", res.StatusCode, b)
	}
	return string(b), res, err
}

func (w *world) probe() *prober {
	ctx, cancel := context.WithCancel(context.Background())
	p := &prober{w: w, stop: cancel}
	p.wg.Go(func() {
		tick := time.NewTicker(time.Duration(harness.Scale(4, 1)) * probeEvery) // only the long form measures outages
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			p.wg.Go(func() {
				start := time.Now()
				_, _, err := w.get("/", "", probeWait(), probeWait()+time.Second)
				p.mu.Lock()
				defer p.mu.Unlock()
				p.seen = append(p.seen, probe{start, time.Since(start), err})
			})
		}
	})
	return p
}

// works waits until all connections that began after this time get a response.
func (p *prober) works(t *testing.T, after time.Time) {
	t.Helper()
	harness.Eventually(t, "new connections are answered", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		last := p.seen[max(0, len(p.seen)-probesGood):]
		return len(last) == probesGood && !slices.ContainsFunc(last, func(s probe) bool { return s.err != nil || s.start.Before(after) })
	})
}

// outage ends the probes. It returns for how long new connections after this
// time got no response, from the first failure to the first success.
func (p *prober) outage(after time.Time) time.Duration {
	p.stop()
	p.wg.Wait()
	slices.SortFunc(p.seen, func(a, b probe) int { return a.start.Compare(b.start) })
	for i, first := range p.seen {
		if first.err == nil || first.start.Before(after.Add(-probeWait())) {
			continue
		}
		for j := i + 1; j < len(p.seen); j++ {
			if good(p.seen[j:]) {
				return p.seen[j].start.Sub(first.start)
			}
		}
		return time.Since(first.start)
	}
	return 0
}

// good reports whether the service works again. It needs several successes in a
// row, because one slow probe on a busy machine is not an outage.
func good(next []probe) bool {
	for _, s := range next[:min(probesGood, len(next))] {
		if s.err != nil {
			return false
		}
	}
	return true
}

// repeats returns how often a failure is repeated. JETWAY_REPEAT overrides it.
func repeats(short int) int {
	if n, err := strconv.Atoi(os.Getenv("JETWAY_REPEAT")); err == nil && n > 0 {
		return n
	}
	if harness.Long() {
		return 20
	}
	return short
}

// judge prints the outages. The long form, which has the machine for itself,
// compares them with the documented times.
func judge(t *testing.T, what string, all []time.Duration, median, most time.Duration) {
	t.Helper()
	slices.Sort(all)
	m, worst := all[len(all)/2], all[len(all)-1]
	t.Logf("%s, %d times: outage median %v, max %v", what, len(all), m.Round(time.Millisecond), worst.Round(time.Millisecond))
	if harness.Long() && (m > median || worst > most) {
		t.Errorf("%s: median %v max %v, want at most %v and %v", what, m, worst, median, most)
	}
}

// TestFailover: keepalived moves the address between two hosts.
func TestFailover(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	w := newWorld(t, setup{domain: "        affinity: {mode: learn, timeout: 30m}\n"})
	t.Run("sessions", func(t *testing.T) { testSessions(t, w, sessionsMost()) })
	t.Run("handover", func(t *testing.T) { testHandover(t, w) })
	if harness.Long() {
		t.Run("stopped", func(t *testing.T) { testStopped(t, w) })
		t.Run("split", func(t *testing.T) { testSplit(t, w) })
	}
	t.Run("isolated", func(t *testing.T) { testIsolated(t, w) })
	t.Run("crash", func(t *testing.T) { testCrash(t, w) })
}

// testIsolated: the active host loses the network for some seconds. It ejects
// the members that it cannot reach. The other host reaches them, and continues
// to use them when the network works again.
func testIsolated(t *testing.T, w *world) {
	w.settled()
	active, other := w.active()
	p := w.probe()
	p.works(t, time.Now())
	before, otherBefore := len(active.guard.text()), len(other.guard.text())
	w.in("sw", "ip", "link", "set", "p-"+active.ns, "nomaster")
	harness.Eventually(t, "the active host ejects the members", func() bool {
		if c, err := w.dialIn(active.ns, w.virtual(), time.Second); err == nil { // a monitor on the host
			c.SetDeadline(time.Now().Add(5 * time.Second))
			fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: as.example.com\r\nConnection: close\r\n\r\n")
			io.Copy(io.Discard, c)
			c.Close()
		}
		return strings.Contains(active.guard.text()[before:], "a connection timed out") && other.has()
	})
	w.in("sw", "ip", "link", "set", "p-"+active.ns, "master", "sw0")
	w.settled()
	p.works(t, time.Now())
	p.outage(time.Now())
	if strings.Contains(other.guard.text()[otherBefore:], "a peer ejected it") {
		t.Error("the other host has ejected members that it could reach")
	}
}

// testCrash: Jetway or its whole host dies, and the other one has the address a
// moment later. A drained member stays drained.
func testCrash(t *testing.T, w *world) {
	if out, err := w.hosts[0].command("drain", "w3"); err != nil {
		t.Fatal(out)
	}
	harness.EventuallyNil(t, "the drain is known", func() error {
		for _, h := range w.hosts {
			if out, _ := h.command("members"); !strings.Contains(out, "draining") {
				return fmt.Errorf("%s: %s", h.name, out)
			}
		}
		return nil
	})
	var outages []time.Duration
	for range repeats(1) {
		w.settled()
		active, other := w.active()
		pid := active.guard.jetway(t)
		p := w.probe()
		p.works(t, time.Now())
		at := time.Now()
		syscall.Kill(pid, syscall.SIGKILL)
		other.takesOver(t)
		p.works(t, time.Now())
		outages = append(outages, p.outage(at))
		<-active.guard.gone
		active.startJetway()
	}
	judge(t, "kill -9 of Jetway", outages, 300*time.Millisecond, 600*time.Millisecond)

	outages = nil
	for range repeats(1) {
		w.settled()
		active, other := w.active()
		p := w.probe()
		p.works(t, time.Now())
		at := time.Now()
		w.in("sw", "ip", "link", "set", "p-"+active.ns, "down")
		active.killKeepalived()
		active.guard.kill()
		harness.Eventually(t, "the other host has the address", other.has) // no command has removed it from the dead host
		p.works(t, time.Now())
		outages = append(outages, p.outage(at))
		// The machine starts again, without the state of before.
		w.try(active.ns, "ip", "addr", "del", w.net+"9"+w.bits, "dev", "eth0")
		w.in("sw", "ip", "link", "set", "p-"+active.ns, "up")
		active.start()
	}
	judge(t, "death of the host", outages, 600*time.Millisecond, 600*time.Millisecond)
	w.settled()
	for range 20 {
		if body, _, err := w.get("/", "", 5*time.Second, 10*time.Second); err != nil || body == "w3" {
			t.Errorf("after all: %q %v", body, err)
		}
	}
	for _, h := range w.hosts {
		if out, _ := h.command("members"); !strings.Contains(out, "draining") {
			t.Errorf("%s has lost the drain: %s", h.name, out)
		}
	}
}

// testStopped: an active load balancer that hangs loses the address. When it
// continues, it does not take the address back.
func testStopped(t *testing.T, w *world) {
	var outages []time.Duration
	for range repeats(1) {
		w.settled()
		active, other := w.active()
		pid := active.guard.jetway(t)
		p := w.probe()
		p.works(t, time.Now())
		at := time.Now()
		syscall.Kill(pid, syscall.SIGSTOP)
		time.Sleep(2 * time.Second)
		if !other.has() {
			t.Errorf("%s does not have the address after %v", other.name, time.Since(at))
		}
		syscall.Kill(pid, syscall.SIGCONT)
		both := time.Duration(0)
		for end := time.Now().Add(time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			if w.owners() > 1 {
				both += 20 * time.Millisecond
			}
		}
		outages = append(outages, p.outage(at))
		t.Logf("woken: %v with two owners", both)
		if !other.has() || active.has() {
			t.Error("the one that woke took the address back")
		}
	}
	judge(t, "SIGSTOP of Jetway", outages, 800*time.Millisecond, time.Second)
}

// testHandover: a planned handover under load fails no request.
func testHandover(t *testing.T, w *world) {
	var slowest time.Duration
	for range repeats(1) {
		w.unlessPaused(t, func() (wrong []string) {
			worst, wrong := handOver(t, w)
			slowest = max(slowest, worst)
			return wrong
		})
	}
	t.Logf("slowest request of all hand-overs: %v", slowest.Round(time.Millisecond))
	if most := 1300 * time.Millisecond; harness.Long() && slowest > most {
		t.Errorf("the slowest request took %v, want at most %v", slowest, most)
	}
}

// unlessPaused calls f, which returns what went wrong. It does this again if the machine
// was meanwhile paused for so long that a guard believed its Jetway was dead: other tests
// check what happens then.
func (w *world) unlessPaused(t *testing.T, f func() (wrong []string)) {
	t.Helper()
	for range 5 {
		w.settled()
		before := w.stalls()
		wrong := f()
		if len(wrong) == 0 {
			return
		}
		if w.stalls() == before || harness.Long() {
			t.Fatal(strings.Join(wrong, "\n"))
		}
		t.Logf("once more, something has stalled: %v", wrong)
	}
	t.Fatal("something has stalled each time")
}

// handOver does one handover. It returns the time of the slowest request, and
// what went wrong.
func handOver(t *testing.T, w *world) (worst time.Duration, wrong []string) {
	active, other := w.active()
	l := w.load()
	l.More(t, int64(harness.Scale(200, 500)))
	out, err := active.command("handover")
	l.More(t, int64(harness.Scale(500, 1500)))
	done, worst, failed := end(l)
	if err != nil {
		return worst, []string{fmt.Sprintf("handover: %s\n%s", out, active.guard.tail())}
	}
	t.Logf("%s: %s; %d requests, slowest %v", active.name, strings.TrimSpace(out), done, worst.Round(time.Millisecond))
	if len(failed) > 0 {
		wrong = append(wrong, fmt.Sprintf("%d of %d requests failed, first: %v", len(failed), done, failed[0]))
	}
	if !other.has() {
		wrong = append(wrong, other.name+" does not have the address")
	}
	if out, err := exec.Command("ip", "netns", "exec", w.prefix+active.ns, "nft", "list", "tables").CombinedOutput(); err != nil || strings.Contains(string(out), "jetway") {
		wrong = append(wrong, fmt.Sprintf("a rule is left: %s", out))
	}
	harness.EventuallyNil(t, "it is fit again", func() error {
		out, err := active.command("health")
		if err != nil {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	return worst, wrong
}

// stalls returns how often a guard got no response in time and believed that its Jetway
// was dead, or a client may have stalled.
func (w *world) stalls() (n int) {
	n = w.lateClients
	for _, h := range w.hosts {
		for _, p := range h.guards {
			for line := range strings.Lines(p.text()) {
				if strings.Contains(line, "not ready to hold the virtual address") && (strings.Contains(line, "deadline") || strings.Contains(line, "timeout")) {
					n++
				}
			}
		}
	}
	return n
}

// load starts clients that reuse their connections as long as possible.
func (w *world) load() *harness.Load {
	const pause = 5 * time.Millisecond
	return harness.StartLoadOf(w.t, 8, pause, func(ctx context.Context, l *harness.Load, i int) error {
		c := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: i%4 == 0,
			DialContext: func(context.Context, string, string) (net.Conn, error) {
				return w.dialIn("cl", w.virtual(), 5*time.Second)
			}}}
		defer c.CloseIdleConnections()
		for ; ctx.Err() == nil; time.Sleep(pause) {
			req, _ := http.NewRequest("GET", "http://"+w.virtual()+"/", nil)
			if req.Host = "as.example.com"; i == 1 {
				req.URL.Path = "/slow"
			}
			start := time.Now()
			if status, text := harness.Exchange(c, req); status != 200 {
				return fmt.Errorf("status %d: %s", status, text)
			} else if i == 1 {
				l.Record(0) // the time is that of the member
			} else {
				l.Record(time.Since(start))
			}
		}
		return nil
	})
}

// end stops a load. done includes the requests that failed.
func end(l *harness.Load) (done int, slowest time.Duration, failed []error) {
	l.Stop()
	return int(l.Done.Load() + l.Failed.Load()), l.Slowest(), l.Failures()
}
