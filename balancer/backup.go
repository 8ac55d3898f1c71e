package balancer

import (
	"math"
	"sync/atomic"
	"time"
)

// backupUse says how much the backup members of a cluster are used now. It stays the
// same when the Table is rebuilt.
type backupUse struct {
	share     atomic.Uint64 // share of their weight that they get, from 0 to 1, as math.Float64bits
	updatedAt atomic.Int64  // in Unix nanoseconds
	idleSince atomic.Int64  // when share became 0; 0: they are in use
}

// backupShare returns the share of its weight that each backup member gets now. 0: none
// is needed.
func (v *ListenerView) backupShare(now int64) float64 {
	v.healthCounts.refreshIfOld(v, now)
	return v.backups.currentShare()
}

func (b *backupUse) currentShare() float64 { return math.Float64frombits(b.share.Load()) }

// updateBackupShare calculates how much the backup members are needed now. available and
// out are the weights of the other members, members is their number, and backup is the
// weight of the available backup members. warming is how long the warmest of the others has served.
//
// Backup members replace the weight that is missing: if more members are out than
// max_ejected allows, or if an elastic cluster has more requests in flight than its
// members should have. If no other member is available, they take everything.
func (v *ListenerView) updateBackupShare(now, available, out, backup, warming int64, members int) float64 {
	if available == 0 {
		return v.backups.update(now, 1, 0)
	}
	health, all := &v.config.Health, float64(available+out)
	needed, slowStart := all*(1-health.MaxEjected), health.SlowStart
	if health.MaxEjected >= 1 { // a single member is always enough
		slowStart = 0
	}
	if limit := v.config.Queue.MemberInFlight; limit > 0 {
		needed = max(needed, all/float64(members)*float64(v.state.AllInFlight())/float64(limit))
	}
	wanted := min(max(needed-float64(available), 0)/float64(backup), 1)
	if warming < int64(slowStart) { // a time without requests would else count as fading, also before the others came back
		wanted = max(wanted, min(v.backups.currentShare(), 1-float64(warming)/float64(slowStart)))
	}
	return v.backups.update(now, wanted, slowStart)
}

// update changes the share to wanted. This takes up to slowStart, in both directions,
// because the members that take over may be cold. Several views of a cluster may call it
// at the same time.
func (b *backupUse) update(now int64, wanted float64, slowStart time.Duration) float64 {
	share, step := b.currentShare(), 1.0
	if elapsed := max(now-b.updatedAt.Swap(now), 0); elapsed < int64(slowStart) {
		step = float64(elapsed) / float64(slowStart)
	}
	share = max(share-step, min(share+step, wanted))
	b.share.Store(math.Float64bits(share))
	if share > 0 {
		b.idleSince.Store(0)
	} else {
		b.idleSince.CompareAndSwap(0, now)
	}
	return share
}
