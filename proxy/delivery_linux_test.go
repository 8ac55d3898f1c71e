package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"jetway/proxy/tcp"
	"jetway/test/harness"
)

// losePackets lets c drop all packets that arrive, or ends this.
func losePackets(c net.Conn, lose bool) {
	raw, _ := c.(*net.TCPConn).SyscallConn()
	raw.Control(func(fd uintptr) {
		if lose {
			unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}})
		} else {
			unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
		}
	})
}

// TestLostRequestDoesNotArriveLater: a write that Jetway has repeated or given up would undo later ones.
func TestLostRequestDoesNotArriveLater(t *testing.T) {
	t.Parallel()
	f := func(name, method, status string, timeout time.Duration) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var conns atomic.Int32
			over, arrived := make(chan struct{}), make(chan string, 1)
			p := startProxy(t, func(c *Config) { c.Timeouts.ResponseHeader = timeout }, startMember(t, func(c net.Conn) {
				if conns.Add(1) > 1 {
					http.ReadRequest(bufio.NewReader(c))
					io.WriteString(c, "HTTP/1.1 204 No Content\r\n\r\n")
					hold(c)
					return
				}
				losePackets(c, true)
				arrived <- ""
				<-over
				losePackets(c, false)
				c.(*net.TCPConn).CloseWrite() // if Jetway's kernel has forgotten the connection, it resets it
				late, _ := io.ReadAll(c)
				arrived <- string(late)
			}))
			for pool := range p.endpointPools() {
				mustGet(t, pool).returnToPool(time.Now().Add(far))
			}
			<-arrived
			p.expect(t, method+" /file\nContent-Length: 0", "HTTP/1.1 "+status)
			close(over)
			if late := <-arrived; late != "" {
				t.Errorf("after the response, the member gets %q", late)
			}
		})
	}
	f("repeated", "PUT", "204", far)
	f("given up", "POST", "504", 150*time.Millisecond)
}

// TestLostUploadDoesNotArriveLater: a member can act on the beginning of a request whose client has left during the body.
func TestLostUploadDoesNotArriveLater(t *testing.T) {
	t.Parallel()
	over, arrived := make(chan struct{}), make(chan string, 1)
	p := startProxy(t, nil, startMember(t, func(c net.Conn) {
		losePackets(c, true)
		arrived <- ""
		<-over
		losePackets(c, false)
		c.(*net.TCPConn).CloseWrite()
		late, _ := io.ReadAll(c)
		arrived <- string(late)
	}))
	for pool := range p.endpointPools() {
		mustGet(t, pool).returnToPool(time.Now().Add(far))
	}
	<-arrived
	c := dial(t, p.address)
	io.WriteString(c, "PUT /file HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2000000\r\n\r\n"+strings.Repeat("x", resendBytesMax+1))
	c.(*net.TCPConn).CloseWrite()
	io.Copy(io.Discard, c)
	close(over)
	if late := <-arrived; late != "" {
		t.Errorf("after the end of the request, the member gets %d bytes", len(late))
	}
}

// TestLostStreamDoesNotArriveLater: with HTTP/2, the connection outlasts a request that is given up.
func TestLostStreamDoesNotArriveLater(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var requests atomic.Int32
	opened, closed := make(chan net.Conn, 1), make(chan bool, 1)
	member := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	member.Config.Protocols = new(http.Protocols)
	member.Config.Protocols.SetUnencryptedHTTP2(true)
	member.Config.ConnState = func(c net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			opened <- c
		case http.StateClosed:
			closed <- true
		}
	}
	member.Start()
	t.Cleanup(member.Close)
	p := startHTTP2Proxy(t, nil, member.Listener.Addr().String())
	p.expect(t, "GET /", "HTTP/1.1 200")
	var h *http2Conn
	for pool := range p.endpointPools() {
		pool.http2.mu.Lock()
		h = pool.http2.groups[completeRequest][0]
		pool.http2.mu.Unlock()
	}
	retransmits := func() int { _, n := tcp.Unacknowledged(h.frames.mc.Load().tcpConn()); return n }
	theirs, client := <-opened, dial(t, p.address)
	harness.Eventually(t, "the first request is over", func() bool {
		pending, _ := tcp.Unacknowledged(h.frames.mc.Load().tcpConn())
		return !pending && h.Idle()
	})
	losePackets(theirs, true)
	io.WriteString(client, "DELETE /file HTTP/1.1\r\nHost: a.test\r\n\r\n")
	harness.Eventually(t, "the request is lost", func() bool { return !h.Idle() && retransmits() > 0 })
	if h.frames.checkDelivery(); h.Idle() {
		t.Fatal("the request does not outlast the loss")
	}
	client.Close()
	harness.Eventually(t, "it is given up", h.Idle)
	if h.frames.checkDelivery(); !h.Left() {
		t.Fatal("the connection stays")
	}
	harness.Eventually(t, "the connection is closed", func() bool { return retransmits() == 0 })
	losePackets(theirs, false)
	theirs.(*net.TCPConn).CloseWrite()
	if <-closed; requests.Load() != 1 {
		t.Error("the member gets the request after it was given up")
	}
}
