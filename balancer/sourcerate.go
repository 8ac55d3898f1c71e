package balancer

import (
	"math/bits"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"jetway/tenant/admission"
)

// sourceWindow is the time of which limits.source_rate is the average.
const sourceWindow = 10 * time.Second

// sourceRates limits the requests of client addresses. Its size is fixed, so that a client with many
// addresses cannot fill the memory. Each address has two entries, and the lower one counts, because
// another address can use one of them. Two requests at the same moment can count as one.
type sourceRates struct {
	seed     uint64                // so that nobody can choose an address with the entries of another one
	arrivals [1 << 16]atomic.Int64 // theoretical ones, as in admission.Admission
}

// SourceLimit limits the requests of each client address, for all rules that have it, whatever their clusters are.
type SourceLimit struct {
	Counts   *SourceCounts
	Scope    string // tells it from others with these Counts
	Rates    []SourceRate
	InFlight int // the most requests at one time; 0: no limit
	Exempt   []netip.Prefix
}

// SourceRate is an average, and the number of requests that can come at once.
type SourceRate struct {
	PerSecond float64
	AtOnce    int // 0: as many as in sourceWindow
}

// times returns the nanoseconds between two requests, and in how many there can be atOnce.
func (r SourceRate) times() (step, window int64, atOnce int) {
	step = int64(float64(time.Second) / r.PerSecond)
	if r.AtOnce > 0 {
		return step, step * int64(r.AtOnce), r.AtOnce
	}
	return step, max(int64(sourceWindow), step), max(int(r.PerSecond*sourceWindow.Seconds()), 1)
}

// ratesByWindow keeps slow rates apart, because their entries lie far in the future: a faster rate would take them for a wrong clock.
// The windows of one table are below a minute, or differ by less than a factor of two.
type ratesByWindow [12]atomic.Pointer[sourceRates]

func (t *ratesByWindow) of(rate SourceRate) *sourceRates {
	_, window, _ := rate.times()
	return sourceRatesIn(&t[min(bits.Len64(uint64(window/int64(time.Minute))), len(t)-1)])
}

// SourceCounts has the counts of many SourceLimits. The zero value is ready for use.
type SourceCounts struct {
	byRate ratesByWindow
	active atomic.Pointer[sourceRates] // its entries are numbers of requests
}

// SourcePlace is that of a request among those of its client. The zero value is none.
type SourcePlace struct{ a, b *atomic.Int64 }

// Enter counts a request until Leave, unless its client has InFlight of them.
func (l *SourceLimit) Enter(client netip.Addr) (_ SourcePlace, ok bool) {
	if l.InFlight == 0 || l.exempts(client) {
		return SourcePlace{}, true
	}
	s := sourceRatesIn(&l.Counts.active)
	hash, size := mix(hashClient(client)^hashString(s.seed, l.Scope)), uint64(len(s.arrivals))
	p := SourcePlace{&s.arrivals[hash%size&^1], &s.arrivals[hash>>32%size|1]}
	if min(p.a.Add(1), p.b.Add(1)) > int64(l.InFlight) {
		p.Leave()
		return p, false
	}
	return p, true
}

// Leave gives the place back, if it is one.
func (p *SourcePlace) Leave() {
	if p.a != nil {
		p.a.Add(-1)
		p.b.Add(-1)
		*p = SourcePlace{}
	}
}

func (l *SourceLimit) exempts(client netip.Addr) bool {
	return slices.ContainsFunc(l.Exempt, func(p netip.Prefix) bool { return p.Contains(client.Unmap().WithZone("")) })
}

// admit is like sourceRates.admit. A request that one rate refuses counts for none, and gets the longest wait.
func (l *SourceLimit) admit(client netip.Addr, now int64, count bool) (left admission.ExceededLimit, ok bool) {
	if l.exempts(client) {
		return left, true
	}
	for _, counts := range [...]bool{false, count} {
		for i, rate := range l.Rates {
			s := l.Counts.byRate.of(rate)
			over, _ := s.admitAt(mix(hashClient(client)^hashString(s.seed+uint64(i), l.Scope)), rate, now, counts)
			left = slower(left, over)
		}
		if left.RetryAfter > 0 {
			return left, false
		}
	}
	return left, true
}

// admit checks whether a client, by the hash of its address, has sent more than rate requests per second. Then
// it returns false, and when to try again. Otherwise, it counts the request, if count is set.
func (s *sourceRates) admit(client uint64, rate float64, now int64, count bool) (admission.ExceededLimit, bool) {
	return s.admitAt(client, SourceRate{PerSecond: rate}, now, count)
}

func (s *sourceRates) admitAt(client uint64, rate SourceRate, now int64, count bool) (admission.ExceededLimit, bool) {
	step, window, atOnce := rate.times()
	client ^= mix(uint64(window)) // after a reload, an entry of a longer window would keep the client out
	a, b := &s.arrivals[client%uint64(len(s.arrivals))], &s.arrivals[client>>32%uint64(len(s.arrivals))]
	atA, atB := a.Load(), b.Load()
	if latest := now + 2*window + int64(time.Minute); max(atA, atB) > latest { // the clock was set back, or a reload has raised the rate
		atA, atB = 0, 0
	}
	next := max(min(atA, atB), now) + step
	if over := next - now - window; over > 0 {
		return admission.ExceededLimit{Limit: atOnce, Window: time.Duration(window), RetryAfter: time.Duration(over)}, false
	}
	if count {
		a.Store(max(atA, next))
		b.Store(max(atB, next))
	}
	return admission.ExceededLimit{}, true
}

// checkSource checks the limits for the client's address: that of the rule, then that of the cluster. It never counts the
// request for the SourceRate of the rule.
func (d *RoutingDecision) checkSource(now int64, count bool) (admission.ExceededLimit, bool) {
	if r := d.rule; r != nil && r.Added != nil && r.Added.Limit != nil && !d.WasHeld {
		if left, ok := r.Added.Limit.admit(d.client, now, count); !ok {
			return left, false
		}
	}
	if left, ok := d.checkSourceOfRule(now, false); !ok {
		return left, false
	}
	return d.checkSourceOfCluster(now, count)
}

func (d *RoutingDecision) checkSourceOfCluster(now int64, count bool) (admission.ExceededLimit, bool) {
	c := d.Cluster
	if c.Config.SourceRate <= 0 || d.WasHeld {
		return admission.ExceededLimit{}, true
	}
	s := sourceRatesIn(&c.State.sources)
	return s.admit(mix(hashClient(d.client)^s.seed), c.Config.SourceRate, now, count)
}

func (d *RoutingDecision) checkSourceOfRule(now int64, count bool) (admission.ExceededLimit, bool) {
	r := d.rule
	if r == nil || r.SourceRate <= 0 || d.WasHeld {
		return admission.ExceededLimit{}, true
	}
	s := d.Cluster.State.ruleSources.of(SourceRate{PerSecond: r.SourceRate})
	return s.admit(mix(hashClient(d.client)^hashString(s.seed, r.ID)), r.SourceRate, now, count)
}

// sourceRatesIn returns the rates at p. It creates them when they are first needed.
func sourceRatesIn(p *atomic.Pointer[sourceRates]) *sourceRates {
	if p.Load() == nil {
		p.CompareAndSwap(nil, &sourceRates{seed: rand.Uint64()})
	}
	return p.Load()
}

// refuseSource counts a request that is over a limit for the client's address. It returns false in a dry run.
func (d *RoutingDecision) refuseSource(left admission.ExceededLimit) bool {
	c := d.Cluster
	if c.Config.LimitsDryRun {
		c.State.WouldLimit[LimitedSource].Add(1)
		return false
	}
	c.State.Limited[LimitedSource].Add(1)
	d.ExceededLimit = left
	return true
}
