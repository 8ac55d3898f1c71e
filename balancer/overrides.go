package balancer

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// ErrUnknownMember is returned if no cluster has a member with this ID.
var ErrUnknownMember = errors.New(`no such member; see "jetway members"`)

type memberKey struct{ domain, id string }

// override is what an operator set for a member. It also applies if the member
// leaves and returns.
type override struct {
	drained bool
	weight  int // 0: the announced weight

	drainedAt, weightAt string // see isMeantLocked
}

// SetDrained stops new sessions at a member, or allows them again. id is as for FindMember, or from ZoneID. In the form
// "domain/id", the member need not be there yet. It returns the members that it changed.
func (r *Router) SetDrained(id string, drain bool) ([]*Upstream, error) {
	return r.SetDrainedAt(id, "", drain)
}

func (u *Upstream) setDrained(now int64, on bool) {
	reason := "its drain has ended" // also by autoscaling
	if on {
		reason = "by an operator"
	}
	u.setFlag(now, flagDrainedByOperator, on, reason)
}

// SetDrainedAt is SetDrained for a host name that has had one address at that time.
func (r *Router) SetDrainedAt(id, address string, drain bool) ([]*Upstream, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	hit, err := r.overrideLocked(id, func(w *override) { w.drained, w.drainedAt = drain, address })
	for _, u := range hit {
		u.setDrained(r.now(), r.overrideOfLocked(u.Member()).drained)
	}
	if strings.HasPrefix(id, ZoneID("")) {
		r.rebuildLocked()
	}
	return hit, err
}

// SetWeight is like SetDrained for the weight, from 1 to MaxWeight. 0 restores the announced weight.
func (r *Router) SetWeight(id string, weight int) ([]*Upstream, error) {
	return r.SetWeightAt(id, "", weight)
}

// SetWeightAt is like SetDrainedAt for the weight.
func (r *Router) SetWeightAt(id, address string, weight int) ([]*Upstream, error) {
	if weight < 0 || weight > MaxWeight {
		return nil, fmt.Errorf("cannot set weight %d of member %q: expected 1 to %d, or 0 for the announced one", weight, id, MaxWeight)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	hit, err := r.overrideLocked(id, func(w *override) { w.weight, w.weightAt = weight, address })
	if len(hit) > 0 {
		r.rebuildLocked()
	}
	return hit, err
}

// Eject stops all requests to a member for up to a day; its sessions move to
// others. Only Restore ends this earlier, also if the member leaves and returns.
// It returns the members that it changed.
func (r *Router) Eject(id string, d time.Duration) ([]*Upstream, error) {
	if d <= 0 || d > operatorEjectionMax {
		return nil, fmt.Errorf("cannot eject member %q for %s: expected more than 0s, up to %s", id, d, operatorEjectionMax)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	hit, err := r.FindMember(id)
	if err == nil {
		r.ejectLocked(hit[0].name, d)
	}
	return hit, err
}

func (r *Router) ejectLocked(name string, d time.Duration) {
	now := r.now()
	maps.DeleteFunc(r.ejected, func(_ string, until int64) bool { return until <= now })
	r.ejected[name] = now + int64(d)
	for _, u := range r.Table().upstreams {
		if u.name == name || u.nameByAddress() == name {
			r.applyEjectionLocked(u, now)
		}
	}
}

// applyEjectionLocked ejects an upstream if an operator has ejected its member.
func (r *Router) applyEjectionLocked(u *Upstream, now int64) {
	if until := max(r.ejected[u.name], r.ejected[u.nameByAddress()]); until > now {
		u.eject(now, flagEjectedByOperator, time.Duration(until-now), "by an operator")
	}
}

// EjectedByOperators returns the members that operators have ejected, in the form
// domain/id, and for how long they stay so.
func (r *Router) EjectedByOperators() map[string]time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[string]time.Duration{}
	for name, until := range r.ejected {
		if left := time.Duration(until - r.now()); left > 0 {
			all[name] = left
		}
	}
	return all
}

// InheritEjections sets the result of EjectedByOperators of the previous process.
func (r *Router) InheritEjections(all map[string]time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, left := range all {
		r.ejectLocked(name, left)
	}
}

// Restore ends an ejection for any reason, without slow start. If health checks
// fail, the member stays down. One that an operator has ejected need not be there.
// It returns the members that it changed.
func (r *Router) Restore(id string) ([]*Upstream, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	hit, err := r.FindForEnd(id)
	if errors.Is(err, ErrUnknownMember) {
		for name := range r.ejected {
			if _, member, _ := strings.Cut(name, "/"); name == id || member == id {
				delete(r.ejected, name)
				err = nil
			}
		}
	}
	for _, u := range hit {
		delete(r.ejected, u.name)
		delete(r.ejected, u.nameByAddress())
		u.changeState(r.now(), "restored by an operator", 0, func() bool {
			had := u.flags.Load()&(ejectedFlags|flagSlowStart) != 0
			u.endEjectionLocked(r.now(), 0)
			u.ejection.count = 0
			u.changeFlags(0, flagSlowStart)
			return had
		})
	}
	return hit, err
}

// FindMember returns the member with this ID, or "domain/id" if several domains use the same one. It returns several
// upstreams if the member announces several addresses.
func (r *Router) FindMember(id string) ([]*Upstream, error) { return r.find(id, false) }

// FindForEnd is FindMember for the end of an order, which can have the ID from before a host name has got or lost a second address.
func (r *Router) FindForEnd(id string) ([]*Upstream, error) { return r.find(id, true) }

func (r *Router) find(id string, withOtherID bool) ([]*Upstream, error) {
	var hit []*Upstream
	for _, u := range r.Table().upstreams {
		if u.key.id == id || u.name == id || withOtherID && u.hasOtherID(id) {
			hit = append(hit, u)
		}
	}
	if len(hit) == 0 {
		return nil, fmt.Errorf("cannot find member %q: %w", id, ErrUnknownMember)
	}
	for _, u := range hit[1:] {
		if u.key.domain != hit[0].key.domain {
			return nil, fmt.Errorf("member ID %q exists in several domains; write domain/id instead", id)
		}
	}
	return hit, nil
}

// overrideLocked changes the override of a member, and returns its upstreams.
func (r *Router) overrideLocked(id string, set func(*override)) (hit []*Upstream, err error) {
	domain, member, hasDomain := strings.Cut(id, "/")
	key := memberKey{domain, member}
	if hasDomain {
		hit = slices.DeleteFunc(slices.Clone(r.Table().upstreams), func(u *Upstream) bool { return u.name != id && u.nameByAddress() != id && !u.isAddressOf(id) })
	} else if hit, err = r.FindMember(id); err != nil {
		return nil, err
	} else {
		key = memberKey{hit[0].key.domain, hit[0].key.id}
	}
	w := r.overrides[key]
	set(&w)
	if r.overrides[key] = w; w == (override{}) {
		delete(r.overrides, key)
	}
	return hit, nil
}

// overrideOfLocked returns what counts for a member. That includes what was set while it had its other ID.
func (r *Router) overrideOfLocked(m *Member) override {
	ofName, ofAddress := m.IDs()
	own, w := r.overrides[memberKey{m.Domain, ofAddress}], r.overrides[memberKey{m.Domain, ofName}]
	w.drained = own.drained || w.drained && r.isMeantLocked(m, w.drainedAt)
	if w.weight == 0 || !r.isMeantLocked(m, w.weightAt) {
		w.weight = own.weight
	}
	return w
}

// setFlag sets or clears one flag.
func (u *Upstream) setFlag(now int64, flag uint64, on bool, reason string) {
	u.changeState(now, reason, 0, func() bool {
		if (u.flags.Load()&flag != 0) == on {
			return false
		}
		if on {
			u.changeFlags(flag, 0)
		} else {
			u.changeFlags(0, flag)
			u.returnSiteLocked(now, flag)
		}
		switch drains := u.flags.Load()&(flagDrainedByOperator|flagDraining) != 0; {
		case !drains:
			if from := u.drainFrom.Swap(0); from != 0 && u.slowStartFrom.Load() >= from { // it has returned meanwhile, but got no load to warm up
				u.beginSlowStartLocked(now, u.ejection.slowStart)
			}
		case u.drainFrom.Load() == 0:
			u.drainFrom.Store(now)
		}
		return true
	})
}
