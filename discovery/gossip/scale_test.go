//go:build unix

package gossip

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"
	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/announce"
	"jetway/discovery/discoverytest"
	"jetway/internal/loop"
	"jetway/test/harness"
)

// TestManyMembers runs real memberlists with real Serfs in one process: all
// join at once, a tenth is replaced, and a Router sees each list. The long form
// has 500, as many as the target for a pool on one such machine.
func TestManyMembers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	// 500 nodes each have a tenth of what a core does for all: at the library's
	// pace they would miss each other's probes, and spread nothing but suspicion.
	members, slower := 12, time.Duration(1)
	if harness.Long() {
		members, slower = 500, 10
	}
	n := &network{nodes: map[string]*wire{}, slower: slower}
	router := discoverytest.Router(t)
	lb, err := New(Config{Bind: "127.0.0.1:0"}, Identity{Node: "lb1"}, nil, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	seed := n.attach(lb.serf)
	churn := members / 10
	agents := make([]*Agent, members+churn)
	for i := range agents {
		name := fmt.Sprintf("m%d", i)
		a, err := NewAgent(AgentConfig{Gossip: Config{Bind: "127.0.0.1:0", Join: []string{seed}}, Node: name,
			Announcement: Announcement{Member: balancer.Member{Domain: fmt.Sprintf("d%d", i%10), HTTP: uint16(1000 + i)}}}, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		n.attach(a.serf)
		agents[i] = a
	}
	m := discovery.NewMembership(router, discovery.DNSConfig{}, zerolog.Nop())
	m.Configure(discovery.DNSConfig{}, []discovery.Source{lb})
	inBackground(t, "lb1", m.Run)
	if _, err := lb.Addr(t.Context()); err != nil {
		t.Fatal(err)
	}
	// count returns how many of the members from..to-1 are known, how many
	// others are, and how many gossip takes for dead.
	count := func(from, to int) (alive, others, suspect int) {
		for _, u := range router.Table().Upstreams() {
			m := u.Member()
			switch i, err := strconv.Atoi(strings.TrimPrefix(m.ID, "m")); {
			case m.Suspect:
				suspect++
			case err == nil && i >= from && i < to:
				alive++
			default:
				others++
			}
		}
		return alive, others, suspect
	}
	cpu, start := discoverytest.CPUTime(), time.Now()
	stops := make([]func() time.Duration, len(agents))
	for i := range members {
		stops[i] = inBackground(t, agents[i].serf.name, agents[i].Run)
	}
	falsely := 0
	reach := func(what string, from, to int) {
		t.Helper()
		took := harness.EventuallyNil(t, what, func() error {
			alive, others, suspect := count(from, to)
			falsely = max(falsely, suspect)
			if alive != to-from || others > 0 {
				return fmt.Errorf("%d members, %d that should not be there and %d suspect, want %d; %+v", alive, others, suspect, to-from, lb.Status())
			}
			return nil
		})
		t.Logf("%s: all known after %v; %d tables, %v of CPU since the start, %d goroutines", what, took.Round(10*time.Millisecond), router.Table().Generation(), (discoverytest.CPUTime() - cpu).Round(10*time.Millisecond), runtime.NumGoroutine())
	}
	reach(fmt.Sprintf("%d members join at once", members), 0, members)
	for i := range churn {
		go stops[i]()
		stops[members+i] = inBackground(t, agents[members+i].serf.name, agents[members+i].Run)
	}
	reach("a tenth is replaced", churn, members+churn)
	if harness.Long() { // only measures
		const rest = 20 * time.Second
		at, before, used := time.Now(), router.Table().Generation(), discoverytest.CPUTime()
		for time.Since(at) < rest {
			_, _, suspect := count(churn, members+churn)
			falsely = max(falsely, suspect)
			time.Sleep(50 * time.Millisecond)
		}
		t.Logf("at rest for %v: %d tables, %.0f %% of a CPU for all %d nodes; %d at most taken for dead; %d packets dropped, %v", rest,
			router.Table().Generation()-before, 100*float64(discoverytest.CPUTime()-used)/float64(time.Since(at)), members+1, falsely, n.dropped.Load(), time.Since(start).Round(time.Second))
	}
	lb.serf.keepsNode.Store(true) // a leave takes a second, and agents have already left
	var all sync.WaitGroup
	for i, stop := range stops {
		if stop != nil {
			agents[i].serf.keepsNode.Store(true)
			all.Go(func() { stop() })
		}
	}
	all.Wait()
}

// TestManyEvents feeds the events of 2,000 members to the very parts that run:
// debounce, roster, Set, Router. However many come, few tables are built.
func TestManyEvents(t *testing.T) {
	harness.Thorough(t)
	const members = 2000
	length := 15 * time.Second // alone: what it costs is to be told
	if !harness.Long() {
		length = time.Second
		t.Parallel()
	}
	var mu sync.Mutex // guards nodes
	nodes := make([]serf.Member, members)
	for i := range nodes {
		nodes[i] = pooled(fmt.Sprintf("n%d 10.0.%d.%d alive domain=d%d sub_domain=worker http=9763 https=9443 port.mapping.8280=9763", i, i/250, 1+i%250, i%10))
	}
	router := discoverytest.Router(t)
	_, publish := startMembership(t, router, zerolog.Nop())
	r := newMemberBuilder("lb1", announce.Policy{Installation: "default"}, zerolog.Nop())
	changed := make(chan struct{}, 1)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		loop.Debounce(ctx, changed, publishQuiet, publishDelayMax, func() {
			mu.Lock()
			pool := append([]serf.Member(nil), nodes...)
			mu.Unlock()
			publish(r.build(pool, time.Now(), true))
		})
	}()
	mark := func() { loop.Signal(changed) }
	run := func(rate int) {
		before, used, events := router.Table().Generation(), discoverytest.CPUTime(), 0
		start := time.Now()
		for pace := time.NewTicker(10 * time.Millisecond); time.Since(start) < length; <-pace.C {
			for want := int(time.Since(start).Seconds() * float64(rate)); events < want; events++ {
				mu.Lock()
				n := &nodes[rand.IntN(members)]
				switch {
				case n.Status == serf.StatusLeft:
					n.Status = serf.StatusAlive
				default:
					n.Status = serf.StatusLeft
				}
				mu.Unlock()
				mark()
			}
		}
		took := time.Since(start)
		tables := router.Table().Generation() - before
		t.Logf("%d members, %d events/s for %v: %d tables (%.1f/s), %.1f %% of a CPU", members, rate, took.Round(time.Second), tables,
			float64(tables)/took.Seconds(), 100*float64(discoverytest.CPUTime()-used)/float64(took))
		if most := 2 + uint64(took/publishQuiet); tables > most {
			t.Errorf("%d tables for %d events, at most %d", tables, events, most)
		}
	}
	mark()
	harness.Eventually(t, "all members are known", func() bool { return len(router.Table().Upstreams()) == members })
	for _, rate := range []int{1, 10, 100, 1000} {
		run(rate)
	}
	mu.Lock()
	alive := 0
	for _, n := range nodes {
		if n.Status == serf.StatusAlive {
			alive++
		}
	}
	mu.Unlock()
	mark()
	harness.EventuallyNil(t, "only those that stayed are known", func() error {
		if n := len(router.Table().Upstreams()); n != alive {
			return fmt.Errorf("%d members, want %d", n, alive)
		}
		return nil
	})
	stop()
	<-done
}
