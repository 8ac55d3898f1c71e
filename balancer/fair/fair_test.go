package fair

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"
)

const second = int64(time.Second)

// queue queues n requests, and appends id to started for each one that starts.
func queue(m *Member, c Claim, n, id int, now int64, started *[]int, requests *[]*Request) {
	for range n {
		r := &Request{}
		start := func(Result) { *started, *requests = append(*started, id), append(*requests, r) }
		if m.Start(r, c, true, now) {
			start(Started)
		} else {
			m.Wait(r, &Waiter{Claim: c, Done: start}, false, now)
		}
	}
}

// TestNothingWaitsAlone: a tenant that has the cluster to itself gets all that it asks for.
func TestNothingWaitsAlone(t *testing.T) {
	var c Cluster
	var m Member
	now := 100 * second
	m.Give(5, now)
	for i := range 1000 {
		if c.Use(1, now); !m.Start(&Request{}, Claim{Tenant: 1}, c.IsShared(now), now) {
			t.Fatalf("request %d waits", i)
		}
	}
	if c.Use(2, now); !c.IsShared(now+lately/2) || c.IsShared(now+lately+second) {
		t.Error("a second tenant does not make the cluster shared for a while")
	}
}

// TestOrder: waiting tenants get places by their weight, and their clients take turns.
func TestOrder(t *testing.T) {
	var m Member
	var started []int
	var requests []*Request
	now := second
	m.Give(12, now)
	queue(&m, Claim{Tenant: 1, Weight: 1, Client: 1}, 2000, 1, now, &started, &requests)
	queue(&m, Claim{Tenant: 1, Weight: 1, Client: 2}, 2000, 2, now, &started, &requests)
	queue(&m, Claim{Tenant: 2, Weight: 2}, 2000, 3, now, &started, &requests)
	for i := range 1400 {
		now += int64(10 * time.Millisecond)
		requests[i].End(false, now)
	}
	count := func(id int) int {
		return len(slices.DeleteFunc(slices.Clone(started[200:1400]), func(n int) bool { return n != id }))
	}
	if a, b, c := count(1), count(2), count(3); a < 180 || b < 180 || c < 740 {
		t.Errorf("of 1,200 places, the clients of a tenant get %d and %d, and a tenant of twice the weight %d", a, b, c)
	}
}

// TestClockSetBack: a wait ends in time although the time of day jumps back.
func TestClockSetBack(t *testing.T) {
	var l Lobby
	now, result := 7200*second, Result(-1)
	l.Wait(&Pass{}, &Waiter{Done: func(r Result) { result = r }}, Limits{Requests: 1}, now)
	now -= 3600 * second
	if l.Tick(time.Minute, now); result != -1 {
		t.Error("the wait ends early")
	}
	if l.Tick(time.Minute, now+61*second); result != Refused {
		t.Error("the wait does not end")
	}
}

// TestLobby: the first member gets only some requests at a time, and not only those of the tenant that came first.
func TestLobby(t *testing.T) {
	var l Lobby
	var started []int64
	passes := make([]Pass, 12)
	for i := range passes {
		w := &Waiter{Claim: Claim{Tenant: int64(i / 10)}}
		w.Done = func(Result) { started = append(started, w.Claim.Tenant) }
		if queued := l.Wait(&passes[i], w, Limits{Requests: 100, TenantRequests: 9}, second); queued != (i != 9) {
			t.Errorf("request %d is queued: %v", i, queued)
		}
	}
	if l.SetPlaces(2); !slices.Equal(started, []int64{1, 0}) {
		t.Errorf("requests of the tenants %v have started", started)
	}
	if passes[0].End(); len(started) != 3 || l.Waiting() != 8 {
		t.Errorf("after one has ended, %d have started and %d wait", len(started), l.Waiting())
	}
}

// TestConcurrentRequests: many goroutines share few places, and some give up. Nothing is left in the end.
func TestConcurrentRequests(t *testing.T) {
	var m Member
	m.Give(5, time.Now().UnixNano())
	var wg sync.WaitGroup
	for id := range 40 {
		wg.Go(func() {
			for i := range 100 {
				r, c, now := &Request{}, Claim{Tenant: int64(id % 3)}, time.Now().UnixNano()
				if done := make(chan Result, 1); !m.Start(r, c, true, now) {
					w := &Waiter{Claim: c, Done: func(is Result) { done <- is }}
					if m.Wait(r, w, false, now); i%7 == 0 && m.Cancel(w) {
						continue
					}
					if <-done != Started {
						t.Error("a request was refused")
					}
				}
				runtime.Gosched()
				r.End(true, time.Now().UnixNano())
			}
		})
	}
	wg.Wait()
	if m.held != 0 || m.heavy != 0 || m.Waiting() != 0 || len(m.flows) != 0 || m.first != nil {
		t.Errorf("in the end, %d places are in use, %d requests wait, and %d tenants are known", m.held, m.Waiting(), len(m.flows))
	}
}

// TestMemoryOfTenants: a tenant needs at most 128 bytes, and none after a while without requests.
func TestMemoryOfTenants(t *testing.T) {
	const tenants = 10_000
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	c, m, before := &Cluster{}, &Member{}, heap()
	request := func(id, now int64) {
		var r Request
		c.Use(id, now)
		m.Start(&r, Claim{Tenant: id}, true, now)
		r.End(true, now)
	}
	for id := range int64(tenants) {
		request(id, second)
	}
	if each := (heap() - before) / tenants; each > 128 {
		t.Errorf("%d bytes for each tenant", each)
	}
	for id := range int64(1000) {
		request(-1-id, second+forgetAfter+1)
	}
	left := len(m.flows)
	for i := range c.shards {
		left += len(c.shards[i].byID)
	}
	if left != 1000 {
		t.Errorf("%d tenants are in memory, want the 1000 that had requests", left)
	}
}

// plainRequests returns a function that ends a request and begins the next, of 64 in flight.
func plainRequests() func() {
	c, m, requests, now, i := &Cluster{}, &Member{}, make([]Request, 64), second, 0
	return func() {
		r, id := &requests[i%len(requests)], rand.Int64N(100)
		i, now = i+1, now+20_000
		r.End(true, now)
		c.Use(id, now)
		m.Start(r, Claim{Tenant: id}, c.IsShared(now), now)
	}
}

func TestRequestAllocatesNothing(t *testing.T) {
	request := plainRequests()
	for range 10_000 {
		request()
	}
	if n := testing.AllocsPerRun(10_000, request); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkRequest is what the package costs a request while there are free places.
func BenchmarkRequest(b *testing.B) {
	for request := plainRequests(); b.Loop(); {
		request()
	}
}

// TestStalledProcess: responses that this process sees all at once, after it did not run, prove nothing.
func TestStalledProcess(t *testing.T) {
	var m Member
	var started []int
	var requests []*Request
	queue(&m, Claim{Tenant: 1}, 100, 1, second, &started, &requests)
	requests[len(requests)-1].End(true, 3*second)
	if m.size.proven != firstSize || len(requests) < 8 {
		t.Errorf("the last of %d requests proves %.0f", len(requests), m.size.proven)
	}
}

// TestClasses: users with a credential come first and background requests last, but none starves, and the tenant's share stays.
func TestClasses(t *testing.T) {
	var m Member
	var started []int
	var requests []*Request
	now := second
	m.Give(12, now)
	for client := range uint64(60) {
		queue(&m, Claim{Tenant: 1, Client: client}, 20, 1, now, &started, &requests)
	}
	queue(&m, Claim{Tenant: 1, Client: 100, Class: Proved}, 1200, 2, now, &started, &requests)
	queue(&m, Claim{Tenant: 1, Client: 101, Class: Background}, 1200, 3, now, &started, &requests)
	queue(&m, Claim{Tenant: 2, Class: Background}, 1200, 4, now, &started, &requests)
	for i := range 1480 {
		now += int64(10 * time.Millisecond)
		requests[i].End(false, now)
	}
	counts := map[int]int{}
	for _, id := range started[200:1480] {
		counts[id]++
	}
	if counts[2] < 500 || counts[1] < 60 || counts[3] < 8 || counts[3] > 12 || counts[4] < 600 || counts[4] > 680 {
		t.Errorf("of 1,280 places: %d usual, %d proved, %d background, %d of the other tenant", counts[1], counts[2], counts[3], counts[4])
	}
}

// TestRefusedFirst: in a flood of slow work, the class that floods is refused, and the user above it goes on waiting.
func TestRefusedFirst(t *testing.T) {
	for _, classes := range [][2]Class{{Usual, Proved}, {Background, Usual}} {
		var m Member
		var refused [3]int
		m.Give(8, second)
		send := func(c Claim, now int64) {
			if r := new(Request); !m.Start(r, c, true, now) && !m.Wait(r, &Waiter{Claim: c, Done: func(is Result) { refused[c.Class] += int(is) }}, true, now) {
				refused[c.Class]++
			}
		}
		for i := range int64(300) {
			now := second + i*second/10
			if send(Claim{Tenant: 1, Client: uint64(i % 60), Class: classes[0], Work: true}, now); i%50 == 49 {
				send(Claim{Tenant: 1, Client: 100, Class: classes[1], Work: true}, now)
			}
			sharedCluster(now).Tick([]*Member{&m}, nil, true, 5*time.Second, now)
		}
		if refused[classes[0]] < 200 || refused[classes[1]] != 0 || m.held != 7 {
			t.Errorf("%d requests of the flood and %d of the user are refused, and work has %d of 8 workers", refused[classes[0]], refused[classes[1]], m.held)
		}
	}
}

// TestStreamsOfManyTenants: a member does not keep track of thousands of tenants that have one idle stream each.
func TestStreamsOfManyTenants(t *testing.T) {
	var m Member
	m.Give(8, second)
	requests := make([]Request, 5*flowsMany)
	for i := range requests {
		m.Start(&requests[i], Claim{Tenant: int64(i)}, true, second)
	}
	for i := range requests {
		requests[i].Stream()
		requests[i].Linger(11 * second)
	}
	if m.held != 0 || len(m.flows) > flowsMany {
		t.Errorf("%d streams count, and %d tenants are known", m.held, len(m.flows))
	}
	for i := range requests {
		requests[i].End(true, 12*second)
	}
	if m.held != 0 || len(m.flows) != 0 {
		t.Errorf("in the end, %d streams count, and %d tenants are known", m.held, len(m.flows))
	}
}

// TestStalledMember: idle streams are blamed while a member stalls, but not after it has responded again.
func TestStalledMember(t *testing.T) {
	var m Member
	now := second
	m.Give(8, now)
	begin := func(tenant int64) *Request {
		r := new(Request)
		m.Start(r, Claim{Tenant: tenant, Guaranteed: true}, true, now)
		return r
	}
	pass := func(d time.Duration) {
		for end := now + int64(d); now < end; now += int64(50 * time.Millisecond) {
			m.Status(now)
		}
	}
	for range 7 {
		begin(1).Stream()
	}
	for range 40 {
		r := begin(2)
		pass(50 * time.Millisecond)
		r.End(true, now)
	}
	stuck := []*Request{begin(2), begin(3), begin(4)}
	if pass(3 * time.Second); m.byTenant[1].nature != works {
		t.Fatal("the tenant that has nearly all places is not blamed")
	}
	for _, r := range stuck {
		r.End(true, now)
	}
	if f := m.byTenant[1]; f.isSuspect() {
		t.Error("it stays a suspect")
	}
}

// sharedCluster returns one that two tenants have just used.
func sharedCluster(now int64) *Cluster {
	c := new(Cluster)
	c.Use(1, now)
	c.Use(2, now)
	return c
}
