package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"jetway/balancer"
	"jetway/test/harness"
)

func testPool(t *testing.T, serve func(net.Conn)) *endpointPool {
	t.Helper()
	p := &endpointPool{pools: NewPools(testLog()), endpoint: &balancer.Endpoint{Address: startMember(t, serve)}}
	t.Cleanup(func() { p.Close() })
	return p
}

func mustGet(t *testing.T, p *endpointPool) *memberConn {
	t.Helper()
	mc, err := p.get(context.Background(), far, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	return mc
}

// TestPoolLines: the fields that each request needs are in as few cache lines
// as possible. The allocator aligns only sizes that are powers of two.
func TestPoolLines(t *testing.T) {
	var p endpointPool
	if unsafe.Sizeof(p) != 128 || unsafe.Offsetof(p.pools)+unsafe.Sizeof(p.pools) > 64 {
		t.Errorf("a pool has %d bytes, up to its pools %d", unsafe.Sizeof(p), unsafe.Offsetof(p.pools)+unsafe.Sizeof(p.pools))
	}
	if n := unsafe.Sizeof(memberConn{}); n != 128 {
		t.Errorf("a connection has %d bytes", n)
	}
}

func hold(c net.Conn) { io.Copy(io.Discard, c) }

func TestPoolTakesTheNewest(t *testing.T) {
	p := testPool(t, hold)
	a, b := mustGet(t, p), mustGet(t, p)
	a.returnToPool(time.Now())
	b.returnToPool(time.Now())
	if got := mustGet(t, p); got != b || !got.reused {
		t.Fatal("the newest idle connection was not used")
	}
	if got := mustGet(t, p); got != a {
		t.Fatal("the other one was not used")
	}
	if p.openConns != 2 {
		t.Fatalf("%d connections are counted, want 2", p.openConns)
	}
	a.discard()
	b.discard()
	if p.openConns != 0 {
		t.Fatalf("%d connections are counted, want 0", p.openConns)
	}
}

func TestPoolDropsWhatTheMemberIsAboutToClose(t *testing.T) {
	p := testPool(t, hold)
	old := mustGet(t, p)
	old.setIdleTimeout(5)
	old.returnToPool(time.Now().Add(-4 * time.Second))
	got := mustGet(t, p)
	defer got.discard()
	if got.reused {
		t.Error("the old connection was used")
	}
}

// TestPoolDropsWhatIsNotSilent: a pool does not return a connection that has
// unexpected data, or that the member has closed.
func TestPoolDropsWhatIsNotSilent(t *testing.T) {
	for name, spoil := range map[string]func(net.Conn){
		"bytes": func(c net.Conn) { c.Write([]byte("HTTP/1.1 200 OK\r\n\r\n")) },
		"end":   func(c net.Conn) { c.Close() },
		"reset": func(c net.Conn) { c.(*net.TCPConn).SetLinger(0); c.Close() },
	} {
		var conns atomic.Int32
		spoiled := make(chan struct{})
		p := testPool(t, func(c net.Conn) {
			if conns.Add(1) == 1 {
				<-spoiled
				spoil(c)
			}
			hold(c) // otherwise the connection would close
		})
		mc := mustGet(t, p)
		mc.returnToPool(time.Now())
		close(spoiled)
		harness.Eventually(t, name+": it is not quiet", func() bool { return !mc.isUsable() })
		if got := mustGet(t, p); got == mc || got.reused {
			t.Fatalf("%s: a spoiled connection was used", name)
		}
	}
}

func TestPoolSweepsTheOld(t *testing.T) {
	p := testPool(t, hold)
	mc := mustGet(t, p)
	now := time.Now()
	mc.returnToPool(now)
	p.closeExpired(now.Add(idleTimeoutDefault - time.Second))
	if p.idleConns != mc || mc.next != nil {
		t.Fatal("a young connection was closed")
	}
	p.closeExpired(now.Add(idleTimeoutDefault))
	if p.idleConns != nil || p.openConns != 0 {
		t.Fatalf("idle %v, open %d after the sweep", p.idleConns, p.openConns)
	}
	mc = mustGet(t, p)
	mc.setIdleTimeout(5)
	mc.returnToPool(now)
	p.closeExpired(now.Add(4 * time.Second)) // one second before the member would close it
	if p.idleConns != nil {
		t.Fatal("the member's own limit was not minded")
	}
}

func TestPoolWaits(t *testing.T) {
	p := testPool(t, hold)
	mc := mustGet(t, p)
	p.openConns = endpointConnsMax
	if _, err := p.get(context.Background(), 10*time.Millisecond, false, nil); !errors.Is(err, errOverloaded) {
		t.Fatalf("error %v, want errOverloaded", err)
	}
	got := make(chan *memberConn)
	wait := func() {
		go func() {
			c, _ := p.get(context.Background(), far, false, nil)
			got <- c
		}()
		harness.Eventually(t, "it waits", func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return len(p.waiters) > 0
		})
	}
	wait()
	mc.returnToPool(time.Now())
	if c := <-got; c != mc || !c.reused {
		t.Fatal("the connection given back was not handed over")
	}
	wait()
	mc.discard() // the request gets the free place instead of a connection
	if c := <-got; c == nil || c == mc {
		t.Fatal("the free place was not used")
	}
	if p.openConns != endpointConnsMax {
		t.Fatalf("%d connections are counted, want %d", p.openConns, endpointConnsMax)
	}
}

// TestPoolCrowd: while many connections are being opened, further requests wait. They fail with those only if the member is silent.
func TestPoolCrowd(t *testing.T) {
	p := testPool(t, hold)
	mc := mustGet(t, p)
	p.opening, p.openConns = openingMax, 1+openingMax
	got := make(chan grant)
	wait := func(n int) {
		for range n {
			go func() {
				c, err := p.get(context.Background(), far, false, nil)
				got <- grant{c, err}
			}()
		}
		harness.Eventually(t, "they wait", func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return len(p.waiters) == n
		})
	}
	before := p.successes
	wait(2)
	mc.returnToPool(time.Now())
	if g := <-got; g.mc != mc {
		t.Fatalf("%+v, want the connection that has returned", g)
	}
	if err := p.endOpening(before, nil, os.ErrDeadlineExceeded); err != errBusy {
		t.Errorf("%v, although the member serves others", err)
	}
	g := <-got
	if g.err != nil || g.mc.reused {
		t.Fatalf("%+v, want a new connection", g)
	}
	g.mc.discard()
	p.opening, p.openConns = openingMax, 1+openingMax
	wait(2 * waitersMax)
	p.endOpening(p.successes, nil, os.ErrDeadlineExceeded)
	for range 2 * waitersMax {
		if g := <-got; !connectTimedOut(g.err) {
			t.Fatalf("%+v, want the timeout", g)
		}
	}
	if mc.discard(); p.opening != openingMax-1 || p.openConns != openingMax-1 {
		t.Errorf("it counts %d and %d connections", p.opening, p.openConns)
	}
}

func TestPoolOfAVanishedMember(t *testing.T) {
	p := testPool(t, hold)
	mc := mustGet(t, p)
	p.Close()
	mc.returnToPool(time.Now())
	if p.idleConns != nil || p.openConns != 0 {
		t.Fatalf("idle %v, open %d", p.idleConns, p.openConns)
	}
	mc = mustGet(t, p) // for a request that has already chosen the member
	if mc.returnToPool(time.Now()); p.idleConns != nil || p.openConns != 0 {
		t.Fatalf("idle %v, open %d after another request", p.idleConns, p.openConns)
	}
}

// TestPoolRested: while tenants compete for a member, a connection gets no request right after a response.
func TestPoolRested(t *testing.T) {
	p := testPool(t, hold)
	a, b := mustGet(t, p), mustGet(t, p)
	a.returnToPool(time.Now().Add(-time.Second))
	returned := time.Now()
	b.returnToPool(returned)
	const pause = 20 * time.Millisecond
	first, second := p.getRested(pause, nil), p.getRested(pause, nil)
	if first != a && time.Since(returned) < 10*pause || second == nil || time.Since(returned) < pause || p.getRested(pause, nil) != nil {
		t.Error("want the older connection, then the other one after the pause, and no new one")
	}
	a.discard()
	b.discard()
}

// TestNamedTimeoutCountsBetweenSweeps: one of these times gives the same limit as the default.
func TestNamedTimeoutCountsBetweenSweeps(t *testing.T) {
	mc := mustGet(t, testPool(t, hold))
	defer mc.discard()
	for n := 1; n <= 30; n++ {
		mc.setIdleTimeout(n)
		if mc.idleSince = time.Since(mc.pool.pools.epoch) - time.Duration(n)*time.Second; mc.isUsableFor(nil) {
			t.Errorf("it is used after the %d s that the member has named", n)
		}
	}
}
