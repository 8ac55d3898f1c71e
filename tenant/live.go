package tenant

import (
	"hash/maphash"
	"iter"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// Live is a directory that is completely in memory, and changes one tenant at a time. One goroutine at a time can change
// it, while any number reads it.
type Live struct {
	// Missing returns the outcome for what it lacks: Unknown if it has all, NotCached if the rest is about to arrive, and
	// otherwise LookupFailed. It must take no lock.
	Missing func() Outcome
	// Version returns about the time of the last change of a tenant, which is the same at all sites; 0: it has never had the ID.
	Version func(ID) int64

	Hosts           Owned[*OwnHost]
	Keys, IssuerIDs Owned[string] // to the names of their tenants; a key is the bytes of its hash

	numbers *PlanNumbers
	seed    maphash.Seed
	count   atomic.Int64
	shards  [liveShards]struct {
		mu    sync.Mutex // for writers, and readers that meet one
		names store
	}
}

// liveShards is so large that no request notices when the table of one grows.
const liveShards = 256

// NewLive returns a directory without tenants.
func NewLive(numbers *PlanNumbers) *Live {
	l := &Live{Missing: func() Outcome { return Unknown }, Version: func(ID) int64 { return 0 }, numbers: numbers, seed: maphash.MakeSeed()}
	l.Hosts.seed, l.Keys.seed, l.IssuerIDs.seed = l.seed, l.seed, l.seed
	for i := range l.shards {
		l.shards[i].names.init(math.MaxInt, l.seed)
		l.shards[i].names.isDense = true
	}
	return l
}

// Put adds a tenant, or replaces the one with its name.
func (l *Live) Put(e *Entry) { l.change(e.Name, new(l.numbers.facts(e))) }

// Remove removes a name.
func (l *Live) Remove(name string) { l.change(name, nil) }

// change gives a name its facts; nil: it removes the name.
func (l *Live) change(name string, f *Facts) {
	var k key
	k.set(l.seed, []byte(name))
	sh := &l.shards[k.hash%liveShards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	before := sh.names.len()
	if f != nil {
		sh.names.put(&k, *f, 0, 0)
	} else {
		sh.names.remove(&k)
	}
	l.count.Add(int64(sh.names.len() - before))
}

// Get returns the entry of a name, without asking Missing.
func (l *Live) Get(name []byte) (f Facts, there bool) {
	var k key
	k.set(l.seed, name)
	sh := &l.shards[k.hash%liveShards]
	f, _, there, ok := sh.names.readWithoutLock(&k)
	if ok {
		return f, there
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.names.get(&k) != nil {
		return sh.names.facts(&k), true
	}
	return Facts{}, false
}

// Lookup implements Directory.
func (l *Live) Lookup(name []byte, _ int64) (Facts, Outcome) {
	missing := l.Missing() // first, because the tenant can arrive meanwhile
	if f, there := l.Get(name); there {
		return f, outcomeOf(f)
	}
	return Facts{}, missing
}

// arrivalWait is how long a request waits for a tenant that may be about to arrive.
const arrivalWait = 5 * time.Second

// await calls find until that succeeds, or nothing more is to be expected. It returns Known, Unknown or LookupFailed.
func (l *Live) await(find func() bool) Outcome {
	for waited := time.Duration(0); waited < arrivalWait; waited += arrivalWait / 250 {
		if missing := l.Missing(); find() {
			return Known
		} else if missing != NotCached {
			return missing
		}
		time.Sleep(arrivalWait / 250)
	}
	return LookupFailed
}

// Fetch implements Directory.
func (l *Live) Fetch(name []byte, _ uint64) (f Facts, o Outcome) {
	if o = l.await(func() (there bool) { f, there = l.Get(name); return there }); o == Known {
		o = outcomeOf(f)
	}
	return f, o
}

// Len implements Directory.
func (l *Live) Len() int { return int(l.count.Load()) }

// Numbers implements Inspector.
func (l *Live) Numbers() *PlanNumbers { return l.numbers }

// Inspect implements Inspector.
func (l *Live) Inspect(name []byte, now int64) CacheInfo {
	f, o := l.Lookup(name, now)
	return CacheInfo{Facts: f, Outcome: o, Fresh: true}
}

// Each implements Inspector. It holds no lock while it calls f.
func (l *Live) Each(f func(name []byte, facts Facts) bool) {
	type copied struct {
		end   int // of its name
		facts Facts
	}
	var names []byte
	var list []copied
	for i := range l.shards {
		names, list = names[:0], list[:0]
		l.shards[i].mu.Lock()
		l.shards[i].names.table.Load().each(func(name []byte, facts Facts) bool {
			names = append(names, name...)
			list = append(list, copied{len(names), facts})
			return true
		})
		l.shards[i].mu.Unlock()
		begin := 0
		for _, c := range list {
			if !f(names[begin:c.end], c.facts) {
				return
			}
			begin = c.end
		}
	}
}

// Credentials returns its keys and issuer's IDs.
func (l *Live) Credentials() Credentials {
	return Credentials{Keys: &Aliases{live: l, owned: &l.Keys}, IssuerIDs: &Aliases{live: l, owned: &l.IssuerIDs}}
}

// findOwned returns what a Live has for an alias. It can block like Fetch.
func (l *Live) findOwned[T any](o *Owned[T], alias []byte) (value T, outcome Outcome) {
	outcome = l.await(func() bool {
		var owner ID
		value, owner = o.Get(alias)
		return owner != 0
	})
	return value, outcome
}

// Owned has things that belong to one tenant each, by their names.
type Owned[T any] struct {
	// OnChange is called after Set. It must not block, and can be nil.
	OnChange func(name string)

	seed   maphash.Seed
	count  atomic.Int64
	shards [liveShards]struct {
		mu  sync.RWMutex
		all map[string]owned[T]
	}
}

type owned[T any] struct {
	value T
	owner ID
}

// Get returns a thing and its tenant; 0: there is none.
func (o *Owned[T]) Get(name []byte) (T, ID) {
	sh := &o.shards[maphash.Bytes(o.seed, name)%liveShards]
	sh.mu.RLock()
	defer sh.mu.RUnlock()
	found := sh.all[string(name)]
	return found.value, found.owner
}

// Set gives a thing to a tenant; 0: it removes it.
func (o *Owned[T]) Set(name string, value T, owner ID) {
	if o.OnChange != nil {
		defer o.OnChange(name)
	}
	sh := &o.shards[maphash.String(o.seed, name)%liveShards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.all == nil {
		sh.all = map[string]owned[T]{}
	}
	before := len(sh.all)
	if sh.all[name] = (owned[T]{value, owner}); owner == 0 {
		delete(sh.all, name)
	}
	o.count.Add(int64(len(sh.all) - before))
}

// All returns the things by their names, in no certain order.
func (o *Owned[T]) All() iter.Seq2[string, T] {
	return func(yield func(string, T) bool) {
		for i := range o.shards {
			o.shards[i].mu.RLock()
			all := maps.Clone(o.shards[i].all)
			o.shards[i].mu.RUnlock()
			for name, found := range all {
				if !yield(name, found.value) {
					return
				}
			}
		}
	}
}

// Len returns the number of things.
func (o *Owned[T]) Len() int { return int(o.count.Load()) }
