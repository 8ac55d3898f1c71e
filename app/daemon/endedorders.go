package daemon

import (
	"fmt"
	"slices"

	"jetway/app/order"
	"jetway/balancer"
)

// A cutover, a move and the result of a release end when the configuration of all load balancers has followed them. An apply can
// still fail after that, if its last response is lost. This file keeps its rollback from sending the tenants back.

// neededOrder places tenants that the configuration would send elsewhere.
type neededOrder struct {
	name     string
	hasEnded func() bool
}

// neededOrders returns those of the configuration in use.
func (lb *loadBalancer) neededOrders() []neededOrder {
	list := slices.Concat(lb.neededCutovers(), lb.neededMoves())
	for service, hasEnded := range lb.releases.NeededResults() {
		list = append(list, neededOrder{"the release of " + service, hasEnded})
	}
	return list
}

func (lb *loadBalancer) neededCutovers() (list []neededOrder) {
	table, book := lb.router.Table(), lb.orders.book
	for o := range book.All() {
		if !o.IsPlaced() {
			continue
		}
		name := o.Tenant()
		found := table.Tenants().Peek(name)
		id := found.Identity()
		_, settled := table.PlacesOf(&found)
		for service, p := range o.Decode().Places {
			if p.Domain != "" && !slices.Contains(settled, service) {
				hasEnded := func() bool { return book.Of([]byte(name), id).PlaceIn(service).Was != "" }
				list = append(list, neededOrder{fmt.Sprintf("the cutover of %s to %s", name, p.Domain), hasEnded})
			}
		}
	}
	return list
}

func (lb *loadBalancer) neededMoves() (list []neededOrder) {
	table, book, moves := lb.router.Table(), lb.orders.book, lb.orders.Table(order.Moves)
	lb.router.EachMove(func(m *balancer.Move) {
		if table.EndsByItself(m) {
			return
		}
		number, deletedAt := moves.Get(m.Key()).Number, book.LastDeletedAt(m.Tenant, m.ID)
		hasEnded := func() bool { // by itself, and not by another order or with its tenant
			now := moves.Get(m.Key())
			return now.Ended && now.Number == number && book.LastDeletedAt(m.Tenant, m.ID) == deletedAt
		}
		list = append(list, neededOrder{fmt.Sprintf("the move of %s to %s", m.Tenant, m.To), hasEnded})
	})
	return list
}

// checkNoneResumed refuses a rollback if a tenant may have its data where the commit has put it. That can be another domain, name
// or server, so any tenant counts whose pause has ended since, or is about to, and any cutover.
func (r *reloader) checkNoneResumed() error {
	name := ""
	if last := r.lastResumed.Load(); last != r.committed.lastResumed {
		name = *last
	}
	for _, p := range r.paused() {
		if p.Pause.To != "" {
			name = p.Tenant
		}
	}
	if name == "" {
		return nil
	}
	return fmt.Errorf("the pause or cutover of %s may have ended with the new configuration, and a rollback could send it away from its data; apply the files that you want", name)
}

// checkNoneEnded refuses a rollback to a configuration that has needed these orders.
func checkNoneEnded(needed []neededOrder) error {
	for _, o := range needed {
		if o.hasEnded() {
			return fmt.Errorf("%s has ended, because all load balancers have the new configuration, and a rollback would undo it; apply the files that you want", o.name)
		}
	}
	return nil
}
