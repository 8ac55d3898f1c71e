package config

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"gopkg.in/yaml.v3"
)

// checkListeners completes the listeners and checks them together.
func (d *decoder) checkListeners(c *Config, claims *listenAddresses) {
	if at := d.at(&c.Proxy.Listeners); at != nil && len(at.Content) == 0 {
		d.problem(at, `the list "listeners" is empty`, "at least one element")
	}
	names := make(map[string]*yaml.Node)
	for i := range c.Proxy.Listeners {
		l := &c.Proxy.Listeners[i]
		claims.add(d, &l.Address)
		if l.PublicPort == 0 {
			_, port, _ := splitHostPort(l.Address)
			l.PublicPort = uint16(port)
		}
		at := cmp.Or(d.at(&l.Name), d.at(&l.Address))
		l.Name = cmp.Or(l.Name, l.Address)
		if first := names[l.Name]; first != nil && at != nil {
			d.problem(at, fmt.Sprintf("listener name %s is used twice, first at line %d column %d", quote(l.Name), first.Line, first.Column), "a different name")
		} else {
			names[l.Name] = at
		}
		switch {
		case !l.HTTP3:
		case l.TLS == nil:
			d.problem(d.at(&l.HTTP3), "http3 needs tls on the same listener", "tls with a certificate, or no http3")
		case l.ProxyProtocol:
			d.problem(d.at(&l.HTTP3), "a listener with proxy_protocol cannot have http3, because UDP packets do not have the client's address then", "only one of them")
		case c.Standby != nil && c.Standby.VirtualAddress.IsValid() && c.Standby.KeyFile == "" && c.Proxy.SiteLink == nil:
			d.warn(d.at(&l.HTTP3), "after a failover, clients with HTTP/3 wait for their timeout, because the peers have no common key", "standby.key_file instead of standby.tls")
		}
		if l.TLS == nil {
			if at := d.at(&l.Address); at != nil && strings.HasSuffix(l.Address, ":443") && !l.TLSInFront && d.at(&l.TLS) == nil {
				d.warn(at, "this listener has plain HTTP on the port of HTTPS", "tls with a certificate, tls: {} with acme, or tls_in_front")
			}
			continue
		}
		if l.TLSInFront {
			d.problem(d.at(&l.TLSInFront), "a listener with tls cannot have tls_in_front", "only one of them")
		}
		for i := range l.TLS.Certificates {
			d.checkKeyPair(&l.TLS.Certificates[i].CertFile, l.TLS.Certificates[i].KeyFile)
		}
		if l.TLS.RequireClientCert && l.TLS.ClientCAFile == "" {
			d.problem(d.at(&l.TLS.RequireClientCert), "require_client_cert needs client_ca_file", "the CA that signs client certificates")
		}
	}
	for i := range c.Proxy.Listeners { // the HTTPS listener may come after the one that redirects
		l := &c.Proxy.Listeners[i]
		if l.RedirectPort == 0 {
			continue
		}
		l.RedirectPort = c.Proxy.HTTPSPort()
		d.requireHTTPS(c, &l.RedirectPort, "redirect")
		if l.TLS != nil || l.TLSInFront {
			d.warn(d.at(&l.RedirectPort), fmt.Sprintf("listener %s redirects nothing, because it has tls", quote(l.Name)), "redirect on the listener for plain HTTP")
		}
	}
}

// requireHTTPS reports a key that needs HTTPS, if there is none. field points to
// its value.
func (d *decoder) requireHTTPS(c *Config, field any, name string) {
	if at := d.at(field); at != nil && c.Proxy.HTTPSPort() == 0 {
		d.problem(at, fmt.Sprintf("%s is wrong for %s: there is no HTTPS", d.quoteAsWritten(at, at.Value), quote(name)), "a listener with tls, or trusted_proxies that offer HTTPS")
	}
}

// checkKeyPair makes Load check a certificate with its key. An unreadable key is
// reported separately.
func (d *decoder) checkKeyPair(certFile *string, keyFile string) {
	if at := d.at(certFile); at != nil {
		d.filesToCheck = append(d.filesToCheck, fileCheck{at, *certFile, func(path string) error { return checkKeyPair(path, keyFile) }, false})
	}
}

// listenAddresses are the TCP addresses that this configuration listens on.
type listenAddresses []listenAddress

type listenAddress struct {
	address string
	at      *yaml.Node
}

// add adds the address in a field, or reports that an earlier one uses it.
func (cs *listenAddresses) add(d *decoder, field *string) {
	at := d.at(field)
	if at == nil {
		return
	}
	for _, c := range *cs {
		if addressesConflict(c.address, *field) {
			want := "a different address"
			if strings.HasPrefix(c.address, "[::]:") != strings.HasPrefix(*field, "[::]:") {
				want += `; "[::]" takes IPv4 too`
			}
			d.problem(at, fmt.Sprintf("address %s is already used by %s at line %d column %d", quote(*field), quote(c.address), c.at.Line, c.at.Column), want)
			return
		}
	}
	*cs = append(*cs, listenAddress{*field, at})
}

// addressesConflict reports whether Jetway cannot listen on both addresses.
func addressesConflict(a, b string) bool {
	hostA, portA, _ := splitHostPort(a)
	hostB, portB, _ := splitHostPort(b)
	if portA != portB || portA == 0 {
		return false
	}
	isLocal := func(host string) bool { return host == "localhost" || host == "127.0.0.1" }
	return hostA == hostB || net.ParseIP(hostA) != nil && net.ParseIP(hostA).Equal(net.ParseIP(hostB)) || isLocal(hostA) && isLocal(hostB) || isAnyHost(hostA) || isAnyHost(hostB)
}

// isAnyHost reports whether a listener gets the connections to all addresses. That with 0.0.0.0 has IPv6 too.
func isAnyHost(host string) bool { return host == "" || host == "::" || host == "0.0.0.0" }

// isLoopback reports whether a listen address is reachable only from this host.
func isLoopback(address string) bool {
	host, _, _ := splitHostPort(address)
	a, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && a.Unmap().IsLoopback()
}
