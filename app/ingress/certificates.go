package ingress

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"

	"jetway/proxy"
	"jetway/proxy/certs"
)

// claim is the certificates that an object wants for a pattern.
type claim struct {
	list  []*tls.Certificate
	owner *metadata
	weak  bool // clients would not accept it, so any other that is valid for the host comes first
}

func (c claim) beats(other claim) bool {
	if isNone := func(c claim) bool { return c.list == nil }; isNone(c) != isNone(other) {
		return isNone(other)
	}
	if c.weak != other.weak {
		return other.weak
	}
	return c.owner.order() < other.owner.order()
}

func isValidFor(c *tls.Certificate, pattern string) bool {
	return pattern == "*" || c.Leaf.VerifyHostname(pattern) == nil
}

// claimCertificates notes a claim, unless there is a better one. Certificates for all names are also used for their own
// names, because the default certificate of the configuration comes before "*".
func (t *translation) claimCertificates(l *proxy.ListenerConfig, pattern string, c claim) {
	key := hostKey{l.Name, pattern}
	if other, ok := t.claims[key]; !ok || c.beats(other) {
		t.claims[key] = c
	}
	for i := 0; i < len(c.list) && pattern == "*" && !l.OnlyAdded; i++ {
		for _, name := range c.list[i].Leaf.DNSNames {
			if name != "*" {
				t.claimCertificates(l, strings.ToLower(name), claim{list: c.list[i : i+1], owner: c.owner})
			}
		}
	}
}

// chooseCertificates turns the claims into certificates. A host that wants TLS but has none gets a self-signed one.
func (t *translation) chooseCertificates() {
	all := t.certs.ByListener
	for _, weak := range []bool{false, true} {
		for key, c := range t.claims {
			if c.weak != weak {
				continue
			}
			if all[key.listener] == nil {
				all[key.listener] = certs.Added{}
			}
			if weak {
				_, wider := all[key.listener].Find(key.pattern)
				if slices.ContainsFunc(wider, func(c *tls.Certificate) bool { return isValidFor(c, key.pattern) }) || c.list == nil && wider != nil && wider[0] != t.placeholder {
					continue
				}
			}
			if c.list == nil {
				c.list = []*tls.Certificate{t.placeholder}
			}
			all[key.listener][key.pattern] = c.list
		}
	}
}

// certificate returns the certificate and key in a Secret.
func (t *translation) certificate(key string) (*tls.Certificate, error) {
	s := t.find("Secret", t.Secrets, key)
	if s == nil {
		return nil, fmt.Errorf("there is no Secret %s", key)
	}
	if s.pair == nil && s.problem == nil {
		if pair, err := tls.X509KeyPair(s.Data.Cert, s.Data.Key); err != nil {
			s.problem = fmt.Errorf("the Secret %s has no valid tls.crt and tls.key: %w", key, err)
		} else {
			s.pair = &pair
		}
	}
	if s.pair != nil {
		t.certs.Sources[s.pair] = "Secret " + key
	}
	return s.pair, s.problem
}

// addTLS gives a host of an Ingress its certificate: that of the entry with this host, or else one for its name.
func (all *ingresses) addTLS(in *ingress, host string) {
	var found, other *tls.Certificate
	var listed bool
	entries := in.Spec.TLS
	i, isNamed := in.parsed().tlsOf[host]
	if isNamed {
		entries = entries[i : i+1]
	} else if in.parsed().isTooCostly {
		return
	}
	for _, entry := range entries {
		names := isNamed || slices.ContainsFunc(entry.Hosts, func(h string) bool { return includes(h, host) }) || host == "*" || len(entry.Hosts) == 0
		if listed = listed || names; entry.SecretName == "" {
			continue
		}
		switch c, err := all.certificate(in.Metadata.Namespace + "/" + entry.SecretName); {
		case err != nil && names:
			all.report("Ingress", &in.Metadata, faultf("InvalidCertificate", "no certificate for %s: %v", host, err).harmless().about("Secret"))
		case err != nil, found != nil:
		case isValidFor(c, host):
			found = c
		case names && other == nil:
			other = c
		}
	}
	if !listed && found == nil {
		return
	}
	c := claim{list: []*tls.Certificate{found}, owner: &in.Metadata, weak: found == nil}
	if found == nil && other != nil {
		all.report("Ingress", &in.Metadata, faultf("InvalidCertificate", "the certificate in the %s is not valid for %s", all.certs.Sources[other], host).harmless())
		c.list[0] = other
	} else if found == nil {
		c.list = nil
	}
	all.secure[hostOf{in.Metadata.Namespace, host}] = host != "*"
	if in.parsed().dialect != nil {
		all.secure[hostOf{host: host}] = host != "*"
	}
	if all.base.HTTPSPort == 0 {
		all.report("Ingress", &in.Metadata, faultf("NoHTTPS", "%s is only served with plain HTTP, because Jetway has no listener with tls", host))
	}
	all.claimOnShared(host, c)
}

func (all *ingresses) claimOnShared(host string, c claim) {
	for i := range all.shared {
		if l := &all.shared[i]; l.TLS != nil && (c.list != nil || len(l.TLS.Certificates) == 0 && all.placeholder != nil) {
			all.claimCertificates(l, host, c)
		}
	}
}
