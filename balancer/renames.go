package balancer

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"jetway/tenant"
	"jetway/tenant/orders"
)

// Orders name their service and domain, and follow neither to another name: nobody can tell a rename from new servers with other data.
// This file finds the orders that a configuration would end in this way, so that it can be refused.

// Config returns the configuration in use. Do not change it.
func (r *Router) Config() Config {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cfg
}

// OrdersLostBy describes the orders that next would end because it replaces their service or domain, each with its way out. It changes nothing.
func (r *Router) OrdersLostBy(next Config) ([]string, error) {
	r.mu.Lock()
	old, releases := r.cfg, r.releases
	r.mu.Unlock()
	successors := Successors(&old, &next)
	if len(successors) == 0 {
		return nil, nil
	}
	routes := Config{Tenants: next.Tenants}
	for i := range next.Clusters {
		c := &next.Clusters[i]
		routes.Clusters = append(routes.Clusters, ClusterConfig{Service: c.Service, Key: c.Key, Hosts: c.Hosts, TenantRanges: c.TenantRanges, Tenants: c.Tenants, Plans: c.Plans})
	}
	trial, err := NewRouter(routes, Options{Orders: r.opts.Orders})
	if err != nil {
		return nil, err
	}
	before, after := r.Table(), trial.Table()
	after.setReleases(releases)
	after.moves = &r.moves

	lost, all := map[string]bool{}, change{before, after, old.Members, next.Members}.renamings(partsOf(&old), partsOf(&next), successors)
	for _, n := range all {
		lost[n.lostRelease()] = true
	}
	all = slices.DeleteFunc(all, func(n renaming) bool { return !n.next.clusters[0].Config.HasDomain() }) // these have no tenants, and no maintenance
	for _, n := range all {
		if on := r.maintenance.Load(); on != nil && (*on)[n.old.Service] != nil && (*on)[n.next.Service] == nil {
			lost[fmt.Sprintf(`service %s is in maintenance: run "jetway maintenance off %[1]s"`, n.old.Service)] = true
		}
	}
	for record := range before.orders.All() {
		if !mayNameService(record) {
			continue
		}
		was, is := before.tenants.Peek(record.Tenant()), after.tenants.Peek(record.Tenant())
		for _, n := range all {
			if n.concerns(record.Tenant()) {
				lost[n.lostPlace(&was, &is)], lost[n.lostState(record)], lost[n.lostPause(record)] = true, true, true
			}
		}
	}
	r.EachMove(func(m *Move) {
		was, _ := before.knownTenant(m.Tenant, m.ID)
		is, _ := after.knownTenant(m.Tenant, m.ID)
		for _, n := range all {
			if n.concerns(m.Tenant) {
				lost[n.lostPlace(&was, &is)] = true
			}
		}
	})
	delete(lost, "")
	return slices.Sorted(maps.Keys(lost)), nil
}

// mayNameService reports whether a tenant has an order in effect other than one state for all services.
func mayNameService(record orders.Orders) bool {
	if !record.InEffect() {
		return false
	}
	r := record.Decode()
	delete(r.States, "")
	return !r.IsGone && (len(r.States)+len(r.Places) > 0 || record.IsPaused())
}

// change has the tables and Config.Members from before and after.
type change struct {
	before, after *Table
	was, is       map[string]string
}

// renaming is a host of a service with successors, and one that takes its place. Its methods return an empty text if nothing is lost.
type renaming struct {
	change
	old, next *Host
	isPart    bool   // the pattern of one has only some requests of the other
	only      string // the tenant that these are of; empty: any
}

func (c change) renamings(was, is configParts, successors map[string][]string) (list []renaming) {
	before, after := c.before, c.after
	addPart := func(old, next, wider *Host, of *Table, narrower string) {
		if old == nil || next == nil || old.Service == next.Service || !slices.Contains(successors[old.Service], next.Service) {
			return
		}
		var f tenant.Found
		if name, _, _ := strings.Cut(narrower, "/"); !strings.HasPrefix(name, "*") {
			of.tenants.Resolve(&f, wider.identify, &tenant.Request{Host: []byte(name), Path: []byte("/"), Now: time.Now().UnixNano()})
		}
		if f.Outcome == tenant.None {
			list = append(list, renaming{c, old, next, true, ""})
		} else if f.Outcome != tenant.Unknown && len(f.Name()) > 0 {
			list = append(list, renaming{c, old, next, true, string(f.Name())})
		}
	}
	for _, next := range after.hosts {
		if wider := was.widerThan(next.Pattern); wider != "" {
			old := before.hosts[strings.TrimPrefix(wider, "*")]
			addPart(old, next, old, before, next.Pattern)
		}
	}
	for _, old := range before.hosts {
		if wider := is.widerThan(old.Pattern); wider != "" {
			next := after.hosts[strings.TrimPrefix(wider, "*")]
			addPart(old, next, next, after, old.Pattern)
		}
	}
	for key, old := range before.hosts {
		services := successors[old.Service]
		if len(services) == 0 {
			continue
		}
		heirs := heirsOf(old.Service, was, is)
		if same := after.hosts[key]; same != nil {
			if slices.Contains(services, same.Service) {
				list = append(list, renaming{change: c, old: old, next: same})
			}
			if same.clusters[0].Config.HasDomain() && (heirs == nil || same.Service == old.Service || slices.Contains(heirs, same.Service)) { // otherwise it can redirect to the new host
				continue
			}
		}
		for key, next := range after.hosts {
			if slices.Contains(services, next.Service) && before.hosts[key] == nil || slices.Contains(heirs, next.Service) {
				list = append(list, renaming{change: c, old: old, next: next})
			}
		}
	}
	return list
}

func (n renaming) concerns(tenant string) bool { return n.only == "" || n.only == tenant }

// domainAfter returns the new name of a domain. The one of a service's own members has the name of the service.
func (n renaming) domainAfter(domain string) string {
	isOfService := domain == n.old.Service || n.old.sharesWith(domain, domain)
	if isOfService && n.next.byDomain[domain] == nil {
		return n.next.Service
	}
	return domain
}

func (n renaming) lostPlace(was, is *tenant.Found) string {
	p, next := n.before.PlaceOf(n.old, was), n.after.PlaceOf(n.next, is)
	if p.Cluster == nil || p.By != ByCutover && p.By != ByMove {
		return ""
	}
	domain := p.Cluster.Config.Key.Domain
	switch now := n.domainAfter(domain); {
	case next.Cluster != nil && next.Cluster.Config.Key.Domain == now:
		return ""
	case next.Cluster != nil && (p.By == ByMove || n.isPart) && n.was[domain] != "" && n.was[domain] == n.is[next.Cluster.Config.Key.Domain]: // the same members
		return ""
	case !n.isPart && n.old.Pattern != n.next.Pattern && n.next.byDomain[now] == nil && n.after.places.domains[now]: // the domain is for other hosts
		return ""
	}
	way := `place it there in the configuration or the directory, and wait until "jetway orders" no longer lists it`
	if (n.isPart || n.old.Service == n.next.Service) && n.next.byDomain[domain] == nil {
		way = "keep this domain for " + n.next.Pattern + `, or move the tenant away; to rename the domain, first list the tenant in its key tenants, and wait until "jetway orders" no longer shows it`
	}
	return fmt.Sprintf("a %s has put tenant %s in domain %s of service %s: %s", p.By, was.Name(), domain, n.old.Service, way)
}

func (n renaming) lostState(record orders.Orders) string {
	was := record.StateIn(n.old.Service)
	if was == record.StateIn("") || was.State == record.StateIn(n.next.Service).State {
		return ""
	}
	return fmt.Sprintf(`tenant %s is %s in service %s: run "jetway tenants state %[1]s STATE" without --service`, record.Tenant(), was.State, n.old.Service)
}

func (n renaming) lostPause(record orders.Orders) string {
	switch p := record.Pause(); {
	case p.IsOn() && p.To != "" && p.Covers(n.old.Service): // its finish would place the tenant in the old service
		return fmt.Sprintf("tenant %s is in a cutover: wait for its end", record.Tenant())
	case p.Covers(n.old.Service) && !p.Covers(n.next.Service):
		return fmt.Sprintf(`tenant %s is paused in service %s: run "jetway tenants pause %[1]s" without --service, or resume it`, record.Tenant(), n.old.Service)
	}
	return ""
}

func (n renaming) lostRelease() string {
	a := n.before.releases[n.old.Service]
	if a == nil {
		return ""
	}
	kept := n.after.releases[n.next.Service] == a
	loses := func(from, to string) bool {
		return n.old.byDomain[from] != nil && n.old.byDomain[to] != nil && !(kept && n.next.byDomain[from] != nil && n.next.byDomain[to] != nil)
	}
	// The old members would serve again, although the new ones still exist.
	goesBack := func(from, to string) bool {
		onlyElsewhere := n.next.byDomain[to] == nil && n.after.places.domains[to] && (n.isPart || n.old.Pattern == n.next.Pattern)
		return n.hasMembersOf(from) && (n.hasMembersOf(to) || onlyElsewhere)
	}
	if a.whole.State == Running && loses(a.From, a.To) && (n.old.Service != n.next.Service || n.next.byDomain[a.To] == nil || n.hasMembersOf(a.From)) {
		return fmt.Sprintf("service %s has a release to %s: finish or abort it", n.old.Service, a.To)
	}
	for _, from := range slices.Sorted(maps.Keys(a.Replaced)) {
		to := a.Replaced[from]
		hasBoth := n.next.byDomain[n.domainAfter(from)] != nil && n.next.byDomain[n.domainAfter(to)] != nil
		if loses(from, to) && (hasBoth || goesBack(from, to)) {
			return fmt.Sprintf("a release has replaced domain %s of service %s by %s: keep only one of both, with the new members", from, n.old.Service, to)
		}
	}
	return ""
}

// hasMembersOf reports whether the host still has the members of a domain, under this name or a new one.
func (n renaming) hasMembersOf(domain string) bool {
	for name := range n.next.byDomain {
		if (name == domain || n.next.byDomain[domain] == nil && n.old.byDomain[name] == nil) && n.is[name] == n.was[domain] {
			return true
		}
	}
	return false
}
