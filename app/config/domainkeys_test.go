package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/discovery/announce"
)

// TestDomainKeysBesideFile wants clusters to require signatures as soon as there
// is a key for them, and a warning for all others.
func TestDomainKeysBesideFile(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("loadbalancer.conf", `loadbalancer: {listeners: [{address: ":1"}]}
membership: {gossip: {bind: "10.0.0.4:7946", insecure: true}}
tenants: {directory: {file: t.csv}, identify: [{query: t}]}
services:
  s:
    hosts: [a.test]
    domains:
      shared: {sub_domains: {worker: {}, mgt: {hosts: [mgt.test]}}}
      jet: {tenant_range: "42"}
`)
	write("t.csv", "a.test,42\n")
	_, public, err := announce.NewDomainKey("")
	if err != nil {
		t.Fatal(err)
	}
	shared := func(sub string) balancer.ClusterID { return balancer.ClusterID{Domain: "shared", SubDomain: sub} }
	f := func(worker, mgt string, warnings ...string) {
		t.Helper()
		c, err := Load(filepath.Join(dir, "loadbalancer.conf"))
		if err != nil {
			t.Fatal(err)
		}
		for sub, want := range map[string]string{"worker": worker, "mgt": mgt} {
			if got := c.SignatureKeyFiles[shared(sub)]; got != "" && filepath.Base(got) != want || got == "" && want != "" {
				t.Errorf("%s has the key %q, want %q", sub, got, want)
			}
		}
		if len(c.Warnings) != len(warnings) {
			t.Fatalf("warnings %v, want %d", c.Warnings, len(warnings))
		}
		for i, w := range warnings {
			if !strings.Contains(c.Warnings[i].String(), w) {
				t.Errorf("warning %q, want %q in it", c.Warnings[i], w)
			}
		}
	}
	f("", "", `run "jetway keygen domain shared", copy`, `run "jetway keygen domain shared/mgt", copy`, `run "jetway keygen domain jet", copy`)
	write("shared.pub", public)
	f("shared.pub", "shared.pub", "keygen domain jet")
	write("shared@mgt.pub", public)
	write("jet.pub", public)
	f("shared.pub", "shared@mgt.pub")
	write("jet.pub", "damaged")
	if _, err := Load(filepath.Join(dir, "loadbalancer.conf")); err == nil || !strings.Contains(err.Error(), "jet.pub") {
		t.Errorf("a damaged key file was accepted: %v", err)
	}
	os.Remove(filepath.Join(dir, "jet.pub"))
	os.Symlink("gone", filepath.Join(dir, "jet.pub"))
	if _, err := Load(filepath.Join(dir, "loadbalancer.conf")); err == nil || !strings.Contains(err.Error(), "jet.pub") {
		t.Errorf("a link to no file has switched signatures off: %v", err)
	}
}

// TestLongestNames: they become parts of the names of files, which must be shorter.
func TestLongestNames(t *testing.T) {
	dir, name := t.TempDir(), strings.Repeat("n", nameSizeMax)
	t.Setenv("STATE_DIRECTORY", dir)
	path := filepath.Join(dir, "loadbalancer.conf")
	if err := os.WriteFile(path, []byte("loadbalancer: {name: "+name+"}\nservices: {"+name+": {hosts: [a.test], members: [127.0.0.1:1]}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Load(path)
	if err == nil {
		err = os.Mkdir(c.StateDir, 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestOrderDecidesNoGuard: a file is refused in any order of its services if that decides who gets in.
func TestOrderDecidesNoGuard(t *testing.T) {
	f := func(web, api string, isRefused bool) {
		t.Helper()
		lines := []string{"web: {hosts: [web.test], domains: {pool: {" + web + "}}}", "ops: {hosts: [ops.test], domains: [web]}", "api: {hosts: [api.test], domains: {pool: {" + api + "}}}"}
		for range 2 {
			_, err := Parse("f", []byte("membership: {static: [{domain: pool, host: 10.0.0.1, http: 80}]}\nservices:\n  "+strings.Join(lines, "\n  ")), nil)
			if (err != nil) != isRefused || isRefused && !strings.Contains(err.Error(), "would depend on whether") {
				t.Errorf("%q: %v", lines, err)
			}
			slices.Reverse(lines)
		}
	}
	const guard, other, rule = "allow_from: [10.0.0.0/8]", "timeouts: {total: 5m}", "rules: [{path_prefix: /a, respond: 403}]"
	f(guard, "allow_from: []", true)
	f(guard, other, true)
	f(other, "allow_from: []", true)
	f(rule, other, true)
	f("request_headers: {remove: [X-User]}", other, true)
	f("tenant_range: 1-5", "tenant_range: 1-9", true)
	f(`redirect_to: "https://x.test/"`, other, true)
	f("sub_domains: {worker: {"+guard+"}}", other, true)
	f(guard, guard, false)
	f(guard, "", false)
	f(guard+`, tenant_range: "*"`, "allow_from: []", false)
	f(rule, "rules: [{respond: 403, path_prefix: /a}]", false)
	f("sub_domains: {worker: {"+other+"}}", "sub_domains: {worker: {timeouts: {total: 1m}}}", false)
}

// TestListedDomainKeepsSubDomain: two services have different sub-domains of one domain, and a third names it.
func TestListedDomainKeepsSubDomain(t *testing.T) {
	f := func(ofWeb, listed, want string) {
		t.Helper()
		lines := []string{"admin: {hosts: [admin.test], domains: {pool: {sub_domains: {mgt: {}}}}}", "api: {hosts: [api.test], domains: [" + listed + "]}",
			"web: {hosts: [web.test], domains: {pool: {sub_domains: {" + ofWeb + "}}}}"}
		for range 2 {
			c, err := Parse("f", []byte("services:\n  "+strings.Join(lines, "\n  ")), nil)
			got := fmt.Sprint(err)
			if err == nil {
				got = c.Clusters[slices.IndexFunc(c.Clusters, func(c balancer.ClusterConfig) bool { return c.Service == "api" })].Key.SubDomain
			}
			if !strings.Contains(got, want) {
				t.Errorf("%q: %s", lines, got)
			}
			slices.Reverse(lines)
		}
	}
	f("worker: {}", "web", "worker")
	f("worker: {}", "pool", "worker")
	f("worker: {}", "admin", "mgt")
	f("front: {}", "web", "front")
	f("front: {hosts: [web.test]}, worker: {hosts: [jobs.test]}", "web", "front")
	f("mgt: {hosts: [mgt.test]}, worker: {}", "web", "worker")
	f("mgt: {hosts: [mgt.test]}, worker: {}", "admin", "mgt")
	f("front: {}", "pool", "have different sub-domains")
}

func TestPrintsGuestsWithOwnTenants(t *testing.T) {
	c, err := Parse("f", []byte(`services:
  a: {hosts: [a.test], domains: {pool: {tenant_range: "*"}}}
  b: {hosts: [b.test], domains: {pool: {tenant_range: "*"}}}
  c: {hosts: [c.test], domains: {pool: {tenant_range: 1-9}}}`), nil)
	if err == nil {
		_, err = Parse("printed", c.EffectiveYAML(), nil)
	}
	if err != nil {
		t.Error(err)
	}
}
