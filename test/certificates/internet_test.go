package certificates

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"jetway/app/hosts"
	"jetway/test/harness"
)

const (
	insideEnv  = "JETWAY_TEST_INTERNET"
	nameServer = "192.0.2.53"
	tsigKey    = "c2VjcmV0IG9mIHRoZSB0ZXN0cywgMzIgYnl0ZXMuLi4="
)

// internet is a network namespace with Knot, which has the zone of the operator (example.com) and those of customers, and with pebble.
type internet struct {
	t      *testing.T
	pebble *harness.Pebble
	// resolver remembers each answer for good, also that a name does not exist.
	resolver string
}

// enterInternet returns nil outside the namespace, when the test has run inside.
func enterInternet(t *testing.T) *internet {
	harness.Thorough(t)
	knotd := harness.RequireTool(t, "knotd")
	if os.Getenv(insideEnv) == "" {
		t.Parallel()
		harness.GoTool(t, "pebble") // they can need the network
		harness.GoTool(t, "pebble-challtestsrv")
		harness.InNamespace(t, insideEnv+"=1")
		return nil
	}
	for _, network := range []string{"192.0.2.0/24", "198.51.100.0/24", "10.9.9.0/24"} {
		if out, err := exec.Command(harness.RequireTool(t, "ip"), "route", "add", "local", network, "dev", "lo").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	dir := t.TempDir()
	conf := fmt.Sprintf(`server: {listen: %s@53, rundir: %q, udp-workers: 1, tcp-workers: 1, background-workers: 1}
database: {storage: %[2]q}
key:
  - {id: jetway, algorithm: hmac-sha256, secret: %q}
  - {id: customer, algorithm: hmac-sha256, secret: %[3]q}
acl:
  - {id: jetway, key: jetway, action: update}
  - {id: customer, key: customer, action: update}
zone:
`, nameServer, dir, tsigKey)
	for zone, records := range map[string]string{"example.com": "ns A " + nameServer + "\n*.app A 192.0.2.1\n*.app A 192.0.2.2\njetway A 192.0.2.1\n", "acme.test": "", "caa.test": "", "apex.test": "",
		"trap.test": "ns A 10.9.9.9\n"} {
		server, key := "ns.example.com.", "customer"
		if zone == "example.com" {
			key = "jetway"
		} else if zone == "trap.test" {
			server = "ns"
		}
		conf += fmt.Sprintf("  - {domain: %s, storage: %q, acl: %s}\n", zone, dir, key)
		os.WriteFile(filepath.Join(dir, zone+".zone"), fmt.Appendf(nil, "$TTL 3600\n@ SOA %s admin 1 3600 600 86400 3600\n@ NS %[1]s\n%s", server, records), 0o600)
	}
	conf = strings.NewReplacer("  - {", "  - ", ": {", ":\n    ", ", ", "\n    ", "}", "").Replace(conf) // Knot reads only sections in lines
	os.WriteFile(filepath.Join(dir, "knot.conf"), []byte(conf), 0o600)
	harness.StartTool(t, knotd, "-c", filepath.Join(dir, "knot.conf")).AwaitTCP(nameServer + ":53")
	harness.Eventually(t, "Knot has its zones", func() bool {
		for _, zone := range []string{"example.com.", "acme.test.", "caa.test.", "apex.test.", "trap.test."} {
			if len(askKnot(zone, dns.TypeSOA).Answer) == 0 {
				return false
			}
		}
		return true
	})
	return &internet{t, harness.StartPebbleWithResolver(t, startResolver(t, nil)), startResolver(t, &sync.Map{})}
}

func askKnot(name string, kind uint16) *dns.Msg {
	reply, err := dns.Exchange(new(dns.Msg).SetQuestion(name, kind), nameServer+":53")
	if err != nil {
		return &dns.Msg{MsgHdr: dns.MsgHdr{Rcode: dns.RcodeServerFailure}}
	}
	return reply
}

// startResolver starts one that asks Knot, and follows CNAME records to its other zones. cache can be nil.
func startResolver(t *testing.T, cache *sync.Map) string {
	address := harness.Loopback(harness.FreePort(t))
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		q := query.Question[0]
		found := askKnot(q.Name, q.Qtype)
		for range 5 {
			if len(found.Answer) == 0 || q.Qtype == dns.TypeCNAME {
				break
			}
			if alias, is := found.Answer[len(found.Answer)-1].(*dns.CNAME); is {
				found.Answer = append(found.Answer, askKnot(alias.Target, q.Qtype).Answer...)
			}
		}
		if cache != nil {
			first, _ := cache.LoadOrStore(q, found)
			found = first.(*dns.Msg).Copy()
		}
		reply := new(dns.Msg).SetRcode(query, found.Rcode)
		reply.Answer, reply.RecursionAvailable = found.Answer, true
		w.WriteMsg(reply)
	})
	for _, network := range []string{"udp", "tcp"} {
		started := make(chan struct{})
		s := &dns.Server{Addr: address, Net: network, Handler: handler, NotifyStartedFunc: func() { close(started) }}
		go s.ListenAndServe()
		<-started
		t.Cleanup(func() { s.Shutdown() })
	}
	return address
}

// set replaces all records of a name in a customer's zone. Each is a type and a value.
func (in *internet) set(name string, records ...string) {
	in.t.Helper()
	labels := strings.Split(name, ".")
	update := new(dns.Msg).SetUpdate(strings.Join(labels[len(labels)-2:], ".") + ".")
	update.RemoveName([]dns.RR{&dns.ANY{Hdr: dns.RR_Header{Name: name + "."}}})
	for _, text := range records {
		r, err := dns.NewRR(name + ". 3600 " + text)
		if err != nil {
			in.t.Fatal(err)
		}
		update.Insert([]dns.RR{r})
	}
	update.SetTsig("customer.", dns.HmacSHA256, 300, time.Now().Unix())
	reply, _, err := (&dns.Client{Net: "tcp", Timeout: harness.ClientTimeout, TsigSecret: map[string]string{"customer.": tsigKey}}).Exchange(update, nameServer+":53")
	if err != nil || reply.Rcode != dns.RcodeSuccess {
		in.t.Fatalf("%s: %v %v", name, err, reply)
	}
}

// follow sets the records of a status that are for some purpose, as a customer would.
func (in *internet) follow(s hosts.Status, purpose string) {
	in.t.Helper()
	byName := map[string][]string{}
	for _, r := range s.Records {
		if r.For == purpose {
			byName[r.Name] = append(byName[r.Name], r.Type+" "+r.Value)
		}
	}
	if len(byName) == 0 {
		in.t.Fatalf("no record is for the %s: %+v", purpose, s)
	}
	for name, records := range byName {
		in.set(name, records...)
	}
}

// serve starts a web server of somebody else.
func (in *internet) serve(address string, h http.HandlerFunc) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		in.t.Fatal(err)
	}
	s := &http.Server{Handler: h}
	go s.Serve(l)
	in.t.Cleanup(func() { s.Close() })
}

// config is that of the README with acme, for the load balancer at 192.0.2.n. more has further keys of loadbalancer.
func (in *internet) config(n int, more, tenants string) string {
	return fmt.Sprintf(`loadbalancer:
  name: lb%d
  listeners: [{address: "192.0.2.%[1]d:80", redirect: https}, {address: "192.0.2.%[1]d:443", tls: {}}]
  acme: {directory: %q, ca_file: pebble.pem, dns: {rfc2136: {server: %s, key_name: jetway, key: %q}}}
  resolvers: [%q]
  admin: {address: "127.0.0.1:%d"}
  timeouts: {drain: 1s}
  %s
membership:
  static:
    - {domain: shared, host: 127.0.0.1, http: %d}
    - {domain: private, host: 127.0.0.1, http: %d}
services:
  app:
    hosts: ["*.app.example.com"]
    domains: {shared: {}, private: {tenants: [acme]}}
tenants:
  identify: [{host: "{tenant}.app.example.com"}]
  %s
`, n, in.pebble.Directory, nameServer, tsigKey, in.resolver, harness.FreePort(in.t), more, harness.StartMember(in.t, "shared", nil).Port, harness.StartMember(in.t, "private", nil).Port, tenants)
}

// call uses the admin API, and decodes the response.
func call[T any](t testing.TB, j *harness.Jetway, method, path, body string) (v T, status int) {
	t.Helper()
	status, text := j.Call(method, "/api/v1"+path, body)
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%s %s: %d %s", method, path, status, text)
	}
	return v, status
}

// awaitState waits until a host of acme has a state, and a reason with these words.
func awaitState(t testing.TB, j *harness.Jetway, host string, want hosts.State, words string) (s hosts.Status) {
	t.Helper()
	harness.EventuallyNil(t, fmt.Sprint(host, " is ", want, ": ", words), func() error {
		if s, _ = call[hosts.Status](t, j, "GET", "/tenants/acme/hosts/"+host, ""); s.State != want || !strings.Contains(s.Reason, words) {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
	return s
}
