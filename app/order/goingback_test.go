package order

import (
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/internal/store"
	"jetway/tenant/stored"
)

func TestLostInLastRelease(t *testing.T) {
	e := withStoredTenants(t, &batches{})
	e.Add(blocks(), drains(), weights())
	err := (&Call{Context: t.Context(), Env: e}).changeStored(func(w *stored.Draft) error {
		acme, err := w.Create("acme", 1, "")
		acme.SetSettings("allow_from=192.0.2.0/24")
		return err
	}, nil, nil)
	if lines := e.LostInLastRelease(); err != nil || len(lines) != 2 || !strings.Contains(lines[0], "export") {
		t.Fatalf("%v: %q", err, lines)
	}
	useFile(t, e, "name,id\nbolt,2\ncore,3\n")
	e.Book.NoteRename("bolt", 2) // it has got its name back
	if lines := e.LostInLastRelease(); len(lines) > 0 {
		t.Errorf("nothing is lost: %q", lines)
	}
	useFile(t, e, "name,id\nacme,1\nbolt,9\ncore,3\n")
	e.Table(Blocks).Take(store.Here, store.Record{Key: "192.0.2.1/32 0", Version: store.Version{Number: time.Now().UnixMilli()},
		Value: encode(Block{Address: "192.0.2.1", Until: time.Now().Add(time.Hour)})})
	all := strings.Join(e.LostInLastRelease(), "\n")
	for _, want := range []string{"its name now, such as bolt (1 ", "allow_from of tenants, such as that of acme (1 ", "blocks, such as that of 192.0.2.1 (1 "} {
		if !strings.Contains(all, want) {
			t.Errorf("%q is missing in: %s", want, all)
		}
	}
}

// TestOrdersLostByAddress: that release knows a member only by the ID that it has now.
func TestOrdersLostByAddress(t *testing.T) {
	router, err := balancer.NewRouter(routingWith(onlyAcme, "web: web"), balancer.Options{})
	if err != nil {
		t.Fatal(err)
	}
	e := &Env{Router: router, Store: store.New(store.Options{})}
	e.Add(drains(), weights())
	e.Table(Drains).Take(store.Here, store.Record{Key: "web/w@10.0.0.1"}, store.Record{Key: "web/other"})
	e.Table(Weights).Take(store.Here, store.Record{Key: "web/w", Value: "5@10.0.0.9"})
	f := func(want string, hosts ...string) {
		t.Helper()
		var members []balancer.Member
		for _, host := range hosts {
			m := balancer.Member{ID: "w", Domain: "web", DNSName: "web", Host: host, HTTP: 80}
			if len(hosts) > 1 {
				_, m.ID = m.IDs()
			}
			members = append(members, m)
		}
		router.SetMembers(members)
		if got := strings.Join(e.ordersUnderOtherID(), " "); got != want {
			t.Errorf("with %q: %q, want %q", hosts, got, want)
		}
	}
	f("web/w@10.0.0.1", "10.0.0.1")
	f("web/w", "10.0.0.1", "10.0.0.2")
	f("", "10.0.0.2")
	f("web/w@10.0.0.1") // the load balancer does not run
}
