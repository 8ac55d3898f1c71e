package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"jetway/proxy"
	"jetway/proxy/certs"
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
	a.Dir = d.dir
	if usesDNS := a.Challenge == "dns-01"; usesDNS != (len(a.Command) > 0) {
		if usesDNS {
			d.problem(d.at(a), "the challenge dns-01 needs a command that creates DNS records", "the key command")
		} else {
			d.problem(d.at(&a.Command), "command is only for the challenge dns-01", "challenge: dns-01")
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
		if seen[host] || !c.lacksCertificate(host, listeners) {
			return
		}
		seen[host] = true
		at := cmp.Or(d.at(pattern), d.at(a))
		if why := a.WhyNever(host); why != "" {
			d.warn(at, fmt.Sprintf("host %s gets no certificate: %s", quote(host), why), "a certificate from a file, or another host")
			return
		}
		if port, usesTLS := a.ValidationPort(); port != "" && !c.Proxy.HasPublicPort(port, usesTLS) {
			listener := "without"
			if usesTLS {
				listener = "with"
			}
			d.warn(at, fmt.Sprintf("host %s gets no certificate: the authority checks it on port %s, but no listener has this port", quote(host), port),
				fmt.Sprintf("a listener %s tls on port %s, or with public_port: %s", listener, port, port))
		}
		a.Hosts = append(a.Hosts, host)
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
