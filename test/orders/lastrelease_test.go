package orders

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestLastRelease: orders pass between this tree and the last release, as peers, as sites, and in upgrades in both directions.
func TestLastRelease(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	_, last := harness.LastRelease(t)
	install := func(t *testing.T, b *balancer, from string) {
		program, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		harness.Install(t, b.program, program)
	}
	// begin starts the first load balancer with the last release.
	begin := func(t *testing.T, sites ...string) *table {
		t.Parallel()
		f := newFleet(t, sites...)
		x := &table{fleet: f, a: f.all[0], b: f.all[len(sites)-1], last: map[string]int{}}
		x.a.program = filepath.Join(t.TempDir(), "jetway")
		install(t, x.a, last)
		f.start()
		return x
	}
	// give gives the next order of each kind, and waits for its effect. The last release does not wait for it itself.
	give := func(x *table, at *balancer, all ...*balancer) {
		x.t.Helper()
		for _, k := range kinds() {
			if k.isNew || k.oneSite && x.a.site != x.b.site {
				continue
			}
			x.last[k.name]++
			harness.EventuallyNil(x.t, k.name+" at "+at.name, func() error {
				r := k.give(at, x.last[k.name])
				if strings.Contains(r.text, "run the command on the leader") {
					r = k.give(x.others(at)[0], x.last[k.name])
				}
				return r.err()
			})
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
			install(t, x.a, harness.Binary(t))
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
			install(t, x.a, program)
			x.a.upgrade(t)
			x.await(x.a)
		}
		x.a.KillAll()
		x.a.restart(t)
		x.holds(x.a)
	})
	for _, disturbed := range []int{2, 3} {
		t.Run(fmt.Sprintf("going back with an order during %d starts", disturbed), func(t *testing.T) {
			x := begin(t, "eu")
			install(t, x.a, harness.Binary(t))
			x.a.upgrade(t)
			x.a.must(t, "weight shopb1 100")
			harness.Install(t, x.a.program, fmt.Appendf(nil, `#!/bin/sh
if [ "$1" = run ]; then
	echo >>%[1]q
	n=$(wc -l <%[1]q) # the first start only finds out that the release needs the old files
	[ $n -gt 1 -a $n -le %[2]d ] && %[3]q weight shopb1 $n --admin unix:%[4]q
fi
exec %[5]q "$@"
`, filepath.Join(t.TempDir(), "starts"), disturbed+1, harness.Binary(t), x.a.Socket(), last))
			out, err := x.a.Upgrade(t)
			if isRefused := strings.Contains(out, "an order was given"); isRefused != (disturbed == 3) || isRefused != (err != nil) {
				t.Fatalf("%v: %s", err, out)
			}
			harness.Eventually(t, "the last order counts", func() bool {
				return strings.Contains(x.a.api("GET", "/members/shopb1").text, fmt.Sprintf(`"weight": %d,`, disturbed+1))
			})
		})
	}
	t.Run("going back with a block", func(t *testing.T) {
		x := begin(t, "eu")
		install(t, x.a, harness.Binary(t))
		x.a.upgrade(t)
		if err := x.a.post("/blocks?address=192.0.2.0/24").err(); err != nil {
			t.Fatal(err)
		}
		install(t, x.a, last)
		x.a.upgrade(t)
		harness.Eventually(t, "the warning", func() bool { return strings.Contains(x.a.Log(), "0.3.0 ignores blocks") })
	})
	t.Run("downgrade", func(t *testing.T) {
		x := begin(t, "eu")
		give(x, x.a, x.a)
		x.a.Stop()
		install(t, x.a, harness.Binary(t))
		x.a.restart(t)
		x.last["trace"] = 0 // the last release does not save these
		x.holds(x.a)
		give(x, x.a, x.a)
		x.a.Stop()

		if out, err := x.a.run(last, "run"); err == nil || !strings.Contains(out, "a newer Jetway has written it") {
			t.Fatalf("the last release on stale orders: %v\n%s", err, out)
		}
		if out, err := x.a.command(t, "downgrade"); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		install(t, x.a, last)
		x.a.restart(t)
		x.last["trace"] = 0
		x.await(x.a)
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
