package daemon

import (
	"slices"
	"strings"

	"jetway/app/config"
	"jetway/app/release"
	"jetway/balancer"
	"jetway/discovery/source"
)

func (lb *loadBalancer) newReleases(cfg *config.Config) {
	lb.releases = release.New(release.Options{Router: lb.router, Usage: lb.usage, Peers: lb.mesh, Ready: func() bool { return lb.ready.Load() && !lb.orders.Store.Waiting() }, Log: lb.log,
		Store: lb.orders.Store, Scaler: lb.scaler, Node: lb.node, Members: membersForReleases(cfg), Site: lb.orders.site, Unreached: lb.unreachedPeers, OnChange: lb.orders.AnnounceRelease,
		CheckNamesStay: lb.orders.CheckNamesStay})
}

// membersForReleases returns the members of each domain and of each sub-domain.
func membersForReleases(cfg *config.Config) release.Members {
	members, bySubDomain := cfg.MemberChecksums(), map[string]map[string]string{}
	for i := range cfg.Clusters {
		key := cfg.Clusters[i].Key
		if bySubDomain[key.SubDomain] == nil {
			bySubDomain[key.SubDomain] = membersOfSubDomain(cfg, key.SubDomain).MemberChecksums()
		}
		_, members[key.String()], _ = strings.Cut(bySubDomain[key.SubDomain][key.Domain], " ") // the first is that of all
	}
	return members
}

// membersOfSubDomain returns a configuration that has only the clusters of cfg, and the members that can serve a sub-domain.
func membersOfSubDomain(cfg *config.Config, name string) *config.Config {
	lacks := func(names []string) bool { return len(names) > 0 && !slices.Contains(names, name) }
	part := &config.Config{Clusters: cfg.Clusters}
	part.StaticMembers = slices.DeleteFunc(slices.Clone(cfg.StaticMembers), func(m balancer.Member) bool { return lacks(m.SubDomains) })
	part.Sources.DNSRecords = slices.DeleteFunc(slices.Clone(cfg.Sources.DNSRecords), func(r *source.DNSRecords) bool { return lacks(r.Member.SubDomains) })
	if k := cfg.Sources.Kubernetes; k != nil {
		part.Sources.Kubernetes = &source.Kubernetes{Services: slices.DeleteFunc(slices.Clone(k.Services), func(s source.KubernetesService) bool { return lacks(s.SubDomains) })}
	}
	return part
}
