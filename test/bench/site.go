//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"runtime/debug"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// The protocols of a site. Those with TLS have their names of ALPN.
const (
	plainHTTP   = "plain"
	secureHTTP1 = "http/1.1"
	secureHTTP2 = "h2"
)

// The load of a web site.
const (
	siteTenants        = 1000
	pageMin, pageMax   = 5 << 10, 20 << 10
	delayMin, delayMax = 20 * time.Millisecond, 200 * time.Millisecond
	// streamsMax is below the limit of every proxy.
	streamsMax = 64
)

// What a site asks its members for.
const (
	askUsual = iota // what the protocol's load has
	askQuick        // the same without a delay
	askHold         // no response
)

// siteTask is the task of a site process.
type siteTask struct {
	Protocol string
	Conns    int           // to each proxy
	Rate     float64       // requests per second to all proxies together; 0: the next request follows each response
	Turn     time.Duration // how long one proxy has the whole rate; 0: all share it
	Memory   string        // ofIdle or ofWaiting: measure that and no CPU time
	Spin     bool          // never sleep, so that the proxies need not wake this core
	Warm     time.Duration
	Measure  time.Duration
	Patience time.Duration // how long a response may be missing
	Cores    []int         // of the site and the proxies
	Proxies  []entrant
}

// entrant is a proxy that a site measures.
type entrant struct {
	Addr netip.AddrPort
	PID  int
}

// score is what a site has measured of one proxy. With Failed, the rest means nothing.
type score struct {
	Requests int64
	Skipped  int64   // requests that found no free connection
	CPU      float64 // microseconds per request
	Latency  float64 // microseconds that were not spent at the member, see calmMedian; only in turns
	Memory   float64 // KB for each connection or request
	Failed   string
}

// siteResult is the result of a site process.
type siteResult struct {
	Scores []score // in the order of the task
	Busy   float64 // CPU time of all proxies, in percent of one core
	Others float64 // the same of other programs and virtual machines
}

// contender is the state of an entrant.
type contender struct {
	entrant
	score
	browsers []*browser
	free     []*browser // with HTTP/1.1: those without a request
	open     int        // requests in flight
	random   *rand.Rand // the same sequence for all proxies
	next     time.Duration
	waits    map[time.Duration][]float64 // added latencies, by the number of the turn
}

// site is the clients and the members of several proxies. They share one event
// loop, so the load needs one core, and its parts never wait for each other's time slice.
type site struct {
	siteTask
	members    *members
	contenders []*contender
	browsers   map[int32]*browser // by descriptor
	base       time.Time
	measuring  bool
	flooded    *contender // gets a new request for each response

	fields     []hpack.HeaderField
	fieldsText string
	body       []byte // each body is the beginning of it

	// All browsers use these, one at a time.
	raw, clear, path []byte
	out, block       bytes.Buffer
	frame            bytes.Reader
	framer           *http2.Framer // reads frame, and writes to out
}

// runSite serves as members until it gets its task. It reports their ports, then
// that it has connected, and then its result.
func runSite(orders *json.Decoder) error {
	var spec memberSpec
	if err := orders.Decode(&spec); err != nil {
		return fmt.Errorf("cannot read orders: %w", err)
	}
	m, err := newMembers(spec)
	if err != nil {
		return err
	}
	debug.SetGCPercent(800) // a collection stops the loop
	s := &site{members: m, browsers: map[int32]*browser{}, base: time.Now(), body: pattern(pageMax),
		raw: make([]byte, 64<<10), clear: make([]byte, 256<<10)}
	s.framer = http2.NewFramer(&s.out, &s.frame)
	s.framer.SetReuseFrames()
	tasks := make(chan siteTask, 1)
	go func() {
		for task := (siteTask{}); orders.Decode(&task) == nil; task = (siteTask{}) {
			tasks <- task
		}
		os.Exit(0) // the process that started this one has ended
	}()
	for len(tasks) == 0 {
		s.step(s.now() + 10*time.Millisecond)
	}
	s.siteTask = <-tasks
	if s.Protocol != plainHTTP {
		s.fields = browserFields()
		s.fieldsText = fieldsText(s.fields)
	}
	for _, e := range s.Proxies {
		s.contenders = append(s.contenders, &contender{entrant: e, waits: map[time.Duration][]float64{}, random: rand.New(rand.NewPCG(1, 2))})
	}
	s.connect(s.Conns)
	report := json.NewEncoder(os.Stdout)
	if err := report.Encode(true); err != nil {
		return err
	}
	var r siteResult
	if s.Memory != "" {
		s.measureMemory()
	} else {
		r = s.measureTime()
	}
	for _, c := range s.contenders {
		r.Scores = append(r.Scores, c.score)
	}
	return report.Encode(r)
}

func (s *site) now() time.Duration { return time.Since(s.base) }

// step handles the next events. It waits for them at most until the given time.
func (s *site) step(until time.Duration) {
	wait := min(s.members.sendDelayed(), until-s.now())
	if s.Spin {
		wait = 0
	}
	events, err := s.members.poll.wait(int64(wait))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	for _, e := range events {
		if b := s.browsers[e.Fd]; b != nil {
			s.check(b.to, b.receive())
		} else {
			s.members.handle(e)
		}
	}
}

// check takes a proxy out of the run if there is an error.
func (s *site) check(c *contender, err error) {
	if err == nil || c.Failed != "" {
		return
	}
	c.Failed, c.open = err.Error(), 0
	for _, b := range c.browsers {
		syscall.EpollCtl(s.members.poll.fd, syscall.EPOLL_CTL_DEL, b.socket.fd, nil)
	}
}

// await runs the loop until a proxy has nothing missing. If that takes too long, the proxy has failed.
func (s *site) await(c *contender, missing func() int) {
	for end := s.now() + s.Patience; c.Failed == "" && missing() > 0; s.step(s.now() + time.Millisecond) {
		if s.now() > end {
			s.check(c, fmt.Errorf("%d requests did not get through within %v", missing(), s.Patience))
		}
	}
}

// connect opens connections until each proxy has n. Each makes one request.
func (s *site) connect(n int) {
	for i := range n {
		for _, c := range s.contenders {
			if i < len(c.browsers) || c.Failed != "" {
				continue
			}
			b := &browser{site: s, to: c, host: benchHost}
			if s.Protocol != plainHTTP {
				b.host = fmt.Sprintf("tenant%d.%s", i*7%siteTenants, benchHost)
			}
			if s.check(c, b.connect()); c.Failed != "" {
				continue
			}
			c.browsers, s.browsers[int32(b.socket.fd)] = append(c.browsers, b), b
			s.check(c, s.members.poll.add(b.socket.fd, readable))
			s.ask(b, 1, askQuick)
			if i%8 == 7 || i == n-1 {
				s.await(c, func() int { return c.open })
			}
		}
	}
}

// ask sends n requests on a connection, with one write.
func (s *site) ask(b *browser, n, what int) {
	random := b.to.random
	for range n {
		f := fetch{size: 100}
		path := append(strconv.AppendInt(append(s.path[:0], "/api/orders/"...), random.Int64N(1e6), 10), '/')
		switch {
		case what == askHold:
			path = append(path, "hold"...)
		case s.Protocol == plainHTTP:
			path = append(path, "b100"...)
		default:
			if f.size = pageMin + random.IntN(pageMax-pageMin+1); what == askUsual {
				f.delay = (delayMin + time.Duration(random.Int64N(int64(delayMax-delayMin)))).Truncate(time.Microsecond)
			}
			path = strconv.AppendInt(append(path, 'd'), int64(f.size), 10)
			path = strconv.AppendInt(append(path, '-'), f.delay.Microseconds(), 10)
		}
		s.path = path
		b.add(path, f)
	}
	s.check(b.to, b.flush())
}

// answered records a correct response.
func (s *site) answered(b *browser, f fetch) {
	c := b.to
	c.open--
	if s.measuring {
		c.Requests++
		if now := s.now(); s.Rate > 0 && s.isAlone(f.began, now) {
			c.waits[now/s.Turn] = append(c.waits[now/s.Turn], float64(now-f.began-f.delay)/1e3)
		}
	}
	if c == s.flooded {
		s.ask(b, 1, askUsual)
	} else if b.h2 == nil {
		c.free = append(c.free, b)
	}
}
