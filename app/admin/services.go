package admin

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/app/order"
	"jetway/balancer"
)

// clusters returns the views of all clusters.
func (s *Server) clusters() []ClusterView {
	now := time.Now().UnixNano()
	all := []ClusterView{}
	table, lost := s.deps.Router.Table(), s.deps.LostMembers()
	placed := s.placedByDirectory()
	for _, c := range table.Clusters() {
		v := clusterView(c, now)
		if text := placed(v.Domain); text != "" && !c.Config.TenantRanges.HasWildcard() {
			v.Listed = strings.TrimPrefix(v.Listed+", "+text, ", ")
		}
		v.Sharing, v.MemberCapacity = table.Sharing(c, now)
		if c.Config.Key.IsGuest() {
			v.DefinedBy = table.PoolOf(c).Config.Service
		}
		for i := range lost {
			if m := &lost[i].Member; m.Domain == v.Domain && slices.Contains(m.SubDomains, v.SubDomain) {
				v.Members++
			}
		}
		all = append(all, v)
	}
	s.noteMovers(all)
	return all
}

// noteMovers marks the clusters that only orders send tenants to. They would seem unused.
func (s *Server) noteMovers(all []ClusterView) {
	var unused []*ClusterView
	for i := range all {
		if all[i].Tenants() == "none" {
			unused = append(unused, &all[i])
		}
	}
	mark := func(gets func(*ClusterView) bool) {
		unused = slices.DeleteFunc(unused, func(v *ClusterView) bool {
			if gets(v) {
				v.Listed = "by moves"
			}
			return v.Listed != ""
		})
	}
	s.deps.Router.EachMove(func(m *balancer.Move) {
		mark(func(v *ClusterView) bool { return m.To == v.Domain && cmp.Or(m.Service, v.Service) == v.Service })
	})
	book := s.deps.Router.Table().Orders()
	for o := range book.All() {
		if len(unused) == 0 {
			break
		}
		mark(func(v *ClusterView) bool { return book.DomainOf(o, v.Service) == v.Domain })
	}
}

// placedByDirectory returns a function that says which tenants the directory places in a domain. Only the store counts them.
func (s *Server) placedByDirectory() func(domain string) string {
	var counts map[string]int
	var column string
	if e := s.deps.Orders; e != nil && e.DirectoryConfig().Store {
		counts = e.Stored.Domains()
	} else if e != nil {
		column = e.DirectoryConfig().Columns.Domain
	}
	return func(domain string) string {
		switch {
		case counts[domain] > 0:
			return strconv.Itoa(counts[domain]) + " placed"
		case column != "":
			return "by column " + column
		}
		return ""
	}
}

// byPool adds the hosts and counters of guests to the cluster whose members they use.
func byPool(clusters []ClusterView) []ClusterView {
	pools := slices.DeleteFunc(slices.Clone(clusters), func(v ClusterView) bool { return v.DefinedBy != "" })
	for _, guest := range clusters {
		if guest.DefinedBy == "" {
			continue
		}
		v := &pools[slices.IndexFunc(pools, func(v ClusterView) bool { return v.Domain == guest.Domain && v.SubDomain == guest.SubDomain })]
		v.OtherServices, v.Hosts = append(v.OtherServices, guest.Service), slices.Concat(v.Hosts, guest.Hosts)
		v.InFlight, v.Unavailable, v.Retries = v.InFlight+guest.InFlight, v.Unavailable+guest.Unavailable, v.Retries+guest.Retries
		v.P50, v.P99 = max(v.P50, guest.P50), max(v.P99, guest.P99)
		for class, n := range guest.Responses {
			v.Responses[class] += n
		}
	}
	return pools
}

func (s *Server) domains(*order.Call, *none) (*ClusterList, error) {
	return &ClusterList{SchemaVersion, s.clusters()}, nil
}

func (s *Server) services(*order.Call, *none) (*ServiceList, error) {
	return &ServiceList{SchemaVersion, sumServices(s.clusters())}, nil
}

// sumServices adds up clusters by service. The clusters of a service must be
// next to each other.
func sumServices(clusters []ClusterView) []ServiceView {
	all := []ServiceView{}
	for i := range clusters {
		c := &clusters[i]
		if n := len(all); n == 0 || all[n-1].Service != c.Service {
			all = append(all, ServiceView{Service: c.Service, Hosts: []string{}, Domains: []string{}, Responses: map[string]uint64{}})
		}
		v := &all[len(all)-1]
		for _, h := range c.Hosts {
			if !slices.Contains(v.Hosts, h) {
				v.Hosts = append(v.Hosts, h)
			}
		}
		if !slices.Contains(v.Domains, c.Domain) {
			v.Domains = append(v.Domains, c.Domain)
		}
		v.Members += c.Members
		v.MembersUp += c.MembersUp
		v.InFlight += c.InFlight
		v.Retries += c.Retries
		for class, n := range c.Responses {
			v.Responses[class] += n
		}
	}
	return all
}
