package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"jetway/app/order"
	"jetway/app/release"
	"jetway/balancer"
	"jetway/internal/files"
	"jetway/internal/store"
	"jetway/tenant/orders"
)

// What release 0.3.0 can read.
const (
	movesMax     = 1000
	overridesMax = 10_000
	revokedMax   = 50_000
)

// Export writes the old files, and lowers the mark. The next order raises it again.
func (f *Folder) Export() error {
	if f.Dir == "" {
		return errors.New("there is no folder for state")
	}
	if err := f.Orders.Store.Save(); err != nil {
		return err
	}
	// An order that comes meanwhile waits, and then raises the mark.
	return f.Orders.Store.Update(true, func(*store.Batch) error { return f.export() })
}

func (f *Folder) export() error {
	if f.Orders.Scaler != nil {
		f.Orders.Scaler.SaveSizes()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	e := f.Orders
	var x exported // first, because it must have no record that the files lack
	for _, t := range []*store.Table{e.Table(order.Moves), e.Releases.Table, e.Table(order.Maintenances), e.Table(order.Drains), e.Table(order.Weights), e.Table(order.Sizes)} {
		for r := range t.All() {
			x.add(t, r)
		}
	}
	moves, overrides := values[balancer.Move](e.Table(order.Moves), true), f.overrides()
	revoked := savedRevoked{1, map[string]time.Time{}, f.Keys.Left()}
	for _, kind := range []string{order.EndedKeys, order.Revocations} {
		for r := range e.Table(kind).All() {
			hash, at := order.RevocationOf(r)
			revoked.Keys[hash.String()] = cmp.Or(at, time.Now().UTC())
		}
	}
	byName := f.tenants()
	x.Tenants, x.At = slices.DeleteFunc(slices.Clone(byName.Tenants), func(r *orders.Record) bool { return !r.InEffect() }), time.Now()
	tenants := toJSON(byName)
	for _, limit := range []struct {
		what     string
		has, max int
	}{{"moves", len(moves), movesMax}, {"drains and weights", len(overrides), overridesMax}, {"revoked keys", len(revoked.Keys), revokedMax}, {"bytes of orders for tenants", len(tenants), fileSizeMax}} {
		if limit.has > limit.max {
			return fmt.Errorf("there are %d %s, but the earlier release reads only %d; nothing has changed", limit.has, limit.what, limit.max)
		}
	}
	if err := os.MkdirAll(filepath.Dir(filepath.Join(f.Dir, exportedFile)), 0o700); err != nil {
		return err
	}
	if err := f.Usage.ExportPeers(f.Dir); err != nil {
		return err
	}
	var err error
	if f.withKeys, err = f.Certificates.Export(f.Dir); err != nil {
		return err
	}
	for _, file := range [][2]string{{movesFile, encodeMoves(moves)}, {releasesFile, toJSON(savedReleases{1, values[release.Record](e.Releases.Table, true)})},
		{maintenanceFile, toJSON(savedMaintenance{1, values[balancer.Maintenance](e.Table(order.Maintenances), false)})},
		{overridesFile, toJSON(savedOverrides{1, overrides})}, {revokedFile, toJSON(revoked)}, {exportedFile, toJSON(x)}, {ordersFile, tenants}} { // the mark is the last
		if err := files.ReplaceText(filepath.Join(f.Dir, file[0]), 0o600, time.Time{}, file[1]); err != nil {
			return err
		}
	}
	f.isRaised, f.damaged = false, nil
	f.unread.Store(nil)
	return nil
}

// values decodes the records of a table, sorted by key.
func values[T any](t *store.Table, onlyOn bool) []T {
	list := []T{}
	for _, r := range slices.SortedFunc(t.All(), func(a, b store.Record) int { return strings.Compare(a.Key, b.Key) }) {
		if v, err := fromJSON[T]([]byte(r.Value)); err == nil && (r.IsOn() || !onlyOn) {
			list = append(list, v)
		}
	}
	return list
}

func (f *Folder) overrides() []savedOverride {
	all, list := map[string]bool{}, []savedOverride{}
	drains, weights := f.Orders.Table(order.Drains), f.Orders.Table(order.Weights)
	for _, t := range []*store.Table{drains, weights} {
		for r := range t.All() {
			if r.IsOn() {
				all[r.Key] = true
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		domain, id, _ := strings.Cut(key, "/")
		list = append(list, savedOverride{domain, id, drains.Get(key).IsOn(), order.WeightOf(weights.Get(key))})
	}
	return list
}

// tenants returns for each name the orders that count for it now.
func (f *Folder) tenants() savedOrders {
	t := f.Orders.Router.Table()
	v, byName := savedOrders{1, map[string]savedBalancer{}, []*orders.Record{}}, map[string]*orders.Record{}
	for o := range t.Orders().All() {
		found := t.Tenants().Peek(o.Tenant())
		if r := t.Orders().Get(o.Tenant(), found.Identity()); r.ChangedAt != 0 {
			byName[r.Tenant] = r
		}
	}
	v.Tenants = slices.AppendSeq(v.Tenants, maps.Values(byName))
	slices.SortFunc(v.Tenants, func(a, b *orders.Record) int { return cmp.Compare(a.Tenant, b.Tenant) })
	for _, b := range f.Orders.Store.Listed() {
		if b.Site == f.Site && b.Node != f.Orders.Node {
			v.Balancers[b.Node] = savedBalancer{Name: b.Name}
		}
	}
	return v
}
