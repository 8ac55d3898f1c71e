package orders

import (
	"cmp"
	"slices"
	"strings"

	"jetway/internal/store"
	"jetway/tenant"
)

// Each site can have its own directory, with other IDs, and can rename a tenant at another time. So between sites a tenant is
// its name. Each site has its own record of it, and copies into that the orders of the others, so that they follow a rename.
// Until then, their records count by the name. Identity.Links only keeps a site from getting back, under a former name, what it
// has itself.

// SetSites says what this site is called, and all sites; both can be empty. A site that is renamed, or no longer has
// others, keeps the records that it has made.
func (b *Book) SetSites(own string, all []string) {
	for _, name := range all {
		if old := b.siteNames.Get(name); old.IsOn() != (name == own) { // the folder can be a copy from another site
			b.siteNames.Take(store.Here, store.Record{Key: name, Version: store.Version{Number: old.Number + 1}, Ended: name != own})
		}
	}
	b.useSiteNames(&own)
}

// useSiteNames sets ownSites. now is the name in the configuration; nil: it has not changed.
func (b *Book) useSiteNames(now *string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	names := []string{*cmp.Or(now, new(b.site()))}
	for r := range b.siteNames.All() {
		if r.IsOn() && r.Key != names[0] {
			names = append(names, r.Key)
		}
	}
	b.ownSites.Store(&names)
}

func (b *Book) site() string { return (*b.ownSites.Load())[0] }

// siteOf returns the site of a key with an ID; empty: it is from before there were sites.
func siteOf(key string) string {
	_, site, _ := strings.Cut(key, "@")
	return site
}

func (b *Book) isForeign(key string) bool {
	return strings.HasPrefix(key, keyOfID) && !slices.Contains(*b.ownSites.Load(), siteOf(key))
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
	for link := range strings.FieldsSeq(identity.Links) {
		is = is || siteOf(link) != "" && !b.isForeign(link)
	}
	return is
}

// isGoneElsewhere reports whether another site has seen the tenant of a record go.
func (b *Book) isGoneElsewhere(own Identity) bool {
	for link := range strings.FieldsSeq(own.Links) {
		if _, is := (&reader{b.table.Get(link).Value}).identity(); is.IsGone && b.isForeign(link) {
			return true
		}
	}
	return false
}

// CopyArrived copies the orders that have come from other sites since the last call. idOf returns the second argument of Of.
func (b *Book) CopyArrived(idOf func(name string) tenant.ID) {
	b.copying.Lock() // so that a second caller does not confirm what the first one still copies
	defer b.copying.Unlock()
	b.mu.Lock()
	keys := b.arrived
	b.arrived = nil
	b.mu.Unlock()
	for _, key := range keys {
		b.copyForeign(b.table.Get(key), idOf)
	}
}

// CopyFor tries again for one tenant of another site, whose ID here may have become known.
func (b *Book) CopyFor(id tenant.ID, site string, idOf func(name string) tenant.ID) {
	if r := b.table.GetBytes(appendKey(nil, id, site)); r.Key != "" {
		b.copyForeign(r, idOf)
	}
}

func (b *Book) copyForeign(stored store.Record, idOf func(name string) tenant.ID) {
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
	switch {
	case key == "" && id <= 0, key != "" && siteOf(stored.Key) == "": // both sites can have had such a key, for different tenants
		return
	case key == "":
		key = string(appendKey(nil, id, b.site()))
	}
	links := strings.Fields(theirs.Links)
	b.table.WithAlias([]byte(theirs.Tenant), func(r store.Record) { // the other site may not have heard of a copy yet
		if _, is := (&reader{r.Value}).identity(); slices.Contains(strings.Fields(is.Links), stored.Key) {
			links = append(links, r.Key)
		}
	})
	for _, link := range links {
		if other := Orders(b.table.Get(link).Value).Decode(); link != key && !b.isForeign(link) && !other.IsPassedOn {
			theirs.remove(other)
		}
	}
	next := own.Merged(theirs)
	next.Tenant, next.Identity = own.Tenant, own.Identity
	next.Links = joinLinks(own.Links, stored.Key)
	if r := next.stored(key); r.Value != b.table.Get(key).Value {
		b.table.Take(store.Here, r)
	}
}

// FormerName returns the name that a tenant of another site has here, if that is certain and another one.
func (b *Book) FormerName(id tenant.ID, site string) string {
	theirs, name := Orders(b.table.GetBytes(appendKey(nil, id, site)).Value).Decode(), ""
	for link := range strings.FieldsSeq(theirs.Links) {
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
