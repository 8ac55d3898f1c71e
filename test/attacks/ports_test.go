package attacks

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// secret is the gossip key and the peer key, which the attackers do not have.
var secret = strings.TrimSpace(harness.PeerKey)

// port is a port that strangers can reach.
type port struct {
	name, address string
	half          []byte // the beginning of a message
}

// pairOf starts a member and returns the configurations of two load balancers
// in front of it that are peers, and the ports of the first one.
func pairOf(t *testing.T) (conf [2]string, ports []port, accessLog string) {
	t.Helper()
	m := harness.StartMember(t, "m", nil)
	accessLog = filepath.Join(t.TempDir(), "access.log")
	nodes := harness.NewPeers(t, 2).Nodes
	nodes[1].Unlisted = true
	gossip := [2]string{harness.Loopback(harness.FreePort(t)), harness.Loopback(harness.FreePort(t))}
	for i, log := range []string{accessLog, "/dev/null"} {
		conf[i] = nodes[i].Config(fmt.Sprintf(`loadbalancer:
  listeners: [{name: main, address: "@HTTP", public_port: 80}]
  access_log: {path: %s}
membership:
  gossip: {bind: %q, key_file: peer.key}
  static: [{id: m, domain: d, host: 127.0.0.1, http: %d}]
services:
  s: {hosts: [a.test], domains: {d: {}}}
`, log, gossip[i], m.Port))
	}
	state := binary.BigEndian.AppendUint32([]byte{10}, 20<<20) // an encrypted message of 20 MiB
	return conf, []port{
		{"clients", nodes[0].HTTP, []byte("GET / HTTP/1.1\r\nHost: a.test\r\nCookie: ")},
		{"admin", nodes[0].Admin, []byte("GET /ready HTTP/1.1\r\nHost: ")},
		{"gossip", gossip[0], append(state, make([]byte, 8<<10)...)},
		{"standby", nodes[0].Peer, []byte{22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3}}, // a TLS ClientHello
	}, accessLog
}

// heldMax is how many connections this process holds at each port where Jetway
// allows far fewer. With all of them, it would need 40,000 descriptors.
const heldMax = 2500

// TestStrangers: strangers connect to every port. Half of them are silent, the
// others send the beginning of a message. Clients and health checks must not
// notice, and a real peer and a real member must get in.
func TestStrangers(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	harness.Serf(t) // it may have to be built, which must not count as time of the attack
	conf, ports, accessLog := pairOf(t)
	j := harness.Start(t, conf[0], harness.WithKeys())
	before, peak := j.RSS(), int64(0)
	each := harness.Scale(300, 10000)
	underAttack(t, ports[0].address, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n", accessLog, func(ctx context.Context, begun func()) {
		open := map[string][]net.Conn{}
		defer func() {
			for _, list := range open {
				for _, c := range list {
					c.Close()
				}
			}
		}()
		connect := func(n int, p port) {
			c, err := dialFrom(ctx, n, p.address)
			if err != nil {
				if ctx.Err() == nil {
					t.Errorf("stranger %d cannot connect to the port for %s: %v", n, p.name, err)
				}
				return
			}
			if n%2 == 0 {
				c.Write(p.half)
			}
			if list := open[p.name]; p.name != "clients" && len(list) == heldMax {
				list[0].Close() // Jetway has closed it long ago
				open[p.name] = list[1:]
			}
			open[p.name] = append(open[p.name], c)
		}
		for n := range each {
			for _, p := range ports {
				if connect(n, p); t.Failed() {
					begun()
					return
				}
			}
		}
		peak = j.RSS()
		t.Logf("%d strangers at each port, RSS %d MiB, %d before", each, peak>>20, before>>20)
		done := make(chan struct{})
		go func() { // they continue while the others connect
			defer close(done)
			lowPriority() // attackers have their own machines
			for n := each; ctx.Err() == nil && n < 2*each; n++ {
				connect(n, ports[1+n%3])
				time.Sleep(2 * time.Millisecond)
			}
		}()
		getsIn(t, j, conf[1], ports)
		begun() // not earlier, because starting another Jetway takes the processors from the client
		<-done
		most := int64(harness.Scale(64, 256)) << 20
		if rss := j.RSS(); rss-before > most && !harness.Race() {
			t.Errorf("%d strangers at each port took %d MiB, want at most %d", each, (rss-before)>>20, most>>20)
		}
		<-ctx.Done()
	})
	if harness.Long() {
		left := time.Now()
		harness.Eventually(t, "four of five bytes are free again", func() bool { return j.RSS() < before+(peak-before)/5 })
		t.Logf("after %.0f s, RSS %d MiB", time.Since(left).Seconds(), j.RSS()>>20)
	}
}

// getsIn checks that health checks, a peer and a member can still connect to j.
func getsIn(t *testing.T, j *harness.Jetway, peer string, ports []port) {
	local := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP("127.9.9.8")}}
	check := http.Client{Timeout: time.Duration(harness.Scale(60, 2)) * time.Second, Transport: &http.Transport{DialContext: local.DialContext, DisableKeepAlives: true}}
	for range 10 {
		time.Sleep(100 * time.Millisecond) // between two checks, as every monitor does
		res, err := check.Get("http://" + ports[1].address + "/ready")
		if err != nil {
			t.Errorf("health check: %v", err)
			continue
		}
		res.Body.Close()
		if res.StatusCode != http.StatusOK {
			t.Errorf("health check: %s", res.Status)
		}
	}
	b := harness.Start(t, peer, harness.WithKeys())
	harness.Eventually(t, "the peer is connected", func() bool {
		_, health := b.Get("/api/v1/health")
		return strings.Contains(health, `"peers": 1`) || strings.Contains(health, `"peers":1`)
	})
	harness.StartTool(t, harness.Serf(t), "agent", "-node=web", "-profile=local", "-bind="+harness.Loopback(harness.FreePort(t)),
		"-rpc-addr="+harness.Loopback(harness.FreePort(t)), "-encrypt="+secret, "-retry-join="+ports[2].address, "-retry-interval=1s", "-tag=domain=d", "-tag=http=1")
	harness.Eventually(t, "the member is known", func() bool {
		_, members := j.Get("/api/v1/members")
		return strings.Contains(members, `"web"`)
	})
}

// TestGossipMemory: strangers without the gossip key send 20 MiB each, which is
// the most that the library accepts.
func TestGossipMemory(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	conf, ports, accessLog := pairOf(t)
	j := harness.Start(t, conf[0], harness.WithKeys())
	before, most := j.RSS(), int64(0)
	underAttack(t, ports[0].address, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n", accessLog, func(ctx context.Context, begun func()) {
		begun()
		lowPriority() // attackers have their own machines
		piece := make([]byte, 1<<20)
		for n := range 30 {
			c, err := dialFrom(ctx, n, ports[2].address)
			if err != nil {
				if ctx.Err() == nil {
					t.Errorf("stranger %d: %v", n, err)
				}
				return
			}
			defer c.Close()
			c.SetDeadline(time.Now().Add(harness.ClientTimeout))
			c.Write(ports[2].half)
			for range 19 {
				if _, err := c.Write(piece); err != nil {
					break // closed in favour of a newer one
				}
			}
			most = max(most, j.RSS())
		}
		t.Logf("RSS at most %d MiB, %d before", most>>20, before>>20)
		if most-before > 160<<20 && !harness.Race() {
			t.Errorf("strangers took %d MiB, want at most 160", (most-before)>>20)
		}
		<-ctx.Done()
	})
}
