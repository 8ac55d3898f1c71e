package proxy

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/test/harness"
)

// TestStopEndsRequestsOfHangingMember: none of these requests reads from its client when timeouts.drain is over.
func TestStopEndsRequestsOfHangingMember(t *testing.T) {
	t.Parallel()
	f := func(name, request, response string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			arrived := make(chan bool, 8)
			host, port, _ := net.SplitHostPort(startMember(t, func(c net.Conn) {
				c.Read(make([]byte, 4096))
				io.WriteString(c, response)
				arrived <- true
				<-t.Context().Done()
			}))
			n, _ := net.LookupPort("tcp", port)
			p := startCluster(t, func(c *Config) {
				c.Timeouts.Drain = 300 * time.Millisecond
				c.Timeouts.ResponseHeader, c.Timeouts.ResponseIdle, c.Timeouts.UpgradeIdle = time.Hour, time.Hour, time.Hour
			}, balancer.ClusterConfig{Upgrades: []string{"websocket"}}, []balancer.Member{{ID: "m", Domain: "d", Host: host, HTTP: uint16(n), Weight: 1}})
			c := dial(t, p.address)
			go func() {
				io.WriteString(c, request)
				c.(*net.TCPConn).CloseWrite()
			}()
			<-arrived
			p.stop()
			harness.Eventually(t, "the proxy stops", func() bool { return len(p.ended) > 0 })
			if err := <-p.ended; !errors.Is(err, ErrDrainTimeout) || p.stats.faults[drainTimeout].Load() != 1 {
				t.Errorf("%v, and %d requests have that reason", err, p.stats.faults[drainTimeout].Load())
			}
			p.ended <- nil
		})
	}
	const target = " / HTTP/1.1\r\nHost: a.test\r\n"
	much := strings.Repeat("x", 16<<20)
	f("upload", "PUT"+target+"Content-Length: 99999999\r\n\r\n"+much, "")
	f("next requests", "GET"+target+"\r\n"+much, "")
	f("tunnel", "GET"+target+"Connection: upgrade\r\nUpgrade: websocket\r\n\r\n"+much,
		"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
}
