package filter

import (
	"bytes"
	"slices"
	"strings"

	"jetway/proxy/http1"
)

// This file gives clients the cookies that the service of ForwardAuth has set.

// addCookies passes on what the service has set, such as a refreshed session.
func (a *forwardAuth) addCookies(x *Exchange) {
	if v, _ := x.State.(*verdict); v != nil {
		for _, c := range v.cookies {
			if _, name, _, _ := http1.NextCookie([]byte(c)); !x.memberChangesCookie(name) {
				x.AddCookie(c)
			}
		}
	}
}

// memberChangesCookie reports whether the member deletes a cookie or gives it a new value, as at a logout. It has done so after
// the service, whose cookie would undo this.
func (x *Exchange) memberChangesCookie(name []byte) bool {
	sent, _ := x.sentCookie(name)
	return slices.ContainsFunc(x.Response.Fields[:x.memberFields], func(f http1.Field) bool {
		if f.Drop || !http1.EqualFold(f.Name, "set-cookie") {
			return false
		}
		_, set, value, _ := http1.NextCookie(f.Value)
		return bytes.Equal(set, name) && (!bytes.Equal(http1.Unquote(value), sent) || http1.DeletesCookie(f.Value, x.Now))
	})
}

// withRoute returns a Set-Cookie of the service with the route that withoutRoutes has removed. Otherwise the session would move.
func (x *Exchange) withRoute(line []byte) string {
	_, name, value, _ := http1.NextCookie(line)
	value = http1.Unquote(value)
	_, route := x.sentCookie(name)
	if len(route) == 0 || http1.DeletesCookie(line, x.Now) || x.Table.RouteSizeIn(name, value) > 0 {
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
