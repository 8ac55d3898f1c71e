package order

import (
	"fmt"
	"slices"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// This file keeps the deletion of a name from its earlier tenants. A cache cannot tell whether they are gone or only renamed,
// because no query finds a tenant by its ID.

// sparedKind has the tenants that a deletion of their former name has left alone, so that a repeat does so too.
const sparedKind = "spared_tenant"

func sparedKey(name string, id tenant.ID) string {
	return fmt.Sprint(tenant.HashName(name), " ", int64(id))
}

// earlierAmong returns those of the tenants of a name that are not its last one. last has those that caches had under it. If that
// leaves several candidates, all count as earlier, and isClear is false.
func (e *Env) earlierAmong(name string, ids, last []tenant.ID) (earlier []tenant.ID, isClear bool) {
	if !e.Directory.IsCached() {
		return nil, true
	}
	var candidates []tenant.ID
	hasLast := false
	for _, id := range ids {
		switch {
		case id <= 0:
		case slices.Contains(last, id):
			hasLast = true
		case e.deleting.spared.Get(sparedKey(name, id)).IsOn():
			earlier = append(earlier, id)
		default:
			candidates = append(candidates, id)
		}
	}
	if hasLast || len(candidates) > 1 {
		earlier = append(earlier, candidates...)
	}
	return earlier, hasLast || len(candidates) < 2
}

// spare stores that a deletion leaves tenants alone, and returns ids without them.
func (e *Env) spare(name string, ids, earlier []tenant.ID) []tenant.ID {
	for _, id := range earlier {
		e.deleting.spared.Take(store.Here, store.Record{Key: sparedKey(name, id), Version: store.Version{Number: 1}})
	}
	return slices.DeleteFunc(ids, func(id tenant.ID) bool { return slices.Contains(earlier, id) })
}

// spareOthers is for a deletion that names its ID. It returns the others among those that have had the name.
func (e *Env) spareOthers(name string, id tenant.ID, known []tenant.ID) []tenant.ID {
	others := slices.DeleteFunc(slices.Clone(known), func(other tenant.ID) bool { return other == id || other <= 0 })
	if e.Directory.IsCached() {
		e.spare(name, nil, others)
	}
	return others
}

// withoutEarlierHere is withoutEarlier for the deletion of another site. Its tenant can have left our cache already.
func (e *Env) withoutEarlierHere(d *orders.Deletion, ids, last []tenant.ID) []tenant.ID {
	all := ids
	if e.Book.HasFollowed(d) {
		all = append(slices.Clone(ids), d.ID)
	}
	earlier, _ := e.earlierAmong(d.Tenant, all, last)
	for _, id := range earlier {
		e.Log.Info().Str("tenant", d.Tenant).Int64("tenant_id", int64(id)).Msg("another site has deleted a tenant with this name; an earlier one stays, because it can be renamed")
	}
	return e.spare(d.Tenant, ids, earlier)
}

// withoutEarlier returns the tenants that the deletion of a name is for.
func (c *Call) withoutEarlier(name string, ids, last []tenant.ID) ([]tenant.ID, error) {
	earlier, isClear := c.earlierAmong(name, ids, last)
	if !isClear {
		return nil, conflict(fmt.Errorf("nothing is deleted, because the tenants %d have had this name, and some can be only renamed; %s", earlier, adviceToDelete(name, "ID")))
	}
	c.noteSpared(name, earlier)
	return c.spare(name, ids, earlier), nil
}

func (c *Call) noteSpared(name string, ids []tenant.ID) {
	for _, id := range ids {
		c.Note("another tenant that has had this name loses nothing, because it can be renamed; if it is gone too, " + adviceToDelete(name, fmt.Sprint(int64(id))))
	}
}

func adviceToDelete(name, id string) string {
	return fmt.Sprintf("run \"jetway tenants remove %s --id %s\", or send DELETE /api/v1/tenants/%[1]s?id=%[2]s", name, id)
}
