package operate

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"jetway/test/harness"
)

const (
	largeDomains, largeMembers, largeTenants = 40, 200, 5000 // members of each domain

	pollBytesMax     = 100 << 10
	pollTimeMax      = 50 * time.Millisecond
	pageCPUMax       = 0.10 // of a core, without painting: this browser has no graphics card
	requestCPUGrowth = 0.02 // with largePages open
	largePages       = 10
	largeToken       = "0123456789abcdef-large"
)

// large is a Jetway with thousands of members, and clients of all tenants.
type large struct {
	*harness.Jetway
	t    *testing.T
	http string
}

func startLarge(t *testing.T) *large {
	t.Helper()
	l, err := net.Listen("tcp", "0.0.0.0:0") // the members are all addresses of 127.0.0.0/8
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go fasthttp.Serve(l, func(c *fasthttp.RequestCtx) { c.WriteString("ok") })
	port, admin := harness.FreePort(t), harness.FreePort(t)
	var conf, tenants strings.Builder
	fmt.Fprintf(&conf, `loadbalancer:
  listeners: [{name: http, address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d", token_file: tokens, pprof: true}
tenants: {identify: [{path: "/t/{tenant}/"}], directory: {file: tenants.csv}}
services:
  defaults: {health: {type: none}}
  shop:
    hosts: [shop.test]
    domains:
`, port, admin)
	for d := range largeDomains {
		each := largeTenants / largeDomains
		fmt.Fprintf(&conf, "      shop%d: {tenant_range: %d-%d}\n", d, d*each+1, (d+1)*each)
	}
	conf.WriteString("membership:\n  static:\n")
	for d := range largeDomains {
		for m := range largeMembers {
			fmt.Fprintf(&conf, "    - {id: w%d-%d, domain: shop%d, host: 127.1.%d.%d, http: %d}\n", d, m, d, d, m+1, l.Addr().(*net.TCPAddr).Port)
		}
	}
	for i := range largeTenants {
		fmt.Fprintf(&tenants, "tenant%d.example,%d\n", i+1, i+1)
	}
	j := harness.Start(t, conf.String(), harness.WithFile("tenants.csv", tenants.String()), harness.WithFile("tokens", "page "+largeToken+" read\n"))
	return &large{j, t, harness.Loopback(port)}
}

// load sends requests of all tenants until stop is called, which returns their number.
func (l *large) load(connections int) (stop func() int) {
	ctx, cancel := context.WithCancel(l.t.Context())
	counts := make([]int, connections)
	var running sync.WaitGroup
	for i := range connections {
		running.Go(func() {
			c := fasthttp.HostClient{Addr: l.http}
			req, res := fasthttp.AcquireRequest(), fasthttp.AcquireResponse()
			for ; ctx.Err() == nil; counts[i]++ {
				req.SetRequestURI(fmt.Sprintf("http://shop.test/t/tenant%d.example/", (counts[i]*connections+i)*1009%largeTenants+1))
				if err := c.Do(req, res); err != nil || res.StatusCode() != 200 {
					l.t.Errorf("a request of a client: %v %s", err, res)
					return
				}
			}
		})
	}
	return func() (all int) {
		cancel()
		running.Wait()
		for _, n := range counts {
			all += n
		}
		return all
	}
}

// get requests a part of the page, compressed as for a browser. It returns the size.
func (l *large) get(path string) int {
	req, err := http.NewRequest(http.MethodGet, "http://"+l.Admin+"/api/v1/"+path, nil)
	if err != nil {
		l.t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+largeToken)
	req.Header.Set("Accept-Encoding", "gzip")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		l.t.Errorf("%s: %v", path, err)
		return 0
	}
	defer res.Body.Close()
	n, err := io.Copy(io.Discard, res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		l.t.Errorf("%s: %v %v", path, res.Status, err)
	}
	return int(n)
}

// openPages requests what open pages request, see source.js, until stop is called.
func (l *large) openPages(n int) (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() {
			time.Sleep(pageEvery * time.Duration(i) / time.Duration(n)) // people do not open them at the same moment
			tick := time.NewTicker(pageEvery)
			defer tick.Stop()
			for ctx.Err() == nil {
				l.get("dashboard")
				select {
				case <-tick.C:
				case <-ctx.Done():
				}
			}
		})
	}
	return func() { cancel(); running.Wait() }
}

// pageEvery is EVERY_LARGE of source.js.
const pageEvery = 2 * time.Second

// cpu returns the CPU time of a process.
func cpu(t *testing.T, pid int) time.Duration {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	var user, system int64
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
	fmt.Sscan(fields[11], &user)
	fmt.Sscan(fields[12], &system)
	return time.Duration(user+system) * 10 * time.Millisecond
}

// TestLargeInstallation: with 8,000 members and 5,000 tenants, the page costs
// Jetway and the browser little.
func TestLargeInstallation(t *testing.T) {
	if !harness.Long() {
		t.Skip("JETWAY_LONG=1 measures an installation with 8,000 members")
	}
	l := startLarge(t)
	stop := l.load(2)
	time.Sleep(5 * time.Second) // all tenants and members have had requests
	stop()

	var times []time.Duration
	bytes := 0
	for range 20 {
		start := time.Now()
		bytes = max(bytes, l.get("dashboard"))
		times = append(times, time.Since(start))
		time.Sleep(300 * time.Millisecond)
	}
	slices.Sort(times)
	t.Logf("one poll: at most %d KB, median %v, worst %v", bytes>>10, times[10], times[19])
	if bytes > pollBytesMax || times[10] > pollTimeMax {
		t.Errorf("one poll is too large or too slow; want at most %d KB and %v", pollBytesMax>>10, pollTimeMax)
	}
}

// TestPageCPU: the page takes little of a core with 8,000 members.
func TestPageCPU(t *testing.T) {
	if !harness.Long() {
		t.Skip("JETWAY_LONG=1 measures an installation with 8,000 members")
	}
	l := startLarge(t)
	defer l.load(1)()
	s := &scene{browser: startBrowser(t)}
	s.size(1440, 900)
	s.open("http://" + l.Admin + "/")
	s.shows("h1", "^Everything is all right$")
	s.eval(`document.querySelector('#token').value = "` + largeToken + `"`)
	s.eval(`document.querySelector('#token-form').requestSubmit()`)
	s.shows("header", `page\s+Log out`)
	time.Sleep(5 * time.Second)
	start, before := time.Now(), s.metrics()
	time.Sleep(15 * time.Second)
	now := s.metrics()
	part := func(name string) float64 { return (now[name] - before[name]) / time.Since(start).Seconds() }
	share := part("ScriptDuration") + part("RecalcStyleDuration") + part("LayoutDuration")
	s.screenshot("large")
	t.Logf("the page takes %.1f %% of a core, and %.1f %% with painting", share*100, part("TaskDuration")*100)
	if share > pageCPUMax {
		t.Errorf("want at most %v %%", pageCPUMax*100)
	}
	s.clean()
}

// TestPageMemory: the memory of a page does not grow. It runs 20 times as fast as
// usual.
func TestPageMemory(t *testing.T) {
	if !harness.Long() {
		t.Skip("JETWAY_LONG=1 keeps a page open for a long time")
	}
	s := &scene{browser: startBrowser(t)}
	s.call("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": "{const slow = setTimeout; setTimeout = (f, ms, ...rest) => slow(f, ms / 20, ...rest)}"}, nil)
	s.size(1440, 900)
	s.begin()
	// polls returns how often the page has requested the state.
	s.eval("window.polls = 0; {const real = fetch; window.fetch = (url, ...rest) => { polls += url === 'api/v1/dashboard'; return real(url, ...rest); }}")
	var first map[string]float64
	for minute := range pageMemoryMinutes {
		for range 6 { // some events
			s.run(0, "drain", "worker2")
			time.Sleep(5 * time.Second)
			s.run(0, "undrain", "worker2")
			time.Sleep(5 * time.Second)
		}
		now := s.memory()
		t.Logf("after %s polls: %.1f MB, %.0f nodes, %.0f listeners", s.eval("polls"), now["JSHeapUsedSize"]/1e6, now["Nodes"], now["JSEventListeners"])
		if minute == pageMemoryMinutes/3 {
			first = now
		}
		if first != nil && (now["JSHeapUsedSize"] > first["JSHeapUsedSize"]+1e6 || now["Nodes"] > first["Nodes"]*1.3) {
			t.Errorf("the page grows; it had %.1f MB and %.0f nodes", first["JSHeapUsedSize"]/1e6, first["Nodes"])
		}
	}
	s.clean()
}

// memory returns the smallest of some measurements, because the page may be at work.
func (s *scene) memory() (least map[string]float64) {
	for range 5 {
		s.call("HeapProfiler.collectGarbage", nil, nil)
		if now := s.metrics(); least == nil || now["Nodes"] < least["Nodes"] {
			least = now
		}
		time.Sleep(100 * time.Millisecond)
	}
	return least
}

// pageMemoryMinutes is how long TestPageMemory runs. The lists of the page, such as
// the history, are full after five minutes.
const pageMemoryMinutes = 15

// TestOpenPages: the CPU time of Jetway for a request hardly grows with open
// pages.
func TestOpenPages(t *testing.T) {
	if !harness.Long() {
		t.Skip("JETWAY_LONG=1 measures an installation with 8,000 members")
	}
	l := startLarge(t)
	measure := func(pages int) float64 {
		defer l.openPages(pages)()
		stop, start := l.load(8), cpu(t, l.PID())
		time.Sleep(4 * time.Second)
		n := stop()
		return float64(cpu(t, l.PID())-start) / float64(n)
	}
	measure(0)
	// The speed of a machine changes by more than the limit. So this compares neighbours, and more of them in doubt.
	var all []float64
	growth := 0.0
	for len(all) < 5 || growth > requestCPUGrowth && len(all) < 25 {
		without := measure(0)
		all = append(all, measure(largePages)/without-1)
		slices.Sort(all)
		growth = all[len(all)/2]
	}
	t.Logf("CPU time per request with %d pages: %+.1f %%, the median of %.3f", largePages, growth*100, all)
	if growth > requestCPUGrowth {
		t.Errorf("the CPU time per request grows by more than %v", requestCPUGrowth)
	}
}
