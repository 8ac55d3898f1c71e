package zones

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// TestFirewall: if only the resolver answers, a lookup soon stops waiting for the servers of zones, and has the right result.
func TestFirewall(t *testing.T) {
	listen := func() net.PacketConn {
		c, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	resolver, silent := listen(), listen().LocalAddr().String()
	records := map[string]string{"shop.acme.test.": "CNAME acme.app.test.", "acme.app.test.": "CNAME lb.cloud.test.", "lb.cloud.test.": "A 192.0.2.1"}
	go dns.ActivateAndServe(nil, resolver, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		r, _ := dns.NewRR(query.Question[0].Name + " " + records[query.Question[0].Name])
		reply := new(dns.Msg).SetReply(query)
		reply.Answer = []dns.RR{r}
		w.WriteMsg(reply)
	}))
	l := Lookup{Resolvers: []string{resolver.LocalAddr().String()}, zones: map[string]*zone{}, patience: 10 * time.Millisecond}
	for name := range records {
		l.zones[plain(name)] = &zone{plain(name), []string{silent, silent, silent, silent}}
	}
	aliases, addresses, err := l.Addresses(t.Context(), "shop.acme.test")
	if got := fmt.Sprint(aliases, addresses, err); got != "[acme.app.test lb.cloud.test] [192.0.2.1] <nil>" {
		t.Error(got)
	}
	const toResolver = 4
	if waited := time.Duration(l.queries-toResolver) * queryTimeout; waited <= 0 || waited > 8*time.Second { // a check has 20
		t.Errorf("it would wait %v for silent servers", waited)
	}
}

// TestLongResponse: a response that does not fit into UDP comes by TCP, but a long one is not unpacked.
func TestLongResponse(t *testing.T) {
	var tcp net.Listener
	var udp net.PacketConn
	for udp == nil { // until a port is free for both
		var err error
		if tcp, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		defer tcp.Close()
		udp, _ = net.ListenPacket("udp", tcp.Addr().String())
	}
	defer udp.Close()
	respond := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		name, reply := query.Question[0].Name, new(dns.Msg).SetReply(query)
		count, _ := strconv.Atoi(plain(name))
		if reply.Truncated = w.LocalAddr().Network() == "udp"; !reply.Truncated {
			r, _ := dns.NewRR(name + " TXT " + strings.Repeat("x", 43))
			reply.Answer = slices.Repeat([]dns.RR{r}, count)
		}
		w.WriteMsg(reply)
	})
	go dns.ActivateAndServe(nil, udp, respond)
	go dns.ActivateAndServe(tcp, nil, respond)
	for name, want := range map[string]int{"60": 60, "1000": 0} {
		texts, err := (&Lookup{Resolvers: []string{tcp.Addr().String()}}).Texts(t.Context(), name)
		if len(texts) != want || (err == nil) != (want > 0) {
			t.Errorf("%d of %s records, error: %v", len(texts), name, err)
		}
	}
}

// TestPublicZone: a zone that the resolvers know does not count if the servers of the zone above it deny it.
func TestPublicZone(t *testing.T) {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	go dns.ActivateAndServe(nil, server, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		name, reply := query.Question[0].Name, new(dns.Msg).SetReply(query)
		ns, _ := dns.NewRR(name + " NS ns.shop.test.")
		switch label, _, _ := strings.Cut(name, "."); label {
		case "delegated":
			reply.Ns = []dns.RR{ns}
		case "hosted":
			reply.Authoritative, reply.Answer = true, []dns.RR{ns}
		case "refused":
			reply.Rcode = dns.RcodeRefused
		case "wildcard":
			alias, _ := dns.NewRR(name + " CNAME shop.test.")
			ofParent, _ := dns.NewRR("shop.test. NS ns.shop.test.")
			reply.Authoritative, reply.Answer = true, []dns.RR{alias, ofParent}
		default:
			reply.Authoritative, reply.Rcode = true, dns.RcodeNameError
		}
		w.WriteMsg(reply)
	}))
	for label, isPublic := range map[string]bool{"delegated": true, "hosted": true, "refused": true, "office": false, "wildcard": false} {
		name, want := label+".shop.test", "shop.test"
		if isPublic {
			want = name
		}
		l := Lookup{zones: map[string]*zone{"shop.test": {"shop.test", []string{server.LocalAddr().String()}}, "app." + name: {name: name}}}
		if got := l.PublicZone(t.Context(), "app."+name, "shop.test"); got != want {
			t.Errorf("%s: %q, want %q", label, got, want)
		}
		if _, lack := l.CountText(t.Context(), "shop.test", "app."+name, "x"); lack != 1 {
			t.Errorf("%s: %d servers of the zone above lack a record, want 1", label, lack)
		}
	}
}
