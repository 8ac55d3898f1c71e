package admin

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"jetway/app/order"
	"jetway/app/usage"
	"jetway/tenant"
)

// This file has all that a token for one tenant can read. A customer can have such a token. So these handlers copy what it
// may see into their responses, and a field that is added for operators stays hidden.

const (
	onlyOneTenant = "this token can only read the state and usage of its own tenant"
	// nameSearchPause is the time between two searches for the new name of a tenant, because each looks at all tenants.
	nameSearchPause = 5 * time.Second
	tenantIdleTime  = time.Minute
	// A bill reads the files of all tenants. So each tenant has publicCPUShare, and can use that of tenantCreditTime in advance.
	tenantCreditTime = time.Minute
)

func otherTenantError() error { return refusal(http.StatusForbidden, errors.New(onlyOneTenant)) }

// tenantReaders has the tenants whose tokens were used lately. It is safe for concurrent use.
type tenantReaders struct {
	together quota

	mu      sync.Mutex // guards all below, and the fields of each tenantReader but quota
	byID    map[tenant.ID]*tenantReader
	sweptAt time.Time
}

type tenantReader struct {
	quota              quota
	name               string // the last one that it is known to have had
	usedAt, searchedAt time.Time
	repaidAt           time.Time // its CPU time
}

func (t *tenantReaders) of(who *operator) *tenantReader {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if now.Sub(t.sweptAt) > tenantIdleTime {
		maps.DeleteFunc(t.byID, func(_ tenant.ID, r *tenantReader) bool {
			return now.Sub(r.usedAt) > tenantIdleTime && now.After(r.repaidAt)
		})
		t.sweptAt = now
	}
	r := t.byID[who.stored.Who().ID]
	if r == nil {
		r = &tenantReader{name: who.stored.Tenant, quota: newReaderQuota(oneTenantReadsPerSecond, oneTenantSlotsMax)}
		r.quota.within = &t.together
		t.byID[who.stored.Who().ID] = r
	}
	r.usedAt = now
	return r
}

// pay notes the CPU time of a response.
func (t *tenantReaders) pay(who *operator, cost time.Duration) {
	r, now := t.of(who), time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	r.repaidAt = now.Add(max(r.repaidAt.Sub(now), 0) + time.Duration(float64(cost)/publicCPUShare))
}

func (t *tenantReaders) isInDebt(who *operator) bool {
	r := t.of(who)
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Until(r.repaidAt) > tenantCreditTime
}

// ownTenant returns the name that the tenant of a token has now. If the request names one, it must be this. Otherwise
// the error is the same whether that tenant exists or not.
func (s *Server) ownTenant(r *http.Request, asked string) (string, error) {
	who, tenants, readers := operatorOf(r), s.deps.Router.Table().Tenants(), &s.tenantReaders
	reader := readers.of(&who)
	var f tenant.Found
	isOwn := func(name string) bool {
		return tenants.ResolveName(&f, name, time.Now().UnixNano()) == nil && who.stored.IsOf(s.deps.Orders, &f)
	}
	name, isInStore := s.deps.Orders.NameInStore(who.stored.Who().ID)
	if asked != "" {
		name = asked
	} else if !isInStore {
		readers.mu.Lock()
		name = reader.name
		readers.mu.Unlock()
	}
	ok := isOwn(name)
	if !ok && asked == "" && !isInStore && readers.maySearch(reader) {
		tenants.EachID(func(other []byte, id tenant.ID) {
			if id == who.stored.Who().ID {
				name = string(other)
			}
		})
		ok = isOwn(name)
	}
	switch {
	case !ok && f.Outcome == tenant.LookupFailed && (asked == "" || asked == who.stored.Tenant):
		return "", order.Busy("the tenant directory is not available;")
	case !ok:
		return "", otherTenantError()
	}
	readers.mu.Lock()
	defer readers.mu.Unlock()
	reader.name, reader.searchedAt = string(f.Name()), time.Time{}
	return reader.name, nil
}

func (t *tenantReaders) maySearch(r *tenantReader) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(r.searchedAt) < nameSearchPause {
		return false
	}
	r.searchedAt = time.Now()
	return true
}

func (s *Server) ownState(c *order.Call, in *tenantRequest) (*TenantView, error) {
	name, err := s.ownTenant(c.Request, in.Name)
	if err != nil {
		return nil, err
	}
	all, err := s.deps.Tenant(c, name)
	s.addFigures(c, &all, in.Day)
	if err != nil || all.ID != operatorOf(c.Request).stored.TenantID { // it was renamed just now
		return nil, otherTenantError()
	}
	v := TenantView{Name: all.Name, State: all.State, ID: all.ID, Plan: all.Plan, Quotas: all.Quotas,
		Routes: []TenantRoute{}}
	v.Standing, v.Active, v.HostStates = all.Standing, all.Active, all.HostStates
	for _, route := range all.Routes {
		isListed := slices.ContainsFunc(v.Routes, func(r TenantRoute) bool { return r.Service == route.Service })
		if route.State != nil && !isListed {
			v.Routes = append(v.Routes, TenantRoute{Service: route.Service, State: route.State})
		}
	}
	v.LastHour, v.LastDay = ownFigures(all.LastHour), ownFigures(all.LastDay)
	return &v, nil
}

func ownFigures(h *TenantHour) *TenantHour {
	if h == nil {
		return nil
	}
	return &TenantHour{Figures: h.Figures, Spans: h.Spans, Domains: []DomainFigures{}, Missing: withoutNames(h.Missing), MayLackHours: h.MayLackHours}
}

func (s *Server) ownUsage(c *order.Call, in *UsageRequest) (*UsageReport, error) {
	name, err := s.ownTenant(c.Request, in.Tenant)
	if err != nil {
		return nil, err
	}
	q, err := in.Query()
	if err != nil {
		return nil, refusal(http.StatusBadRequest, err)
	}
	q.Tenant, q.Who = &name, operatorOf(c.Request).stored.Who()
	ctx, cancel := context.WithTimeout(c, time.Minute)
	defer cancel()
	all, err := s.bill(ctx, q)
	if err != nil {
		return nil, errors.New("cannot return the usage of this time; " +
			"ask for whole days of UTC, and for fewer of them if they are many")
	}
	v := usage.Result{From: all.From, To: all.To, LoadBalancers: []string{"the load balancers"}, Missing: withoutNames(all.Missing), Sums: all.Sums, Total: all.Total, Records: all.Records}
	for i := range v.Records {
		v.Records[i].ID, v.Records[i].LoadBalancer = "", ""
	}
	return &UsageReport{Result: v}, nil
}

// withoutNames says only whether numbers can be too low.
func withoutNames(missing []usage.Missing) []usage.Missing {
	if len(missing) == 0 {
		return []usage.Missing{}
	}
	return []usage.Missing{{LoadBalancer: "a load balancer", Reason: hiddenText}}
}
