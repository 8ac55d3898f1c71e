package balancer

import "math"

// turnsPerPickMax is how many turns of unavailable members one pick skips.
const turnsPerPickMax = 64

// roundRobin gives each request to the next member in order. An unavailable
// member loses its turn to the next one, which keeps its own turn, so that the
// shares of the others stay even.
type roundRobin struct {
	order  []int32 // indexes of the members, by weight
	weight float64 // of all members
}

func roundRobinPolicy() Policy {
	return Policy{Name: "round_robin", NewPicker: func(c *Candidates) Picker {
		order, weight := weightedOrder(c)
		return &roundRobin{order, float64(weight)}
	}}
}

// Pick implements Picker.
//
// A member also skips a turn after a request of an existing session (as nginx
// does since 1.31). It skips only one, so that many such requests do not keep
// all new ones away from it.
func (p *roundRobin) Pick(c *Candidates) int {
	for range min(turnsPerPickMax, 2*len(p.order)) {
		turn := c.Turn()
		i := int(p.order[turn%uint64(len(p.order))])
		s := &c.View.slots[i]
		ago := turn - s.loadState.sessionTurn.Load()
		if ago <= uint64(len(p.order)) && float64(ago) <= p.weight*s.perRequest { // it had a session request since its last turn
			continue
		}
		if _, ok := c.Load(i); ok {
			return i
		}
	}
	return c.drawAvailable()
}

// Score implements Picker.
func (*roundRobin) Score(*Candidates, int) float64 { return math.NaN() }

// Reason implements Picker.
func (*roundRobin) Reason(*Candidates) string { return "its turn is next" }

// roundRobinOrderMax is the length of the longest round-robin sequence. Finer
// weights are rounded.
const roundRobinOrderMax = 4096

// weightedOrder returns a sequence in which members appear by weight, as evenly
// as possible (smooth weighted round robin, as in nginx since 1.3.1). At each
// step, every member gains its weight; the one with the most is next, and loses
// the sum of all weights. It also returns this sum.
func weightedOrder(c *Candidates) (order []int32, weight int) {
	weights := make([]int, c.Len())
	for i := range weights {
		weights[i] = c.Member(i).Weight()
		weight += weights[i]
	}
	sum, limit := weight, max(roundRobinOrderMax, len(weights))
	if sum > limit {
		sum = 0
		for i, w := range weights {
			weights[i] = max(1, w*limit/weight)
			sum += weights[i]
		}
	}
	order = make([]int32, sum)
	gained := make([]int, len(weights))
	for k := range order {
		next := 0
		for i, w := range weights {
			gained[i] += w
			if gained[i] > gained[next] {
				next = i
			}
		}
		gained[next] -= sum
		order[k] = int32(next)
	}
	return order, weight
}
