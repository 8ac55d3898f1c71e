package release

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store/storetest"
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
