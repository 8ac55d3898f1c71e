package config

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"jetway/internal/aws"
	"jetway/proxy"
	"jetway/proxy/certs"
	"jetway/tenant"
)

// checkACME checks how Jetway gets certificates by itself, and that listeners without
// certificates can use them.
func (d *decoder) checkACME(c *Config) {
	for i := range c.Proxy.Listeners {
		if t := c.Proxy.Listeners[i].TLS; t != nil && len(t.Certificates) == 0 && c.ACME == nil && c.Ingress == nil && d.at(t) != nil {
			d.problem(d.at(t), `key "certificates" is missing in tls`, "a list of certificates, or the section loadbalancer.acme, with which Jetway gets them")
		}
	}
	a := c.ACME
	if a == nil {
		return
	}
	a.Dir, a.Resolvers, a.IsChallengeWritten = d.dir, c.Resolvers, d.at(&a.Challenge) != nil
	a.HasPort80, a.HasPort443 = c.Proxy.HasPublicPort("80", false), c.Proxy.HasPublicPort("443", true)
	switch n := len(a.DNS.Providers()); {
	case n > 1 || n > 0 && len(a.Command) > 0:
		d.problem(d.at(a), "there are several ways to create DNS records", "only one of dns.cloudflare, dns.route53, dns.rfc2136 and command")
	case a.Challenge == "dns-01" && !a.WritesDNS():
		d.problem(d.at(a), "the challenge dns-01 needs a command that creates DNS records", "the key command, or a provider in dns")
	case len(a.DNS.Zones) > 0 && !a.WritesDNS():
		d.problem(d.at(&a.DNS.Zones), "Jetway cannot create records in these zones", "cloudflare, route53 or rfc2136 beside them, or the key command")
	}
	for i := range a.DNS.Zones {
		zone := &a.DNS.Zones[i]
		if *zone = strings.ToLower(strings.TrimSuffix(*zone, ".")); !tenant.ValidName(*zone) {
			d.problem(d.at(zone), quote(*zone)+" is not the name of a zone", "one such as example.com")
		}
	}
	if a.DNS.Route53 != nil {
		a.DNS.Route53.API = aws.Route53{}
	}
	if s := a.DNS.RFC2136; s != nil {
		if _, err := base64.StdEncoding.DecodeString(s.Key); err != nil {
			d.problem(d.at(&s.Key), "the key is not in base64", "the secret of the TSIG key, as the DNS server has it")
		}
	}
	if !slices.ContainsFunc(c.Proxy.Listeners, func(l proxy.ListenerConfig) bool { return l.TLS != nil }) {
		d.warn(d.at(a), "Jetway will use no certificate, because no listener has tls", "a listener with tls: {}")
	}
}

// setOrderedHosts sets the hosts for which Jetway gets certificates: all that have none
// from a file. It warns about hosts for which this is impossible.
func (d *decoder) setOrderedHosts(c *Config) {
	a := c.ACME
	if a == nil {
		return
	}
	seen := map[string]bool{}
	add := func(pattern *string, listeners []string) {
		host, _, _ := strings.Cut(*pattern, "/")
		if strings.HasPrefix(host, "*.") && !slices.Contains(a.Wildcards, host) {
			a.Wildcards = append(a.Wildcards, host)
		}
		if seen[host] || !c.lacksCertificate(host, listeners) {
			return
		}
		seen[host] = true
		at := cmp.Or(d.at(pattern), d.at(a))
		switch why, isWildcard := a.WhyNever(host), strings.HasPrefix(host, "*."); {
		case why == "":
			a.Hosts = append(a.Hosts, host)
		case isWildcard && a.PerTenant && a.WhyNever(host[2:]) == "":
			host = host[2:] // for its port
		case isWildcard && !a.WritesDNS():
			d.warn(at, fmt.Sprintf("host %s gets no certificate: %s", quote(host), why), "your DNS provider in acme.dns, or acme.per_tenant: true, or a certificate from a file")
			return
		default:
			d.warn(at, fmt.Sprintf("host %s gets no certificate: %s", quote(host), why), "a certificate from a file, or another host")
			return
		}
		if port, usesTLS := a.MissingPort(host); port != "" {
			listener := "without"
			if usesTLS {
				listener = "with"
			}
			d.warn(at, fmt.Sprintf("host %s gets no certificate: the authority checks it on port %s, but no listener has this port", quote(host), port),
				fmt.Sprintf("a listener %s tls on port %s, or with public_port: %s", listener, port, port))
		}
	}
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		for j := range cl.Hosts {
			add(&cl.Hosts[j], cl.Listeners)
		}
	}
	if c.Admin.Host != "" {
		add(&c.Admin.Host, nil)
	}
}

// checkOwnHosts completes the section tenants.own_hosts.
func (d *decoder) checkOwnHosts(c *Config) {
	h := &c.Tenants.OwnHosts
	h.Resolvers, h.CNAME = c.Resolvers, strings.ToLower(strings.TrimSuffix(h.CNAME, "."))
	if h.CNAME != "" && !tenant.ValidName(strings.ReplaceAll(h.CNAME, "{tenant}", "a")) {
		d.problem(d.at(&h.CNAME), quote(h.CNAME)+" is not a host name", `one such as "{tenant}.customers.example.com"`)
	}
	if at := d.at(&h.Check); at != nil && h.Proof && !h.Check {
		d.problem(at, "no host could give its proof without checks", "check: true, or no proof")
	}
	h.ChecksByDefault = d.at(&h.Check) == nil && (h.Proof || c.Tenants.Directory.Store && c.ACME != nil && len(c.Proxy.Sites) == 0)
	h.Site, h.IsStored = c.Proxy.Site, c.Tenants.Directory.Store
	h.ProvesNew = h.IsStored && (h.Proof || d.at(&h.Proof) == nil)
}

// OrdersFor reports whether a tenant's host needs a certificate from the authority.
func (c *Config) OrdersFor(host string) bool { return c.ACME != nil && c.lacksCertificate(host, nil) }

// CanCertify reports whether a host that no wildcard of the authority covers has or gets a certificate, or needs none.
func (c *Config) CanCertify(host string) bool {
	if a := c.ACME; a != nil && (a.IsPerTenant(host) || slices.Contains(a.Hosts, host)) {
		return true
	}
	return !c.lacksCertificate(host, nil)
}

// lacksCertificate reports whether a host is served with TLS on a listener that has no
// certificate file for it. Without names, it can be any listener.
func (c *Config) lacksCertificate(host string, listeners []string) bool {
	return slices.ContainsFunc(c.Proxy.Listeners, func(l proxy.ListenerConfig) bool {
		return l.TLS != nil && (len(listeners) == 0 || slices.Contains(listeners, l.Name)) &&
			!slices.ContainsFunc(l.TLS.Certificates, func(f certs.Certificate) bool {
				x := c.fileFingerprints[f.CertFile].certificate
				return x != nil && (x.VerifyHostname(host) == nil || slices.ContainsFunc(x.DNSNames, func(name string) bool { return strings.EqualFold(name, host) }))
			})
	})
}
