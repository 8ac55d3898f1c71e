package proxy

import "jetway/balancer"

// routeSplit looks for the session of a request whose domain chance has chosen, in all domains of the
// split. The first session counts whose member is available, or else one that has lost its member.
func (r *request) routeSplit(table *balancer.Table) fault {
	d, a := &r.decision, &r.affinity
	chosen, lostIn := d.Portion, 0
	var key uint64 // of a session whose route has lost its member
	for i, p := range d.SplitByChance() {
		if p.Weight <= 0 {
			continue
		}
		result := table.UsePortion(&r.routing, d, i)
		if result != balancer.OK && result != balancer.NoMember {
			continue
		}
		switch a.findSession(true); {
		case a.config == nil:
		case a.config.Mode == balancer.AffinitySource:
			return faultOf(table.ChoosePortion(&r.routing, d, a.hash))
		case a.sessionEndpoint != nil, table.SiteOfSession(a.otherSite, r.routing.Now) != nil:
			return faultOf(result)
		case a.memberLost && result == balancer.OK:
			if chosen = i; a.config.Mode == balancer.AffinityRoute {
				key, lostIn = a.hash, lostIn+1
			}
		}
	}
	a.sessionState = sessionState{}
	if lostIn > 1 { // the route of a member that is gone does not tell its domain
		return faultOf(table.ChoosePortion(&r.routing, d, key))
	}
	return faultOf(table.UsePortion(&r.routing, d, chosen))
}
