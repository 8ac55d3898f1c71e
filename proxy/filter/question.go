package filter

import (
	"cmp"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"

	"jetway/proxy/http1"
	"jetway/tenant"
)

// This file makes the request with which ForwardAuth asks its service. It is sent before the steps that remove a client's claims for
// members. So it asks those steps for their headers, and keeps no list of its own.

// describe writes the target and the headers for the service: those of Traefik and those of ingress-nginx.
func (a *forwardAuth) describe(req *fasthttp.Request, x *Exchange, named string) {
	if a.target != nil {
		setTarget(req, x.fill(a.target))
	} else {
		setTarget(req, a.service.target)
	}
	h, r := &req.Header, x.Request
	h.DisableSpecialHeader() // cookies stay as they are
	h.Add("Host", cmp.Or(a.service.host, x.routedHost()))
	for i := range r.Fields {
		if f := &r.Fields[i]; !f.Drop && !a.isClaim(x, f, named) && a.passesOn(f.Name) || f.IsProxyLogin() {
			h.AddBytesKV(f.Name, x.withoutRoutes(f))
		}
	}
	if x.renewedCookies() != nil && a.passesOn([]byte("cookie")) {
		x.sendRenewedCookies(h)
	}
	client := x.Forwarding.Known().String() // the service can have networks that need no login
	for _, f := range [...][2]string{{"X-Forwarded-Method", string(r.Method)}, {"X-Forwarded-Proto", x.scheme()}, {"X-Forwarded-Host", x.routedHost()},
		{"X-Forwarded-Uri", string(r.Target)}, {"X-Forwarded-For", client}, {"X-Forwarded-Tenant", named}, {"X-Real-IP", client},
		{"X-Original-Method", string(r.Method)}, {"X-Original-URL", x.url()}, {"X-Auth-Request-Redirect", x.urlWithoutTokens()},
		{"X-Forwarded-Routed-Uri", string(x.Path) + x.query()}, {"X-Request-Id", string(x.ID)}, {"X-Client-Cert-Subject", x.CertSubject}} {
		if f[1] != "" {
			h.Add(f[0], f[1])
		}
	}
	for _, e := range x.edits {
		if strings.HasPrefix(e.name, certHeaders) && len(e.value) > 0 {
			h.AddBytesV(e.name, e.value)
		}
	}
	for i, own := range a.Sent {
		h.Del(own.Name)
		if value := x.fill(a.sent[i]); value != "" {
			h.Add(own.Name, value)
		}
	}
}

// routedHost returns the name by which the request is routed, with the client's port. A service could take another spelling,
// such as upper case or a last dot, for another site.
func (x *Exchange) routedHost() string {
	_, sent, port := x.origin()
	name := cmp.Or(string(x.Request.Host), sent)
	if port == "" {
		return name
	}
	return name + ":" + port
}

// setTarget sets the path and query of an empty request. Otherwise fasthttp would parse them together with the Host header, and
// ask for "/" if it does not understand that.
func setTarget(req *fasthttp.Request, target string) {
	path, query, _ := strings.Cut(target, "?")
	uri := req.URI()
	uri.SetPath(path)
	uri.SetQueryString(query)
	req.Header.SetRequestURI(target)
}

// withoutRoutes returns the value of a header, with its cookies as the application has set them. The service can share its sessions.
func (x *Exchange) withoutRoutes(f *http1.Field) []byte {
	list, before := f.Value, []byte(nil)
	for rest := list; len(rest) > 0 && http1.EqualFold(f.Name, "cookie"); {
		var name, value []byte
		_, name, value, rest = http1.NextCookie(rest)
		value = http1.Unquote(value)
		if n := x.Table.RouteSizeIn(name, value); n > 0 {
			end := cap(list) - cap(value) + len(value) // value points into list
			before, list = append(before, list[:end-n]...), list[end:]
		}
	}
	if before == nil {
		return list
	}
	return append(before, list...)
}

// isClaim reports whether the service would take a header of the client for one of Jetway. A trusted proxy can pass on any header.
func (a *forwardAuth) isClaim(x *Exchange, f *http1.Field, named string) bool {
	name := f.Name
	switch {
	case isOneOf(name, "authorization", "cookie"):
		return false
	case f.IsAboutTenant() && (named != "" || x.Route.Tenant.Outcome != tenant.None) && !f.NamesTenant(named),
		http1.IsForwarding(name) && (!f.IsAboutTenant() || named != ""),
		beginsWithOneOf(name, certHeaders) && (!x.FromProxy || x.rule != nil && x.rule.Route.Added != nil), // also before ClientCert has run
		x.isSetByLogin(name), isOneOf(name, a.Headers...), isOneOf(name, a.TenantHeader):
		return true
	case a.Domain == "":
		return false
	}
	asked := x.Table.FiltersOfService(a.service.cluster)
	return isOneOf(name, asked.LoginHeaders...) || isOneOf(name, asked.Replaced...) && !a.isNeeded(name)
}

// passesOn reports whether a header of the client fits into the question, which has no body and wants a whole response.
func (a *forwardAuth) passesOn(name []byte) bool {
	if slices.ContainsFunc(a.Sent, func(h Header) bool { return http1.SameHeader(name, h.Name) }) || !http1.MaySet(string(name)) ||
		beginsWithOneOf(name, "content-", "if-") || isOneOf(name, "host", "x-auth-request-redirect", "range", "accept-encoding") {
		return false
	}
	return a.Cache == 0 || a.isNeeded(name)
}

// isNeeded reports whether a header has credentials, or chooses the form of a refusal.
func (a *forwardAuth) isNeeded(name []byte) bool {
	return isOneOf(name, a.CacheHeaders...) || isOneOf(name, "accept", "x-requested-with", "sec-fetch-mode")
}
