package order

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// This file keeps the deletion of a name from its earlier tenants. A cache cannot tell whether they are gone or only renamed,
// because no query finds a tenant by its ID.

const (
	// sparedKind has the tenants that a deletion of their former name has left alone, so that a repeat does so too, at all sites.
	sparedKind = "spared_tenant"
	// topicNames asks for the names of the IDs in its body.
	topicNames = "names of tenants"
)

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
		case e.deleting.spared.Get(sparedKey(name, id)).IsOn(): // a cache can have it for long
			earlier = append(earlier, id)
		case slices.Contains(last, id):
			hasLast = true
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

// isOnlyForItsID reports whether the deletion of another site spares our tenants with other IDs. If the sites share a directory,
// our cache can still have an earlier tenant under the name.
func (e *Env) isOnlyForItsID(d *orders.Deletion) bool {
	return d.IsByID || d.ID > 0 && e.Directory.IsCached()
}

// lookUpOtherNames makes the cache say which tenants have some IDs now, by the names that any load balancer knows for them.
// Another site can have other tenants with these IDs, so only our directory decides.
func (e *Env) lookUpOtherNames(ctx context.Context, name string, ids []tenant.ID) error {
	if !e.Directory.IsCached() || len(ids) == 0 {
		return nil
	}
	var names []string
	for _, a := range e.Store.Ask(ctx, store.Question{Topic: topicNames, Body: []byte(encode(ids))}).Answers {
		var theirs []string
		json.Unmarshal(a.Body, &theirs) // nothing means none
		names = append(names, theirs...)
	}
	return e.Directory.LookUpOtherNames(ctx, name, ids, names...)
}

func (e *Env) answerNames(_ context.Context, body []byte) ([]byte, error) {
	var ids []tenant.ID
	if err := json.Unmarshal(body, &ids); err != nil {
		return nil, err
	}
	return json.Marshal(e.Directory.NamesOf(ids))
}

// checkIDFits refuses an ID that looks mistyped, because Jetway knows it only with another name. But a cache can have missed
// that it was renamed to one that no other tenant has had.
func (c *Call) checkIDFits(name string, id tenant.ID, known []tenant.ID) error {
	if slices.Contains(known, id) {
		return nil
	}
	switch names := c.Directory.NamesOf([]tenant.ID{id}); {
	case len(names) == 0 || slices.Contains(names, name):
	case c.Directory.IsCached() && !slices.ContainsFunc(known, func(other tenant.ID) bool { return other > 0 }):
		c.Note("Jetway has known this ID as tenant " + names[0])
	default:
		return conflict(fmt.Errorf("id is %d, which Jetway knows as tenant %s, and not as %s; nothing is deleted", id, names[0], name))
	}
	return nil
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
