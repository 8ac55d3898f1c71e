package balancer

import (
	"math"
	"sync/atomic"
	"time"
)

// healthCountsInterval is how long the counts of a cluster's members are
// reused. Only policy hash and picks that meet an unhealthy member need them.
const healthCountsInterval = int64(100 * time.Millisecond)

// healthCounts says how many members of a ListenerView are out, compared with
// max_ejected.
type healthCounts struct {
	slots           []memberSlot // of the ListenerView, with the members of all zones
	countedAt       atomic.Int64 // time of the count, in Unix nanoseconds
	hasCounts       atomic.Bool  // the first count has ended
	tooManyOut      atomic.Bool
	availableWeight atomic.Int64 // sum of the weights of the available members, as far as they are used
	fullyStarted    atomic.Bool  // an available member is not in slow start
}

// overMaxEjected reports whether more members are out than max_ejected allows.
//
// If so, the balancer uses failing members again. When most members fail, the
// cause is probably something they share, such as a database, and the remaining
// members could not carry the full load. Members that refuse connections stay
// out. Envoy calls this state "panic mode". If a backup member is available, it takes
// the load instead. New members that are still starting do not count, because the
// others have carried the load without them.
func (c *healthCounts) overMaxEjected(v *ListenerView, now int64) bool {
	c.refreshIfOld(v, now)
	return c.tooManyOut.Load()
}

// someFullyStarted reports whether a member can take the load that members in
// slow start do not get.
func (c *healthCounts) someFullyStarted(v *ListenerView, now int64) bool {
	c.refreshIfOld(v, now)
	return c.fullyStarted.Load()
}

// weightAvailable returns the sum of the weights of the available members.
func (c *healthCounts) weightAvailable(v *ListenerView, now int64) int64 {
	c.refreshIfOld(v, now)
	return c.availableWeight.Load()
}

func (c *healthCounts) refreshIfOld(v *ListenerView, now int64) {
	at := c.countedAt.Load()
	isFresh := at != 0 && now >= at && now-at < healthCountsInterval
	if (isFresh || !c.countedAt.CompareAndSwap(at, now)) && c.hasCounts.Load() { // zeros would say that no member is available
		return
	}
	all, out, starting, warm, hasWarmBackup := 0, 0, 0, false, false
	var weight, weightOut, weightStarting, unchecked, backupWeight, warming int64
	for i := range c.slots {
		s := &c.slots[i]
		n, w := s.loadState.flags.Load()&s.mask, int64(s.endpoint.Upstream.Weight())
		isOut := n&(ejectedFlags|checkNoResponseFlags|checkFailedFlags) != 0
		if n&(drainFlags|flagEjectedByOperator) != 0 || isOut && n&flagBackup != 0 {
			continue
		}
		isWarm := !isOut && (n&flagSlowStart == 0 || s.endpoint.Upstream.slowStartShare(now) == 1)
		switch {
		case n&flagBackup != 0:
			backupWeight, hasWarmBackup = backupWeight+w, hasWarmBackup || isWarm
			continue
		case isOut:
			out++
			weightOut += w
			if now < s.endpoint.Upstream.startingUntil.Load() {
				starting++
				weightStarting += w
			}
		default:
			weight, warm = weight+w, warm || isWarm
			if warming = max(warming, now-s.endpoint.Upstream.slowStartFrom.Load()); isWarm {
				warming = math.MaxInt64
			}
			if n&notCheckedFlags != 0 {
				unchecked += w
			}
		}
		all++
	}
	if weight == 0 { // no other member carries the load
		starting, weightStarting = 0, 0
	}
	c.tooManyOut.Store(out-starting > v.config.Health.ejectedLimit(all-starting) && backupWeight == 0)
	if backupWeight > 0 {
		share := v.backups.currentShare()
		if weight == 0 || weight > unchecked { // otherwise nobody knows yet whether the others are available
			share = v.updateBackupShare(now, weight, weightOut-weightStarting, backupWeight, warming, all-starting)
		}
		weight += int64(float64(backupWeight) * share)
		warm = warm || hasWarmBackup && share > 0
	}
	c.fullyStarted.Store(warm)
	c.availableWeight.Store(weight)
	c.hasCounts.Store(true)
}
