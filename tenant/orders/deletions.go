package orders

import (
	"cmp"
	"encoding/binary"
	"math"
	"strings"
	"sync"
	"time"

	"jetway/internal/replica"
	"jetway/internal/store"
	"jetway/tenant"
)

// A deletion is a record for ever, so that no load balancer and no older folder brings back what its tenant had. Its key is that
// of the tenant's orders, and its number is its time. It counts for the ID in the directory of its site. At another site it
// counts only if the name is the same too. For this it has a hash of the name, and for some days the name itself.

// DeletionKind is the name of these records in the store.
const DeletionKind = "deleted_tenant"

// nameLifetime is how long a deletion has the name, for what load balancers have in memory under it.
const nameLifetime = 7 * 24 * time.Hour

// Deletion is the end of all that Jetway has of a tenant.
type Deletion struct {
	Tenant  string // empty: it was long ago
	ID      tenant.ID
	At      int64 // in Unix milliseconds
	IsFinal bool  // no later tenant can have the ID
	IsByID  bool  // the operator has named the ID, so it is for no other tenant, also at other sites
	By      string

	Before    int64 // At of the deletion of an earlier tenant with this ID, if that is known
	IsForeign bool  // the ID is that of another site
	IsLoaded  bool  // an earlier process has known it
	nameHash  uint64
}

// Covers reports whether an order for the ID, with this number, was for the deleted tenant.
func (d *Deletion) Covers(number int64) bool { return d.IsFinal || number <= d.At }

type deletions struct {
	table *store.Table
	names lostNames

	mu      sync.Mutex // guards all below
	arrived []arrival
	waiting []Deletion // see Book.IsStored
}

type arrival struct {
	key      string
	before   int64
	isLoaded bool
}

func (d *Deletion) value() string {
	var w replica.Encoder
	w.Uint(d.nameHash)
	w.Uint(uint64(d.ID))
	if w.Uint(0); d.IsFinal {
		w.Bytes[len(w.Bytes)-1] = 1
	}
	if w.Text(d.Tenant); d.IsByID {
		w.Uint(1)
	}
	return string(w.Bytes)
}

func deletionOf(stored store.Record) Deletion {
	r := reader{stored.Value}
	return Deletion{nameHash: uint64(r.number()), ID: tenant.ID(r.number()), IsFinal: r.number() == 1, Tenant: r.text(), IsByID: r.number() == 1,
		At: stored.Number, By: stored.By}
}

func (b *Book) addDeletions() {
	b.deleted.names.addKind(b.store)
	b.deleted.table = b.store.Table(store.Kind{Name: DeletionKind,
		Alias: func(r store.Record) string { return r.Key[:max(strings.IndexByte(r.Key, '@'), 0)] },
		Changed: func(old, next store.Record, from store.Origin) {
			if old.Number != next.Number {
				b.deleted.mu.Lock()
				defer b.deleted.mu.Unlock()
				b.deleted.arrived = append(b.deleted.arrived, arrival{next.Key, old.Number, from == store.Loaded})
			}
		}})
}

// DeletedAt implements tenant.DeletedAt.
func (b *Book) DeletedAt(name []byte, id tenant.ID) (at int64) {
	if b.deleted.table.Len() == 0 {
		return 0
	}
	var buf [len(keyOfID) + 2*binary.MaxVarintLen64 + 1]byte
	key := appendKey(buf[:0], id, "")
	b.deleted.table.WithAlias(key[:len(key)-1], func(r store.Record) {
		if r.Number > at && (!b.isForeign(r.Key) || deletionOf(r).nameHash == tenant.HashName(name)) {
			at = r.Number
		}
	})
	return at
}

// LastDeletedAt is DeletedAt, but with the ID 0 it is NameDeletedAt.
func (b *Book) LastDeletedAt(name string, id tenant.ID) int64 {
	if id == 0 {
		return b.NameDeletedAt(name)
	}
	return b.DeletedAt([]byte(name), id)
}

// Delete stores a deletion, unless there is a later or final one. Without a time, it happens now. Call EndDeleted next.
func (b *Book) Delete(d Deletion) {
	key := b.newKey(d.ID)
	old, before := deletionOf(b.deleted.table.Get(key)), b.DeletedAt([]byte(d.Tenant), d.ID)
	if d.At == 0 {
		d.At = max(time.Now().UnixMilli(), before+1)
		b.eachOf(&d, func(_ string, r *Record) { d.At = max(d.At, r.Last()) }) // the clock of a peer can be ahead
	}
	if d.nameHash = tenant.HashName(d.Tenant); !old.IsFinal && d.At >= before && d.At > old.At {
		b.deleted.table.Take(store.Here, store.Record{Key: key, Version: store.Version{Number: d.At}, Value: d.value(), By: d.By})
		b.noteByLatestClock(tenant.LostName{Hash: d.nameHash, At: d.At, ID: d.ID})
	}
}

// HasFollowed reports whether this site has its own record for the deletion of another one.
func (b *Book) HasFollowed(d *Deletion) bool {
	for _, tag := range b.tags() {
		if b.deleted.table.Get(string(appendKey(nil, d.ID, tag))).Number >= d.At {
			return true
		}
	}
	return false
}

// eachOf calls f with the records of this site that have the ID of a deletion, or only its name.
func (b *Book) eachOf(d *Deletion, f func(key string, r *Record)) {
	for _, tag := range b.tags() {
		if r := b.table.Get(string(appendKey(nil, d.ID, tag))); r.Key != "" {
			f(r.Key, Orders(r.Value).Decode())
		}
	}
	if r := b.table.Get(keyOfName + d.Tenant); r.Key != "" {
		f(r.Key, Orders(r.Value).Decode())
	}
}

// EndDeleted ends the orders of the tenants whose deletion has come since the last call, and returns these deletions. idOf
// returns the second argument of Of.
func (b *Book) EndDeleted(idOf func(name string) tenant.ID) (list []Deletion) {
	b.deleted.mu.Lock()
	arrived, due := b.deleted.arrived, b.deleted.waiting
	b.deleted.arrived, b.deleted.waiting = nil, nil
	b.deleted.mu.Unlock()
	for _, a := range arrived {
		d := deletionOf(b.deleted.table.Get(a.key))
		d.Before, d.IsLoaded, d.IsForeign = a.before, a.isLoaded, d.ID > 0 && b.isForeign(a.key)
		if !d.IsForeign && d.ID > 0 {
			b.deleted.names.noteEndOfID(d.nameHash, d.At)
		}
		if !d.IsForeign || strings.HasSuffix(a.key, "@"+storeTag) { // tenants can have left the store since
			b.deleted.names.add(tenant.LostName{Hash: d.nameHash, At: d.At, ID: d.ID})
		} else {
			b.noteElsewhere(&d)
		}
		if !d.IsLoaded || d.Tenant != "" || b.mustWait(&d) { // else all has ended long ago
			due = append(due, d)
		}
	}
	for _, d := range due {
		if b.mustWait(&d) {
			b.deleted.mu.Lock()
			b.deleted.waiting = append(b.deleted.waiting, d)
			b.deleted.mu.Unlock()
			continue
		}
		if list = append(list, d); !d.IsForeign {
			b.eachOf(&d, func(key string, r *Record) { b.end(&d, key, r, idOf) })
		}
	}
	return list
}

func (b *Book) mustWait(d *Deletion) bool {
	return d.IsFinal && !d.IsForeign && b.IsStored != nil && b.IsStored(d.ID)
}

func (b *Book) end(d *Deletion, key string, r *Record, idOf func(name string) tenant.ID) {
	upTo, before := d.At, r.Encode()
	if d.IsFinal && r.ID == d.ID {
		upTo = math.MaxInt64
	}
	for service, p := range r.Places {
		if p.Number <= upTo && cmp.Or(p.Domain, p.Was) != "" {
			r.Places[service] = Place{Number: p.Number + numberCancelled}
		}
	}
	for service, s := range r.States {
		if s.Number <= upTo && s.State != tenant.Active {
			r.States[service] = State{Number: s.Number + 1}
		}
	}
	if r.Pause.IsOn() && r.Pause.Number <= upTo {
		r.Pause.Phase = Resumed
	}
	if r.ID == d.ID && !r.IsGone && r.Last() <= min(upTo, math.MaxInt64-numberStep)+numberStep && idOf(r.Tenant) != d.ID {
		r.IsGone, r.Changes = true, b.nextChange(r)
	}
	if r.Encode() != before {
		r.ChangedAt = max(r.ChangedAt, d.At)
		b.table.Take(store.Here, r.stored(key))
	}
}

// ForgetNames takes the names out of the deletions that are old enough.
func (b *Book) ForgetNames(now time.Time) {
	for _, r := range b.deleted.table.Select(func(r store.Record) bool { return r.Step == 0 && now.Sub(time.UnixMilli(r.Number)) > nameLifetime }) {
		d := deletionOf(r)
		d.Tenant = ""
		b.deleted.table.Follow(r.Key, r, store.Record{Version: store.Version{Step: 1}, Value: d.value()})
	}
}

// IDsWithOrders returns the tenants of this site that have orders under a name.
func (b *Book) IDsWithOrders(name string) (ids []tenant.ID) {
	b.table.WithAlias([]byte(name), func(r store.Record) {
		if _, is := (&reader{r.Value}).identity(); is.ID != 0 && !is.IsPassedOn && !b.isForeign(r.Key) && Orders(r.Value).InEffect() {
			ids = append(ids, is.ID)
		}
	})
	return ids
}
