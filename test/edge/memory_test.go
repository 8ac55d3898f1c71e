package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// flood is an attack with many connections that stop in the middle of
// something.
type flood struct {
	name  string
	text  string // what each connection sends
	more  string // sent from time to time, so that the connection looks active
	conns int    // how many connections
	tls   bool   // on the listener with TLS
	lines string // of the service
	group int64  // memory limit in MiB; 0: 256
}

// halfHeaders is the attack that is easiest for the attacker.
func halfHeaders(conns int) flood {
	return flood{name: "headers without an end", text: "GET / HTTP/1.1\r\nHost: a.test\r\nCookie: " + strings.Repeat("a", 20<<10), more: "a", conns: conns}
}

// start opens the connections from several addresses, and opens another one for
// each that Jetway closes. full is closed when all were opened once.
func (f flood) start(t testing.TB, addr string) (full <-chan struct{}, opened *atomic.Int64) {
	const workers = 8
	opened = new(atomic.Int64)
	ctx, stop := context.WithCancel(context.Background())
	var running, first sync.WaitGroup
	first.Add(workers)
	for w := range workers {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+w))}, Timeout: time.Second}
		running.Go(func() {
			conns := make([]net.Conn, f.conns/workers)
			for round := 0; ctx.Err() == nil; round++ {
				for i := 0; i < len(conns) && ctx.Err() == nil; i++ {
					if conns[i] != nil && f.keep(conns[i]) {
						continue
					}
					conns[i] = nil
					if c, err := dialer.DialContext(ctx, "tcp", addr); err == nil {
						io.WriteString(c, f.text) // an error shows in the next round
						conns[i] = c
						opened.Add(1)
					}
				}
				if round == 0 {
					first.Done()
				}
				select {
				case <-ctx.Done():
				case <-time.After(500 * time.Millisecond):
				}
			}
			for _, c := range conns {
				if c != nil {
					c.Close()
				}
			}
		})
	}
	t.Cleanup(func() { stop(); running.Wait() })
	done := make(chan struct{})
	go func() { first.Wait(); close(done) }()
	return done, opened
}

// keep reports whether Jetway has left the connection open. It sends more on it.
func (f flood) keep(c net.Conn) bool {
	if _, err := io.WriteString(c, f.more); err != nil {
		c.Close()
		return false
	}
	c.SetReadDeadline(time.Now().Add(10 * time.Microsecond))
	if _, err := c.Read(make([]byte, 1)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.Close()
		return false
	}
	return true
}

// TestMemoryShort: there are more unfinished headers than GOMEMLIMIT allows.
// Jetway closes them, reports this, and serves all other clients.
func TestMemoryShort(t *testing.T) {
	harness.LongOnly(t)
	m := harness.StartMember(t, "m", nil)
	s := newSite(t, m)
	j := s.start(t, harness.WithEnv("GOMEMLIMIT=64MiB"))
	kept, fresh := harness.StartLoad(t, "", s.addr(), get("/"), 2, 10*time.Millisecond), harness.StartLoad(t, "", s.addr(), get("/", "Connection: close"), 2, 10*time.Millisecond)
	full, _ := halfHeaders(1600).start(t, s.addr())
	<-full
	harness.Eventually(t, "connections were closed", func() bool { return j.Metric("jetway_connections_shed_total") != "0" })
	if _, status := j.Get("/api/v1/overview"); !strings.Contains(status, "memory is short") {
		t.Errorf("the status does not say that memory is short: %.300s", status)
	}
	kept.StopGood(t, "kept connections")
	fresh.StopGood(t, "new connections")
}

// TestMemoryGroup: up to 8,000 connections in a small container. The kernel does
// not kill Jetway, and a normal client notices nothing.
func TestMemoryGroup(t *testing.T) {
	harness.LongOnly(t)
	harness.LargeOnly(t) // the race detector needs several times as much memory
	large := strings.Repeat("x", 600<<10)
	random := rand.New(rand.NewPCG(1, 1))
	var page []byte
	for len(page) < 600<<10 {
		page = strconv.AppendUint(page, random.Uint64N(1000), 10)
	}
	script := func(c *harness.MemberConn, r *harness.Request) {
		if strings.HasPrefix(r.Line, "GET /page") {
			c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: %d\r\n\r\n%s", len(page), page))
			return
		}
		if strings.HasPrefix(r.Line, "GET /large") {
			c.Send("HTTP/1.1 200 OK\r\nContent-Length: 614400\r\n\r\n" + large)
			return
		}
		harness.Echo(c, r)
	}
	cert := newAuthority(t, "ca").issue(t, nil, "a.test")
	dir := t.TempDir()
	certFile, keyFile := filepath.Join(dir, "crt"), filepath.Join(dir, "key")
	if err := errors.Join(os.WriteFile(certFile, []byte(cert.certPEM), 0o600), os.WriteFile(keyFile, []byte(cert.keyPEM), 0o600)); err != nil {
		t.Fatal(err)
	}
	f := func(f flood, requests int64) {
		t.Run(f.name, func(t *testing.T) {
			group := harness.NewMemoryGroup(t, cmp.Or(f.group, 256)<<20)
			s := newSite(t, harness.StartMember(t, "m", script))
			secure := harness.FreePort(t)
			s.service = f.lines
			s.listeners = fmt.Sprintf("    - {name: tls, address: \"127.0.0.1:%d\", tls: {certificates: [{cert_file: %s, key_file: %s}]}}\n", secure, certFile, keyFile)
			target := s.addr()
			if f.tls {
				target = harness.Loopback(secure)
			}
			p, admin := runWith(t, s, group.Wrap()...)
			kept, fresh := harness.StartLoad(t, "", s.addr(), get("/"), 8, 10*time.Millisecond), harness.StartLoad(t, "", s.addr(), get("/", "Connection: close"), 8, 10*time.Millisecond)
			full, opened := f.start(t, target)
			<-full
			served := kept.Done.Load()
			harness.Eventually(t, "a normal client is served, or Jetway is gone", func() bool {
				return kept.Done.Load() >= served+requests || group.Kills() != "0"
			})
			if group.Kills() != "0" {
				t.Fatalf("the kernel killed Jetway after %d connections", opened.Load())
			}
			page, _ := admin("/metrics")
			t.Logf("%d connections opened, %s closed by Jetway, %s open; peak of the group %d MiB, RSS %d MiB", opened.Load(),
				metricOf(page, "jetway_connections_shed_total"), metricOf(page, "jetway_open_connections"), group.Peak()>>20, p.RSS()>>20)
			kept.StopGood(t, "kept connections")
			fresh.StopGood(t, "new connections")
		})
	}
	f(halfHeaders(8000), 1000)
	f(flood{name: "bodies without an end", text: post(1<<20) + strings.Repeat("a", 20<<10), more: "a", conns: 3000}, 100)
	f(flood{name: "clients that do not read", text: get("/large"), conns: 480, group: 64}, 100) // more would need much memory of the kernel
	for _, encoding := range []string{"gzip", "zstd", "br"} {
		f(flood{name: "slow readers of " + encoding, text: get("/page", "Accept-Encoding: "+encoding), conns: 5000, lines: "    compress: true\n"}, 5000)
	}
	f(flood{name: "idle connections", text: get("/"), conns: 8000}, 100)
	record := "\x16\x03\x01\x40\x00" // a handshake record of 16 KiB
	f(flood{name: "TLS handshakes without an end", text: record + "\x01\x00\xff\xff" + strings.Repeat("a", 16<<10-4) +
		strings.Repeat(record+strings.Repeat("a", 16<<10), 2), conns: 2000, tls: true}, 100)
}
