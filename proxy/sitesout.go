package proxy

import (
	"math/rand/v2"
	"time"

	"jetway/balancer"
)

// This file passes requests on to other sites.

// stayHere keeps the request from other sites.
func (r *request) stayHere() { r.site.stays = true }

// goesElsewhere reports whether the current attempt is with another site.
func (r *request) goesElsewhere() bool { return r.site.elsewhere }

// isOfOtherSite reports whether another site serves the request, or has served it.
func (r *request) isOfOtherSite() bool { return r.site.elsewhere || r.site.served }

// mayLeave reports whether another site may serve the request. This is the only way out of this site. The cache stores no
// response of another site, so its own requests stay.
func (r *request) mayLeave(table *balancer.Table) bool {
	return table.HasOtherSites() && r.site.from == nil && !r.site.stays && !r.decision.Cluster.IsRestricted() && r.added == nil && !r.conn.background
}

// wouldLeave reports whether another site is asked before the members here.
func (r *request) wouldLeave() bool {
	if !r.mayLeave(r.table) {
		return false
	}
	name, _ := r.firstSite(r.table)
	return name != ""
}

// reasonToLeave returns why other sites are asked before the members here; empty: they are not.
func (r *request) reasonToLeave(table *balancer.Table) string {
	now := r.startedAt.UnixNano()
	if r.isForeign() {
		return "the tenant is bound to other sites"
	}
	if r.affinity.sessionEndpoint != nil && !table.OwnSiteLeft(r.decision.Cluster, now) {
		return ""
	}
	switch share := table.OwnSiteShare(now); {
	case share == 0:
		return "this site drains"
	case share < 1 && rand.Float64() >= share:
		return "this site has drained, and gets its requests back slowly"
	case !r.decision.View.IsAvailable(now):
		return "no member here is available"
	}
	if used, known := r.decision.Cluster.IsUsed(1, now); used && known && !r.affinity.staysIfBusy() {
		return "all members here are busy"
	}
	return ""
}

// staysIfBusy reports whether the request stays here although all members are busy: other sites do not know
// its session.
func (a *affinity) staysIfBusy() bool {
	return a.sessionEndpoint != nil || a.config != nil && a.config.Mode == balancer.AffinitySource
}

// predictSite names the other site that explain's request goes to first. f is what the members here would
// make of it, which is no fault if there is such a site.
func (x *exchange) predictSite(e *Explanation, f fault) fault {
	if r := &x.request; r.mayLeave(r.table) && (f == noFault || f == noMember || f == noPortForListener || f == wrongSite) {
		if e.Site, e.SiteReason = r.firstSite(r.table); e.Site != "" {
			return noFault
		}
	}
	return f
}

// firstSite returns the other site that is asked before the members here, and why; empty: none.
func (r *request) firstSite(table *balancer.Table) (name, reason string) {
	now := r.startedAt.UnixNano()
	if site, _ := r.siteOfSession(table, now); site != nil {
		return site.Config.Site, "it has the session"
	}
	if reason = r.reasonToLeave(table); reason != "" {
		if sites := r.otherSites(table, now); len(sites) > 0 {
			return sites[0].Config.Site, reason
		}
	}
	return "", ""
}

// forward forwards the request to a member here, or to another site if that is better.
func (x *exchange) forward() fault {
	r, table, session := &x.request, x.request.table, &x.request.affinity
	if !r.mayLeave(table) {
		return x.forwardHere(table)
	}
	if session.otherSite != 0 {
		site, mayNot := r.siteOfSession(table, r.startedAt.UnixNano())
		ended := session.otherEnded || mayNot
		if site != nil {
			if served, f := x.trySite(site, true); served {
				session.result = balancer.SessionKept
				return f
			}
			ended = ended || r.site.refusal != ""
		}
		if !ended && !table.FailOverEnabled() {
			return noMember
		}
	}
	f, reason := noMember, r.reasonToLeave(table)
	if reason == "" {
		r.site.leavesQueue = !session.staysIfBusy()
		f = x.forwardHere(table)
		r.site.leavesQueue = false
		if !x.mayTryOtherSites(table, f) {
			return f
		}
		reason = "no member here could serve them"
	}
	if served, elsewhere := x.tryOtherSites(table, reason); served {
		return elsewhere
	}
	if x.attempts == 0 { // otherwise the members here have failed
		f = x.forwardHere(table)
	}
	return x.tryLastResort(table, f)
}

// tryLastResort tries a site whose checks get no response, if no member here could be reached. On a slow
// or lossy line, requests can still get through. f is the result here.
func (x *exchange) tryLastResort(table *balancer.Table, f fault) fault {
	if f != noMember && f != noPortForListener && f != connectFailed && f != connectTimeout && f != wrongSite || !x.mayTryOtherSites(table, f) {
		return f
	}
	r := &x.request
	if site := table.SiteOfLastResort(r.conn.readClock().UnixNano(), r.mayUseSite); site != nil {
		r.decision.EndShare(time.Now)
		if served, elsewhere := x.trySite(site, false); served {
			return elsewhere
		}
	}
	return f
}

// mayTryOtherSites reports whether another site may serve a request that failed here with f.
func (x *exchange) mayTryOtherSites(table *balancer.Table, f fault) bool {
	r, a := &x.request, &x.attempt
	hasLostSession := r.affinity.memberLost && !r.affinity.drainExpired // while it waited
	if (x.attempts > 0 || hasLostSession) && !table.FailOverEnabled() || !a.mayRepeat(x.touched) {
		return false
	}
	switch f {
	case overShare, overloaded:
		return !r.affinity.staysIfBusy()
	case noMember, noPortForListener, connectFailed, connectTimeout, wrongSite:
		return true
	case memberDisconnected: // see tryMembers
		return !r.affinity.hasSessionOn(a.endpoint) && r.decision.TakeRetryToken()
	}
	return false
}

// siteFullTime is how long a site that was full gets no more requests for a cluster than it has.
const siteFullTime = 500 * time.Millisecond

// fullSite says how many requests a site gets after it was full.
type fullSite struct{ until, requests int64 }

// siteCluster is a cluster at another site.
type siteCluster struct {
	site    string
	cluster balancer.ClusterID
}

// tryOtherSites lets the nearest site serve the request that takes it. An elastic cluster orders members
// meanwhile, as if the request waited here.
func (x *exchange) tryOtherSites(table *balancer.Table, reason string) (served bool, f fault) {
	r := &x.request
	r.decision.EndShare(time.Now)
	c, now := r.decision.Cluster, r.conn.readClock().UnixNano()
	ordered := !r.canQueue(noMember) || !table.MayOrderMembers(&r.decision) || r.isForeign()
	for _, site := range r.otherSites(table, now) {
		key := siteCluster{site.Config.Site, c.Config.Key}
		if v, ok := r.server.fullSites.Load(key); ok && !r.isForeign() {
			full := v.(fullSite)
			if now < full.until && full.until-now <= int64(siteFullTime) && c.RequestsElsewhere() >= full.requests {
				continue
			}
		}
		if !ordered {
			ordered = true
			c.State.LoadMeter.Enqueue()
			defer c.State.LoadMeter.Dequeue()
			r.server.queues.orderMember(c)
		}
		if served, f = x.trySite(site, false); served {
			if !r.isForeign() && c.BeginsToLeave(now) {
				r.server.log.Warn().Str("domain", c.Config.Key.Domain).Str("sub_domain", c.Config.Key.SubDomain).Str("site", site.Config.Site).
					Str("reason", reason).Msg("requests go to another site")
			}
			return true, f
		}
		if r.site.refusal == siteFull {
			r.server.fullSites.Store(key, fullSite{r.conn.readClock().UnixNano() + int64(siteFullTime), c.RequestsElsewhere()})
		}
	}
	return false, noFault
}

// siteAttemptsMax is how many load balancers of another site a request tries.
const siteAttemptsMax = 2

// trySite passes the request to another site. If served is false, that site has not processed it, or it may
// be repeated here.
func (x *exchange) trySite(site *balancer.Cluster, hasSession bool) (served bool, f fault) {
	r, a := &x.request, &x.attempt
	site.BeginRequest(r.startedAt)
	stay := r.leave(site, hasSession)
	before, last := x.attempts, a.endpoint
	r.site.refusal = "" // of the site before
	defer func() {
		stay()
		site.EndRequest(x.response.status)
		if r.site.served = served; !served {
			clear(x.tried[before:x.attempts])
			x.attempts, a.endpoint = before, last
		}
	}()
	if f = x.prepareAttempts(); f != noFault {
		return true, f
	}
	for sent := false; x.attempts < before+siteAttemptsMax; {
		e := r.decision.Pick(r.conn.recentTime.UnixNano(), x.tried[before:x.attempts])
		if e == nil || sent && !r.decision.TakeRetryToken() {
			break
		}
		x.tried[x.attempts] = e.Upstream
		x.attempts++
		f, sent = a.run(e, false)
		x.touched = x.touched || sent
		switch {
		case r.site.refusal != "":
			return false, f
		case f == noFault, f == invalidResponse, f == responseTimeout, !a.mayRepeat(x.touched):
			return true, f
		}
	}
	return false, f
}

// leave writes the request for another site: as the client has sent it, because that site looks for tenant, domain
// and session itself. It sets r.decision to the load balancers there. stay undoes all this.
func (r *request) leave(site *balancer.Cluster, hasSession bool) (stay func()) {
	undo := r.decision.UseSite(site, hasSession || r.isForeign())
	own, session, target, path := r.ownHost.OwnHost, r.affinity.config, r.head.Target, r.head.Path
	if own != nil && len(r.ownHost.joined) > 0 {
		r.head.Target, r.head.Path = target[len(own.Path):], path[len(own.Path):]
	}
	r.affinity.config, r.site.elsewhere = nil, true
	body := r.bufferedBody()
	r.head.RestoreCookies()
	b := r.appendSiteExpect(r.appendHead(r.toMember[:0], r.head.Target, true))
	for i := range r.head.Fields {
		if f := &r.head.Fields[i]; f.IsProxyLogin() { // the login there checks it again
			b = append(b, f.Line...)
		}
	}
	if r.takesAmounts() {
		b = append(b, amountsWanted...)
	}
	b = r.appendArrival(r.appendForwardedHeaders(b), hasSession)
	r.setHead(append(b, "\r\n"...), body)
	return func() {
		undo()
		r.affinity.config, r.head.Target, r.head.Path, r.site.elsewhere = session, target, path, false
	}
}

// awaitContinue waits until another site wants the body. isFinal reports that it has responded without.
func (a *attempt) awaitContinue() (isFinal bool, f fault) {
	for by := (time.Time{}); ; {
		if f = a.readHead(&by); f != noFault || a.head.Status >= 200 {
			return true, f
		}
		if a.head.Status == 100 {
			a.request.watch.stop(a.request.conn, nil)
			return false, noFault
		}
	}
}

// isGivenBack reports whether the response says that another site has not processed the request.
func (a *attempt) isGivenBack() bool {
	s := &a.request.site
	if !s.elsewhere || a.head.Site() == nil || a.upload.mc != nil { // with an upload, a part of the body is gone
		return false
	}
	if s.refusal = siteRefuses; string(a.head.Site()) == siteFull {
		s.refusal = siteFull
	}
	return true
}
