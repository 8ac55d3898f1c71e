package tenant

import (
	"context"
	"fmt"
	"testing"
	"time"
)

func TestParseOwnHosts(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		list, err := ParseOwnHosts("Acme.com", text)
		if got := fmt.Sprint(list); err == nil != (want != "") || err == nil && got != want {
			t.Errorf("%q: %s, %v", text, got, err)
		}
	}
	f("Shop.acme.com=as.example.com", "[{shop.acme.com acme.com as.example.com  false}]")
	f("a.de.=t.de", "[{a.de acme.com t.de  false}]")
	f("a.de..=t.de./x.", "[{a.de acme.com t.de /x. false}]")
	f("a.de=t.de/  b.de=t.de/x/y/", "[{a.de acme.com t.de  false} {b.de acme.com t.de /x/y false}]")
	for _, wrong := range []string{"a.de", "a.de=", "=t.de", "a=t.de", "*.a.de=t.de", "a.de=t.de:80", "a.de=t.de/../x", "a.de=t.de/a//b", "a.de=t.de/%61", "a.de=t.de/a?b", `a.de=t.de/a\b`, "a.de=http://t.de/"} {
		f(wrong, "")
	}
}

// TestOwnHostOwner: if a second tenant claims a host, its owner keeps it, whatever the
// order in the file is.
func TestOwnHostOwner(t *testing.T) {
	var hosts OwnHosts
	read := func(before *HostList, text string) (*HostList, string) {
		t.Helper()
		file, err := ReadCSV("name,id,hosts\n"+text, nil)
		if err != nil {
			t.Fatal(err)
		}
		tenants, err := NewList(file.Entries, nil)
		if err != nil {
			t.Fatal(err)
		}
		list := tenants.Hosts(before)
		r := Resolver{}
		if list != nil {
			r.SetOwnHosts(list, &hosts)
		}
		own, _ := r.OwnHost([]byte("x.de"), 0, 0)
		if own == nil {
			return list, ""
		}
		if owners := r.OwnersOfHosts("x.d"); !owners[own.Tenant] || len(owners) != 1 {
			t.Errorf("%q: a search finds the owners %v", text, owners)
		}
		return list, own.Tenant + own.Path
	}
	f := func(before *HostList, text, want string) *HostList {
		t.Helper()
		list, got := read(before, text)
		if got != want {
			t.Errorf("%q: x.de belongs to %q, want %q", text, got, want)
		}
		return list
	}
	list := f(nil, "a,1,x.de=t.de y.de=t.de\nb,2,x.de=t.de\n", "a")
	list = f(list, "b,2,x.de=t.de\na,1,x.de=t.de/new\n", "a/new")
	list = f(list, "b,2,x.de=t.de\na,1\n", "b")
	list = f(list, "a,1,x.de=t.de\nb,2,x.de=t.de\n", "b")
	f(list, "a,1\nb,2\n", "")
}

// TestOwnHostCache: hosts from a source are cached, also those that nobody has.
func TestOwnHostCache(t *testing.T) {
	var hosts OwnHosts
	source := &hostSource{}
	cache := NewCache(CacheConfig{Entries: 1000, TTL: time.Minute, NegativeTTL: time.Minute, Timeout: 10 * time.Second, Concurrency: 1}, hosts.Source(source), nil)
	r := Resolver{}
	r.SetOwnHosts(cache, &hosts)
	for n := range 2 {
		before := source.lookups
		if own, outcome := r.OwnHost([]byte("x.de"), 0, time.Now().UnixNano()); outcome != Known || own.Tenant != "acme" {
			t.Errorf("%v, %v", own, outcome)
		}
		if own, outcome := r.OwnHost([]byte("y.de"), 0, time.Now().UnixNano()); outcome != Unknown || own != nil {
			t.Errorf("%v, %v", own, outcome)
		}
		if n > 0 && source.lookups != before {
			t.Error("a cached host is looked up again")
		}
	}
	if x, y := r.OwnersOfHosts("x.d"), r.OwnersOfHosts("y.d"); !x["acme"] || len(x)+len(y) != 1 {
		t.Errorf("the owners are %v and %v", x, y)
	}
}

type hostSource struct{ lookups int }

func (s *hostSource) LookupHost(_ context.Context, host string) (OwnHost, error) {
	s.lookups++
	if host != "x.de" {
		return OwnHost{}, ErrNotFound
	}
	return OwnHost{Host: host, Tenant: "acme", Target: "t.de"}, nil
}

func TestJoinOwnHosts(t *testing.T) {
	f := func(want string, lists ...string) {
		t.Helper()
		if got := JoinOwnHosts(lists); got != want {
			t.Errorf("%q is %q, want %q", lists, got, want)
		}
	}
	const two = "a.test=x/s b.test=x"
	f(two, "a.test=x/s,b.test=x")
	f(two, "a.test=x/s, b.test=x,")
	f(two, "a.test=x/s # shop\r\nb.test=x\r\n")
	f(two, "a.test=x/s", "b.test=x")
	f("a.test=x/s b.test c.test", "a.test=x/s,b.test,c.test")
	f("a.test=x/s b.test.. c.test.=x", "a.test=x/s,b.test..,c.test.=x")
	f("a.test=x/v,1.5.", "a.test=x/v,1.5.")
	f("a.test=x/v,1.5", "a.test=x/v,1.5")
	f("a.test=x/p,q,r=1 b.test=x", "a.test=x/p,q,r=1,b.test=x")
	f("a.test=x/p q", "a.test=x/p q") // ParseOwnHosts refuses it
	f("", "")
}
