package balancer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"jetway/tenant"
	"jetway/tenant/orders"
)

// This file has what routing knows of package orders.

// Orders returns the orders for tenants.
func (t *Table) Orders() *orders.Book { return t.orders }

// OrdersOf returns the orders for a tenant.
func (t *Table) OrdersOf(f *tenant.Found) orders.Orders { return t.orders.Of(f.Name(), f.Identity()) }

// Condition is the state of a tenant in a service.
type Condition struct {
	State   tenant.State
	ByOrder bool   // otherwise by the directory
	Status  int    // for its clients; 0: the usual one
	Message string // empty: the usual one
}

// ConditionOf returns the state of a tenant. Of the directory and an order, the stricter one counts.
func (t *Table) ConditionOf(f *tenant.Found, record orders.Orders, service string) Condition {
	return t.ConditionUpTo(tenant.Suspended, f, record, service)
}

// ConditionUpTo is ConditionOf without the states that are stricter than most.
func (t *Table) ConditionUpTo(most tenant.State, f *tenant.Found, record orders.Orders, service string) Condition {
	c, ordered := Condition{State: f.State}, record.StateIn(service)
	if c.State > most {
		c.State = tenant.Active
	}
	if ordered.State > most { // an order for one service leaves that for all in effect
		ordered = record.StateIn("")
	}
	if c.ByOrder = ordered.State != tenant.Active && ordered.State >= c.State && ordered.State <= most; c.ByOrder {
		c.State = ordered.State
	}
	if c.Status, c.Message = t.tenants.Reply(c.State); c.ByOrder && ordered.Status >= 400 && ordered.Status <= 599 {
		c.Status = ordered.Status
	}
	if c.ByOrder && ordered.Message != "" {
		c.Message = ordered.Message
	}
	return c
}

// serviceOfCutover returns the service whose cutover counts for a host. One that has missed the last cutover, because it was added
// later or was absent, follows those with the same members: the data of the tenant is with them.
func (h *Host) serviceOfCutover(record orders.Orders) string {
	if len(h.partners) == 0 || record == "" {
		return h.Service
	}
	service, last := h.Service, record.PlaceIn(h.Service).LastCutover()
	for _, other := range h.partners {
		if p := record.PlaceIn(other); p.LastCutover() > last && h.sharesWith(other, cmp.Or(p.Domain, p.Was)) {
			service, last = other, p.LastCutover()
		}
	}
	return service
}

// isVoid reports whether there is a cutover for a host that the load balancer of the move has not known.
func (t *Table) isVoid(m *Move, h *Host) bool {
	record := t.orders.Of([]byte(m.Tenant), m.ID)
	p := record.PlaceIn(h.serviceOfCutover(record))
	return m.After < p.Cutover && (p.Domain != "" || p.Was != "") // a peer can bring it after the end
}

// PlanCutover returns what a cutover of a tenant to a domain would do. service is empty for all that have the domain.
func (t *Table) PlanCutover(f *tenant.Found, to, service string) orders.Plan {
	p := orders.Plan{From: map[string]string{}, HasMembers: true}
	if services := t.ServicesWith(service, to); len(services) > 1 { // the others would go on writing while the data is copied
		return orders.Plan{Error: fmt.Sprintf("the services %s share domain %s, so a cutover is for all of them; name no service", strings.Join(services, ", "), to)}
	}
	routes := t.RoutesOf(f)
	leaves := map[[2]string]bool{} // services and their domains
	bySplit := map[string]bool{}   // services in which a rule has taken the tenant from its place
	olds := map[[2]string]bool{}   // the same for all domains that decide who gets in
	for _, r := range routes {
		h := r.Host
		next := h.clusterOf(to, f)
		if next == nil || service != "" && service != h.Service {
			continue
		}
		from := h.servingDomain(f, r.Place)
		bySplit[h.Service] = bySplit[h.Service] || from != r.domain()
		if m := t.moveOf(h, f); m != nil {
			if from == to {
				from = m.From // its sessions can still be there
			}
			doubt := fmt.Sprintf("because of a move, both %s and %s can have data of the tenant, and the cutover copies from %s", m.From, m.To, from)
			isPlaced, sessionsStay := from == h.servingDomain(f, t.placeWithoutMove(h, f)), time.Now().Before(m.StayTill)
			switch {
			case bySplit[h.Service]:
			case !isPlaced || sessionsStay != (from == m.From):
				p.Several = doubt
			case sessionsStay && !slices.Contains(p.Notes, doubt): // it only does what the move has begun
				p.Notes = append(p.Notes, doubt)
			}
		}
		notes, err := t.checkSplits(h, f, from, next)
		if p.Notes = append(p.Notes, notes...); err != nil {
			return orders.Plan{Error: err.Error()}
		}
		known, has := p.From[h.Service]
		if has && known != from && bySplit[h.Service] {
			return orders.Plan{Error: fmt.Sprintf("because of a rule, both %s and %s serve the tenant in service %s, so it is not certain where its data is; give all hosts the same split", known, from, h.Service)}
		}
		if has && known != from && known != to && from != to {
			p.Several = fmt.Sprintf("both %s and %s serve the tenant in service %s, and JETWAY_FROM can name only one", min(known, from), max(known, from), h.Service)
		}
		olds[[2]string{h.Service, from}], olds[[2]string{h.Service, r.domain()}] = true, true
		if !has || known == to {
			p.From[h.Service] = from
		}
		leaves[[2]string{h.Service, from}] = from != to
		if c := t.lackingCluster(h, f, next, time.Now().UnixNano()); c != nil {
			p.HasMembers, p.Lacking = false, c.Config.Key.String()
		}
	}
	switch {
	case len(p.From) == 0 && service != "":
		p.Error = fmt.Sprintf("service %q does not exist, or has no domain %q", service, to)
	case len(p.From) == 0:
		p.Error = fmt.Sprintf("domain %q does not exist, or lists no host", to)
	}
	var lost, hosts []string
	for old := range olds {
		lost, hosts = append(lost, t.ProtectionLost(old[0], old[1], to)...), append(hosts, t.OwnHostsLost(old[0], old[1], to)...)
	}
	slices.Sort(hosts)
	p.Notes = append(p.Notes, slices.Compact(hosts)...)
	if slices.Sort(lost); len(lost) > 0 {
		p.Opens = lostText(slices.Compact(lost))
		p.Notes = append(p.Notes, p.Opens)
	}
	if p.Several != "" {
		p.Notes = append(p.Notes, p.Several)
	}
	for _, r := range routes {
		h := r.Host
		_, moves := p.From[h.Service]
		if r.Cluster == nil || moves && h.clusterOf(to, f) != nil {
			continue
		}
		switch stays := h.servingDomain(f, r.Place); {
		case slices.ContainsFunc(t.ServicesWith(h.Service, stays), func(s string) bool { return leaves[[2]string{s, stays}] }):
			p.Behind = fmt.Sprintf("%s does not list the host %s, so %s would go on serving the tenant there", to, h.Pattern, stays)
			fallthrough
		case moves || slices.Contains(slices.Collect(maps.Values(p.From)), stays) && stays != to:
			p.Notes = append(p.Notes, fmt.Sprintf("%s: stays in %s", h.Pattern, stays))
		}
	}
	return p
}

// PlacesOf returns the domain of a tenant for each host pattern, and the services in which it would be the same without
// the place of its cutover.
func (t *Table) PlacesOf(f *tenant.Found) (domains map[string]string, settled []string) {
	domains = map[string]string{}
	needed := map[string]bool{}
	for _, r := range t.RoutesOf(f) {
		h := r.Host
		if domains[h.Pattern] = "no domain"; r.Cluster != nil {
			domains[h.Pattern] = r.Cluster.Config.Key.Domain
		}
		isKnown := f.Outcome != tenant.LookupFailed && f.Outcome != tenant.NotCached
		hasVoidMove := slices.ContainsFunc(t.moves.of(f.ID), func(m *activeMove) bool { return m.target(h, f) != nil && t.isVoid(&m.Move, h) })
		without := t.released(h, f, t.ConfiguredPlace(h, f))
		isSame := t.lastingPlace(h, f).Cluster == r.Cluster && !without.HasRelease() && h.splitsAgree(f, r.Place, without)
		if record := t.OrdersOf(f); r.By != ByMove { // a service that lacks the domain does not agree with the cutover
			domain := record.PlaceIn(h.serviceOfCutover(record)).Domain
			isSame = isSame && (domain == "" || t.HasDomain(h.Service, domain))
		}
		for _, service := range []string{h.Service, h.serviceOfCutover(t.OrdersOf(f))} {
			needed[service] = needed[service] || !isKnown || hasVoidMove || !isSame
		}
	}
	for service, p := range t.OrdersOf(f).Decode().Places {
		if isNeeded, exists := needed[service]; p.Domain != "" && exists && !isNeeded {
			settled = append(settled, service)
		}
	}
	return domains, settled
}

// Cutover is a finished cutover that decides where a tenant is.
type Cutover struct {
	Service, Domain string
	IsShared        bool // other services use members of Service
}

// CutoversOf returns the cutovers of a tenant that count for a host, by service. The record can have others: of services that
// are gone, that have left the domain, or that follow a later cutover of another one.
func (t *Table) CutoversOf(record orders.Orders) (list []Cutover) {
	if !record.IsPlaced() {
		return nil
	}
	for _, h := range t.hosts {
		service := h.serviceOfCutover(record)
		c := Cutover{Service: service, Domain: record.PlaceIn(service).Domain, IsShared: len(h.partners) > 0}
		if c.Domain == "" || t.places.domains[c.Domain] && h.byDomain[c.Domain] == nil {
			continue
		}
		if i := slices.IndexFunc(list, func(other Cutover) bool { return other.Service == service }); i >= 0 {
			list[i].IsShared = list[i].IsShared || c.IsShared
		} else {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b Cutover) int { return cmp.Compare(a.Service, b.Service) })
	return list
}

// StrandingCutover returns a cutover that gives a tenant 503, because its domain does not exist.
func (t *Table) StrandingCutover(record orders.Orders) (c Cutover, ok bool) {
	isMissing := func(domain string) bool { return domain != "" && !t.places.domains[domain] }
	if !record.IsPlaced() {
		return c, false
	}
	r := record.Decode()
	if r.IsGone || !slices.ContainsFunc(slices.Collect(maps.Values(r.Places)), func(p orders.Place) bool { return isMissing(p.Domain) }) ||
		t.tenants.HasDirectory() && t.tenants.Peek(r.Tenant).Outcome == tenant.Unknown {
		return c, false
	}
	for _, c := range t.CutoversOf(record) {
		if isMissing(c.Domain) {
			return c, true
		}
	}
	return c, false
}

// StandInCutover returns the domain in which an ended cutover keeps a tenant against older files; empty: none does.
func (t *Table) StandInCutover(record orders.Orders) (domain string) {
	if record.LastCutover() == 0 {
		return ""
	}
	for _, h := range t.hosts {
		if service := h.serviceOfCutover(record); record.PlaceIn(service).Domain != "" || t.orders.DomainOf(record, service) == "" {
			continue
		}
		f := t.tenants.Peek(record.Tenant())
		if p := t.PlaceOf(h, &f); f.Outcome != tenant.NotCached && p.By == ByCutover && p.Cluster != t.released(h, &f, t.ConfiguredPlace(h, &f)).Cluster {
			domain = max(domain, p.domain(), p.Missing)
		}
	}
	return domain
}

// LostCutover returns the service and domain of the last cutover of a tenant, if that service is gone and the tenant is therefore
// no longer in the domain. So it is after a service has got another name.
func (t *Table) LostCutover(record orders.Orders) (service, domain string) {
	var last orders.Place
	for in, p := range record.Decode().Places {
		if cmp.Or(cmp.Compare(p.LastCutover(), last.LastCutover()), cmp.Compare(in, service)) > 0 {
			service, last = in, p
		}
	}
	if !t.places.domains[last.Domain] || slices.ContainsFunc(t.clusters, func(c *Cluster) bool { return c.Config.Service == service }) {
		return "", ""
	}
	f := t.tenants.Peek(record.Tenant())
	if f.Outcome == tenant.NotCached || f.Outcome == tenant.LookupFailed || slices.ContainsFunc(t.RoutesOf(&f), func(r TenantRoute) bool { return r.domain() == last.Domain }) {
		return "", ""
	}
	return service, last.Domain
}
