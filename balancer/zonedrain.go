package balancer

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// zoneDomain is the domain of the overrides that are for zones. No configured name has an @.
const zoneDomain = "zone@"

// SetZoneDrained drains all members in a zone, also those that join later, or ends this. It returns the members
// that are there now. Their own drains stay as they are.
func (r *Router) SetZoneDrained(zone string, drain, dryRun bool) (hit []*Upstream, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	zones := map[string]bool{}
	for _, u := range r.Table().upstreams {
		if z := u.Member().Zone; z == zone && zone != "" {
			hit = append(hit, u)
		} else if z != "" {
			zones[z] = true
		}
	}
	key := memberKey{zoneDomain, zone}
	switch {
	case len(hit) > 0 || r.overrides[key].drained:
	case len(zones) == 0:
		return nil, fmt.Errorf("no member is in zone %q, or has a zone at all", zone)
	default:
		return nil, fmt.Errorf("no member is in zone %q; expected %s", zone, strings.Join(slices.Sorted(maps.Keys(zones)), " or "))
	}
	if !dryRun {
		r.setOverrideLocked(key, override{drained: drain})
		r.rebuildLocked()
	}
	return hit, nil
}

// DrainedZones returns the zones that operators have drained, sorted.
func (r *Router) DrainedZones() (zones []string) {
	for _, o := range r.Overrides() {
		if o.Domain == zoneDomain {
			zones = append(zones, o.ID)
		}
	}
	return zones
}

// drainsLocked reports whether a member drains for another reason than an order for itself, and says why that has changed.
func (r *Router) drainsLocked(m *Member) (drains bool, reason string) {
	if !m.Draining && r.overrides[memberKey{zoneDomain, m.Zone}].drained {
		return true, "an operator has drained zone " + m.Zone
	}
	return m.Draining, drainedBy(m)
}
