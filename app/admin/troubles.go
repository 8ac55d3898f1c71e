package admin

import (
	"net/http"
	"slices"

	"jetway/app/order"
	"jetway/tenant/meter"
)

// Troubles says whose requests are not served, on all load balancers and in about the last 30 seconds.
type Troubles struct {
	Unserved   float64         `json:"unserved"`    // the share of all requests that Jetway has refused, or that have failed
	Count      int             `json:"count"`       // of tenants that suffer
	CannotWork int             `json:"cannot_work"` // those of them that get no request through
	Tenants    []order.Trouble `json:"tenants"`     // the worst first; only for operators
	// WithoutTenant is missing if few requests without a known tenant are refused. Its share is that of all requests.
	WithoutTenant *order.Trouble `json:"without_tenant,omitempty"`
	UnknownNames  []string       `json:"unknown_names,omitempty"` // the commonest in those requests; only for operators
}

const (
	troublesOnPage = 20
	slowReason     = "slow"
)

// troubles returns all tenants of the survey, and those that are slow.
func (s *Server) troubles() Troubles {
	v := Troubles{Tenants: []order.Trouble{}}
	if s.deps.Usage == nil {
		return v
	}
	survey := s.deps.Usage.Survey()
	v.Unserved, v.CannotWork = min(survey.Unserved/max(survey.Requests, 0.01), 1), survey.MoreShutOut
	for _, t := range survey.Troubles {
		if t.IsBarred && !s.isStillBarred(&t) {
			continue
		}
		if v.Tenants = append(v.Tenants, troubleOf(&t)); v.Tenants[len(v.Tenants)-1].CannotWork {
			v.CannotWork++
		}
	}
	for _, t := range s.deps.Usage.Suffering() {
		if t.Took > 0 && !slices.ContainsFunc(v.Tenants, func(other order.Trouble) bool { return other.Tenant == t.Tenant }) {
			v.Tenants = append(v.Tenants, order.Trouble{Tenant: t.Tenant, Reason: slowReason, Took: t.Took.Seconds(), Usual: t.Usual.Seconds()})
		}
	}
	if t := &survey.Nameless; len(survey.Strangers) > 0 && t.Unserved > 0 || t.Unserved >= 2 && float64(t.Unserved) >= survey.Requests/20 {
		v.WithoutTenant = &order.Trouble{Reason: t.Reason, Unserved: min(float64(t.Unserved)/survey.Requests, 1)}
		for _, t := range survey.Strangers {
			v.UnknownNames = append(v.UnknownNames, t.Tenant)
		}
	}
	v.Count = len(v.Tenants) + survey.More
	return v
}

func troubleOf(t *meter.Trouble) order.Trouble {
	isPartial := slices.Contains([]string{"limited", "over_share", "tenant_read_only"}, t.Reason) // such a tenant gets some through
	v := order.Trouble{Tenant: t.Tenant, Reason: t.Reason, CannotWork: t.IsBarred || t.IsShutOut && !isPartial, Idle: int(t.Idle), Unserved: 1}
	if t.Requests > 0 {
		v.Unserved = min(float64(t.Unserved/t.Requests), 1)
	}
	return v
}

// isStillBarred reports whether the state or the quota that has refused a tenant would do so again.
func (s *Server) isStillBarred(t *meter.Trouble) bool {
	table := s.deps.Router.Table()
	f := table.Tenants().Peek(t.Tenant)
	if t.Reason == "over_quota" {
		quotas := quotasOf(table.Tenants().QuotaPlan(&f), s.deps.Usage.Meter, meter.Label(t.Tenant, f.Who()))
		return slices.ContainsFunc(quotas, func(q QuotaView) bool { return q.Used >= q.Limit })
	}
	return order.StandingOf(&f.Facts, table.OrdersOf(&f)).From != ""
}

// troublesByName is troubles for a list of tenants.
func (s *Server) troublesByName() map[string]*order.Trouble {
	byName, list := map[string]*order.Trouble{}, s.troubles().Tenants
	for i := range list {
		byName[list[i].Tenant] = &list[i]
	}
	return byName
}

// troublesOfPage returns a part of PageState.
func (s *Server) troublesOfPage(r *http.Request) Troubles {
	v := s.troubles()
	if v.Tenants = v.Tenants[:min(len(v.Tenants), troublesOnPage)]; !isOperator(r) {
		v.Tenants, v.UnknownNames = []order.Trouble{}, nil
	}
	return v
}
