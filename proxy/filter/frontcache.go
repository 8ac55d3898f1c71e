package filter

import (
	"slices"

	"jetway/proxy/http1"
	"jetway/tenant"
)

// This file keeps a cache in front of Jetway, such as a CDN, from giving one client's response to another. Such a cache takes
// only Authorization for a credential, and never sees the headers that Jetway adds.

// varyOnCredentials names the other headers with credentials in Vary. The member may not know of them.
func (id *identify) varyOnCredentials(x *Exchange) {
	if m := string(x.Request.Method); !x.login.carries || x.login.ignored || x.Response.Status < 200 || m != "GET" && m != "HEAD" {
		return
	}
	for _, p := range id.places {
		if p.kind == inHeader && !p.isAuthorization() {
			vary(x, p.name)
		}
	}
}

// HasPassedGuard reports whether filters have let the request in for a credential, a login or an address. A header
// counts too, if it has chosen the rule and other rules keep clients out.
func (r *Runner) HasPassedGuard() bool {
	if r.login.verified || r.login.passed {
		return true
	}
	if r.rule == nil {
		return false
	}
	if a := r.rule.Route.Added; a != nil && len(a.Allow)+len(a.Deny)+len(a.Access)+len(a.NoLogin) > 0 {
		return true
	}
	return len(r.rule.headers) > 0 && r.ofHost != nil && r.ofHost.rules != nil && r.ofHost.rules.protects
}

// VariesOnIdentity reports whether a response says that it depends on a header which Jetway has taken from a credential, a login
// or a header that Vary lacks.
func (r *Runner) VariesOnIdentity(h *http1.Response, of *tenant.Found, rules *http1.Rules) bool {
	isLacking := func(header string) bool { // nginx reads only the last line
		return hasSeveral(&h.Header, "vary") || !variesOn(h, func(name []byte) bool { return http1.EqualFold(name, header) })
	}
	return (r.login.verified || r.login.passed || of.DependsOnHeader(isLacking)) && variesOn(h, func(name []byte) bool {
		return isOneOf(name, rules.TenantHeaders[0], rules.TenantHeaders[1], rules.ProofHeader) || !isOneOf(name, "accept-encoding") &&
			slices.ContainsFunc(r.edits, func(e edit) bool { return len(e.value) > 0 && http1.SameHeader(name, e.name) })
	})
}

func variesOn(h *http1.Response, wanted func(name []byte) bool) bool {
	for name := range items(&h.Header, "vary") {
		if len(name) > 0 && wanted(name) {
			return true
		}
	}
	return false
}
