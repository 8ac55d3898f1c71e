package certificate

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/net/publicsuffix"

	"jetway/internal/command"
	"jetway/internal/zones"
)

// Config says from which certificate authority Jetway gets certificates, and how the
// authority checks that a host is yours.
type Config struct {
	// address for messages of the certificate authority; empty: none. It counts only for a new account
	Email string `key:"email" is:"email"`
	// the ACME directory of the authority; if you use Jetway with it, you accept its terms of service. Jetway reads it again only at a restart or
	// upgrade. A certificate that begins over a minute after now waits only if an older one works. Jetway checks the form of a chain, not its signatures. It has no command to replace an account that the authority has deactivated
	Directory string `key:"directory" is:"URL" default:"https://acme-v02.api.letsencrypt.org/directory"`
	// PEM, CAs that sign the certificate of the directory itself; for your own authority, which can also issue
	// certificates for internal names; empty: the system's CAs
	CAFile string `key:"ca_file" is:"file" check:"certificates"`
	// your account at the authority, if it requires one (external account binding)
	_ struct{} `key:"eab"`
	// ID of the key, from the authority
	EABKeyID string `key:"eab.key_id,required"`
	// the key, in base64url as the authority shows it
	EABKey string `key:"eab.hmac_key,required" is:"secret"`
	// how the authority checks a host: http-01: by HTTP on port 80; tls-alpn-01: by TLS on port 443; dns-01: by a DNS
	// record; Jetway [chooses for each host](https.md#challenges), and tries one that you write here first
	Challenge string `key:"challenge" words:"http-01,tls-alpn-01,dns-01" default:"http-01"`
	// where Jetway creates the DNS records for dns-01, see [wildcards](https.md#wildcards); a crash during a check can leave its record
	DNS DNS `key:"dns"`
	// program and arguments for dns-01 with any other provider; Jetway adds `present NAME VALUE` to create a TXT record, and `cleanup NAME
	// VALUE` to remove it; it runs in the directory of this file, without a shell
	Command []string `key:"command"`
	Dir     string   // working directory of Command; empty: that of Jetway
	// true: the host of each known tenant gets a certificate of its own if no wildcard covers it; this publishes its name. A tenant
	// that gets the name within a second after a deletion keeps that certificate
	PerTenant bool `key:"per_tenant"`
	// largest number of new certificates in a week for hosts of tenants under one registered domain, such as example.com
	PerDomain int `key:"per_domain,optional" min:"1" missing:"45 at Let's Encrypt and for per_tenant, otherwise no limit"`
	// the kind of certificate, if the authority has several, such as `shortlived` of Let's Encrypt; empty: its default
	Profile string `key:"profile"`
	// type of new private keys; use rsa only for very old clients
	KeyType  string           `key:"key_type" words:"ecdsa,rsa" default:"ecdsa"`
	Settings command.Settings `key:",inline"`

	// Package config sets the rest.
	Hosts                 []string // the configured hosts that need a certificate
	Wildcards             []string // all host patterns that begin with "*."
	Resolvers             []string
	IsChallengeWritten    bool
	HasPort80, HasPort443 bool // for HTTP and for TLS
}

// DNS says where the operator's zones are. At most one provider is set.
type DNS struct {
	// your zones, in which Jetway may create records; the first one also takes those of [customers](hosts.md#without-an-outage)
	Zones []string `key:"zones,optional" missing:"the registered domains of the hosts in services"`
	// they are at Cloudflare
	Cloudflare *zones.Cloudflare `key:"cloudflare"`
	// they are at Route 53; `{}` is enough
	Route53 *zones.Route53 `key:"route53"`
	// they are on a server that takes updates by RFC 2136, such as Knot, BIND or PowerDNS
	RFC2136 *zones.RFC2136 `key:"rfc2136"`
}

// Providers returns those that are set.
func (d *DNS) Providers() (list []zones.Provider) {
	if d.Cloudflare != nil {
		list = append(list, d.Cloudflare)
	}
	if d.Route53 != nil {
		list = append(list, d.Route53)
	}
	if d.RFC2136 != nil {
		list = append(list, d.RFC2136)
	}
	return list
}

// WritesDNS reports whether Jetway can create DNS records.
func (c *Config) WritesDNS() bool { return len(c.Command) > 0 || len(c.DNS.Providers()) > 0 }

// zoneOf returns the operator's zone that has a name; empty: none has. Without Zones, the name can be in a zone below it.
func (c *Config) zoneOf(name string) (zone string) {
	for _, z := range c.DNS.Zones {
		if zones.IsIn(name, z) && len(z) > len(zone) {
			zone = z
		}
	}
	if len(c.DNS.Zones) > 0 {
		return zone
	}
	has := func(is func(string) bool) bool {
		return slices.ContainsFunc(c.Hosts, is) || slices.ContainsFunc(c.Wildcards, is)
	}
	// Only a host that is a public suffix itself tells the owner of that suffix from those who have a name in it.
	if zone = zones.DomainAtRegistry(name); has(func(host string) bool { return zones.IsIn(host, zone) && registeredDomain(host) == "" }) {
		return zone
	}
	if zone = registeredDomain(name); has(func(host string) bool { return zones.IsIn(host, zone) }) {
		return zone
	}
	return ""
}

// DelegationZone returns the name below which customers let Jetway answer their challenges; empty: it cannot. target is the
// host that they point to.
func (c *Config) DelegationZone(target string) string {
	zone := c.zoneOf(target)
	if len(c.DNS.Zones) > 0 {
		zone = c.DNS.Zones[0]
	}
	if zone == "" || !c.WritesDNS() {
		return ""
	}
	return "_acme-challenge." + zone
}

// IsPerTenant reports whether a host gets a certificate if it names a known tenant.
func (c *Config) IsPerTenant(host string) bool {
	return c.PerTenant && slices.ContainsFunc(c.Wildcards, func(pattern string) bool { return strings.HasSuffix(host, pattern[1:]) })
}

// The types of challenges (RFC 8555, 8; RFC 8737).
const (
	challengeHTTP = "http-01"
	challengeTLS  = "tls-alpn-01"
	challengeDNS  = "dns-01"
)

// challenges returns those that can work for a host, the best one first.
func (c *Config) challenges(p *progress) (list []string) {
	if strings.HasPrefix(p.Host, "*.") {
		return []string{challengeDNS}
	}
	knowsNoZones := len(c.Command) > 0 && len(c.DNS.Zones) == 0 && c.Challenge == challengeDNS // the command refuses those of others
	if c.WritesDNS() && (p.Delegation != "" || knowsNoZones || c.zoneOf(p.Host) != "") {
		list = append(list, challengeDNS)
	}
	if c.HasPort80 {
		list = append(list, challengeHTTP)
	}
	if c.HasPort443 {
		list = append(list, challengeTLS)
	}
	switch others := slices.DeleteFunc(slices.Clone(list), func(kind string) bool { return kind == c.Challenge }); {
	case c.Challenge == challengeDNS && len(others) == len(list), p.Delegation != "" && p.IsElsewhere: // it cannot work
	case c.IsChallengeWritten:
		return append([]string{c.Challenge}, others...)
	case len(others) == len(list): // a device in front can change the port
		return append(list, c.Challenge)
	}
	return list
}

// MissingPort returns the port to which the authority would connect for a configured host, and whether it uses TLS; empty: Jetway
// has what one of the challenges needs.
func (c *Config) MissingPort(host string) (port string, usesTLS bool) {
	switch first := cmp.Or(c.challenges(&progress{Host: host})...); {
	case first == challengeHTTP && !c.HasPort80, first == "":
		return "80", false
	case first == challengeTLS && !c.HasPort443:
		return "443", true
	}
	return "", false
}

// WhyNever returns why the authority cannot issue a certificate for a host pattern;
// empty: it can.
func (c *Config) WhyNever(host string) string {
	isPublic := strings.Contains(host, ".")
	for _, end := range reservedNames() {
		isPublic = isPublic && host != end && !strings.HasSuffix(host, "."+end)
	}
	_, notAddress := netip.ParseAddr(host)
	switch {
	case host == "*":
		return "it is not a name"
	case notAddress == nil:
		return "it is an IP address"
	case strings.HasPrefix(host, "*.") && !c.WritesDNS():
		return "wildcards need the challenge dns-01"
	case strings.HasPrefix(host, "*.") && len(c.DNS.Zones) > 0 && c.zoneOf(host) == "":
		return "it is in none of acme.dns.zones"
	case strings.Contains(host, "_") && c.CAFile == "":
		return "its name has an underscore"
	case !isPublic && c.CAFile == "":
		return "it is not a public name"
	}
	return ""
}

// reservedNames returns domains that no public authority accepts (RFC 2606, RFC 6761,
// RFC 8375).
func reservedNames() []string {
	return []string{"localhost", "local", "localdomain", "internal", "intranet", "lan", "home.arpa", "test", "invalid", "example", "example.com", "example.net", "example.org", "onion"}
}

// wildcardOf returns the wildcard that matches a name.
func wildcardOf(name string) string {
	_, parent, _ := strings.Cut(name, ".")
	return "*." + parent
}

// registeredDomain returns the domain for which an authority counts a host: example.com
// for *.shop.example.com. It is empty for a public suffix, such as *.co.uk, whose hosts count apart.
func registeredDomain(host string) string {
	domain, err := publicsuffix.EffectiveTLDPlusOne(strings.TrimPrefix(host, "*."))
	if err != nil {
		return ""
	}
	return domain
}
