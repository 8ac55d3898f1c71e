package order

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"

	"jetway/balancer"
	"jetway/internal/store"
	"jetway/tenant"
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
