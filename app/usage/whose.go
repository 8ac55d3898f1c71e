package usage

import (
	"cmp"
	"slices"

	"jetway/tenant"
)

// This file decides which lines of a bill belong to one tenant.

// owner is a tenant, as records have it. The zero value is one without an ID, or one that release 7e7b4e3 has counted.
type owner struct{ id, since int64 }

func ownerOf(who tenant.Who) owner { return owner{who.ID.Public(), who.Since} }

func (o owner) who(name string) tenant.Who {
	return tenant.Who{ID: tenant.KeyOf(name, o.id), Since: o.since}
}

// history is what is known of the tenants beside their records. Its functions can be nil.
type history struct {
	deletedAt func(name string, id tenant.ID) int64 // see Options.DeletedAt
	planOf    func(name string) string              // of today
}

// endOf returns when a tenant was deleted; 0: it was not. For the zero owner, it is about any with this name.
func (h history) endOf(name string, o owner) int64 {
	id := o.who(name).ID
	if o == (owner{}) {
		id = 0
	}
	if h.deletedAt != nil && h.deletedAt(name, id) > o.since {
		return h.deletedAt(name, id)
	}
	return 0
}

// adopt gives the lines without an ID to the tenant with their name, if that can be only one. So an upgrade divides no bill.
// It returns these tenants.
func (h history) adopt(t tally, from int64) map[string]owner {
	candidates, adopted := map[string][]owner{}, map[string]owner{}
	for p := range t {
		if p.owner == (owner{}) && p.tenant != "" {
			candidates[p.tenant] = nil
		}
	}
	for p := range t {
		if list, has := candidates[p.tenant]; has && p.owner != (owner{}) && p.since < from && !slices.Contains(list, p.owner) &&
			(h.endOf(p.tenant, owner{}) < from || h.endOf(p.tenant, p.owner) != 0) {
			candidates[p.tenant] = append(list, p.owner)
		}
	}
	for p, l := range t {
		if list := candidates[p.tenant]; len(list) == 1 && p.owner == (owner{}) {
			delete(t, p)
			p.owner, adopted[p.tenant] = list[0], list[0]
			t.add(p, &line{Counts: l.Counts})
		}
	}
	return adopted
}

// oneTenant returns a function that reports whether a line is of the tenant that q names: the one that has the name, or else the
// last one that had it. others is how many more have used the name in that time.
func (h history) oneTenant(t tally, q *Query) (is func(name string, o owner) bool, others int) {
	name, lastAt := *q.Tenant, map[owner]int64{}
	for p, l := range t {
		if p.tenant == name {
			lastAt[p.owner] = max(lastAt[p.owner], l.at)
		}
	}
	wanted, isFirst := ownerOf(q.Who), true
	for o := range lastAt {
		endOf := func(o owner) int64 { return cmp.Or(h.endOf(name, o), lastSecond*1000) }
		if q.Who.ID == 0 && (isFirst || cmp.Or(cmp.Compare(endOf(o), endOf(wanted)), cmp.Compare(lastAt[o], lastAt[wanted]), cmp.Compare(o.since, wanted.since), cmp.Compare(o.id, wanted.id)) > 0) {
			wanted, isFirst = o, false
		}
	}
	_, hasNameless := lastAt[owner{}]
	alsoNameless := hasNameless && len(lastAt) == 1 && max(wanted.since, h.endOf(name, owner{})) < q.From.UnixMilli()
	is = func(tenant string, o owner) bool {
		return o == wanted && (o.id != 0 || tenant == name) || alsoNameless && o == owner{} && tenant == name
	}
	for o := range lastAt {
		if !is(name, o) {
			others++
		}
	}
	return is, others
}
