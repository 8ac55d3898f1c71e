package order

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/proxy/cache"
)

// TestSamePurgeAtBothSides: each side of a partition carries out that of the other, although the earlier one has the later clock.
func TestSamePurgeAtBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var arrived atomic.Int32
		w := storetest.New(t, 1, func(p *storetest.Process) {
			e := storedTenantsIn(t, p.Store)
			e.Node, e.Cache = p.Node, cache.NewStore(nil)
			e.Add(purges())
			p.Store.Watch(func(kind string, _ store.Record, from store.Origin) {
				if kind == Purges && from == store.Elsewhere {
					arrived.Add(1)
				}
			})
			p.Value = &Call{Context: p.Ctx, Env: e}
		})
		ahead, other := w.Add("a", "", "a", "b"), w.Add("b", "", "a", "b")
		ahead.Skew = time.Hour
		a, b := w.Start(ahead).Value.(*Call), w.Start(other).Value.(*Call)
		time.Sleep(2 * time.Second)
		purgeAtBoth := func(params string) {
			mustRun(t, a, "POST /cache/purge", params)
			mustRun(t, b, "POST /cache/purge", params)
		}
		if purgeAtBoth("prefix=/a"); a.Table(Purges).Len() != 1 || arrived.Swap(0) != 2 {
			t.Errorf("connected peers have %d records of one purge, or have missed it", a.Table(Purges).Len())
		}
		w.Isolate(other)
		purgeAtBoth("prefix=/b")
		w.Heal()
		if time.Sleep(3 * time.Second); arrived.Load() != 2 {
			t.Errorf("%d of 2 purges have arrived", arrived.Load())
		}
	})
}

// TestSpellingOfPurgedHost: the cache has its responses under one form of a host, however an operator writes it.
func TestSpellingOfPurgedHost(t *testing.T) {
	e := storedTenantsIn(t, store.New(store.Options{}))
	e.Cache = cache.NewStore(nil)
	e.Add(purges())
	for written, want := range map[string]string{"[2001:DB8:0:0:0:0:0:1]": `"[2001:db8::1]"`, "Bücher.test": `"xn--bcher-kva.test"`} {
		mustRun(t, &Call{Context: t.Context(), Env: e}, "POST /cache/purge", "host="+written)
		if found := e.Table(Purges).Select(func(r store.Record) bool { return strings.Contains(r.Key, want) }); len(found) != 1 {
			t.Errorf("%s: the purge is for a host that no response has", written)
		}
	}
}
