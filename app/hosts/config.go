package hosts

import (
	"net/netip"
	"slices"
)

// Config says how Jetway looks after the own hosts of tenants.
type Config struct {
	// true: Jetway checks the DNS records of each host, and orders its certificate before the first visitor comes.
	// Deleting a host's former tenant during a partition can remove the certificate of its new tenant. A TXT lookup that fails is shown as a missing record,
	// and for a CNAME, the CAA records to change can be those of its target
	Check bool `key:"check,optional" missing:"true with proof, and for tenants in the store if there are acme and no sites"`
	// true: each host serves only after its DNS has [proved](hosts.md#proof) that it is the tenant's, with any
	// directory, and also if it has served before. Keep that record: if two tenants prove a host during a partition,
	// the winner can need it again. After a crash or partition, a tenant that gets its removed host back within about a
	// minute can still have its proof. false: you vouch for each host and its target
	Proof bool `key:"proof,optional" missing:"each new host in the store needs proof"`
	// the name to which customers point their hosts; it can have `{tenant}`
	CNAME string `key:"cname,optional" missing:"the target of each host"`
	// private networks to which a check may connect
	AllowNetworks []netip.Prefix `key:"allow_networks" is:"network"`

	// Package config sets the rest.
	Resolvers       []string
	ChecksByDefault bool
	ProvesNew       bool   // see unproved.go
	Site            string // empty: there are no others
	IsStored        bool   // the tenants are in the store
}

// ChecksAll reports whether Jetway looks after all hosts, and not only after those for which somebody has asked.
func (c *Config) ChecksAll() bool { return c.Check || c.ChecksByDefault }

// mayConnect reports whether a check may send anything to an address that a customer has chosen.
func (c *Config) mayConnect(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	has := func(p netip.Prefix) bool { return p.Contains(a) }
	if slices.ContainsFunc(c.AllowNetworks, has) {
		return true
	}
	if b := a.As16(); has(netip.MustParsePrefix("64:ff9b::/96")) { // NAT64
		return c.mayConnect(netip.AddrFrom4([4]byte(b[12:])))
	}
	if !a.IsGlobalUnicast() || a.IsPrivate() || a.Is6() && !has(netip.MustParsePrefix("2000::/3")) {
		return false
	}
	// These are shared or reserved, the platform of Azure, and tunnels that have an IPv4 address inside.
	return !slices.ContainsFunc([]string{"0.0.0.0/8", "100.64.0.0/10", "192.0.0.0/24", "198.18.0.0/15", "240.0.0.0/4", "168.63.129.16/32", "2001::/32", "2002::/16"},
		func(network string) bool { return has(netip.MustParsePrefix(network)) })
}
