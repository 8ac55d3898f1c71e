package config

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/tenant"
)

// PrintRoutes prints for each host pattern which tenant IDs go to which domain,
// and which are not served.
func (c *Config) PrintRoutes(w io.Writer) error {
	b := bufio.NewWriter(w)
	clusters := make(map[string][]*balancer.ClusterConfig)
	var patterns []string
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		for _, p := range cl.Hosts {
			if clusters[p] == nil {
				patterns = append(patterns, p)
			}
			clusters[p] = append(clusters[p], cl)
		}
	}
	for _, p := range patterns {
		fmt.Fprintf(b, "%s (%s)%s\n", p, ServiceAndSubDomains(clusters[p]), restrictionNote(clusters[p]))
		if !clusters[p][0].HasDomain() {
			fmt.Fprintf(b, "  %-21s -> %s\n", "all requests", "Jetway itself")
			continue
		}
		for _, r := range c.routesOfHost(clusters[p]) {
			fmt.Fprintf(b, "  %-21s -> %s\n", r.tenants, r.destination)
		}
	}
	c.printResidency(b)
	return b.Flush()
}

// routesOfHost returns the lines of a host pattern. clusters are those that list it.
func (c *Config) routesOfHost(clusters []*balancer.ClusterConfig) []route {
	byID, rest := routesByID(clusters)
	needsCredential := !slices.ContainsFunc(clusters, func(cl *balancer.ClusterConfig) bool {
		return c.filters[cl.Key].Credential != filter.CredentialRequired
	})
	list := c.withNamedRoutes(clusters, byID)
	hasRules := len(c.Tenants.RulesOf(clusters[0].Service)) > 0
	if !hasRules && (len(clusters) == 1 || len(list) == 1) {
		return append([]route{{"all requests", rest}}, otherDomains(clusters)...)
	}
	switch list = append(list, otherDomains(clusters)...); {
	case !hasRules: // the other lines count for own hosts
		return append(list, route{"no own host", rest})
	case needsCredential:
		refusal := "nowhere (401 credential_required)"
		if slices.ContainsFunc(c.filters[clusters[0].Key].Rules, func(r filter.Rule) bool {
			return r.Filters.Credential != "" && r.Filters.Credential != filter.CredentialRequired
		}) {
			refusal += ", unless a rule needs none"
		}
		if c.Tenants.RefuseUnknown {
			rest = unknownRefused
		}
		return append(list, route{"no credential", refusal}, route{"unknown tenant", rest})
	case !c.Tenants.RefuseUnknown:
		return append(list, route{"no or unknown tenant", rest})
	case c.Tenants.Super != "" && c.Tenants.Super != tenant.NoSuper:
		return append(list, route{"no or super tenant", rest}, route{"unknown tenant", unknownRefused})
	}
	return append(list, route{"no tenant", rest}, route{"unknown tenant", unknownRefused})
}

// otherDomains names the domains of a host pattern that get tenants only from the directory, an order or a split.
func otherDomains(clusters []*balancer.ClusterConfig) (list []route) {
	isNamed := map[string]bool{}
	for _, cl := range clusters {
		if len(cl.Tenants)+len(cl.Plans)+len(cl.TenantRanges.IDRanges()) > 0 || cl.TenantRanges.HasWildcard() {
			isNamed[cl.Key.Domain] = true
		}
	}
	for _, cl := range clusters {
		if !isNamed[cl.Key.Domain] {
			isNamed[cl.Key.Domain], list = true, append(list, route{"if placed there", cl.Key.Domain})
		}
	}
	return list
}

// withNamedRoutes adds the places that do not depend on IDs to the routes of a host pattern.
func (c *Config) withNamedRoutes(clusters []*balancer.ClusterConfig, byID []route) []route {
	var first, plans []route
	for i, cl := range clusters {
		if i > 0 && clusters[i-1].Key.Domain == cl.Key.Domain {
			continue
		}
		if len(cl.Tenants) > 0 {
			first = append(first, route{fewOf(cl.Tenants), cl.Key.Domain})
		}
		for _, plan := range cl.Plans {
			plans = append(plans, route{"plan " + plan, cl.Key.Domain + ", unless its ID is in a range"})
		}
	}
	if column := c.Tenants.Directory.Columns.Domain; column != "" {
		first = append(first, route{"column " + column, "the domain that it names (503 unknown_domain if there is none)"})
	}
	return slices.Concat(first, plans, byID)
}

func fewOf(names []string) string {
	const few = 5
	if len(names) > few {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:few], ", "), len(names)-few)
	}
	return strings.Join(names, ", ")
}

// printResidency prints what this load balancer does with the tenants that are bound to sites.
func (c *Config) printResidency(w io.Writer) {
	if len(c.Tenants.Residency) > 0 {
		fmt.Fprintf(w, "residency, at site %s\n", c.Proxy.Site)
	}
	for _, r := range c.Tenants.Residency {
		others := strings.Join(slices.DeleteFunc(slices.Clone(r.Sites), func(s string) bool { return s == c.Proxy.Site }), ", ")
		where := "members here, or at " + others + "; never another site"
		switch {
		case others == "":
			where = "members here; never another site"
		case !slices.Contains(r.Sites, c.Proxy.Site):
			where = "passed on to " + others + ", or else 503 wrong_site; never members here"
		}
		if len(r.Tenants) > 0 {
			fmt.Fprintf(w, "  %-21s -> %s\n", fewOf(r.Tenants), where)
		}
		for _, plan := range r.Plans {
			fmt.Fprintf(w, "  %-21s -> %s\n", "plan "+plan, where)
		}
	}
}

// ServiceAndSubDomains returns to what a host pattern leads, such as
// "appserver/worker". clusters are those that list it.
func ServiceAndSubDomains(clusters []*balancer.ClusterConfig) string {
	if !clusters[0].HasDomain() {
		return clusters[0].Service
	}
	var subs []string
	for _, c := range clusters {
		if !slices.Contains(subs, c.Key.SubDomain) {
			subs = append(subs, c.Key.SubDomain)
		}
	}
	return clusters[0].Service + "/" + strings.Join(subs, ",")
}

// restrictionNote says whether a host pattern can be reached only from some
// listeners or clients.
func restrictionNote(clusters []*balancer.ClusterConfig) string {
	for _, c := range clusters {
		if len(c.Listeners) > 0 || len(c.AllowFrom) > 0 {
			return " restricted by listeners or allow_from"
		}
	}
	return ""
}

// route is one line of the output: some tenants and their domain.
type route struct{ tenants, destination string }

// noDestination is the destination of tenants that are in no tenant range.
const noDestination = "nowhere (404 no_domain)"

const unknownRefused = "nowhere (403 unknown_tenant)"

// routesByID returns the routes of all tenant IDs, and the destination of requests without one.
func routesByID(clusters []*balancer.ClusterConfig) (list []route, rest string) {
	type span struct {
		tenant.IDRange
		domain string
		jet    bool // the only ID of its domain
	}
	var spans []span
	rest = noDestination
	severalSubDomains := strings.Contains(ServiceAndSubDomains(clusters), ",")
	for _, c := range clusters {
		name := c.Key.Domain
		if severalSubDomains {
			name = c.Key.String()
		}
		own := c.TenantRanges.IDRanges()
		for _, s := range own {
			spans = append(spans, span{s, name, len(own) == 1 && s.Lo == s.Hi && !c.TenantRanges.HasWildcard()})
		}
		if c.TenantRanges.HasWildcard() {
			rest = name
		}
	}
	slices.SortStableFunc(spans, func(a, b span) int { return cmp.Compare(a.Lo, b.Lo) })

	next := tenant.ID(1) // first ID that is not printed yet
	for i := 0; i < len(spans); i++ {
		s := spans[i]
		for i+1 < len(spans) && spans[i+1].domain == s.domain && spans[i+1].Lo == s.Hi+1 {
			i++
			s.Hi, s.jet = spans[i].Hi, false
		}
		if s.Lo > next {
			list = append(list, route{tenant.IDRange{Lo: next, Hi: s.Lo - 1}.String(), rest})
		}
		to := s.domain
		if s.jet {
			to += " (private jet)"
		}
		list = append(list, route{s.String(), to})
		next = s.Hi + 1
	}
	others := "any tenant"
	if next > 1 {
		others = fmt.Sprintf("%d and above", next)
	}
	return append(list, route{others, rest}), rest
}
