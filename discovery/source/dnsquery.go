package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"jetway/discovery"
	"jetway/discovery/announce"
)

// dnsSizeMax is the size of UDP responses that pass every network.
const dnsSizeMax = 1232

// queryDNS returns the response with the records of a name. It returns nil if the name
// does not exist, or has no records of this type. last is the full name that had the records
// before; empty: none.
//
// It exists because the resolver of the Go library does not say how long records are
// valid.
func queryDNS(ctx context.Context, cfg discovery.DNSConfig, name, last string, kind uint16) (response *dns.Msg, err error) {
	names := []string{dns.Fqdn(name)}
	if len(cfg.Servers) == 0 {
		system, err := dns.ClientConfigFromFile(discovery.ResolvConf)
		if err != nil {
			return nil, fmt.Errorf("cannot find the DNS servers of the system: %w", err)
		}
		for _, s := range system.Servers {
			cfg.Servers = append(cfg.Servers, net.JoinHostPort(s, system.Port))
		}
		names = searchList(system, name)
	}
	if response, err = queryNames(ctx, cfg, names, last, kind); err != nil {
		err = fmt.Errorf("cannot look up %s records of %q: %w", dns.TypeToString[kind], announce.Clip(name), err)
	}
	return response, err
}

// searchList returns the full names that a name can stand for. The library makes invalid ones of "search .", which
// systemd-resolved writes, and of domains that are too long for the name.
func searchList(system *dns.ClientConfig, name string) []string {
	for i, domain := range system.Search {
		system.Search[i] = strings.TrimPrefix(domain, ".")
	}
	return slices.DeleteFunc(slices.Compact(system.NameList(name)), func(full string) bool {
		_, isValid := dns.IsDomainName(full)
		return !isValid
	})
}

// queryNames returns the response for the first name of a search list that has records. A search
// domain may fail although the name itself exists. But if the name that had the records fails, the
// next one would have other members. If it has none any more, the failures of the others do not count.
func queryNames(ctx context.Context, cfg discovery.DNSConfig, names []string, last string, kind uint16) (_ *dns.Msg, failed error) {
	isEmpty := false
	for _, name := range names {
		response, err := queryServers(ctx, cfg, new(dns.Msg).SetQuestion(name, kind).SetEdns0(dnsSizeMax, false))
		if err == nil && hasRecord(response.Answer, kind) {
			return response, nil
		}
		if failed = cmp.Or(failed, err); err != nil && strings.EqualFold(name, last) {
			break
		}
		isEmpty = isEmpty || strings.EqualFold(name, last)
	}
	if isEmpty {
		return nil, nil
	}
	return nil, failed
}

func hasRecord(records []dns.RR, kind uint16) bool {
	return slices.ContainsFunc(records, func(r dns.RR) bool { return r.Header().Rrtype == kind })
}

// queryServers asks one server after the other until one responds. It returns the last
// error.
//
// It uses TCP, because a response by UDP can lack records. Consul does not even say so. UDP
// is for networks that block TCP to DNS servers.
func queryServers(ctx context.Context, cfg discovery.DNSConfig, query *dns.Msg) (response *dns.Msg, err error) {
	err = errors.New("the system has no DNS server")
	for _, server := range cfg.Servers[:min(len(cfg.Servers), discovery.DNSServersMax)] {
		if response, err = queryServer(ctx, cfg, "tcp", server, query); err == nil {
			return response, nil
		}
		if response, err = queryServer(ctx, cfg, "udp", server, query); err != nil {
			err = fmt.Errorf("%s: %w", server, err)
			continue
		}
		if cfg.Timeout /= 8; len(response.Answer) > 0 { // the server can have just come back
			if whole, err := queryServer(ctx, cfg, "tcp", server, query); err == nil {
				return whole, nil
			}
		}
		return response, nil
	}
	return nil, err
}

// queryServer returns the response of one server.
func queryServer(ctx context.Context, cfg discovery.DNSConfig, network, server string, query *dns.Msg) (*dns.Msg, error) {
	client := dns.Client{Net: network, Timeout: cfg.Timeout}
	conn, err := client.DialContext(ctx, server)
	if err != nil {
		return nil, shortNetError(err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })() // the library would wait for the timeout
	r, _, err := client.ExchangeWithConnContext(ctx, query, conn)
	switch {
	case err != nil:
		return nil, shortNetError(err)
	case !r.Response || len(r.Question) != 1 || r.Question[0].Qtype != query.Question[0].Qtype || !strings.EqualFold(r.Question[0].Name, query.Question[0].Name):
		return nil, errors.New("its response belongs to another question")
	case r.Truncated && (network == "udp" || len(r.Answer) == 0): // by TCP, there is no more to get; Consul also says so if it has cut only extras
		return nil, fmt.Errorf("its response by %s is incomplete", strings.ToUpper(network))
	case r.Rcode != dns.RcodeSuccess && r.Rcode != dns.RcodeNameError:
		return nil, fmt.Errorf("it responded %s", dns.RcodeToString[r.Rcode])
	}
	return r, checkAnswered(r)
}

// checkAnswered returns an error if a response has no records, and does not say that there are
// none either (RFC 2308, 2.2).
func checkAnswered(r *dns.Msg) error {
	switch {
	case r.Rcode == dns.RcodeNameError, hasRecord(r.Answer, r.Question[0].Qtype), hasRecord(r.Ns, dns.TypeSOA):
	case hasRecord(r.Answer, dns.TypeCNAME) && !r.RecursionAvailable:
		return errors.New("it does not follow the alias (CNAME); expected a server with recursion")
	case !r.Authoritative && (!r.RecursionAvailable || hasRecord(r.Ns, dns.TypeNS)):
		return errors.New("it is not responsible for the name; expected one that is, or a server with recursion")
	}
	return nil
}

// shortNetError removes the changing parts of a network error, such as the local port,
// so that the same problem always has the same text.
func shortNetError(err error) error {
	var op *net.OpError
	switch {
	case !errors.As(err, &op):
		return err
	case op.Timeout():
		return errors.New("no response in time")
	}
	return op.Err
}
