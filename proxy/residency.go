package proxy

import (
	"slices"

	"jetway/balancer"
)

// This file keeps the requests of a tenant at the sites to which it is bound.

// mayUseSite reports whether members at a site may get the request.
func (r *request) mayUseSite(name string) bool {
	return r.decision.Sites == nil || slices.Contains(r.decision.Sites, name)
}

// isForeign reports whether only other sites may serve the request.
func (r *request) isForeign() bool { return !r.mayUseSite(r.config.Site) }

// isSentHome reports whether a site has passed the request on that may not serve it. This one then treats it like its
// own, also if it is busy or drains.
func (r *request) isSentHome() bool {
	return r.site.from != nil && !r.mayUseSite(r.site.from.site) && !r.isForeign()
}

// checkResidency refuses a request that can neither stay nor leave.
func (x *exchange) checkResidency() fault {
	r := &x.request
	return faultIf(r.isForeign() && r.decision.Cluster != nil && !r.mayLeave(r.table), wrongSite)
}

// otherSites returns the other sites that take the request, the nearest first. One that may not stay here also
// goes to those that drain.
func (r *request) otherSites(table *balancer.Table, now int64) []*balancer.Cluster {
	sites := table.OtherSites(now)
	if r.isForeign() {
		sites = append(sites, table.DrainingSites(now)...)
	}
	return slices.DeleteFunc(sites, func(c *balancer.Cluster) bool { return !r.mayUseSite(c.Config.Site) })
}

// siteOfSession returns the other site that has the session of the request; nil: none has, it is not reachable, or
// it may not serve the tenant, which mayNot then says.
func (r *request) siteOfSession(table *balancer.Table, now int64) (site *balancer.Cluster, mayNot bool) {
	if site = table.SiteOfSession(r.affinity.otherSite, now); site != nil && !r.mayUseSite(site.Config.Site) {
		return nil, true
	}
	return site, false
}
