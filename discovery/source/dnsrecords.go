package source

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/announce"
	"jetway/internal/loop"
)

// DNSRecords is the Source of members that DNS lists: in the SRV records of a name, or as
// its addresses.
type DNSRecords struct {
	// the name that Jetway looks up; must be unique. The ID of a target lacks the labels that it shares with this name, so `web1.east.test` and `web1.west.test` can clash
	Name   string          `key:"name,required" is:"DNS name"`
	Member balancer.Member `key:",inline" only:"domain,sub_domain,http,https,capacity,backup,zone"` // what all members have in common
	// for plain HTTP; without http and https, Jetway looks up SRV records, which have the ports. A target gets the address that comes with
	// its record, even if that is only the IPv6 one. One that no longer resolves keeps its last address, unless that was its only one and came with the record. Such members are also gone for a moment if name servers fall silent, and the next one sends no addresses.
	// Search domains do not apply to a target with a dot, nor to another member with that name
	_ struct{} `key:"http,optional"`
	// true: the ports in SRV records are for HTTPS
	TLS bool `key:"tls"`
}

// emptyConfirmDelay is the time until an empty list is confirmed. A DNS server can lose
// all records for a moment, for example while it restarts.
const emptyConfirmDelay = time.Second

// String implements Source.
func (d *DNSRecords) String() string { return balancer.SourceDNS + " " + d.Name }

// Run implements Source. It looks the records up again when they are no longer valid.
func (d *DNSRecords) Run(ctx context.Context, env discovery.Env, publish func(discovery.Found)) error {
	p := poller{source: d, what: "DNS", interval: env.DNS().Interval, log: env.Log}
	last := -1 // members in the last list; -1: there was none
	fullName := ""
	p.run(ctx, publish, func() discovery.Found {
		found, valid := d.find(ctx, env.DNS(), &fullName)
		if found.Err == nil && len(found.Members) == 0 && last != 0 && loop.Pause(ctx, emptyConfirmDelay) {
			found, valid = d.find(ctx, env.DNS(), &fullName)
		}
		if found.Err == nil {
			last = len(found.Members)
		}
		p.interval = min(max(valid, time.Second), env.DNS().Interval)
		return found
	})
	return nil
}

// find returns the members that DNS lists now, and how long this is valid. fullName keeps
// the name, with its search domain, that has the records.
func (d *DNSRecords) find(ctx context.Context, cfg discovery.DNSConfig, fullName *string) (found discovery.Found, valid time.Duration) {
	valid = cfg.Interval
	kinds := []uint16{dns.TypeSRV}
	if d.Member.HTTP != 0 || d.Member.HTTPS != 0 {
		kinds = []uint16{dns.TypeA, dns.TypeAAAA} // IPv6 addresses usually belong to the same machines
	}
	for _, kind := range kinds {
		r, err := queryDNS(ctx, cfg, d.Name, *fullName, kind)
		if err != nil {
			return discovery.Found{Err: err}, valid
		}
		if r == nil {
			continue
		}
		*fullName = r.Question[0].Name
		for _, record := range r.Answer {
			valid = min(valid, time.Duration(record.Header().Ttl)*time.Second)
		}
		if kind == dns.TypeSRV {
			return d.listed(r), valid
		}
		if addrs := discovery.UsableAddresses(discovery.AddressesIn(r.Answer, "")); len(addrs) > 0 {
			return d.addressed(addrs), valid
		}
		return discovery.Found{Err: fmt.Errorf("%s records of %q: DNS returned no usable address", dns.TypeToString[kind], announce.Clip(d.Name))}, valid
	}
	return discovery.Found{}, valid
}

// addressed returns a member for each address of the name.
func (d *DNSRecords) addressed(addrs []netip.Addr) (found discovery.Found) {
	for _, addr := range addrs {
		m := d.Member
		m.Host, m.DNSName = addr.String(), strings.TrimSuffix(d.Name, ".")
		m.ID = m.Address(cmp.Or(m.HTTP, m.HTTPS))
		found.Members = append(found.Members, m)
	}
	return found
}

// listed returns the members in SRV records (RFC 2782). Those with the lowest priority
// serve, and the others are backup members.
func (d *DNSRecords) listed(r *dns.Msg) (found discovery.Found) {
	var records []*dns.SRV
	seen := map[string]bool{}
	for _, record := range r.Answer {
		if s, ok := record.(*dns.SRV); ok && s.Target != "." { // ".": there is no such service
			if key := fmt.Sprint(strings.ToLower(s.Target), s.Priority, s.Weight, s.Port); !seen[key] {
				seen[key], records = true, append(records, s)
			}
		}
	}
	slices.SortStableFunc(records, func(a, b *dns.SRV) int { return cmp.Compare(a.Priority, b.Priority) })
	heaviest := map[bool]int{} // by whether they are backup members, whose weights must not round those of the others away
	for _, s := range records {
		isBackup := s.Priority > records[0].Priority
		heaviest[isBackup] = max(heaviest[isBackup], int(s.Weight))
	}
	addresses := map[string][]netip.Addr{} // by target; a long list can have the same one again and again
	for _, s := range records {
		if _, known := addresses[s.Target]; !known {
			addresses[s.Target] = discovery.UsableAddresses(discovery.AddressesIn(r.Extra, s.Target))
		}
		m, err := d.memberOf(s, addresses[s.Target])
		if err != nil {
			found.Rejected = append(found.Rejected, discovery.Rejection{Node: discovery.Node{Name: announce.Clip(d.Name), Address: announce.Clip(s.Target)}, Reason: err.Error()})
			continue
		}
		isBackup := s.Priority > records[0].Priority
		m.Backup = m.Backup || isBackup
		m.Weight = max(int(s.Weight)*balancer.MaxWeight/max(heaviest[isBackup], balancer.MaxWeight), 1)
		found.Members = append(found.Members, m)
	}
	return found
}

// memberOf returns the member in a SRV record. Usually the response also has its address;
// otherwise Jetway looks up its name, like that of a static member.
func (d *DNSRecords) memberOf(s *dns.SRV, addrs []netip.Addr) (m balancer.Member, err error) {
	m = d.Member
	m.Host = strings.ToLower(strings.TrimSuffix(s.Target, "."))
	m.ID = fmt.Sprintf("%s:%d", withoutCommonSuffix(m.Host, d.Name), s.Port)
	if s.Port == 0 || !announce.IsDomain(m.Host) || !announce.IsID(m.ID) {
		return m, fmt.Errorf("cannot use SRV record with port %d: expected a host name and a port", s.Port)
	}
	if d.TLS {
		m.HTTPS = s.Port
	} else {
		m.HTTP = s.Port
	}
	if len(addrs) == 1 {
		m.Host, m.DNSName = addrs[0].String(), m.Host
	}
	return m, nil
}

// withoutCommonSuffix removes the labels at the end of host that name has too. So the
// members in "_http._tcp.web.default.svc.cluster.local" have IDs such as "web-0:8080".
func withoutCommonSuffix(host, name string) string {
	labels, others := strings.Split(host, "."), strings.Split(strings.TrimSuffix(name, "."), ".")
	n := 0
	for n < len(labels)-1 && n < len(others) && strings.EqualFold(labels[len(labels)-1-n], others[len(others)-1-n]) {
		n++
	}
	return strings.Join(labels[:len(labels)-n], ".")
}
