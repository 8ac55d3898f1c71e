package orders

import (
	"path/filepath"
	"testing"

	"jetway/test/harness"
)

// TestLastRelease: orders pass between this tree and the last release, as peers, as sites, and in upgrades in both directions.
func TestLastRelease(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	_, last := harness.LastRelease(t)
	// begin starts the first load balancer with the last release.
	begin := func(t *testing.T, sites ...string) *table {
		t.Parallel()
		f := newFleet(t, sites...)
		x := &table{fleet: f, a: f.all[0], b: f.all[len(sites)-1], last: map[string]int{}}
		x.a.program = filepath.Join(t.TempDir(), "jetway")
		harness.InstallCopy(t, x.a.program, last)
		f.start()
		return x
	}
	// give gives the next order of each kind, and waits for its effect.
	give := func(x *table, at *balancer, all ...*balancer) {
		x.t.Helper()
		for _, k := range kinds() {
			if k.oneSite && x.a.Site != x.b.Site {
				continue
			}
			x.last[k.name]++
			harness.EventuallyNil(x.t, k.name+" at "+at.Name, func() error { return k.give(at, x.last[k.name]).err() })
		}
		x.page.Add(1)
		if err := at.post("/cache/purge?all=true").err(); err != nil {
			x.t.Error(err)
		}
		x.await(all...)
	}
	for name, sites := range map[string][]string{"peers": {"eu", "eu"}, "sites": {"eu", "us"}} {
		t.Run(name, func(t *testing.T) {
			x := begin(t, sites...)
			for _, at := range []*balancer{x.a, x.b, x.b, x.a, x.b} {
				give(x, at, x.all...)
			}
			x.a.KillAll()
			harness.InstallCopy(t, x.a.program, harness.Binary(t))
			x.a.restart(t)
			x.settle()
			x.holds(x.all...)
		})
	}
	t.Run("site that is away", func(t *testing.T) {
		x := begin(t, "eu", "us")
		x.holds(x.a) // which fills its cache
		x.cut(harness.Closed, x.a, x.b)
		x.page.Add(1)
		x.last["keys"]++
		for _, path := range []string{"/cache/purge?all=true", "/api-keys/" + hashOfKey(1) + "/revoke"} {
			if r := x.b.post(path); r.status != 200 || len(r.Lacking) != 1 {
				t.Errorf("%s: %d %s", path, r.status, r.text)
			}
		}
		x.heal()
		x.await(x.a)
	})
	t.Run("upgrade in place, and back", func(t *testing.T) {
		x := begin(t, "eu")
		for _, program := range []string{harness.Binary(t), last, harness.Binary(t)} {
			give(x, x.a, x.a)
			harness.InstallCopy(t, x.a.program, program)
			x.a.upgrade(t)
			x.await(x.a)
		}
		x.a.KillAll()
		x.a.restart(t)
		x.holds(x.a)
	})
	t.Run("restarts, there and back", func(t *testing.T) {
		x := begin(t, "eu")
		for _, program := range []string{harness.Binary(t), last, harness.Binary(t)} {
			give(x, x.a, x.a)
			x.a.Stop()
			harness.InstallCopy(t, x.a.program, program)
			x.a.restart(t)
			x.holds(x.a)
		}
	})
}

// TestIDsBesideLastRelease: two new peers give out IDs while a third one is not upgraded yet.
func TestIDsBesideLastRelease(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := newFleet(t, "eu", "eu", "eu")
	_, f.all[2].program = harness.LastRelease(t)
	f.start()
	if a, b := f.all[0].newID("one"), f.all[1].newID("two"); a == 0 || b == 0 || a == b {
		t.Errorf("the IDs are %d and %d", a, b)
	}
}
