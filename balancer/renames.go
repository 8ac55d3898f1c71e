package balancer

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"jetway/tenant"
	"jetway/tenant/orders"
)

// Orders name their service and domain, and follow neither to another name: nobody can tell a rename from new servers with other data.
// This file finds the orders that a configuration would end in this way, so that it can be refused.

// Successors returns the services of old whose orders next can end, each with the services that must then do the same for a tenant:
//   - A service is gone, and another one has one of its host patterns, or a new one has one of its domains.
//   - Its name stays, and another service has one of its patterns, with one of its domains or because it has kept none.
//   - Another service with one of its domains has a new pattern, which takes some of its requests.
//   - It has followed the orders of a service that is gone, because they shared members. It is then its own successor.
//   - So it is if one of its patterns loses a domain.
func Successors(old, next []ClusterConfig) map[string][]string {
	before, after := partsOf(old), partsOf(next)
	all := map[string][]string{}
	add := func(service, successor string) {
		if !slices.Contains(all[service], successor) {
			all[service] = append(all[service], successor)
		}
	}
	for name, was := range before.services {
		now := after.services[name]
		isGone := now == nil
		hasOtherJob := isGone || !overlap(was.hosts, now.hosts)
		for pattern := range was.hosts {
			for _, other := range after.byHost[pattern] {
				if other != name && (hasOtherJob || !now.hosts[pattern] && overlap(was.pools, after.services[other].pools)) {
					add(name, other)
				}
			}
		}
		if !isGone {
			if was.losesDomain(now) {
				add(name, name)
			}
			continue
		}
		for pool := range was.pools {
			for _, other := range after.byPool[pool] {
				if before.services[other] == nil {
					add(name, other)
				} else if before.services[other].pools[pool] {
					add(other, other)
				}
			}
		}
	}
	for pattern, services := range after.byHost {
		for _, name := range before.byHost[before.widerThan(pattern)] {
			for _, other := range services {
				if other != name && overlap(before.services[name].pools, after.services[other].pools) {
					add(name, other)
				}
			}
		}
	}
	return all
}

// serviceParts has the host patterns and pools of a service.
type serviceParts struct {
	hosts   map[string]bool
	pools   map[ClusterID]bool
	domains map[[2]string]bool // patterns and their domains
}

func (s *serviceParts) losesDomain(now *serviceParts) bool {
	for pair := range s.domains {
		if now.hosts[pair[0]] && !now.domains[pair] {
			return true
		}
	}
	return false
}

// configParts has those of all services, and the services of each.
type configParts struct {
	services map[string]*serviceParts
	byHost   map[string][]string
	byPool   map[ClusterID][]string
}

// widerThan returns the pattern that has the requests of one that does not exist; empty: none has them, or it does exist.
func (all configParts) widerThan(pattern string) string {
	if all.byHost[pattern] != nil {
		return ""
	}
	name, _, _ := strings.Cut(pattern, "/")
	for path := pattern[len(name):]; ; {
		for end := len(path); end >= 0; end = strings.LastIndexByte(path[:end], '/') {
			if wider := name + path[:end]; all.byHost[wider] != nil {
				return wider
			}
		}
		if name == "*" {
			return ""
		}
		_, rest, _ := strings.Cut(strings.TrimPrefix(name, "*."), ".")
		name = strings.TrimSuffix("*."+rest, ".")
	}
}

func partsOf(clusters []ClusterConfig) configParts {
	all := configParts{map[string]*serviceParts{}, map[string][]string{}, map[ClusterID][]string{}}
	for i := range clusters {
		c := &clusters[i]
		s := all.services[c.Service]
		if s == nil {
			s = &serviceParts{map[string]bool{}, map[ClusterID]bool{}, map[[2]string]bool{}}
			all.services[c.Service] = s
		}
		for _, pattern := range c.Hosts {
			if c.HasDomain() {
				s.domains[[2]string{pattern, c.Key.Domain}] = true
			}
			if !s.hosts[pattern] {
				s.hosts[pattern], all.byHost[pattern] = true, append(all.byHost[pattern], c.Service)
			}
		}
		if pool := c.Key.Pool(); c.HasDomain() {
			s.pools[pool], all.byPool[pool] = true, append(all.byPool[pool], c.Service)
		}
	}
	return all
}

func overlap[K comparable](a, b map[K]bool) bool {
	for key := range a {
		if b[key] {
			return true
		}
	}
	return false
}

// OrdersLostBy describes the orders that next would end because it replaces their service or domain, each with its way out. It changes nothing.
func (r *Router) OrdersLostBy(next Config) ([]string, error) {
	r.mu.Lock()
	old, releases := r.cfg, r.releases
	r.mu.Unlock()
	successors := Successors(old.Clusters, next.Clusters)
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

	lost, all := map[string]bool{}, renamings(before, after, partsOf(old.Clusters), successors)
	for _, n := range all {
		if on := r.maintenance.Load(); on != nil && (*on)[n.old.Service] != nil && (*on)[n.next.Service] == nil {
			lost[fmt.Sprintf(`service %s is in maintenance: run "jetway maintenance off %[1]s"`, n.old.Service)] = true
		}
		lost[n.lostRelease(old.Members, next.Members)] = true
	}
	all = slices.DeleteFunc(all, func(n renaming) bool { return !n.next.clusters[0].Config.HasDomain() }) // these have no tenants
	for record := range before.orders.All() {
		if !record.InEffect() || record.Decode().IsGone {
			continue
		}
		was, is := before.tenants.Peek(record.Tenant()), after.tenants.Peek(record.Tenant())
		for _, n := range all {
			lost[n.lostPlace(&was, &is)], lost[n.lostState(record)], lost[n.lostPause(record)] = true, true, true
		}
	}
	r.EachMove(func(m *Move) {
		was, _ := before.knownTenant(m.Tenant, m.ID)
		is, _ := after.knownTenant(m.Tenant, m.ID)
		for _, n := range all {
			lost[n.lostPlace(&was, &is)] = true
		}
	})
	delete(lost, "")
	return slices.Sorted(maps.Keys(lost)), nil
}

// renaming is a host of a service with successors, and one that takes its place. Its methods return an empty text if nothing is lost.
type renaming struct {
	before, after *Table
	old, next     *Host
}

func renamings(before, after *Table, parts configParts, successors map[string][]string) (list []renaming) {
	for _, next := range after.hosts {
		if wider := parts.widerThan(next.Pattern); wider != "" {
			if old := before.hosts[strings.TrimPrefix(wider, "*")]; old.Service != next.Service && slices.Contains(successors[old.Service], next.Service) {
				list = append(list, renaming{before, after, old, next})
			}
		}
	}
	for key, old := range before.hosts {
		services := successors[old.Service]
		if len(services) == 0 {
			continue
		}
		if same := after.hosts[key]; same != nil {
			if slices.Contains(services, same.Service) {
				list = append(list, renaming{before, after, old, same})
			}
			continue
		}
		for key, next := range after.hosts {
			if slices.Contains(services, next.Service) && before.hosts[key] == nil {
				list = append(list, renaming{before, after, old, next})
			}
		}
	}
	return list
}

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
	case n.old.Pattern != n.next.Pattern && n.next.byDomain[now] == nil && n.after.places.domains[now]: // the domain is for other hosts
		return ""
	}
	way := `place it there in the configuration or the directory, and wait until "jetway orders" no longer lists it`
	if n.old.Service == n.next.Service && n.next.byDomain[domain] == nil {
		way = "keep this domain for " + n.next.Pattern + ", or move the tenant away; to rename the domain, first " + way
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

// lostRelease gets Config.Members from before and after.
func (n renaming) lostRelease(was, is map[string]string) string {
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
		onlyElsewhere := n.next.byDomain[to] == nil && n.after.places.domains[to] && n.old.Pattern == n.next.Pattern
		return n.hasMembersOf(from, was, is) && (n.hasMembersOf(to, was, is) || onlyElsewhere)
	}
	if a.whole.State == Running && loses(a.From, a.To) && (n.old.Service != n.next.Service || goesBack(a.From, a.To)) {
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
func (n renaming) hasMembersOf(domain string, was, is map[string]string) bool {
	for name := range n.next.byDomain {
		if (name == domain || n.next.byDomain[domain] == nil && n.old.byDomain[name] == nil) && is[name] == was[domain] {
			return true
		}
	}
	return false
}
