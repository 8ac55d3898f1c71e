// Package meter counts the requests of each tenant, once, for three purposes: the figures of the
// last hour and day (history.go, day.go), usage for bills (TakeUsage) and quotas (quota.go, reserve.go).
//
// A tenant needs memory from its first request until an hour after its last one, and less for a day. A request locks
// only the shard of its tenant. This package knows no files and no peers, and starts no goroutines:
// app/usage calls its periodic work.
package meter

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/tenant"
)

const shardCount = 256

// Meter has the counts of one process. It is safe for concurrent use.
type Meter struct {
	// OnTenant is called before Admit first checks an account, and can call AddSpent. May be nil.
	OnTenant func(account string)
	// WhoHas returns the tenant that has a name now. IsPast reports whether one is deleted, or another one has its name.
	// WasOfOther reports whether another tenant than this one has ever lost a name. None may block or call the Meter. All can be nil.
	WhoHas     func(name string) tenant.Who
	IsPast     func(name string, who tenant.Who) bool
	WasOfOther func(name string, id tenant.ID) bool

	seed         maphash.Seed
	minute       atomic.Int64 // the one that is being counted, since 1970
	day          atomic.Int32 // of the quotas, since 1970
	quotas       atomic.Bool  // a plan has one
	byService    atomic.Bool  // see SetCounting
	hasCurrent   atomic.Bool  // a request has reserved something, or a quota for a minute has counted it
	ofPeers      atomic.Pointer[Current]
	survey       atomic.Pointer[Survey]
	shards       [shardCount]shard
	costly, free kindSet // apart, so that many free kinds displace no costly one
}

type shard struct {
	mu         sync.Mutex          // guards all below, and what they point to
	tenants    map[string]*entry   // by label
	spent      map[string]*account // of all tenants with usage in this month, if there are quotas
	paths      []*pathTable
	hasLimited bool       // one of its entries is
	strangers  *strangers // nil: it has had none
	days       days
	_          [40]byte // cache lines of its own
}

// entry is an active tenant. Requests without a tenant can have one in each shard, with the name "".
type entry struct {
	Tenant
	label     string
	rows      []*row
	pulse     pulse
	isBound   bool       // OnTenant has got it
	running   int32      // requests that Admit has let in, and that are not counted yet
	hasQuota  bool       // Admit has seen it since the last RecentlySpent
	hasPlan   bool       // a sample has set Plan
	isLimited bool       // see TakeLimited
	byMinute  bool       // its history keeps single minutes
	uses      *scopeUse  // a list; nil: no quota is for one service or an amount
	pathStep  uint64     // a request with less time counts for paths only by chance
	paths     *pathTable // nil: it has none
	// Most tenants have one row. Beside the entry, it costs fewer cache misses.
	firstRows [1]*row
	firstRow  row
}

// row has the counts of a tenant in one domain of one service.
type row struct {
	service, domain string
	now             Figures // of this minute
	total           []byte  // packed Figures of all earlier minutes
	past            []byte  // the spans of the last hour
	billed          Counts  // now.Counts minus this is what TakeUsage has not taken; it can wrap around
	amounts         Amounts // that TakeUsage has not taken
}

func (r *row) unbilled() Counts {
	c := r.now.Counts
	for i := range c {
		c[i] -= r.billed[i]
	}
	return c
}

// resetNow removes the figures of this minute, but not their usage.
func (r *row) resetNow() {
	for i := range r.billed {
		r.billed[i] -= r.now.Counts[i]
	}
	r.now.reset()
}

// New returns a Meter that has counted nothing.
func New(now time.Time) *Meter {
	m := &Meter{seed: maphash.MakeSeed()}
	m.minute.Store(now.Unix() / 60)
	m.SetPeersCurrent(Current{})
	return m
}

// Sample is what a request adds. A long one can be counted in several parts.
type Sample struct {
	Service, Domain string // empty: the request did not get that far, or Jetway itself has served it
	Counts          Counts
	Amounts         Amounts
	Method, Path    []byte        // see Paths
	PathMicros      uint64        // 0: it counts for no path
	Plan            uint8         // see tenant.Facts
	Ended           bool          // this is its last part, to which the other fields belong
	Took            time.Duration // response time
	IsIdle          bool          // a rule says that it only waits, so it is never slow
	Reason          string        // why Jetway refused it or cut it off; empty: it did not
	Failed          bool          // the tenant has suffered an error
	Limited         bool          // a limit of its tenant has refused it
	Unserved        bool          // it has failed, or Jetway has refused it; not if it only asks for a login
	Barred          bool          // its tenant's state or quota has refused it, and will refuse the next ones too
	Stranger        []byte        // the name in an unserved request without a known tenant
	Admitted        bool          // Admit has let it in; set it in the part that counts its status
	OnlyNamed       bool          // anybody can have sent it: it is in the tenant's figures, but in the usage of no tenant
	Unbilled        bool          // it is only in the figures
}

// Count adds a sample. tenant is a label, see AppendLabel. It is empty for requests without a known tenant. They are spread over the
// shards by spread, which can be any number that stays the same for a while.
func (m *Meter) Count(tenant []byte, spread uint32, s *Sample) {
	sh, bucket, notBilled := m.shardFor(tenant, spread, s), 0, s.Unbilled || s.OnlyNamed && len(tenant) > 0
	if notBilled && !s.Unbilled {
		m.billNobody(spread, s)
	}
	if s.Ended {
		bucket = bucketOf(s.Took)
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e := sh.entry(tenant)
	if s.Counts.Requests() > 0 || !e.hasPlan { // the rest of a stream has the plan with which that began
		e.Plan, e.hasPlan = s.Plan, true
	}
	r := e.row(s.Service, s.Domain)
	r.now.Counts.Add(&s.Counts)
	if notBilled {
		r.billed.Add(&s.Counts)
	}
	if len(s.Amounts) > 0 {
		if r.now.Amounts.AddAll(s.Amounts); !notBilled {
			m.billAmounts(e, r, s.Amounts)
		}
	}
	if s.PathMicros > 0 && len(tenant) > 0 {
		sh.countPath(e, s)
	}
	if s.Admitted {
		e.running--
		if u := e.findUse(scope{service: s.Service}); u != nil && u.running > 0 {
			u.running--
		}
	}
	if !s.Ended {
		return
	}
	r.now.Times.add(bucket, 1)
	if s.Reason != "" {
		r.now.addReason(s.Reason, 1)
		if s.Limited {
			e.isLimited, sh.hasLimited = true, true
		}
	}
	if queued := s.Counts[QueueMicros]; queued > 0 { // a tenant that waits alone is paused or floods, which is no suffering
		bucket = bucketOf(s.Took - time.Duration(queued)*time.Microsecond)
	}
	if e.pulse.count(bucket, s); len(s.Stranger) > 0 {
		if sh.strangers == nil {
			sh.strangers = new(strangers)
		}
		sh.strangers.count(s.Stranger)
	}
}

func (m *Meter) billAmounts(e *entry, r *row, a Amounts) {
	r.amounts.AddAll(a)
	for u := e.uses; u != nil; u = u.next {
		if n := a.Get(u.amount); n > 0 && (u.service == "" || u.service == r.service) {
			u.note(int64(n), m.minute.Load())
			if u.hasQuota = true; u.perMinute {
				m.noteCurrent()
			}
		}
	}
}

// billNobody adds a sample to the usage under the empty name, but not to its figures.
func (m *Meter) billNobody(spread uint32, s *Sample) {
	sh := m.shardFor(nil, spread, s)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	r := sh.entry(nil).row(s.Service, s.Domain)
	for i, n := range s.Counts {
		r.billed[i] -= n
	}
	r.amounts.AddAll(s.Amounts)
}

func (m *Meter) shardFor(tenant []byte, spread uint32, s *Sample) *shard {
	const shardsOfDomain = 4 // each has its own row
	if len(tenant) > 0 {
		return &m.shards[maphash.Bytes(m.seed, nameIn(tenant))%shardCount]
	}
	return &m.shards[(maphash.String(m.seed, s.Domain)+uint64(spread%shardsOfDomain))%shardCount]
}

func (m *Meter) shardOf(account string) *shard {
	label, _ := SplitAccount(account)
	tenant, _, _ := strings.Cut(label, "#")
	if tenant == "" {
		return &m.shards[0]
	}
	return &m.shards[maphash.String(m.seed, tenant)%shardCount]
}

// eachShard calls f for all shards, each with its lock held.
func (m *Meter) eachShard(f func(*shard)) {
	for i := range m.shards {
		m.shards[i].locked(f)
	}
}

func (sh *shard) locked(f func(*shard)) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	f(sh)
}

// entry returns the entry of a tenant, and adds it if it is new.
func (sh *shard) entry(tenant []byte) *entry {
	e := sh.tenants[string(tenant)]
	if e == nil {
		if sh.tenants == nil {
			sh.tenants = map[string]*entry{}
		}
		e = &entry{label: string(tenant)}
		e.Name, e.Who = SplitLabel(e.label)
		sh.tenants[e.label] = e
	}
	return e
}

// row returns a row, and adds it if it is new. Without tenants, one entry has thousands of them, so
// they are sorted.
func (e *entry) row(service, domain string) *row {
	lo, hi := 0, len(e.rows)
	for lo < hi {
		mid := (lo + hi) / 2
		switch r := e.rows[mid]; {
		case r.service == service && r.domain == domain:
			return r
		case r.service < service || r.service == service && r.domain < domain:
			lo = mid + 1
		default:
			hi = mid
		}
	}
	if len(e.rows) == 0 {
		e.firstRow = row{service: service, domain: domain}
		e.rows = append(e.firstRows[:0], &e.firstRow)
	} else {
		e.rows = slices.Insert(e.rows, lo, &row{service: service, domain: domain})
	}
	return e.rows[lo]
}

// Active returns the number of tenants with requests in the last hour.
func (m *Meter) Active() (n int) {
	m.eachShard(func(sh *shard) {
		if n += len(sh.tenants); sh.tenants[""] != nil {
			n--
		}
	})
	return n
}

// Busiest returns the n tenants with most requests in about the last hour.
func (m *Meter) Busiest(n int) (names []string) {
	type busy struct {
		name string
		load float32
	}
	var all []busy
	least := float32(-1)
	cut := func() {
		slices.SortFunc(all, func(a, b busy) int { return cmp.Or(cmp.Compare(b.load, a.load), cmp.Compare(a.name, b.name)) })
		if len(all) > n {
			least, all = all[n].load, all[:n]
		}
	}
	for i := range m.shards {
		m.shards[i].locked(func(sh *shard) {
			for _, e := range sh.tenants {
				if e.Name != "" && e.pulse.load >= least && !m.isPast(e) {
					all = append(all, busy{e.Name, e.pulse.load})
				}
			}
		})
		if len(all) > 2*n {
			cut()
		}
	}
	cut()
	for _, t := range all {
		names = append(names, t.name)
	}
	return names
}

// TakeUsage calls bill for all that was counted since the last call. It can call it several times
// for one tenant and service. bill must not block, keep the amounts, or call the Meter.
func (m *Meter) TakeUsage(bill func(of *Tenant, service string, c *Counts, a Amounts)) {
	day, quotas := m.day.Load(), m.quotas.Load()
	var c Counts
	m.eachShard(func(sh *shard) {
		for _, e := range sh.tenants {
			for _, r := range e.rows {
				if c = r.unbilled(); c == (Counts{}) && len(r.amounts) == 0 {
					continue
				}
				bill(&e.Tenant, r.service, &c, r.amounts)
				if quotas && e.label != "" {
					m.EachAccount(e.label, r.service, &c, r.amounts, func(account string, use Use) { sh.account(account).own.Add(Spent{day, use, use}) })
				}
				r.billed, r.amounts = r.now.Counts, r.amounts[:0]
			}
		}
	})
}
