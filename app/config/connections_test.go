package config

import (
	"strings"
	"testing"
	"time"

	"jetway/balancer"
)

// TestTimeoutsAreInherited: the nearest level decides each timeout, and only those in the file are printed.
func TestTimeoutsAreInherited(t *testing.T) {
	text := []byte(`loadbalancer: {listeners: [{address: ":1"}], timeouts: {total: 1m, connect: 2s}}
services:
  defaults: {timeouts: {response_header: 5m}}
  s:
    hosts: [a.test]
    timeouts: {total: 0s}
    domains:
      d: {timeouts: {idle: 3s}, sub_domains: {worker: {timeouts: {response_header: 7s}}}}
`)
	for range 2 {
		c, err := Parse("f", text, nil)
		if err != nil {
			t.Fatal(err)
		}
		want := balancer.Timeouts{Idle: balancer.Timeout(3 * time.Second), ResponseHeader: balancer.Timeout(7 * time.Second), Total: balancer.NoTimeout}
		if got := c.Clusters[0].Timeouts; got != want {
			t.Errorf("%+v from\n%s", got, text)
		}
		text = c.EffectiveYAML()
	}
}

func TestKeysForMemberConnections(t *testing.T) {
	f := func(member, service, want string) {
		t.Helper()
		_, err := alsoLive(Parse("f", []byte("loadbalancer: {listeners: [{address: ':1'}]}\nmembership: {static: [{domain: d, "+member+"}]}\n"+
			"services: {s: {hosts: [a.test], domains: {d: {}}, "+service+"}}"), nil))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s, %s: %v, want %q", member, service, err, want)
		}
	}
	const tcp = "host: 10.0.0.1, http: 80"
	f("host: 'unix:/run/App.sock'", "", "")
	f("host: 'unix:app.sock'", "", "an absolute path")
	f("host: 'unix:/run/app.sock', http: 80", "", "has no ports")
	f(tcp, "member_tls: {cert_file: a.crt}", "only one of cert_file and key_file")
	f(tcp, "member_keep_alive: false, member_protocol: h2", "member_keep_alive is false")
	f(tcp, "timeouts: {connect: 0s}", "needs a limit")
	f(tcp, "health: {type: grpc, port: 81, service: shop}", "")
	f(tcp, "health: {service: shop}", "only for checks of type grpc")
	f(tcp, "health: {scheme: http}", "port as well")
	f(tcp, "affinity: {cookie: {domain: .Example.com}}", "")
	f(tcp, "affinity: {cookie: {domain: 'a; Secure'}}", "a name such as")
}
