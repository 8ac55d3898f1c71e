package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/test/harness"
)

// TestTunnelIsNoLatency: the duration of an upgraded connection, which can be
// days, is not in the latency of its cluster.
func TestTunnelIsNoLatency(t *testing.T) {
	host, port, _ := net.SplitHostPort(startMember(t, func(c net.Conn) {
		c.Read(make([]byte, 4096))
		io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
		c.Read(make([]byte, 1)) // until the client leaves
	}))
	n, _ := net.LookupPort("tcp", port)
	p := startCluster(t, nil, balancer.ClusterConfig{Upgrades: []string{"websocket"}}, []balancer.Member{{ID: "m", Domain: "d", Host: host, HTTP: uint16(n), Weight: 1}})
	c := dial(t, p.address)
	io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
	harness.Eventually(t, "there is a tunnel", func() bool { return p.stats.tunnels.Load() == 1 })
	c.Close()
	harness.Eventually(t, "the request has ended", func() bool { return p.InFlight() == 0 && p.conns.len() == 0 })
	if _, all, _ := p.router.Table().Clusters()[0].State.Latency.Counts(); all != 0 {
		t.Errorf("%d latencies were counted", all)
	}
}

func TestWebSocketEndsAtHangingMember(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	member := startMember(t, func(c net.Conn) {
		c.Read(make([]byte, 4096))
		io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
		<-t.Context().Done()
	})
	p := startCluster(t, func(c *Config) { c.Timeouts.Header, c.Timeouts.UpgradeIdle = 3*time.Second, 0 }, balancer.ClusterConfig{Upgrades: []string{"websocket"}},
		[]balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: portOf(t, member), Weight: 1}})
	c := dial(t, p.address)
	io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
	if res, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || res.StatusCode != 101 {
		t.Fatal(res, err)
	}
	c.Close()
	harness.Eventually(t, "the request has ended", func() bool { return p.InFlight() == 0 && p.stats.tunnels.Load() == 0 })
}
