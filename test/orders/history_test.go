package orders

import (
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// history is what has happened in a run. All times count from began.
type history struct {
	began       time.Time
	hasDatabase bool

	notes    sync.Mutex // guards all below
	journal  []string
	kinds    []kind
	orders   map[string][]given // by name of the kind
	seen     map[view][]sight
	runs     map[*balancer]int // odd while its process changes
	losses   []span            // from the loss of a folder until all are in step again
	replaced []span            // losses of folders while a database worked
	settled  []span
	ids      map[int64]span
	twice    [][2]span
	owners   map[string][]owner
}

const never = time.Duration(math.MaxInt64)

type span struct {
	at          *balancer
	from, until time.Duration
}

// given is an order that was not refused.
type given struct {
	span
	number       int
	savers       []*balancer // by its response
	isInDatabase bool
}

// view is a kind at one process. A process never forgets, but the next one can lack what was not confirmed.
type view struct {
	kind string
	at   *balancer
	run  int
}

type sight struct {
	span
	effect string
}

// owner is the domain that may serve a tenant; empty: none, because its data is copied.
type owner struct {
	since  time.Duration
	domain string
}

func newHistory() *history {
	return &history{began: time.Now(), orders: map[string][]given{}, seen: map[view][]sight{}, runs: map[*balancer]int{}, ids: map[int64]span{},
		kinds: slices.DeleteFunc(kinds(), func(k kind) bool { return k.needsAll || k.name == "keys" }), owners: map[string][]owner{"cut1": {{0, "a"}}, "cut2": {{0, "a"}}}}
}

func (h *history) now() time.Duration { return time.Since(h.began) }

func (h *history) note(change func()) {
	h.notes.Lock()
	defer h.notes.Unlock()
	change()
}

func (h *history) say(format string, args ...any) {
	h.note(func() {
		h.journal = append(h.journal, fmt.Sprintf("%7.3f ", h.now().Seconds())+fmt.Sprintf(format, args...))
	})
}

func (h *history) subjects() (list []kind) {
	h.note(func() { list = slices.Clone(h.kinds) })
	return list
}

func (h *history) noteUnsteady(b *balancer) { h.note(func() { h.runs[b] |= 1 }) }
func (h *history) noteSteady(b *balancer)   { h.note(func() { h.runs[b] = h.runs[b] | 1 + 1 }) }
func (h *history) noteLoss(b *balancer) {
	h.note(func() { h.losses = append(h.losses, span{b, h.now(), never}) })
}

func (h *history) noteLossBesideDatabase(b *balancer) {
	h.note(func() { h.replaced = append(h.replaced, span{b, h.now(), h.now()}) })
}

func (h *history) noteSettled(began time.Time) {
	h.note(func() {
		h.settled = append(h.settled, span{nil, began.Sub(h.began), h.now()})
		for i := range h.losses {
			h.losses[i].until = min(h.losses[i].until, h.now())
		}
	})
}

func (h *history) noteOwner(tenant, domain string) {
	h.note(func() { h.owners[tenant] = append(h.owners[tenant], owner{h.now(), domain}) })
}

func (h *history) noteID(id int64, b *balancer, began time.Time) {
	h.note(func() {
		now := span{b, began.Sub(h.began), h.now()}
		if first, is := h.ids[id]; is {
			h.twice = append(h.twice, [2]span{first, now})
		}
		h.ids[id] = now
	})
}

// order gives an order at one of the load balancers that it must reach.
func (h *history) order(k kind, n int, b *balancer, reach []*balancer) {
	o := given{span: span{at: b, from: h.now()}, number: n}
	r := k.give(b, n)
	o.until, o.isInDatabase = h.now(), h.hasDatabase && r.status == 200 && !r.NotInDatabase
	h.say("%s %s %d, to be %s, sent %.3f: %d %s", b.Name, k.name, n, k.effect(n), o.from.Seconds(), r.status, brief(r))
	if r.isRefused() {
		return
	}
	byName := !slices.ContainsFunc(r.Lacking, func(name string) bool { return !strings.HasPrefix(name, "lb") }) // else it was never reached
	for _, other := range reach {
		if r.status == 200 && !slices.Contains(r.Lacking, other.Name) && (byName || other == b) {
			o.savers = append(o.savers, other)
		}
	}
	h.note(func() {
		if h.orders[k.name] = append(h.orders[k.name], o); !slices.ContainsFunc(h.kinds, func(known kind) bool { return known.name == k.name }) {
			h.kinds = append(h.kinds, k)
		}
	})
}

func (h *history) observe(k kind, b *balancer) {
	v, s := view{kind: k.name, at: b}, sight{span: span{at: b, from: h.now()}}
	h.note(func() { v.run = h.runs[b] })
	s.effect, s.until = k.look(b), h.now()
	h.note(func() {
		if v.run%2 == 1 || v.run != h.runs[b] { // either process can have responded
			v.run = -int(s.from)
		}
		if s.effect != "" {
			h.seen[v] = append(h.seen[v], s)
		}
	})
}

// isBlind reports whether the load balancer served without its folder, and may not have reached another one.
func (h *history) isBlind(s span) bool {
	return slices.ContainsFunc(h.losses, func(l span) bool { return l.at == s.at && l.from <= s.until && s.from <= l.until })
}

// due returns from when a process that runs at a time must have an order, or a later one.
func (h *history) due(o given, b *balancer, at time.Duration) time.Duration {
	keeps := func(b *balancer, until time.Duration) bool {
		isSince := func(l span) bool { return l.at == b && o.from <= l.from && l.from <= until }
		return slices.Contains(o.savers, b) && !slices.ContainsFunc(h.losses, isSince) && (o.isInDatabase || !slices.ContainsFunc(h.replaced, isSince))
	}
	if keeps(b, at) {
		return o.until
	}
	for _, s := range h.settled {
		if s.from < o.until {
			continue
		}
		if o.isInDatabase || slices.ContainsFunc(o.savers, func(b *balancer) bool { return keeps(b, s.until) }) {
			return s.until
		}
		break
	}
	return never
}

// operations returns the history of a view. The input of an order is its number, and the output of a sight its effect.
func (h *history) operations(v view, sights []sight) (list []porcupine.Operation) {
	last, due := sights[len(sights)-1].until, never
	for _, o := range slices.Backward(h.orders[v.kind]) {
		if due = min(due, h.due(o, v.at, last)); o.from <= last {
			list = append(list, porcupine.Operation{Input: o.number, Call: int64(o.from), Return: int64(due)})
		}
	}
	for _, s := range sights {
		list = append(list, porcupine.Operation{Input: 0, Output: s.effect, Call: int64(s.from), Return: int64(s.until)})
	}
	return list
}

// judge checks the promises. What docs/orders.md says of lost folders is counted apart.
func (h *history) judge(f *fleet, sum *tally) {
	for v, all := range h.seen {
		k := h.kinds[slices.IndexFunc(h.kinds, func(k kind) bool { return k.name == v.kind })]
		latest := porcupine.Model{Init: func() any { return 0 }, Step: func(state, input, output any) (bool, any) {
			return output == nil || output == k.effect(state.(int)), max(state.(int), input.(int))
		}}
		sights := slices.DeleteFunc(slices.Clone(all), func(s sight) bool { return h.isBlind(s.span) })
		sum.add("effects checked", len(sights))
		if len(sights) > 0 && !porcupine.CheckOperations(latest, h.operations(v, sights)) {
			var seen []string
			for _, s := range sights {
				seen = append(seen, fmt.Sprintf("%.3f %s", s.from.Seconds(), s.effect))
			}
			f.t.Errorf("%s at %s: an order was lost, late or undone: %s", v.kind, v.at.Name, strings.Join(seen, ", "))
		} else if len(sights) < len(all) && !porcupine.CheckOperations(latest, h.operations(v, all)) {
			sum.add("apart: kinds that were stale without a folder", 1)
		}
	}
	for _, list := range h.orders {
		for _, o := range list {
			if sum.add("orders", 1); len(o.savers) > 0 && h.due(o, nil, never) == never {
				sum.add("apart: orders that only a lost folder had", 1)
			}
		}
	}
	sum.add("IDs", len(h.ids))
	for _, pair := range h.twice {
		if first := pair[0]; slices.ContainsFunc(h.losses, func(l span) bool { return l.at == first.at && first.from <= l.until && l.from <= pair[1].until }) || h.isBlind(pair[1]) {
			sum.add("apart: IDs given again after a lost folder", 1)
		} else {
			f.t.Errorf("one ID was given by %s at %v and by %s at %v",
				first.at.Name, first.from, pair[1].at.Name, pair[1].from)
		}
	}
	h.judgeCutovers(f, sum)
	if f.t.Failed() || os.Getenv("JETWAY_JOURNAL") != "" {
		f.t.Log("\n" + strings.Join(h.journal, "\n"))
	}
}

func (h *history) judgeCutovers(f *fleet, sum *tally) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, a := range f.arrivals {
		parts := strings.Split(a.path, "/") // tenant, load balancer, and when it was sent
		if len(parts) != 4 || h.owners[parts[1]] == nil {
			continue
		}
		sent, _ := strconv.ParseInt(parts[3], 10, 64)
		at, owners := a.at.Sub(h.began), h.owners[parts[1]]
		now := owners[slices.IndexFunc(append(slices.Clone(owners), owner{since: never}), func(o owner) bool { return o.since > at })-1]
		switch b := f.all[slices.IndexFunc(f.all, func(b *balancer) bool { return b.Name == parts[2] })]; {
		case now.domain == a.domain:
			sum.add("writes in the right domain", 1)
		case h.isBlind(span{b, time.Duration(sent), at}):
			sum.add("apart: writes in a wrong domain without a folder", 1)
		default:
			f.t.Errorf("at %.3f, %s has reached domain %s in place of %q", at.Seconds(), a.path, a.domain, now.domain)
		}
	}
}

// tally has the counts of all runs.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (t *tally) add(name string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[string]int{}
	}
	t.counts[name] += n
}

func (t *tally) String() (text string) {
	for _, name := range slices.Sorted(maps.Keys(t.counts)) {
		text += fmt.Sprintf("\n%7d %s", t.counts[name], name)
	}
	return text
}
