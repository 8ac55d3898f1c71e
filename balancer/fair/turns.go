package fair

import (
	"math"
	"slices"
)

// Class says how urgent a request is, compared with the others of its tenant. It never changes the tenant's share.
type Class uint8

const (
	Usual      Class = iota
	Proved           // its user has a credential
	Background       // nobody waits for it
)

// sureTurn says that each class gets one of so many turns of those above it, so that it never starves.
const sureTurn = 8

// byUrgency returns the classes, the most urgent one first.
func byUrgency() [3]Class { return [...]Class{Proved, Usual, Background} }

// turns has the queued requests of one class of a tenant. Its clients take turns.
type turns struct {
	queued     int
	lines      []*line // in the order of their turns
	byClient   map[uint64]*line
	passedOver int // turns in a row that it has had while a lower class was waiting
}

// line has the queued requests of one client.
type line struct {
	client  uint64
	waiters []*Waiter
}

// add puts a request at the end of the line of its client.
func (t *turns) add(w *Waiter) {
	l := t.byClient[w.Claim.Client]
	if l == nil {
		if t.byClient == nil {
			t.byClient = map[uint64]*line{}
		}
		l = &line{client: w.Claim.Client}
		t.byClient[l.client], t.lines = l, append(t.lines, l)
	}
	t.queued, l.waiters = t.queued+1, append(l.waiters, w)
}

func (t *turns) remove(w *Waiter) {
	l := t.byClient[w.Claim.Client]
	if l.waiters = without(l.waiters, w); len(l.waiters) == 0 {
		delete(t.byClient, l.client)
		t.lines = without(t.lines, l)
	}
	t.queued--
}

// without removes an element from a list. For the first one this takes no time.
func without[T comparable](list []T, element T) []T {
	if list[0] == element {
		clear(list[:1])
		return list[1:]
	}
	i := slices.Index(list, element)
	return slices.Delete(list, i, i+1)
}

// lane has the queued requests of a tenant that are work, or all its others. So its pages need not wait for its exports.
type lane struct {
	queued  int
	classes [3]turns
}

// lanes are both lanes of a tenant.
type lanes struct {
	plain, work lane
	isWorksTurn bool
}

func (l *lanes) of(c Claim) *lane {
	if c.Work {
		return &l.work
	}
	return &l.plain
}

// nextTurn returns the queued request whose turn it is. If mayWork is false, there must be one that is no work.
func (l *lanes) nextTurn(mayWork bool) *Waiter {
	if l.isWorksTurn = !l.isWorksTurn; l.plain.queued == 0 || mayWork && l.isWorksTurn && l.work.queued > 0 {
		return l.work.nextTurn()
	}
	return l.plain.nextTurn()
}

// all returns the queued requests.
func (l *lanes) all() []*Waiter {
	if l == nil {
		return nil
	}
	return l.waitingSince(math.Inf(1), math.Inf(1))
}

// has reports whether a request to a path is queued.
func (l *lanes) has(path uint64) bool {
	return slices.ContainsFunc(l.all(), func(w *Waiter) bool { return w.Claim.Path == path })
}

// waitingSince is appendSince of both lanes.
func (l *lanes) waitingSince(before, sparedBefore float64) []*Waiter {
	return l.work.appendSince(l.plain.appendSince(nil, before, sparedBefore), before, sparedBefore)
}

// nextTurn returns the queued request whose turn it is.
func (q *lane) nextTurn() *Waiter {
	var t *turns
	below := q.queued
	for _, class := range byUrgency() {
		t = &q.classes[class]
		if below -= t.queued; t.queued == 0 {
			continue
		}
		if t.passedOver++; below > 0 && t.passedOver < sureTurn {
			break
		}
		if t.passedOver = 0; below == 0 {
			break
		}
	}
	l := t.lines[0]
	if len(l.waiters) > 1 && len(t.lines) > 1 {
		t.lines = append(t.lines[1:], l)
	}
	return l.waiters[0]
}

// lastInLine returns a queued request that would wait for long.
func (q *lane) lastInLine() (w *Waiter) {
	for _, class := range byUrgency() {
		if t := &q.classes[class]; t.queued > 0 {
			w = t.lines[0].waiters[len(t.lines[0].waiters)-1]
		}
	}
	return w
}

// isSpared reports whether a flood is not that of this class, but of a lower one, which is refused first.
func (q *lane) isSpared(class Class) bool {
	upTo := 0
	for _, c := range byUrgency() {
		if upTo += q.classes[c].queued; c == class {
			break
		}
	}
	return upTo < q.queued && (upTo < floodMin || 2*upTo < q.queued)
}

// appendSince appends the queued requests that came before a time. Those of a spared class must have come before the second one.
func (q *lane) appendSince(list []*Waiter, before, sparedBefore float64) []*Waiter {
	for _, class := range byUrgency() {
		until := before
		if q.isSpared(class) {
			until = sparedBefore
		}
		for _, l := range q.classes[class].lines {
			for _, w := range l.waiters {
				if w.since >= until {
					break
				}
				list = append(list, w)
			}
		}
	}
	return list
}
