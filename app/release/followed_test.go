package release

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/balancer"
	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/test/harness"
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

// withSubDomains returns the configuration of a file. Members like "mgt1" are in a sub-domain of their own.
func withSubDomains(file Members) (balancer.Config, Members) {
	members := maps.Clone(file)
	var clusters []string
	for domain, list := range file {
		for member := range strings.FieldsSeq(list) {
			key := domain + "/worker"
			if strings.Contains(member, "+") {
				continue
			} else if strings.HasPrefix(member, "mgt") {
				key = domain + "/mgt"
			}
			if members[key] += " " + member; domain == "blue" {
				key += "*"
			}
			clusters = append(clusters, key)
		}
	}
	slices.Sort(clusters)
	routing, _ := withClusters(strings.Join(slices.Compact(clusters), " "))
	return routing, members
}

func (p *pair) configure(k *Keeper, file Members, undoes bool) {
	routing, members := withSubDomains(file)
	k.Reconfigure(members, undoes, func() { k.Router.Configure(routing) })
}

func (p *pair) expectRefusal(name string, file Members, want bool) {
	p.t.Helper()
	time.Sleep(time.Second)
	routing, members := withSubDomains(file)
	if err := p.keeper(name).CheckMembers(members, routing.Clusters); (err != nil) != want {
		p.t.Errorf("%v: %v", file, err)
	}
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
	harness.Thorough(t)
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
	f("the service is away for a while", func(p *pair) {
		p.reload("a", Members{})
		p.reload("b", Members{})
		if a := p.keeper("a"); a.forgetReplaced(p.t.Context(), a.all()[0]) {
			p.t.Error("the record has lost the result")
		}
		p.reload("a", duringRelease)
		p.expect("a", "v2")
		p.restart("b", duringRelease)
		p.expect("b", "v2")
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
	f("the next release begins while a peer with its file is away", func(p *pair) {
		p.reload("b", duringRelease)
		p.Crash(p.hosts["b"])
		p.reload("a", nextRelease)
		if err := startRelease(p.t, 0.01)(p.keeper("a")); err != nil {
			p.t.Fatal(err)
		}
		for range 2 {
			p.restart("b", duringRelease)
			p.expect("b", "v2")
		}
		p.reload("b", Members{"blue": "v1", "green": "v2 v2b"})
		p.expect("b", "v2 v2b")
		if got := fmt.Sprint(p.keeper("b").Warnings()); !strings.Contains(got, "only at this load balancer, green still serves") {
			p.t.Error(got)
		}
		p.restart("b", nextRelease)
		p.expect("b", "v2")
		p.reload("a", duringRelease) // the operator wants the first version back
		p.reload("b", duringRelease)
		p.expect("a", "v1")
		p.expect("b", "v1")
		p.restart("b", duringRelease)
		p.expect("b", "v1")
	})
	for name, later := range map[string]Members{"moved": {"blue": "v2b", "green": "v3"}, "back": {"blue": "v1", "green": "v3"}, "reused": {"blue": "v2b", "green": "v2"}} {
		f("a peer is away for the next start, and returns with a still later file: "+name, func(p *pair) {
			p.reload("b", duringRelease)
			p.Crash(p.hosts["b"])
			p.reload("a", nextRelease)
			if err := startRelease(p.t, 0.01)(p.keeper("a")); err != nil {
				p.t.Fatal(err)
			}
			p.reload("a", later)
			p.restart("b", later)
			p.expect("b", later["blue"])
			p.reload("b", duringRelease)
			p.expect("b", "v1")
		})
	}
	for name, file := range map[string]Members{"later": nextRelease, "earlier": {"blue": "v0", "green": "v1"}} {
		f("a peer with a "+name+" file hears of the finish before the notes", func(p *pair) {
			p.Crash(p.hosts["b"])
			p.reload("a", duringRelease)
			a := p.keeper("a")
			note := a.sightingTable.Get(a.sightingKey("shop", "blue"))
			p.Crash(p.hosts["a"])
			p.restart("b", file)
			p.keeper("b").sightingTable.Take(store.Here, note)
			if name == "later" {
				p.expect("b", "v2")
			}
			p.restart("a", duringRelease)
			p.expect("a", "v2")
		})
	}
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
	both := Members{"blue": "v1 mgt1", "green": "v2 mgt2"}
	for name, files := range map[string][3]Members{
		"a typo":                   {workersAlone, {"blue": "typo mgt", "green": "v3 mgt3"}, {"blue": "v2 mgt", "green": "v3 mgt3"}},
		"one sub-domain at a time": {both, {"blue": "v2 mgt1", "green": "v3 mgt2"}, {"blue": "v2 mgt2", "green": "v3 mgt3"}},
		"an old member is left":    {duringRelease, {"blue": "v1 v2", "green": "v3"}, nextRelease},
	} {
		f(name, func(p *pair) {
			wrong, right := files[1], files[2]
			p.reload("a", files[0])
			p.expectRefusal("a", wrong, name != "a typo") // that looks like new addresses for both versions
			p.expectRefusal("a", right, false)
			p.restart("a", wrong)
			if got := fmt.Sprint(p.keeper("a").Warnings()); !strings.Contains(got, "green/worker that were not released") {
				p.t.Error(got)
			}
			p.expectRefusal("a", wrong, false)
			p.reload("a", right)
			p.expect("a", right["blue"])
		})
	}
	f("one sub-domain moves, and the other gets another server", func(p *pair) {
		half := Members{"blue": "v2 mgt1", "green": "mgt2b"}
		p.reload("a", both)
		p.expectRefusal("a", half, false)
		p.reload("a", half)
		if a := p.keeper("a"); len(a.Results(&a.all()[0])) == 0 {
			p.t.Error("mgt is back at the old version")
		}
		p.expectRefusal("a", Members{"blue": "v2 mgt1", "green": "v3 mgt2b"}, true)
	})
	f("the peers have different old members", func(p *pair) {
		p.reload("b", Members{"blue": "v1b", "green": "v2"})
		p.reload("a", duringRelease)
		p.expect("a", "v2")
		p.reload("a", Members{"blue": "v1 v2", "green": "v2"})
		p.expect("a", "v2")
	})
	f("the next version comes too early", func(p *pair) {
		p.reload("a", Members{"blue": "v1", "green": "v3"}, nextRelease)
		p.expect("a", "v2")
	})
	f("members move one by one", func(p *pair) {
		p.reload("a", Members{"blue": "v1", "green": "v2 v2b"}, Members{"blue": "v1 v2", "green": "v2b"})
		p.expect("a", "v2b")
		p.reload("a", Members{"blue": "v2 v2b", "green": "v3"})
		p.expect("a", "v2 v2b")
	})
	f("both versions get other servers", func(p *pair) {
		other := Members{"blue": "v1b", "green": "v2b"}
		p.reload("b", duringRelease)
		p.reload("a", Members{"blue": "v1", "green": "v2b"})
		p.expectRefusal("a", other, false)
		p.reload("a", other)
		p.expectRefusal("b", other, false)
		p.expect("a", "v2b")
	})
	f("both get other servers at once, and then it ends", func(p *pair) {
		next := Members{"blue": "v2b", "green": "v3"}
		p.reload("a", Members{"blue": "v1b", "green": "v2b"}, Members{"blue": "v1b v2b", "green": "v2b"})
		p.expect("a", "v2b")
		p.reload("a", next)
		p.expect("a", "v2b")
		p.restart("b", next)
		p.expect("b", "v2b")
	})
	f("their new servers are mixed up at first", func(p *pair) {
		right := Members{"blue": "v1b", "green": "v2b"}
		p.reload("a", Members{"blue": "v2b", "green": "v1b"}, right)
		p.expect("a", "v2b")
		p.restart("a", right)
		p.expect("a", "v2b")
		p.reload("a", Members{"blue": "v2b", "green": "v3"})
		p.expect("a", "v2b")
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
