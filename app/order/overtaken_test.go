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

func TestOvertakenChangeIsNotConfirmed(t *testing.T) {
	route := func(c *Call, service, domain string) {
		all, _ := tenant.ParseRanges("*")
		var err error
		c.Router, err = balancer.NewRouter(balancer.Config{Tenants: c.Router.Table().Tenants(), Listeners: []balancer.Listener{{Name: "http", PublicPort: 80}},
			Clusters: []balancer.ClusterConfig{{Service: service, Key: balancer.ClusterID{Domain: domain, SubDomain: "worker"}, Hosts: []string{"a.test"}, TenantRanges: all}}}, balancer.Options{})
		if err != nil {
			t.Error(err)
		}
	}
	f := func(want int, meanwhile func(*Call)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			_, c, _ := cutOffPair(t)
			route(c, "app", "web")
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
	f(http.StatusOK, func(c *Call) { route(c, "app", "web") })
	f(http.StatusConflict, func(c *Call) { route(c, "shop", "web") })
	f(http.StatusConflict, func(c *Call) { route(c, "app", "v2") })
	f(http.StatusServiceUnavailable, func(c *Call) { c.State = func() State { return Stopping } })
	for hasChanged, want := range map[bool]int{false: http.StatusOK, true: http.StatusServiceUnavailable} {
		f(want, func(c *Call) {
			c.State, c.HasFileChanged = func() State { return Upgrading }, func() bool { return hasChanged }
		})
	}
}
