package webhooks

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"jetway/internal/loop"
	"jetway/test/harness"
)

// TestUsageEqualsTheBill: two peers serve through the end of a period, an upgrade and a crash of the leader.
func TestUsageEqualsTheBill(t *testing.T) {
	harness.LongOnly(t)
	avoidNewMonth(5 * time.Minute)
	s := start(t, options{peers: true, tenants: 100, top: "usage: {period: 1m}", hook: ", types: [usage.recorded]"})
	leader, _ := s.awaitLeader(t)
	s.status.Store(503)
	r := rand.New(rand.NewPCG(1, 0))
	serveUntil := func(isDone func() bool) {
		for ; !isDone(); time.Sleep(10 * time.Millisecond) {
			s.lbs[r.IntN(2)].get([]string{"shop", "blog"}[r.IntN(2)], 1+r.IntN(100), "")
		}
	}
	serveUntil(func() bool { return len(s.all()) > 0 })
	leader.Kill()
	s.status.Store(204)
	leader.StartAgain(t)
	s.awaitLeader(t)
	if out, err := s.lbs[1].Upgrade(t); err != nil {
		t.Fatal(out)
	}
	serveUntil(func() bool { return time.Now().Second() == 57 })
	type payer struct{ tenant, service string }
	var bill struct {
		Usage []struct {
			Tenant, Service string
			amounts
		}
	}
	out, want := s.lbs[0].run("usage", "-o", "json"), map[payer]amounts{}
	if err := json.Unmarshal([]byte(out), &bill); err != nil || len(bill.Usage) < 150 {
		t.Fatal(out)
	}
	for _, u := range bill.Usage {
		want[payer{u.Tenant, u.Service}] = u.amounts
	}
	harness.EventuallyNil(t, "the sums of the events", func() error {
		got, seen := map[payer]amounts{}, map[string]bool{}
		for _, e := range s.taken() {
			if e.SpecVersion != "1.0" || e.Source != "jetway/default" || e.Subject != fmt.Sprint("t", e.Data.TenantID) || e.Header.Get("Content-Type") != "application/cloudevents+json" {
				t.Fatalf("event %s", e.Body)
			}
			if p, d := (payer{e.Subject, e.Data.Service}), e.Data; !seen[e.ID] {
				got[p], seen[e.ID] = amounts{got[p].Requests + d.Requests, got[p].In + d.In, got[p].Out + d.Out}, true
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("got %v\nwant %v", got, want)
		}
		t.Logf("%d events have the %d sums of the bill", len(seen), len(want))
		return nil
	})
}

// TestManyThresholds: 100,000 tenants use up their quota while the receiver is silent. Then it gets each event.
func TestManyThresholds(t *testing.T) {
	harness.LongOnly(t)
	avoidNewMonth(10 * time.Minute)
	const tenants, clients = 100_000, 8
	http.DefaultTransport.(*http.Transport).MaxIdleConnsPerHost = clients
	s := start(t, options{peers: true, tenants: tenants, plan: "monthly_quota: {requests: 1}", hook: ", timeout: 2s"})
	leader, _ := s.awaitLeader(t)
	s.status.Store(silent)
	began, before := time.Now(), leader.RSS()
	var slowest atomic.Int64
	loop.InParallel(clients, clients, func(client int) {
		for tenant := client + 1; tenant <= tenants && !t.Failed(); tenant += clients {
			sent := time.Now()
			if status := s.lbs[client%2].get("shop", tenant, ""); status != 200 {
				t.Errorf("status %d", status)
			}
			slowest.Store(max(slowest.Load(), int64(time.Since(sent))))
		}
	})
	served := time.Since(began)
	for _, lb := range s.lbs {
		harness.Eventually(t, "all in the queue", func() bool { n, _ := strconv.ParseFloat(s.metric(lb, "waiting"), 64); return n == 2*tenants })
	}
	t.Logf("served in %v, the slowest in %v; queued after %v; the leader has grown from %d to %d MiB", served, time.Duration(slowest.Load()), time.Since(began), before>>20, leader.RSS()>>20)
	s.status.Store(204)
	for began = time.Now(); s.metric(leader, "waiting") != "0" && time.Since(began) < 10*time.Minute; {
		time.Sleep(time.Second)
	}
	ids := map[string]bool{}
	for _, e := range s.taken() {
		ids[e.ID] = true
	}
	if t.Logf("%d events with %d IDs in %v", len(s.taken()), len(ids), time.Since(began)); len(ids) != 2*tenants {
		t.Error("expected two for each tenant")
	}
}
