package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/test/harness"
)

// fullListener returns the address of a listener that drops new connections,
// because its queue is full. accept makes room for one.
func fullListener(t *testing.T) (address string, accept func()) {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	own, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	address = net.JoinHostPort("127.0.0.1", strconv.Itoa(own.(*syscall.SockaddrInet4).Port))
	for failed := 0; failed < 3; { // one can also fail because this process was paused
		c, err := net.DialTimeout("tcp", address, 100*time.Millisecond)
		if err != nil {
			failed++
			continue
		}
		failed = 0
		t.Cleanup(func() { c.Close() })
	}
	return address, func() {
		c, _, err := syscall.Accept(fd)
		if err != nil {
			t.Error(err)
		}
		t.Cleanup(func() { syscall.Close(c) })
	}
}

// TestDialTwice: the second attempt connects although the first packet of the
// first one was lost.
func TestDialTwice(t *testing.T) {
	t.Parallel()
	pools := NewPools(testLog())
	for tries := 1; ; tries++ {
		address, accept := fullListener(t)
		p := pools.NewEndpointPool(&balancer.Endpoint{Address: address}).(*endpointPool)
		time.AfterFunc(100*time.Millisecond, accept) // Jetway tries again after twice this time
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		conn, err := p.dialTCP(ctx)
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		if n := pools.openConns.Load(); n != 0 {
			t.Fatalf("%d connections are counted", n)
		}
		took := time.Since(began)
		if took < time.Second { // the kernel repeats the packet only then
			return
		}
		if tries == 5 { // on a busy machine, there may be no room yet for the second attempt
			t.Fatalf("it took %v, want a little more than 200ms", took)
		}
	}
}

// TestTimeoutOfReachableMember: a timeout says whether the member was reachable
// meanwhile.
func TestTimeoutOfReachableMember(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	address, _ := fullListener(t)
	p := NewPools(testLog()).NewEndpointPool(&balancer.Endpoint{Address: address}).(*endpointPool)
	f := func(meanwhile func(), want bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		time.AfterFunc(50*time.Millisecond, meanwhile)
		_, err := p.dialTCP(ctx)
		if !connectTimedOut(err) || errors.Is(err, errTimeoutButReachable) != want {
			t.Errorf("error %v, reachable %v wanted", err, want)
		}
	}
	f(func() {}, false)
	f(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.lastReachedAt = time.Since(p.pools.epoch)
	}, true)
	f(func() {}, false)
}

// TestCrowdAfterTotalTimeout: a request that cannot connect in a crowd takes another connection, but not after its time is over.
func TestCrowdAfterTotalTimeout(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	address, _ := fullListener(t)
	p := startProxy(t, func(c *Config) { c.Timeouts.Total, c.Timeouts.Connect = 200*time.Millisecond, 400*time.Millisecond }, address)
	pool := p.router.Table().Upstreams()[0].Endpoints()[0].ConnPool.(*endpointPool)
	received := make(chan int64, 1)
	other := dial(t, startMember(t, func(c net.Conn) {
		n, _ := io.Copy(io.Discard, c)
		received <- n
	}))
	got := make(chan string, 1)
	go func() { got <- say(t, p.address, "POST / HTTP/1.0\r\nHost: a.test\r\nContent-Length: 0\r\n\r\n") }()
	harness.Eventually(t, "the request connects", func() bool { return pool.pools.openConns.Load() > 0 || len(got) > 0 })
	pool.pools.openConns.Add(1)
	pool.mu.Lock()
	pool.openConns++
	pool.mu.Unlock()
	newMemberConn(pool, other).returnToPool(time.Now())
	pool.mu.Lock()
	pool.waiters = append(pool.waiters, make(chan grant, 1))
	pool.mu.Unlock()
	text := <-got
	pool.closeIdle()
	if n := <-received; !strings.HasPrefix(text, "HTTP/1.1 50") || n > 0 {
		t.Errorf("the member got %d bytes, and the client %q", n, text)
	}
}
