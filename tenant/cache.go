package tenant

import (
	"context"
	"errors"
	"hash/maphash"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/loop"
)

// CacheConfig limits the queries to a Source and the size of the Cache.
type CacheConfig struct {
	// sql, http: age at which Jetway refreshes an entry; it uses the old entry meanwhile.
	// `jetway status` reports an outage until the next lookup works, and can warn of missing hosts after many deletions.
	// With a single cached tenant, its rename or deletion can look like an outage
	TTL time.Duration `key:"ttl" default:"5m" min:"1ms"`
	// how long Jetway remembers that a tenant does not exist
	NegativeTTL time.Duration `key:"negative_ttl" default:"10s" min:"1ms"`
	// longest wait of a request for a lookup. After `jetway tenants refresh`, a slower directory gives keys 503, and leaves own hosts with their former tenant
	Timeout time.Duration `key:"timeout" default:"250ms" min:"1ms" max:"10s"`
	// largest number of tenants in the cache
	Entries int `key:"entries" default:"1000000" min:"1000" max:"100000000"`
	// largest number of lookups at the same time; it must fit into the listen backlog of an HTTP service, which is 5 for Python's http.server
	Concurrency int `key:"concurrency" default:"16" min:"1" max:"1000"`
	// largest number of lookups of new names per second; 0: no limit. A directory that is down gets one per second, and other new names get 503 until that
	// succeeds. Without requests, as on a standby, Jetway tries every 30 s
	Rate int `key:"rate" default:"1000" max:"1000000"` // refreshes are not included
}

const (
	// cacheShards is the number of independent parts. Readers need no lock; a
	// writer blocks only other writers of the same part. With fewer parts, the
	// tables are larger and fit into huge pages.
	cacheShards = 16
	// negativeEntriesMax is how many names of missing tenants are remembered.
	// Attackers can invent such names, so they have their own table.
	// negativeEntriesMin is the smallest size of this table.
	negativeEntriesMax = 1 << 16
	negativeEntriesMin = 1 << 12
	// noRoomMax is how many tenants without room each shard remembers.
	noRoomMax = 1 << 16
	// refreshGoroutines is the number of goroutines for refreshes, and
	// refreshQueueSize the length of their queue. refreshTimeout limits one query
	// of theirs, unless a request may wait longer.
	refreshGoroutines = 4
	refreshQueueSize  = 4096
	refreshTimeout    = 2 * time.Second
	// refreshRetryDelay is the time until the next attempt after a refresh has
	// failed. failedLookupRetryDelay is the same for a name that is not in the
	// cache.
	refreshRetryDelay      = 5 * time.Second
	failedLookupRetryDelay = time.Second
	// After downAfterFailures failures in a row, the source counts as down. It
	// then gets only one query per downRetryInterval, until one succeeds.
	downAfterFailures = 5
	downRetryInterval = time.Second
	// If a known tenant is missing, knownNamesSampleSize other tenants are looked
	// up before it is removed from the cache. If they are missing, too, the
	// directory counts as incomplete for incompleteFor.
	knownNamesSampleSize      = 8
	quickKnownNamesSampleSize = 3 // while a request waits
	incompleteFor             = 10 * time.Second
)

// Cache is a Directory with entries from a Source. It answers from memory if it
// can. Otherwise it queries the source, once per name at a time, and limits the
// number, the rate and the duration of queries.
//
// If the source is down, slow, empty or sends invalid responses, the cache
// keeps its entries. It is safe for concurrent use.
type Cache struct {
	// DeletedAt keeps out what a peer that was away still has of a deleted tenant. Set it before the cache is used. May be nil.
	DeletedAt DeletedAt
	// OnChange is told of a name that has got another ID, or is newly missing. It must neither block nor use the cache.
	// Set it before the cache is used. May be nil.
	OnChange func(name string)
	// Witness has other entries of the same source. They tell whether it works when the only one of this cache is missing.
	// Set it before the cache is used. May be nil.
	Witness *Cache

	cfg             CacheConfig
	source          Source
	planNumbers     *PlanNumbers
	believesMissing bool // an entry that the source lacks ends, however many others are missing too
	seed            maphash.Seed
	shards          [cacheShards]cacheShard
	namesToRefresh  chan string
	queue           lookupQueue // names for which requests wait
	ctx             context.Context
	cancel          context.CancelFunc

	failures             atomic.Int32                      // number of failures in a row
	sourceRetryAt        atomic.Int64                      // when the source is tried again, in Unix nanoseconds; 0: it is not down
	incompleteUntil      atomic.Int64                      // until then the directory counts as incomplete: remove no tenant, and report none as missing
	lastSuccessStartedAt atomic.Int64                      // when the latest successful lookup began
	probe                atomic.Pointer[sourceProbe]       // the latest one
	exchange             atomic.Pointer[DirectoryExchange] // records new entries for peers; nil: none
	formerRefusals       *sync.Map                         // by name, see KeepRefusalsOf
	allowsAnyID          atomic.Bool
	clock                loop.ClockWatch // only Run uses it
	stats                cacheStats
	forced               forcedRefreshes
}

type cacheShard struct {
	known   store // read without mu
	_       [64]byte
	mu      sync.Mutex // guards all, except reads of known
	unknown store
	noRoom  map[uint64]struct{} // hashes of tenants that had to leave known, or did not fit
	_       [64]byte            // keeps the next shard out of this cache line
}

// NewCache returns an empty Cache. The caller must start Run. numbers are the
// plans of all tenants.
func NewCache(cfg CacheConfig, s Source, numbers *PlanNumbers) *Cache {
	c := &Cache{cfg: cfg, source: s, planNumbers: numbers, seed: maphash.MakeSeed(), formerRefusals: &sync.Map{},
		namesToRefresh: make(chan string, refreshQueueSize),
		queue:          lookupQueue{cfg: cfg, lookups: map[string]*nameLookup{}, misses: map[uint64]int{}}}
	for i := range c.shards {
		c.shards[i].known.init((cfg.Entries+cacheShards-1)/cacheShards, c.seed)
		c.shards[i].unknown.init(negativeEntries(cfg)/cacheShards, c.seed)
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// CopyFrom copies the tenants of the cache that c replaces. Each is refreshed when
// it is used.
func (c *Cache) CopyFrom(old *Cache) {
	c.formerRefusals = old.formerRefusals
	for from, more := uint64(0), true; more; {
		from, more = old.walk(from, func(name string, f Facts, _ *tableEntry) bool {
			c.putStale([]byte(name), f)
			return true
		})
	}
}

func (c *Cache) putStale(name []byte, f Facts) {
	var k key
	sh := c.keyAndShard(&k, name)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.known.put(&k, f, 0, 0)
}

// KeepRefusalsOf is in place of CopyFrom if the source has other settings, because even a new login can lead to other tenants. A name that was
// disabled or had a state stays refused until the source has answered for it.
func (c *Cache) KeepRefusalsOf(old *Cache) {
	c.TakeOverRefusals(old.HandOverRefusals()) // a copy, because old stays in use after a dry run
	old.Each(func(name []byte, f Facts) bool {
		if f.Inactive || f.State != Active {
			c.formerRefusals.Store(string(name), true)
		} else {
			c.formerRefusals.Delete(string(name))
		}
		return true
	})
}

// orRefusal marks the failed lookup of such a name as Facts.Inactive.
func (c *Cache) orRefusal(name []byte, f Facts, o Outcome) (Facts, Outcome) {
	if o == LookupFailed {
		if _, was := c.formerRefusals.Load(string(name)); was {
			f.Inactive = true
		}
	}
	return f, o
}

// negativeEntries returns how many missing names to remember: twice as many as
// can be looked up while such an entry is valid. More would only fill the table
// with expired ones.
func negativeEntries(cfg CacheConfig) int {
	if cfg.Rate <= 0 {
		return negativeEntriesMax
	}
	asked := 2 * float64(cfg.Rate) * cfg.NegativeTTL.Seconds()
	return int(min(max(asked, negativeEntriesMin), negativeEntriesMax))
}

// keyAndShard sets k to the key of a name and returns the shard of the name.
func (c *Cache) keyAndShard(k *key, name []byte) *cacheShard {
	k.set(c.seed, name)
	return &c.shards[k.hash%cacheShards]
}

// Lookup implements Directory. It needs no lock for a tenant with a fresh
// entry.
func (c *Cache) Lookup(name []byte, now int64) (Facts, Outcome) {
	var k key
	sh := c.keyAndShard(&k, name)
	if f, until, there, ok := sh.known.readWithoutLock(&k); ok && there && now < until {
		return f, outcomeOf(f)
	}
	return c.lookupLocking(sh, &k, now)
}

// lookupLocking is Lookup for all other cases: the entry is stale, there is
// none, or it was being changed.
func (c *Cache) lookupLocking(sh *cacheShard, k *key, now int64) (Facts, Outcome) {
	sh.mu.Lock()
	if l := sh.known.get(k); l != nil {
		l.mark(recentlyUsed)
		facts, stale := sh.known.facts(k), now >= l.freshUntil.Load() && l.flags()&refreshing == 0
		if stale {
			l.mark(refreshing)
		}
		sh.mu.Unlock()
		if stale {
			c.queueRefresh(string(k.name), now)
		}
		return facts, outcomeOf(facts)
	}
	outcome := NotCached
	if l := sh.unknown.get(k); l != nil && now < l.freshUntil.Load() {
		l.mark(recentlyUsed)
		outcome = Unknown
		if l.flags()&lookupFailed != 0 {
			outcome = LookupFailed
		}
	}
	sh.mu.Unlock()
	return c.orRefusal(k.name, Facts{}, outcome)
}

// queueRefresh adds a name to the refresh queue. If the queue is full, the old
// entry stays valid for a while.
func (c *Cache) queueRefresh(name string, now int64) {
	select {
	case c.namesToRefresh <- name:
	default:
		c.stats.refreshesDropped.Add(1)
		c.postponeRefresh(name, now)
	}
}

// postponeRefresh keeps the entry of a name valid for a while.
func (c *Cache) postponeRefresh(name string, now int64) {
	var k key
	sh := c.keyAndShard(&k, []byte(name))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if l := sh.known.get(&k); l != nil {
		l.postponeRefresh(now)
	}
}

// postponeRefresh keeps an entry valid for a while, because there is no newer
// one.
func (l *tableEntry) postponeRefresh(now int64) {
	l.freshUntil.Store(now + withJitter(refreshRetryDelay))
	l.clear(refreshing)
	l.mark(refreshFailed)
}

// lifetime returns how long an entry is fresh: the TTL minus up to a tenth. It
// is always the same for one name, so that the age of an entry can be
// calculated from its end.
func (c *Cache) lifetime(k *key) int64 {
	ttl := int64(c.cfg.TTL)
	return ttl - ttl/10*int64(k.hash>>56)/256
}

// withJitter shortens a time randomly by up to a tenth, so that entries that
// were created together do not expire together.
func withJitter(d time.Duration) int64 { return int64(d) - rand.Int64N(int64(d)/10+1) }

// errIncomplete means that the source does not have a tenant, but other known
// tenants are missing as well.
var errIncomplete = errors.New("tenants are missing from the directory")

// save stores the result of a lookup and records it for peers. It returns what
// Lookup should return. mayRemove means that a known tenant may be removed.
func (c *Cache) save(name string, e Entry, err error, mayRemove bool) (Facts, Outcome) {
	if err == nil || errors.Is(err, ErrNotFound) {
		c.formerRefusals.Delete(name)
	}
	facts, outcome, forPeers := c.saveLocal(name, e, err, mayRemove)
	if a := c.exchange.Load(); a != nil && forPeers {
		a.add(name)
	}
	return facts, outcome
}

// saveLocal stores the result of a lookup. forPeers reports whether the source
// gave a result that peers need.
func (c *Cache) saveLocal(name string, e Entry, err error, mayRemove bool) (_ Facts, _ Outcome, forPeers bool) {
	now := time.Now().UnixNano()
	var k key
	sh := c.keyAndShard(&k, []byte(name))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	known := sh.known.get(&k)
	switch {
	case err == nil:
		e.Name = name
		facts := c.factsOf(&e)
		if facts.Own.IsUnreadable() {
			if known != nil && sh.known.facts(&k).ID == facts.ID {
				facts.Own = facts.Own.orLast(sh.known.facts(&k).Own)
			}
			c.stats.badSettings.Store(&SourceError{time.Now(), "tenant " + name + ": " + facts.Own.Problem(), name})
		}
		if c.OnChange != nil && known != nil && sh.known.facts(&k).ID != facts.ID {
			defer c.OnChange(name)
		}
		if evicted := sh.known.put(&k, facts, now+c.lifetime(&k), recentlyUsed); evicted != 0 {
			c.stats.evicted.Add(1)
			sh.addNoRoomLocked(evicted)
		}
		sh.unknown.remove(&k)
		return facts, outcomeOf(facts), true
	case known != nil && !(errors.Is(err, ErrNotFound) && mayRemove):
		known.postponeRefresh(now)
		facts := sh.known.facts(&k)
		return facts, outcomeOf(facts), false
	case errors.Is(err, ErrNotFound):
		if was := sh.unknown.get(&k); c.OnChange != nil && (was == nil || was.flags()&lookupFailed != 0) {
			defer c.OnChange(name)
		}
		sh.known.remove(&k)
		sh.unknown.put(&k, Facts{}, now+withJitter(c.cfg.NegativeTTL), 0)
		return Facts{}, Unknown, known != nil
	}
	sh.unknown.put(&k, Facts{}, now+int64(failedLookupRetryDelay), lookupFailed)
	return Facts{}, LookupFailed, false
}

// addNoRoomLocked remembers a tenant for which there is no room, so that its next
// lookup comes before those of invented names.
func (sh *cacheShard) addNoRoomLocked(hash uint64) {
	if sh.noRoom == nil || len(sh.noRoom) >= noRoomMax {
		sh.noRoom = map[uint64]struct{}{}
	}
	sh.noRoom[hash] = struct{}{}
}

// hadNoRoom reports whether a name is a tenant for which there was no room.
func (c *Cache) hadNoRoom(name []byte) bool {
	var k key
	sh := c.keyAndShard(&k, name)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	_, ok := sh.noRoom[k.hash]
	return ok
}

func outcomeOf(f Facts) Outcome {
	if f.Inactive {
		return Inactive
	}
	return Known
}

// Len implements Directory.
func (c *Cache) Len() int {
	n := 0
	for i := range c.shards {
		sh := &c.shards[i]
		sh.mu.Lock()
		n += sh.known.len()
		sh.mu.Unlock()
	}
	return n
}
