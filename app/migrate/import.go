package migrate

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"time"

	"jetway/app/autoscale"
	"jetway/app/order"
	"jetway/balancer"
	"jetway/internal/store"
	"jetway/tenant"
)

// overridesAgeMax is how long a load balancer with peers could be away, and still use its drains and weights. They have no
// times, and the earlier release forgets their ends.
const overridesAgeMax = time.Hour

// importOrders takes all old files but those of certificates.
func (f *Folder) importOrders(hasPeers bool) {
	e := f.Orders
	x, _, _ := f.read(exportedFile, fromJSON[exported])
	had := len(x.Records)
	f.importTenants(&x)
	if moves, at, ok := f.read(movesFile, decodeMoves); ok {
		x.replace(e.Table(order.Moves), at, moves, func(m balancer.Move) (store.Record, time.Time) {
			return store.Record{Key: m.Key(), Value: toJSON(m)}, m.Since
		})
	}
	if v, at, ok := f.read(releasesFile, decodeReleases); ok {
		for _, r := range v.Releases {
			put(&x, e.Releases.Table, store.Record{Key: r.Service, Value: toJSON(r)}, r.Changed, at)
		}
	}
	if v, at, ok := f.read(maintenanceFile, fromJSON[savedMaintenance]); ok {
		for _, m := range v.Services {
			put(&x, e.Table(order.Maintenances), store.Record{Key: m.Service, Value: toJSON(m), Ended: !m.On}, m.Since, at)
		}
	}
	f.importOverrides(&x, hasPeers)
	if v, written, ok := f.read(revokedFile, fromJSON[savedRevoked]); ok {
		for text, at := range v.Keys {
			if hash, ok := tenant.ParseKeyHash(text); ok {
				put(&exported{}, e.Table(order.Revocations), order.Revocation(hash, at), at, at) // they never end
			}
		}
		if own, err := os.Stat(filepath.Join(f.Dir, LeftKeysFile)); err != nil || !own.ModTime().After(written) {
			f.Keys.RestoreLeft(v.Left)
		}
	}
	if v, at, ok := f.read(scalingFile, fromJSON[autoscale.SavedState]); ok {
		for cluster, c := range v.Clusters {
			r, old := order.SizeRecord(cluster, cmp.Or(c, &autoscale.SavedCluster{}).ManualSize), e.Table(order.Sizes).Get(cluster)
			if (r.IsOn() || old.IsOn()) && (!v.FollowsOrders || old.Key == "") {
				put(&x, e.Table(order.Sizes), r, time.Time{}, at)
			}
		}
	}
	if len(x.Records) > had { // the earlier release can start again, and end them
		x.write(f.Dir) // the store reports a disk that fails
	}
}

func (f *Folder) importOverrides(x *exported, hasPeers bool) {
	v, at, ok := f.read(overridesFile, fromJSON[savedOverrides])
	if !ok {
		return
	}
	// An outdated file begins nothing, but its ends count. The earlier release does not renew one that is empty.
	isOutdated := hasPeers && time.Since(at) >= overridesAgeMax
	drains, weights := f.Orders.Table(order.Drains), f.Orders.Table(order.Weights)
	membersFor := func(t *store.Table) []savedOverride {
		return slices.DeleteFunc(slices.Clone(v.Members), func(o savedOverride) bool { return isOutdated && !t.Get(o.key()).IsOn() })
	}
	x.replace(drains, at, membersFor(drains), func(o savedOverride) (store.Record, time.Time) {
		return store.Record{Key: o.key(), Ended: !o.Drained}, time.Time{}
	})
	x.replace(weights, at, membersFor(weights), func(o savedOverride) (store.Record, time.Time) {
		r := order.WeightRecord(min(max(o.Weight, 0), balancer.MaxWeight))
		r.Key = o.key()
		return r, time.Time{}
	})
	if !isOutdated {
		f.Orders.Log.Info().Int("members", len(v.Members)).Msg("drains and weights of members restored")
	}
}

func (f *Folder) importTenants(x *exported) {
	e := f.Orders
	v, _, ok := f.read(ordersFile, decodeOrders)
	if ok {
		v.Tenants = append(v.Tenants, x.forgottenEnds(v.Tenants)...)
	}
	t := e.Router.Table()
	t.Orders().Merge(func(name string) tenant.ID {
		found := t.Tenants().Peek(name)
		return found.Identity()
	}, v.Tenants...)
	f.importPeers(v.Balancers)
}

// saysSame reports whether two records of a table are equal in all that the old files have.
func saysSame(t *store.Table, a, b store.Record) bool {
	isSameWeight := t.Name == order.Weights && order.WeightOf(a) == order.WeightOf(b)
	return a.IsOn() == b.IsOn() && (a.Value == b.Value || t.Name == order.Drains || isSameWeight)
}

// put stores a record of an old file, unless the store has the same. Its number is the time of its order, which can be zero.
// If the store has another one, that counts like any later order, unless the file is newer.
func put(x *exported, t *store.Table, r store.Record, ordered, written time.Time) {
	old := t.Get(r.Key)
	if old.Key != "" && saysSame(t, old, r) || old.Key == "" && r.Ended && r.Value == "" {
		return
	}
	isNewer := x.has(t, old)
	if r.Number = max(ordered.UnixMilli(), 1); isNewer && ordered.IsZero() {
		r.Number = written.UnixMilli()
	}
	if old.Key != "" && r.Number <= old.Number && !isNewer {
		return
	} else if old.Key != "" && r.Number <= old.Number {
		r.Version = old.Version
		r.Step++
	}
	t.Take(store.Here, r)
	x.add(t, r)
}

// replace is put for a file that forgets what has ended.
func (x *exported) replace[T any](t *store.Table, written time.Time, list []T, record func(T) (store.Record, time.Time)) {
	has := map[string]bool{}
	for _, v := range list {
		r, ordered := record(v)
		has[r.Key] = true
		put(x, t, r, ordered, written)
	}
	for r := range t.All() {
		if r.IsOn() && !has[r.Key] && x.has(t, r) {
			t.Follow(r.Key, r, store.Record{Version: store.Version{Step: r.Step + 1}, Ended: true})
			x.add(t, t.Get(r.Key))
		}
	}
}
