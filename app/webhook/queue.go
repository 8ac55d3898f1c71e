package webhook

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/loop"
	"jetway/internal/store"
	"jetway/tenant"
)

const (
	// Lifetime is how long Jetway tries to deliver an event, and remembers that it has.
	Lifetime = 3 * 24 * time.Hour
	// WaitingMax is how many events can wait for one receiver. 100,000 tenants can reach both shares of a quota.
	WaitingMax = 250_000
	// batchesWaitingMax is up to which number of waiting events the Queue takes batches. The rest of usage can wait in its files.
	batchesWaitingMax = 50_000
	inboxMax          = 50_000
	lookEvery         = 250 * time.Millisecond
)

// Options connect a Queue with its load balancer.
type Options struct {
	Store              *store.Store
	Installation, Node string
	// Leads reports whether this process is to send. Two that do only send some events twice.
	Leads  func() bool
	Log    zerolog.Logger
	TextID func(tenant.ID) string // see tenant.PlanNumbers.TextID; may be nil
}

// Queue has the events that are still to be delivered. It is safe for concurrent use. A nil Queue wants none.
type Queue struct {
	Options
	table *store.Table
	// since has a record for each type that has a receiver on a node. Its number says since when.
	since   *store.Table
	setup   atomic.Pointer[setup]
	wake    chan struct{} // for Run
	arrival chan struct{} // for deliver
	marking sync.Mutex    // from reading a record until its change is in effect

	mu         sync.Mutex        // guards all below, and each progress; the store locks it, so do not call the store with it
	pending    map[string]string // the values of the records that are on
	arrived    []string          // keys that deliver has not seen
	isWatching bool              // deliver runs
	inbox      []Event
	hasExpired bool // events, since the last log line
}

// setup is a configuration in use.
type setup struct {
	receivers []*receiver
	at        time.Time
}

// New adds the kinds to the store.
func New(o Options) *Queue {
	q := &Queue{Options: o, wake: make(chan struct{}, 1), arrival: make(chan struct{}, 1), pending: map[string]string{}}
	q.setup.Store(&setup{})
	q.table = o.Store.Table(store.Kind{Name: "webhook_event", Reach: store.OneSite, Lifetime: Lifetime, Merge: merge, Changed: q.use})
	q.since = o.Store.Table(store.Kind{Name: "webhook_since", Reach: store.OneSite})
	return q
}

// Prepare reads the files of a configuration. commit puts it into effect.
func (q *Queue) Prepare(list []Config) (commit func(), err error) {
	next, err := newSetup(list)
	return func() { q.configure(next) }, err
}

func newSetup(list []Config) (*setup, error) {
	next, hosts := &setup{at: time.Now()}, map[string]int{}
	for _, c := range list {
		r, err := newReceiver(c)
		if err != nil {
			return nil, err
		}
		if hosts[r.name]++; hosts[r.name] > 1 {
			r.name += fmt.Sprint("#", hosts[r.name])
		}
		next.receivers = append(next.receivers, r)
	}
	return next, nil
}

func (q *Queue) configure(next *setup) {
	q.mu.Lock()
	defer q.mu.Unlock()
	old := q.setup.Load().receivers
	if slices.EqualFunc(old, next.receivers, func(a, b *receiver) bool { return a.identity == b.identity }) {
		return
	}
	for _, r := range next.receivers {
		r.progress = &progress{}
		if i := slices.IndexFunc(old, func(o *receiver) bool { return o.id == r.id }); i >= 0 {
			r.progress = old[i].progress
		}
		r.waiting, r.movedAt = 0, time.Now()
	}
	for _, value := range q.pending {
		b := parseBatch(value)
		for _, r := range next.receivers {
			r.waiting += b.countLacking(r)
		}
	}
	q.setup.Store(next)
	loop.Signal(q.wake)
}

// use keeps the counts in step with the store.
func (q *Queue) use(old, next store.Record, _ store.Origin) {
	if !old.IsOn() && !next.IsOn() {
		return
	}
	was, is := parseBatch(old.Value), parseBatch(next.Value)
	q.mu.Lock()
	defer q.mu.Unlock()
	if delete(q.pending, old.Key); next.IsOn() {
		q.pending[next.Key] = next.Value
	}
	if !old.IsOn() && q.isWatching {
		q.arrived = append(q.arrived, next.Key)
		loop.Signal(q.arrival)
	}
	for _, r := range q.setup.Load().receivers {
		more := is.countLacking(r) - was.countLacking(r)
		if next.Key == "" && more < 0 {
			r.dropped, q.hasExpired = r.dropped+uint64(-more), true
		} else if more < 0 || r.waiting == 0 {
			r.movedAt = time.Now()
		}
		r.waiting += more
	}
}

// Wants reports whether a receiver wants a type of events.
func (q *Queue) Wants(eventType string) bool {
	return q != nil && slices.ContainsFunc(q.setup.Load().receivers, func(r *receiver) bool { return r.wants(eventType) })
}

// Since returns since when a type that the Queue wants has had a receiver, also before a restart: here, or at one of
// some other nodes, which can be gone.
func (q *Queue) Since(eventType string, others ...string) time.Time {
	// The clock can have been ahead when a receiver was added. So this setup counts in any case, by today's clock.
	since := time.Now().Add(-time.Since(q.setup.Load().at))
	for _, node := range append([]string{q.Node}, others...) {
		if r := q.since.Get(node + " " + eventType); r.IsOn() && r.Number < since.UnixMilli() {
			since = time.UnixMilli(r.Number)
		}
	}
	return since
}

// Announce adds an event soon, unless that has been done before. It never blocks, so the store can call it.
func (q *Queue) Announce(e Event) {
	if !q.Wants(e.Type) {
		return
	}
	if e.Time = cmp.Or(e.Time, time.Now()); time.Since(e.Time) >= Lifetime || q.Has(&e) {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.inbox) >= inboxMax {
		q.dropLocked(e.Type)
		return
	}
	q.inbox = append(q.inbox, e)
	loop.Signal(q.wake)
}

func (q *Queue) dropLocked(eventType string) {
	for _, r := range q.setup.Load().receivers {
		if r.wants(eventType) {
			r.dropped++
		}
	}
}

// Has reports whether an event has been added by itself, or as the first of a batch.
func (q *Queue) Has(e *Event) bool { return q.table.Get(e.id(q.Installation)).Key != "" }

// Add adds 1 to BatchMax events of one type as one record, however old they are. They must always come together. It
// returns false if no receiver has room, so that the caller can try again. One that has no room while others do loses them.
func (q *Queue) Add(events ...Event) bool {
	first, now := &events[0], time.Now()
	if q.Has(first) {
		return true
	}
	b := batch{queued: now.UnixMilli(), eventType: first.Type, count: len(events)}
	if !q.findRoom(&b) {
		return false
	}
	bodies := make([]string, len(events))
	for i, e := range events {
		e.Time = cmp.Or(e.Time, now)
		if e.TextID == "" && q.TextID != nil {
			e.TextID = q.TextID(e.TenantID)
		}
		bodies[i] = e.body(q.Installation)
	}
	b.bodies = strings.Join(bodies, "\n")
	number := max(now.UnixMilli(), first.Time.UnixMilli(), first.Until.Add(-Lifetime).UnixMilli())
	q.table.Take(store.Here, store.Record{Key: first.id(q.Installation), Version: store.Version{Number: number}, Value: b.String()})
	return true
}

func (q *Queue) findRoom(b *batch) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	receivers, most := q.setup.Load().receivers, WaitingMax
	if b.eventType == UsageRecorded {
		most = batchesWaitingMax
	}
	if !slices.ContainsFunc(receivers, func(r *receiver) bool { return r.wants(b.eventType) && r.waiting+b.count <= most }) {
		return false
	}
	for _, r := range receivers {
		if r.wants(b.eventType) && r.waiting+b.count > WaitingMax {
			r.dropped += uint64(b.count)
			b.markDone(r.id, b.lacking(r))
		}
	}
	return true
}

// markDone notes that a receiver has some events of a record, and ends the record if all have all.
func (q *Queue) markDone(key string, to *receiver, events uint32) {
	q.marking.Lock()
	defer q.marking.Unlock()
	r := q.table.Get(key)
	if !r.IsOn() {
		return
	}
	b := parseBatch(r.Value)
	b.markDone(to.id, events)
	if slices.ContainsFunc(q.setup.Load().receivers, func(r *receiver) bool { return b.lacking(r) != 0 }) {
		r.Value = b.String()
	} else {
		r.Value, r.Ended = "", true
	}
	q.table.Take(store.Here, r)
}

// Run adds what is announced, and delivers while this process leads, until ctx ends. Without receivers it sleeps.
func (q *Queue) Run(ctx context.Context) error {
	var noted, sending *setup
	stop := func() {}
	for {
		s := q.setup.Load()
		if s != noted {
			q.noteSince(s)
			noted = s
		}
		q.emptyInbox()
		var look <-chan time.Time
		if len(s.receivers) > 0 {
			look = time.After(lookEvery)
		}
		if look == nil || ctx.Err() != nil || !q.Leads() {
			s = nil
		}
		if s != sending {
			stop()
			sending, stop = s, q.startDelivering(s)
		}
		if ctx.Err() != nil {
			return nil
		}
		select {
		case <-ctx.Done():
		case <-q.wake:
		case <-look:
		}
	}
}

func (q *Queue) noteSince(s *setup) {
	q.since.Update(false, func() (records []store.Record, _ error) { // the store reports it if they are not saved
		for _, eventType := range types() {
			key, isWanted := q.Node+" "+eventType, q.Wants(eventType)
			if old := q.since.Get(key); old.IsOn() != isWanted {
				records = append(records, store.Record{Key: key, Version: store.Version{Number: max(s.at.UnixMilli(), old.Number+1)}, Ended: !isWanted})
			}
		}
		return records, nil
	})
}

func (q *Queue) emptyInbox() {
	q.mu.Lock()
	inbox, hasExpired := q.inbox, q.hasExpired
	q.inbox, q.hasExpired = nil, false
	q.mu.Unlock()
	if hasExpired {
		q.Log.Error().Msg("a webhook has not taken events in time; they are lost")
	}
	for _, e := range inbox {
		if e.Time.UnixMilli() >= q.Since(e.Type).UnixMilli() && !q.Add(e) {
			q.mu.Lock()
			q.dropLocked(e.Type)
			q.mu.Unlock()
		}
	}
}
