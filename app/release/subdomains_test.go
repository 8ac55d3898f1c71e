package release

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/tenant"
)

// withClusters returns clusters like "blue/mgt", each with a member and the host of its sub-domain. One that ends in * has the tenants.
func withClusters(names string) (routing balancer.Config, members []balancer.Member) {
	routing, _ = configure("")
	routing.Clusters = nil
	for name := range strings.FieldsSeq(names) {
		name, isShared := strings.CutSuffix(name, "*")
		domain, sub, _ := strings.Cut(name, "/")
		c := balancer.ClusterConfig{Service: "shop", Key: balancer.ClusterID{Domain: domain, SubDomain: sub}, Hosts: []string{sub + ".test"}, Balance: "round_robin"}
		if isShared {
			c.TenantRanges, _ = tenant.ParseRanges("*")
		}
		routing.Clusters = append(routing.Clusters, c)
		members = append(members, balancer.Member{ID: name, Domain: domain, SubDomains: []string{sub}, Host: "127.0.0.1", HTTP: uint16(80 + len(members)), Weight: 1})
	}
	return routing, members
}

func (k *Keeper) useClusters(names string) {
	routing, members := withClusters(names)
	k.Router.Configure(routing)
	k.Router.SetMembers(members)
}

// releasedToGreen returns a Keeper that has got these clusters after a release from blue to green.
func releasedToGreen(t *testing.T, clusters string) *Keeper {
	t.Helper()
	k := newKeeper(t, t.TempDir())
	if err := cmp.Or(startRelease(t, 100)(k), finishRelease(t)(k)); err != nil {
		t.Fatal(err)
	}
	k.useClusters(clusters)
	return k
}

func TestResultEndsWithItsHosts(t *testing.T) {
	f := func(clusters string, want bool) {
		t.Helper()
		if k := releasedToGreen(t, clusters); k.forgetReplaced(t.Context(), k.all()[0]) != want {
			t.Errorf("the result is %v", k.all()[0].Replaced)
		}
	}
	f("blue/mgt* green/worker*", true)
	f("blue/mgt* blue/worker green/worker*", true)
	f("blue/mgt* blue/worker* green/worker", false)
	f("blue/mgt* green/mgt green/worker*", false)
}

func TestFinishMovesOnlyReleasedHosts(t *testing.T) {
	const blue, refusal = "blue/worker* blue/mgt* ", "lists mgt.test"
	f := func(clusters, to, want string) *Keeper {
		t.Helper()
		k := releasedToGreen(t, clusters)
		if _, _, err := k.Start(t.Context(), Order{Service: "shop", From: "green", To: to, Percent: 100}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		return k
	}
	f(blue+"green/worker red/worker red/mgt", "red", refusal)   // it would go to red without a step
	f(blue+"green/worker green/mgt red/worker", "red", refusal) // it would go back to blue
	f(blue+"green/worker", "blue", "<nil>")
	k := f(blue+"green/worker red/worker red/preview", "red", "<nil>")
	k.useClusters(blue + "green/worker red/worker red/mgt")
	if err := finishRelease(t)(k); !strings.Contains(fmt.Sprint(err), refusal) {
		t.Errorf("the finish: %v", err)
	}
}

func TestPeerRefusesToMoveOtherHosts(t *testing.T) {
	followed := releasedToGreen(t, "green/worker* green/mgt* red/worker")
	lagging := releasedToGreen(t, "blue/worker* blue/mgt* green/worker green/mgt red/worker")
	if _, _, err := followed.Start(t.Context(), Order{Service: "shop", To: "red", Percent: 100}); err != nil {
		t.Fatal(err)
	}
	if err := lagging.checkOrder(followed.Table.Get("shop")); !strings.Contains(fmt.Sprint(err), "lists mgt.test") {
		t.Error(err)
	}
}

func TestPeerInUpgradeRefusesOnlyStart(t *testing.T) {
	const clusters = "green/worker* green/mgt* red/worker red/mgt"
	first, peer, upgraded := releasedToGreen(t, clusters), releasedToGreen(t, clusters), errors.New("upgraded")
	if _, _, err := first.Start(t.Context(), Order{Service: "shop", To: "red", Percent: 10}); err != nil {
		t.Fatal(err)
	}
	for k, want := range map[*Keeper]error{peer: upgraded, first: nil} {
		k.CheckNamesStay = func() error { return upgraded }
		if err := k.Table.Check(first.Table.Get("shop")); err != want {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestReminderKeepsNeededDomain(t *testing.T) {
	f := func(clusters, placedIn, want string) {
		t.Helper()
		k, numbers := releasedToGreen(t, clusters), new(tenant.PlanNumbers)
		routing, _ := withClusters(clusters)
		list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1, Domain: placedIn}}, numbers)
		routing.Tenants, _ = tenant.NewResolver(tenant.Config{DirectoryPlaces: true}, list)
		routing.Tenants.SetPlans(nil, numbers)
		k.Router.Configure(routing)
		if got := fmt.Sprint(k.Statuses()[0].Notes); !strings.HasSuffix(got, want) {
			t.Errorf("%s, want %s", got, want)
		}
	}
	f("blue/worker* green/worker", "", "remove blue]")
	f("blue/worker* blue/mgt* green/worker", "", "remove green]")
	f("blue/worker green/worker", "blue", "remove green]")
	f("blue/worker green/worker", "green", "[]")
}

// ruleToMgt is filters with a rule for the sub-domain mgt.
type ruleToMgt struct{ balancer.Filters }

func (f ruleToMgt) Common(balancer.Filters) balancer.Filters { return f }
func (ruleToMgt) SubDomainRules() []balancer.SubDomainRule {
	return []balancer.SubDomainRule{{SubDomain: "mgt"}}
}

func TestReleaseNeedsSubDomainOfRule(t *testing.T) {
	f := func(filters balancer.Filters, membersUp int, want string) {
		t.Helper()
		k := newKeeper(t, t.TempDir())
		routing, members := withClusters("blue/worker* green/worker blue/mgt* green/mgt")
		for i := range 2 {
			routing.Clusters[i].Filters, routing.Clusters[2+i].Hosts = filters, nil
		}
		k.Router.Configure(routing)
		k.Router.SetMembers(members[:membersUp])
		if err := startRelease(t, 10)(k); fmt.Sprint(err) != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	f(ruleToMgt{}, 4, "<nil>")
	f(ruleToMgt{}, 3, "no member of green/mgt is up")
	f(ruleToMgt{}, 2, "<nil>") // blue has none either
	f(nil, 3, "<nil>")
}
