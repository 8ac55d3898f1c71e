package balancer

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"jetway/test/harness"
)

type closer struct{ closed *int }

func (c closer) Close() error { *c.closed++; return nil }

// TestRebuildClosesUnusedEndpoints: each renewal of the files of member_tls gives a member new endpoints, which replace the old ones.
func TestRebuildClosesUnusedEndpoints(t *testing.T) {
	renewed := func(sum string) Config {
		cfg := example(t)
		c := &cfg.Clusters[0]
		c.MemberScheme, c.MemberTLS.CASum, c.Health = SchemeHTTPS, sum, standard()
		c.Health.Type, c.Health.Port = CheckTCP, 9000
		return cfg
	}
	closed := 0
	r, err := NewRouter(renewed("old"), Options{NewConnPool: func(*Endpoint) io.Closer { return closer{&closed} }})
	if err != nil {
		t.Fatal(err)
	}
	r.SetMembers([]Member{{ID: "w", Domain: "shared", Host: "127.0.0.1", HTTPS: 8443}})
	u := r.Table().Upstreams()[0]
	old := u.Endpoints()
	u.checks[0].failingEndpoint = old[0]
	if r.Configure(renewed("old")); closed != 0 || len(old) != 2 || !slices.Equal(u.Endpoints(), old) {
		t.Fatalf("the same configuration closed %d of %d endpoints", closed, len(old))
	}
	if r.Configure(renewed("new")); closed != 2 || len(u.Endpoints()) != 2 || slices.Contains(u.Endpoints(), old[0]) {
		t.Fatalf("%d endpoints were closed, and %d are left", closed, len(u.Endpoints()))
	}
	if u.checks[0].failingEndpoint != nil {
		t.Fatal("health checks still know the old endpoint")
	}
}

// reachedPool is a connection pool that says when its member was reachable.
type reachedPool func() time.Time

func (reachedPool) Close() error           { return nil }
func (p reachedPool) ReachedAt() time.Time { return p() }

// TestGoneMemberIsKnownBeforeItsSuccessor: a request that the new member refuses asks only once whether this is a restart.
func TestGoneMemberIsKnownBeforeItsSuccessor(t *testing.T) {
	var r *Router
	var before *Table
	at := time.Now()
	r, err := NewRouter(example(t), Options{NewConnPool: func(*Endpoint) io.Closer {
		return reachedPool(func() time.Time {
			if r.Table() != before {
				t.Error("requests can go to the new member already")
			}
			return at
		})
	}})
	if err != nil {
		t.Fatal(err)
	}
	list := workers(1)
	r.SetMembers(list)
	before = r.Table()
	list[0].HTTP++
	r.SetMembers(list)
	if got := view(t, r, "as.test").state.GoneReachedAt(); !got.Equal(at) {
		t.Errorf("the old member was reachable at %v, want %v", got, at)
	}
}

func TestRebuildKeepsWhatIsTheSame(t *testing.T) {
	closed := 0
	r, err := NewRouter(example(t), Options{NewConnPool: func(*Endpoint) io.Closer { return closer{&closed} }})
	if err != nil {
		t.Fatal(err)
	}
	list := workers(2)
	r.SetMembers(list)
	before := slices.Clone(r.Table().Upstreams())
	before[0].load.Add(1)
	r.SetDrained("w001", true)
	list[0].Weight, list[0].Zone = 5, "b"
	r.SetMembers(list)
	if got := r.Table().Upstreams(); got[0] != before[0] || got[1] != before[1] || got[0].Member().Weight != 5 {
		t.Fatal("a change of weight made a new upstream")
	}
	list[0].HTTP++
	r.SetMembers(list)
	if got := r.Table().Upstreams(); got[0] == before[0] || got[0].InFlight() != 0 || got[1] != before[1] {
		t.Fatal("a change of port kept the old upstream")
	}
	if closed == 0 {
		t.Fatal("the old upstream's connections were not closed")
	}
	r.SetMembers(list[:1])
	r.SetMembers(list)
	if got := r.Table().Upstreams(); got[1] == before[1] || !got[1].Draining() {
		t.Fatal("an operator's drain was forgotten with the member")
	}
}

func TestOrphansAndDoubles(t *testing.T) {
	m := member("shared", "w1", 8001, "worker", "mgt", "nope")
	r := newRouter(t, example(t), m, m, member("nowhere", "x", 1), member("jet", "y", 2, "mgt"))
	tb := r.Table()
	if len(tb.Upstreams()) != 1 || len(tb.Unused()) != 2 {
		t.Fatalf("%d upstreams, orphans %v", len(tb.Upstreams()), tb.Unused())
	}
	serves := 0
	for _, c := range tb.Clusters() {
		serves += len(c.Upstreams)
	}
	if serves != 2 {
		t.Fatalf("the member serves %d clusters, want 2", serves)
	}
}

// large returns the size that Jetway must support: 2,000 members in 200
// domains.
func large(t testing.TB) (Config, []Member) {
	cfg := Config{FailOver: true, Tenants: resolver(t, false), Listeners: []Listener{{"http", 80, false}, {"https", 443, true}}}
	var list []Member
	for d := range 200 {
		name := fmt.Sprintf("d%d", d)
		cfg.Clusters = append(cfg.Clusters, cluster(t, "s", name, "worker", fmt.Sprintf("%d-%d", d*10+1, d*10+10), fmt.Sprintf("h%d.test", d/10)))
		for i := range 10 {
			m := member(name, fmt.Sprintf("w%d", i), uint16(1000+d*10+i))
			m.HTTPS = 443
			m.Ports = []PortMapping{{8281, 9000}}
			list = append(list, m)
		}
	}
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return cfg, list
}

func BenchmarkRebuild(b *testing.B) {
	cfg, list := large(b)
	r := newRouter(b, cfg, list...)
	for b.Loop() {
		r.SetMembers(list)
	}
}

// TestRebuildIsFast counts allocations, and in its long form also takes the time.
func TestRebuildIsFast(t *testing.T) {
	cfg, list := large(t)
	r := newRouter(t, cfg, list...)
	if n := testing.AllocsPerRun(1, func() { r.SetMembers(list) }) / float64(len(list)); n > 20 {
		t.Fatalf("a rebuild allocates %.1f times for each member", n)
	}
	if !harness.Long() {
		return
	}
	best := time.Hour
	for range 10 {
		start := time.Now()
		r.SetMembers(list)
		best = min(best, time.Since(start))
	}
	if best > 100*time.Millisecond {
		t.Fatalf("a rebuild takes %v", best)
	}
}
