package balancer

import (
	"jetway/tenant"
	"jetway/tenant/admission"
)

// Indexes of ClusterState.Limited and WouldLimit.
const (
	LimitedInFlight = int(admission.OverInFlight)
	LimitedRate     = int(admission.OverRate)
	LimitedSource   = LimitedRate + 1
	LimitedBody     = LimitedSource + 1
	LimitedAddress  = LimitedBody + 1    // only in WouldLimit
	LimitedQuota    = LimitedAddress + 1 // the same
)

// Admit checks the limits of the request's client and tenant, and counts the request. If
// the result is not Admitted, the request must be refused, and
// d.ExceededLimit says when to try again. If it is Admitted, the caller must
// call Release at the end of the request.
func (t *Table) Admit(d *RoutingDecision, now int64) admission.Result {
	v := t.admitInOrder(d, now)
	if v != admission.Admitted {
		d.ExceededLimit = t.slowestLimit(d, d.ExceededLimit, now)
	}
	return v
}

// admitInOrder is Admit, but stops at the first limit that refuses the request.
//
// The rate of a rule can be much slower than the others. So a refused request must not use it up, or the client would be refused
// again at the time that it was told.
func (t *Table) admitInOrder(d *RoutingDecision, now int64) admission.Result {
	c := d.Cluster
	d.ticket, d.ruleTicket, d.BodyLimit = admission.Ticket{}, admission.Ticket{}, d.rule.bodyLimit(c.Config.TenantLimits.Body)
	left, ok := d.checkSource(now, true)
	if !ok && d.refuseSource(left) {
		return admission.OverRate
	}
	if v := t.admitTenant(d, now); v != admission.Admitted || !ok {
		return v
	}
	if left, ok = d.checkSourceOfRule(now, true); !ok && d.refuseSource(left) { // another request was faster
		t.Release(d)
		return admission.OverRate
	}
	return admission.Admitted
}

// admitTenant is Admit for the limits of the tenant: those of the rule, then those of the service.
func (t *Table) admitTenant(d *RoutingDecision, now int64) admission.Result {
	if !t.tenants.HasLimits(&d.Tenant) {
		return admission.Admitted
	}
	c, limits := d.Cluster, t.tenantLimits(d)
	d.BodyLimit = limits.Body
	v := admission.Admitted
	own, name := t.tenantLimitsOfRule(d)
	if name != "" {
		v, d.ExceededLimit = t.admission.Enter(&d.ruleTicket, name, d.Tenant.Key(), &own, c.Config.LimitsDryRun, now)
	}
	if v == admission.Admitted {
		v, d.ExceededLimit = t.admission.Enter(&d.ticket, d.allowance(), d.Tenant.Key(), &limits, c.Config.LimitsDryRun, now)
		if v != admission.Admitted {
			t.admission.Refund(&d.ruleTicket, &own)
		}
	}
	if d.Tenant.Outcome == tenant.Known {
		t.admission.Usage.Count(d.Tenant.ID, d.Tenant.Name(), v != admission.Admitted)
	}
	switch {
	case v == admission.Admitted:
	case c.Config.LimitsDryRun:
		c.State.WouldLimit[v].Add(1)
		v = admission.Admitted
	default:
		c.State.Limited[v].Add(1)
		t.Release(d) // the rule can have counted it
	}
	return v
}

// slowestLimit returns the limit that has refused a request, or a rate that would refuse it for longer. It counts nothing.
func (t *Table) slowestLimit(d *RoutingDecision, refused admission.ExceededLimit, now int64) admission.ExceededLimit {
	ofRule, _ := d.checkSourceOfRule(now, false)
	ofCluster, _ := d.checkSourceOfCluster(now, false)
	refused = slower(refused, slower(ofRule, ofCluster))
	if !t.tenants.HasLimits(&d.Tenant) {
		return refused
	}
	limits := t.tenantLimits(d)
	limits.InFlight = 0 // it would hide the rate
	_, ofService := t.admission.Peek(d.allowance(), d.Tenant.Key(), &limits, now)
	if own, name := t.tenantLimitsOfRule(d); name != "" {
		own.InFlight = 0
		_, ofRule = t.admission.Peek(name, d.Tenant.Key(), &own, now)
	}
	return slower(refused, slower(ofRule, ofService))
}

// slower returns the limit with the longer wait, or else the first.
func slower(a, b admission.ExceededLimit) admission.ExceededLimit {
	if b.RetryAfter > a.RetryAfter {
		return b
	}
	return a
}

// tenantLimits returns the limits of the tenant, from its cluster, its plan, its settings and the rule.
func (t *Table) tenantLimits(d *RoutingDecision) tenant.Limits {
	limits := t.tenants.Terms(&d.Tenant).Replace(d.Home().Config.TenantLimits)
	if limits.Body = d.rule.bodyLimit(limits.Body); d.WasHeld {
		limits.Rate = 0
	}
	return limits
}

// Release ends the request that Admit has counted.
func (t *Table) Release(d *RoutingDecision) {
	if d.ticket.Counted() {
		t.admission.Leave(&d.ticket)
	}
	if d.ruleTicket.Counted() {
		t.admission.Leave(&d.ruleTicket)
	}
}

// BodyTooLarge reports whether a body of n bytes is over the limit of the
// request. In a dry run it counts this once and returns false.
func (d *RoutingDecision) BodyTooLarge(n int64) bool {
	if d.BodyLimit <= 0 || n <= d.BodyLimit {
		return false
	}
	if d.Cluster.Config.LimitsDryRun {
		d.Cluster.State.WouldLimit[LimitedBody].Add(1)
		d.BodyLimit = 0
		return false
	}
	return true
}

// RateLeft returns what an admitted request has left of the rate of its tenant, or of its rule if that is less.
func (t *Table) RateLeft(d *RoutingDecision, now int64) (left admission.RateLeft, has bool) {
	if !t.tenants.HasLimits(&d.Tenant) {
		return left, false
	}
	limits := t.tenantLimits(d)
	left, has = t.admission.Left(&d.ticket, &limits, now)
	if r := d.rule; r != nil {
		own := tenant.Limits{Rate: r.TenantRate, Burst: r.TenantBurst}
		if ofRule, is := t.admission.Left(&d.ruleTicket, &own, now); is && (!has || ofRule.Left < left.Left) {
			return ofRule, true
		}
	}
	return left, has
}
