package proxy

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/proxy/http1"
)

// This file handles the response of a member: it updates the session and its
// cookie.

// clockSkew is how far the clock of the peer that issued a cookie may be ahead.
const clockSkew = 5 * time.Minute

const (
	// cookiesKeptMax is how many Jetway cookies a client keeps for one host. It gets one for each tenant and cluster there. With
	// more, it would lose those of the application: curl sends only 8 KiB of cookies, and browsers keep 180.
	cookiesKeptMax = 100
	// deletionsMax is how many of them one response deletes. Its headers must still pass other proxies.
	deletionsMax = 16
)

// update updates the session when the member e has responded with these headers. It
// reports whether the request has a session that its response can change.
func (a *affinity) update(e *balancer.Endpoint, head *http1.Response) bool {
	if a.config == nil || a.config.Mode == balancer.AffinitySource {
		return false
	}
	if a.sessionEndpoint != nil && a.sessionEndpoint.Upstream != e.Upstream {
		a.memberLost = true // the session's member failed, and another one responded
	}
	begins := a.sessionEndpoint == nil || a.memberLost
	if begins && e.Upstream.Member().Backup && (a.config.Mode != balancer.AffinityCookie || !setsCookie(head)) {
		// The application has not begun a session here. So the client returns to the other
		// members as soon as they are back. Otherwise it could stay on an error page.
		a.mustSetCookie = false
		return true
	}
	if a.config.Mode == balancer.AffinityCookie && (a.mustSetCookie || a.memberLost) {
		if isFile, immutable := head.IsPublicFile(); isFile && !a.hasSessionCookie || immutable {
			a.mustSetCookie = false // a CDN could not store the file with the cookie
			return true
		}
		if a.mayHoldCookieBack() && !setsCookie(head) {
			a.mustSetCookie = false // it would replace that of the session
			return true
		}
	}
	if a.memberLost {
		a.result = balancer.SessionBroken
		a.logBrokenSessions(e)
	}
	switch {
	case a.config.Mode == balancer.AffinityCookie:
		if a.mustSetCookie = a.mustSetCookie || a.memberLost; a.mustSetCookie {
			a.noteNew()
		}
	case a.memberLost && a.hasKey:
		a.learn(a.key, e)
		a.memberLost = false
	}
	return true
}

// mayHoldCookieBack reports whether a browser can have the Jetway cookie although the request lacks it. That is so if another
// website has sent a form, as after a payment. With SameSite=Strict, a link is enough. It is also so outside the cookie's path.
func (a *affinity) mayHoldCookieBack() bool {
	head, sameSite := &a.request.head, a.config.Cookie.SameSite
	if r, path := &a.request.routing, a.config.Cookie.Path; len(path) > 1 && !a.hasSessionCookie && !getsCookieOf(r.Path, path) && !getsCookieOf(r.SentPath, path) {
		return true
	}
	if a.hasSessionCookie || sameSite == "None" || sameSite != "Strict" && string(head.Method) != "POST" {
		return false
	}
	site, _ := head.Field("sec-fetch-site", 0)
	return string(site) == "cross-site"
}

// getsCookieOf reports whether browsers send the cookies of a path with a request (RFC 6265, 5.1.4).
func getsCookieOf(sent []byte, path string) bool {
	rest, begins := bytes.CutPrefix(sent, []byte(path))
	return begins && (len(rest) == 0 || rest[0] == '/' || path[len(path)-1] == '/')
}

func setsCookie(head *http1.Response) bool {
	return slices.ContainsFunc(head.Fields, func(f http1.Field) bool { return http1.EqualFold(f.Name, "set-cookie") })
}

// noteNew notes that a session begins, unless the request had one.
func (a *affinity) noteNew() {
	if a.result == balancer.SessionNone {
		a.result = balancer.SessionNew
	}
}

func (a *affinity) learn(key session.SessionKey, e *balancer.Endpoint) {
	r := a.request
	r.server.router.Sessions().Learn(a.newSession(key, e.Upstream.SessionMemberID()), r.startedAt)
}

// editSetCookie reads a Set-Cookie header in the response to an attempt. If it changes the
// header, it appends the new one to buf.
func (a *affinity) editSetCookie(buf []byte, f *http1.Field, at *attempt) []byte {
	e := at.endpoint
	_, name, value, _ := http1.NextCookie(f.Value)
	value = http1.Unquote(value)
	switch mode := a.config.Mode; {
	case mode == balancer.AffinityCookie:
		f.Drop = a.config.IsJetwayCookie(name) // the client must get only the cookie that Jetway sets
	case !a.config.IsSessionCookie(name):
	case http1.DeletesCookie(f.Value, at.head.DateOr(a.request.startedAt)):
		if mode == balancer.AffinityLearn && !at.deletesNamesake(f) {
			a.forget(name)
		}
	case mode == balancer.AffinityRoute:
		a.noteNew()
		r := a.request
		if _, route := cutRoute(value); string(route) == e.Upstream.Member().ID && !balancer.IsCookieRoute(route) && !r.table.IsIDAmbiguous(&r.decision, e.Upstream) {
			break // the member has already appended its own ID (Tomcat: jvmRoute)
		}
		begin := len(buf)
		end := cap(f.Line) - cap(value) + len(value) // value points into Line
		buf = append(append(buf, f.Line[:end]...), '.')
		buf = append(append(buf, e.Upstream.CookieRoute()...), f.Line[end:]...)
		f.Line = buf[begin:]
		f.Value = http1.Trim(f.Line[len(f.Name)+1 : len(f.Line)-2])
	case len(value) <= session.AppCookieSizeMax:
		key := a.config.Keyring.SessionKey(a.scratch(), a.tenantID, value)
		if a.hasKey && key == a.key && !a.memberLost {
			break // some applications send the cookie with every response
		}
		a.learn(key, e)
		a.noteNew()
	}
	return buf
}

// deletesNamesake reports whether a Set-Cookie deletes another cookie than that of the request's session, with the same name:
// one that the browser does not send for this path, or one beside which the response has just renewed the session's.
func (a *attempt) deletesNamesake(deletion *http1.Field) bool {
	r, s := a.request, &a.request.affinity
	sent := r.routing.Path
	if r.routing.Owner != "" {
		sent = r.routing.SentPath
	}
	domain, path := http1.CookieScope(r.withClientPath(a.withClientDomain(deletion.Value)), sent)
	if !http1.IsBelow(sent, string(bytes.TrimSuffix(path, []byte("/")))) {
		return true
	}
	for i := 0; s.hasKey && &a.head.Fields[i] != deletion; i++ { // these have the client's path and domain already
		f := &a.head.Fields[i]
		_, name, value, _ := http1.NextCookie(f.Value)
		if value = http1.Unquote(value); !http1.EqualFold(f.Name, "set-cookie") || !s.config.IsSessionCookie(name) || len(value) > session.AppCookieSizeMax ||
			http1.DeletesCookie(f.Value, a.head.DateOr(r.startedAt)) || s.config.Keyring.SessionKey(s.scratch(), s.tenantID, value) != s.key {
			continue
		}
		if d, p := http1.CookieScope(f.Value, sent); !bytes.EqualFold(d, domain) || !bytes.Equal(p, path) {
			return true
		}
	}
	return false
}

// forget deletes the learned sessions of the request's cookies with this name.
func (a *affinity) forget(removed []byte) {
	a.eachSessionCookie(func(a *affinity, _ bool, name, value []byte) (more bool) {
		if http1.EqualFold(name, removed) {
			key := a.config.Keyring.SessionKey(a.scratch(), a.tenantID, value)
			a.request.server.router.Sessions().Delete(key, a.request.startedAt)
			a.hasKey = a.hasKey && key != a.key
		}
		return true
	})
}

// appendCookie appends the header with the Jetway cookie for the member e, and those that make room for it.
func (a *affinity) appendCookie(b []byte, e *balancer.Endpoint) []byte {
	c := &a.config.Cookie
	b = append(append(b, "Set-Cookie: "...), c.Name...)
	b = append(append(b, '-'), a.cookieNameSuffix[:]...)
	b = append(b, '=')
	b = a.config.Keyring.AppendCookieValue(b, a.scratch(), a.tenantID, e.Upstream.SessionMemberID(), a.request.startedAt)
	return a.appendDeletions(a.appendAttributes(b, c.MaxAge))
}

func (a *affinity) appendDeletion(b []byte, name string) []byte {
	return a.appendAttributes(append(append(append(b, "Set-Cookie: "...), name...), "=; Max-Age=0"...), 0)
}

// appendDeletions appends headers that delete the client's oldest Jetway cookies, if it has too many.
func (a *affinity) appendDeletions(b []byte) []byte {
	excess := min(a.otherCookies+1-cookiesKeptMax, deletionsMax)
	if excess <= 0 {
		return b
	}
	type cookie struct {
		name   []byte
		issued uint64
	}
	var others []cookie
	for name, value := range a.request.head.Cookies() {
		if a.config.IsJetwayCookie(name) && !bytes.HasSuffix(name, a.cookieNameSuffix[:]) {
			others = append(others, cookie{name, a.config.Keyring.ClaimedIssue(a.scratch(), value)})
		}
	}
	slices.SortStableFunc(others, func(x, y cookie) int { return cmp.Compare(x.issued, y.issued) }) // each client has its own order
	for _, old := range others[:min(excess, len(others))] {
		b = a.appendDeletion(b, string(old.name))
	}
	return b
}

// appendAttributes ends the header with a Jetway cookie. maxAge is 0 for none.
func (a *affinity) appendAttributes(b []byte, maxAge time.Duration) []byte {
	c := &a.config.Cookie
	path := c.Path
	if own := a.request.ownHost.OwnHost; own != nil && own.Path != "" && (strings.HasPrefix(path+"/", own.Path+"/") || strings.HasPrefix(own.Path+"/", path)) {
		path = "/" // the browser does not have the path of the host's target
	}
	b = append(append(b, "; Path="...), path...)
	if c.IsForHost(a.request.head.Host) {
		b = append(append(b, "; Domain="...), c.Domain...)
	}
	if maxAge > 0 {
		b = strconv.AppendInt(append(b, "; Max-Age="...), int64(maxAge/time.Second), 10)
	}
	b = append(b, "; HttpOnly"...)
	var flags balancer.CookieFlags
	if a.request.added != nil {
		flags = a.request.added.Cookie
	}
	secure := flags.AlwaysSecure || a.request.clientUsesHTTPS()
	if c.SameSite != "None" || secure && !(flags.SparesOldBrowsers && a.request.rejectsSameSiteNone()) { // browsers refuse None without Secure
		b = append(append(b, "; SameSite="...), c.SameSite...)
	}
	if secure {
		b = append(b, "; Secure"...)
	}
	return append(b, "\r\n"...)
}
