package balancer

// compareAllMax is the largest number of members for which least_requests
// compares all of them. With more, it compares two random ones. This is nearly
// as even, and its cost does not grow with the cluster (Mitzenmacher 2001, "The
// power of two choices in randomized load balancing").
const compareAllMax = 16

// leastRequests chooses the member with the fewest requests in flight, relative
// to its weight.
type leastRequests struct{}

func leastRequestsPolicy() Policy {
	return Policy{Name: "least_requests", NewPicker: func(*Candidates) Picker { return leastRequests{} }}
}

// Pick implements Picker.
//
// With different weights, comparing costs alone would be unfair with little
// traffic: one request always costs least on the heaviest member, so the others
// would get none. So it first draws a member by weight, and takes it if it is idle.
func (leastRequests) Pick(c *Candidates) int {
	if c.Len() <= compareAllMax && c.View.weightSums == nil && len(c.tried) == 0 && c.shardLevel == 0 && !c.full {
		if i := fewestOfEqual(c); i >= 0 {
			return i
		}
	}
	i := c.Draw()
	load, ok := c.Load(i)
	for n := 1; !ok && c.View.weightSums != nil && n < drawsMax; n++ { // otherwise the heaviest member would inherit the whole share
		i = c.Draw()
		load, ok = c.Load(i)
	}
	if ok && load == 0 {
		return i
	}
	if c.Len() <= compareAllMax {
		if !ok {
			return c.drawIdle()
		}
		return -1
	}
	return c.BetterOfTwo(i, func(_ *Candidates, _ int, cost float64) float64 { return cost })
}

// fewestOfEqual is Candidates.leastLoaded for the usual case: members of equal weight,
// of which none was tried. If a member has a flag, it returns -1.
//
// It has no branches in the loop, and so takes a third of the time.
func fewestOfEqual(c *Candidates) int {
	slots := c.View.slots
	start := c.randomBelow(len(slots)) // the first one of several equal members wins
	best, all := ^uint64(0), uint64(0)
	for k := range slots {
		i := start + k
		if i >= len(slots) {
			i -= len(slots)
		}
		load := slots[i].loadState.load.Load()
		all |= load
		best = min(best, load&inFlightMask<<8|uint64(k))
	}
	if all&hasFlags != 0 {
		return -1
	}
	return (start + int(best&0xff)) % len(slots)
}

// Score implements Picker.
func (leastRequests) Score(c *Candidates, i int) float64 {
	load, _ := c.Load(i)
	return c.Cost(i, load)
}

// Reason implements Picker.
func (leastRequests) Reason(*Candidates) string { return "the best score" }
