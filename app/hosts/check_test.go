package hosts

import (
	"net"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

// TestSharedNameProvesNothing: the records of the operator can lead all hosts to a name that a tenant then takes.
func TestSharedNameProvesNothing(t *testing.T) {
	zone := map[string]string{"lb.app.test.": "A 192.0.2.1", "*.app.test.": "CNAME lb.app.test.", "own.app.test.": "CNAME acme.app.test.",
		"shop.acme.test.": "CNAME acme.app.test.", "www.acme.test.": "CNAME shop.acme.test.", "*.acme.test.": "CNAME acme.app.test.", "shop.lb.test.": "CNAME lb.app.test.",
		"lb.herokuapp.com.": "A 192.0.2.1", "*.herokuapp.com.": "CNAME lb.herokuapp.com.", "*.acme.co.uk.": "CNAME lb.app.co.uk.", "lb.app.co.uk.": "A 192.0.2.1"}
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer packets.Close()
	go dns.ActivateAndServe(nil, packets, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply, name := new(dns.Msg).SetReply(query), query.Question[0].Name
		text, has := zone[name]
		if _, parent, _ := strings.Cut(name, "."); !has {
			text, has = zone["*."+parent]
		}
		if has {
			r, _ := dns.NewRR(name + " " + text)
			reply.Answer = []dns.RR{r}
		}
		w.WriteMsg(reply)
	}))
	w := &Watcher{Options: Options{NeedsCertificate: func(string) bool { return false }}}
	for claim, want := range map[string]bool{"shop.acme.test acme": true, "any.acme.test acme": true, "own.app.test acme": true, "shop.lb.test lb": true,
		"shop.acme.test lb": false, "www.acme.test lb": false, "own.app.test lb": false, "unused.app.test lb": false,
		"unused.herokuapp.com lb.herokuapp.com": false, "any.acme.co.uk lb.app.co.uk": true} { // an operator can be in the list of public suffixes
		host, name, _ := strings.Cut(claim, " ")
		if !strings.Contains(name, ".") {
			name += ".app.test"
		}
		f := w.inspect(t.Context(), &Config{Resolvers: []string{packets.LocalAddr().String()}}, Question{Host: host, CNAME: name, CNAMEProves: true})
		if f.IsProof != want || f.Problem != "" {
			t.Errorf("%s: %+v", claim, f)
		}
	}
}
