package balancer

import (
	"fmt"
	"testing"
)

// TestShards: each tenant uses only its members. A member that is unavailable is replaced. One that
// crashed with a request of the tenant is not, so the tenant cannot crash more than its members.
func TestShards(t *testing.T) {
	testShards(t, 10) // so few that least_requests compares all of them
	testShards(t, 20)
}

func testShards(t *testing.T, members int) {
	t.Helper()
	const size = 3
	cfg := example(t)
	cfg.Clusters[0].TenantMembers, cfg.Clusters[0].Health = size, standard()
	now := int64(1000 * second)
	r, err := NewRouter(cfg, Options{Now: func() int64 { return now }})
	if err != nil {
		t.Fatal(err)
	}
	r.SetMembers(workers(members))
	route := func(name string) *RoutingDecision {
		t.Helper()
		d := &RoutingDecision{}
		if reason := r.Table().Route(&Request{Host: []byte("as.test"), Path: []byte("/t/" + name + "/"), Listener: "http", PublicPort: 80, Now: now}, d); reason != OK {
			t.Fatal(reason)
		}
		return d
	}
	shard := func(name string) map[*Endpoint]bool {
		t.Helper()
		d, found := route(name), map[*Endpoint]bool{}
		for range 500 {
			e := d.Pick(now, nil)
			found[e] = true
			e.BeginRequest()
			defer e.EndRequest()
		}
		return found
	}
	used := map[*Endpoint]bool{}
	for _, name := range []string{"t1", "t2", "t3", "t4", "t5", "t6", "t7", "t8", "t9", "t10"} {
		s := shard(name)
		if len(s) != size {
			t.Errorf("%s uses %d members, want %d", name, len(s), size)
		}
		for e := range s {
			used[e] = true
		}
	}
	if len(used) < members/2 {
		t.Errorf("10 tenants use only %d of %d members", len(used), members)
	}
	d := route("t1")
	before := shard("t1")
	gone := d.Pick(now, nil)
	d.View.RecordBroken(gone, d.Origin(&Request{}), now) // it has only closed an idle connection
	d.View.RecordRepeated(gone, d.Origin(&Request{}))
	d.View.RecordUnreachable(gone, now, now, "its host is down")
	if after := shard("t1"); len(after) != size || after[gone] {
		t.Errorf("%d members are left, want %d, because another one replaces %s", len(after), size, gone.Upstream.Member().ID)
	}
	crashed := map[*Endpoint]bool{}
	for range 50 { // the client repeats a request that crashes members
		now += second / 10
		if e := d.Pick(now, nil); !crashed[e] {
			crashed[e] = true
			d.View.RecordBroken(e, d.Origin(&Request{}), now)
			d.View.RecordRefused(e, now, now)
		}
	}
	if len(crashed) > size+1 { // one was replaced before
		t.Errorf("a tenant crashes %d members, want at most %d", len(crashed), size)
	}
	if len(before) != size || len(shard("t2")) != size {
		t.Error("the other tenants must still have their members")
	}
	now += 3600 * second // the members return,
	shard("t1")
	now += 60 * second // and their slow start ends
	down := shard("t1")
	for e := range down {
		d.View.RecordUnreachable(e, now, now, "its host is down")
	}
	for e := range shard("t1") {
		if down[e] {
			t.Errorf("no other member replaces %s, although it fails for another reason than before", e.Upstream.Member().ID)
		}
	}
	if a, b := shardByHash(route("t9"), 1, now), shardByHash(route("t9"), 2, now); !shard("t9")[a] || !shard("t9")[b] {
		t.Error("a hash selects a member that is not in the shard")
	}
}

func shardByHash(d *RoutingDecision, hash uint64, now int64) *Endpoint {
	d.Hash = hash
	return d.Pick(now, nil)
}

func TestShardsHaveNoIdleBackup(t *testing.T) {
	cfg, members, now := example(t), workers(4), int64(1000*second)
	cfg.Clusters[0].TenantMembers, cfg.Clusters[0].Health = 1, standard()
	members[0].Backup, members[1].Backup = true, true
	r, err := NewRouter(cfg, Options{Now: func() int64 { return now }})
	if err != nil {
		t.Fatal(err)
	}
	r.SetMembers(members)
	for i := 1; i <= 10; i++ {
		var d RoutingDecision
		r.Table().Route(&Request{Host: []byte("as.test"), Path: fmt.Appendf(nil, "/t/t%d/", i), Listener: "http", PublicPort: 80, Now: now}, &d)
		first := d.Pick(now, nil).Upstream
		if next := d.Pick(now, []*Upstream{first}); first.Member().Backup || next != nil {
			t.Errorf("tenant %d gets %s; a second member: %v", i, first.Member().ID, next != nil)
		}
	}
}
