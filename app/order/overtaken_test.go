package order

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"jetway/balancer"
	"jetway/internal/loop"
	"jetway/internal/problem"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
)

func routeTo(t *testing.T, c *Call, service, domain string) {
	all, _ := tenant.ParseRanges("*")
	var err error
	c.Router, err = balancer.NewRouter(balancer.Config{Tenants: c.Router.Table().Tenants(), Listeners: []balancer.Listener{{Name: "http", PublicPort: 80}},
		Clusters: []balancer.ClusterConfig{{Service: service, Key: balancer.ClusterID{Domain: domain, SubDomain: "worker"}, Hosts: []string{"a.test"}, TenantRanges: all}}}, balancer.Options{})
	if err != nil {
		t.Error(err)
	}
}

func TestOvertakenChangeIsNotConfirmed(t *testing.T) {
	f := func(want int, meanwhile func(*Call)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			_, c, _ := cutOffPair(t)
			routeTo(t, c, "app", "web")
			c.Param = func(p Param) string { return map[string]string{"service": "app", "to": "web"}[p.Name] }
			_, err := Post("/paint", "", func(c *Call, _ *struct {
				Service string `query:"service"`
				To      string `query:"to"`
			}) (*Forgotten, error) {
				c.round = c.Store.Ask(c, store.Question{})
				meanwhile(c)
				return &Forgotten{}, nil
			}).Run(c)
			if r, is := errors.AsType[*Refusal](err); is && r.Status != want || !is && (err != nil || want != http.StatusOK) {
				t.Errorf("got %v, want status %d", err, want)
			}
		})
	}
	f(http.StatusOK, func(c *Call) { routeTo(t, c, "app", "web") })
	f(http.StatusConflict, func(c *Call) { routeTo(t, c, "shop", "web") })
	f(http.StatusConflict, func(c *Call) { routeTo(t, c, "app", "v2") })
	f(http.StatusServiceUnavailable, func(c *Call) { c.State = func() State { return Stopping } })
	for hasChanged, want := range map[bool]int{false: http.StatusOK, true: http.StatusServiceUnavailable} {
		f(want, func(c *Call) {
			c.State, c.HasFileChanged = func() State { return Upgrading }, func() bool { return hasChanged }
		})
	}
}

func TestOnlyDryRunsBeginInUpgradeWithChangedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, _ := cutOffPair(t)
		routeTo(t, c, "app", "web")
		c.State, c.HasFileChanged = func() State { return Upgrading }, func() bool { return true }
		for dry, want := range map[string]bool{"": false, "0": false, "1": true} {
			c.Param = func(p Param) string { return map[string]string{"service": "app", "dry_run": dry}[p.Name] }
			hasBegun := false
			_, err := Post("/paint", "", func(*Call, *struct {
				DryRun
				Service string `query:"service"`
			}) (*Forgotten, error) {
				hasBegun = true
				return &Forgotten{}, nil
			}).Run(c)
			if hasBegun != want || (err == nil) != want {
				t.Errorf("dry_run=%s has begun: %t, %v", dry, hasBegun, err)
			}
		}
	})
}

// slowContext makes each tick of a loop.Standstill late.
type slowContext struct{ context.Context }

func (c slowContext) Done() <-chan struct{} {
	loop.Pause(c.Context, 3*time.Second)
	return c.Context.Done()
}

// TestAbandonedChangesEnd: after a standstill, net/http notices only with a delay that their client has left.
func TestAbandonedChangesEnd(t *testing.T) {
	for route, params := range map[string]string{"POST /tenants/{tenant}/state": "state=suspended", "PATCH /tenants/{tenant}": "active=false", "DELETE /tenants/{tenant}": "",
		"POST /tenants/{tenant}/pause": "", "POST /tenants/{tenant}/resume": "", "POST /blocks": "address=192.0.2.1"} {
		synctest.Test(t, func(t *testing.T) {
			w, c, peer := cutOffPair(t)
			for _, c := range []*Call{c, peer} {
				c.Store.Handle(orders.Topic, func(context.Context, []byte) ([]byte, error) { return []byte("{}"), nil })
			}
			w.Heal()
			var s loop.Standstill
			go s.Watch(slowContext{t.Context()}, func(time.Duration) {})
			time.Sleep(10 * time.Second)
			mustRun(t, c, "POST /tenants/{tenant}/pause", "tenant=acme")
			ctx, leave := context.WithCancel(c)
			defer time.AfterFunc(200*time.Millisecond, leave).Stop()
			_, err := runRoute(&Call{Context: s.ForRequest(ctx), Env: c.Env}, route, "tenant=acme "+params)
			if problem.CodeOf(err) != problem.Busy {
				t.Errorf("%s: %v", route, err)
			}
		})
	}
}

// TestReplacedProcessBeginsNoChange: it would decide by outdated files, also after a wait that has begun before the upgrade.
func TestReplacedProcessBeginsNoChange(t *testing.T) {
	for route, params := range map[string]string{"POST /tenants/{tenant}/state": "state=suspended", "PATCH /tenants/{tenant}": "active=false", "DELETE /tenants/{tenant}": "",
		"POST /tenants/{tenant}/pause": "", "POST /tenants/{tenant}/resume": "", "POST /blocks": "address=192.0.2.1", "POST /tokens": "name=ann"} {
		synctest.Test(t, func(t *testing.T) {
			w, c, _ := cutOffPair(t)
			w.Heal()
			time.Sleep(10 * time.Second)
			mustRun(t, c, "POST /tenants/{tenant}/pause", "tenant=acme")
			replaced, replace := context.WithCancel(c)
			replace()
			if _, err := runRoute(&Call{Context: loop.UntilReplaced(c, replaced), Env: c.Env}, route, "tenant=acme "+params); problem.CodeOf(err) != problem.Busy {
				t.Errorf("%s: %v", route, err)
			}
		})
	}
}

// TestNoIDAloneInUpgrade: both processes would give out the same one.
func TestNoIDAloneInUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, _ := cutOffPair(t)
		c.Add(tenantIDs())
		c.State = func() State { return Upgrading }
		if _, err := runRoute(c, "POST /tenants/{tenant}/id", "tenant=bolt id=5"); problem.CodeOf(err) != problem.Busy {
			t.Error(err)
		}
	})
}

func TestClientMayCloseItsHalf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, c, _ := cutOffPair(t)
		w.Heal()
		time.Sleep(10 * time.Second)
		ctx, closeHalf := context.WithCancel(c)
		closeHalf()
		if mustRun(t, &Call{Context: ctx, Env: c.Env}, renameRoute, "tenant=acme name=bolt"); !c.Stored.Named("bolt").Exists() {
			t.Error("it is not renamed")
		}
	})
}

// TestAbandonedChangeWaitsForNoTurn: a later one could get that turn first.
func TestAbandonedChangeWaitsForNoTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, _ := cutOffPair(t)
		table := c.Table(Blocks)
		release, _, err := table.Hold(c, []string{"acme"})
		if err != nil {
			t.Fatal(err)
		}
		ctx, leave := context.WithCancel(c)
		time.AfterFunc(100*time.Millisecond, leave)
		time.AfterFunc(200*time.Millisecond, release)
		if _, _, err := table.Hold(ctx, []string{"acme"}); !errors.Is(err, loop.ErrAbandoned) {
			t.Errorf("got %v", err)
		}
	})
}

func TestPeerInUpgradeRefusesMaintenance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, _ := cutOffPair(t)
		routeTo(t, c, "app", "web")
		check := maintenance().Records(c.Env).Check
		for _, hasChanged := range []bool{false, true} {
			c.State, c.HasFileChanged = func() State { return Upgrading }, func() bool { return hasChanged }
			if err := check(store.Record{Key: "app"}); (err != nil) != hasChanged || check(store.Record{Key: "app", Ended: true}) != nil {
				t.Errorf("its file has changed: %t, %v", hasChanged, err)
			}
		}
	})
}
