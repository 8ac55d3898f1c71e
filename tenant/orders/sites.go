package orders

import (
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

// tags returns those of this site, sorted. There are several only if peers made their first records apart.
func (b *Book) tags() []string { return *b.ownTags.Load() }

func (b *Book) useTags(_, _ store.Record, _ store.Origin) {
	var tags []string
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
func (b *Book) CopyFor(key string, idOf func(name string) tenant.ID) {
	if r := b.table.Get(key); b.isForeign(r.Key) {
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
	case key == "" && id <= 0:
		return
	case key == "":
		key = b.newKey(id)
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
	theirs.remove(b.TakenAlong(theirs.Tenant))
	next := own.Merged(theirs)
	next.Tenant, next.Identity = own.Tenant, own.Identity
	next.Links = joinLinks(own.Links, stored.Key)
	if r := next.stored(key); r.Value != b.table.Get(key).Value {
		b.table.Take(store.Here, r)
	}
}

// FormerName returns the name that a tenant of another site has here, if that is certain and another one.
func (b *Book) FormerName(key string) string {
	theirs, name := Orders(b.table.Get(key).Value).Decode(), ""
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
