package proxy

import "jetway/balancer"

// routeSplit looks for the session of a request whose domain chance has chosen, in all domains of the
// split. The first session counts whose member is available, or else one that has lost its member.
func (r *request) routeSplit(table *balancer.Table) fault {
	d, a := &r.decision, &r.affinity
	chosen := d.Portion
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
		case a.memberLost && result == balancer.OK && a.config.Mode != balancer.AffinityRoute: // a route does not tell its domain
			chosen = i
		}
	}
	a.sessionState = sessionState{}
	return faultOf(table.UsePortion(&r.routing, d, chosen))
}
