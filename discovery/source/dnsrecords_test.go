package source

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/announce"
)

// listenDNS returns sockets for a DNS server that have the same port.
func listenDNS(t *testing.T) (packets net.PacketConn, connections net.Listener) {
	t.Helper()
	for connections == nil { // until a port is free for both
		var err error
		if packets, err = net.ListenPacket("udp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		if connections, err = net.Listen("tcp", packets.LocalAddr().String()); err != nil {
			packets.Close()
		}
	}
	t.Cleanup(func() { packets.Close(); connections.Close() })
	return packets, connections
}

// startDNS starts a DNS server that responds as respond says, by UDP and by TCP. It
// returns its address.
func startDNS(t *testing.T, respond func(query, r *dns.Msg, tcp bool)) string {
	t.Helper()
	packets, connections := listenDNS(t)
	for _, s := range []*dns.Server{{PacketConn: packets}, {Listener: connections}} {
		s.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
			r := new(dns.Msg).SetReply(query)
			r.RecursionAvailable = true
			respond(query, r, s.Listener != nil)
			w.WriteMsg(r)
		})
		go s.ActivateAndServe()
	}
	return packets.LocalAddr().String()
}

func records(t *testing.T, text string) (list []dns.RR) {
	t.Helper()
	for line := range strings.Lines(strings.TrimSpace(text)) {
		r, err := dns.NewRR(strings.TrimSpace(line))
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, r)
	}
	return list
}

// describe returns what a source has found, in short.
func describe(found discovery.Found, valid time.Duration) string {
	if found.Err != nil {
		return found.Err.Error()
	}
	var b strings.Builder
	for _, m := range found.Members {
		fmt.Fprintf(&b, "%s=%s/%s:%d+%d*%d", m.ID, m.Host, m.DNSName, m.HTTP, m.HTTPS, m.Weight)
		if m.Backup {
			b.WriteString(" backup")
		}
		b.WriteString("; ")
	}
	for _, r := range found.Rejected {
		fmt.Fprintf(&b, "rejected %s: %s; ", r.Address, r.Reason)
	}
	return fmt.Sprint(b.String(), valid)
}

func TestDNSRecords(t *testing.T) {
	const srv = "_http._tcp.web.ns.svc.cluster.local"
	f := func(name string, port uint16, answer, extra, want string) {
		t.Helper()
		cfg := discovery.DNSConfig{Interval: 10 * time.Second, Timeout: 10 * time.Second, Servers: []string{startDNS(t, func(query, r *dns.Msg, _ bool) {
			for _, record := range records(t, answer) {
				if record.Header().Rrtype == query.Question[0].Qtype || record.Header().Rrtype == dns.TypeCNAME {
					r.Answer = append(r.Answer, record)
				}
			}
			r.Extra = records(t, extra)
		})}}
		s := &DNSRecords{Name: name, Member: balancer.Member{Domain: "d", HTTP: port, Weight: 1}}
		if got := describe(s.find(t.Context(), cfg, new(string))); got != want {
			t.Errorf("%s\n got %s\nwant %s", answer, got, want)
		}
	}
	// Kubernetes: the addresses are in the same response.
	f(srv, 0, srv+". 5 SRV 0 50 80 web-0.web.ns.svc.cluster.local.\n"+srv+". 5 SRV 0 50 80 WEB-1.web.ns.svc.cluster.local.",
		"web-0.web.ns.svc.cluster.local. 5 A 10.0.0.1\nweb-1.web.ns.svc.cluster.local. 5 A 10.0.0.2\nweb-1.web.ns.svc.cluster.local. 5 AAAA fd00::1",
		"web-0:80=10.0.0.1/web-0.web.ns.svc.cluster.local:80+0*50; web-1:80=10.0.0.2/web-1.web.ns.svc.cluster.local:80+0*50; 5s")
	// Priorities and large weights, without addresses.
	f("shop.test", 0, "shop.test. 60 SRV 20 0 81 b.test.\nshop.test. 3 SRV 10 60000 80 a.test.\nshop.test. 60 SRV 10 30000 80 c.example.",
		"", "a:80=a.test/:80+0*1000; c.example:80=c.example/:80+0*500; b:81=b.test/:81+0*1 backup; 3s")
	f("shop.test", 0, "shop.test. 60 SRV 1 3 80 a.test.\nshop.test. 60 SRV 1 1 80 b.test.\nshop.test. 60 SRV 2 65535 80 c.test.",
		"", "a:80=a.test/:80+0*3; b:80=b.test/:80+0*1; c:80=c.test/:80+0*1000 backup; 10s")
	f("shop.test", 0, "shop.test. 60 SRV 0 0 80 a.test.\nshop.test. 60 SRV 0 0 80 A.test.", "", "a:80=a.test/:80+0*1; 10s")
	f("shop.test", 0, "shop.test. 60 SRV 0 0 0 .", "", "10s")
	f("shop.test", 0, "", "", "10s")
	f("shop.test", 0, `shop.test. 0 SRV 0 0 80 a\032b.test.`, "", `rejected a\ b.test.: cannot use SRV record with port 80: expected a host name and a port; 0s`)
	// Addresses.
	f("shop.test.", 8080, "shop.test. 60 CNAME a.test.\na.test. 4 A 10.0.0.2\na.test. 60 A 10.0.0.1\na.test. 60 AAAA fd00::1", "",
		"10.0.0.1:8080=10.0.0.1/shop.test:8080+0*1; 10.0.0.2:8080=10.0.0.2/shop.test:8080+0*1; 4s")
	f("shop.test", 8080, "shop.test. 60 AAAA fd00::1", "", "[fd00::1]:8080=fd00::1/shop.test:8080+0*1; 10s")
	f("shop.test", 8080, "shop.test. 60 CNAME a.test.\na.test. 60 AAAA fd00::1", "", "[fd00::1]:8080=fd00::1/shop.test:8080+0*1; 10s")
	f("shop.test", 8080, "shop.test. 60 CNAME a.test.", "", "10s")
	f("shop.test", 8080, "shop.test. 60 A 169.254.169.254", "", `A records of "shop.test": DNS returned no usable address`) // credentials of the machine
	f("shop.test", 8080, "shop.test. 60 A 0.0.0.0", "", `A records of "shop.test": DNS returned no usable address`)
}

// TestDNSFailures: only a response that belongs to the question counts, and one that does
// not exist is different from one that fails.
func TestDNSFailures(t *testing.T) {
	f := func(want string, respond func(query, r *dns.Msg, tcp bool)) {
		t.Helper()
		good := func(_, r *dns.Msg, _ bool) { r.Answer = records(t, "shop.test. 5 A 10.0.0.1") }
		first := startDNS(t, respond)
		s := &DNSRecords{Name: "shop.test", Member: balancer.Member{Domain: "d", HTTP: 80}}
		cfg := discovery.DNSConfig{Interval: 10 * time.Second, Timeout: 10 * time.Second, Servers: []string{first}}
		if got := strings.ReplaceAll(describe(s.find(t.Context(), cfg, new(string))), first, "SERVER"); got != want {
			t.Errorf("got %s\nwant %s", got, want)
		}
		if !strings.HasPrefix(want, "cannot") {
			return
		}
		cfg.Servers = append(cfg.Servers, startDNS(t, good))
		if found, _ := s.find(t.Context(), cfg, new(string)); len(found.Members) != 1 {
			t.Errorf("%s: the second server is not used: %v", want, found)
		}
	}
	failure := func(why string) string { return `cannot look up A records of "shop.test": SERVER: ` + why }
	f("10s", func(_, r *dns.Msg, _ bool) { r.Rcode = dns.RcodeNameError })
	const soa, ns, alias = "test. SOA a. b. 1 1 1 1 1", "shop.test. NS other.test.", "shop.test. CNAME web.example."
	without := func(authoritative, recursive bool, answer, authority string) func(_, r *dns.Msg, _ bool) {
		return func(_, r *dns.Msg, _ bool) {
			r.Authoritative, r.RecursionAvailable, r.Answer, r.Ns = authoritative, recursive, records(t, answer), records(t, authority)
		}
	}
	referral := failure("it is not responsible for the name; expected one that is, or a server with recursion")
	f(referral, without(false, false, "", ns))
	f(referral, without(false, true, "", ns))
	f(referral, without(false, false, "", ""))
	f(failure("it does not follow the alias (CNAME); expected a server with recursion"), without(true, false, alias, ns))
	f("10s", without(true, false, "", ""))
	f("10s", without(true, false, alias, soa))
	f("10s", without(false, true, "", soa+"\n"+ns))
	f(failure("it responded SERVFAIL"), func(_, r *dns.Msg, _ bool) { r.Rcode = dns.RcodeServerFailure })
	f(failure("it responded REFUSED"), func(_, r *dns.Msg, _ bool) { r.Rcode = dns.RcodeRefused })
	f(failure("its response belongs to another question"), func(_, r *dns.Msg, _ bool) { r.Question[0].Name = "other.test." })
	f(failure("its response belongs to another question"), func(_, r *dns.Msg, _ bool) { r.Response = false })
	f("10.0.0.1:80=10.0.0.1/shop.test:80+0*0; 5s", func(_, r *dns.Msg, _ bool) { r.Truncated, r.Answer = true, records(t, "shop.test. 5 A 10.0.0.1") })
	f(failure("its response by UDP is incomplete"), func(_, r *dns.Msg, _ bool) { r.Truncated = true })
	f("10.0.0.1:80=10.0.0.1/shop.test:80+0*0; 10.0.0.2:80=10.0.0.2/shop.test:80+0*0; 5s", func(_, r *dns.Msg, tcp bool) {
		r.Answer = records(t, "shop.test. 5 A 10.0.0.1")
		if tcp { // Consul does not say that a response by UDP lacks records
			r.Answer = records(t, "shop.test. 5 A 10.0.0.1\nshop.test. 5 A 10.0.0.2")
		}
	})
}

// TestSearchList: if the name that had the records fails, the next one does not replace it.
func TestSearchList(t *testing.T) {
	cfg := discovery.DNSConfig{Timeout: time.Minute, Servers: []string{startDNS(t, func(query, r *dns.Msg, _ bool) {
		if r.Answer = records(t, "shop.b. A 10.0.0.1"); query.Question[0].Name == "shop.a." {
			r.Answer, r.Rcode = nil, dns.RcodeServerFailure
		}
	})}}
	for last, fails := range map[string]bool{"": false, "shop.b.": false, "shop.a.": true} {
		if r, err := queryNames(t.Context(), cfg, []string{"shop.a.", "shop.b."}, last, dns.TypeA); (err != nil) != fails || (r == nil) != fails {
			t.Errorf("after %q: %v, %v", last, r, err)
		}
	}
}

// TestRootInSearchList: each name of the search list can be sent.
func TestRootInSearchList(t *testing.T) {
	f := func(line, name, want string) {
		t.Helper()
		system, _ := dns.ClientConfigFromReader(strings.NewReader(line))
		if got := strings.Join(searchList(system, name), " "); got != want {
			t.Errorf("%q with %q: %q, want %q", name, line, got, want)
		}
	}
	f("search .", "shop", "shop.")
	f("domain .", "shop.test", "shop.test.")
	f("search a. .b .", "shop", "shop.a. shop.b. shop.")
	f("search "+strings.Repeat("long.", 50), "shop.test", "shop.test.")
}

// TestFailingSearchDomain: if the name that had the records has none, the failure of another name keeps no members.
func TestFailingSearchDomain(t *testing.T) {
	cfg := discovery.DNSConfig{Timeout: time.Minute, Servers: []string{startDNS(t, func(query, r *dns.Msg, _ bool) {
		if r.Rcode = dns.RcodeNameError; query.Question[0].Name == "shop.a." {
			r.Rcode = dns.RcodeRefused
		}
	})}}
	for _, names := range [][]string{{"shop.a.", "shop.b."}, {"shop.b.", "shop.a."}} {
		for last, fails := range map[string]bool{"": true, "shop.a.": true, "shop.b.": false} {
			if r, err := queryNames(t.Context(), cfg, names, last, dns.TypeA); (err != nil) != fails || r != nil {
				t.Errorf("%v after %q: %v, %v", names, last, r, err)
			}
		}
	}
}

// TestSilentDNS: a server that never responds costs no more than the timeout, and does not
// delay the end of Jetway.
func TestSilentDNS(t *testing.T) {
	packets, connections := listenDNS(t)
	s := &DNSRecords{Name: "shop.test"}
	cfg := discovery.DNSConfig{Timeout: 10 * time.Millisecond, Servers: []string{packets.LocalAddr().String()}}
	if found, _ := s.find(t.Context(), cfg, new(string)); found.Err == nil || !strings.HasSuffix(found.Err.Error(), "no response in time") {
		t.Errorf("the error is %v", found.Err)
	}
	cfg.Timeout = time.Hour
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		for { // a connection of before may still be there
			if _, err := connections.Accept(); err != nil {
				return
			}
			time.AfterFunc(10*time.Millisecond, stop)
		}
	}()
	s.find(ctx, cfg, new(string))
}

func FuzzDNSRecords(f *testing.F) {
	r := new(dns.Msg).SetQuestion("shop.test.", dns.TypeSRV)
	r.Answer = []dns.RR{&dns.SRV{Hdr: dns.RR_Header{Name: "shop.test.", Rrtype: dns.TypeSRV, Class: dns.ClassINET}, Weight: 5, Port: 80, Target: "a.test."}}
	r.Extra = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: "a.test.", Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.IPv4(10, 0, 0, 1)}}
	packet, err := r.Pack()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(packet)
	f.Fuzz(func(t *testing.T, packet []byte) {
		var r dns.Msg
		if r.Unpack(packet) != nil {
			return
		}
		s := &DNSRecords{Name: "_http._tcp.shop.test", Member: balancer.Member{Domain: "d", Weight: 1}}
		for _, m := range s.listed(&r).Members {
			if !announce.IsID(m.ID) || m.Host == "" || m.HTTP == 0 || m.Weight < 1 || m.Weight > balancer.MaxWeight {
				t.Fatalf("accepted %+v", m)
			}
		}
	})
}

// TestServerThatComesBackIsAskedByTCP: by UDP, Consul sends a part of the records, and does not say so.
func TestServerThatComesBackIsAskedByTCP(t *testing.T) {
	var queries atomic.Int32
	all := records(t, "a.test. 1 A 10.0.0.1\na.test. 1 A 10.0.0.2")
	server := startDNS(t, func(_, r *dns.Msg, tcp bool) {
		if r.Answer = all; queries.Add(1) == 1 {
			r.Rcode = dns.RcodeServerFailure
		} else if !tcp {
			r.Answer = all[:1]
		}
	})
	r, err := queryDNS(t.Context(), discovery.DNSConfig{Servers: []string{server}, Timeout: time.Minute}, "a.test", "", dns.TypeA)
	if err != nil || len(r.Answer) != len(all) {
		t.Errorf("got %v, %v", r, err)
	}
}
