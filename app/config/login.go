package config

import (
	"fmt"
	"slices"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// This file checks what logins need from the rest of the configuration.

// checkLogins requires that logins set no header of Jetway, and that the domains of forward_auth can be asked.
func (d *decoder) checkLogins(c *Config, clusters []clusterAt) {
	for _, f := range d.filters {
		if s, ok := f.entry.Settings.(*filter.BasicAuth); ok {
			d.refuseTenantHeader(f.at, s.UserHeader, c)
		}
		s, ok := f.entry.Settings.(*filter.ForwardAuth)
		if !ok {
			continue
		}
		for _, name := range s.Headers {
			d.refuseTenantHeader(f.at, name, c)
		}
		if s.Domain == "" {
			continue
		}
		switch i := slices.IndexFunc(clusters, func(c clusterAt) bool { return c.Key == s.ClusterID() }); {
		case i < 0:
			d.problem(f.at, fmt.Sprintf("forward_auth asks %s, which no service has", s.ClusterID()), "a domain and sub-domain of services")
		case clusters[i].MemberProtocol == balancer.MemberHTTP2:
			d.problem(f.at, fmt.Sprintf("forward_auth speaks HTTP/1.1, but %s has member_protocol h2", s.ClusterID()), "another sub-domain, or url")
		}
	}
}

// isAuthDomain reports whether a forward_auth asks this cluster. Then it needs no hosts.
func (d *decoder) isAuthDomain(id balancer.ClusterID) bool {
	return slices.ContainsFunc(d.filters, func(f writtenFilter) bool {
		s, ok := f.entry.Settings.(*filter.ForwardAuth)
		return ok && s.ClusterID() == id
	})
}
