package usage

import (
	"cmp"
	"slices"
	"strings"

	"jetway/tenant"
)

// This file decides which lines of a bill belong to one tenant.
//
// Usage without an ID is that of the tenant which had its name all the time in which it was counted. If that is not certain,
// it is nobody's.

// owner is a tenant, as records have it. The zero value is one without an ID, or one that was counted without it.
type owner struct{ id, since int64 }

func ownerOf(who tenant.Who) owner { return owner{who.ID.Public(), who.Since} }

func (o owner) who(name string) tenant.Who {
	return tenant.Who{ID: tenant.KeyOf(name, o.id), Since: o.since}
}

// history is what is known of the tenants beside their records. Its functions can be nil.
type history struct {
	deletedAt  func(name string, id tenant.ID) int64 // see Options.DeletedAt
	planOf     func(name string) string              // of today
	nextLoss   func(name string, from int64) (tenant.LostName, bool)
	signedUpAt func(tenant.ID) int64
}

func (o *Options) history() history {
	return history{o.DeletedAt, o.PlanOfToday, o.NextLoss, o.SignedUpAt}
}

// isOlder reports whether a tenant can have existed before a time. An editor can free a name without a trace.
func (h history) isOlder(o owner, than int64) bool {
	return o.since < than && (h.signedUpAt == nil || o.id == 0 || h.signedUpAt(tenant.ID(o.id)) < than)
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

// outlastsDeletion reports whether usage without an ID can be of another tenant than o from a time on, because one of them was
// deleted before. The WebSockets of a deleted tenant go on, and a peer that is away still serves it.
func (h history) outlastsDeletion(name string, o owner, from int64) bool {
	if h.deletedAt == nil {
		return false
	}
	withoutID, end := h.deletedAt(name, tenant.KeyOf(name, 0)), h.endOf(name, o)
	return withoutID != 0 && withoutID < from || end != 0 && end < from
}

// lossSince returns the first loss of a name from a time on, in Unix milliseconds.
func (h history) lossSince(name string, from int64) (l tenant.LostName, has bool) {
	if h.nextLoss == nil {
		return l, false
	}
	return h.nextLoss(name, from)
}

// isLostSince reports whether a name has lost a tenant from a time on.
func (h history) isLostSince(name string, from int64) bool {
	_, is := h.lossSince(name, from)
	return is
}

// wasLostBy reports whether a tenant has lost a name from a time on.
func (h history) wasLostBy(name string, id tenant.ID, from int64) bool {
	for {
		loss, has := h.lossSince(name, from)
		if !has || loss.ID == id {
			return has
		}
		from = loss.At + 1
	}
}

// lastLoss returns the last loss of a name; zero: it has none.
func (h history) lastLoss(name string) (last tenant.LostName) {
	for loss, has := h.lossSince(name, 0); has; loss, has = h.lossSince(name, loss.At+1) {
		last = loss
	}
	return last
}

// wasRenamedFrom reports whether a tenant has given up a name by a rename.
func (h history) wasRenamedFrom(name string, id tenant.ID) bool {
	for loss, has := h.lossSince(name, 0); has; loss, has = h.lossSince(name, loss.At+1) {
		if loss.ID == id && loss.IsRename {
			return true
		}
	}
	return false
}

// hasKept reports whether no other tenant than o has lost a name from a time on. o can have got it back.
func (h history) hasKept(name string, o owner, from int64) bool {
	for {
		loss, has := h.lossSince(name, from)
		if !has || !loss.IsRename || int64(loss.ID) != o.id {
			return !has
		}
		from = loss.At + 1
	}
}

// stillLacksID reports whether requests under a name still count without an owner. Their tenant can have got the name from a
// deleted one a moment ago.
func (o *Options) stillLacksID(name string) bool {
	now, _ := o.FindTenant(name)
	return now.ID < 0 && now.Since == 0
}

// adopter finds the tenants of the usage without an ID in one bill. So an upgrade divides no bill.
type adopter struct {
	history
	from    int64              // of the bill
	named   map[string][]owner // for each name with such usage, the tenants that have lines under it
	renamed map[owner]bool     // those with lines under several names, or under that of a tenant without an ID
}

// newAdopter needs the lines with an owner, and the sums without one.
func newAdopter(h history, q *Query, t tally, sums []timedSum) adopter {
	a := adopter{h, q.From.UnixMilli(), map[string][]owner{}, map[owner]bool{}}
	for i := range sums {
		a.named[sums[i].Tenant] = nil
	}
	names := map[owner]string{}
	for p := range t {
		if list, has := a.named[p.tenant]; has && !slices.Contains(list, p.owner) {
			a.named[p.tenant] = append(list, p.owner)
		}
		if name, has := names[p.owner]; p.id != 0 && (has && name != p.tenant || q.Who.ID < 0) {
			a.renamed[p.owner] = true
		}
		names[p.owner] = p.tenant
	}
	return a
}

// whose returns the tenant that had a name from one time until another; zero: that is not certain, or it has no ID.
func (a adopter) whose(name string, from, until int64) owner {
	list := a.named[name]
	if a.isLostSince(name, a.from) {
		loss, has := a.lossSince(name, from)
		if !has || loss.At < until || loss.ID == 0 { // also after the last loss, a peer with an older file can serve the former tenant
			return owner{}
		}
		list = slices.DeleteFunc(slices.Clone(list), func(o owner) bool { return o.id != loss.ID.Public() || o.since >= loss.At })
		if o := (owner{id: loss.ID.Public()}); len(list) == 0 && loss.IsRename && a.isOlder(o, max(from, 1)) {
			return o
		}
	} else if len(list) == 1 && a.renamed[list[0]] { // before or after it, a tenant without an ID can have had the name
		return owner{}
	}
	if len(list) != 1 || !a.isOlder(list[0], from) || a.outlastsDeletion(name, list[0], from) {
		return owner{}
	}
	return list[0]
}

// oneTenant returns a function that reports whether a line is of the tenant that q names: the one that has the name, or else the
// last one that had it. others is how many more have used the name in that time.
func (h history) oneTenant(t tally, q *Query) (is func(name string, o owner) bool, others int) {
	name, lastAt := *q.Tenant, map[owner]int64{}
	for p, l := range t {
		if p.tenant == name { // a stream can outlast the name, so only requests count
			lastAt[p.owner] = max(lastAt[p.owner], l.at*int64(min(l.Requests(), 1)))
		}
	}
	wanted, isFirst := ownerOf(q.Who), true
	for o := range lastAt {
		endOf := func(o owner) int64 { return cmp.Or(h.endOf(name, o), lastSecond*1000) }
		if q.Who.ID == 0 && (isFirst || cmp.Or(cmp.Compare(endOf(o), endOf(wanted)), cmp.Compare(lastAt[o], lastAt[wanted]), cmp.Compare(o.since, wanted.since), cmp.Compare(o.id, wanted.id)) > 0) {
			wanted, isFirst = o, false
		}
	}
	if q.Who.ID == 0 {
		wanted = h.lastRenamed(name, wanted, lastAt)
	}
	_, hasNameless := lastAt[owner{}]
	alsoNameless := hasNameless && len(lastAt) == 1 && h.isOlder(wanted, q.From.UnixMilli()) && h.hasKept(name, wanted, q.From.UnixMilli()) &&
		!h.outlastsDeletion(name, wanted, q.From.UnixMilli())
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

// lastRenamed returns the tenant that has given up a name by a rename after o had lost it, or else o. It need not have used the
// name. lastAt has the last request of those that have.
func (h history) lastRenamed(name string, o owner, lastAt map[owner]int64) owner {
	loss := h.lastLoss(name)
	last := owner{id: loss.ID.Public()}
	if !loss.IsRename || loss.ID <= 0 || o.id == last.id || !h.wasLostBy(name, o.who(name).ID, o.since+1) {
		return o
	}
	for other := range lastAt {
		if other.id == last.id && other.since < loss.At {
			last.since = max(last.since, other.since)
		}
	}
	if h.endOf(name, o) == 0 && lastAt[o] > max(loss.At, lastAt[last]) { // it can have got the name back
		return o
	}
	return last
}

// noteOtherNames warns if the bill r lacks what its tenant has used under other names, as that for a former name does. why
// begins the warning.
func noteOtherNames(r Result, q Query, read func(Query) (Result, error), why string) (Result, error) {
	if q.Tenant == nil || q.Who.ID != 0 || len(r.Sums) == 0 || r.Sums[0].TenantID == 0 {
		return r, nil
	}
	q.Who, q.Records = r.Sums[0].owner().who(*q.Tenant), false
	whole, err := read(q)
	var others []string
	for _, s := range whole.Sums {
		if !slices.ContainsFunc(r.Sums, func(b Sum) bool { return b.Tenant == s.Tenant }) && !slices.Contains(others, s.Tenant) {
			others = append(others, s.Tenant)
		}
	}
	if others != nil {
		r.Notes = append(r.Notes, why+", so the usage of this tenant under "+strings.Join(others, " and ")+" is not here, but in the bill of all tenants")
	}
	return r, err
}
