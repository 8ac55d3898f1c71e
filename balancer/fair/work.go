package fair

import (
	"cmp"
	"math"
)

// A long request either keeps a worker busy, or only waits. polls.go lets those in that seem to wait. If a Claim says that its
// request is work, that is never taken for a long poll. And work never has all workers, because a worker cannot be taken back.

// queuedPlain returns how many queued requests of a flow are no work.
func (f *flow) queuedPlain() int {
	if f.queued == 0 {
		return 0
	}
	return f.lanes.plain.queued
}

// isWorkHeldBack reports whether no worker is left for more work of a flow.
func (m *Member) isWorkHeldBack(f *flow) bool {
	if m.work == 0 {
		return false
	}
	s := &m.size
	all, need := cmp.Or(s.given, s.known), max(s.small.places(), m.meanOthers)+s.peers.Light
	spare := need + 2*math.Sqrt(need) + 1
	if f.heldWork == 0 { // each tenant can have one, as long as possible
		spare = need + 0.6
	}
	return all > 0 && float64(m.work)+0.5 > (all-spare)/float64(1+s.peers.Queues)
}
