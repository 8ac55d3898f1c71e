package config

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"unique"

	"jetway/balancer"
	"jetway/internal/pemfile"
	"jetway/tenant"
)

// RoutingConfig returns the configuration for the routing table. It looks up
// tenants in d; nil: there are none. numbers are the plans of d.
func (c *Config) RoutingConfig(d tenant.Directory, numbers *tenant.PlanNumbers) (balancer.Config, error) {
	resolver, err := tenant.NewResolver(c.Tenants.Config, d)
	if err != nil {
		return balancer.Config{}, err
	}
	resolver.SetPlans(c.Tenants.Plans, numbers)
	resolver.SetAmounts(c.Proxy.Amounts)
	if c.Ingress == nil { // its services come and go without a reload
		resolver.SetServices(c.serviceNames())
	}
	b := balancer.Config{Origin: c.Proxy.Origin, Clusters: slices.Concat(c.Clusters, c.siteClusters()), Tenants: resolver, FailOver: c.FailOver, AdminHost: c.Admin.Host}
	b.ResponseHeader = c.Proxy.Timeouts.ResponseHeader
	texts := map[string]unique.Handle[balancer.MemberTexts]{}
	for i := range b.Clusters {
		m := &b.Clusters[i].MemberTLS
		for _, f := range [][2]string{{"ca_file", m.CAFile}, {"cert_file", m.CertFile}, {"key_file", m.KeyFile}} {
			if f[1] == "" {
				continue
			}
			data, err := readSmallFile(f[1])
			if err != nil {
				return balancer.Config{}, fmt.Errorf("member_tls.%s %q %w", f[0], f[1], err)
			}
			m.CASum += fmt.Sprintf("%x", sha256.Sum256(data))
		}
		if key := fmt.Sprintf("%q", []string{m.CAFile, m.CertFile, m.KeyFile}); m.CASum != "" && !m.Site {
			if _, isRead := texts[key]; !isRead {
				texts[key] = readMemberTexts(m)
			}
			m.Texts = texts[key]
		}
	}
	b.Listeners = c.routingListeners()
	if slices.ContainsFunc(b.Clusters, func(cl balancer.ClusterConfig) bool { return len(cl.Listeners) > 0 }) {
		b.Addresses = map[string]string{}
		for _, l := range c.Proxy.Listeners {
			b.Addresses[l.Name] = l.Address
		}
	}
	return b, nil
}

// readMemberTexts reads the files of member_tls now. When a member joins, they can be in the middle of a replacement.
func readMemberTexts(m *balancer.MemberTLS) unique.Handle[balancer.MemberTexts] {
	var t balancer.MemberTexts
	if m.CAFile != "" {
		t.CA = pemfile.AuthoritiesText(m.CAFile)
	}
	if m.CertFile != "" {
		t.Cert, t.Key = pemfile.PairText(m.CertFile, m.KeyFile)
	}
	return unique.Make(t)
}

func (c *Config) routingListeners() []balancer.Listener {
	var list []balancer.Listener
	for _, l := range c.Proxy.Listeners {
		list = append(list, balancer.Listener{Name: l.Name, PublicPort: l.PublicPort, TLS: l.TLS != nil})
	}
	return list
}
