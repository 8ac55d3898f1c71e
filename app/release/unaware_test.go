package release

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/balancer"
	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/test/harness"
)

// playApart gives orders to two peers that cannot reach each other, and returns what both then have, also after a restart.
// An order is the peer and a letter: s starts a release to green, b one back to blue, f finishes, x aborts. "|" begins the partition.
func playApart(t *testing.T, orders string) (result string) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.New(t, 1, func(p *storetest.Process) { p.Value = keeperWith(t, p.Store) })
		hosts := []*storetest.Host{w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")}
		processes := []*storetest.Process{w.Start(hosts[0]), w.Start(hosts[1])}
		for _, order := range strings.Fields(orders) {
			if time.Sleep(time.Second); order == "|" {
				w.Isolate(hosts[1])
				continue
			}
			switch k := processes[order[0]-'1'].Value.(*Keeper); order[1] {
			case 's':
				k.Start(t.Context(), Order{Service: "shop", To: "green", Tenants: []string{"acme"}})
			case 'b':
				k.Start(t.Context(), Order{Service: "shop", To: "blue", Tenants: []string{"acme"}})
			case 'f':
				k.Finish(t.Context(), Order{Service: "shop"})
			case 'x':
				k.Abort(t.Context(), Order{Service: "shop"})
			}
		}
		w.Heal()
		for range 2 {
			time.Sleep(5 * time.Second)
			for i, p := range processes {
				k := p.Value.(*Keeper)
				k.noteFinishes()
				r, _ := k.record("shop")
				if has := fmt.Sprint(r.State, " in ", k.domainOfAcme(), " ", r.Replaced); result == "" {
					result = has
				} else if has != result {
					t.Errorf("%s: %s, but also %s", orders, result, has)
				}
				w.Crash(hosts[i])
				processes[i] = w.Start(hosts[i])
			}
		}
	})
	return result
}

func TestStartThatMissedAFinish(t *testing.T) {
	harness.Thorough(t)
	for orders, want := range map[string]string{
		"| 1s 1f 2s":                "aborted in green map[blue:green]",
		"| 1s 1f 2s 2x":             "aborted in green map[blue:green]",
		"| 1s 1f 2s 2x 2s 2x 2s 2x": "aborted in green map[blue:green]",
		"| 1s 1f 1b 2s":             "aborted in green map[blue:green]",
		"1s 1f | 1b 1f 2b 2x":       "aborted in blue map[green:blue]",
		"| 1s 1f 2s 2f":             "finished in green map[blue:green]",
		"| 1s 1x 2s":                "running in green map[]",
		"1s 1f | 2b":                "running in blue map[blue:green]",
		"1s | 1f 2x":                "aborted in blue map[]",
		"1s | 1f 2x 2s 2x 2s":       "running in green map[]",
		"1s 1f" + strings.Repeat(" 2b 1x", 2*knowsMax) + " 2b": "running in blue map[blue:green]",
	} {
		if got := playApart(t, orders); got != want {
			t.Errorf("%s: %s, want %s", orders, got, want)
		}
	}
}

// TestPeersAgreeAfterAnyOrders relies on the comparison in playApart.
func TestPeersAgreeAfterAnyOrders(t *testing.T) {
	harness.Thorough(t)
	random := rand.New(rand.NewPCG(1, 2))
	for range 30 {
		var orders []string
		for i := range 12 {
			if orders = append(orders, fmt.Sprintf("%d%c", 1+random.IntN(2), "sbffx"[random.IntN(5)])); i == 3 {
				orders = append(orders, "|")
			}
		}
		playApart(t, strings.Join(orders, " "))
	}
}

// arrival is the record of a release from blue. It has begun at a time in Unix milliseconds.
type arrival struct {
	service, to string
	state       balancer.ReleaseState
	began       int64
	knows       []int64
}

func (a arrival) at(k *Keeper) {
	r := Record{Release: balancer.Release{Service: a.service, From: "blue", To: a.to, State: a.state, Stages: []balancer.Stage{{Since: time.UnixMilli(a.began)}}}, Knows: a.knows}
	if a.state == balancer.Finished {
		r.Replaced = map[string]string{"blue": a.to}
	}
	if a.service != "shop" {
		r.SharedWith = []string{"shop"}
	}
	stored, _ := r.next()
	stored.Number = k.Table.Get(a.service).Number + 1
	k.Table.Take(store.Elsewhere, stored)
	k.noteFinishes()
}

func TestWhichFinishCounts(t *testing.T) {
	f := func(name, want string, list ...arrival) {
		t.Helper()
		k := newKeeper(t, t.TempDir())
		for _, a := range list {
			a.at(k)
		}
		if r, _ := k.record(list[len(list)-1].service); fmt.Sprint(r.State, " ", r.Replaced) != want {
			t.Errorf("%s: %s %v, want %s", name, r.State, r.Replaced, want)
		}
	}
	first := arrival{"shop", "green", balancer.Finished, 20, []int64{0}}
	f("a service with the same members", "aborted map[blue:green]", first, arrival{"api", "empty", balancer.Running, 30, []int64{0}})
	f("one that knows the finish", "running map[]", first, arrival{"api", "empty", balancer.Running, 30, []int64{0, 20}})
	f("a second finish by a slow clock", "aborted map[blue:empty]", first, arrival{"shop", "empty", balancer.Finished, 10, []int64{20}},
		arrival{"shop", "green", balancer.Running, 30, []int64{20}})

	k := newKeeper(t, t.TempDir())
	first.at(k)
	if known := k.knownOf(&Record{Release: balancer.Release{Service: "api", SharedWith: []string{"shop"}}}); fmt.Sprint(known) != "[0 20]" {
		t.Errorf("a service with the same members knows %v", known)
	}
}

// TestLaterFinishReportsNoAbort: a peer that has been away gets the last finish before the record that replaces its own.
func TestLaterFinishReportsNoAbort(t *testing.T) {
	k := newKeeper(t, t.TempDir())
	arrival{"shop", "green", balancer.Running, 10, []int64{0}}.at(k)
	k.OnChange = func(r *Record) { t.Errorf("the release is reported as %s", r.State) }
	k.finishTable.Take(store.Elsewhere, store.Record{Key: "shop", Version: store.Version{Number: 20}, Value: `{"began": 20}`})
}

// TestSimultaneousOrders: of a finish and an abort at connected peers, only one is confirmed.
func TestSimultaneousOrders(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			w := storetest.New(t, seed, func(p *storetest.Process) { p.Value = keeperWith(t, p.Store) })
			x, y := w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")
			a, b := w.Start(x).Value.(*Keeper), w.Start(y).Value.(*Keeper)
			time.Sleep(time.Second)
			if _, _, err := a.Start(t.Context(), Order{Service: "shop", To: "green", Percent: 5}); err != nil {
				t.Fatal(err)
			}
			aborted := make(chan error)
			go func() { _, _, err := b.Abort(t.Context(), Order{Service: "shop"}); aborted <- err }()
			_, _, err := a.Finish(t.Context(), Order{Service: "shop"})
			if other := <-aborted; (err == nil) == (other == nil) {
				t.Errorf("seed %d: finish: %v; abort: %v", seed, err, other)
			}
		})
	}
}
