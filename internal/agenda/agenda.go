// Package agenda says which of many names is due next, so that their owner need not look at all of them again and again.
package agenda

import (
	"container/heap"
	"context"
	"sync"
	"time"

	"jetway/internal/loop"
)

// Agenda has at most one time for each name. It is safe for concurrent use, but only one goroutine can wait.
type Agenda struct {
	wake  chan struct{}
	timer *time.Timer

	mu     sync.Mutex // guards all below
	byName map[string]*entry
	queue  queue
	clock  loop.ClockWatch
}

type entry struct {
	name  string
	at    int64 // Unix milliseconds
	index int
}

// New returns an empty Agenda.
func New() *Agenda { return &Agenda{wake: make(chan struct{}, 1), byName: map[string]*entry{}} }

// Add makes a name due at a time, unless it is due earlier.
func (a *Agenda) Add(name string, at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	e, ms := a.byName[name], at.Add(time.Millisecond-1).UnixMilli()
	switch {
	case e == nil:
		e = &entry{name: name, at: ms}
		a.byName[name] = e
		heap.Push(&a.queue, e)
	case ms < e.at:
		e.at = ms
		heap.Fix(&a.queue, e.index)
	default:
		return
	}
	if e.index == 0 {
		a.Wake()
	}
}

// Take removes and returns the name that has been due for longest. ok is false if none is due.
// If the clock was set back, all names come earlier by as much, so the caller must check what is planned for a time of day.
func (a *Agenda) Take(now time.Time) (name string, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if by := a.clock.SetBackBy(now); by > 0 {
		for _, e := range a.queue {
			e.at -= by.Milliseconds()
		}
	}
	if len(a.queue) == 0 || a.queue[0].at > now.UnixMilli() {
		return "", false
	}
	e := heap.Pop(&a.queue).(*entry)
	delete(a.byName, e.name)
	return e.name, true
}

// Wake ends the current or the next call of Wait.
func (a *Agenda) Wake() { loop.Signal(a.wake) }

// Wait returns when a name may be due, at the latest after most. It reports whether ctx goes on.
func (a *Agenda) Wait(ctx context.Context, most time.Duration) bool {
	a.mu.Lock()
	if len(a.queue) > 0 {
		most = min(most, time.Until(time.UnixMilli(a.queue[0].at)))
	}
	a.mu.Unlock()
	if a.timer == nil {
		a.timer = time.NewTimer(most)
	}
	a.timer.Reset(most)
	select {
	case <-ctx.Done():
	case <-a.wake:
	case <-a.timer.C:
	}
	return ctx.Err() == nil
}

// queue implements heap.Interface.
type queue []*entry

func (q queue) Len() int           { return len(q) }
func (q queue) Less(i, j int) bool { return q[i].at < q[j].at }

func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

func (q *queue) Push(e any) {
	e.(*entry).index = len(*q)
	*q = append(*q, e.(*entry))
}

func (q *queue) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last], *q = nil, (*q)[:last]
	return e
}
