package proxy

import (
	"jetway/balancer"
	"jetway/tenant"
)

// This file keeps clients out by their address: those that an operator has blocked, and those that a tenant does not allow.

// checkBlock refuses a client that is blocked for all requests.
func (x *exchange) checkBlock() fault { return x.request.checkBlockOf(0) }

func (r *request) checkBlockOf(id tenant.ID) fault {
	found := r.server.router.Blocks.Has(r.forwarding.Client, id, r.routedAt().UnixNano())
	return faultIf(found, clientBlocked)
}

// checkClient refuses a client that may not reach the tenant. It follows routing, so it does not matter how the request
// names its tenant, and it comes before all that can hold the request or respond to it.
func (x *exchange) checkClient() fault {
	r, t := &x.request, &x.request.decision.Tenant
	if t.Outcome == tenant.None || x.routed == unknownHost {
		return noFault
	}
	if id := t.Identity(); id != 0 && r.checkBlockOf(id) != noFault {
		return clientBlocked
	}
	if t.Own.IsUnreadable() {
		return unreadableSettings
	}
	terms := r.table.Tenants().Terms(t)
	if r.forwarding.Passes(terms.Allows) {
		r.passedAllowFrom = terms != nil && len(terms.AllowFrom) > 0 && !terms.AllowFromDryRun
		return noFault
	}
	if !terms.AllowFromDryRun {
		return addressNotAllowed
	}
	if r.dryRun || r.conn.background || r.conn.fromSite {
		return noFault
	}
	if c := r.decision.Cluster; c != nil {
		c.State.WouldLimit[balancer.LimitedAddress].Add(1)
	}
	if e := r.server.failureEvent(addressNotAllowed); e != nil {
		e.Bytes("tenant", t.Name()).Stringer("client", r.forwarding.Client).Msg("allow_from would refuse this client; serving it because of allow_from_dry_run")
	}
	return noFault
}

// isAboutClient reports whether f is a result of checkBlock, checkClient or hasAccess.
func (f fault) isAboutClient() bool {
	return f == clientBlocked || f == addressNotAllowed || f == unreadableSettings || f == accessEnded
}
