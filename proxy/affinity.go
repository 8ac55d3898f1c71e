package proxy

import (
	"bytes"
	"time"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/internal/connlimit"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// affinity is the session of a request: it finds the member that has it, and keeps
// it up to date. It is set after host, tenant and cluster are known.
type affinity struct {
	request *request
	sessionState
	left         leftSession
	ownScratch   *session.Scratch // see scratch
	headerBuffer []byte           // buffer for changed headers
}

type sessionState struct {
	config           *balancer.Affinity // nil: the request has no session
	tenantID         int64              // see tenant.Who.Key; 0: none
	result           balancer.SessionResult
	sessionEndpoint  *balancer.Endpoint // the member of the session; nil: none yet, or it is gone
	otherSite        session.SiteID     // the site that has the session; 0: this one, or none
	otherEnded       bool               // that session has ended, by the clock of this site
	memberLost       bool               // the member of the session is not available
	drainExpired     bool               // the drain deadline of the session's member has passed
	noFailOver       bool               // refuse the request if the session's member is not available
	stripCookies     bool               // the request has Jetway's cookies or routes, or unknown session cookies, which must not reach the member
	hasSessionCookie bool               // the client sent a session cookie, valid or not
	mustSetCookie    bool               // the response must set the Jetway cookie
	otherCookies     int                // how many Jetway cookies it has sent for other tenants and clusters
	byHash           bool               // choose the member by hash
	hash             uint64
	key              session.SessionKey // learned session: its key in the store
	hasKey           bool
	cookieNameSuffix cookieSuffix
	cookie           session.OpenedCookie // the Jetway cookie that counts; zero: none is valid
	routeInTarget    [2]int               // start and end of the part of the request target that is not forwarded
}

type cookieSuffix = [session.CookieNameSuffixSize]byte

// scratch returns the memory for keys and cookies. Many requests need none.
func (a *affinity) scratch() *session.Scratch {
	if a.ownScratch == nil {
		a.ownScratch = new(session.Scratch)
	}
	return a.ownScratch
}

// cookieLookupsMax is how many session cookies of one request are looked up.
const cookieLookupsMax = 8

// findSession finds the member of the request's session, if the cluster has
// affinity. It returns noMember if that member is not available and the session
// must not move.
func (a *affinity) findSession(failOver bool) fault {
	r := a.request
	cfg := &r.decision.Cluster.Config.Affinity
	a.sessionState = sessionState{noFailOver: !failOver}
	if !cfg.Enabled() || r.decision.View == nil && cfg.Mode != balancer.AffinityCookie {
		return noFault
	}
	if found := &r.decision.Tenant; found.Outcome == tenant.Known {
		a.tenantID = int64(found.Key())
	}
	switch a.config = cfg; cfg.Mode {
	case balancer.AffinityCookie:
		a.readJetwayCookie()
	case balancer.AffinityLearn:
		a.findLearnedSession()
	case balancer.AffinityRoute:
		a.findSessionByRoute()
	case balancer.AffinitySource:
		a.byHash, a.hash = true, a.sourceHash()
	}
	switch {
	case a.sessionEndpoint != nil:
		a.result = balancer.SessionKept
	case a.memberLost:
		a.result = balancer.SessionBroken
		// If the drain deadline of the member has passed, the operator wants
		// its sessions to move. fail_over is about members that fail.
		if a.noFailOver && !a.drainExpired {
			a.logBrokenSessions(nil)
			return noMember
		}
	case a.otherSite != 0:
		a.result = balancer.SessionBroken // unless that site keeps it
	case a.hasSessionCookie:
		a.result = balancer.SessionInvalid
	}
	return noFault
}

// leftSession is one that has lost its member during a move.
type leftSession struct {
	cluster  *balancer.Cluster
	deletion []byte // the header for its cookie
}

// noteLeaving is for a request of a move that has no session in the old domain. If that has lost its member, a response of the new
// domain deletes the old cookie. Otherwise the user would return with that member, and lose the new session.
func (a *affinity) noteLeaving() {
	if d := &a.request.decision; d.Cluster.Config.Affinity.Mode == balancer.AffinityCookie {
		if d.View == nil { // so nobody has looked yet
			a.findSession(true)
		}
		if a.memberLost {
			a.left = leftSession{d.Cluster, a.appendDeletion(nil, a.config.Cookie.Name+"-"+string(a.cookieNameSuffix[:]))}
		}
	}
}

// now is the time by which the member of a session is judged. The request can have waited since its start.
func (a *affinity) now() int64 { return a.request.conn.recentTime.UnixNano() }

// chooseMember returns the endpoint for the next attempt, nil if none is left.
// tried are the members of earlier attempts, and last the endpoint of the last one.
// If a session lost its member, all its requests go to the same new member,
// because a browser sends many at a time.
//
// A session stays on its member even if that closed the connection without a
// response. The second attempt then shows whether the member is still there.
func (a *affinity) chooseMember(tried []*balancer.Upstream, last *balancer.Endpoint) *balancer.Endpoint {
	r := a.request
	view, now := r.decision.View, r.conn.recentTime.UnixNano()
	switch {
	case a.config == nil:
	case len(tried) == 1 && a.hasSessionOn(last):
		return last
	case a.sessionEndpoint != nil && len(tried) == 0:
		if !r.dryRun {
			view.RecordSessionRequest(a.sessionEndpoint)
		}
		return a.sessionEndpoint
	case a.byHash || a.sessionEndpoint != nil:
		if a.sessionEndpoint != nil && a.config.Mode == balancer.AffinityCookie {
			value, _, _ := a.chooseJetwayCookie()
			a.hash = session.StableHash(value)
		}
		if e := r.decision.HashEndpoint(a.hash, now, tried); e != nil {
			return e
		}
	case len(tried) == 0 && r.conn.memberConn != nil:
		if e := r.conn.memberConn.pool.endpoint; view.SessionEndpoint(e.Upstream.SessionMemberID(), now) == e {
			return e // it has logged in this client, which perhaps has no cookies, or does so now
		}
	}
	e := r.decision.Pick(now, tried)
	if e != nil && len(tried) == 0 && e.HasAvoidingClients() {
		return r.decision.ReplaceIfAvoided(e, r.routing.Client)
	}
	return e
}

// loseMember reports whether an attempt that has ended with f shows that the member of the session is not
// available, and notes this as findSession would have.
func (a *affinity) loseMember(f fault) bool {
	if f != connectFailed && f != connectTimeout || a.sessionEndpoint == nil {
		return false
	}
	a.memberLost, a.result = true, balancer.SessionBroken
	a.logBrokenSessions(nil)
	return true
}

// hasSessionOn reports whether the request's session is on this endpoint, and the
// member is still available.
func (a *affinity) hasSessionOn(e *balancer.Endpoint) bool {
	r := a.request
	view, now := r.decision.View, r.conn.recentTime.UnixNano()
	switch {
	case a.config == nil:
	case a.sessionEndpoint != nil:
		return view.SessionEndpoint(a.sessionEndpoint.Upstream.SessionMemberID(), now) == e
	case a.config.Mode == balancer.AffinitySource:
		return r.decision.HashEndpoint(a.hash, now, nil) == e
	}
	return false
}

// readJetwayCookie reads the Jetway cookie for this cluster and tenant. If the
// cookie is forged, expired or for another cluster or tenant,
// Jetway ignores and replaces it.
func (a *affinity) readJetwayCookie() {
	r := a.request
	cfg, now := a.config, r.startedAt
	a.cookieNameSuffix, a.mustSetCookie = cfg.Keyring.CookieNameSuffix(a.scratch(), a.tenantID), true
	value, ok, isUntidy := a.chooseJetwayCookie()
	if value == nil {
		return
	}
	a.hasSessionCookie = true
	o := &a.cookie
	// The cookie is renewed after a quarter of the timeout, so it must stay valid
	// for a quarter longer. Otherwise a session could end before the timeout.
	age := now.Sub(o.Issued)
	tooOld := age > cfg.Timeout+cfg.Timeout/4
	if ok && cfg.Keyring.NamesOtherSite(o) { // which also judges its age, because clocks can differ
		a.otherSite, a.otherEnded, a.byHash, a.hash = o.Site, tooOld, true, session.StableHash(value)
		return
	}
	if !ok || tooOld || age < -clockSkew {
		return
	}
	if r.decision.View == nil {
		a.memberLost = true
		return
	}
	if a.sessionEndpoint = r.decision.View.SessionEndpoint(o.Member, a.now()); a.sessionEndpoint == nil {
		a.memberLost, a.drainExpired = true, r.decision.View.DrainExpired(o.Member, a.now())
		a.byHash, a.hash = true, session.StableHash(value)
		return
	}
	lives := cfg.Timeout
	if cfg.Cookie.MaxAge > 0 {
		lives = min(lives, cfg.Cookie.MaxAge) // otherwise browsers would delete the cookie too early
	}
	a.mustSetCookie = o.OldKey || age > lives/4 || isUntidy
}

// chooseJetwayCookie returns the value of the cookie that counts; nil: there is none. If it is valid, it sets a.cookie.
// That of a former cluster counts if it is the newest, and its member has come here. isUntidy says that it is such a
// one, or one of several with the same name.
func (a *affinity) chooseJetwayCookie() (value []byte, ok, isUntidy bool) {
	ring, view := a.config.Keyring, a.request.decision.View
	value, count, others := a.findJetwayCookie(ring, a.cookieNameSuffix)
	a.cookie, ok = ring.OpenCookie(a.scratch(), a.tenantID, value)
	if a.otherCookies, isUntidy = others, count > 1; others == 0 || view == nil {
		return value, ok, isUntidy
	}
	for _, ring := range view.FormerKeyrings() {
		former, _, _ := a.findJetwayCookie(ring, ring.CookieNameSuffix(a.scratch(), a.tenantID))
		o, isValid := ring.OpenCookie(a.scratch(), a.tenantID, former)
		isOfUse := isValid &&
			(view.SessionEndpoint(o.Member, a.now()) != nil || ring.NamesOtherSite(&o) && !a.isMoving())
		ownIsLost := view.SessionEndpoint(a.cookie.Member, a.now()) == nil // cookies of the same second have no order
		if isOfUse && (o.Issued.After(a.cookie.Issued) || o.Issued.Equal(a.cookie.Issued) && ownIsLost) {
			value, a.cookie, ok, isUntidy = former, o, true, true
		}
	}
	return value, ok, isUntidy
}

// isMoving reports whether the session can be in another domain, whose cookie then must not count for this one.
func (a *affinity) isMoving() bool {
	d := &a.request.decision
	return d.IsMoving() || d.SplitByChance() != nil
}

// findJetwayCookie returns the value of the Jetway cookie with this end of its name, how many there are, and how many
// with other names. It marks all Jetway cookies, so that none is sent to the member.
//
// After a change of the cookie's domain, a browser keeps the old cookie beside the
// new one. So of several, the newest counts, and readJetwayCookie renews it.
func (a *affinity) findJetwayCookie(ring *session.ClusterKeyring, end cookieSuffix) (value []byte, count, others int) {
	issuedAt := func(value []byte) time.Time { // zero: it is not valid
		o, _ := ring.OpenCookie(a.scratch(), a.tenantID, value)
		return o.Issued
	}
	for name, v := range a.request.head.Cookies() {
		if !a.config.IsJetwayCookie(name) {
			continue
		}
		if a.stripCookies = true; !bytes.HasSuffix(name, end[:]) {
			others++
		} else if count++; count == 1 || count <= cookieLookupsMax && !issuedAt(v).Before(issuedAt(value)) {
			value = v
		}
	}
	return value, count, others
}

// removeSessionData removes Jetway's cookies and routes from the headers for the
// member. It returns the request target without a route.
func (a *affinity) removeSessionData() (target []byte) {
	r := a.request
	target = r.head.Target
	b := a.headerBuffer[:0]
	if cut := a.routeInTarget; cut[1] > 0 {
		b = append(append(b, target[:cut[0]]...), target[cut[1]:]...)
		target = b
	}
	for i := range r.head.Fields {
		if f := &r.head.Fields[i]; a.stripCookies && !f.Drop && http1.EqualFold(f.Name, "cookie") {
			begin := len(b)
			if line, changed := a.appendCookiesForMember(b, f); changed {
				b, f.Line = line, line[begin:]
			}
		}
	}
	a.headerBuffer = b
	return target
}

// appendCookiesForMember appends a Cookie header without Jetway's cookies and
// routes. It appends nothing if no cookie is left. changed reports whether the
// header had any of them.
func (a *affinity) appendCookiesForMember(b []byte, f *http1.Field) (_ []byte, changed bool) {
	begun := false
	for rest := f.Value; len(rest) > 0; {
		var cookie, name, value []byte
		cookie, name, value, rest = http1.NextCookie(rest)
		cut := 0
		switch a.config.Mode {
		case balancer.AffinityCookie:
			if a.config.IsJetwayCookie(name) {
				cookie = nil
			}
		case balancer.AffinityLearn:
			if a.config.IsSessionCookie(name) {
				cookie = nil
			}
		case balancer.AffinityRoute:
			if _, route := cutRoute(http1.Unquote(value)); a.config.IsSessionCookie(name) && a.request.table.IsOwnRoute(route) {
				cut = 1 + balancer.CookieRouteSize
			}
		}
		changed = changed || cookie == nil || cut > 0
		if len(cookie) == 0 {
			continue
		}
		if begun {
			b = append(b, "; "...)
		} else {
			b = append(append(b, f.Name...), ": "...)
			begun = true
		}
		end := len(cookie) - (len(value)-len(http1.Unquote(value)))/2 // a quote stays at the end
		b = append(append(b, cookie[:end-cut]...), cookie[end:]...)
	}
	if begun {
		b = append(b, "\r\n"...)
	}
	return b, changed
}

// sourceHash hashes what AffinitySource uses: the configured header or the
// source that the client counts as.
func (a *affinity) sourceHash() uint64 {
	r := a.request
	if name := a.config.SourceHeader; name != "" {
		if v, _ := r.head.Field(name, 0); len(v) > 0 {
			return session.StableHash(v)
		}
	}
	b := connlimit.SourceOf(r.routing.Client).Addr().As16()
	return session.StableHash(b[:])
}

// logBrokenSessions logs that sessions cannot stay on their member, at most
// once a second per cluster.
func (a *affinity) logBrokenSessions(to *balancer.Endpoint) {
	r := a.request
	if r.dryRun {
		return
	}
	cluster := r.decision.Cluster
	n := cluster.CountBrokenSession(r.startedAt.UnixNano())
	if n == 0 {
		return
	}
	e := r.server.log.Info().Str("domain", cluster.Config.Key.Domain).Str("sub_domain", cluster.Config.Key.SubDomain).Uint64("sessions", n)
	if lost := a.sessionEndpoint; lost != nil {
		e = e.Str("member", lost.Upstream.Member().ID)
	}
	if to != nil {
		e = e.Str("to", to.Upstream.Member().ID)
	}
	e.Str("code", "sessions_moved").Msg("sessions cannot stay on their member because it is unavailable or has drained for too long; moving them, or refusing their requests if fail_over is false")
}

// cutRoute splits a session ID at its last dot.
func cutRoute(value []byte) (id, route []byte) {
	if i := bytes.LastIndexByte(value, '.'); i > 0 {
		return value[:i], value[i+1:]
	}
	return value, nil
}
