package proxy_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

// TestPauseFindsRequestOfMovedHost: the request was routed before a reload gave its host to the paused service.
func TestPauseFindsRequestOfMovedHost(t *testing.T) {
	t.Parallel()
	service := func(name, host string) string {
		return name + `: {hosts: ["` + host + `"], collect_body: 1MiB, domains: {web: {}}}`
	}
	for after, want := range map[string]int{
		service("shop", "*.app.test"):                                   1,
		service("shop", "*.app.test") + ", " + service("app", "a.test"): 1,
		service("shop", "a.test") + ", " + service("app", "*.app.test"): 0,
	} {
		s := start(t, plan{services: service("app", "*.app.test")})
		c := s.beginUpload("acme.app.test")
		s.reload(plan{services: after})
		if got := s.TenantLoad("acme", 1, "shop", false).InFlight; got != want {
			t.Errorf("with %s, %d are in flight", after, got)
		}
		c.endUpload()
	}
}

func TestPauseEndsWaitForFirstMember(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], min_app_instances: 0, autoscale: {driver: {exec: {start: ["true"], stop: ["true"]}}}, domains: {web: {}}}`})
	s.router.SetMembers(nil)
	c := s.dial()
	c.send("POST acme.app.test/")
	harness.Eventually(t, "it waits", func() bool { return s.router.Table().Clusters()[0].State.LoadMeter.Queued() == 1 })
	s.TenantLoad("acme", 1, "", true)
	if got := c.receive("POST").String(); !strings.Contains(got, "tenant_paused") {
		t.Error(got)
	}
}

func TestPauseEndsWaitInCache(t *testing.T) {
	t.Parallel()
	asked, end := make(chan bool, 2), make(chan bool)
	defer close(end)
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], cache: {wait: 1h, shared_paths: [/static]}, domains: {web: {}}}`,
		app: func(http.ResponseWriter, *http.Request) {
			asked <- true
			<-end
		}})
	s.dial().send("GET bolt.app.test/static/a")
	<-asked
	c := s.dial()
	c.send("GET acme.app.test/static/a")
	harness.Eventually(t, "it is cut off", func() bool { return s.TenantLoad("acme", 1, "", true).InFlight == 1 })
	if got := c.receive("GET").String(); !strings.Contains(got, "tenant_paused") || len(asked) > 0 {
		t.Errorf("after %d more requests at the member: %s", len(asked), got)
	}
}

func TestHeldRequestGetsResponseInUpgrade(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: "timeouts: {drain: 1s},", tenants: "pause: {time: 10m}", services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`})
	s.order(orders.Record{ChangedAt: 1, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Holding}})
	c := s.dial()
	c.send("POST acme.app.test/")
	harness.Eventually(t, "it is held", func() bool { return s.HeldRequests()["acme"] == 1 })
	s.LeaveClients(t.Context(), func() {})
	if got := c.receive("POST").String(); !strings.Contains(got, "tenant_paused") {
		t.Error(got)
	}
}

func TestRequestInUpgradeAwaitsItsCheck(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			t.Error("the member has got the request")
		}
	}})
	kept := s.dial()
	kept.ask("GET /")
	s.awaitIdle()
	var isCut atomic.Bool
	go s.LeaveClients(t.Context(), func() { isCut.Store(true); s.CutClients() })
	harness.Eventually(t, "it leaves its clients", s.LeavesClients)
	kept.send("POST /")
	harness.Eventually(t, "the request has ended", func() bool { return isCut.Load() && s.InFlight() == 0 })
}

// TestLateRequestInUpgrade: a pool of connections can use an idle one just before the old process gives up on them.
func TestLateRequestInUpgrade(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const drain = 2 * time.Second
	end := make(chan bool)
	s := start(t, plan{balancer: "timeouts: {drain: 2s},", services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			<-end
		}
	}})
	defer close(end)
	c := s.dial()
	c.ask("GET /")
	s.awaitIdle()
	left := make(chan time.Time)
	go func() {
		s.LeaveClients(t.Context(), func() {})
		left <- time.Now()
	}()
	time.Sleep(drain / 4)
	sent := time.Now()
	c.send("POST /")
	select {
	case at := <-left:
		if s.InFlight() == 1 && at.Sub(sent) < drain { // on a busy machine, it may not have arrived
			t.Errorf("the request has got %v", at.Sub(sent))
		}
	case <-time.After(harness.ClientTimeout):
		t.Error("it waits without a limit")
	}
}

func TestHeldTimeIsNoLoad(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, pause: {time: 10m}",
		services: `app: {hosts: ["*.app.test"], autoscale: {driver: {exec: {start: ["true"], stop: ["true"]}}}, domains: {web: {}}}`})
	s.order(orders.Record{ChangedAt: 1, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Holding}})
	c := s.dial()
	c.send("POST acme.app.test/")
	harness.Eventually(t, "it is held", func() bool { return s.HeldRequests()["acme"] == 1 })
	resumed := time.Now()
	s.order(orders.Record{ChangedAt: 2, Pause: orders.Pause{Number: 2, ID: "p"}})
	if got := c.receive("POST"); got.StatusCode != 200 {
		t.Fatal(got)
	}
	s.awaitIdle()
	load := balancer.RequestTimeBetween(0, s.router.Table().Clusters()[0].State.LoadTotals(time.Now()).RequestTime)
	if since := time.Since(resumed); load > since+time.Microsecond {
		t.Errorf("%s of load within %s", load, since)
	}
}

func TestRequestAbandonedInPauseIsRefused(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "pause: {time: 10m}", services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`})
	s.order(orders.Record{ChangedAt: 1, Pause: orders.Pause{Number: 1, ID: "p", Phase: orders.Holding}})
	c := s.dial()
	c.send("POST acme.app.test/")
	harness.Eventually(t, "it is held", func() bool { return s.HeldRequests()["acme"] == 1 })
	c.Close()
	var requests, refused uint64
	harness.Eventually(t, "it is counted", func() bool {
		s.Meter().TakeUsage(func(_ *meter.Tenant, _ string, c *meter.Counts, _ meter.Amounts) {
			requests, refused = requests+c.Requests(), refused+c[meter.Refused]
		})
		return requests > 0
	})
	if requests != 1 || refused != 1 {
		t.Errorf("%d of %d are refused", refused, requests)
	}
}

func TestLargeBodyAwaitsNoMember(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], limits: {body: 100B}, min_app_instances: 0, autoscale: {driver: {exec: {start: ["true"], stop: ["true"]}}}, domains: {web: {}}}`})
	s.router.SetMembers(nil)
	const request = "POST acme.app.test/\nContent-Length: 200"
	s.want(request, "status 413")
	if e := s.explain(request); e.Status != 413 || e.MaxQueueTime != 0 {
		t.Errorf("explained with %d after %s", e.Status, e.MaxQueueTime)
	}
}
