package balancer

import (
	"time"

	"jetway/internal/loop"
)

// This file says how long a WebSocket or a stream may stay at its member.

// Stay is where a stream runs. The zero value may stay for ever.
type Stay struct {
	upstream *Upstream
	cluster  *ClusterConfig
	release  *Release // that has led it to the new version; nil: none
}

// StayAt returns the Stay of a routed request at a member.
func (d *RoutingDecision) StayAt(e *Endpoint) Stay {
	s := Stay{upstream: e.Upstream, cluster: d.Cluster.Config}
	if a := d.Place.release; a != nil && a.State == Running && a.To == s.cluster.Key.Domain && d.PlacedBy() != ByMove {
		s.release = a.whole
	}
	return s
}

// LeftOf returns how much longer a stay lasts, if it ends: at once if its release is aborted, or with affinity.drain of
// a draining member. now is in Unix nanoseconds.
func (t *Table) LeftOf(s *Stay, now int64) (left time.Duration, ends bool) {
	if s.upstream == nil {
		return 0, false
	}
	for _, a := range t.allReleases {
		if r := a.whole; s.release != nil && r.State == Aborted && r.Service == s.release.Service &&
			r.To == s.release.To {
			return 0, true
		}
	}
	limit := s.cluster.Affinity.DrainTimeout
	if c := t.byKey[s.cluster.Key]; c != nil {
		limit = c.Config.Affinity.DrainTimeout
	}
	from := s.upstream.drainFrom.Load()
	return limit - time.Duration(now-from), from != 0 && limit > 0
}

// Changed gets a value after there is a new Table, or a member has begun to drain. It is for one receiver.
func (r *Router) Changed() <-chan struct{} { return r.changed }

func (r *Router) onStateChange(c StateChange) {
	if c.State == StateDraining {
		loop.Signal(r.changed)
	}
	if r.opts.OnStateChange != nil {
		r.opts.OnStateChange(c)
	}
}
