package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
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
