package filter

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"jetway/proxy/http1"
)

// This file gives clients the cookies that the service of ForwardAuth has set.

// addCookies passes on what the service has set, such as a refreshed session.
func (a *forwardAuth) addCookies(x *Exchange) {
	if v, _ := x.State.(*verdict); v != nil {
		x.login.cookiesAt = len(x.Response.Fields)
		for _, c := range v.cookies {
			x.AddCookie(c)
		}
	}
}

// renewedCookies returns the cookies that the service has set before the request began again. The client does not have them yet.
func (x *Exchange) renewedCookies() []string {
	if v := x.Consent.verdict; v != nil {
		return v.cookies
	}
	return nil
}

// sendRenewedCookies gives a question the cookies that the client would send if it had got renewedCookies. The service can take a
// session that it has replaced for a stolen one.
func (x *Exchange) sendRenewedCookies(question *fasthttp.RequestHeader) {
	var cookies [][]byte
	for rest := bytes.Join(question.PeekAll("Cookie"), []byte(";")); len(rest) > 0; {
		var cookie []byte
		cookie, _, _, rest = http1.NextCookie(rest)
		cookies = append(cookies, cookie)
	}
	for _, text := range x.renewedCookies() {
		line := []byte(text)
		cookie, name, _, _ := http1.NextCookie(line)
		if _, path := x.cookieScope(line); !bytes.HasPrefix(x.SentPath, path) {
			continue
		}
		cookies = slices.DeleteFunc(cookies, func(other []byte) bool {
			_, otherName, _, _ := http1.NextCookie(other)
			return bytes.Equal(otherName, name)
		})
		if !http1.DeletesCookie(line, x.Consent.verdict.date) {
			cookies = append(cookies, x.withoutRoutes(&http1.Field{Name: []byte("cookie"), Value: cookie}))
		}
	}
	if question.Del("Cookie"); len(cookies) > 0 {
		question.AddBytesV("Cookie", bytes.Join(cookies, []byte("; ")))
	}
}

// DropOutdatedCookies removes the cookies of the service that would undo one of the member, as at a logout. Call it when those of
// the member have the path and domain that the client gets.
func (r *Runner) DropOutdatedCookies() {
	for i := r.login.cookiesAt; i > 0 && i < len(r.Response.Fields); i++ {
		if f := &r.Response.Fields[i]; http1.EqualFold(f.Name, "set-cookie") && r.memberChangesCookie(f.Value) {
			f.Drop = true
		}
	}
}

// memberChangesCookie reports whether the member deletes the cookie of a Set-Cookie, or gives it a new value. It has done so
// after the service.
func (x *Exchange) memberChangesCookie(line []byte) bool {
	_, name, _, _ := http1.NextCookie(line)
	sent, _ := x.sentCookie(name)
	domain, path := x.cookieScope(line)
	return slices.ContainsFunc(x.Response.Fields[:x.memberFields], func(f http1.Field) bool {
		if f.Drop || !http1.EqualFold(f.Name, "set-cookie") {
			return false
		}
		_, set, value, _ := http1.NextCookie(f.Value)
		if d, p := x.cookieScope(f.Value); !bytes.Equal(set, name) || !bytes.EqualFold(d, domain) || !bytes.Equal(p, path) {
			return false
		}
		value = http1.Unquote(value)
		return !bytes.Equal(value[:len(value)-x.Table.RouteSizeIn(name, value)], sent) || http1.DeletesCookie(f.Value, x.Response.DateOr(x.Now))
	})
}

// cookieScope is http1.CookieScope, with the request's host for a cookie without a domain.
func (x *Exchange) cookieScope(line []byte) (domain, path []byte) {
	if domain, path = http1.CookieScope(line, x.SentPath); len(domain) == 0 {
		domain = x.Request.Host
	}
	return domain, path
}

// withRoute returns a Set-Cookie of the service with the route that withoutRoutes has removed. Otherwise the session would move.
func (x *Exchange) withRoute(line []byte, date time.Time) string {
	_, name, value, _ := http1.NextCookie(line)
	value = http1.Unquote(value)
	_, route := x.sentCookie(name)
	if len(route) == 0 || http1.DeletesCookie(line, date) || x.Table.RouteSizeIn(name, value) > 0 {
		return string(line)
	}
	if _, path := x.cookieScope(line); !bytes.HasPrefix(x.SentPath, path) { // so the client has sent another one with its name
		return string(line)
	}
	end := cap(line) - cap(value) + len(value) // value points into line
	return string(line[:end]) + string(route) + string(line[end:])
}

// sentCookie returns a cookie of the request as the application has set it, and the suffix with its route, if there is one.
func (x *Exchange) sentCookie(name []byte) (value, route []byte) {
	for sent, value := range x.Request.Cookies() {
		if bytes.Equal(sent, name) {
			value = http1.Unquote(value)
			end := len(value) - x.Table.RouteSizeIn(name, value)
			return value[:end], value[end:]
		}
	}
	return nil, nil
}

// AddLoginCookies is addCookies for the response of another site. That one has asked the service later, so its cookies count if
// it has got any of these too.
func (r *Runner) AddLoginCookies(h *http1.Response) {
	v := r.GivenConsent().verdict
	if v == nil {
		return
	}
	for line, next := h.Field("set-cookie", 0); next >= 0; line, next = h.Field("set-cookie", next) {
		_, name, _, _ := http1.NextCookie(line)
		if slices.ContainsFunc(v.cookies, func(c string) bool { return strings.HasPrefix(c, string(name)+"=") }) {
			return
		}
	}
	r.Response = h
	for _, c := range v.cookies {
		r.AddCookie(c)
	}
}
