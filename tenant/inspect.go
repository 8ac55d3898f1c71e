package tenant

import (
	"bufio"
	"encoding/csv"
	"io"
	"strconv"
	"strings"
	"time"

	"jetway/internal/sheet"
)

// CacheInfo is the entry of a tenant and its state, for operators.
type CacheInfo struct {
	Facts
	Outcome       Outcome       // result of Lookup
	FromCache     bool          // the entry is from a Cache, not from a List
	Age           time.Duration // age of the entry; negative: not known, see RefreshFailed
	FromPeer      bool          // the entry is from a peer
	RefreshFailed bool          // the last refresh failed, so the entry may be old; it can be Fresh until the next attempt
	Fresh         bool          // the entry needs no refresh yet
}

// Inspector is a Directory that can also describe the state of its entries, for
// operators.
type Inspector interface {
	Directory
	// Inspect is like Lookup, but changes nothing. now is in Unix nanoseconds.
	Inspect(name []byte, now int64) CacheInfo
	// Each calls f for all known tenants, in any order, until f returns false.
	Each(f func(name []byte, facts Facts) bool)
	// Numbers has the names of its plans and domains.
	Numbers() *PlanNumbers
}

// Numbers implements Inspector.
func (c *Cache) Numbers() *PlanNumbers { return c.planNumbers }

// Inspect implements Inspector.
func (l *List) Inspect(name []byte, now int64) CacheInfo {
	f, o := l.Lookup(name, now)
	return CacheInfo{Facts: f, Outcome: o, Fresh: true}
}

// Each implements Inspector.
func (l *List) Each(f func(name []byte, facts Facts) bool) {
	if l != nil {
		l.table.each(f)
	}
}

// Inspect implements Inspector.
func (c *Cache) Inspect(name []byte, now int64) CacheInfo {
	var k key
	sh := c.keyAndShard(&k, name)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if l := sh.known.get(&k); l != nil {
		until := l.freshUntil.Load()
		n := CacheInfo{Facts: sh.known.facts(&k), FromCache: true, Fresh: now < until, RefreshFailed: l.flags()&refreshFailed != 0, FromPeer: l.flags()&fromPeer != 0}
		n.Outcome, n.Age = outcomeOf(n.Facts), time.Duration(now-(until-c.lifetime(&k)))
		if n.RefreshFailed || until == 0 {
			n.Age = -1
		}
		return n
	}
	if l := sh.unknown.get(&k); l != nil && now < l.freshUntil.Load() {
		if l.flags()&lookupFailed != 0 {
			return CacheInfo{Outcome: LookupFailed, FromCache: true, Fresh: true, Age: -1}
		}
		return CacheInfo{Outcome: Unknown, FromCache: true, Fresh: true, Age: -1}
	}
	return CacheInfo{Outcome: NotCached}
}

// factsOf returns an entry in its short form, and notes it for MissingPlans.
func (c *Cache) factsOf(e *Entry) Facts {
	f := c.planNumbers.facts(e)
	if f.Plan != 0 {
		c.stats.lastOfPlan[f.Plan].Store(new(strings.Clone(e.Name)))
	}
	return f
}

// MissingPlans returns the plans that the directory names although r lacks them, each with the tenant that had it last.
// Without any plan in r, the directory has this field for other programs.
func (c *Cache) MissingPlans(r *Resolver) map[string]string {
	missing := map[string]string{}
	for i := range c.stats.lastOfPlan {
		if name := c.stats.lastOfPlan[i].Load(); name != nil && len(r.plans.all) > 0 {
			f := Found{Facts: c.Inspect([]byte(*name), 0).Facts}
			if f.setName([]byte(*name)); f.Plan != 0 && r.Plan(&f) == nil {
				missing[c.planNumbers.PlanOf(&f.Facts)] = *name
			}
		}
	}
	return missing
}

// Each implements Inspector. It holds the lock of one shard at a time.
func (c *Cache) Each(f func(name []byte, facts Facts) bool) {
	for i := range c.shards {
		sh := &c.shards[i]
		sh.mu.Lock()
		more := sh.known.table.Load().each(f)
		sh.mu.Unlock()
		if !more {
			return
		}
	}
}

func (t *table) each(f func(name []byte, facts Facts) bool) (more bool) {
	var buf [MaxName]byte
	for i := range t.entries {
		name := t.nameAt(i, buf[:0])
		if len(name) > 0 && !f(name, t.factsAt(i, t.entries[i].meta.Load())) {
			return false
		}
	}
	return true
}

// Inspect returns the directory entry for the name in f and its state. If there
// is no directory, only the outcome is set.
func (r *Resolver) Inspect(f *Found, now int64) CacheInfo {
	if d, ok := r.directory.(Inspector); ok && f.nameLength > 0 {
		return d.Inspect(f.Name(), now)
	}
	return CacheInfo{Outcome: f.Outcome}
}

// Super returns the name of the super tenant; empty: there is none.
func (r *Resolver) Super() string { return r.super }

// WrittenColumns returns the columns with which ReadCSV reads what WriteCSV has written.
func WrittenColumns() *Columns {
	return &Columns{Domain: "domain", State: "state", Settings: "settings", anySettings: true, IDCellOptional: true}
}

// WriteCSV writes all known tenants in the format of ReadCSV. plans has the
// names of the plans.
func WriteCSV(w io.Writer, d Inspector, plans *PlanNumbers) error {
	// Copy first, so that a slow reader does not block a shard.
	var all []Entry
	names := plans.names()
	for n, name := range names {
		names[n] = sheet.Harmless(name) // a directory can call a plan anything
	}
	width := 4
	d.Each(func(name []byte, f Facts) bool {
		if all = append(all, plans.entry(string(name), f, names)); f.Own != nil {
			width = 7
		} else if f.Domain != 0 || f.State != Active {
			width = max(width, 6)
		}
		return true
	})
	buffered := bufio.NewWriterSize(w, 64<<10)
	out := csv.NewWriter(buffered)
	out.Write([]string{"name", "id", "active", "plan", "domain", "state", "settings"}[:width])
	for i := range all {
		e := &all[i]
		id := strings.TrimPrefix(strconv.FormatInt(int64(e.ID), 10), "0")
		out.Write([]string{e.Name, id, strconv.FormatBool(!e.Inactive), e.Plan, sheet.Harmless(e.Domain), e.State.String(), sheet.Harmless(e.Settings)}[:width])
	}
	out.Flush()
	if err := out.Error(); err != nil {
		return err
	}
	return buffered.Flush()
}

// names returns the names of the plans by number; 0: no plan.
func (p *PlanNumbers) names() map[uint8]string {
	names := map[uint8]string{}
	if p == nil {
		return names
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, n := range p.numbers {
		names[n] = name
	}
	return names
}

// Each calls visit for all active tenants that are known without a query. visit must not keep f, and must not look up tenants.
func (r *Resolver) Each(visit func(f *Found)) {
	r.EachFound(func(f *Found) {
		if !f.Inactive {
			visit(f)
		}
	})
}

// EachID is like Each, but also for the tenants that are disabled.
func (r *Resolver) EachID(visit func(name []byte, id ID)) {
	if d, ok := r.directory.(Inspector); ok {
		d.Each(func(name []byte, facts Facts) bool {
			visit(name, facts.ID)
			return true
		})
	}
}

// EachFound is like Each, but also for the tenants that are disabled.
func (r *Resolver) EachFound(visit func(f *Found)) {
	if d, ok := r.directory.(Inspector); ok {
		var f Found
		d.Each(func(name []byte, facts Facts) bool {
			f.Outcome, f.Facts, f.nameLength = outcomeOf(facts), facts, uint8(copy(f.name[:], name))
			visit(&f)
			return true
		})
	}
}

// EntryOf returns what the directory says of the tenant in f, without its hosts.
func (r *Resolver) EntryOf(f *Found) Entry {
	e := r.plans.numbers.entry(string(f.Name()), f.Facts, nil)
	e.Plan = r.plans.numbers.PlanOf(&f.Facts)
	return e
}
