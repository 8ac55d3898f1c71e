package proxy

import (
	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/proxy/http1"
)

// This file handles sessions that use the application's own cookie: learned
// sessions, and session IDs that contain a route.

// eachSessionCookie calls visit for each session cookie of the request,
// including those in path parameters, until visit returns false.
func (a *affinity) eachSessionCookie(visit func(a *affinity, inPath bool, name, value []byte) (more bool)) {
	r := a.request
	cfg, seen := a.config, 0
	try := func(is, inPath bool, name, value []byte) (more bool) {
		if !is || len(value) == 0 || a.cookieTooLong(value) {
			return true
		}
		seen++
		return seen <= cookieLookupsMax && visit(a, inPath, name, value)
	}
	for name, value := range r.head.Cookies() {
		if !try(cfg.IsSessionCookie(name), false, name, http1.Unquote(value)) {
			return
		}
	}
	for name, value, next := http1.NextPathParameter(r.head.Path, 0); next >= 0; name, value, next = http1.NextPathParameter(r.head.Path, next) {
		if !try(cfg.IsSessionParameter(name), true, name, value) {
			return
		}
	}
}

// cookieTooLong reports whether a session cookie is too long to look up. Jetway
// treats it like an unknown one. Only learned sessions are looked up, so there is
// no limit in the other modes.
func (a *affinity) cookieTooLong(value []byte) bool {
	if len(value) <= session.AppCookieSizeMax || a.config.Mode != balancer.AffinityLearn {
		return false
	}
	if !a.hasSessionCookie {
		a.hasSessionCookie, a.hash = true, session.StableHash(value)
	}
	return true
}

// findLearnedSession looks up the session cookies of the request. It uses the
// first known one whose member is available, otherwise the first known one.
func (a *affinity) findLearnedSession() {
	a.eachSessionCookie((*affinity).tryLearnedCookie)
	a.byHash = a.memberLost
	if !a.hasKey && a.hasSessionCookie {
		a.byHash = true // so that all load balancers choose the same member for all its requests
		if a.config.StripUnknownSessions {
			a.byHash, a.stripCookies = false, true
		}
	}
}

func (a *affinity) tryLearnedCookie(_ bool, _, value []byte) (more bool) {
	r := a.request
	store := r.server.router.Sessions()
	key := a.config.Keyring.SessionKey(a.scratch(), a.tenantID, value)
	member, ok := uint64(0), false
	if r.dryRun || a.noFailOver { // a request that will be refused must not extend its session
		member, ok = store.Get(key, r.startedAt)
	} else {
		member, ok = store.GetAndExtend(key, r.startedAt, a.config.Timeout)
	}
	for i := 0; !ok; i++ {
		old, more := a.config.Keyring.OldSessionKey(i, a.scratch(), a.tenantID, value)
		if !more {
			break
		}
		switch member, ok = store.Get(old, r.startedAt); {
		case ok && r.dryRun:
			key = old // explain changes nothing: the session stays under its old key
		case ok:
			store.Learn(a.newSession(key, member), r.startedAt)
			store.Delete(old, r.startedAt)
		}
	}
	if view := r.decision.View; view.FormerKeyrings() != nil && (!ok || view.SessionEndpoint(member, a.now()) == nil) {
		if e := a.findFormerSession(value); e != nil {
			if member, ok = e.Upstream.SessionMemberID(), true; !r.dryRun {
				a.learn(key, e)
			}
		}
	}
	if !a.hasSessionCookie {
		a.hasSessionCookie, a.hash = true, session.StableHash(value)
	}
	if !ok {
		return true
	}
	bound := r.decision.View.SessionEndpoint(member, a.now())
	if bound == nil && a.hasKey {
		return true
	}
	// A browser can also send the cookie of an older session with another path.
	a.key, a.hasKey, a.sessionEndpoint, a.memberLost = key, true, bound, bound == nil
	switch {
	case bound == nil:
		a.drainExpired = r.decision.View.DrainExpired(member, a.now())
	case a.noFailOver && !r.dryRun:
		store.GetAndExtend(key, r.startedAt, a.config.Timeout)
	}
	return bound == nil
}

// findFormerSession returns the member of a session that was learned in a former cluster; nil: it has not come here.
func (a *affinity) findFormerSession(value []byte) *balancer.Endpoint {
	r := a.request
	for _, ring := range r.decision.View.FormerKeyrings() {
		member, ok := r.server.router.Sessions().Get(ring.SessionKey(a.scratch(), a.tenantID, value), r.startedAt)
		if e := r.decision.View.SessionEndpoint(member, a.now()); ok && e != nil {
			return e
		}
	}
	return nil
}

func (a *affinity) newSession(key session.SessionKey, member uint64) session.Session {
	return session.Session{Key: key, Member: member, Tenant: session.ShortTenantID(a.tenantID), Timeout: a.config.Timeout}
}

// findSessionByRoute finds the member whose route or ID is after the last dot
// of a session cookie.
func (a *affinity) findSessionByRoute() {
	a.eachSessionCookie((*affinity).tryRouteCookie)
	if a.sessionEndpoint == nil && a.hasSessionCookie {
		a.byHash = true // requests of a session whose member is gone still go to one member
	}
}

func (a *affinity) tryRouteCookie(inPath bool, _, value []byte) (more bool) {
	r := a.request
	if inPath && a.stripCookies && a.hash == session.StableHash(value) {
		return true // the same session as in the cookie, whose route says more
	}
	id, route := cutRoute(value)
	ours := r.table.IsOwnRoute(route)
	if ours && !inPath {
		a.stripCookies = true
	} else if ours && a.routeInTarget[1] == 0 {
		end := cap(r.head.Target) - cap(value) + len(value) // value points into target
		a.routeInTarget = [2]int{end - 1 - len(route), end}
	}
	if !a.hasSessionCookie {
		a.hasSessionCookie, a.hash = true, session.StableHash(id)
	}
	if a.sessionEndpoint != nil || len(route) == 0 {
		return true
	}
	e, known := r.decision.View.CookieRouteEndpoint(route, a.now())
	if ours && !known {
		if r.table.IsRouteElsewhere(route, r.decision.Cluster) {
			return true
		}
		_, route = cutRoute(id) // an ambiguous ID can stand before it, whose member has changed the domain since
		e, known = r.decision.View.CookieRouteEndpoint(route, a.now())
	}
	switch {
	case e != nil:
		a.sessionEndpoint, a.memberLost = e, false
	case known || ours:
		a.memberLost, a.drainExpired = true, r.decision.View.CookieRouteDrainExpired(route, a.now())
	}
	return true
}
