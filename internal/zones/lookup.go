// Package zones reads and changes public DNS zones. It asks the servers of a zone themselves, because a resolver remembers
// old records, and also that a name does not exist. Names are in lower case, and have no dot at the end.
package zones

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/net/publicsuffix"
)

const (
	queryTimeout = 2 * time.Second
	serversMax   = 4 // of one zone that are asked
	silencesMax  = 3 // of such servers, after which only the resolvers are asked: a firewall may allow no others
	aliasesMax   = 8
	queriesMax   = 200 // of one Lookup, because strangers write the zones
	// replySizeMax limits a response by TCP. The library unpacks each name in it, which can take 500 times its size.
	replySizeMax = 4 << 10
)

// Lookup is a series of questions. It remembers the servers of zones, so it must not live long. Only one goroutine can use it.
type Lookup struct {
	Resolvers []string // as IP:port; empty: those of the system
	// MayAsk says whether it may send to a server that a zone names; nil: to all. Otherwise the resolvers answer.
	MayAsk func(netip.Addr) bool

	zones             map[string]*zone // by each name in them that was asked for
	queries, silences int
	patience          time.Duration // with the servers of zones; 0: queryTimeout
}

type zone struct {
	name    string // empty: it was not found
	servers []string
}

// Addresses returns the names to which CNAME records lead from a name, and the addresses of the last one.
func (l *Lookup) Addresses(ctx context.Context, name string) (aliases []string, addresses []netip.Addr, err error) {
	aliases, records, err := l.follow(ctx, name, dns.TypeA)
	if err != nil {
		return aliases, nil, err
	}
	if len(aliases) > 0 {
		name = aliases[len(aliases)-1]
	}
	more, err := l.ask(ctx, name, dns.TypeAAAA)
	return aliases, addressesIn(append(records, more...)), err
}

// OfWildcard returns the addresses of a name if it has them only from a wildcard. A new record below it then takes them
// away (RFC 4592, 2.2.2).
func (l *Lookup) OfWildcard(ctx context.Context, name string) []netip.Addr {
	_, addresses, _ := l.Addresses(ctx, "_jetway-unused.*."+name) // neither "*.name" nor one above a name that exists can match this
	return addresses
}

func addressesIn(records []dns.RR) (list []netip.Addr) {
	for _, r := range records {
		var a netip.Addr
		switch r := r.(type) {
		case *dns.A:
			a, _ = netip.AddrFromSlice(r.A.To4())
		case *dns.AAAA:
			a, _ = netip.AddrFromSlice(r.AAAA)
		}
		if a.IsValid() {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return slices.Compact(list)
}

// Alias returns the target of the CNAME record of a name; empty: it has none.
func (l *Lookup) Alias(ctx context.Context, name string) (string, error) {
	records, err := l.ask(ctx, name, dns.TypeCNAME)
	return aliasIn(records), err
}

// Delegation returns the name to which CNAME records lead from a name, as far as they can be read. That of a wildcard does
// not count, because a new record of the name hides it.
func (l *Lookup) Delegation(ctx context.Context, name string) string {
	for range aliasesMax {
		alias, err := l.Alias(ctx, name)
		if err != nil || alias == "" {
			break
		}
		_, parent, _ := strings.Cut(name, ".")
		if ofAll, err := l.Alias(ctx, "_jetway-unused."+parent); err != nil || ofAll == alias {
			break
		}
		name = alias
	}
	return name
}

func aliasIn(records []dns.RR) string {
	for _, r := range records {
		if c, is := r.(*dns.CNAME); is {
			return plain(c.Target)
		}
	}
	return ""
}

// Texts returns the TXT records of a name.
func (l *Lookup) Texts(ctx context.Context, name string) ([]string, error) {
	_, records, err := l.follow(ctx, name, dns.TypeTXT)
	return textsIn(records), err
}

func textsIn(records []dns.RR) (texts []string) {
	for _, r := range records {
		if t, is := r.(*dns.TXT); is {
			texts = append(texts, strings.Join(t.Txt, ""))
		}
	}
	return texts
}

// Forbidder returns the name whose CAA records forbid a certificate for a host to an authority with these identities
// (RFC 8659); empty: none does.
func (l *Lookup) Forbidder(ctx context.Context, host string, identities []string) (string, error) {
	for name := host; strings.Contains(name, "."); _, name, _ = strings.Cut(name, ".") {
		_, records, err := l.follow(ctx, name, dns.TypeCAA)
		if err != nil {
			return "", err
		}
		if len(records) == 0 {
			continue
		}
		isRestricted, isAllowed := false, false
		for _, r := range records {
			caa, is := r.(*dns.CAA)
			if !is {
				continue
			}
			switch issuer, _, _ := strings.Cut(caa.Value, ";"); strings.ToLower(caa.Tag) {
			case "issue":
				isRestricted = true
				isAllowed = isAllowed || slices.ContainsFunc(identities, func(id string) bool { return strings.EqualFold(id, strings.TrimSpace(issuer)) })
			case "issuewild", "iodef", "issuemail", "issuevmc", "contactemail", "contactphone":
			default:
				if caa.Flag&128 != 0 { // critical
					return name, nil
				}
			}
		}
		if isRestricted && !isAllowed {
			return name, nil
		}
		break
	}
	return "", nil
}

// Zone returns the zone that has a name; empty: it was not found.
func (l *Lookup) Zone(ctx context.Context, name string) string { return l.zoneOf(ctx, name).name }

// PublicZone is like Zone, but passes over the zones below top that only the resolvers know, such as that of an office.
func (l *Lookup) PublicZone(ctx context.Context, name, top string) string {
	z := l.zoneOf(ctx, name)
	for z.name != top && IsIn(z.name, top) {
		_, parent, _ := strings.Cut(z.name, ".")
		above := l.zoneOf(ctx, parent)
		if !l.deniesZone(ctx, above.servers, z.name) {
			break
		}
		z = above
	}
	return z.name
}

// deniesZone reports whether the first of these servers that answers knows that no zone begins at a name.
func (l *Lookup) deniesZone(ctx context.Context, servers []string, name string) bool {
	for _, server := range servers {
		if reply, err := l.exchange(ctx, server, name, dns.TypeNS, false); err == nil {
			isNS := func(r dns.RR) bool { return r.Header().Rrtype == dns.TypeNS && plain(r.Header().Name) == name }
			return reply.Authoritative && !slices.ContainsFunc(slices.Concat(reply.Answer, reply.Ns), isNS)
		}
	}
	return false
}

// CountText asks each server of the zone that has the name inZone for a TXT record, and counts those that answer.
func (l *Lookup) CountText(ctx context.Context, inZone, name, text string) (have, lack int) {
	for _, server := range l.zoneOf(ctx, inZone).servers {
		switch reply, err := l.exchange(ctx, server, name, dns.TypeTXT, false); {
		case err != nil || !reply.Authoritative:
		case slices.Contains(textsIn(reply.Answer), text):
			have++
		default:
			lack++
		}
	}
	return have, lack
}

// follow is ask through CNAME records.
func (l *Lookup) follow(ctx context.Context, name string, kind uint16) (aliases []string, records []dns.RR, err error) {
	for len(aliases) <= aliasesMax {
		if records, err = l.ask(ctx, name, kind); err != nil {
			return aliases, nil, err
		}
		if name = aliasIn(records); name == "" {
			return aliases, records, nil
		}
		aliases = append(aliases, name)
	}
	return aliases, nil, errors.New("its CNAME records lead in a circle")
}

// ask returns the records of a name that have this type, or its CNAME record. A name that does not exist has none.
func (l *Lookup) ask(ctx context.Context, name string, kind uint16) ([]dns.RR, error) {
	for z := l.zoneOf(ctx, name); len(z.servers) > 0 && l.silences < silencesMax; z.servers = z.servers[1:] {
		reply, err := l.exchange(ctx, z.servers[0], name, kind, false)
		if err == nil && reply.Authoritative {
			return recordsOf(reply, name, kind), nil
		} else if err == nil {
			break // it refers to other servers
		} else if failure, is := errors.AsType[net.Error](err); is && failure.Timeout() {
			l.silences++
		}
	}
	reply, err := l.resolve(ctx, name, kind)
	if err != nil {
		return nil, err
	}
	return recordsOf(reply, name, kind), nil
}

func recordsOf(reply *dns.Msg, name string, kind uint16) []dns.RR {
	return slices.DeleteFunc(reply.Answer, func(r dns.RR) bool {
		h := r.Header()
		return plain(h.Name) != name || h.Rrtype != kind && h.Rrtype != dns.TypeCNAME
	})
}

// zoneOf finds the nearest zone above a name, but no top-level domain.
func (l *Lookup) zoneOf(ctx context.Context, name string) *zone {
	if z := l.zones[name]; z != nil {
		return z
	}
	if !strings.Contains(name, ".") {
		return &zone{}
	}
	z := &zone{}
	reply, err := l.resolve(ctx, name, dns.TypeNS)
	if err == nil {
		for _, r := range recordsOf(reply, name, dns.TypeNS) {
			if ns, is := r.(*dns.NS); is && len(z.servers) < serversMax {
				z.name, z.servers = name, append(z.servers, l.serverAt(ctx, plain(ns.Ns))...)
			}
		}
	}
	if _, isSilent := errors.AsType[net.Error](err); z.name == "" && !isSilent {
		_, parent, _ := strings.Cut(name, ".")
		z = l.zoneOf(ctx, parent)
	}
	if l.zones == nil {
		l.zones = map[string]*zone{}
	}
	l.zones[name] = z
	return z
}

// serverAt returns one address of a name server, or none.
func (l *Lookup) serverAt(ctx context.Context, name string) []string {
	for _, kind := range []uint16{dns.TypeA, dns.TypeAAAA} {
		reply, err := l.resolve(ctx, name, kind)
		if err != nil {
			return nil
		}
		for _, a := range addressesIn(reply.Answer) {
			if l.MayAsk == nil || l.MayAsk(a) {
				return []string{netip.AddrPortFrom(a, 53).String()}
			}
		}
	}
	return nil
}

// resolve asks one resolver after the other.
func (l *Lookup) resolve(ctx context.Context, name string, kind uint16) (reply *dns.Msg, err error) {
	if len(l.Resolvers) == 0 {
		system, err := dns.ClientConfigFromFile("/etc/resolv.conf")
		if err != nil || len(system.Servers) == 0 {
			return nil, errors.New("this machine names no DNS server")
		}
		for _, server := range system.Servers {
			l.Resolvers = append(l.Resolvers, net.JoinHostPort(server, system.Port))
		}
	}
	for range l.Resolvers {
		if reply, err = l.exchange(ctx, l.Resolvers[0], name, kind, true); err == nil {
			break
		}
		l.Resolvers = slices.Concat(l.Resolvers[1:], l.Resolvers[:1])
	}
	return reply, err
}

func (l *Lookup) exchange(ctx context.Context, server, name string, kind uint16, recurse bool) (*dns.Msg, error) {
	if l.queries++; l.queries > queriesMax {
		return nil, errors.New("it needs too many questions")
	}
	query := new(dns.Msg).SetQuestion(name+".", kind).SetEdns0(1232, false)
	query.RecursionDesired = recurse
	timeout := queryTimeout
	if !recurse && l.patience != 0 {
		timeout = l.patience
	}
	reply, _, err := (&dns.Client{Timeout: timeout}).ExchangeContext(ctx, query, server)
	if err == nil && reply.Truncated {
		reply, err = exchangeByTCP(ctx, query, server)
	}
	if err == nil && reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError {
		err = fmt.Errorf("the DNS server answers %s", dns.RcodeToString[reply.Rcode])
	}
	return reply, err
}

func exchangeByTCP(ctx context.Context, query *dns.Msg, server string) (*dns.Msg, error) {
	client := dns.Client{Net: "tcp", Timeout: queryTimeout}
	conn, err := client.DialContext(ctx, server)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	const lengthBytes = 2
	limited := &limitedConn{conn.Conn, io.LimitedReader{R: conn.Conn, N: lengthBytes + replySizeMax}}
	conn.Conn = limited
	reply, _, err := client.ExchangeWithConnContext(ctx, query, conn)
	if err != nil && limited.rest.N == 0 {
		err = fmt.Errorf("the response of the DNS server has more than %d bytes", replySizeMax)
	}
	return reply, err
}

type limitedConn struct {
	net.Conn
	rest io.LimitedReader
}

func (c *limitedConn) Read(b []byte) (int, error) { return c.rest.Read(b) }

func plain(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// IsIn reports whether a name is a zone, or lies below it.
func IsIn(name, zone string) bool {
	rest, found := strings.CutSuffix(name, zone)
	return found && (rest == "" || strings.HasSuffix(rest, "."))
}

// DomainAtRegistry returns the domain that the owner of a name has registered; empty: none, and no host is in that. The list of
// public suffixes also has the domains of operators who give names to their tenants, and these are no registries.
func DomainAtRegistry(name string) string {
	for {
		suffix, isRegistry := publicsuffix.PublicSuffix(name)
		_, parent, hasParent := strings.Cut(suffix, ".")
		if isRegistry || !hasParent {
			domain, _ := publicsuffix.EffectiveTLDPlusOne(name)
			return domain
		}
		if above, isRegistry := publicsuffix.PublicSuffix(parent); above == parent && (isRegistry || !strings.Contains(parent, ".")) {
			return suffix
		}
		name = parent
	}
}
