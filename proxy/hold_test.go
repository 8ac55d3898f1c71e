package proxy

import (
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/test/harness"
)

// TestCopiesCountAsMemory: each copy of a large request or response is in the estimate while its request waits, and no longer.
func TestCopiesCountAsMemory(t *testing.T) {
	t.Parallel()
	const size = 30_000
	text := strings.Repeat("a", size)
	var release atomic.Pointer[chan struct{}]
	stalls := func(answer string) func(net.Conn) {
		return func(c net.Conn) {
			c.Read(make([]byte, 1))
			io.WriteString(c, answer)
			<-*release.Load()
		}
	}
	login := func(answer string) filter.Settings {
		return &filter.ForwardAuth{URL: "http://" + startMember(t, stalls(answer)), Timeout: far, Headers: []string{"X-Token"}}
	}
	f := func(what string, copies int64, path, answer string, filters ...filter.Settings) {
		t.Helper()
		done := make(chan struct{})
		release.Store(&done)
		end := sync.OnceFunc(func() { close(done) })
		defer end()
		p := startFiltered(t, balancer.ClusterConfig{}, stalls(answer), filters...)
		c := dial(t, p.address)
		io.WriteString(c, "GET /"+path+" HTTP/1.1\r\nHost: a.test\r\n\r\n")
		harness.Eventually(t, what+" counts", func() bool { return p.memory.estimate.Load() >= copies*size })
		c.Close()
		end()
		harness.Eventually(t, what+" is given back", func() bool { return p.memory.estimate.Load() == 0 })
	}
	f("the request for the member", 2, text, "")
	f("a header of a filter", 6, text, "", filter.RequestHeaders{{Name: "X-Uri", Value: "{uri}"}, {Name: "X-Path", Value: "{path}"}})
	f("the key of the cache", 4, text, "", &filter.Cache{})
	f("the question to a login service", 9, text, "", login(""))
	f("its verdict", 3, "", "", login("HTTP/1.1 200 OK\r\nContent-Length: 0\r\nX-Token: "+text+"\r\n\r\n"))
	f("the unfinished headers of a response", 4, "", "HTTP/1.1 200 OK\r\n"+strings.Repeat("X-A: "+text+"\r\n", 4))
}

// TestLargeHeadersNeedMemory: memory has run out since the request was admitted. Only a response with usual headers passes.
func TestLargeHeadersNeedMemory(t *testing.T) {
	t.Parallel()
	f := func(size int, want string) {
		t.Helper()
		var proxy atomic.Pointer[testProxy]
		p := startFiltered(t, balancer.ClusterConfig{}, func(c net.Conn) {
			if n, _ := c.Read(make([]byte, 4096)); n > 0 {
				m := &proxy.Load().memory
				m.estimate.Add(m.limit)
				io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nX-A: "+strings.Repeat("a", size)+"\r\n\r\n")
			}
		})
		if p.memory.limit == 0 {
			t.Skip("the size of the memory is not known")
		}
		proxy.Store(p)
		p.expect(t, "GET /", want)
	}
	f(16<<10, "HTTP/1.1 200 ")
	f(100<<10, "HTTP/1.1 503 ")
}
