package proxy

import (
	"bytes"
	"time"

	"jetway/balancer"
	"jetway/tenant"
)

// redirectListener sends the client to HTTPS if the listener wants this.
func (x *exchange) redirectListener() fault {
	r := &x.request
	return faultIf(r.redirects(r.conn.listener.state.Load().RedirectPort), redirected)
}

// redirectDomain sends the client to HTTPS if the domain wants this.
func (x *exchange) redirectDomain() fault {
	r := &x.request
	if c := r.decision.Cluster; c == nil || x.routed == unknownHost || !r.redirects(c.Config.RedirectPort) {
		return noFault
	}
	r.counted.keptOut = r.filters.IsActive() && r.filters.HasLogin()
	return redirected
}

// redirects reports whether the client must use HTTPS on port instead. port is 0
// if plain HTTP is allowed.
func (r *request) redirects(port uint16) bool {
	r.redirectPort = port
	return port != 0 && !r.clientUsesHTTPS() && !r.head.NoHost && r.head.Path[0] == '/' && !bytes.HasPrefix(r.head.Path, []byte(acmePath)) && !r.awaitsCertificate(port)
}

// findHost finds the host pattern. For the own host of a tenant it can query the tenant directory,
// which can block.
func (x *exchange) findHost() fault {
	r, table := &x.request, x.request.table
	st := r.conn.listener.state.Load()
	r.routing = balancer.Request{Host: r.head.Host, Path: r.head.Path, Query: r.head.Query,
		Listener: table.ListenerName(st.Name, st.Address), PublicPort: st.PublicPort, TLS: r.conn.tls, Client: r.forwarding.Client, IsClientHidden: r.forwarding.IsHidden,
		Fields: &r.head, FromTrustedProxy: r.conn.headerRules.Trusted, Now: r.routedAt().UnixNano(), OnlyAdded: st.OnlyAdded}
	r.routeAsArrived()
	if r.conn.misdirected(st, r.head.Host) {
		return misdirected
	}
	if r.ownHost.OwnHost = nil; !st.OnlyAdded {
		if f := r.routeOwnHost(table); f != noFault {
			return f
		}
	}
	if table.FindAddedHost(&r.routing, &r.decision) {
		r.showForwarding(r.useOwnFilters())
		return x.followAdded()
	} else if st.OnlyAdded {
		return unknownHost
	}
	if bytes.HasPrefix(r.routing.Path, []byte("//")) && table.HasPaths(r.routing.Host) {
		r.joinFirstSlashes()
	}
	return faultOf(table.FindHost(&r.routing, &r.decision))
}

// joinFirstSlashes leaves one slash at the beginning of the path. Some members take //x/admin for /admin at host x.
func (r *request) joinFirstSlashes() {
	if n := len(r.routing.Path) - len(bytes.TrimLeft(r.routing.Path, "/")) - 1; n > 0 {
		r.head.Target, r.head.Path, r.routing.Path = r.head.Target[n:], r.head.Path[n:], r.routing.Path[n:]
	}
}

// route finds tenant and cluster, and leaves the result for requireMember. If the tenant is not in
// the cache, it queries the tenant directory, which can block.
func (x *exchange) route() (f fault) {
	r := &x.request
	reason := r.findCluster()
	if r.filters.HasPlanRules() {
		if reason, f = x.routeByPlan(reason); f != noFault {
			return f
		}
	}
	table := r.table
	r.affinity.left = leftSession{}
	if x.routed = faultOf(reason); r.decision.IsMoving() && (reason == balancer.OK || reason == balancer.NoMember) {
		x.routed = r.routeMove(table)
	}
	if r.decision.SplitByChance() != nil {
		x.routed = r.routeSplit(table)
	}
	r.counted.keptOut = x.routed == unknownHost // by the allow_from of the tenant's cluster
	return noFault
}

func (r *request) findCluster() balancer.RouteResult {
	r.readVersion()
	reason := r.table.FindCluster(&r.routing, &r.decision)
	if reason == balancer.NeedsLookup {
		reason = r.table.RouteWithLookup(&r.routing, &r.decision)
		r.recordWait()
	}
	return reason
}

// routeByPlan routes the request again if the plan of its tenant gives it another rule. The first rule is chosen without a
// plan, because it says which credentials prove the tenant.
func (x *exchange) routeByPlan(reason balancer.RouteResult) (balancer.RouteResult, fault) {
	r := &x.request
	for range 3 {
		plan, before := "", r.routing.Rule
		if p := r.table.Tenants().Plan(&r.decision.Tenant); p != nil {
			plan = p.Name
		}
		if r.decision.Tenant.Outcome == tenant.LookupFailed && plan == "" {
			return reason, directoryUnavailable
		}
		if plan == r.plan || !r.filters.HasPlanRules() {
			return reason, noFault
		}
		if r.plan = plan; !r.filters.UsePlan(plan) {
			if f := x.beginAgain(); f != noFault {
				return reason, f
			}
		} else if rule, isClear := r.filters.Rule(); !isClear {
			return reason, badPath
		} else if r.routing.Rule = rule; rule == before {
			return reason, noFault
		}
		r.decision.ForgetCluster()
		reason = r.findCluster()
	}
	return reason, ambiguousTenant // each rule leads to a tenant of another plan
}

// routeMove routes a request of a tenant that moves to another domain. Its session decides: those of
// the old domain stay there for a while, also at another site.
func (r *request) routeMove(table *balancer.Table) fault {
	d, now := &r.decision, r.routing.Now
	if !r.dryRun {
		defer func() { d.CountMove(now) }()
	}
	hasSession := func() bool {
		isByRoute := d.Cluster.Config.Affinity.Mode == balancer.AffinityRoute // the route of a member that is gone does not tell its domain
		return d.View != nil && (r.affinity.findSession(table.FailOverEnabled() || isByRoute) != noFault || r.affinity.sessionEndpoint != nil ||
			table.SiteOfSession(r.affinity.otherSite, now) != nil)
	}
	if d.MayStay(now) {
		if hasSession() {
			return noFault
		}
		r.affinity.noteLeaving()
	}
	f := faultOf(d.FollowMove(&r.routing))
	if d.HasBegun() || hasSession() {
		return f
	}
	return faultOf(d.StayBehind(&r.routing)) // not all peers know the move yet, or the release has not taken the tenant
}

// faultOf returns the fault for the result of routing. Both have the same reason
// code.
func faultOf(reason balancer.RouteResult) fault {
	if reason == balancer.OK {
		return noFault
	}
	for f := badPath; f < faultCount; f++ {
		if f.code() == string(reason) {
			return f
		}
	}
	return noMember
}

// routedAt returns the time for which credentials and caches count: the beginning of the request, or the end of its wait.
func (r *request) routedAt() time.Time { return r.startedAt.Add(r.waited) }

// recordWait records the time before the first attempt.
func (r *request) recordWait() { r.waited = r.conn.readClock().Sub(r.startedAt) }
