package proxy_test

import (
	"os"
	"path/filepath"
	"testing"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/proxy"
	"jetway/test/harness"
)

// TestMemberJoinsWhileFilesAreReplaced: it gets the files of the configuration in use.
func TestMemberJoinsWhileFilesAreReplaced(t *testing.T) {
	dir := t.TempDir()
	_, cert, key := harness.Certificate(t, "a.test")
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("a.crt", cert)
	write("a.key", key)
	write("lb.conf", `loadbalancer: {listeners: [{address: ":8280"}]}
services: {app: {hosts: [a.test], members: ["https://127.0.0.1:1"], member_tls: {server_name: a.test, ca_file: a.crt, cert_file: a.crt, key_file: a.key}}}`)
	routing := must(must(config.Load(filepath.Join(dir, "lb.conf"))).RoutingConfig(nil, nil))
	write("a.crt", "")
	var e balancer.Endpoint
	e.MemberTLS = routing.Clusters[0].MemberTLS
	c := must(proxy.MemberTLSConfig(&e))
	if shown := must(c.GetClientCertificate(nil)); shown.Leaf.VerifyHostname("a.test") != nil || c.RootCAs == nil {
		t.Errorf("it shows %v, and trusts %v", shown.Leaf.Subject, c.RootCAs)
	}
}
