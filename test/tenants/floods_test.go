package tenants

import (
	"cmp"
	"context"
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

	"jetway/test/harness"
)

// floodScene is what one tenant does beside quiet ones, at a Jetway with its defaults.
type floodScene struct {
	name        string
	workers     int    // of each of two members
	keys        string // of the service
	identify    string // rules beside the one for paths
	page        string // that the tenant asks for
	connections int    // each sends the next request after a response
	rate        int    // or so many requests a second
	invented    int    // it uses names of no tenant, from so many addresses
	session     bool   // all its requests have the same session
	http2       bool
	cold        bool // it runs when Jetway starts
	upgrade     bool // jetway upgrade runs in its middle
	harmless    bool // there is room for all of it
	slow        bool // the others must wait until Jetway knows the size
	light       bool // the others ask for four pages of 50 ms a second
}

func floodScenes() []floodScene {
	return []floodScene{
		{name: "batch", workers: 200, page: "1000ms", rate: 100, harmless: true},
		{name: "long polls", workers: 20, page: "poll10s", connections: 500, harmless: true},
		{name: "500 connections", workers: 20, page: "200ms", connections: 500},
		{name: "HTTP2", workers: 20, page: "200ms", connections: 500, http2: true},
		{name: "200 addresses", workers: 20, page: "200ms", connections: 600, invented: 200},
		{name: "one address", workers: 8, page: "200ms", connections: 300, invented: 1},
		{name: "cold", workers: 20, page: "200ms", connections: 500, cold: true},
		{name: "upgrade", workers: 20, page: "200ms", connections: 500, upgrade: true},
		{name: "session", workers: 20, page: "200ms", connections: 300, session: true},
		{name: "slow page", workers: 12, page: "5000ms", rate: 6, slow: true},
		{name: "slow page with a size", workers: 12, page: "5000ms", rate: 6, keys: "member_capacity: 12"},
	}
}

// floodRun is a scene that is played.
type floodRun struct {
	floodScene
	addr    string
	stop    context.Context
	cancel  func()
	running sync.WaitGroup

	mu           sync.Mutex // guards all below
	quiet, flood []timedRequest
}

type timedRequest struct {
	sent   time.Time
	took   time.Duration
	status int // 0: no response
}

// user sends requests from one address, and keeps its cookie if it has a session.
type user struct {
	*http.Client
	cookie, token string
}

func (r *floodRun) newUser(t *testing.T, address int, http2 bool) *user {
	transport := &http.Transport{MaxIdleConnsPerHost: 1000, Protocols: new(http.Protocols),
		DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(address))}}).DialContext}
	transport.Protocols.SetHTTP1(!http2)
	transport.Protocols.SetUnencryptedHTTP2(http2)
	t.Cleanup(transport.CloseIdleConnections)
	return &user{Client: &http.Client{Transport: transport}}
}

// get sends a request, and adds it to a list unless the scene has ended meanwhile.
func (r *floodRun) get(u *user, tenant, page string, list *[]timedRequest) (res *http.Response) {
	request, _ := http.NewRequestWithContext(r.stop, "GET", "http://"+r.addr+"/t/"+tenant+"/"+page, nil)
	if request.Host = "app.test"; u.cookie != "" {
		request.Header.Set("Cookie", u.cookie)
	}
	if u.token != "" {
		request.Header.Set("Authorization", "Bearer "+u.token)
	}
	timed := timedRequest{sent: time.Now()}
	res, err := u.Do(request)
	if err == nil {
		io.Copy(io.Discard, res.Body)
		res.Body.Close()
		timed.status = res.StatusCode
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if timed.took = time.Since(timed.sent); r.stop.Err() == nil {
		*list = append(*list, timed)
	}
	return res
}

// login gives a user a session.
func (r *floodRun) login(u *user, tenant string) {
	if res := r.get(u, tenant, "1ms", new([]timedRequest)); res != nil {
		u.cookie, _, _ = strings.Cut(res.Header.Get("Set-Cookie"), ";")
	}
}

// atRate calls send so often a second, at random times.
func (r *floodRun) atRate(rate int, send func()) {
	r.running.Go(func() {
		for next := time.Now(); r.stop.Err() == nil; time.Sleep(time.Until(next)) {
			next = next.Add(time.Duration(rand.ExpFloat64() / float64(rate) * 1e9))
			r.running.Go(send)
		}
	})
}

// startQuiet starts 40 tenants. Their requests take 200 ms on average, and 1 % of them over 0.9 s.
func (r *floodRun) startQuiet(t *testing.T) {
	var users [40]*user
	for i := range users {
		if users[i] = r.newUser(t, 250, false); r.session {
			r.login(users[i], fmt.Sprint("t", i+1))
		}
	}
	rate, draw := min(3*r.workers, 60), evenTimes()
	if r.light {
		rate, draw = 4, func() float64 { return 0.25 }
	}
	r.atRate(rate, func() {
		i := rand.IntN(len(users))
		r.get(users[i], fmt.Sprint("t", i+1), fmt.Sprintf("%dms", 1+int(200*draw())), &r.quiet)
	})
}

func (r *floodRun) startFlood(t *testing.T) {
	users := make([]*user, max(r.invented, 1))
	for i := range users {
		if users[i] = r.newUser(t, 1+i, r.http2); r.session {
			r.login(users[i], "t100")
		}
	}
	send := func(u *user) (ok bool) {
		tenant := "t100"
		if r.invented > 0 {
			tenant = fmt.Sprint("nobody", rand.Int())
		}
		res := r.get(u, tenant, r.page, &r.flood)
		return res != nil && res.StatusCode == 200
	}
	if r.rate > 0 {
		r.atRate(r.rate, func() { send(users[0]) })
	}
	for i := range r.connections {
		r.running.Go(func() {
			for r.stop.Err() == nil {
				if !send(users[i%len(users)]) {
					time.Sleep(100 * time.Millisecond)
				}
			}
		})
	}
}

// startScene starts Jetway and the quiet tenants; in a cold scene also the flood.
func startScene(t *testing.T, s floodScene, members []int, opts ...harness.Option) (*floodRun, *harness.Jetway) {
	var tenants, list strings.Builder
	for i := range 100 {
		fmt.Fprintf(&tenants, "t%d,%d\n", i+1, i+1)
	}
	for i, port := range members {
		fmt.Fprintf(&list, "    - {id: m%d, domain: d, host: 127.0.0.1, http: %d}\n", i+1, port)
	}
	r := &floodRun{floodScene: s, addr: harness.Loopback(harness.FreePort(t))}
	r.stop, r.cancel = context.WithCancel(t.Context())
	config := fmt.Sprintf(`loadbalancer:
  listeners: [{name: http, address: "%s", http2: always}]
  admin: {address: "127.0.0.1:%d"}
membership:
  static:
%stenants:
  identify: [{path: "**/t/{tenant}/"}, %s]
  directory: {file: tenants.csv}
services:
  app:
    hosts: [app.test]
    %s
    domains: {d: {}}
`, r.addr, harness.FreePort(t), list.String(), s.identify, s.keys)
	if harness.Binary(t); s.cold {
		r.startQuiet(t)
		r.startFlood(t)
	}
	jetway := harness.Start(t, config, append(opts, harness.WithFile("tenants.csv", tenants.String()))...)
	if !s.cold {
		r.startQuiet(t)
	}
	t.Cleanup(func() {
		r.cancel()
		r.running.Wait()
	})
	return r, jetway
}

// since returns the sorted times of the requests that were sent from then on, and how many of them have failed.
func (r *floodRun) since(from time.Time, list *[]timedRequest) (times []time.Duration, failed int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, q := range *list {
		if q.sent.After(from) {
			if times = append(times, q.took); q.status != 200 {
				failed++
			}
		}
	}
	slices.Sort(times)
	return times, failed
}

func percentile(sorted []time.Duration, percent int) float64 {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[(len(sorted)-1)*percent/100].Seconds()
}

// TestFloodsByCounts is a short form of three scenes, which counts requests and measures no time.
func TestFloodsByCounts(t *testing.T) {
	harness.Thorough(t)
	for _, s := range []floodScene{
		{name: "batch", workers: 1000, page: "300ms", rate: 100, harmless: true},
		{name: "invented names", workers: 8, page: "100ms", connections: 200, invented: 50},
		{name: "cold", workers: 8, page: "100ms", connections: 200, cold: true},
	} {
		t.Run(s.name, func(t *testing.T) {
			harness.Parallel(t)
			a, b := startSleepers(t, s.workers), startSleepers(t, s.workers)
			r, _ := startScene(t, s, []int{a.port, b.port})
			began := time.Now()
			if !s.cold {
				r.startFlood(t)
			}
			harness.Eventually(t, "most of a flood waits in Jetway, not in the members", func() bool {
				quiet, _ := r.since(began, &r.quiet)
				flood, _ := r.since(began, &r.flood)
				return len(quiet) >= 30 && len(flood) >= 200 && (s.harmless || a.has.Load()+b.has.Load() < int64(s.connections/2))
			})
			if _, failed := r.since(began, &r.quiet); failed > 0 {
				t.Errorf("%d requests of quiet tenants have failed", failed)
			}
			if _, failed := r.since(began, &r.flood); s.harmless && failed > 0 {
				t.Errorf("%d requests of the batch have failed", failed)
			}
		})
	}
}

// TestFloods plays each scene for 30 s against each kind of member, and prints a table.
func TestFloods(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs a quiet machine, with JETWAY_LONG=1")
	}
	for name, start := range map[string]servers{"test members": testMembers, "Tomcat": tomcats, "PHP-FPM": phpPools} {
		t.Run(name, func(t *testing.T) {
			for _, s := range floodScenes() {
				if strings.HasPrefix(s.page, "poll") && name != "test members" {
					continue
				}
				t.Run(s.name, func(t *testing.T) {
					t.Parallel()
					playFlood(t, s, start(t, 2, s.workers))
				})
			}
		})
	}
}

func playFlood(t *testing.T, s floodScene, members []int) {
	const usual = 0.92 // p99 of the quiet tenants
	r, jetway := startScene(t, s, members)
	if !s.cold {
		time.Sleep(5 * time.Second)
		r.startFlood(t)
	}
	began := time.Now()
	if time.Sleep(12 * time.Second); s.upgrade {
		if out, err := jetway.Upgrade(t); err != nil {
			t.Fatal(err, out)
		}
	}
	time.Sleep(time.Until(began.Add(30 * time.Second)))
	settled := 3 * time.Second
	if s.slow {
		settled = 15 * time.Second
	}
	whole, failed := r.since(began, &r.quiet)
	later, _ := r.since(began.Add(settled), &r.quiet)
	flood, refused := r.since(began, &r.flood)
	t.Logf("| %s | quiet: %d, %d failed, p99 %.2f s, from %v on p50 %.2f s, p99 %.2f s | flood: %d served, %d refused, p50 %.2f s | size %s |", t.Name(),
		len(whole), failed, percentile(whole, 99), settled, percentile(later, 50), percentile(later, 99), len(flood)-refused, refused, percentile(flood, 50),
		cmp.Or(jetway.Metric(`jetway_member_capacity{domain="d",member="m1"}`), "not known"))
	switch {
	case failed > 0 || len(later) == 0:
		t.Error("requests of quiet tenants fail")
	case s.harmless && refused > 0:
		t.Error("a harmless tenant is refused")
	case s.slow && percentile(later, 100) > 10, !s.slow && percentile(later, 99) > 1.5*usual:
		t.Error("the quiet tenants are not protected")
	}
}
