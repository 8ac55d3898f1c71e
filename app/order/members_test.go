package order

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/internal/store"
)

// TestOrdersForHostName: a member's ID changes with the number of addresses of its name, and its orders stay with it.
func TestOrdersForHostName(t *testing.T) {
	folder := t.TempDir()
	var e *Env
	var hosts []string
	drain, weight := drains(), weights()
	var seconds atomic.Int64
	tick := func() time.Time { return time.Now().Add(time.Duration(seconds.Add(1)) * time.Second) } // no two orders have the same time
	resolve := func(list ...string) {
		var members []balancer.Member
		for _, host := range list {
			m := balancer.Member{ID: "web:80", Domain: "web", SubDomains: []string{balancer.DefaultSubDomain}, DNSName: "web", Host: host, HTTP: 80, Weight: 1}
			if len(list) > 1 {
				_, m.ID = m.IDs()
			}
			members = append(members, m)
		}
		hosts = list
		e.Router.SetMembers(members)
	}
	start := func() {
		router, err := balancer.NewRouter(routingWith(onlyAcme, "web: web"), balancer.Options{})
		if err != nil {
			t.Fatal(err)
		}
		e = &Env{Router: router, Store: store.New(store.Options{Now: tick}), State: func() State { return Running }}
		e.Add(drain, weight)
		e.Store.Load(&store.Folder{Path: folder})
		resolve(hosts...)
	}
	order := func(verb, id, n string) {
		t.Helper()
		op := map[string]*Op{"drain": drain.Ops[0], "undrain": drain.Ops[2], "weight": weight.Ops[0]}[verb]
		if _, err := op.Run(&Call{Context: t.Context(), Env: e, Param: func(p Param) string { return map[string]string{"member": id, "weight": n}[p.Name] }}); err != nil {
			t.Fatal(err)
		}
	}
	is := func(want string) {
		t.Helper()
		var got []string
		for _, u := range e.Router.Table().Upstreams() {
			s := u.Status(time.Now().UnixNano())
			got = append(got, fmt.Sprintf("%s %s %d", s.Member.Host, s.State, s.Weight))
		}
		if slices.Sort(got); strings.Join(got, ", ") != want {
			t.Fatalf("%q, want %q", got, want)
		}
	}
	f := func(want string, listed int) { // it holds at once, and after the records have followed
		t.Helper()
		is(want)
		drain.Tidy(t.Context(), e)
		weight.Tidy(t.Context(), e)
		is(want)
		if n := len(inEffect(e.Table(Drains))) + len(inEffect(e.Table(Weights))); n != listed {
			t.Fatalf("%d orders, want %d", n, listed)
		}
		e.Store.Save()
	}
	const a, b, c = "10.0.0.1", "10.0.0.2", "10.0.0.3"
	start()
	resolve(a)
	order("drain", "web:80", "")
	order("weight", "web:80", "5")
	f(a+" draining 5", 2)
	resolve(a, b)
	start()
	f(a+" draining 5, "+b+" up 1", 2)
	start()
	resolve(b) // it has replaced the drained machine
	f(b+" up 1", 2)
	resolve(a, b)
	order("undrain", "web:80@"+a, "")
	order("weight", "web:80@"+a, "7")
	order("drain", "web:80@"+b, "")
	resolve(a)
	f(a+" up 7", 2)
	resolve(b)
	f(b+" draining 1", 2)
	order("undrain", "web:80", "")
	order("weight", "web:80", "0")
	resolve(a, b) // a was away, so these orders were not for it
	f(a+" up 7, "+b+" up 1", 1)
	order("weight", "web:80@"+a, "0")

	resolve(a)
	order("weight", "web:80", "5")
	resolve(b)
	order("weight", "web:80", "7")
	resolve(a, b)
	f(a+" up 1, "+b+" up 7", 1)
	order("weight", "web:80@"+b, "0")

	resolve(b)
	earlier := store.Version{Number: e.Table(Drains).Get("web/web:80@"+b).Number + 1}
	order("undrain", "web:80", "")
	e.Table(Drains).Take(store.Here, store.Record{Key: "web/web:80@" + b, Version: earlier}) // from the other side of a partition
	f(b+" up 1", 0)

	order("drain", "web:80", "")
	resolve(a) // a container gets another address with its restart
	f(a+" draining 1", 1)
	order("undrain", "web:80", "")
	resolve(b)
	f(b+" up 1", 0)

	order("drain", "web:80", "")
	resolve(a)
	f(a+" draining 1", 1)
	start()
	resolve(a, b) // the address that it has had first now belongs to another machine
	f(a+" draining 1, "+b+" up 1", 1)
	order("undrain", "web:80", "")
	f(a+" up 1, "+b+" up 1", 0)

	resolve(a)
	order("drain", "web:80", "")
	resolve(b, c) // either can be that machine
	f(b+" draining 1, "+c+" draining 1", 1)
	order("undrain", "web:80@"+c, "")
	f(b+" draining 1, "+c+" up 1", 1)
	order("undrain", "web:80@"+b, "")

	resolve(a)
	order("drain", "web:80", "")
	order("weight", "web:80", "5")
	resolve(a, b)
	f(a+" draining 5, "+b+" up 1", 2)
	ofAddress := e.Table(Drains).Get("web/web:80@" + a)
	resolve(a) // the second address was only there for a while
	f(a+" draining 5", 2)
	ofName := e.Table(Drains).Get("web/web:80")
	moveOrder(e.Table(Drains), ofName, ofAddress.Key) // a peer still sees both
	if f(a+" draining 5", 2); e.Table(Drains).Get(ofName.Key).IsOn() {
		t.Fatal("two peers take turns with the key")
	}
	resolve(a, b)
	f(a+" draining 5, "+b+" up 1", 2)
	start()
	resolve(a)
	f(a+" draining 5", 2)
	resolve(c)
	f(c+" draining 5", 2)
	resolve(b, c)
	f(b+" up 1, "+c+" draining 5", 2)
	ofName = e.Table(Drains).Get(ofName.Key)
	order("undrain", "web:80@"+c, "")
	order("weight", "web:80@"+c, "0")
	ofName.Step, ofName.Ended, ofName.Value = ofName.Step+1, false, "@"+c // a peer that was cut off has seen only that address
	e.Table(Drains).Take(store.Elsewhere, ofName)
	f(b+" up 1, "+c+" up 1", 0)

	afterReturn := func(want string, r store.Record) { // of a peer that was away; r is what it has
		t.Helper()
		e.Table(Drains).Take(store.Elsewhere, r)
		drain.Tidy(t.Context(), e)
		f(want, 0)
	}
	resolve(a)
	order("drain", "web:80", "")
	ofName = e.Table(Drains).Get(ofName.Key)
	order("undrain", "web:80", "")
	const d, x = "10.0.0.4", "10.0.0.5"
	resolve(b, d)
	ofName.Key, ofName.Value, ofName.Step = ofName.Key+"@"+d, "@"+d, 2
	afterReturn(b+" up 1, "+d+" up 1", ofName)
	resolve(b, x)
	missed := store.Record{Key: "web/web:80", Value: "@" + x, Version: store.Version{Number: tick().UnixMilli()}}
	order("undrain", "web:80@"+x, "")
	afterReturn(b+" up 1, "+x+" up 1", missed)

	resolve(a, b)
	e.Table(Drains).Take(store.Here, store.Record{Key: "web/web:80", Version: store.Version{Number: tick().UnixMilli()}}) // as from 0.3.0
	f(a+" up 1, "+b+" up 1", 1)
	resolve(a)
	f(a+" draining 1", 1)
	other := e.Table(Drains).Get("web/web:80")
	other.Step, other.Value = other.Step+1, "@"+c // a peer sees another address
	e.Table(Drains).Take(store.Elsewhere, other)
	if f(a+" draining 1", 1); e.Table(Drains).Get(other.Key) != other {
		t.Fatal("two peers take turns with their addresses")
	}
	order("undrain", "web:80", "")
	resolve(b)

	resolve(a, b)
	order("drain", "web:80@"+a, "")
	resolve(b)
	order("drain", "web:80", "")
	order("undrain", "web/web:80@"+a, "") // it is later, but for a machine that has gone
	f(b+" draining 1", 1)
	resolve(a)
	f(a+" draining 1", 1)
	resolve(a, c)
	f(a+" draining 1, "+c+" up 1", 1)
	order("undrain", "web:80", "")
	resolve(b)

	for _, id := range []string{"web:80", "web:80@" + b} {
		e.Router.Eject("web:80", time.Hour)
		resolve(a, b)
		f(a+" up 1, "+b+" ejected 1", 0)
		e.Router.Restore(id)
		f(a+" up 1, "+b+" up 1", 0)
		resolve(b)
		f(b+" up 1", 0)
	}
	resolve(a, b)
	e.Router.Eject("web:80@"+b, time.Hour)
	resolve(b)
	f(b+" ejected 1", 0)
	resolve(a)
	e.Router.Eject("web:80", time.Minute)
	e.Router.Restore("web:80")
	resolve(a, b)
	f(a+" up 1, "+b+" ejected 1", 0)
	e.Router.Restore("web:80")
	resolve(a)
	e.Router.Eject("web:80", time.Hour)
	resolve(b)
	resolve(a, b)
	f(a+" up 1, "+b+" ejected 1", 0)
	resolve(a)
	f(a+" up 1", 0)

	resolve(a, c)
	order("drain", "web:80@"+c, "")
	e.Router.Eject("web:80@"+c, time.Hour)
	resolve(c) // the ID of that time still ends them
	e.Router.Restore("web:80@" + c)
	f(c+" draining 1", 1)
	order("undrain", "web:80@"+c, "")
	f(c+" up 1", 0)
}

// TestDrainOfRenamedDomain: the member serves again, although its drain is still listed.
func TestDrainOfRenamedDomain(t *testing.T) {
	f := func(domains, domainOfMember string, drained []string, want int) {
		t.Helper()
		router, err := balancer.NewRouter(routingWith(onlyAcme, "web: "+domains), balancer.Options{})
		if err != nil {
			t.Fatal(err)
		}
		e, drain := &Env{Router: router, Store: store.New(store.Options{}), State: func() State { return Running }}, drains()
		e.Add(drain)
		e.Store.Load(&store.Folder{Path: t.TempDir()})
		router.SetMembers([]balancer.Member{{ID: "m1", Domain: domainOfMember, SubDomains: []string{balancer.DefaultSubDomain}, Host: "127.0.0.1", HTTP: 80, Weight: 1}})
		for _, key := range drained {
			if err := (&Call{Context: t.Context(), Env: e}).Order(Drains, store.Put(store.Record{Key: key})); err != nil {
				t.Fatal(err)
			}
		}
		if got := drain.Warnings(e); len(got) != want {
			t.Errorf("%d warnings, want %d: %v", len(got), want, got)
		}
	}
	f("new", "new", []string{"old/m1"}, 1)
	f("new", "new", []string{"old/m1", "new/m1"}, 0)
	f("new", "new", []string{"old/m2"}, 0)     // it has gone with its domain
	f("new old", "new", []string{"old/m1"}, 0) // a namesake
}

// TestWarningOfDrainedZone: the name of a zone is any text, and operators paste the command into a shell.
func TestWarningOfDrainedZone(t *testing.T) {
	e := &Env{Store: store.New(store.Options{})}
	var err error
	if e.Router, err = balancer.NewRouter(balancer.Config{}, balancer.Options{}); err != nil {
		t.Fatal(err)
	}
	e.Add(drains())
	e.Store.Load(nil)
	r := store.Record{Key: balancer.ZoneID("rack 1")}
	r.Number = 1
	e.Table(Drains).Take(store.Elsewhere, r)
	if list := drains().Warnings(e); len(list) != 1 || !strings.Contains(list[0].Text, `"jetway undrain --zone 'rack 1'"`) {
		t.Error(list)
	}
}

func TestUndrainMemberThatHasGone(t *testing.T) {
	e, kind := withStoredTenants(t, &batches{}), drains()
	e.Add(kind)
	for _, key := range []string{"web/w1", "web/w2", "api/w2", balancer.ZoneID("w3")} {
		e.Table(Drains).Take(store.Here, store.Record{Key: key, Version: store.Version{Number: 1}})
	}
	f := func(id string, ends bool, left int) {
		t.Helper()
		_, err := kind.Ops[2].Run(&Call{Context: t.Context(), Env: e, Param: func(p Param) string { return map[string]string{"member": id}[p.Name] }})
		if n := len(inEffect(e.Table(Drains))); (err == nil) != ends || n != left {
			t.Errorf("%s: %v, and %d drains are left", id, err, n)
		}
	}
	f("w3", false, 4)
	f("w2", false, 4)
	f("w1", true, 3)
	f("api/w2", true, 2)
}
