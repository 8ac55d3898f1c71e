package admin

import (
	"net/http"
	"strings"

	"jetway/app/order"
)

// allows reports whether an operator may use a route. The narrow scopes get only the routes that name them.
func (o *operator) allows(r *route) bool {
	switch o.scope {
	case order.ScopeAll:
		return true
	case order.ScopeRead:
		return onlyReads(r.method, r.path) && !(o.stored != nil && strings.HasPrefix(r.path, pprofPath))
	case order.ScopeTenants:
		return r.forAnyToken || r.forTenants
	case order.ScopeOneTenant:
		return r.forAnyToken || r.forOneTenant != nil
	}
	return false
}

// refusal says why allows is false.
func (o *operator) refusal(r *http.Request) string {
	switch {
	case o.scope == order.ScopeRead && !changesNothing(r):
		return "this token is read-only"
	case o.scope == order.ScopeOneTenant:
		return onlyOneTenant
	}
	return "this token has the scope " + quote(string(o.scope)) + ", which does not allow this"
}

// scopes returns those that may use a route.
func (r *route) scopes() (list []order.Scope) {
	for _, scope := range []order.Scope{order.ScopeAll, order.ScopeRead, order.ScopeTenants, order.ScopeOneTenant} {
		if o := (operator{scope: scope, stored: &order.Token{}}); o.allows(r) || r.access() == "everybody" {
			list = append(list, scope)
		}
	}
	return list
}

// byScope calls the handler that a route has for the scope of a request.
func (r *route) byScope(w http.ResponseWriter, req *http.Request) {
	if r.forOneTenant != nil && operatorOf(req).scope == order.ScopeOneTenant {
		r.forOneTenant(w, req)
	} else {
		r.handle(w, req)
	}
}
