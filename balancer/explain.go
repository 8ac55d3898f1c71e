package balancer

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"jetway/internal/value"
	"jetway/tenant"
	"jetway/tenant/admission"
)

// This file predicts the results of routing and of choosing a member, with the
// same code. It changes no counters.

// Candidate is a member of a cluster, as the policy sees it at one moment.
type Candidate struct {
	Upstream *Upstream
	Endpoint *Endpoint // nil: the member has no port for requests from that listener
	Grade    string    // available, suspect, backup, checking, failing, unreachable or unavailable
	// Score is the value that the policy compares; the lowest one wins. It is NaN
	// if the policy compares none, or if the member is out.
	Score float64
	// BackupShare is the share of its weight that a backup member gets now. It is 1 for
	// all other members.
	BackupShare float64
}

// AllMembers returns all members of the chosen cluster, as Pick sees them at now
// (Unix nanoseconds).
func (d *RoutingDecision) AllMembers(now int64) []Candidate {
	list := make([]Candidate, len(d.Cluster.Upstreams))
	for k, u := range d.Cluster.Upstreams {
		list[k] = Candidate{Upstream: u, Grade: gradeExcluded.String(), Score: math.NaN(), BackupShare: 1}
	}
	if d.View == nil {
		return list
	}
	d.now, d.tried = now, nil
	d.findShard(now)
	for i := range d.View.slots {
		m := &list[slices.Index(d.Cluster.Upstreams, d.Member(i))]
		g, _ := d.grade(i)
		if m.Endpoint, m.Grade = d.View.slots[i].endpoint, g.String(); g != gradeExcluded {
			m.Score = d.View.picker.Score(&d.Candidates, i)
		}
		if d.Member(i).Member().Backup {
			m.BackupShare = d.View.backupShare(now)
		}
	}
	return list
}

// Prediction is the expected result of Pick.
type Prediction struct {
	Choice *Endpoint
	Reason string // of the policy for its choice
	// Certain is false if the choice is partly random. Choice is then one possible
	// result, and PossibleChoices are all of them, except very unlikely ones.
	Certain         bool
	PossibleChoices []*Endpoint
	// Zone is the one of this load balancer, and SameZone the share of the requests that stay in it.
	// Zone is empty if the zone of a member does not matter.
	Zone     string
	SameZone float64
}

// Predict returns the endpoint that choose would return for a routed request.
// If choose uses random numbers, Predict calls it many times, to find all
// possible results. Each time, it gets a copy of the view in d, so that no
// counters change.
func (d *RoutingDecision) Predict(choose func() *Endpoint) Prediction {
	real := d.View
	defer func() { d.View = real }()
	view, random, turn := *real, false, real.state.turn.Load()
	view.randomSource = func() uint64 {
		random = true
		return rand.Uint64()
	}
	view.state = &ClusterState{PoolState: &PoolState{}}
	view.state.users.Store(&[]*ClusterState{view.state})
	view.state.InFlight.Store(real.state.AllInFlight() + 1) // plus this request, which BeginRequest would count
	view.state.turn.Store(turn)
	view.zones = real.zones.clone(view.state)
	d.View, d.seed = &view, 0
	p := Prediction{Choice: choose()}
	if p.Choice == nil {
		return p
	}
	if d.shardLevel == 0 {
		p.Zone, p.SameZone = view.zones.own()
	}
	found := map[*Endpoint]bool{p.Choice: true}
	for known := 0; random && known < 1000+10*len(found); known++ { // until nothing new was found for a while
		view.state.turn.Store(turn)
		d.seed = 0
		if e := choose(); !found[e] {
			found[e], known = true, 0
		}
	}
	for i := range view.slots {
		if e := view.slots[i].endpoint; found[e] {
			p.PossibleChoices = append(p.PossibleChoices, e)
		}
	}
	p.Certain, p.Reason = len(found) == 1, view.picker.Reason(&d.Candidates)
	return p
}

// HostIgnoringRestrictions returns the pattern that matches the host of a
// request, even if its listener or client may not use it. It returns nil if no
// pattern matches. Use it to explain why Route returned UnknownHost.
func (t *Table) HostIgnoringRestrictions(r *Request) *Host { return t.host(r.name(), r.Path) }

// TenantRule returns the rule that found the tenant's name, "" if none did.
func (d *RoutingDecision) TenantRule() string {
	if d.Host == nil {
		return ""
	}
	return d.Host.identify.MatchedRule(&d.Tenant)
}

// PeekAdmission returns the result that Admit would have now, and the limits of
// the tenant. It counts nothing. d must have a cluster.
func (t *Table) PeekAdmission(d *RoutingDecision, now int64) (tenant.Limits, admission.Result, admission.ExceededLimit) {
	limits, v, left := t.peekInOrder(d, now)
	if v != admission.Admitted {
		left = t.slowestLimit(d, left, now)
	}
	return limits, v, left
}

// peekInOrder is PeekAdmission for admitInOrder.
func (t *Table) peekInOrder(d *RoutingDecision, now int64) (tenant.Limits, admission.Result, admission.ExceededLimit) {
	if left, ok := d.checkSource(now, false); !ok && !d.Cluster.Config.LimitsDryRun {
		return tenant.Limits{}, admission.OverRate, left
	}
	if !t.tenants.HasLimits(&d.Tenant) {
		return tenant.Limits{}, admission.Admitted, admission.ExceededLimit{}
	}
	limits := t.tenantLimits(d)
	if own, name := t.tenantLimitsOfRule(d); name != "" {
		if v, a := t.admission.Peek(name, d.Tenant.Key(), &own, now); v != admission.Admitted {
			own.Body = limits.Body
			return own, v, a
		}
	}
	v, a := t.admission.Peek(d.allowance(), d.Tenant.Key(), &limits, now)
	return limits, v, a
}

// PeekBodyLimit returns the size above which a body would be refused; 0: none would. d must have a cluster.
func (t *Table) PeekBodyLimit(d *RoutingDecision) int64 {
	switch c := d.Cluster.Config; {
	case c.LimitsDryRun:
		return 0
	case !t.tenants.HasLimits(&d.Tenant):
		return d.rule.bodyLimit(c.TenantLimits.Body)
	}
	return t.tenantLimits(d).Body
}

// SettingsOf returns the settings of the request's tenant, and where each comes from.
func (t *Table) SettingsOf(d *RoutingDecision) []tenant.Setting {
	if d.Cluster == nil {
		return t.tenants.SettingsOf(&d.Tenant, "", tenant.Limits{})
	}
	list := t.tenants.SettingsOf(&d.Tenant, d.Service(), d.Cluster.Config.TenantLimits)
	if d.rule != nil && d.rule.Body != 0 {
		list = slices.DeleteFunc(list, func(s tenant.Setting) bool { return s.Key == "body" })
		list = slices.Insert(list, 0, tenant.Setting{Key: "body", Value: value.FormatSize(d.rule.bodyLimit(0)), Source: "rule"})
	}
	return append(list, d.rule.addedLimits()...)
}

// addedLimits returns the limits of a rule that count besides those of the tenant. The rule can be nil.
func (r *Rule) addedLimits() (list []tenant.Setting) {
	add := func(key string, n float64) {
		if n > 0 {
			list = append(list, tenant.Setting{Key: "limits." + key, Value: strconv.FormatFloat(n, 'f', -1, 64), Source: "rule"})
		}
	}
	if r != nil {
		add("tenant_in_flight", float64(r.TenantInFlight))
		add("tenant_rate", r.TenantRate)
		add("tenant_burst", float64(r.TenantBurst))
		add("source_rate", r.SourceRate)
	}
	return list
}

// AllSettingsOf returns the settings of a tenant in all its services.
func (t *Table) AllSettingsOf(f *tenant.Found) []tenant.Setting {
	list := t.tenants.SettingsOf(f, "", tenant.Limits{})
	for _, route := range t.RoutesOf(f) {
		if route.Cluster == nil {
			continue
		}
		for _, s := range t.tenants.SettingsOf(f, route.Host.Service, route.Cluster.Config.TenantLimits) {
			if !slices.Contains(list, s) {
				list = append(list, s)
			}
		}
	}
	return list
}
