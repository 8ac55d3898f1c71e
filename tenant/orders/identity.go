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

	"jetway/internal/store"
	"jetway/tenant"
)

// A tenant is its ID, where it has one. Its record also has its name, and counts for every tenant with that name, because
// it is safer to hold too much: the directory may be down, or may have changed the ID by mistake. Only if the tenant was
// seen to be gone does a new one with its name and another ID begin clean.

// The key of a record is one of these, and then the name, or the ID and the site that has made the record, as text.
const (
	keyOfID   = "id/"
	keyOfName = "name/"
)

// Identity says whose a Record is.
type Identity struct {
	ID      tenant.ID // 0: not known; negative: the tenant has none
	Changes int64     // grows with Record.Tenant, ID and IsGone, and is at least Directory.At of the directory that says so
	IsGone  bool      // the directory does not have the tenant
	// IsPassedOn says that another record has all orders of this one, which counts no more.
	IsPassedOn bool
	Links      string // keys of the records that other sites have of the tenant, sorted and with spaces between them
}

func appendKey(key []byte, id tenant.ID, site string) []byte {
	if key = strconv.AppendInt(append(key, keyOfID...), int64(id), 10); site != "" {
		key = append(append(key, '@'), site...)
	}
	return key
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
		key = string(appendKey(nil, id, b.site()))
		if i := slices.IndexFunc(keys, func(k string) bool { return current[k].ID == id && !current[k].IsPassedOn }); i >= 0 {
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

// withoutEarlierTenants takes from a record that has only a name what was ordered for earlier tenants with that name.
func (b *Book) withoutEarlierTenants(r *Record, id tenant.ID) *Record {
	r = r.Merged(r) // a copy
	b.table.WithAlias([]byte(r.Tenant), func(stored store.Record) {
		if earlier := Orders(stored.Value).Decode(); earlier.IsGone && !earlier.IsPassedOn && !earlier.countsForName(id) {
			r.remove(earlier)
		}
	})
	return r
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

// hasSuccessor reports whether the last Review has found the name of a record with another ID.
func (b *Book) hasSuccessor(o Orders) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.succeeded[o]
}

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
	} else if d.Tenants.HasDirectory() {
		records = b.table.Select(func(r store.Record) bool {
			name, is := (&reader{r.Value}).identity()
			return is.ID == 0 || is.IsGone || b.isForeign(r.Key) || idOf(name) != is.ID
		})
	}
	astray := map[tenant.ID]store.Record{} // whose name does not have their ID
	var plain []store.Record               // the same for tenants without an ID
	for _, r := range records {
		name, is := (&reader{r.Value}).identity()
		switch f := d.Tenants.Peek(name); {
		case is.IsPassedOn || !d.Tenants.HasDirectory():
		case f.Identity() > 0 && is.ID <= 0 && is.countsForName(f.ID):
			b.table.Take(store.Here, b.writes(name, f.ID, &Record{}, false)...)
		case b.isForeign(r.Key):
			b.copyForeign(r, idOf)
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
	doubts, succeeded := map[string]string{}, map[Orders]bool{}
	for _, r := range slices.AppendSeq(plain, maps.Values(astray)) {
		name, is := (&reader{r.Value}).identity()
		f := d.Tenants.Peek(name)
		isRemoved := d.HasChanged && (f.Outcome == tenant.Unknown || d.WasRemoved != nil && d.WasRemoved(is.ID))
		if !is.IsGone && (isRemoved || f.Identity() > 0 && b.isGoneElsewhere(is)) {
			is.IsGone = b.rename(r, name, true)
			r = b.table.Get(r.Key)
		}
		switch {
		case f.Identity() == 0 || !Orders(r.Value).InEffect():
		case is.IsGone:
			succeeded[Orders(r.Value)] = true
		case b.Of([]byte(name), f.Identity()).InEffect():
			doubts[name] = fmt.Sprintf("tenant %s no longer has the ID %d, but its orders still hold; if it is the same tenant, run \"jetway tenants orders keep %[1]s\", "+
				"and otherwise \"jetway tenants orders drop %[1]s\"", name, is.ID)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if d.Only == "" {
		b.doubts, b.succeeded = doubts, succeeded
	}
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
	next := Orders(r.Value).Decode()
	if b.isStale(next) {
		return false
	}
	next.Tenant, next.IsGone, next.Changes = name, isGone, b.nextChange(next)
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
	err := b.table.Update(false, func() (list []store.Record, _ error) {
		b.each([]byte(o.Tenant), o.TenantID, func(key string, orders Orders) {
			if r := orders.Decode(); r.ID > 0 && r.ID != o.TenantID && o.TenantID != 0 && !b.isForeign(key) {
				r.IsGone, r.Changes = true, b.nextChange(r)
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
