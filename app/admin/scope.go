package admin

import (
	"jetway/app/order"
)

// allows reports whether an operator may use a route. The narrow scopes get only the routes that name them.
func (o *operator) allows(op *order.Op) bool {
	switch o.scope {
	case order.ScopeAll:
		return true
	case order.ScopeRead:
		return op.OnlyReads() && !(o.stored != nil && op.Path == pprofPath)
	case order.ScopeTenants:
		return op.IsFor(order.AnyToken | order.SignUpCode)
	case order.ScopeOneTenant:
		return op.IsFor(order.AnyToken | order.OneTenant)
	}
	return false
}

// refusal says why allows is false.
func (o *operator) refusal(op *order.Op) string {
	switch {
	case o.scope == order.ScopeRead && !op.OnlyReads():
		return "this token is read-only"
	case o.scope == order.ScopeOneTenant:
		return onlyOneTenant
	}
	return "this token has the scope " + quote(string(o.scope)) + ", which does not allow this"
}

// scopesOf returns those that may use an Op.
func scopesOf(op *order.Op) (list []order.Scope) {
	for _, scope := range []order.Scope{order.ScopeAll, order.ScopeRead, order.ScopeTenants, order.ScopeOneTenant} {
		if o := (operator{scope: scope, stored: &order.Token{}}); o.allows(op) || op.IsFor(order.Everybody) {
			list = append(list, scope)
		}
	}
	return list
}
