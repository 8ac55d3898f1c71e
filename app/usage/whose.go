package usage

import (
	"cmp"
	"slices"

	"github.com/rs/zerolog"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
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
	lossOf    func(name string) tenant.NameLoss
	whoHas    func(name string) (tenant.Who, bool)
}

func (o *Options) history() history {
	return history{o.DeletedAt, o.PlanOfToday, o.NameLoss, o.FindTenant}
}

// historyIn returns the deletions and renames that the folder of a store has. It need not exist.
func historyIn(path string) history {
	s := store.New(store.Options{Self: func() store.Balancer { return store.Balancer{} }, Log: zerolog.Nop()})
	book := orders.NewBook(s)
	s.Read(&store.Folder{Path: path, ReadOnly: true})
	book.EndDeleted(func(string) tenant.ID { return 0 })
	return history{deletedAt: book.LastDeletedAt, lossOf: book.NameLoss}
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
		if list, has := candidates[p.tenant]; has && p.owner != (owner{}) && !slices.Contains(list, p.owner) {
			candidates[p.tenant] = append(list, p.owner)
		}
	}
	for name, list := range candidates {
		candidates[name] = h.meantBy(name, list, from)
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

// meantBy returns the tenants that a line with only a name can be of. list has those with lines under that name.
func (h history) meantBy(name string, list []owner, from int64) []owner {
	switch loss := h.loss(name); {
	case loss.At < from:
		return slices.DeleteFunc(list, func(o owner) bool { return o.since >= from })
	case h.isShared(name, loss) || loss.WentBack && slices.ContainsFunc(list, func(o owner) bool { return o.id != int64(loss.By) }):
		return nil
	case loss.By != 0 && loss.Before < from: // it was renamed in the store, which release 7e7b4e3 knows nothing of
		i := slices.IndexFunc(list, func(o owner) bool { return o.id == int64(loss.By) })
		if i < 0 {
			return []owner{{id: int64(loss.By)}}
		}
		return list[i : i+1]
	case h.whoHas != nil:
		if now, _ := h.whoHas(name); now.ID != 0 { // a peer of that release can have counted for either
			return nil
		}
	}
	if len(list) != 1 || list[0].since >= from || h.endOf(name, list[0]) == 0 {
		return nil
	}
	return list
}

// loss returns when a name has last lost its tenant.
func (h history) loss(name string) tenant.NameLoss {
	if h.lossOf == nil {
		return tenant.NameLoss{At: h.endOf(name, owner{})}
	}
	return h.lossOf(name)
}

// lostFor returns the last time before which something without an ID can have been counted for another tenant with the name.
func (h history) lostFor(name string, id tenant.ID) int64 {
	loss := h.loss(name)
	if h.isShared(name, loss) {
		return loss.At
	}
	return loss.For(id)
}

// isShared reports whether release 7e7b4e3 can have counted both a renamed tenant and the next one under a name.
func (h history) isShared(name string, loss tenant.NameLoss) bool {
	if !loss.WentBack || h.whoHas == nil {
		return false
	}
	now, _ := h.whoHas(name)
	return loss.Before != 0 || now.ID != 0 && now.ID != loss.By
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
	alsoNameless := hasNameless && len(lastAt) == 1 && max(wanted.since, h.lostFor(name, tenant.ID(wanted.id))) < q.From.UnixMilli()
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
