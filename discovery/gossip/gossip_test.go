package gossip

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/announce"
	"jetway/discovery/discoverytest"
	"jetway/test/harness"
)

// watcher is a Gossip under test and what it has published.
type watcher struct {
	*Gossip
	t          testing.TB
	addr       string
	membership *discovery.Membership
	publish    func(discovery.Found) // to membership

	mu       sync.Mutex // guards what follows
	lists    []string   // all different ones, as "id@domain", with marks for suspect and draining
	rejected []discovery.Rejection
}

// feed is a Source that hands its function publish to a test.
type feed chan func(discovery.Found)

func (feed) String() string { return "gossip" }

func (f feed) Run(ctx context.Context, _ discovery.Env, publish func(discovery.Found)) error {
	f <- publish
	<-ctx.Done()
	return nil
}

// startMembership runs a Membership that takes what is published for gossip.
func startMembership(t testing.TB, router *balancer.Router, log zerolog.Logger) (m *discovery.Membership, publish func(discovery.Found)) {
	m, f := discovery.NewMembership(router, discovery.DNSConfig{}, log), make(feed)
	m.Configure(discovery.DNSConfig{}, []discovery.Source{f})
	inBackground(t, "membership", m.Run)
	return m, <-f
}

// startGossip runs a Gossip on loopback until the test ends.
func startGossip(t testing.TB, node string, cfg Config) *watcher {
	t.Helper()
	return startGossipIn(t, nil, node, cfg)
}

// startGossipIn is startGossip on a network in memory; nil: on loopback.
func startGossipIn(t testing.TB, n *network, node string, cfg Config) *watcher {
	t.Helper()
	w := &watcher{t: t}
	w.membership, w.publish = startMembership(t, discoverytest.Router(t), zerolog.Nop())
	if cfg.Bind == "" {
		cfg.Bind = "127.0.0.1:0"
	}
	g, err := New(cfg, Identity{Node: node}, nil, testLog(t))
	if err != nil {
		t.Fatal(err)
	}
	if n != nil {
		n.attach(g.serf)
	}
	w.Gossip = g
	inBackground(t, node, func(ctx context.Context) error { return g.Run(ctx, discovery.Env{}, w.take) })
	t.Cleanup(func() { g.serf.keepsNode.Store(true) })
	addr, err := g.Addr(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	w.addr = addr.String()
	return w
}

func (w *watcher) take(found discovery.Found) {
	w.publish(found)
	members, rejected := w.membership.Members(), w.membership.Rejected()
	var all []string
	for _, m := range members {
		text := m.ID + "@" + m.Domain
		if m.Suspect {
			text += "?"
		}
		if m.Draining {
			text += "!"
		}
		all = append(all, text)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rejected = rejected
	if list := strings.Join(all, " "); len(w.lists) == 0 || w.lists[len(w.lists)-1] != list {
		w.lists = append(w.lists, list)
	}
}

// Rejected returns the members that are not used.
func (w *watcher) Rejected() []discovery.Rejection {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rejected
}

// published returns all lists so far.
func (w *watcher) published() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.lists)
}

// list returns the last one; "" before the first.
func (w *watcher) list() string {
	all := w.published()
	if len(all) == 0 {
		return ""
	}
	return all[len(all)-1]
}

// wait waits until the list is as wanted and returns how long that took.
func (w *watcher) wait(want string) time.Duration {
	w.t.Helper()
	return harness.EventuallyNil(w.t, fmt.Sprintf("members %q", want), func() error {
		if have := w.list(); have != want {
			return fmt.Errorf("members %q; rejected %v; %+v", have, w.Rejected(), w.Status())
		}
		return nil
	})
}

// waitStatus waits until the status is as wanted.
func (w *watcher) waitStatus(what string, ok func(GossipStatus) bool) {
	w.t.Helper()
	harness.EventuallyNil(w.t, what, func() error {
		if st := w.Status(); !ok(st) {
			return fmt.Errorf("status %+v", st)
		}
		return nil
	})
}

// inBackground runs a part until the test ends or the returned stop is called,
// which returns how long the end took.
func inBackground(t testing.TB, name string, run func(context.Context) error) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	var once sync.Once
	var took time.Duration
	stop = func() time.Duration {
		once.Do(func() {
			start := time.Now()
			cancel()
			select {
			case err := <-done:
				if err != nil {
					t.Errorf("%s: %v", name, err)
				}
			case <-time.After(harness.ClientTimeout):
				t.Errorf("%s did not end", name)
			}
			took = time.Since(start)
		})
		return took
	}
	t.Cleanup(func() { stop() })
	return stop
}

func startAgent(t testing.TB, node, id string, cfg Config, wait time.Duration) (stop func() time.Duration) {
	t.Helper()
	if cfg.Bind == "" {
		cfg.Bind = "127.0.0.1:0"
	}
	a, err := NewAgent(AgentConfig{Gossip: cfg, Node: node, DrainWait: wait,
		Announcement: Announcement{Member: balancer.Member{ID: id, Domain: "d", HTTP: 9763, SubDomains: []string{"mgt", "worker"}}}}, testLog(t))
	if err != nil {
		t.Fatal(err)
	}
	stop = inBackground(t, node, a.Run)
	t.Cleanup(func() { a.serf.keepsNode.Store(true) }) // a leave takes a second; tests that need one call stop
	return stop
}

// testLog writes to the test's log with JETWAY_TEST_LOG=1.
func testLog(t testing.TB) zerolog.Logger {
	if os.Getenv("JETWAY_TEST_LOG") == "" {
		return zerolog.Nop()
	}
	return zerolog.New(zerolog.ConsoleWriter{Out: os.Stderr}).With().Timestamp().Str("test", t.Name()).Logger()
}

func TestGossipAgentJoinsDrainsAndLeaves(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	key := filepath.Join(t.TempDir(), "gossip.key")
	if err := os.WriteFile(key, []byte(NewSharedKey()), 0o600); err != nil {
		t.Fatal(err)
	}
	lb1 := startGossip(t, "lb1", Config{KeyFile: key})
	lb2 := startGossip(t, "lb2", Config{KeyFile: key, Join: []string{lb1.addr}})
	startAgent(t, "web2", "w2", Config{KeyFile: key, Join: []string{lb2.addr}}, 0)
	harness.Eventually(t, "an agent drains before it leaves", func() bool { // after a pause of this process, it can do both at once
		stop := startAgent(t, "web1", "", Config{KeyFile: key, Join: []string{lb1.addr}}, 500*time.Millisecond)
		for _, lb := range []*watcher{lb1, lb2} {
			lb.wait("w2@d web1@d")
		}
		lb1.waitStatus("four nodes are in the pool", func(st GossipStatus) bool {
			return st.Nodes.Alive == 4 && st.Joined && st.Encrypted && st.Address == lb1.addr && st.LastError == ""
		})
		stop()
		lb1.wait("w2@d")
		lb2.wait("w2@d")
		return slices.Contains(lb1.published(), "w2@d web1@d!")
	})

	// Without the key, or with another one, nobody gets in.
	startAgent(t, "rogue", "", Config{Join: []string{lb1.addr}}, 0)
	other := writeKey(t, NewSharedKey(), 0o600)
	startAgent(t, "rogue2", "", Config{KeyFile: other, Join: []string{lb1.addr}}, 0)
	probe := startAgent(t, "web3", "", Config{KeyFile: key, Join: []string{lb1.addr}}, 0)
	lb1.wait("w2@d web3@d")
	probe()
	lb1.wait("w2@d")
}

func TestGossipWithoutSeedsRetriesForEver(t *testing.T) {
	t.Parallel()
	port := harness.FreePort(t)
	seed := "127.0.0.1:" + strconv.Itoa(port)
	lb1 := startGossip(t, "lb1", Config{Join: []string{seed, "127.0.0.1:1"}})
	lb1.waitStatus("it cannot join", func(st GossipStatus) bool { return st.LastError != "" && !st.Joined })
	harness.Eventually(t, "an empty list", func() bool { return slices.Equal(lb1.published(), []string{""}) })
	lb2 := startGossip(t, "lb2", Config{Bind: seed})
	startAgent(t, "web1", "", Config{Join: []string{lb2.addr}}, 0)
	lb1.wait("web1@d")
	lb1.waitStatus("it has joined", func(st GossipStatus) bool { return st.Joined })
}

func TestGossipJoinErrorIsOneLine(t *testing.T) {
	t.Parallel()
	lb := startGossip(t, "lb1", Config{Join: []string{fmt.Sprintf("127.0.0.1:%d", harness.FreePort(t))}})
	lb.waitStatus("an error of one line", func(st GossipStatus) bool {
		return strings.Contains(st.LastError, "refused") && !strings.ContainsAny(st.LastError, "\n\t")
	})
}

func TestGossipPortBusyIsAnErrorAtFirst(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	g, err := New(Config{Bind: l.Addr().String()}, Identity{Node: "lb1"}, nil, testLog(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := g.Run(t.Context(), discovery.Env{}, nil); err == nil || !strings.Contains(err.Error(), l.Addr().String()) || !strings.Contains(err.Error(), "in use") {
		t.Fatalf("Run = %v", err)
	}
	if _, err := g.Addr(t.Context()); err == nil {
		t.Fatal("an address although it did not start")
	}
}

// A second node with the same name harms nobody. It takes over when the first
// one has left.
func TestGossipNameConflict(t *testing.T) {
	harness.Thorough(t)
	inPool(t, func(t *testing.T, n *network, lb *watcher) {
		lb2 := startGossipIn(t, n, "lb2", Config{Join: []string{lb.addr}})
		_, stopFirst := n.join(t, lb, "web")
		time.Sleep(time.Minute)
		lists := len(lb.published()) + len(lb2.published())
		second, _ := n.join(t, lb, "web")
		time.Sleep(time.Minute)
		for _, st := range []GossipStatus{lb.Status(), second.serf.status()} {
			if st.Conflicts == 0 || !st.Joined || !strings.Contains(st.LastProblem, "onflict") {
				t.Errorf("the status is %+v", st)
			}
		}
		if lb.list() != "web@d" || lb2.list() != "web@d" || len(lb.published())+len(lb2.published()) != lists {
			t.Errorf("published %q and %q", lb.published(), lb2.published())
		}
		stopFirst()
		time.Sleep(time.Minute)
		if lb.list() != "web@d" || lb2.list() != "web@d" {
			t.Errorf("after the first one left: published %q and %q", lb.published(), lb2.published())
		}
	})
}

func TestGossipRejectsOnceAndFirstKeepsItsID(t *testing.T) {
	t.Parallel()
	lb := startGossip(t, "lb1", Config{AllowedCIDRs: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	startAgent(t, "web1", "same", Config{Join: []string{lb.addr}}, 0)
	lb.wait("same@d")
	startAgent(t, "web2", "same", Config{Join: []string{lb.addr}}, 0)
	harness.EventuallyNil(t, "the second one is left out", func() error {
		r := lb.Rejected()
		if len(r) != 1 || r[0].Name != "web2" || !strings.Contains(r[0].Reason, `already taken by node "web1"`) {
			return fmt.Errorf("rejected %+v", r)
		}
		return nil
	})
	if have := lb.list(); have != "same@d" {
		t.Fatalf("members %q", have)
	}
}

func TestEncodedSizeIsSerfs(t *testing.T) {
	f := func(tags map[string]string) {
		t.Helper()
		pad := announce.TagsSizeMax - announce.EncodedSize(tags) - len("zone") - 1 - 3
		for _, more := range []int{0, 1} { // 512 bytes fit, 513 do not
			tags["zone"] = strings.Repeat("z", pad+more)
			p := newSerfRunner(gossipSettings{resolver: discovery.NewResolver(discovery.DNSConfig{}), bind: netip.MustParseAddrPort("127.0.0.1:0"), loopbackOnly: true}, "n", zerolog.Nop())
			s, err := p.start(tags)
			if (err == nil) != (more == 0) {
				t.Fatalf("%d bytes: %v", announce.EncodedSize(tags), err)
			}
			if s != nil {
				s.Shutdown()
			}
		}
	}
	f(map[string]string{"domain": "d", "http": "80"})
	many := map[string]string{}
	for i := range 16 { // more than fit a small map
		many["port.mapping."+strconv.Itoa(8000+i)] = "1"
	}
	many["x"] = strings.Repeat("x", 31)
	many["y"] = strings.Repeat("y", 32)
	f(many)
}

func TestKeepTrying(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	other, err := net.Listen("tcp", harness.Loopback(harness.FreePort(t)))
	if err != nil {
		t.Fatal(err)
	}
	g, err := New(Config{Bind: other.Addr().String()}, Identity{Node: "lb"}, nil, testLog(t))
	if err != nil {
		t.Fatal(err)
	}
	g.KeepTrying()
	inBackground(t, "lb", func(ctx context.Context) error { return g.Run(ctx, discovery.Env{}, func(discovery.Found) {}) })
	harness.Eventually(t, "it says why it is down", func() bool { return strings.Contains(g.Status().LastError, "in use") })
	other.Close()
	harness.Eventually(t, "it runs", func() bool { st := g.Status(); return !st.StartedAt.IsZero() && st.LastError == "" })
}
