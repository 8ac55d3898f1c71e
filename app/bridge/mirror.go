package bridge

import (
	"fmt"
	"strings"
	"time"

	"jetway/app/order"
	"jetway/app/release"
	"jetway/balancer"
	"jetway/internal/replica"
	"jetway/internal/store"
	"jetway/tenant"
)

// mirror is one shared map of the earlier release.
type mirror struct {
	replica.Map
	bridge *Bridge
	name   string
	tables []*store.Table
	// old returns the key and the value for a record, and next the record of each table for a value. Neither sets a version.
	old  func(store.Record) (key string, v replica.Value)
	next func(key string, v replica.Value) []store.Record
}

// A stamp is the number of a record, and its step in these bits.
const stepBits = 16

func stampOf(r store.Record) replica.Stamp {
	return replica.Stamp(r.Number)<<stepBits | replica.Stamp(min(r.Step, 1<<stepBits-1))
}

// give copies a record. What this process has changed must arrive, even if the stamp of the map is from another table.
func (m *mirror) give(r store.Record, isOwn bool) {
	key, v := m.old(r)
	before := m.Entry(key)
	if v.Stamp = stampOf(r); isOwn && (v.Text != before.Text || v.Deleted != before.Deleted) {
		v.Stamp = max(v.Stamp, before.Stamp+1)
	}
	m.Set(key, v)
}

// take puts the change of a peer into the store.
func (m *mirror) take(key string) {
	v := m.Entry(key)
	for i, r := range m.next(key, v) {
		t := m.tables[i]
		old := t.Get(r.Key)
		r.Number, r.Step = int64(v.Stamp>>stepBits), int32(v.Stamp&(1<<stepBits-1))
		isNews := !order.SaysSame(t, old, r) || t.Name == order.Purges ||
			old.Number <= 1 // there is none, or it is from a file without times
		if isNews && r.Key != "" {
			t.Take(store.Elsewhere, r)
		}
	}
}

// These implement replica.State, which only a link to an earlier release uses.

func (m *mirror) Digest(shard int) (sum, newest uint64) {
	m.bridge.activate()
	return m.Map.Digest(shard)
}

func (m *mirror) Apply(shard, n int, records []byte) (int, error) {
	m.bridge.activate()
	return m.Map.Apply(shard, n, records)
}

func (b *Bridge) newMirrors() []*mirror {
	// plain is for a kind with the same keys and values. If an end has a value, it is one for the earlier release too.
	plain := func(name, kind string, lifetime time.Duration, isEnd func(replica.Value) bool) *mirror {
		return &mirror{Map: replica.Map{Lifetime: lifetime}, name: name, tables: []*store.Table{b.table(kind)},
			old: func(r store.Record) (string, replica.Value) {
				return r.Key, replica.Value{Text: r.Value, Deleted: r.Ended && kind == order.Moves}
			},
			next: func(key string, v replica.Value) []store.Record {
				return []store.Record{{Key: key, Value: v.Text, Ended: v.Deleted || isEnd != nil && isEnd(v)}}
			}}
	}
	purges := plain("cache_purges", order.Purges, 7*24*time.Hour, nil)
	purges.old = func(r store.Record) (string, replica.Value) { return r.Key, replica.Value{Text: "purged"} }
	purges.next = func(key string, v replica.Value) []store.Record {
		if v.Text == "" { // it only keeps room
			return nil
		}
		return []store.Record{{Key: key}}
	}
	keys := plain("revoked_keys", order.Revocations, 0, nil)
	keys.old = func(r store.Record) (string, replica.Value) {
		hash, _ := order.RevocationOf(r)
		return hash.String(), replica.Value{Text: r.Value}
	}
	keys.next = func(key string, v replica.Value) []store.Record {
		hash, ok := tenant.ParseKeyHash(key)
		if !ok || v.Deleted {
			return nil
		}
		return []store.Record{{Key: string(hash[:]), Value: v.Text}}
	}
	traces := plain("traced_tenants", order.Traces, 24*time.Hour, nil)
	traces.old = func(r store.Record) (string, replica.Value) {
		until, _, _ := strings.Cut(r.Value, " ")
		return r.Key, replica.Value{Text: until}
	}
	return []*mirror{plain("moves", order.Moves, 0, nil), plain("releases", release.KindName, 0, nil), traces,
		plain("maintenance", order.Maintenances, 0, func(v replica.Value) bool { return !order.IsMaintenance(v.Text) }), purges, keys, b.overrides()}
}

// overrides has the drain and the weight of a member in one value.
func (b *Bridge) overrides() *mirror {
	drains, weights := b.table(order.Drains), b.table(order.Weights)
	return &mirror{name: "overrides", tables: []*store.Table{drains, weights},
		old: func(r store.Record) (string, replica.Value) {
			drained := drains.Get(r.Key).IsOn()
			weight := order.WeightOf(weights.Get(r.Key))
			if !drained && weight == 0 {
				return r.Key, replica.Value{Deleted: true}
			}
			return r.Key, replica.Value{Text: fmt.Sprint(drained, weight)}
		},
		next: func(key string, v replica.Value) []store.Record {
			var drained bool
			var weight int
			if _, err := fmt.Sscan(v.Text, &drained, &weight); err != nil && !v.Deleted {
				return nil
			}
			w := order.WeightRecord(weight)
			w.Key = key
			return []store.Record{{Key: key, Ended: !drained}, w}
		}}
}

// reportMoves says which moves are known here, for which the earlier release waits before it begins them.
func (b *Bridge) reportMoves() {
	known := map[string]bool{}
	b.Orders.Router.EachMove(func(m *balancer.Move) {
		if time.Since(m.Since) < time.Minute || !m.Begun {
			known[fmt.Sprint(m.Key(), " ", m.Since.UnixNano())] = true
		}
	})
	b.knownMoves.Publish(known)
}
