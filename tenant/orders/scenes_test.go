package orders

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/loop"
	"jetway/internal/replica"
)

// world has load balancers that crash, lose messages and fill their disks, and one tenant whose domains each have their own data.
type world struct {
	t   *testing.T
	ctx context.Context

	mu       sync.Mutex // guards all below, and the fields of nodes and processes
	random   *rand.Rand
	nodes    []*node
	calm     bool           // nothing fails any more
	rows     map[string]int // by domain
	written  int
	inFlight map[string]int // by domain
	moved    int
}

type node struct {
	name     string
	site     int
	disk     string
	diskFull bool
	cutOff   bool
	process  *process // nil: it is down
}

type process struct {
	book     Book
	desk     Desk
	now      Snapshot
	inFlight int
}

func (w *world) chance(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.random.IntN(n)
}

func (w *world) sleep(most time.Duration) bool {
	return loop.Pause(w.ctx, time.Duration(1+w.chance(int(most))))
}

// pick returns any node, and its process.
func (w *world) pick() (*node, *process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.nodes[w.random.IntN(len(w.nodes))]
	return n, n.process
}

func (w *world) processOf(n *node) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return n.process
}

func (w *world) start(n *node) {
	p := &process{}
	p.book.Use = func(s Snapshot) {
		w.mu.Lock()
		defer w.mu.Unlock()
		p.now = s
	}
	p.book.Write = func(text string) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if n.process != p || n.diskFull && w.random.IntN(2) == 0 {
			return errors.New("not written")
		}
		if n.disk = text; n.diskFull {
			return errors.New("written, but not confirmed")
		}
		return nil
	}
	p.desk = Desk{Book: &p.book, AskAll: func(ctx context.Context, q *Question) []Answer {
		answers := make([]Answer, len(w.nodes))
		var all sync.WaitGroup
		for i, to := range w.nodes {
			all.Go(func() { answers[i] = w.ask(ctx, n, p, to, q) })
		}
		all.Wait()
		return answers
	}}
	w.mu.Lock()
	disk := n.disk
	w.mu.Unlock()
	if disk != "" {
		if err := p.book.Load([]byte(disk)); err != nil {
			w.t.Error(err)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	n.process = p
}

// travel takes a message from one process to a node, and returns the process there; nil: it is lost.
func (w *world) travel(from *node, sender *process, to *node) *process {
	if w.processOf(from) != sender {
		return nil
	}
	if from != to {
		w.sleep(30 * time.Millisecond)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if from != to && (from.cutOff || to.cutOff || !w.calm && w.random.IntN(30) == 0) {
		return nil
	}
	return to.process
}

func (w *world) ask(ctx context.Context, from *node, sender *process, to *node, q *Question) Answer {
	if p := w.travel(from, sender, to); p != nil {
		var received Question
		text, _ := json.Marshal(q)
		json.Unmarshal(text, &received)
		a := p.book.Confirm(&received)
		w.sleep(5 * time.Millisecond)
		w.mu.Lock()
		a.Name, a.InFlight, a.Plan = to.name, p.inFlight, Plan{From: map[string]string{"app": domainOf(p)}, HasMembers: true}
		w.mu.Unlock()
		if w.travel(to, p, from) == sender {
			return a
		}
	}
	loop.Pause(ctx, 200*time.Millisecond)
	return Answer{Name: to.name, Problem: "silent"}
}

func domainOf(p *process) string {
	if domain := p.now.Of([]byte("acme")).PlaceIn("app").Domain; domain != "" {
		return domain
	}
	return "d0"
}

// request writes a row, unless it is held.
func (w *world) request(n *node, p *process) (served bool) {
	w.mu.Lock()
	domain := domainOf(p)
	if n.process != p || p.now.Of([]byte("acme")).Holds("app", false) {
		w.mu.Unlock()
		return false
	}
	p.inFlight++
	w.inFlight[domain]++
	w.mu.Unlock()
	w.sleep(100 * time.Millisecond)
	w.mu.Lock()
	defer w.mu.Unlock()
	if p.inFlight--; len(w.inFlight) > 1 {
		w.t.Errorf("two domains at once: %v", w.inFlight)
	}
	if w.inFlight[domain]--; w.inFlight[domain] == 0 {
		delete(w.inFlight, domain)
	}
	if w.rows[domain] != w.written {
		w.t.Errorf("%s sends a request to %s, which has %d of %d rows", n.name, domain, w.rows[domain], w.written)
	}
	w.rows[domain]++
	w.written++
	return true
}

// cutover does what the command line does, and can be killed at each step.
func (w *world) cutover(id string) {
	n, p := w.pick()
	if p == nil {
		return
	}
	o := Order{Tenant: "acme", To: fmt.Sprint("d", w.chance(3)), ID: id, HasSites: w.nodes[len(w.nodes)-1].site > 0}
	ctx, cancel := context.WithTimeout(w.ctx, time.Duration(w.chance(6000))*time.Millisecond)
	defer cancel()
	result, err := p.desk.Pause(ctx, o)
	decide := (*Desk).Abort
	if err == nil && w.processOf(n) == p && w.chance(4) > 0 {
		w.mu.Lock()
		if p.now.Of([]byte("acme")).Pause.is(Pause{Number: p.now.Of([]byte("acme")).Pause.Number, ID: id}) { // else an operator has cancelled it
			w.rows[o.To], decide = w.rows[result.From["app"]], (*Desk).Finish
			w.moved++
		}
		w.mu.Unlock()
	}
	for w.chance(10) > 0 && w.sleep(400*time.Millisecond) {
		if p = w.processOf(n); p != nil {
			if _, err := decide(&p.desk, w.ctx, o); err == nil && w.processOf(n) == p {
				return
			}
		}
		if w.chance(3) == 0 {
			n, _ = w.pick() // its owner tries another load balancer
		}
	}
}

// replicate sends one book to another, as peers do.
func (w *world) replicate(from *node, p *process, to *node) {
	batch := replica.NewBatch()
	p.book.Walk(0, 0, batch)
	if other := w.travel(from, p, to); other != nil {
		if _, err := other.book.Apply(0, batch.Count(), batch.Records()); err != nil {
			w.t.Error(err)
		}
		if w.chance(2) == 0 {
			other.book.Save()
		}
	}
}

func (w *world) fault() {
	n, p := w.pick()
	if p == nil {
		w.start(n)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch kind := w.random.IntN(6); {
	case n.cutOff || n.diskFull:
		n.cutOff, n.diskFull = false, false
	case kind < 2 && p.inFlight == 0: // the daemon waits for those that a crash has abandoned
		n.process = nil
	case kind < 4:
		n.cutOff = true
	case kind == 4:
		n.diskFull = true
	}
}

func playScene(t *testing.T, seed uint64) (moved, written int) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	w := &world{t: t, ctx: ctx, random: rand.New(rand.NewPCG(seed, 0)), rows: map[string]int{}, inFlight: map[string]int{}}
	for i := range 2 + w.chance(2) {
		w.nodes = append(w.nodes, &node{name: fmt.Sprint("lb", i), site: i * int(seed%2)})
		w.start(w.nodes[i])
	}
	var actors sync.WaitGroup
	end := time.Now().Add(15 * time.Second)
	repeat := func(pause time.Duration, act func(i int, n *node, p *process)) {
		actors.Go(func() {
			for i := 0; w.sleep(pause) && time.Now().Before(end) && !t.Failed(); i++ {
				if n, p := w.pick(); p != nil {
					act(i, n, p)
				}
			}
		})
	}
	for range 2 {
		repeat(100*time.Millisecond, func(_ int, n *node, p *process) { w.request(n, p) })
	}
	for _, owner := range []string{"a", "b"} {
		repeat(time.Second, func(i int, _ *node, _ *process) { w.cutover(fmt.Sprint(owner, i)) })
	}
	repeat(2*time.Second, func(_ int, _ *node, p *process) { p.desk.Resume(ctx, Order{Tenant: "acme"}) })
	repeat(8*time.Second, func(_ int, _ *node, p *process) { p.desk.Pause(ctx, Order{Tenant: "acme"}) })
	repeat(500*time.Millisecond, func(_ int, n *node, p *process) { to, _ := w.pick(); w.replicate(n, p, to) })
	actors.Go(func() {
		for w.sleep(time.Duration(200+seed%5*500)*time.Millisecond) && time.Now().Before(end) {
			w.fault()
		}
	})
	actors.Wait()
	// Whatever has happened, one resume brings the tenant back everywhere.
	w.calm = true
	for _, n := range w.nodes {
		if n.cutOff, n.diskFull = false, false; n.process == nil {
			w.start(n)
		}
	}
	if _, err := w.nodes[0].process.desk.Resume(ctx, Order{Tenant: "acme"}); err != nil {
		t.Error(err)
	}
	for _, n := range w.nodes {
		own, _ := n.process.book.Digest(0)
		if first, _ := w.nodes[0].process.book.Digest(0); !w.request(n, n.process) || own != first {
			t.Errorf("%s has %s, and the first one %s", n.name, encode(n.process.book.Get("acme")), encode(w.nodes[0].process.book.Get("acme")))
		}
	}
	return w.moved, w.written
}

// TestNeverTwoDomains plays random scenes of cutovers, pauses and failures. JETWAY_SEED and JETWAY_ROUNDS choose them.
func TestNeverTwoDomains(t *testing.T) {
	first, _ := strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64)
	rounds, err := strconv.ParseUint(os.Getenv("JETWAY_ROUNDS"), 10, 64)
	if err != nil {
		rounds = 20
	}
	cutovers, rows := 0, 0
	for seed := first; seed < first+rounds; seed++ {
		synctest.Test(t, func(t *testing.T) {
			moved, written := playScene(t, seed)
			if cutovers, rows = cutovers+moved, rows+written; t.Failed() {
				t.Fatalf("seed %d", seed)
			}
		})
	}
	if t.Logf("%d copies, %d rows", cutovers, rows); cutovers < int(rounds)/2 {
		t.Errorf("only %d cutovers have copied their data", cutovers)
	}
}

// TestAnyOrder merges the same records in random orders.
func TestAnyOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	var records []*Record
	for range 40 {
		n := int64(1 + random.IntN(4))
		records = append(records, &Record{Tenant: "acme", ChangedAt: time.Now().UnixMilli(), Pause: Pause{Number: n, ID: fmt.Sprint(random.IntN(2)), Phase: Phase(1 + random.IntN(6)), Since: random.Int64N(2)},
			Places: map[string]Place{fmt.Sprint(random.IntN(2)): {Number: n, Domain: fmt.Sprint(random.IntN(3))}}, States: map[string]State{"": {Number: n, Status: 400 + random.IntN(3)}}})
	}
	var sums []uint64
	for range 20 {
		b := Book{Use: func(Snapshot) {}}
		random.Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
		if b.Merge(records...); b.Merge(records...) != 0 {
			t.Error("the same records have changed something")
		}
		sum, _ := b.Digest(0)
		sums = append(sums, sum)
	}
	if len(slices.Compact(sums)) != 1 {
		t.Errorf("different results: %v", sums)
	}
}

// TestStoredVersion1 opens a file of the first version. A pause stays however old it is, and what has ended goes.
func TestStoredVersion1(t *testing.T) {
	var now Snapshot
	b := Book{Use: func(s Snapshot) { now = s }}
	err := b.Load([]byte(`{"version":1,"balancers":{"lb2-0a1b2c3d":{"name":"lb2"}},"tenants":[
{"tenant":"acme","changed_at":1000,"pause":{"number":1000,"id":"X","phase":3,"since":1000,"to":"b","moves":"app"},"places":{"app":{"number":501,"domain":"a","cutover":500,"id":"W"}}},
{"tenant":"old","changed_at":1000,"pause":{"number":1000,"id":"Y","phase":6,"since":1000}},
{"tenant":"zed","changed_at":1000,"states":{"":{"number":1000,"state":"suspended","status":402,"message":"Pay."}}}
]}`))
	acme, zed := now.Of([]byte("acme")), now.Of([]byte("zed")).StateIn("app")
	if err != nil || !acme.Holds("app", true) || acme.Pause.Phase != Quiet || acme.PlaceIn("app").Domain != "a" || now.Of([]byte("old")) != nil ||
		zed.State.String() != "suspended" || zed.Status != 402 || zed.Message != "Pay." || b.Balancers()["lb2-0a1b2c3d"].Name != "lb2" {
		t.Errorf("%v: %+v, %+v", err, acme, zed)
	}
}
