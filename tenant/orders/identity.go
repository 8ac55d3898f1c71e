package orders

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"jetway/internal/loop"
	"jetway/internal/store"
	"jetway/tenant"
)

// A tenant is its ID, where it has one. Its record also has its name, and counts for every tenant with that name, because
// it is safer to hold too much: the directory may be down, or may have changed the ID by mistake. Only if the tenant was
// seen to be gone does a new one with its name and another ID begin clean.

// The key of a record is one of these, and then the name, or the ID and the tag of its site, as text.
const (
	keyOfID   = "id/"
	keyOfName = "name/"
)

// Identity says whose a Record is.
type Identity struct {
	ID      tenant.ID // 0: not known; negative: the tenant has none
	Changes int64     // grows with Record.Tenant, ID and IsGone, and is at least Directory.At of the directory that says so
	IsGone  bool      // the directory does not have the tenant
	// HasSuccessor says that it is gone, and that another tenant has got its name. So no site gives its orders to that name.
	HasSuccessor bool
	// IsPassedOn says that another record has all orders of this one, which counts no more.
	IsPassedOn bool
	Links      string // keys of the records that other sites have of the tenant, sorted and with spaces between them
}

func appendKey(key []byte, id tenant.ID, tag string) []byte {
	return append(append(strconv.AppendInt(append(key, keyOfID...), int64(id), 10), '@'), tag...)
}

// countsForName reports whether a record counts for the tenant that has its name, and this ID.
func (is Identity) countsForName(id tenant.ID) bool {
	return is.ID == id && id > 0 || !is.IsPassedOn && (!is.IsGone || is.ID == 0 || id == 0 || is.ID == id)
}

// isRenamedHere reports whether the owner of a record is another tenant in our directory than the one with this name and ID.
func (b *Book) isRenamedHere(owner tenant.ID, name []byte, id tenant.ID) bool {
	if owner == id || id == 0 {
		return false
	}
	here := (*b.renamed.Load())[owner]
	return here != "" && here != string(name)
}

// mergeIdentities completes the merge of two records.
func (m *Record) mergeIdentities(a, b *Record) {
	last := a
	if cmp.Or(cmp.Compare(b.Changes, a.Changes), cmp.Compare(b.Tenant, a.Tenant), cmp.Compare(b.ID, a.ID)) > 0 {
		last = b
	}
	m.Tenant, m.Identity = last.Tenant, last.Identity
	m.Links = joinLinks(a.Links, b.Links)
	isLast := func(r *Record) bool { return r.Changes == last.Changes && r.Tenant == last.Tenant && r.ID == last.ID }
	m.IsGone = isLast(a) && a.IsGone || isLast(b) && b.IsGone
	m.HasSuccessor = isLast(a) && a.HasSuccessor || isLast(b) && b.HasSuccessor
	isPassedOn := func(r *Record) bool { return r.IsPassedOn && isLast(r) && r.sameOrders(m) } // an order that has come since is not
	m.IsPassedOn = isPassedOn(a) || isPassedOn(b)
}

// writes returns the records that add orders to those of a tenant. Afterwards, one record has them all. Those of another ID
// stay apart, unless keep says that they are its own.
func (b *Book) writes(name string, id tenant.ID, more *Record, keep bool) (list []store.Record) {
	all, current, links := more, map[string]*Record{}, ""
	b.each([]byte(name), id, func(key string, o Orders) {
		switch r := o.Decode(); {
		case b.isForeign(key) && id > 0:
			all, links = all.Merged(r), joinLinks(links, key)
		case keep || id <= 0 || r.ID <= 0 || r.ID == id:
			all, links, current[key] = all.Merged(r), joinLinks(links, r.Links), r
		}
	})
	key := keyOfName + name
	if keys := slices.Sorted(maps.Keys(current)); id > 0 {
		key = b.newKey(id)
		if i := slices.IndexFunc(keys, func(k string) bool { return current[k].ID == id }); i >= 0 {
			key = keys[i]
		}
	} else if id == 0 && len(keys) == 1 {
		key = keys[0]
	}
	own := Orders(b.table.Get(key).Value).Decode()
	next := *all
	switch next.Tenant, next.Identity = name, own.Identity; {
	case id > 0 && own.ID == id && !own.IsPassedOn && b.isStale(own):
		next.Tenant = own.Tenant
	case own.Tenant != name || own.IsPassedOn || id != 0 && (own.ID != id || own.IsGone):
		if own.Tenant != name && own.Tenant != "" {
			b.formerNames.Take(store.Here, own.stored(own.Tenant))
		}
		next.Identity = Identity{ID: cmp.Or(id, own.ID), Changes: b.nextChange(own)}
	}
	next.Links = links
	list = append(list, next.stored(key))
	for _, other := range slices.Sorted(maps.Keys(current)) {
		if r := current[other]; other != key && !b.isForeign(other) && (id != 0 || strings.HasPrefix(other, keyOfName)) {
			r.IsPassedOn = true
			list = append(list, r.stored(other))
		}
	}
	return list
}

// TakenAlong returns the orders that tenants had when they gave up a name, with the ID of the last one.
func (b *Book) TakenAlong(name string) *Record { return Orders(b.formerNames.Get(name).Value).Decode() }

// OwnerOfCutover returns the ID under which a cutover of a name was begun; 0: none. By now the name can have another one, holder.
// A tenant that is gone does not count: an order with its ID would say that it is back, and the next one with its name would get its orders.
func (b *Book) OwnerOfCutover(name, cutover string, holder tenant.ID) (owner tenant.ID) {
	b.table.WithAlias([]byte(name), func(stored store.Record) {
		r := Orders(stored.Value).Decode()
		isOwn := r.ID > 0 && !r.IsPassedOn && !r.IsGone && !b.isForeign(stored.Key)
		if isOwn && r.Pause.ID == cutover && r.Pause.To != "" && (owner == 0 || r.ID == holder) {
			owner = r.ID
		}
	})
	return owner
}

// OfEarlierTenants returns what would end the orders that earlier tenants have left under a name.
func (b *Book) OfEarlierTenants(name string, id tenant.ID) *Record {
	all := b.TakenAlong(name)
	b.table.WithAlias([]byte(name), func(stored store.Record) {
		if r := Orders(stored.Value).Decode(); r.IsGone && !r.IsPassedOn && !r.countsForName(id) {
			all = all.Merged(r)
		}
	})
	all.Tenant, all.Identity = name, Identity{}
	if id != 0 { // it can have got its name back
		all.removeEqual(b.Get(name, id))
	}
	return all.ended()
}

// wasTakenAlong reports whether a renamed tenant has all orders of a record. A peer can have imported them by the former name.
func (b *Book) wasTakenAlong(stored store.Record) bool {
	r := Orders(stored.Value).Decode()
	former := b.formerNames.Get(r.Tenant)
	r.remove(Orders(former.Value).Decode().ended())
	return former.Key != "" && r.Last() == 0
}

// EndsExcept returns the ends of those orders that another record neither has nor has replaced.
func (r *Record) EndsExcept(other *Record) *Record {
	ends := r.Merged(r) // a copy
	ends.remove(other)
	return ends.ended()
}

// ended returns the ends of the orders of a record, which is changed. Any later order outranks them.
func (r *Record) ended() *Record {
	for service, p := range r.Places {
		r.Places[service] = Place{Number: p.Number + 1}
	}
	for service, s := range r.States {
		r.States[service] = State{Number: s.Number + 1}
	}
	if r.Pause.IsOn() {
		r.Pause.Phase = Resumed
	}
	return r
}

// removeEqual takes away the orders that another record has too.
func (r *Record) removeEqual(other *Record) {
	maps.DeleteFunc(r.Places, func(service string, p Place) bool { return p == other.Places[service] })
	maps.DeleteFunc(r.States, func(service string, s State) bool { return s == other.States[service] })
	if r.Pause.Number == other.Pause.Number {
		r.Pause = Pause{}
	}
}

// remove takes away the orders that another record has too, or has replaced.
func (r *Record) remove(other *Record) {
	maps.DeleteFunc(r.Places, func(service string, p Place) bool { return p.Number <= other.Places[service].Number })
	maps.DeleteFunc(r.States, func(service string, s State) bool { return s.Number <= other.States[service].Number })
	if r.Pause.Number <= other.Pause.Number {
		r.Pause = Pause{}
	}
}

// isStale reports whether the identity of a record is from a newer directory than ours.
func (b *Book) isStale(r *Record) bool {
	at := b.directoryAt.Load()
	return at != 0 && at < r.Changes-changesMax
}

// changesMax is how far Identity.Changes can grow with one directory, without making it look stale.
const changesMax = 100

func (b *Book) nextChange(r *Record) int64 { return max(r.Changes+1, b.directoryAt.Load()) }

// Directory is what Review must know of the tenants.
type Directory struct {
	Tenants *tenant.Resolver
	// At is when it was written, in Unix milliseconds. An older one does not undo what a newer one has said at a peer.
	At int64
	// WasRemoved reports whether the directory says that an ID is no longer in use. May be nil.
	WasRemoved func(tenant.ID) bool
	// HasChanged is false if it is the same as in the last Review. Then only new records are to be looked at, or two load
	// balancers with different directories would correct each other for ever.
	HasChanged bool
	Only       string // the only name to look at; empty: all
}

// Review lets the records follow the directory: renamed tenants, removed ones, and those whose ID has become known.
func (b *Book) Review(d Directory) {
	b.directoryAt.Store(d.At)
	idOf := func(name string) tenant.ID {
		f := d.Tenants.Peek(name)
		return f.Identity()
	}
	var records []store.Record
	if d.Only != "" {
		b.table.WithAlias([]byte(d.Only), func(r store.Record) { records = append(records, r) })
		id := idOf(d.Only)
		for _, tag := range b.tags() { // its records can still have its former name
			if r := b.table.GetBytes(appendKey(nil, id, tag)); id > 0 && r.Key != "" && Orders(r.Value).Tenant() != d.Only {
				records = append(records, r)
			}
		}
	} else if d.Tenants.HasDirectory() {
		records = b.table.Select(func(r store.Record) bool {
			name, is := (&reader{r.Value}).identity()
			return is.ID == 0 || is.IsGone || b.isForeign(r.Key) || idOf(name) != is.ID || b.twinOf(r.Key, is.ID).Key != ""
		})
	}
	astray := map[tenant.ID]store.Record{} // whose name does not have their ID
	var plain []store.Record               // the same for tenants without an ID
	for _, r := range records {
		name, is := (&reader{r.Value}).identity()
		switch f := d.Tenants.Peek(name); {
		case is.IsPassedOn || !d.Tenants.HasDirectory():
		case is.ID == 0 && b.wasTakenAlong(r):
			left := Orders(r.Value).Decode()
			left.IsPassedOn = true
			b.table.Take(store.Here, left.stored(r.Key))
		case is.ID == 0 && b.leaveToEarlier(d, r, f.Identity()):
		case f.Identity() > 0 && is.ID <= 0 && is.countsForName(f.ID):
			b.table.Take(store.Here, b.writes(name, f.ID, &Record{}, false)...)
		case b.isForeign(r.Key) && is.IsGone && f.Outcome == tenant.Unknown:
			b.formerNames.Take(store.Here, (&Record{}).stored(r.Key))
		case b.isForeign(r.Key):
			if f.Identity() != 0 && b.isOfEarlierTenant(r.Key, is, f.Identity()) { // its own site may never say so
				b.noteSuccessor(r)
			}
			b.copyInTime(b.table.Get(r.Key), idOf)
		case is.ID > 0 && b.twinOf(r.Key, is.ID).Key != "":
			twin := b.twinOf(r.Key, is.ID)
			both, own := Orders(twin.Value).Decode().Merged(Orders(r.Value).Decode()), Orders(r.Value).Decode()
			own.IsPassedOn = true
			b.table.Take(store.Here, both.stored(twin.Key), own.stored(r.Key))
		case f.Identity() == is.ID && is.ID != 0:
			if is.IsGone && d.HasChanged {
				b.rename(r, name, false)
			}
		case is.ID > 0:
			astray[is.ID] = r
		case is.ID < 0:
			plain = append(plain, r)
		}
	}
	b.followRenames(d, astray)
	doubts := map[string]string{}
	for _, r := range slices.AppendSeq(plain, maps.Values(astray)) {
		name, is := (&reader{r.Value}).identity()
		f := d.Tenants.Peek(name)
		if !is.IsGone && d.HasChanged && (f.Outcome == tenant.Unknown || d.WasRemoved != nil && d.WasRemoved(is.ID)) {
			is.IsGone = b.rename(r, name, true)
			r = b.table.Get(r.Key)
		}
		switch {
		case f.Identity() == 0 || is.HasSuccessor:
		case is.IsGone:
			b.noteSuccessor(r)
		case !Orders(r.Value).InEffect():
		case b.Of([]byte(name), f.Identity()).InEffect():
			doubts[name] = fmt.Sprintf("tenant %s no longer has the ID %d, but its orders still hold; if it is the same tenant, run \"jetway tenants orders keep %[1]s\", "+
				"and otherwise \"jetway tenants orders drop %[1]s\"", name, is.ID)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if d.Only == "" {
		b.doubts = doubts
	}
}

func (b *Book) noteSuccessor(r store.Record) {
	if next := Orders(r.Value).Decode(); !next.HasSuccessor {
		next.HasSuccessor = true
		b.table.Take(store.Here, next.stored(r.Key))
	}
}

// leaveToEarlier gives a record without an ID to the renamed or removed tenant that had its name then, and reports whether there is one.
// now has the name today.
func (b *Book) leaveToEarlier(d Directory, stored store.Record, now tenant.ID) bool {
	r := Orders(stored.Value).Decode()
	owner := b.earlierOwner(r)
	if owner == 0 || owner == now {
		return false
	}
	if d.WasRemoved == nil || !d.WasRemoved(owner) {
		renamed := ""
		d.Tenants.EachID(func(name []byte, id tenant.ID) {
			if id == owner && string(name) != r.Tenant {
				renamed = string(name)
			}
		})
		if renamed != "" {
			list := b.writes(renamed, owner, r, false)
			r.IsPassedOn = true
			b.table.Take(store.Here, append(list, r.stored(stored.Key))...)
		}
		return renamed != ""
	}
	list := b.writes(r.Tenant, owner, &Record{}, false)
	b.table.Take(store.Here, list...)
	b.rename(list[0], r.Tenant, true)
	return true
}

// followRenames takes those out of astray whose ID has another name now.
func (b *Book) followRenames(d Directory, astray map[tenant.ID]store.Record) {
	renamed := map[tenant.ID]string{}
	for id, name := range *b.renamed.Load() {
		if f := d.Tenants.Peek(name); f.Identity() == id {
			renamed[id] = name
		}
	}
	needsSearch := false
	for id, r := range astray {
		_, is := (&reader{r.Value}).identity()
		needsSearch = needsSearch || renamed[id] == "" && (d.HasChanged || !is.IsGone)
	}
	if needsSearch {
		d.Tenants.EachID(func(name []byte, id tenant.ID) {
			if _, is := astray[id]; is {
				renamed[id] = string(name)
			}
		})
	}
	b.renamed.Store(&renamed)
	for id, name := range renamed {
		if r, is := astray[id]; is && d.HasChanged {
			b.rename(r, name, false)
		}
		delete(astray, id)
	}
}

func (b *Book) rename(r store.Record, name string, isGone bool) (done bool) {
	next := Orders(b.table.Get(r.Key).Value).Decode()
	if b.isStale(next) {
		return false
	}
	if next.Tenant != name {
		b.formerNames.Take(store.Here, next.stored(next.Tenant))
	}
	next.Tenant, next.IsGone, next.HasSuccessor, next.Changes = name, isGone, false, b.nextChange(next)
	b.table.Take(store.Here, next.stored(r.Key))
	return true
}

// Doubts returns a question for each tenant whose name has got another ID while it had orders.
func (b *Book) Doubts() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Values(b.doubts))
}

// Clarify answers one of Doubts: the tenant keeps the orders of its former ID, or begins without them.
func (d *Desk) Clarify(ctx context.Context, o Order, keep bool) (Result, error) {
	b := d.Book
	b.table.CatchUp(ctx)
	if err := loop.CheckAbandoned(ctx); err != nil {
		return Result{}, err
	}
	err := b.table.Update(false, func() (list []store.Record, _ error) {
		b.each([]byte(o.Tenant), o.TenantID, func(key string, orders Orders) {
			if r := orders.Decode(); r.ID > 0 && r.ID != o.TenantID && o.TenantID != 0 && !b.isForeign(key) {
				r.IsGone, r.HasSuccessor, r.Changes = true, true, b.nextChange(r)
				list = append(list, r.stored(key))
			}
		})
		switch {
		case len(list) == 0:
			return nil, errors.New("the tenant has no orders from another ID")
		case keep:
			return b.writes(o.Tenant, o.TenantID, &Record{}, true), nil
		}
		return list, nil
	})
	b.mu.Lock()
	delete(b.doubts, o.Tenant)
	b.mu.Unlock()
	return d.tell(ctx, &o, err)
}
