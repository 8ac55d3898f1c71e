package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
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
		c.LoginHeaders = append(c.LoginHeaders, s.CacheHeaders...)
		if s.Domain == "" {
			continue
		}
		switch i := slices.IndexFunc(clusters, func(c clusterAt) bool { return c.Key == s.ClusterID() }); {
		case i < 0:
			d.problem(f.at, fmt.Sprintf("forward_auth asks %s, which no service has", s.ClusterID()), "a domain and sub-domain of services")
		case clusters[i].MemberProtocol == balancer.MemberHTTP2:
			d.problem(f.at, fmt.Sprintf("forward_auth speaks HTTP/1.1, but %s has member_protocol h2", s.ClusterID()), "another sub-domain, or url")
		case clusters[i].Elastic && c.scaling[s.ClusterID()].Settings.Min == 0:
			d.warn(f.at, fmt.Sprintf("forward_auth starts no member of %s, so its requests get 503 while there is none", s.ClusterID()), "min_app_instances: 1 there")
		}
	}
	d.warnOfLateHeaders(c, clusters)
}

// dropInheritedUsers lets only those users in whom a level names itself, if it names any.
func (d *decoder) dropInheritedUsers(s *filter.BasicAuth) {
	switch hasFile, hasUsers := d.at(&s.File) != nil && s.File != "", d.at(&s.Users) != nil && s.Users != nil; {
	case hasFile && !hasUsers:
		s.Users = nil
	case hasUsers && !hasFile:
		s.File = ""
	}
}

// loginHeadersByPool returns the headers in which logins tell the members of a pool who the client is.
func (c *Config) loginHeadersByPool(clusters []balancer.ClusterConfig) map[balancer.ClusterID][]string {
	ofAll, ofService, ofPool := c.claimHeadersOfAll(), map[string][]string{}, map[balancer.ClusterID][]string{}
	ofRules := map[*filter.Rule][]string{} // many clusters inherit the same long list
	for i := range clusters {
		service, filters := clusters[i].Service, c.filters[clusters[i].Key]
		first := firstRule(filters.Rules)
		if _, isKnown := ofRules[first]; !isKnown {
			ofRules[first] = (&filter.Config{Rules: filters.Rules}).LoginHeaders()
		}
		filters.Rules = nil
		ofService[service] = union(ofService[service], filters.LoginHeaders(), ofRules[first], ofAll)
	}
	ofDomain := map[string][]string{}
	for i := range clusters {
		if cl := &clusters[i]; cl.HasDomain() && len(cl.Hosts) > 0 {
			ofDomain[cl.Key.Domain] = union(ofDomain[cl.Key.Domain], ofService[cl.Service])
		}
	}
	for i := range clusters {
		pool := clusters[i].Key.Pool()
		ofPool[pool] = union(ofPool[pool], ofService[clusters[i].Service], ofDomain[pool.Domain])
	}
	return ofPool
}

// LoginHeadersByService returns the headers of logins that no client can send to the members of a service.
func (c *Config) LoginHeadersByService() map[string][]string {
	ofPool, ofService := c.loginHeadersByPool(c.Clusters), map[string][]string{}
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		ofService[cl.Service] = union(ofService[cl.Service], ofPool[cl.Key.Pool()])
	}
	return ofService
}

func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

// warnOfLateHeaders warns of keys that read a header which only members get, because a login or Jetway sets it after routing,
// or one that Jetway removes.
func (d *decoder) warnOfLateHeaders(c *Config, clusters []clusterAt) {
	all := make([]balancer.ClusterConfig, len(clusters))
	for i := range clusters {
		all[i] = clusters[i].ClusterConfig
	}
	ofPool := c.loginHeadersByPool(all)
	ofTenant := []string{c.Proxy.TenantHeaders.Proof}
	if len(c.Proxy.TrustedProxies) == 0 {
		ofTenant = append(ofTenant, c.Proxy.TenantHeaders.ID, c.Proxy.TenantHeaders.Name)
	}
	for i := range clusters {
		cl := &clusters[i]
		warn := func(at *yaml.Node, what, name string) {
			is := func(late string) bool { return http1.SameHeader([]byte(name), late) }
			if name != "" && (slices.ContainsFunc(ofPool[cl.Key.Pool()], is) || slices.ContainsFunc(ofTenant, is)) {
				d.warn(at, fmt.Sprintf("%s, because Jetway sets the header %s only for members", what, quote(name)), "a header of the client")
			}
		}
		for k := range cl.settings.Rules {
			r := &cl.settings.Rules[k]
			for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(r.Match.Headers)), maps.Keys(r.Match.HeaderRegexes)) {
				warn(d.at(r), "the rule can never match", name)
				if http1.IsHiddenFromRules(name, len(c.Proxy.TrustedProxies) > 0) {
					d.warn(d.at(r), "the rule can never match, because Jetway removes the header "+quote(name), "another header; for addresses, allow_from")
				}
			}
		}
		d.warnOfForgedLoginHeaders(cl.at, &cl.settings, ofPool[cl.Key.Pool()])
		if name, ok := strings.CutPrefix(cl.HashBy, "header:"); ok {
			warn(cl.at, "balance lacks its key", name)
		}
		if cl.Affinity.Mode == balancer.AffinitySource {
			warn(cl.at, "affinity lacks its key", cl.Affinity.SourceHeader)
		}
	}
}

// warnOfForgedLoginHeaders warns if request_headers fills a header of a login with what the client sends.
func (d *decoder) warnOfForgedLoginHeaders(at *yaml.Node, settings *filter.Config, ofLogins []string) {
	for _, h := range settings.RequestHeaders {
		if filter.HasTextOfClient(h.Value) && slices.ContainsFunc(ofLogins, func(name string) bool { return http1.SameHeader([]byte(h.Name), name) }) {
			d.warn(at, "request_headers replaces the header "+quote(h.Name)+" of a login by what the client sends, or by nothing", "no such line, because the login sets the header")
		}
	}
	for i := range settings.Rules {
		d.warnOfForgedLoginHeaders(d.at(&settings.Rules[i]), &settings.Rules[i].Filters, ofLogins)
	}
}

// isAuthDomain reports whether a forward_auth asks this cluster. Then it needs no hosts.
func (d *decoder) isAuthDomain(id balancer.ClusterID) bool {
	return slices.ContainsFunc(d.filters, func(f writtenFilter) bool {
		s, ok := f.entry.Settings.(*filter.ForwardAuth)
		return ok && s.ClusterID() == id
	})
}
