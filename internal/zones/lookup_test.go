package zones

import (
	"fmt"
	"net"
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
