package tenants

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestWorkAcrossUpgrade: the new process knows the exports that the old one has at a member, so together they leave a worker free.
func TestWorkAcrossUpgrade(t *testing.T) {
	harness.Thorough(t)
	workOutlives(t, func(j *harness.Jetway, _ context.CancelFunc) {
		if out, err := j.Upgrade(t); err != nil {
			t.Fatal(out, err)
		}
	})
}

// TestWorkOfClientsThatLeft: the member goes on with it, so it keeps its workers.
func TestWorkOfClientsThatLeft(t *testing.T) {
	harness.Thorough(t)
	workOutlives(t, func(j *harness.Jetway, leave context.CancelFunc) {
		time.Sleep(4 * time.Second) // Jetway takes such work to last eight times as long as its client has waited
		leave()
		harness.Eventually(t, "Jetway has no request", func() bool {
			return j.Metric(exportsWaiting) == "0" && j.Metric(`jetway_cluster_in_flight{domain="app",service="app",sub_domain="worker"}`) == "0"
		})
	})
}

const exportsWaiting = `jetway_queue_length{domain="app",service="app",sub_domain="worker"}`

// workOutlives sends endless exports before an event and after it. Together they must not get all workers.
func workOutlives(t *testing.T, event func(j *harness.Jetway, leave context.CancelFunc)) {
	t.Parallel()
	const workers, clients = 8, 12
	var working atomic.Int64
	release := make(chan struct{})
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/export") {
			working.Add(1)
			<-release
		}
	}))
	t.Cleanup(member.Close)
	address := harness.Loopback(harness.FreePort(t))
	j := harness.Start(t, fmt.Sprintf(`loadbalancer:
  state_dir: "%s"
  listeners: [{address: %q}]
  admin: {address: "127.0.0.1:%d"}
tenants: {identify: [{query: tenant}], directory: {file: tenants.csv}}
services:
  app:
    hosts: ["*"]
    members: [127.0.0.1:%d]
    member_capacity: %d
    rules: [{path_prefix: /export, long_requests: work}]
`, t.TempDir(), address, harness.FreePort(t), member.Listener.Addr().(*net.TCPAddr).Port, workers), harness.WithFile("tenants.csv", "big,1\nsmall,2\n"))
	var running sync.WaitGroup
	defer running.Wait()
	defer j.KillAll() // or exports would wait for the places of those that were given up
	defer close(release)
	get := func(ctx context.Context, path string) {
		client := &http.Client{Transport: new(http.Transport)} // after "Connection: close", a client that leaves may only be done with sending
		defer client.CloseIdleConnections()
		req, _ := http.NewRequestWithContext(ctx, "GET", "http://"+address+path, nil)
		if res, err := client.Do(req); err == nil {
			io.Copy(io.Discard, res.Body)
			res.Body.Close()
		}
	}
	flood := func(ctx context.Context) {
		get(ctx, "/?tenant=small")
		get(ctx, "/?tenant=big")
		before := working.Load()
		refused := new(atomic.Int64)
		for range clients {
			running.Go(func() {
				get(ctx, "/export?tenant=big")
				refused.Add(1)
			})
		}
		harness.Eventually(t, "each export works, waits or was refused", func() bool {
			waiting, _ := strconv.ParseInt(j.Metric(exportsWaiting), 10, 64)
			return working.Load()-before+waiting+refused.Load() >= clients
		})
	}
	first, leave := context.WithCancel(t.Context())
	defer leave()
	flood(first)
	event(j, leave)
	if flood(t.Context()); working.Load() >= workers {
		t.Errorf("the member has %d exports for %d workers", working.Load(), workers)
	}
}
