package diff

import (
	"strings"
	"testing"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/tenant"
)

// TestMoveBesidePath: a tenant moves for a host, although it cannot be named below the path of
// another one in the same service.
func TestMoveBesidePath(t *testing.T) {
	list, err := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 5}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	side := func(ids string) *Side {
		t.Helper()
		c, err := config.Parse("lb.conf", []byte(`loadbalancer: {listeners: [{address: ":80"}]}
tenants: {identify: [{path: "/t/{tenant}/"}]}
services: {s: {hosts: [a.example.com/api, b.example.com], domains: {d: {}, jet: {tenant_range: "`+ids+`"}}}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		s, err := NewSide(c, list)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	if d := Compare(side("6"), side("5")); d.MovedTenants != 1 {
		t.Errorf("%d tenants move, want 1: %+v", d.MovedTenants, d.Moves)
	}
}

// TestMoveByCredential: a tenant also moves in a service that knows it only by its key.
func TestMoveByCredential(t *testing.T) {
	list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 5}}, nil)
	var sides []*Side
	for _, ids := range []string{"6", "5"} {
		c, err := config.Parse("lb.conf", []byte(`tenants: {directory: {store: true}}
loadbalancer: {state_dir: /var/lib/jetway}
services: {s: {hosts: [a.example.com], identify: [{api_key: {header: X-Key}}], domains: {d: {}, jet: {tenant_range: "`+ids+`"}}}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		s, _ := NewSide(c, list)
		sides = append(sides, s)
	}
	if d := Compare(sides[0], sides[1]); d.MovedTenants != 1 {
		t.Errorf("%d tenants move, want 1: %+v", d.MovedTenants, d.Moves)
	}
}

// TestEmptiedClusters: an operator must confirm a file that leaves a domain without members.
func TestEmptiedClusters(t *testing.T) {
	load := func(membership string) *config.Config {
		t.Helper()
		c, err := config.Parse("lb.conf", []byte(`loadbalancer: {listeners: [{address: ":80"}]}
membership: {`+membership+`}
services: {s: {hosts: [a.example.com], domains: {d: {}}}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	f := func(old, next, want string) {
		t.Helper()
		if got := strings.Join(DomainChanges(load(old), load(next)), "; "); got != want {
			t.Errorf("%s, then %s: %q, want %q", old, next, got, want)
		}
	}
	const (
		one   = "static: [{domain: d, host: 10.0.0.1, http: 80}]"
		other = "static: [{domain: d, host: 10.0.0.2, http: 80}]"
		typo  = "static: [{domain: b, host: 10.0.0.1, http: 80}]"
		exec  = "exec: [{name: x, command: [x]}]"
	)
	f(one, other, "")
	f(one, exec, "")
	f(one, typo, "d/worker loses all its members")
	f(exec, typo, "d/worker loses all its members")
	f(typo, "static: []", "")
}

// TestOneCountOfTenants: a change that waits and "jetway check" count the same, also with inactive tenants.
func TestOneCountOfTenants(t *testing.T) {
	list, _ := tenant.NewList([]tenant.Entry{{Name: "a", ID: 1}, {Name: "b", ID: 2}, {Name: "c", ID: 3, Inactive: true}}, nil)
	var sides []*Side
	for _, ids := range []string{"none", "1-3"} {
		c, err := config.Parse("lb.conf", []byte(`loadbalancer: {listeners: [{address: ":80"}]}
services: {s: {hosts: [a.example.com], domains: {d: {}, jet: {tenant_range: "`+ids+`"}}}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		s, _ := NewSide(c, list)
		sides = append(sides, s)
	}
	d, large := Compare(sides[0], sides[1]), LargeMoves(sides[0], sides[1], []string{"a", "b"})
	if d.MovedTenants != 2 || d.KnownTenants != 3 || len(large) != 1 || !strings.HasPrefix(large[0], "2 of 3 tenants") {
		t.Errorf("%d of %d, and %q", d.MovedTenants, d.KnownTenants, large)
	}
}

// TestLostListeners: a file that ends before its listeners must not open the default ones.
func TestLostListeners(t *testing.T) {
	load := func(address string) *config.Config {
		t.Helper()
		text := "services: {s: {hosts: a.test, members: a:1}}\n"
		if address != "" {
			text += "loadbalancer: {listeners: [{address: '" + address + "'}]}"
		}
		c, err := config.Parse("lb.conf", []byte(text), nil)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	f := func(old, next string, want int) {
		t.Helper()
		if got := DomainChanges(load(old), load(next)); len(got) != want {
			t.Errorf("%q, then %q: %q", old, next, got)
		}
	}
	f("127.0.0.1:80", "", 1)
	f("127.0.0.1:80", ":81", 0)
	f(":8280", "", 0)
	f("", "", 0)
	f("", ":80", 0)
}

// TestRenameLosesSignatures: the key file has the name of its cluster, so it does not follow a rename.
func TestRenameLosesSignatures(t *testing.T) {
	load := func(domain, subDomain string, isSigned bool) *config.Config {
		t.Helper()
		c, err := config.Parse("lb.conf", []byte(`services: {s: {domains: {`+domain+`: {sub_domains: {worker: {hosts: a.test}, `+subDomain+`: {hosts: b.test}}}}}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		if isSigned {
			c.SignatureKeyFiles[balancer.ClusterID{Domain: domain, SubDomain: subDomain}] = "key.pub"
		}
		return c
	}
	f := func(old, next *config.Config, want string) {
		t.Helper()
		if got := strings.Join(DomainChanges(old, next), "; "); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f(load("d", "mgt", true), load("d", "admin", false), "d/admin accepts unsigned members, unlike d/mgt")
	f(load("d", "mgt", true), load("e", "mgt", false), "domain d is removed; e/mgt accepts unsigned members, unlike d/mgt")
	f(load("d", "mgt", true), load("d", "admin", true), "")
	f(load("d", "mgt", false), load("d", "admin", false), "")
	withKey := func(subDomain, file string) *config.Config {
		c := load("d", subDomain, false)
		c.SignatureKeyFiles[balancer.ClusterID{Domain: "d", SubDomain: subDomain}] = file
		return c
	}
	f(withKey("mgt", "d@mgt.pub"), withKey("admin", "d.pub"), "d/admin accepts members with the key of its domain, unlike d/mgt")
	f(withKey("mgt", "d@mgt.pub"), withKey("admin", "d@admin.pub"), "")
	f(withKey("mgt", "d.pub"), withKey("admin", "d.pub"), "")
}
