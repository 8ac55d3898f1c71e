package orders

import (
	"cmp"
	"crypto/rand"
	"slices"
	"strings"

	"jetway/internal/store"
	"jetway/tenant"
)

// Each site can have its own directory, with other IDs, and can rename a tenant at another time. So between sites a tenant is
// its name. Each site has its own record of it, and copies into that the orders of the others, so that they follow a rename.
// Until then, their records count by the name. Identity.Links only keeps a site from getting back, under a former name, what it
// has itself.
//
// The key of a record has a random tag beside the ID, which says in whose directory that ID counts. Only peers share their
// tags. The name of the site would not do: it can change, and two installations without one can become sites.

// storeTag is that of all sites whose tenants are in the store, because these have the same IDs.
const storeTag = "0"

// UseStore says whether the tenants are in the store. There an ID is certain, so no order counts by a name alone.
func (b *Book) UseStore(uses bool) {
	if b.usesStore.Swap(uses) != uses {
		b.useTags(store.Record{}, store.Record{}, store.Here)
	}
}

// UsesStore reports what UseStore has set.
func (b *Book) UsesStore() bool { return b.usesStore.Load() }

// tags returns those of this site, sorted. There are several only if peers made their first records apart.
func (b *Book) tags() []string { return *b.ownTags.Load() }

func (b *Book) useTags(_, _ store.Record, _ store.Origin) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var tags []string
	if b.usesStore.Load() {
		tags = append(tags, storeTag)
	}
	for r := range b.tagTable.All() {
		if r.IsOn() {
			tags = append(tags, r.Key)
		}
	}
	slices.Sort(tags)
	b.ownTags.Store(&tags)
}

// newKey returns the key for the first record of an ID.
func (b *Book) newKey(id tenant.ID) string {
	if len(b.tags()) == 0 {
		b.tagTable.Take(store.Here, store.Record{Key: strings.ToLower(rand.Text()[:6]), Version: store.Version{Number: 1}})
	}
	return string(appendKey(nil, id, b.tags()[0]))
}

// Disown makes all records those of another site, from which the folder is a copy.
func (b *Book) Disown() {
	for _, tag := range b.tags() {
		b.tagTable.Take(store.Here, store.Record{Key: tag, Version: store.Version{Number: 2}, Ended: true})
	}
}

func (b *Book) isForeign(key string) bool {
	_, tag, _ := strings.Cut(key, "@")
	return strings.HasPrefix(key, keyOfID) && !slices.Contains(b.tags(), tag)
}

func joinLinks(a, b string) string {
	return strings.Join(slices.Compact(slices.Sorted(strings.FieldsSeq(a+" "+b))), " ")
}

// isCopied reports whether a record is of another site, and this one has its own.
func (b *Book) isCopied(r store.Record) (is bool) {
	if !b.isForeign(r.Key) {
		return false
	}
	name, identity := (&reader{r.Value}).identity()
	b.table.WithAlias([]byte(name), func(own store.Record) {
		_, ours := (&reader{own.Value}).identity()
		is = is || !b.isForeign(own.Key) && slices.Contains(strings.Fields(ours.Links), r.Key)
	})
	return is || b.formerNames.Get(name).Number >= r.Number && r.Number != 0 ||
		slices.ContainsFunc(b.tags(), func(tag string) bool { return strings.Contains(identity.Links+" ", "@"+tag+" ") })
}

// isOfEarlierTenant reports whether the tenant of a record is gone, and the one that has its name and this ID here is another.
func (b *Book) isOfEarlierTenant(key string, is Identity, id tenant.ID) bool {
	return is.IsGone && is.ID != id && (is.HasSuccessor || b.formerNames.Get(key).Key != "" || !b.isForeign(key))
}

// CopyArrived copies the orders that have come from other sites since the last call. idOf returns the second argument of Of.
func (b *Book) CopyArrived(idOf func(name string) tenant.ID) {
	b.copying.Lock() // so that a second caller does not confirm what the first one still copies
	defer b.copying.Unlock()
	b.mu.Lock()
	keys, sent := b.arrived, b.uncopied
	b.arrived = nil
	b.mu.Unlock()
	for _, key := range keys {
		b.copyInTime(b.table.Get(key), idOf)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.uncopied -= sent
}

// HasHeardOf reports whether a cutover for a name, or a later place, has arrived and has all the effect that it will have. That
// is none if the name is another tenant's here.
func (b *Book) HasHeardOf(name string, cutover int64) (has bool) {
	if b == nil {
		return false
	}
	b.table.WithAlias([]byte(name), func(r store.Record) {
		for _, p := range Orders(r.Value).Decode().Places {
			has = has || p.Number >= cutover
		}
	})
	b.mu.Lock()
	defer b.mu.Unlock()
	return has && b.uncopied == 0
}

// copyInTime puts off the first copy for a tenant while a peer may be about to say whose the record is. Meanwhile that counts
// by its name.
func (b *Book) copyInTime(stored store.Record, idOf func(name string) tenant.ID) {
	name, hasOwn := Orders(stored.Value).Tenant(), !b.store.Waiting()
	if !hasOwn {
		b.each([]byte(name), idOf(name), func(key string, _ Orders) { hasOwn = hasOwn || !b.isForeign(key) })
	}
	if hasOwn {
		b.copyForeign(stored, false, idOf)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.putOff = append(b.putOff, stored.Key)
}

// CopyPutOff makes the copies that were put off. Call it when Waiting ends, and before the directory changes.
func (b *Book) CopyPutOff(idOf func(name string) tenant.ID) {
	b.copying.Lock()
	defer b.copying.Unlock()
	b.mu.Lock()
	keys := b.putOff
	b.putOff = nil
	b.mu.Unlock()
	for _, key := range keys {
		b.copyForeign(b.table.Get(key), false, idOf)
	}
}

// CopyFor tries again for one tenant of another site, whose ID here may have become known.
func (b *Book) CopyFor(key string, idOf func(name string) tenant.ID) {
	if r := b.table.Get(key); b.isForeign(r.Key) {
		b.copyForeign(r, true, idOf)
	}
}

// copyForeign copies a record of another site to the tenant that has its name here. isCurrent says that it has that name there.
func (b *Book) copyForeign(stored store.Record, isCurrent bool, idOf func(name string) tenant.ID) {
	theirs := Orders(stored.Value).Decode()
	if theirs.IsPassedOn || theirs.IsGone && b.isCopied(stored) { // a site that was away can still have the tenant
		return
	}
	id := idOf(theirs.Tenant)
	key, own := "", &Record{Tenant: theirs.Tenant, Identity: Identity{ID: id, Changes: b.directoryAt.Load()}}
	b.each([]byte(theirs.Tenant), id, func(k string, o Orders) {
		if r := o.Decode(); strings.HasPrefix(k, keyOfID) && !b.isForeign(k) && !r.IsPassedOn && (id <= 0 && !r.IsGone || r.ID == id) {
			key, own = k, r
		}
	})
	if key == "" && id <= 0 {
		return
	}
	if slices.Contains(strings.Fields(own.Links), stored.Key) && own.sameOrders(theirs) && own.Witnesses == theirs.Witnesses {
		return
	}
	isSame := id == theirs.ID && strings.HasSuffix(stored.Key, "@"+storeTag)                 // the directory is an export of the store
	if !isSame && b.removeOrdersOfOthers(stored.Key, theirs, key, own, idOf) && !isCurrent { // a link would join two tenants
		if key != "" {
			return
		}
		theirs = &Record{}
	} else {
		own.Links = joinLinks(own.Links, stored.Key)
	}
	next := own.Merged(theirs)
	next.Tenant, next.Identity = own.Tenant, own.Identity
	if r := next.stored(cmp.Or(key, b.newKey(id))); r.Value != b.table.Get(r.Key).Value {
		b.table.Take(store.Here, r)
	}
}

// removeOrdersOfOthers takes from a record of another site what was ordered for a tenant that has since lost its name. Nobody
// tells the records of a site that has lost its folder, or is given up. It reports whether that is all that the record has.
func (b *Book) removeOrdersOfOthers(theirKey string, theirs *Record, ownKey string, own *Record, idOf func(name string) tenant.ID) bool {
	names := func(r *Record, key string) bool { return slices.Contains(strings.Fields(r.Links), key) }
	if former := b.TakenAlong(theirs.Tenant); names(former, theirKey) {
		theirs.remove(former)
	} else { // it can be a tenant with older orders that has got the name by a rename
		theirs.removeEqual(former)
	}
	theirs.remove(b.TakenAlong(theirKey + " renamed"))
	keys := append(b.linksOf(theirKey, theirs), theirKey)
	direct := len(keys)
	for _, key := range keys {
		_, is := (&reader{b.table.Get(key).Value}).identity()
		keys = append(keys, strings.Fields(is.Links)...)
	}
	for i, key := range keys {
		other := Orders(b.table.Get(key).Value).Decode()
		// Another site can be ahead with a rename. Our own record can be that of a removed tenant before Review has marked it.
		isRenamed := other.Tenant != theirs.Tenant && other.Changes > theirs.Changes && (other.IsGone || !b.isForeign(key) || idOf(other.Tenant) != 0)
		isReplaced := b.isOfEarlierTenant(key, other.Identity, own.ID) && !names(own, key)
		if key != ownKey && !other.IsPassedOn && (isRenamed || i < direct && (!b.isForeign(key) || isReplaced)) {
			theirs.remove(other)
			if isRenamed && b.isForeign(key) { // it stays so, whatever becomes of the new name
				b.formerNames.Take(store.Here, other.stored(theirKey+" renamed"))
			}
		}
	}
	return theirs.Last() == 0
}

// linksOf returns the keys of the other records of a tenant. Its site may not have heard of a copy yet.
func (b *Book) linksOf(key string, r *Record) []string {
	links := strings.Fields(r.Links)
	b.table.WithAlias([]byte(r.Tenant), func(other store.Record) {
		if _, is := (&reader{other.Value}).identity(); slices.Contains(strings.Fields(is.Links), key) {
			links = append(links, other.Key)
		}
	})
	return links
}

// FormerName returns the name that a tenant of another site has here, if that is certain and another one.
func (b *Book) FormerName(key string) string {
	theirs, name := Orders(b.table.Get(key).Value).Decode(), ""
	for _, link := range b.linksOf(key, theirs) {
		switch own := Orders(b.table.Get(link).Value).Decode(); {
		case b.isForeign(link) || own.IsPassedOn || own.IsGone:
		case own.Tenant == theirs.Tenant:
			return ""
		default:
			name = own.Tenant
		}
	}
	return name
}
