package proxy

import (
	"bytes"
	"net/http"

	"jetway/balancer"
	"jetway/proxy/http1"
)

// This file has the cookies of a response: the changes to those of the member, and those that Jetway adds.

// editCookies changes the member's cookies as the session and the cluster need it. sticky says that there is a session.
func (a *attempt) editCookies(sticky bool) {
	r, s := a.request, &a.request.affinity
	if !sticky && !r.decision.Cluster.Config.RewriteCookies && !r.hasOtherURLs() {
		return
	}
	for i := range a.memberFields { // those of a login are not the application's
		f := &a.head.Fields[i]
		if f.Drop || !http1.EqualFold(f.Name, "set-cookie") {
			continue
		}
		if sticky {
			s.headerBuffer = s.editSetCookie(s.headerBuffer, f, a)
		}
		if !f.Drop && !r.goesElsewhere() {
			s.headerBuffer = f.SetValue(s.headerBuffer, r.withClientPath(a.withClientDomain(f.Value)))
		}
	}
}

// addCookies is the one place where a response gets the cookies of Jetway: that of the session on the member e, if it is sticky,
// and that of a release. If it has any, also from a filter, no shared cache may store it, because that would give them to other
// clients. Nor may it store one whose Vary it cannot follow, or one behind a guard. This comes after the filters, so
// none of them can allow it again.
func (r *request) addCookies(h *http1.Response, e *balancer.Endpoint, sticky bool) {
	s := &r.affinity
	buf := s.headerBuffer
	begin := len(buf)
	if sticky && s.config.Mode == balancer.AffinityCookie && s.mustSetCookie {
		buf = s.appendCookie(buf, e)
	}
	if s.left.cluster != nil && e != nil && s.left.cluster != r.decision.Cluster {
		buf = append(buf, s.left.deletion...)
	}
	if r.routing.WantsPage {
		buf = r.appendVersion(buf)
	}
	isPersonal := len(buf) > begin || r.filters.HasAddedCookie() ||
		r.filters.VariesOnIdentity(h, &r.decision.Tenant, &r.config.headerRules)
	if !isPersonal && !r.isBehindGuard(h) {
		return
	}
	r.filters.DropOutdatedCookies()
	for line := range bytes.Lines(buf[begin:]) {
		h.AddLine(line)
	}
	_, control := h.Field("cache-control", 0)
	buf, private := h.KeepPrivate(buf)
	if h.Status == http.StatusNotModified && control < 0 { // this replaces the header of the client's copy, which can have had no-cache
		buf = h.Add(buf, "Cache-Control", "private, no-cache")
	} else if !private {
		buf = h.Add(buf, "Cache-Control", "private")
	}
	s.headerBuffer = buf
}

// isBehindGuard reports whether other clients could be refused a response, and it is not meant to be public.
// A 304 without Cache-Control leaves the client's copy as private as it was.
func (r *request) isBehindGuard(h *http1.Response) bool {
	d := &r.decision
	if !r.passedAllowFrom && !r.filters.HasPassedGuard() && (d.Cluster == nil || !r.server.router.ChoosesClients(d)) {
		return false
	}
	_, control := h.Field("cache-control", 0)
	return h.Status >= 200 && !h.IsPublic() && (control >= 0 || h.Status != http.StatusNotModified)
}

// addOwnCookies is addCookies for the response to a fault. One from the cache begins or renews a session as that of a member would,
// or the client's next request could go to another version.
func (x *exchange) addOwnCookies(h *http1.Response, f fault) {
	r, s := &x.request, &x.request.affinity
	s.headerBuffer = s.headerBuffer[:0]
	r.routing.WantsPage = r.routing.WantsPage && f == filterReplied // an error of Jetway is of no version
	var e *balancer.Endpoint
	switch {
	case f != filterReplied || r.reply.Head == nil:
	case x.attempts > 0:
		e = x.attempt.confirmedBy
	case r.decision.View != nil && r.decision.Cluster.Config.Affinity.Enabled():
		e = r.memberForSession()
	}
	r.addCookies(h, e, e != nil && s.config != nil && s.config.Mode == balancer.AffinityCookie && s.update(e, h))
}

// memberForSession keeps the session of a request alive, and returns the member for its cookie; nil: it gets none.
func (r *request) memberForSession() *balancer.Endpoint {
	s := &r.affinity
	switch f := s.findSession(r.table.FailOverEnabled()); {
	case f != noFault, s.config == nil, s.config.Mode != balancer.AffinityCookie, s.otherSite != 0, r.conn.background:
		return nil
	case s.sessionEndpoint != nil:
		return s.sessionEndpoint
	case r.wouldLeave():
		return nil
	}
	return s.chooseMember(nil, nil)
}
