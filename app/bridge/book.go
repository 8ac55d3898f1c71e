package bridge

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"jetway/internal/replica"
	"jetway/tenant/orders"
)

// book has the orders for tenants by name, with the checksum that the earlier release has for them. It is a replica.State.
type book struct {
	bridge *Bridge

	mu      sync.Mutex // guards all below
	entries map[string]*entry
	version uint64 // number of changes
	sum     uint64
}

type entry struct {
	record       *orders.Record
	text         string
	sum, version uint64
}

// put merges a record, and reports whether it had something new.
func (b *book) put(r *orders.Record) bool {
	text, _ := json.Marshal(r) // both steps leave only what the earlier release knows
	next := new(orders.Record)
	json.Unmarshal(text, next)
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.entries[r.Tenant]
	if old == nil && (r.IsPassedOn || r.IsGone && !r.InEffect() || time.Since(time.UnixMilli(r.ChangedAt)) > orders.EarlierKeepsFor && !r.InEffect()) {
		return false
	}
	old = cmp.Or(old, &entry{record: next})
	next = old.record.Merged(next)
	if text, _ = json.Marshal(next); string(text) == old.text {
		return false
	}
	if b.entries == nil {
		b.entries = map[string]*entry{}
	}
	b.version++
	sum := sha256.Sum256(text)
	e := &entry{next, string(text), binary.LittleEndian.Uint64(sum[:]), b.version}
	b.entries[r.Tenant], b.sum = e, b.sum^old.sum^e.sum
	return true
}

// take merges the records of an earlier release, and returns how many had something new.
func (b *book) take(records ...*orders.Record) (changed int) {
	b.bridge.activate()
	for _, r := range records {
		if r != nil && r.ChangedAt != 0 && b.put(r) {
			b.bridge.takeRecords(r)
			changed++
		}
	}
	return changed
}

// since returns the entries that have changed after a version, the oldest first.
func (b *book) since(version uint64) (list []*entry) {
	b.bridge.activate()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.entries {
		if e.version > version {
			list = append(list, e)
		}
	}
	slices.SortFunc(list, func(a, b *entry) int { return cmp.Compare(a.version, b.version) })
	return list
}

func (b *book) all() (list []*orders.Record) {
	for _, e := range b.since(0) {
		list = append(list, e.record)
	}
	return list
}

func (b *book) Shards() int { return 1 }

func (b *book) Digest(int) (sum, newest uint64) {
	b.bridge.activate()
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sum, b.version
}

func (b *book) LocalChanges(_ int, after uint64, batch *replica.Batch) (upTo uint64, ok bool) {
	_, newest := b.Digest(0)
	if after >= newest {
		return after, after == newest
	}
	last, more := b.Walk(0, after, batch)
	if more {
		return last, true
	}
	return max(last, newest), true
}

func (b *book) Walk(_ int, from uint64, batch *replica.Batch) (next uint64, more bool) {
	for _, e := range b.since(from) {
		var w replica.Encoder
		if w.Text(e.text); !batch.Append(w.Bytes) {
			return from, true
		}
		from = e.version
	}
	return from, false
}

func (b *book) Apply(_, n int, encoded []byte) (changed int, err error) {
	d := &replica.Decoder{Bytes: encoded}
	var records []*orders.Record
	for i := 0; i < n && !d.Invalid; i++ {
		if r := new(orders.Record); json.Unmarshal(d.Text(), r) == nil {
			records = append(records, r)
		}
	}
	if !d.Done() {
		return 0, fmt.Errorf("cannot read %d orders: %w", n, replica.ErrInvalidRecord)
	}
	return b.take(records...), nil
}
