package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"jetway/app/config"
	"jetway/app/config/diff"
	"jetway/balancer"
)

// This file refuses a configuration that would end orders because it renames their service or domain: in a reload, in an upgrade and at a start.

var errEndsOrders = errors.New("this changes a service or domain so that its orders would count no more")

// checkRenames returns errEndsOrders with the first of these orders.
func (t *tenantComponent) checkRenames(next balancer.Config) error {
	const most = 10
	lost, err := t.router.OrdersLostBy(next)
	if len(lost) == 0 {
		return err
	}
	if len(lost) > most {
		lost = append(lost[:most], fmt.Sprintf(`and %d more, see "jetway orders"`, len(lost)-most))
	}
	return fmt.Errorf("%w; keep it as it is until none is left, then change it and run jetway reload\n  %s", errEndsOrders, strings.Join(lost, "\n  "))
}

// checkRenamesSince compares next with the last configuration that has run with its folder for state, by the orders and tenants
// in this folder. With an error, it returns that configuration.
func checkRenamesSince(next *config.Config) (last *config.Config, err error) {
	if next.StateDir == "" || next.IsSaved() && len(diff.Guards(next)) == 0 { // the tenants file can rename a plan too
		return nil, nil
	}
	last, err = config.LoadSaved(next.StateDir, next.File)
	if err != nil {
		return nil, nil
	}
	routesOf := func(c *config.Config) *balancer.Config {
		return &balancer.Config{Clusters: c.Clusters, Members: c.PortChecksums()}
	}
	if !mayOpenTenants(last, next) && len(balancer.Successors(routesOf(last), routesOf(next))) == 0 {
		return nil, nil
	}
	return last, tryChangeOffline(last, next, func(t *tenantComponent, c *change) error {
		return cmp.Or(t.checkPlanGuards(c), t.checkRenames(c.routing)) // only the latter can pass by itself, see reloader.ofStart
	})
}
