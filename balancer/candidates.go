package balancer

import (
	"slices"

	"jetway/balancer/fair"
)

// Candidates are the members that can serve a request, as a Picker sees them.
//
// A member is graded when the Picker asks for its load, not before. Grading
// considers health, slow start and members that were already tried, so that
// policies do not have to.
type Candidates struct {
	View       *ListenerView
	Hash       uint64 // of the part of the request that HashBy selects; 0: none
	now        int64  // Unix nanoseconds
	tried      []*Upstream
	claim      fair.Claim // see BeginShare; its weight is 0 if the cluster is not shared
	full       bool       // requests wait for places, so it matters how full each member is
	tenantHash uint64     // of a tenant with a shard, see RequestOrigin.Tenant; 0: it has none
	shardLevel uint64     // see findShard
	seed       uint64     // of the random numbers; 0: none yet
}

// memberSlot is a member of a ListenerView, with the fields that a pick reads
// first.
type memberSlot struct {
	loadState  *loadState
	mask       uint64  // the flags that apply to this view
	perRequest float64 // cost of one request: 1 / weight
	endpoint   *Endpoint
}

// Pick chooses an endpoint for a request at now (Unix nanoseconds). It skips
// the upstreams in tried, and returns nil if none is left.
//
// It uses the healthiest members: first those without problems, then those that
// gossip lost, that are not checked yet, backup members, those that fail, and those that
// cannot be reached. So if no member is healthy, it uses one of the least bad. It
// never blocks other picks and allocates nothing.
func (c *Candidates) Pick(now int64, tried []*Upstream) *Endpoint {
	c.now, c.tried, c.full = now, tried, c.claim.Weight > 0 && c.View.state.sharing.waiting.Load() > 0
	i := -1
	if c.findShard(now); c.shardLevel > 0 && c.Hash != 0 {
		if e := c.HashEndpoint(c.Hash, now, tried); e != nil {
			return e
		}
	} else {
		if c.View.zones != nil && c.shardLevel == 0 {
			if e := c.pickByZone(); e != nil {
				return e
			}
		}
		i = c.View.picker.Pick(c)
	}
	if i < 0 {
		i, _ = c.leastLoaded()
	}
	if i < 0 {
		return nil
	}
	return c.View.slots[i].endpoint
}

// Len returns the number of members. Their indexes are 0 to Len-1.
func (c *Candidates) Len() int { return len(c.View.slots) }

// Member returns the member with index i.
func (c *Candidates) Member(i int) *Upstream { return c.View.slots[i].endpoint.Upstream }

// Load returns the load of a member: its requests in flight, and failures of the
// last seconds. ok is false if another member should get the request, for
// example because this one is not healthy.
func (c *Candidates) Load(i int) (load float64, ok bool) {
	g, load := c.grade(i)
	return load, g == gradeAvailable
}

// Cost returns the cost of one more request for a member with this load: the
// resulting load, divided by the weight of the member.
func (c *Candidates) Cost(i int, load float64) float64 {
	return (load + 1) * c.View.slots[i].perRequest
}

// grade returns the health and the load of a member.
func (c *Candidates) grade(i int) (healthGrade, float64) {
	n := c.View.slots[i].loadState.load.Load()
	load := float64(int64(n & inFlightMask)) // converting a uint64 is slower
	if n&hasFlags == 0 && len(c.tried) == 0 && !c.full && c.shardLevel == 0 {
		return gradeAvailable, load
	}
	g, load := c.gradeByFlags(i, load)
	if !c.inShard(i) {
		return gradeExcluded, load
	}
	if c.full && g == gradeAvailable {
		return c.gradeByPlaces(i, load-float64(n&inFlightMask))
	}
	return g, load
}

// gradeByPlaces is grade for a healthy member while requests wait. Members can differ in size, so what counts
// is how full it is, not how many requests it has. extra is its load beyond them.
func (c *Candidates) gradeByPlaces(i int, extra float64) (healthGrade, float64) {
	const fullLoad = 16
	u := c.Member(i)
	cost, waits := u.places.Cost(c.claim, c.now)
	load := cost*fullLoad/c.View.slots[i].perRequest + extra
	switch {
	case waits:
		return gradeStarting, load
	case c.Hash != 0: // the policy compares the load with that of the cluster
		return gradeAvailable, float64(u.InFlight()) + extra
	}
	return gradeAvailable, load
}

// gradeByFlags is grade for the cases that are not usual.
//
// A member in slow start gets fewer requests in two ways. With little traffic,
// it is available only for a share of the picks. With much traffic, its
// requests in flight count more. The same applies to a backup member that is
// needed a little.
func (c *Candidates) gradeByFlags(i int, load float64) (healthGrade, float64) {
	u, flags := c.Member(i), c.View.slots[i].currentFlags(c.now)
	if slices.Contains(c.tried, u) {
		return gradeExcluded, load
	}
	if flags&flagFailedRecently != 0 {
		load += u.recentFailureLoad(c.now)
	}
	g, share := c.View.gradeOf(flags, c.now), 1.0
	if flags&flagSlowStart != 0 {
		share = c.startingShare(i)
	}
	if flags&flagBackup != 0 {
		if share *= c.View.backupShare(c.now); share == 0 {
			return max(g, gradeBackup), load
		}
	}
	if share < 1 {
		chance := mix(c.Hash ^ u.hash) // the same for equal keys
		if c.Hash == 0 {
			chance = c.random()
		}
		load /= share
		if g == gradeAvailable && float64(chance>>11)/(1<<53) >= share {
			g = gradeStarting
		}
	}
	return g, load
}

// startingShare returns the share of its weight that a member in slow start gets.
func (c *Candidates) startingShare(i int) float64 {
	if !c.View.healthCounts.someFullyStarted(c.View, c.now) {
		return 1
	}
	return c.Member(i).slowStartShare(c.now)
}

// random returns a random number (splitmix64). This is faster than the runtime's
// generator, which only provides the seed.
func (c *Candidates) random() uint64 {
	if c.seed == 0 {
		c.seed = c.View.randomSource()
	}
	c.seed += goldenRatio
	return mix(c.seed)
}

// randomBelow returns a random number from 0 to n-1.
func (c *Candidates) randomBelow(n int) int { return int(c.random() >> 32 * uint64(n) >> 32) }

// Draw returns the index of a random member. Heavy members are drawn more often.
func (c *Candidates) Draw() int {
	sums := c.View.weightSums
	if sums == nil {
		return c.randomBelow(c.Len())
	}
	i, _ := slices.BinarySearch(sums, 1+c.randomBelow(sums[len(sums)-1]))
	return i
}

// drawAvailable is Draw for when unavailable members have most of the weight. With little traffic, a comparison would give all
// requests to the heaviest of the others. It returns -1 if none is available, or the weights are equal.
func (c *Candidates) drawAvailable() int {
	at, sum := -1, 0
	for i := range c.View.weightSums {
		if _, ok := c.Load(i); ok {
			weight := c.Member(i).Weight()
			if sum += weight; c.randomBelow(sum) < weight {
				at = i
			}
		}
	}
	return at
}

// drawIdle is drawAvailable for policies that compare loads. It also returns -1 if that member has requests.
func (c *Candidates) drawIdle() int {
	if i := c.drawAvailable(); i >= 0 {
		if load, _ := c.Load(i); load == 0 {
			return i
		}
	}
	return -1
}

// Turn takes the next turn and returns its number. All requests of the cluster
// on this load balancer share the count.
func (c *Candidates) Turn() uint64 { return c.View.state.turn.Add(1) }

// drawsMax is how many random members are tried before all are compared.
const drawsMax = 8

// BetterOfTwo compares member i, the result of Draw, with another random one,
// and returns the one with the lower score. It returns -1 if it finds no healthy
// member. score gets the cost of the request.
//
// If member i has no load, the costs do not include the weights, because the
// random choice has already used them. Otherwise light members would get almost
// nothing with little traffic.
func (c *Candidates) BetterOfTwo(i int, score func(c *Candidates, i int, cost float64) float64) int {
	for range drawsMax {
		j := c.Draw()
		for n := 0; i == j && n < drawsMax; n++ {
			j = c.Draw()
		}
		a, aok := c.Load(i)
		b, bok := c.Load(j)
		if a == 0 {
			a, b = 1, b+1
		} else {
			a, b = c.Cost(i, a), c.Cost(j, b)
		}
		switch {
		case aok && (!bok || score(c, i, a) <= score(c, j, b)):
			return i
		case bok:
			return j
		}
		i = c.Draw()
	}
	return c.drawIdle()
}

// leastLoaded compares all members and returns the least loaded one of the
// healthiest, and its grade. It returns -1 if there is none. If several are equal, it chooses
// one at random. The first one after a random position would not be fair,
// because it would also get the share of unavailable members before it.
func (c *Candidates) leastLoaded() (at int, bestGrade healthGrade) {
	at, bestGrade = -1, gradeExcluded
	best, equal := 0.0, 0
	for i := range c.View.slots {
		g, load := c.grade(i)
		if g > bestGrade || g == gradeExcluded {
			continue
		}
		if g == gradeAvailable && !c.full && c.View.slots[i].loadState.flags.Load()&flagSlowStart != 0 {
			load += 1/c.startingShare(i) - 1 // this request counts more, too; otherwise the member would win whenever it is idle
		}
		switch cost := c.Cost(i, load); {
		case g < bestGrade || cost < best:
			at, bestGrade, best, equal = i, g, cost, 1
		case cost == best:
			if equal++; c.randomBelow(equal) == 0 {
				at = i
			}
		}
	}
	return at, bestGrade
}
