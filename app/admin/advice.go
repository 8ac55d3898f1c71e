package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"jetway/app/order"
	"jetway/app/usage"
	"jetway/balancer"
	"jetway/internal/value"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// Advice says which tenants use how much of which domain, by their time at members in the last hour.
type Advice struct {
	SchemaVersion int             `json:"schema_version"`
	Services      []ServiceAdvice `json:"services"` // those with requests of tenants
	Missing       []usage.Missing `json:"missing"`  // load balancers that are not included
}

// ServiceAdvice is the advice for one service.
type ServiceAdvice struct {
	Service string        `json:"service"`
	Domains []DomainLoad  `json:"domains"`
	Moves   []AdvisedMove `json:"moves"`
	Note    string        `json:"note,omitempty"`
}

// DomainLoad is the use of one domain. A tenant that is moving counts for its new one.
type DomainLoad struct {
	Domain        string        `json:"domain"`
	Members       int           `json:"members"` // that are up
	MemberSeconds float64       `json:"member_seconds"`
	AfterMoves    float64       `json:"member_seconds_after_moves"`
	Tenants       int           `json:"tenants"`
	Busiest       []TenantShare `json:"busiest"`
}

// TenantShare is what a tenant has of the time at the members of a domain.
type TenantShare struct {
	Tenant        string  `json:"tenant"`
	MemberSeconds float64 `json:"member_seconds"`
	Share         float64 `json:"share"` // from 0 to 1
}

// AdvisedMove is one step of the advice.
type AdvisedMove struct {
	Tenant  string `json:"tenant"`
	From    string `json:"from"`
	To      string `json:"to"` // empty: a domain that does not exist yet
	Reason  string `json:"reason"`
	Command string `json:"command"`
}

const (
	adviceTenantsShown = 5
	// adviceRequestsMin is how many requests of tenants a service needs for advice.
	adviceRequestsMin = 100
)

func (s *Server) advice(c *order.Call, _ *none) (*Advice, error) {
	sums, missing := s.deps.Usage.Figures(c, meter.Query{Minutes: meter.HistoryMinutes})
	v := Advice{SchemaVersion, []ServiceAdvice{}, nonNil(missing)}
	t := s.deps.Router.Table()
	services, requests, hosts := domainsForAdvice(t), map[string]uint64{}, map[string][]*balancer.Host{}
	owners := map[[2]string]string{} // the load of a guest counts in the service that defines its domain
	for _, c := range t.Clusters() {
		if key := c.Config.Key; key.IsGuest() {
			owners[[2]string{key.Guest, key.Domain}] = t.PoolOf(c).Config.Service
		}
	}
	for key, f := range sums {
		key.Service = cmp.Or(owners[[2]string{key.Service, key.Domain}], key.Service)
		if found := t.Tenants().Peek(key.Tenant); key.Tenant != "" && found.Outcome == tenant.Known { // its load has moved with it
			if _, listed := hosts[key.Service]; !listed {
				hosts[key.Service] = t.HostsOf(key.Service)
			}
			key.Domain = t.DomainNow(hosts[key.Service], &found, key.Domain)
		}
		switch d, load := services[key.Service][key.Domain], float64(f.Counts[meter.MemberMicros])/1e6; {
		case d == nil || load == 0:
		case key.Tenant == "":
			d.Fixed += load
		default:
			d.Tenants[key.Tenant] += load
			requests[key.Service] += f.Counts.Requests()
		}
	}
	for _, service := range slices.Sorted(maps.Keys(requests)) {
		domains := slices.SortedFunc(maps.Values(services[service]), func(a, b *usage.Domain) int { return strings.Compare(a.Name, b.Name) })
		v.Services = append(v.Services, s.adviseService(service, domains, requests[service]))
	}
	return &v, nil
}

// domainsForAdvice returns the domains without their load, by service and name.
func domainsForAdvice(t *balancer.Table) map[string]map[string]*usage.Domain {
	services, now := map[string]map[string]*usage.Domain{}, time.Now().UnixNano()
	for _, c := range t.Pools() {
		cfg := c.Config
		if services[cfg.Service] == nil {
			services[cfg.Service] = map[string]*usage.Domain{}
		}
		d := services[cfg.Service][cfg.Key.Domain]
		if d == nil {
			d = &usage.Domain{Name: cfg.Key.Domain, Tenants: map[string]float64{}, IsSpare: true}
			services[cfg.Service][d.Name] = d
		}
		ids := cfg.TenantRanges.IDRanges()
		isShared := cfg.TenantRanges.HasWildcard() || slices.ContainsFunc(ids, func(r tenant.IDRange) bool { return r.Hi > r.Lo })
		isChosen := len(ids)+len(cfg.Tenants)+len(cfg.Plans) > 0
		d.Members += c.HealthyMembers(now)
		d.IsSpare, d.IsOwn = d.IsSpare && !isShared && !isChosen, d.IsOwn || isChosen && !isShared
	}
	return services
}

func (s *Server) adviseService(service string, domains []*usage.Domain, requests uint64) ServiceAdvice {
	v := ServiceAdvice{Service: service, Moves: []AdvisedMove{}}
	for _, d := range domains {
		load := DomainLoad{Domain: d.Name, Members: d.Members, MemberSeconds: d.Load(), Tenants: len(d.Tenants), Busiest: []TenantShare{}}
		for _, name := range d.Busiest()[:min(len(d.Tenants), adviceTenantsShown)] {
			load.Busiest = append(load.Busiest, TenantShare{name, d.Tenants[name], d.Tenants[name] / load.MemberSeconds})
		}
		d.IsOwn = d.IsOwn || d.IsSpare && len(d.Tenants) == 1 // the tenant was moved there to be alone
		v.Domains = append(v.Domains, load)
	}
	var steps []usage.Step
	if requests >= adviceRequestsMin {
		steps = usage.Advise(domains, func(name, from, to string) bool { return s.mayMove(service, name, from, to) })
	}
	for _, step := range steps {
		m := AdvisedMove{Tenant: step.Tenant, From: step.From, To: step.To, Reason: fmt.Sprintf("it has %.2g %% of %s", 100*step.Share, step.From)}
		if step.Share >= 0.995 {
			m.Reason = "it has nearly all of " + step.From
		}
		to := step.To
		switch {
		case to == "":
			to, m.Reason = "NEW-DOMAIN", m.Reason+"; to give it its own, add a domain with enough members and without tenants"
		case step.Alone:
			m.Reason += ", and gets " + to + " to itself"
		default:
			m.Reason += "; the members of " + to + " have less to do"
		}
		m.Command = "jetway move " + step.Tenant + " --to " + value.ShellWord(to)
		if len(s.deps.Router.Table().ServicesWith(service, step.From)) == 1 { // otherwise it must move in all of them
			m.Command += " --service " + value.ShellWord(service)
		}
		v.Moves = append(v.Moves, m)
	}
	switch {
	case requests < adviceRequestsMin:
		v.Note = "there were too few requests for advice"
	case len(steps) == 0:
		v.Note = "no move would help"
	case len(steps) >= usage.StepsMax:
		v.Note = "these are the first moves; ask again after them, or change the number of members"
	}
	for i, d := range domains {
		v.Domains[i].AfterMoves = d.Load()
	}
	return v
}

// mayMove reports whether "jetway move" would move a tenant between these domains. Those of a release are versions, between which
// load does not decide.
func (s *Server) mayMove(service, name, from, to string) bool {
	var f tenant.Found
	t := s.deps.Router.Table()
	if t.Tenants().ResolveName(&f, name, time.Now().UnixNano()) != nil || f.Outcome != tenant.Known || t.IsInRelease(service, from) || t.IsInRelease(service, to) {
		return false
	}
	change, err := s.deps.Router.Table().PlanMove(balancer.MoveOrder{Tenant: name, ID: f.ID, To: to, Service: service})
	return err == nil && slices.ContainsFunc(change.Started, func(m balancer.MoveProgress) bool { return m.From == from })
}
