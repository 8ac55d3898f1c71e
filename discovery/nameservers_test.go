package discovery

import (
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"jetway/test/harness"
)

// dnsServer starts a server that answers A and AAAA with these codes; below 0: it is silent.
func dnsServer(t *testing.T, a, aaaa int) (address string, asked *atomic.Int32) {
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { packets.Close() })
	asked = new(atomic.Int32)
	go dns.ActivateAndServe(nil, packets, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		asked.Add(1)
		code, text := a, "web.test. A 10.0.0.1"
		if query.Question[0].Qtype == dns.TypeAAAA {
			code, text = aaaa, "web.test. AAAA fd00::1"
		}
		r := new(dns.Msg).SetRcode(query, code)
		if record, _ := dns.NewRR(text); code == dns.RcodeSuccess {
			r.Answer = []dns.RR{record}
		}
		if code >= 0 {
			w.WriteMsg(r)
		}
	}))
	return packets.LocalAddr().String(), asked
}

// TestSilentServer: one silent server of two does not fail a lookup, and delays only the first.
func TestSilentServer(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	silent, asked := dnsServer(t, -1, -1)
	good, _ := dnsServer(t, dns.RcodeSuccess, dns.RcodeSuccess)
	r := NewResolver(DNSConfig{Servers: []string{silent, good}})
	for range 3 {
		if addrs, err := r.Addresses(t.Context(), "web.test"); len(addrs) != 2 {
			t.Fatal(addrs, err)
		}
	}
	if asked.Load() != 1 {
		t.Errorf("the silent server got %d questions", asked.Load())
	}
}

// TestHalfAnAnswer: IPv6 addresses replace the IPv4 addresses only if these are known to be gone.
func TestHalfAnAnswer(t *testing.T) {
	f := func(a, aaaa int, want string) {
		t.Helper()
		server, _ := dnsServer(t, a, aaaa)
		addrs, err := NewResolver(DNSConfig{Servers: []string{server}, Timeout: time.Minute}).Addresses(t.Context(), "web.test")
		if have := fmt.Sprint(addrs, err); have != want {
			t.Errorf("%s, want %s", have, want)
		}
	}
	f(dns.RcodeServerFailure, dns.RcodeSuccess, `[] cannot resolve "web.test": server misbehaving`)
	f(dns.RcodeNameError, dns.RcodeSuccess, "[fd00::1] <nil>")
	f(dns.RcodeSuccess, dns.RcodeServerFailure, "[10.0.0.1] <nil>")
	f(dns.RcodeNameError, dns.RcodeNameError, `[] cannot resolve "web.test": no such host`)
}
