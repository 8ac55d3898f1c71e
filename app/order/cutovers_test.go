package order

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// routingWith returns services like "web: web cell". The first domain of each has its tenants, and domains with one name are shared.
func routingWith(tenants []tenant.Entry, services ...string) balancer.Config {
	list, _ := tenant.NewList(tenants, nil)
	resolver, _ := tenant.NewResolver(tenant.Config{}, list)
	routing, defined := balancer.Config{Tenants: resolver}, map[string]bool{}
	for _, line := range services {
		service, domains, _ := strings.Cut(line, ": ")
		for i, domain := range strings.Fields(domains) {
			c := balancer.ClusterConfig{Service: service, Key: balancer.ClusterID{Domain: domain, SubDomain: balancer.DefaultSubDomain}, Hosts: []string{service + ".test"}}
			if defined[domain] {
				c.Key = c.Key.For(service)
			}
			if defined[domain] = true; i == 0 {
				c.TenantRanges, _ = tenant.ParseRanges("*")
			}
			routing.Clusters = append(routing.Clusters, c)
		}
	}
	return routing
}

var onlyAcme = []tenant.Entry{{Name: "acme", ID: 1}}

// afterCutover returns a router in which acme is in the domain cell, for web and api.
func afterCutover(t *testing.T) *balancer.Router {
	book := orders.NewBook(store.New(store.Options{}))
	router, err := balancer.NewRouter(routingWith(onlyAcme, "web: web cell", "api: web cell"), balancer.Options{Orders: book})
	if err != nil {
		t.Fatal(err)
	}
	place := orders.Place{Number: 1, Domain: "cell", Cutover: 1}
	book.Merge(func(string) tenant.ID { return 1 }, &orders.Record{Tenant: "acme", ChangedAt: time.Now().UnixMilli(), Places: map[string]orders.Place{"web": place, "api": place}})
	return router
}

// TestWarningOfMissingDomain: such a file is refused, but a load balancer with an empty folder can start with it.
func TestWarningOfMissingDomain(t *testing.T) {
	f := func(next balancer.Config, isLost bool) {
		t.Helper()
		router := afterCutover(t)
		router.Configure(next)
		if warnings := lostCutovers(router.Table()); strings.Contains(fmt.Sprint(warnings), "tenant acme gets 503") != isLost {
			t.Errorf("the warnings are %v", warnings)
		}
	}
	f(routingWith(onlyAcme, "web: web cell2", "api: web cell2"), true)
	f(routingWith(onlyAcme, "web: web", "api: web"), true)
	f(routingWith(onlyAcme, "web: web2 cell", "api: web2 cell"), false)
	f(routingWith(onlyAcme, "shop: shop"), false)
	f(routingWith([]tenant.Entry{{Name: "bolt", ID: 2}}, "web: web", "api: web"), false) // the tenant has left with its domain
}

func TestOnlyCutoversThatCountAreListed(t *testing.T) {
	f := func(want string, services ...string) {
		t.Helper()
		router, got := afterCutover(t), ""
		router.Configure(routingWith(onlyAcme, services...))
		tenantsInEffect(&Env{Router: router}, 10, func(item Item) {
			text, _, _ := strings.Cut(item.Text, ",")
			got += text + ": " + strings.TrimSuffix(item.End, " --to DOMAIN --cutover -- COMMAND") + ". "
		})
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("placed in cell in service api: jetway move acme. placed in cell in service web: jetway move acme. ", "web: web cell", "api: web cell")
	f("placed in cell in service web: jetway move acme. ", "web: web cell", "rest: web cell")
	f("placed in cell in service web: jetway move acme --service web. ", "web: web cell", "api: api")
	f("", "shop: shop")
}

// TestMoveToItsPlaceNeedsNoCommand: to undo it would take the tenant to a domain that is not its own.
func TestMoveToItsPlaceNeedsNoCommand(t *testing.T) {
	e, _ := withDeletions(t, &slowDirectory{})
	e.Router.Configure(routingWith(onlyAcme, "web: web cell"))
	f := func(from, to, want string) {
		t.Helper()
		e.Router.SetMove(balancer.Move{Tenant: "acme", ID: 1, From: from, To: to, Begun: true, StayTill: time.Date(2999, 1, 2, 0, 0, 0, 0, time.UTC)}, true)
		var got string
		if movesInEffect(e, 10, func(item Item) { got += item.Text + ": " + item.End }); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("web", "cell", "from web to cell: jetway move acme --undo")
	f("cell", "web", "from cell to web, until 2999-01-02 00:00:00 UTC: ")
}

// TestSecondMoveEndsAtItsPlace: to undo it would take the tenant back and forth between two other domains.
func TestSecondMoveEndsAtItsPlace(t *testing.T) {
	f := func(want string, services ...string) {
		t.Helper()
		e, _ := withDeletions(t, &slowDirectory{})
		e.Router.Configure(routingWith(onlyAcme, services...))
		e.Router.SetMove(balancer.Move{Tenant: "acme", ID: 1, From: "b", To: "c", Begun: true}, true)
		var got string
		if movesInEffect(e, 10, func(item Item) { got += item.End }); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("jetway move acme --to a --service web", "web: a b c", "api: api a")
	f("jetway move acme --to b --service api && jetway move acme --to a --service web", "web: a b c", "api: b c")
}

// TestMoveWaitsForPeerWithoutItsDomain: that one needs it as soon as it gets the domain.
func TestMoveWaitsForPeerWithoutItsDomain(t *testing.T) {
	m := balancer.Move{Tenant: "acme", ID: 1, From: "web", To: "cell", Begun: true}
	for file, hasTarget := range map[string]bool{"web: cell web": true, "web: web": false} {
		e, _ := withDeletions(t, &slowDirectory{})
		e.Router.Configure(routingWith(onlyAcme, file))
		for _, atAsker := range []bool{true, false} {
			if got := moves().Records(e).Settled(store.Record{Key: m.Key(), Value: encode(endingMove{m, atAsker})}); got != (atAsker == hasTarget) {
				t.Errorf("%q agrees: %v, and the one that asks has the domain: %v", file, got, atAsker)
			}
		}
		e.Router.SetMove(m, true)
		if got := fmt.Sprint(moves().Warnings(e)); strings.Contains(got, "there is no domain cell") == hasTarget {
			t.Errorf("%q warns %s", file, got)
		}
	}
}
