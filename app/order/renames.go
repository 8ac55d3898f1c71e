package order

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"jetway/app/release"
	"jetway/balancer"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// This file shows stored tenants under their names of today, where Jetway has kept an earlier one beside the ID. It also finds
// the tenant that has a name today, where the cache of the directory has an earlier one.

// askForNamesMax is how long an order with many names asks the directory. For the rest of them, the cache counts.
const askForNamesMax = 5 * time.Second

// CatchUpOnNames learns whether names have other tenants by now. Otherwise an order, a token or a bill would be for the former one.
func (e *Env) CatchUpOnNames(ctx context.Context, names ...string) error {
	if e.usesFile() {
		_, err := e.Directory.CatchUpOnFile(names)
		return err
	}
	if !e.usesStore() {
		return e.refreshIfChangedHands(ctx, names)
	}
	if err := e.Stored.CatchUp(ctx, names); err != nil {
		return Busy(err.Error())
	}
	return nil
}

// usesFile also holds without any directory.
func (e *Env) usesFile() bool { return !e.usesStore() && e.Directory != nil && !e.Directory.IsCached() }

// refreshIfChangedHands refreshes, on all load balancers, those names that a database or service has given to other tenants.
// While the directory fails, the cache counts.
func (e *Env) refreshIfChangedHands(ctx context.Context, names []string) error {
	began := time.Now()
	for _, name := range names {
		if ctx.Err() != nil || time.Since(began) > askForNamesMax {
			break
		}
		name, tenants := strings.ToLower(name), e.Router.Table().Tenants()
		former := tenants.WhoHas(name).ID
		switch has, err := tenants.HasChangedHands(ctx, name); {
		case err != nil && !errors.Is(err, tenant.ErrNotFound): // each further name could wait as long
			return nil
		case !has:
			continue
		}
		// Others can be away. They learn of it as of any other change.
		if _, err := e.Desk().Refresh(ctx, orders.Order{Tenant: name}); err != nil && tenants.WhoHas(name).ID == former {
			return Busy("the directory has given the name " + name + " to another tenant, and Jetway cannot look it up;")
		}
	}
	return nil
}

// StoredName returns the name of a tenant in the store; empty: the directory is another one, or lacks it.
func (e *Env) StoredName(id tenant.ID) string {
	if !e.usesStore() {
		return ""
	}
	return e.Stored.WithID(id).Name
}

// withNamesOfToday also leaves out deleted tenants, because a release does not take the next one with such a name.
func (e *Env) withNamesOfToday(list []release.Status) []release.Status {
	for i := range list {
		list[i].Stages = slices.Clone(list[i].Stages)
		for k := range list[i].Stages {
			s := &list[i].Stages[k]
			s.Tenants, s.IDs = slices.Clone(s.Tenants), slices.Clone(s.IDs)
			for n := min(len(s.IDs), len(s.Tenants)) - 1; n >= 0; n-- {
				if e.Book.DeletedAt([]byte(s.Tenants[n]), tenant.KeyOf(s.Tenants[n], s.IDs[n].Public())) >= s.Since.UnixMilli() {
					s.Tenants, s.IDs = slices.Delete(s.Tenants, n, n+1), slices.Delete(s.IDs, n, n+1)
				} else {
					s.Tenants[n] = e.nameOfToday(s.Tenants[n], s.IDs[n])
				}
			}
		}
	}
	return list
}

// noteLeftInConfig says what the configuration has for the name of a deleted tenant.
func (c *Call) noteLeftInConfig(name string) {
	if where := c.Router.Table().ListsName(name); where != "" {
		c.Note(fmt.Sprintf("the configuration still lists the name %s in %s, which counts for any tenant that gets it", name, where))
	} else if address, isMeant := c.Router.Table().AddressLostBy(name, balancer.UsualName); isMeant {
		c.Note(fmt.Sprintf("the configuration still has the host %s, which counts for any tenant that gets the name %s", address, name))
	} else {
		c.noteRouteOf(name)
	}
	if c.GuardLostBy == nil {
		return
	} else if service := c.GuardLostBy(name, balancer.UsualName); service != "" {
		c.Note(fmt.Sprintf("service %s still has a guard for the name %s, so its logins count for any tenant that gets it", service, name))
	}
}

// noteRouteOf says that the configuration still chooses servers by the name that a tenant has given up.
func (c *Call) noteRouteOf(name string) {
	if c.RouteByName == nil {
		return
	}
	if route := c.RouteByName(name); route != "" {
		c.Note(fmt.Sprintf("%s still chooses servers by the name %s, which counts for any tenant that gets it", route, name))
	}
}

// checkGuardsFollow refuses a rename that would take a tenant away from a rule with a login or allow_from.
func (e *Env) checkGuardsFollow(old, next string) error {
	if old == next || e.GuardLostBy == nil {
		return nil
	}
	if service := e.GuardLostBy(old, next); service != "" {
		return conflict(&FieldError{"name", fmt.Errorf("a rule or host of service %s guards %s by name, so it would lose that; copy each for %s first, and for a host repeat identify in its service", service, old, next)})
	}
	return nil
}
