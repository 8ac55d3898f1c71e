package config

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// writeCertificate writes a new certificate for a name, and its key.
func writeCertificate(t *testing.T, dir, name string, until time.Time) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), DNSNames: []string{name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: until}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir, "site.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	write(t, dir, "site.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
}

// TestShared changes one thing on the second of two hosts, and compares which
// parts of the configuration differ.
func TestShared(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	const text = `loadbalancer:
  name: lb1
  state_dir: /var/lib/lb1
  listeners:
    - {address: "10.0.0.1:80"}
    - name: https
      address: "10.0.0.1:443"
      tls: {certificates: [{cert_file: site.crt, key_file: site.key}]}
  admin: {address: "127.0.0.1:9280"}
  access_log: {path: lb1.log}
membership:
  static: [{id: w1, domain: d, host: 10.0.0.1, http: 80}]
tenants: {directory: {file: tenants.csv}}
services:
  app: {domains: {d: {tenant_range: "*", hosts: [a.example.com], listeners: ["10.0.0.1:80", https]}}}
`
	year := time.Now().AddDate(1, 0, 0)
	hashes := func(dir, text string, now time.Time) map[string]string {
		t.Helper()
		c, err := Load(write(t, dir, "lb.conf", text))
		if err != nil {
			t.Fatal(err)
		}
		all := map[string]string{}
		for _, p := range c.SharedParts(now) {
			all[p.Name] = p.Text
		}
		return all
	}
	first := t.TempDir()
	writeCertificate(t, first, "www.example.com", year)
	write(t, first, "tenants.csv", "acme.com,7\n")
	f := func(want string, change func(dir string), pairs ...string) {
		t.Helper()
		dir := t.TempDir()
		writeCertificate(t, dir, "www.example.com", year.AddDate(1, 0, 0)) // renewed
		write(t, dir, "tenants.csv", "acme.com,7\n")
		if change != nil {
			change(dir)
		}
		changed := strings.NewReplacer(pairs...).Replace(text)
		if len(pairs) > 0 && changed == text {
			t.Fatalf("%q changes nothing", pairs)
		}
		a, b := hashes(first, text, time.Now()), hashes(dir, changed, time.Now())
		var got []string
		for name := range a {
			if b[name] != a[name] {
				got = append(got, name)
			}
		}
		for name := range b {
			if _, ok := a[name]; !ok {
				got = append(got, name)
			}
		}
		slices.Sort(got)
		if strings.Join(got, ", ") != want {
			t.Errorf("%q: %q differ, want %q", pairs, got, want)
		}
	}
	f("", nil)
	f("", nil, "lb1", "lb2", "10.0.0.1:", "10.0.0.2:", "9280", "9281")
	f("", nil, "  static:", "  gossip: {bind: 127.0.0.1:7946}\n  static:")
	f("membership.static", nil, "w1", "w2")
	f("tenants file", func(dir string) { write(t, dir, "tenants.csv", "acme.com,8\n") })
	f("", func(dir string) { write(t, dir, "users.csv", "acme.com,7\n") }, "tenants.csv", "users.csv")
	f("certificates of listener https", func(dir string) { writeCertificate(t, dir, "other.example.com", year) })
	f("certificates of listener https", func(dir string) { writeCertificate(t, dir, "www.example.com", time.Now().Add(-time.Minute)) })
	f("listener https", nil, "443\"", "8443\"")
	f("listener https", nil, "443\"", "443\"\n      proxy_protocol: true")
	f("listener extra", nil, "  admin:", "    - {name: extra, address: \"10.0.0.1:8080\"}\n  admin:")
	f("loadbalancer.limits", nil, "  admin:", "  limits: {upgrades: 7}\n  admin:")
	f("service app", nil, "a.example", "b.example")
	f("service app", nil, ", https]", "]")
	f("service other", nil, "services:", "services:\n  other: {domains: {e: {hosts: [e.example.com]}}}")

	if a, b := hashes(first, text, time.Now()), hashes(first, text, year.Add(time.Hour)); a["certificates of listener https"] == b["certificates of listener https"] {
		t.Error("a certificate that has expired since the start is not noticed")
	}
	// Clients of a virtual address reach it only on wildcards and on itself.
	standby := "standby: {listen: \"10.0.0.1:7947\", key_file: peer.key, virtual_address: 10.0.0.9/24, interface: eth0}\nservices:"
	write(t, first, "peer.key", "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=\n")
	own := strings.Replace(text, "services:", standby, 1)
	a, b := hashes(first, own, time.Now()), hashes(first, strings.Replace(own, "10.0.0.1:443", "0.0.0.0:443", 1), time.Now())
	if a["listener https"] == b["listener https"] {
		t.Error("a listener that the virtual address does not reach is like one that it reaches")
	}
}

// TestSharedDefaults: peers with an older version do not know the newest keys. So a key that has its
// default must not be in what peers compare. If this test fails because of a new key, its default is
// calculated: leave the key out in sharedTree.
func TestSharedDefaults(t *testing.T) {
	c, err := Load(write(t, t.TempDir(), "lb.conf", `loadbalancer: {listeners: [{address: ":80", tls: {}}], acme: {email: a@example.com}}
membership: {static: [{id: w1, domain: d, host: 10.0.0.1, http: 80}]}
services: {app: {domains: {d: {hosts: [a.example.com]}}}}
`))
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	for _, p := range c.SharedParts(time.Now()) {
		if p.Text != "" {
			fmt.Fprintf(&got, "%s\n%s", p.Name, p.Text)
		}
	}
	const want = `listener port 80
name: port 80
public_port: 80
tls: {}
loadbalancer.acme
email: a@example.com
membership.static
- id: w1
  domain: d
  host: 10.0.0.1
  http: 80
tenants.identify
- path: '**/t/{tenant}/'
- query: tenantDomain
service app
domains:
    d:
        tenant_range: '*'
        sub_domains:
            worker:
                hosts: [a.example.com]
                affinity:
                    timeout: 10m
`
	if got.String() != want {
		t.Errorf("%s\nwant\n%s", got.String(), want)
	}
}
