package webhook

import (
	"cmp"
	"container/heap"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"jetway/internal/loop"
)

const (
	parallelMax = 16 // attempts for one receiver

	// slowGrowth is how much less a slow success raises sender.parallel, because one worker would have no time for a second event.
	slowGrowth = 8

	// An event that has failed waits, and twice as long each time. The others go on.
	retryFirst          = time.Second
	retryMaxRefused     = 15 * time.Minute
	retryMaxUnavailable = 30 * time.Second

	// After so many failures in a row, attempts begin at a slower pace until one works.
	failuresToSlowDown = 8
	paceRefused        = 50 * time.Millisecond
	paceUnavailable    = time.Second

	// markEvery is how often the deliveries from batches are stored, because that writes a whole batch.
	markEvery = 250 * time.Millisecond
	// stopTimeout is how long attempts can go on after the sender has been stopped. One that is cut off is repeated.
	stopTimeout = 2 * time.Second
)

// startDelivering delivers to the receivers of s, which can be nil. stop returns when all deliveries are saved.
func (q *Queue) startDelivering(s *setup) (stop func()) {
	if s == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	var senders []*sender
	for _, r := range s.receivers {
		sender := &sender{receiver: r, queue: q, added: make(chan []delivery), results: make(chan result), parallel: parallelMax, delivered: map[string]uint32{}}
		senders = append(senders, sender)
		work.Go(func() { sender.run(ctx) })
	}
	work.Go(func() { q.deliver(ctx, senders) })
	return func() {
		cancel()
		work.Wait()
		q.Store.Save() // the store reports a failure
	}
}

// deliver gives the senders the waiting events, and then each new one.
func (q *Queue) deliver(ctx context.Context, senders []*sender) {
	q.mu.Lock()
	q.arrived, q.isWatching = slices.Collect(maps.Keys(q.pending)), true
	q.mu.Unlock()
	for ctx.Err() == nil {
		q.mu.Lock()
		keys := q.arrived
		q.arrived = nil
		q.mu.Unlock()
		if len(keys) > 0 {
			q.table.CatchUp(ctx) // a peer can have delivered an event, or have another time for it
			q.Store.Save()       // so that a repeat has the same body; if this fails, it is better to send than to wait
			q.distribute(ctx, keys, senders)
		}
		select {
		case <-ctx.Done():
		case <-q.arrival:
		}
	}
	q.mu.Lock()
	q.arrived, q.isWatching = nil, false
	q.mu.Unlock()
}

func (q *Queue) distribute(ctx context.Context, keys []string, senders []*sender) {
	lists := make([][]delivery, len(senders))
	for _, key := range keys {
		b, isNeeded := parseBatch(q.table.Get(key).Value), false
		for i, s := range senders {
			for index, lacking := 0, b.lacking(s.receiver); index < b.count; index++ {
				if lacking>>index&1 != 0 {
					lists[i], isNeeded = append(lists[i], delivery{key: key, index: index, at: b.queued, isUsage: b.eventType == UsageRecorded}), true
				}
			}
		}
		if !isNeeded && q.Wants(b.eventType) { // it has waited for a receiver that was removed
			q.markDone(key, senders[0].receiver, 0)
		}
	}
	for i, s := range senders {
		slices.SortStableFunc(lists[i], func(a, b delivery) int { return cmp.Compare(a.at, b.at) })
		select {
		case s.added <- lists[i]:
		case <-ctx.Done():
		}
	}
}

// Events that have timed out get a lane of their own, so that no other waits for those that always hang.
const (
	usual = iota
	late
	lanes
)

// delivery is an event that a receiver lacks.
type delivery struct {
	key     string
	index   int
	at      int64 // when it was queued, or after a failure when it is due; in Unix milliseconds
	isUsage bool
	lane    int
	backoff *loop.Backoff // nil: it has not failed
}

type result struct {
	delivery
	outcome
	id   string
	took time.Duration
}

// sender delivers to one receiver. Only run uses its fields.
type sender struct {
	*receiver
	queue   *Queue
	added   chan []delivery
	results chan result

	fresh     [2][]delivery // not tried yet; usage is in the second, so that a warning never waits for it
	retries   [lanes]byTime
	running   [lanes]int
	parallel  float64   // limit of each lane; a receiver with few workers still works on what has timed out, and would never catch up
	isCrowded bool      // the limit is for both lanes together, because they may hinder each other
	failures  int       // in a row
	notBefore time.Time // of the next attempt
	slowedAt  time.Time // when the last pause of paceUnavailable began
	delivered map[string]uint32
	markedAt  time.Time
}

func (s *sender) run(ctx context.Context) {
	attempts, cutOff := context.WithCancel(context.Background())
	defer cutOff()
	timer := time.NewTimer(0)
	for ctx.Err() == nil {
		if time.Since(s.markedAt) >= markEvery {
			s.mark()
		}
		wait := s.beginAttempts(attempts)
		if len(s.delivered) > 0 {
			wait = min(wait, markEvery-time.Since(s.markedAt))
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
		case <-timer.C:
		case r := <-s.results:
			s.finish(r)
		case list := <-s.added:
			for _, d := range list {
				if d.isUsage {
					s.fresh[1] = append(s.fresh[1], d)
				} else {
					s.fresh[0] = append(s.fresh[0], d)
				}
			}
		}
	}
	defer time.AfterFunc(stopTimeout, cutOff).Stop()
	for range s.running[usual] + s.running[late] {
		if r := <-s.results; r.failure == "" {
			s.succeed(r)
		}
	}
	s.mark()
	s.client.CloseIdleConnections()
	s.queue.noteAttempt(s.receiver, nil)
}

// beginAttempts begins all that are due, and returns how long it takes until the next is.
func (s *sender) beginAttempts(ctx context.Context) (wait time.Duration) {
	for s.running[usual]+s.running[late] < parallelMax {
		if wait := time.Until(s.notBefore); wait > 0 {
			return wait
		}
		d, wait := s.next()
		if wait > 0 {
			return wait
		}
		b := parseBatch(s.queue.table.Get(d.key).Value)
		if b.lacking(s.receiver)>>d.index&1 == 0 { // another leader has delivered it, or it has expired
			continue
		}
		if s.running[d.lane]++; s.failures >= failuresToSlowDown {
			s.notBefore = time.Now().Add(paceRefused)
		}
		go func() {
			id, body := b.event(d.index)
			began := time.Now()
			outcome := s.post(ctx, b.eventType, id, body)
			s.results <- result{d, outcome, id, time.Since(began)}
		}()
	}
	return time.Hour
}

// next takes a delivery that can begin, or returns how long that takes.
func (s *sender) next() (d delivery, wait time.Duration) {
	hasRoom := func(lane int) bool {
		return s.running[lane] < int(s.parallel) && (s.running[usual]+s.running[late] < int(s.parallel) || !s.isCrowded)
	}
	if i := slices.IndexFunc(s.fresh[:], func(list []delivery) bool { return len(list) > 0 }); i >= 0 && hasRoom(usual) {
		if d, s.fresh[i] = s.fresh[i][0], s.fresh[i][1:]; len(s.fresh[i]) == 0 {
			s.fresh[i] = nil
		}
		return d, 0
	} else if i >= 0 { // no retry comes before it
		return d, time.Hour
	}
	wait = time.Hour
	for lane, list := range s.retries {
		if len(list) == 0 {
			s.retries[lane] = nil
		} else if hasRoom(lane) {
			if wait = min(wait, time.Until(time.UnixMilli(list[0].at))); wait <= 0 {
				return heap.Pop(&s.retries[lane]).(delivery), 0
			}
		}
	}
	return d, wait
}

func (s *sender) finish(r result) {
	if s.running[r.lane]--; r.failure == "" {
		s.succeed(r)
		return
	}
	s.queue.noteAttempt(s.receiver, &r)
	s.isCrowded = s.isCrowded || r.isLate && r.lane == usual && s.running[late] > 0
	if s.failures, r.lane = s.failures+1, usual; r.isLate {
		s.parallel, r.lane = max(s.parallel/2, 1), late
	}
	r.backoff = cmp.Or(r.backoff, &loop.Backoff{First: retryFirst})
	if r.backoff.Max = retryMaxRefused; r.isUnavailable {
		r.backoff.Max = retryMaxUnavailable
		pause := r.retryAfter
		if s.failures >= failuresToSlowDown && time.Since(s.slowedAt) >= paceUnavailable { // attempts that end one after another must not add up their pauses
			pause, s.slowedAt = max(pause, paceUnavailable), time.Now()
		}
		if until := time.Now().Add(pause); until.After(s.notBefore) {
			s.notBefore = until
		}
	}
	r.at = time.Now().Add(max(r.backoff.Next(), r.retryAfter)).UnixMilli() + 1
	heap.Push(&s.retries[r.lane], r.delivery)
}

func (s *sender) succeed(r result) {
	s.queue.noteAttempt(s.receiver, &r)
	growth := 1 / s.parallel
	if s.isCrowded = r.took > s.Timeout/2; s.isCrowded {
		growth /= slowGrowth
	}
	s.parallel = min(s.parallel+growth, parallelMax)
	if s.failures = 0; r.isUsage {
		s.delivered[r.key] |= 1 << r.index
	} else {
		s.queue.markDone(r.key, s.receiver, 1<<r.index)
	}
}

// mark stores the deliveries from batches.
func (s *sender) mark() {
	for key, events := range s.delivered {
		s.queue.markDone(key, s.receiver, events)
		s.markedAt = time.Now()
	}
	clear(s.delivered)
}

// byTime implements heap.Interface.
type byTime []delivery

func (h byTime) Len() int           { return len(h) }
func (h byTime) Less(i, j int) bool { return h[i].at < h[j].at }
func (h byTime) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *byTime) Push(d any)        { *h = append(*h, d.(delivery)) }

func (h *byTime) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
