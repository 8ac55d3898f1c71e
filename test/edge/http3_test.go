package edge

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// TestHTTP3Memory: connections that never finish their request cannot fill the memory, and normal clients notice nothing.
// The short form has fewer, and tells Jetway a limit that the kernel does not enforce.
func TestHTTP3Memory(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	part := strings.Repeat("~", 20<<10)
	f := func(name string, streams int, frames []byte) {
		t.Run(name, func(t *testing.T) {
			dir, secure := t.TempDir(), harness.Loopback(harness.FreePort(t))
			_, cert, key := harness.Certificate(t, "a.test")
			if err := os.WriteFile(filepath.Join(dir, "pair.pem"), []byte(cert+key), 0o600); err != nil {
				t.Fatal(err)
			}
			m := harness.StartMember(t, "m", nil)
			s := newSite(t, m)
			s.timeouts = "drain: 1s" // Jetway may not learn that a client has gone
			s.listeners = fmt.Sprintf("    - {name: tls, address: %q, http3: true, tls: {certificates: [{cert_file: %[2]s/pair.pem, key_file: %[2]s/pair.pem}]}}\n", secure, dir)
			program, kills := []string{"env", "GOMEMLIMIT=48MiB"}, func() string { return "0" }
			if harness.Long() {
				group := harness.NewMemoryGroup(t, 256<<20)
				program, kills = group.Wrap(), group.Kills
				defer func() { t.Logf("peak of the group: %d MiB", group.Peak()>>20) }()
			}
			_, admin := runWith(t, s, program...)
			pace := 10 * time.Millisecond
			three := framed.StartHTTP3Load(t, framed.HTTP3Socket(t, "127.0.0.1"), secure, "a.test", "/", 4, pace)
			fresh := harness.StartLoad(t, "", s.addr(), get("/", "Connection: close"), 4, pace)
			three.Reach(t, 10)
			opened := stall(t, secure, harness.Scale(240, 5000), streams, frames)
			harness.Eventually(t, "normal clients are served, or Jetway is gone", func() bool {
				return three.Done.Load() >= int64(harness.Scale(50, 3000)) || kills() != "0"
			})
			if kills() != "0" {
				t.Fatalf("the kernel killed Jetway after %d connections", opened.Load())
			}
			for range harness.Scale(2, 200) {
				c := framed.DialHTTP3(t, secure, "a.test")
				if r, err := c.Ask(framed.HTTP3Head("GET", "a.test", "/")); err != nil || r.Status != 200 {
					t.Errorf("a new connection: %v, status %d", err, r.Status)
				}
				c.Close()
			}
			page, _ := admin("/metrics")
			shed := metricOf(page, "jetway_connections_shed_total")
			t.Logf("%d connections opened, %s closed by Jetway, %s open", opened.Load(), shed, metricOf(page, "jetway_open_connections"))
			if shed == "0" || shed == "" {
				t.Error("Jetway has closed none")
			}
			three.StopGood(t, "HTTP/3")
			fresh.StopGood(t, "new connections with TCP")
		})
	}
	head := framed.HTTP3Head("GET", "a.test", "/", "cookie", part)
	f("headers without an end", 1, head[:len(head)-1])
	if harness.Long() {
		f("many headers without an end", 20, head[:len(head)-1])
		f("bodies without an end", 1, append(framed.HTTP3Head("POST", "a.test", "/"), framed.HTTP3Frame(0, part)...))
	}
}

// stall opens connections that send frames on some streams, and then nothing. It returns when it has tried n, and then replaces
// those that Jetway has closed, until the test ends.
func stall(t *testing.T, addr string, n, streams int, frames []byte) (opened *atomic.Int64) {
	const workers = 8
	opened = new(atomic.Int64)
	ctx, stop := context.WithCancel(context.Background())
	var running, first sync.WaitGroup
	first.Add(workers)
	for w := range workers {
		from := framed.HTTP3Socket(t, fmt.Sprint("127.0.1.", 1+w))
		running.Go(func() {
			conns := make([]*framed.HTTP3Client, n/workers)
			for round := 0; ctx.Err() == nil; round++ {
				for i, c := range conns {
					if ctx.Err() != nil || c != nil && c.Context().Err() == nil {
						continue
					}
					if c, err := framed.NewHTTP3Client(ctx, from, addr, &tls.Config{ServerName: "a.test", CurvePreferences: []tls.CurveID{tls.X25519}}); err == nil {
						for range streams {
							c.Begin(frames)
						}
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
	t.Cleanup(func() {
		stop()
		running.Wait()
	})
	first.Wait()
	return opened
}
