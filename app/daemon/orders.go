package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"jetway/app/admin"
	"jetway/internal/files"
	"jetway/internal/loop"
	"jetway/tenant/orders"
)

const (
	// ordersFile has the states, pauses and cutovers of tenants. It is in state_dir.
	ordersFile    = "orders.json"
	ordersSizeMax = 256 << 20
	// ordersState is their name for peers.
	ordersState = "tenant_orders"
	// After a start, requests of tenants wait at most this long for the orders of the other load balancers.
	ordersStartWait = 2 * time.Second
	// settleEvery is how often Jetway looks for cutovers that the configuration has caught up with.
	settleEvery = 5 * time.Second
)

// orderKeeper connects the orders for tenants with the files, the requests and the other load balancers.
type orderKeeper struct {
	lb   *loadBalancer
	book orders.Book
	desk orders.Desk

	changed chan struct{} // capacity 1: the book must be saved
	damaged string        // warning about the file; empty: none
}

// newOrders creates the orderKeeper. Call it before the mesh and the listeners run.
func (lb *loadBalancer) newOrders() {
	k := &orderKeeper{lb: lb, changed: make(chan struct{}, 1)}
	k.book.Use, k.book.OnChange, k.book.Write = lb.router.UseOrders, k.onChange, k.write
	k.desk = orders.Desk{Book: &k.book, AskAll: k.askAll}
	lb.mesh.Share(ordersState, &k.book)
	lb.mesh.Handle(ordersQuestion, k.serve(k.answer))
	lb.mesh.Handle(ordersQuestionOfSuccessor, k.serve(k.answerHere))
	lb.mesh.Handle(heldQuestion, func(context.Context, []byte) ([]byte, error) { return json.Marshal(lb.server.HeldRequests()) })
	lb.server.OnSiteCall(k.serveSite)
	lb.orders = k
}

func (k *orderKeeper) onChange(old, next *orders.Record) {
	loop.Signal(k.changed)
	if old == nil || !old.Pause.IsOn() || next.Pause.Phase != orders.Resumed || next.Pause.To != "" {
		return
	}
	// The operator may have changed the directory during the pause, while this load balancer was not connected.
	if u := k.lb.tenants.current(); u.cache != nil && u.cfg.Columns.Domain != "" {
		u.cache.Forget(next.Tenant)
	}
}

func (k *orderKeeper) write(text string) error {
	dir := k.lb.reloader.current.Load().StateDir
	switch {
	case dir == "":
		return errors.New("there is no folder for state; the log says why")
	case k.lb.replaced.Err() != nil:
		return nil // the new process has all orders, and saves them
	case !k.lb.ownsState.Load():
		return errors.New("it is being upgraded")
	}
	return files.ReplaceText(filepath.Join(dir, ordersFile), 0o600, time.Time{}, text)
}

// restore continues with the orders of the previous process.
func (k *orderKeeper) restore(dir string) {
	lb, path := k.lb, filepath.Join(dir, ordersFile)
	if dir != "" {
		text, err := files.ReadMax(path, ordersSizeMax)
		if err == nil {
			err = k.book.Load(text)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			k.damaged = "Jetway could not read which tenants were paused, suspended or moved by a cutover; check \"jetway tenants orders\""
			lb.log.Error().Err(err).Str("kept_as", files.KeepDamaged(path)).Msg("cannot read which tenants were paused, suspended or moved by a cutover; only other load balancers can still know it")
		}
		if lb.before == nil && len(readRecord(dir)) > 0 {
			lb.beforeEnded.Store(new(time.Now()))
		}
	}
	k.book.SetWaiting(lb.before == nil && (lb.replication != nil || len(k.siteAddresses()) > 0))
}

// run keeps the orders saved, and the same as at the other sites, until ctx ends.
func (k *orderKeeper) run(ctx context.Context) error {
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() {
		k.awaitOthers(ctx)
		for loop.Pause(ctx, siteSyncEvery) {
			if sum, _ := k.book.Digest(0); sum != 0 { // otherwise those who have orders bring them
				k.syncSites(ctx, func() {})
			}
		}
	})
	work.Go(func() {
		for loop.Pause(ctx, settleEvery) {
			k.settle(ctx)
		}
	})
	for failed := false; ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-k.changed:
		case <-time.After(time.Second):
		}
		k.seePeers()
		err := k.book.Save()
		if sum, _ := k.book.Digest(0); err != nil && !failed && sum != 0 {
			k.lb.log.Warn().Err(err).Msg("cannot save the orders for tenants; until this works, no tenant can be paused")
		}
		failed = err != nil
	}
	return nil
}

// awaitOthers lets the requests of tenants begin when a peer or the other sites have sent their orders.
func (k *orderKeeper) awaitOthers(ctx context.Context) {
	defer k.book.SetWaiting(false)
	ctx, cancel := context.WithTimeout(ctx, ordersStartWait)
	defer cancel()
	var sites sync.WaitGroup
	defer sites.Wait()
	sites.Go(func() {
		if k.syncSites(ctx, cancel); k.lb.replication == nil {
			cancel()
		}
	})
	for !k.lb.mesh.Copied(ordersState) && loop.Pause(ctx, 5*time.Millisecond) {
	}
	cancel()
}

// settle ends the places of cutovers that the configuration of all load balancers has caught up with.
func (k *orderKeeper) settle(ctx context.Context) {
	k.book.Tidy()
	t := k.lb.router.Table()
	for _, r := range t.Orders().InEffect() {
		if !r.IsPlaced() || r.Pause.IsOn() || ctx.Err() != nil {
			continue
		}
		f := t.Tenants().Peek(r.Tenant)
		if _, settled := t.PlacesOf(&f); len(settled) == 0 {
			continue
		}
		if services := k.desk.Settle(ctx, r.Tenant); len(services) > 0 {
			k.lb.log.Info().Str("tenant", r.Tenant).Strs("services", services).Msg("the configuration now places the tenant as its cutover did")
		}
	}
}

// warnings has a line for each long pause and each drained zone, so that none is forgotten.
func (k *orderKeeper) warnings() (lines []string) {
	for _, r := range k.lb.router.Table().Orders().InEffect() {
		if r.Pause.IsOn() && time.Since(time.UnixMilli(r.Pause.Since)) > k.lb.router.Table().Tenants().Pause().Time && len(lines) < 10 {
			lines = append(lines, fmt.Sprintf("tenant %s is paused for so long that its requests fail; \"jetway tenants resume %[1]s\" ends this", r.Tenant))
		}
	}
	for _, zone := range k.lb.router.DrainedZones() {
		lines = append(lines, fmt.Sprintf("zone %s is drained; \"jetway undrain --zone %[1]s\" ends this", zone))
	}
	if k.damaged != "" && time.Since(k.lb.started) < 24*time.Hour {
		lines = append(lines, k.damaged)
	}
	return lines
}

// adminFuncs returns what the admin API needs.
func (k *orderKeeper) adminFuncs() admin.OrderFuncs {
	return admin.OrderFuncs{Desk: &k.desk, Held: k.held, Busy: func() string {
		switch {
		case k.lb.upgrading.Load():
			return "Jetway is being upgraded"
		case k.lb.draining.Load():
			return "Jetway is stopping"
		case k.lb.router.Table().Orders().Waiting || !k.lb.ready.Load():
			return "Jetway is starting"
		}
		return ""
	}}
}
