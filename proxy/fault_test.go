package proxy

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/test/harness"
)

func TestEveryFaultIsComplete(t *testing.T) {
	codes := map[string]bool{}
	for f := noFault + 1; f < faultCount; f++ {
		if f.code() == "" || f.info().text == "" || f.status() < 400 && f != redirected && f != certificateChallenge && f != forAdmin || f.status() > 599 {
			t.Errorf("fault %d: code %q, text %q, status %d", f, f.code(), f.info().text, f.status())
		}
		if codes[f.code()] {
			t.Errorf("code %q stands twice", f.code())
		}
		codes[f.code()] = true
	}
}

// TestFaultOfRouting: routing and package proxy use the same reason codes.
func TestFaultOfRouting(t *testing.T) {
	for _, r := range []balancer.RouteResult{balancer.OK, balancer.UnknownHost, balancer.BadPath, balancer.AmbiguousTenant, balancer.UnknownTenant,
		balancer.InactiveTenant, balancer.DirectoryUnavailable, balancer.NoDomainForTenant, balancer.NoMember, balancer.NoPortForListener} {
		if got := faultOf(r).code(); got != string(r) {
			t.Errorf("%q becomes %q", r, got)
		}
	}
}

// TestCutAnswerArrives: if a member closes the connection too early, the client
// gets everything that was sent before, also if it reads slowly and has already
// sent its next requests.
func TestCutAnswerArrives(t *testing.T) {
	t.Parallel()
	const part = 32 << 10
	p := startProxy(t, nil, startMember(t, func(c net.Conn) {
		c.Read(make([]byte, 4096))
		io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n"+strings.Repeat("x", part))
	}))
	c := dial(t, p.address)
	c.(*net.TCPConn).SetReadBuffer(2048) // so that most of the data waits in Jetway
	next := strings.Repeat(plainRequest, 2000)
	go io.WriteString(c, plainRequest+next)
	harness.Eventually(t, "the member broke off", func() bool { return p.stats.faults[memberDisconnected].Load() > 0 })
	var got []byte
	for buf := make([]byte, 1000); ; time.Sleep(100 * time.Microsecond) {
		n, err := c.Read(buf)
		if got = append(got, buf[:n]...); err != nil {
			break
		}
	}
	if n := bytes.Count(got, []byte("x")); n != part {
		t.Errorf("%d bytes of the answer came, want %d", n, part)
	}
}
