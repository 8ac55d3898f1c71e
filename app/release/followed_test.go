package release

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/balancer"
	"jetway/internal/store/storetest"
)

// Configurations, by the servers of their domains. Blue has the tenants.
var (
	duringRelease = Members{"blue": "v1", "green": "v2"}
	beforeRelease = Members{"blue": "v1"} // also after it, if these servers have got the new version
	afterRelease  = Members{"blue": "v2"}
	nextRelease   = Members{"blue": "v2", "green": "v3"}
)

// pair is two load balancers with a release from blue to green.
type pair struct {
	*storetest.World
	t     *testing.T
	hosts map[string]*storetest.Host
	files map[string]Members
}

func (p *pair) keeper(name string) *Keeper { return p.ProcessOf(p.hosts[name]).Value.(*Keeper) }

func (p *pair) configure(k *Keeper, members Members, undoes bool) {
	routing, _ := configure("blue")
	routing.Clusters = slices.DeleteFunc(routing.Clusters, func(c balancer.ClusterConfig) bool { return members[c.Key.Domain] == "" })
	k.Reconfigure(members, undoes, func() { k.Router.Configure(routing) })
}

func (p *pair) reload(name string, files ...Members) {
	for _, members := range files {
		p.configure(p.keeper(name), members, false)
	}
}

func (p *pair) restart(name string, members Members) {
	p.Crash(p.hosts[name])
	time.Sleep(time.Second)
	p.files[name] = members
	p.Start(p.hosts[name])
	time.Sleep(time.Second)
	p.keeper(name).keepSightings()
}

// expect checks the servers of a tenant at a load balancer, after the peers have talked.
func (p *pair) expect(name, want string) {
	p.t.Helper()
	time.Sleep(time.Second)
	if k := p.keeper(name); k.Members[k.domainOfAcme()] != want {
		p.t.Errorf("%s sends the tenant to %s of %v, want %s", name, k.domainOfAcme(), k.Members, want)
	}
}

func TestEndOfFinishedRelease(t *testing.T) {
	f := func(name string, scene func(*pair)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &pair{t: t, hosts: map[string]*storetest.Host{}, files: map[string]Members{"a": duringRelease, "b": duringRelease}}
				p.World = storetest.New(t, 1, func(process *storetest.Process) {
					k := keeperWith(t, process.Store)
					k.Node, process.Value = process.Host.Name, k
					p.configure(k, p.files[k.Node], false)
				})
				for _, name := range []string{"a", "b"} {
					p.hosts[name] = p.Add(name, "", "a", "b")
					p.Start(p.hosts[name])
				}
				time.Sleep(time.Second)
				for _, do := range []func(*Keeper) error{startRelease(t, 100), finishRelease(t)} {
					if err := do(p.keeper("a")); err != nil {
						t.Fatal(err)
					}
				}
				scene(p)
			})
		})
	}
	f("a peer misses the end", func(p *pair) {
		p.Crash(p.hosts["b"])
		p.reload("a", afterRelease, nextRelease)
		p.expect("a", "v2")
		p.restart("a", Members{"blue": "more of v2", "green": "v3"})
		p.expect("a", "more of v2")
		p.restart("b", nextRelease)
		p.expect("b", "v2")
		a := p.keeper("a")
		if !a.forgetReplaced(p.t.Context(), a.all()[0]) {
			p.t.Error("the record keeps the result")
		}
	})
	f("peers skip the end, and the members have changed since", func(p *pair) {
		later := Members{"blue": "more of v2", "green": "v3"}
		p.Crash(p.hosts["b"])
		p.reload("a", later)
		p.expect("a", "more of v2")
		p.restart("b", later)
		p.expect("b", "more of v2")
	})
	f("a peer misses a finish and its end, and starts the next release", func(p *pair) {
		p.reload("a", nextRelease)
		p.reload("b", nextRelease)
		p.expect("b", "v2")
		p.Crash(p.hosts["b"])
		if err := cmp.Or(startRelease(p.t, 100)(p.keeper("a")), finishRelease(p.t)(p.keeper("a"))); err != nil {
			p.t.Fatal(err)
		}
		later := Members{"blue": "v3", "green": "v4"}
		p.reload("a", later)
		p.Crash(p.hosts["a"])
		p.restart("b", later)
		if err := startRelease(p.t, 0.01)(p.keeper("b")); err != nil {
			p.t.Fatal(err)
		}
		p.restart("a", later)
		p.expect("a", "v3")
		p.expect("b", "v3")
	})
	f("a peer keeps its file", func(p *pair) {
		p.reload("a", afterRelease, nextRelease)
		p.restart("b", duringRelease)
		p.expect("b", "v2")
		if err := startRelease(p.t, 0.01)(p.keeper("a")); err == nil || !strings.Contains(err.Error(), "at b: green still serves") {
			p.t.Error(err)
		}
		p.Crash(p.hosts["b"])
		if err := startRelease(p.t, 0.01)(p.keeper("a")); err != nil {
			p.t.Error(err)
		}
		p.expect("a", "v2")
	})
	f("in one change, and back", func(p *pair) {
		p.reload("a", nextRelease)
		p.expect("a", "v2")
		p.reload("a", duringRelease)
		p.expect("a", "v2")
	})
	// The first word is the checksum of all members.
	workersAlone := Members{"blue": "v1+mgt v1 mgt", "green": "v2+ v2"}
	nextWorkers := Members{"blue": "v2+mgt v2 mgt", "green": "v3+ v3"}
	f("a sub-domain was not released", func(p *pair) {
		p.reload("a", workersAlone, nextWorkers)
		p.expect("a", nextWorkers["blue"])
		p.restart("b", nextWorkers)
		p.expect("b", nextWorkers["blue"])
		p.reload("a", workersAlone)
		p.expect("a", workersAlone["green"])
	})
	f("the released members are in both domains first", func(p *pair) {
		p.reload("a", workersAlone, Members{"blue": nextWorkers["blue"], "green": workersAlone["green"]}, nextWorkers)
		p.expect("a", nextWorkers["blue"])
	})
	f("the new domain replaces a member that both have", func(p *pair) {
		p.reload("a", Members{"blue": "v1+mgt v1 mgt", "green": "v2+mgt v2 mgt"}, Members{"blue": "v1+mgt v1 mgt", "green": "other+ other"})
		p.expect("a", "other+ other")
	})
	f("a file from before a member went to the new domain", func(p *pair) {
		p.reload("a", workersAlone)
		p.restart("b", Members{"blue": "v1+v2+mgt v1 v2 mgt"})
		p.reload("b", workersAlone)
		p.expect("b", workersAlone["green"])
	})
	f("the old servers are updated", func(p *pair) {
		p.reload("a", beforeRelease, duringRelease)
		p.expect("a", "v1")
		p.expect("b", "v2")
		p.restart("b", duringRelease)
		p.expect("b", "v1")
	})
	f("a mistake is rolled back", func(p *pair) {
		p.reload("a", beforeRelease)
		p.configure(p.keeper("a"), duringRelease, true)
		p.expect("a", "v2")
	})
	f("a file from before the release", func(p *pair) {
		p.restart("b", beforeRelease)
		p.restart("a", duringRelease)
		p.reload("b", duringRelease)
		p.expect("a", "v2")
		p.expect("b", "v2")
	})
}

func startRelease(t *testing.T, percent float64) func(*Keeper) error {
	return func(k *Keeper) error {
		_, _, err := k.Start(t.Context(), Order{Service: "shop", To: "green", Percent: percent})
		return err
	}
}

func finishRelease(t *testing.T) func(*Keeper) error {
	return func(k *Keeper) error {
		_, _, err := k.Finish(t.Context(), Order{Service: "shop"})
		return err
	}
}
