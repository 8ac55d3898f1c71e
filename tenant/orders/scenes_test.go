package orders

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/tenant"
	"jetway/test/harness"
)

// world has load balancers that crash, lose messages and fill their disks, and one tenant whose domains each have their own data.
type world struct {
	*storetest.World
	t *testing.T

	mu       sync.Mutex     // guards all below
	rows     map[string]int // by domain
	written  int
	inFlight map[string]int // by domain
	moved    int
}

type process struct {
	*storetest.Process
	desk     Desk
	inFlight atomic.Int64
}

func acme() Order { return Order{Tenant: "acme", TenantID: 1} }

func (p *process) orders() Orders { return p.desk.Book.Of([]byte("acme"), 1) }

func domainOf(o Orders) string {
	if domain := o.PlaceIn("app").Domain; domain != "" {
		return domain
	}
	return "d0"
}

func (w *world) setUp(s *storetest.Process) {
	p := &process{Process: s, desk: Desk{NewBook(s.Store)}}
	s.Value, s.AfterMerge = p, func() { p.desk.Book.CopyArrived(func(string) tenant.ID { return 1 }) }
	s.Store.Handle(Topic, func(context.Context, []byte) ([]byte, error) {
		w.Sleep(5 * time.Millisecond)
		return json.Marshal(Answer{Load: Load{InFlight: int(p.inFlight.Load())}, Plan: Plan{From: map[string]string{"app": domainOf(p.orders())}, HasMembers: true}})
	})
}

func (w *world) processOf(h *storetest.Host) *process {
	if p := w.ProcessOf(h); p != nil {
		return p.Value.(*process)
	}
	return nil
}

func (w *world) pick() (*storetest.Host, *process) {
	h, _ := w.Pick()
	return h, w.processOf(h)
}

// request writes a row, unless it is held.
func (w *world) request(p *process) (served bool) {
	p.inFlight.Add(1) // first, as the proxy does
	defer p.inFlight.Add(-1)
	o := p.orders()
	if w.processOf(p.Host) != p || o.Holds("app", false) {
		return false
	}
	domain := domainOf(o)
	w.mu.Lock()
	w.inFlight[domain]++
	w.mu.Unlock()
	w.Sleep(100 * time.Millisecond)
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.inFlight) > 1 {
		w.t.Errorf("two domains at once: %v", w.inFlight)
	}
	if w.inFlight[domain]--; w.inFlight[domain] == 0 {
		delete(w.inFlight, domain)
	}
	if w.rows[domain] != w.written {
		w.t.Errorf("%s sends a request to %s, which has %d of %d rows", p.Host.Name, domain, w.rows[domain], w.written)
	}
	w.rows[domain]++
	w.written++
	return true
}

// cutover does what the command line does, and can be killed at each step.
func (w *world) cutover(id string) {
	h, p := w.pick()
	if p == nil {
		return
	}
	o := acme()
	o.To, o.ID, o.HasSites = fmt.Sprint("d", w.Chance(3)), id, w.Hosts[1].Site != ""
	ctx, cancel := context.WithTimeout(p.Ctx, time.Duration(w.Chance(6000))*time.Millisecond)
	defer cancel()
	result, err := p.desk.Pause(ctx, o)
	decide := (*Desk).Abort
	if err == nil && w.processOf(h) == p && w.Chance(4) > 0 {
		w.mu.Lock()
		if now := p.orders().Decode().Pause; now.is(Pause{Number: now.Number, ID: id}) { // else an operator has cancelled it
			w.rows[o.To], decide = w.rows[result.From["app"]], (*Desk).Finish
			w.moved++
		}
		w.mu.Unlock()
	}
	for w.Chance(10) > 0 && w.Sleep(400*time.Millisecond) {
		if p = w.processOf(h); p != nil {
			if _, err := decide(&p.desk, p.Ctx, o); err == nil && w.processOf(h) == p {
				return
			}
		}
		if w.Chance(3) == 0 {
			h, _ = w.Pick() // its owner tries another load balancer
		}
	}
}

func (w *world) fault() {
	h, p := w.pick()
	if p == nil {
		w.Start(h)
		return
	}
	kind := w.Chance(6)
	w.Lock()
	isBroken := len(h.Cut) == len(w.Hosts) || h.Folder.Full
	h.Folder.Full = !isBroken && kind == 4
	for _, other := range w.Hosts {
		if isBroken {
			delete(h.Cut, other)
			delete(other.Cut, h)
		}
	}
	w.Unlock()
	switch {
	case isBroken:
	case kind < 2 && p.inFlight.Load() == 0: // the daemon waits for those that a crash has abandoned
		w.Crash(h)
	case kind < 4:
		w.Isolate(h)
	}
}

func playScene(t *testing.T, seed uint64) (moved, written int) {
	w := &world{t: t, rows: map[string]int{}, inFlight: map[string]int{}}
	w.World = storetest.New(t, seed, w.setUp)
	names := []string{"a", "b", "c"}[:2+w.Chance(2)]
	for i, name := range names {
		w.Add(name, names[i][:min(i, int(seed%2))], names...)
	}
	for _, h := range w.Hosts {
		w.Start(h)
	}
	time.Sleep(time.Second)
	w.Lock()
	w.Lossy = true
	w.Unlock()
	var actors sync.WaitGroup
	end := time.Now().Add(15 * time.Second)
	repeat := func(pause time.Duration, act func(i int, p *process)) {
		actors.Go(func() {
			for i := 0; w.Sleep(pause) && time.Now().Before(end) && !t.Failed(); i++ {
				if _, p := w.pick(); p != nil {
					act(i, p)
				}
			}
		})
	}
	for range 2 {
		repeat(100*time.Millisecond, func(_ int, p *process) { w.request(p) })
	}
	for _, owner := range []string{"a", "b"} {
		repeat(time.Second, func(i int, _ *process) { w.cutover(fmt.Sprint(owner, i)) })
	}
	repeat(2*time.Second, func(_ int, p *process) { p.desk.Resume(p.Ctx, acme()) })
	repeat(8*time.Second, func(_ int, p *process) { p.desk.Pause(p.Ctx, acme()) })
	actors.Go(func() {
		for w.Sleep(time.Duration(200+seed%5*500)*time.Millisecond) && time.Now().Before(end) {
			w.fault()
		}
	})
	actors.Wait()
	// Whatever has happened, one resume brings the tenant back everywhere.
	w.Heal()
	for _, h := range w.Hosts {
		if w.ProcessOf(h) == nil {
			w.Start(h)
		}
	}
	first := w.processOf(w.Hosts[0])
	if _, err := first.desk.Resume(t.Context(), acme()); err != nil {
		t.Error(err)
	}
	for _, h := range w.Hosts {
		if p := w.processOf(h); !w.request(p) || !p.orders().Decode().sameOrders(first.orders().Decode()) {
			t.Errorf("%s has %+v, and the first one %+v", h.Name, p.orders().Decode(), first.orders().Decode())
		}
	}
	return w.moved, w.written
}

// TestNeverTwoDomains plays random scenes of cutovers, pauses and failures on the real store.
func TestNeverTwoDomains(t *testing.T) {
	harness.Thorough(t)
	cutovers, rows := 0, 0
	rounds := harness.Play(t, 20, func(t *testing.T, seed uint64) {
		moved, written := playScene(t, seed)
		cutovers, rows = cutovers+moved, rows+written
	})
	if t.Logf("%d copies, %d rows", cutovers, rows); cutovers < rounds/2 {
		t.Errorf("only %d cutovers have copied their data", cutovers)
	}
}

// TestAnyOrder merges the same records in random orders.
func TestAnyOrder(t *testing.T) {
	harness.Thorough(t)
	random := rand.New(rand.NewPCG(1, 1))
	pick := func() string { return fmt.Sprint(random.IntN(2)) }
	for range 200 {
		var records []store.Record
		for range 4 {
			n, gone := int64(1+random.IntN(2)), random.IntN(3)
			r := &Record{Tenant: pick(), ChangedAt: n, Pause: Pause{Number: n, ID: pick(), Phase: Phase(5 + random.IntN(2)), By: pick()},
				Places: map[string]Place{pick(): {Number: n, Domain: pick()}}, States: map[string]State{"": {Number: n, Status: 400 + random.IntN(2)}},
				Identity: Identity{1, random.Int64N(2), gone > 0, gone > 1, random.IntN(2) == 0, pick()}, Witnesses: Witnesses{n, pick()}}
			if again := r.Encode().Decode(); fmt.Sprint(again) != fmt.Sprint(r) {
				t.Fatalf("%+v is read as %+v", r, again)
			}
			records = append(records, r.stored("id/1"))
		}
		var results []store.Record
		for range 6 {
			b := NewBook(store.New(store.Options{}))
			random.Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
			b.table.Take(store.Here, slices.Concat(records, records[:random.IntN(4)])...)
			results = append(results, b.table.Get("id/1"))
		}
		if len(slices.Compact(results)) != 1 {
			t.Fatalf("different results: %+v", results)
		}
	}
}

// No cut or wrong byte makes a request panic.
func TestDamagedOrders(t *testing.T) {
	whole := (&Record{Tenant: "acme", Pause: Pause{Phase: Quiet, Service: "app"}, Places: map[string]Place{"app": {Domain: "b"}}, States: map[string]State{"": {State: 1, Message: "m"}}}).Encode()
	for i := range whole {
		for _, o := range []Orders{whole[:i], whole[:i] + "\xff" + whole[i+1:], whole[:i] + "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01" + whole[i:]} {
			if r := o.Decode(); o.Tenant() != r.Tenant || o.IsPaused() != r.Pause.IsOn() || o.IsPaused() && !o.InEffect() {
				t.Errorf("%q is read in two ways", o)
			}
		}
	}
}
