package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"jetway/discovery/announce"
)

// DNSConfig says which DNS servers to use and how often.
type DNSConfig struct {
	Servers  []string      `key:"servers" is:"IP:port"`            // DNS servers; if one fails, Jetway asks the next, after up to twice the timeout; empty: those that the system names. A silent search domain can keep the host name of a member unresolved. Consul cuts long lists by UDP, which forwarders and the host names of members use. A host name gets only the first addresses of a response that is cut without a mark (TC). Servers must accept EDNS
	Interval time.Duration `key:"interval" default:"10s" min:"1s"` // time between two lookups of a name
	Timeout  time.Duration `key:"timeout" default:"2s" min:"1ms"`  // for the response of one server
}

const (
	DNSServersMax      = 16
	systemServersMax   = 3 // see resolv.conf(5)
	dnsIntervalDefault = 10 * time.Second
	dnsTimeoutDefault  = 2 * time.Second
	addressesMax       = 256 // of one name; the others are ignored
	lookupConcurrency  = 16
	silentServerTime   = 10 * time.Second // how long a server that did not respond is asked last
)

// Resolver resolves host names. It is safe for concurrent use.
type Resolver struct {
	cfg    DNSConfig
	lookup func(ctx context.Context, host string) ([]netip.Addr, error)
}

// NewResolver returns a Resolver that asks the servers of cfg, or those of the system.
func NewResolver(cfg DNSConfig) *Resolver {
	cfg.Interval, cfg.Timeout = cmp.Or(max(cfg.Interval, 0), dnsIntervalDefault), cmp.Or(max(cfg.Timeout, 0), dnsTimeoutDefault)
	return &Resolver{cfg: cfg, lookup: (&nameServers{cfg: cfg}).lookup}
}

// Addresses returns the usable IPv4 and IPv6 addresses of a host name, sorted.
func (r *Resolver) Addresses(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Timeout*time.Duration(max(len(r.cfg.Servers), systemServersMax)+1))
	defer cancel()
	found, err := r.lookup(ctx, host)
	if host = strings.TrimSuffix(host, "."); err != nil {
		return nil, fmt.Errorf("cannot resolve %q: %w", announce.Clip(host), shortDNSError(err))
	}
	if found = UsableAddresses(found); len(found) == 0 {
		return nil, fmt.Errorf("cannot resolve %q: DNS returned no usable address", announce.Clip(host))
	}
	return found[:min(len(found), addressesMax)], nil
}

// UsableAddresses sorts addresses and removes those that cannot belong to another machine.
// Some DNS servers return 0.0.0.0 for names that they block, and a connection to that
// address would reach this machine. In a cloud, link-local addresses have the credentials of
// this machine.
func UsableAddresses(found []netip.Addr) []netip.Addr {
	for i, a := range found {
		found[i] = a.Unmap().WithZone("")
	}
	found = slices.DeleteFunc(found, func(a netip.Addr) bool {
		return !a.IsValid() || a.IsUnspecified() || a.IsMulticast() || a.IsLinkLocalUnicast() || a == netip.AddrFrom4([4]byte{255, 255, 255, 255})
	})
	slices.SortStableFunc(found, netip.Addr.Compare)
	return slices.Compact(found)
}

// shortDNSError removes the changing parts of a DNS error, so that the same
// problem always has the same text.
func shortDNSError(err error) error {
	var dns *net.DNSError
	switch {
	case !errors.As(err, &dns):
		return err
	case dns.IsNotFound:
		return errors.New("no such host")
	case dns.IsTimeout:
		return errors.New("no response from DNS in time")
	case strings.HasSuffix(dns.Err, "connection refused"): // its text has the local port
		return errors.New("the DNS server has refused the connection")
	}
	return errors.New(dns.Err)
}

// AddressesIn returns the addresses in records: those of owner, or all if it is empty.
// If there are IPv4 addresses, it omits the IPv6 addresses.
func AddressesIn(records []dns.RR, owner string) []netip.Addr {
	var v4, v6 []netip.Addr
	for _, record := range records {
		if owner != "" && !strings.EqualFold(record.Header().Name, owner) {
			continue
		}
		switch r := record.(type) {
		case *dns.A:
			a, _ := netip.AddrFromSlice(r.A)
			v4 = append(v4, a)
		case *dns.AAAA:
			a, _ := netip.AddrFromSlice(r.AAAA)
			v6 = append(v6, a)
		}
	}
	if len(v4) > 0 {
		return v4
	}
	return v6
}

// LocalNetworks returns the networks that this machine reaches without a router, each with the
// address that this machine has in it.
func LocalNetworks() (networks []netip.Prefix) {
	addrs, _ := net.InterfaceAddrs() // an error means that no other node gets a response
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			networks = append(networks, p)
		}
	}
	return networks
}
