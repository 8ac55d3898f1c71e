package stored

import (
	"slices"

	"jetway/internal/store"
	"jetway/tenant"
)

// A claim of a host can be unproved. It then serves no request and keeps nobody out: any number of tenants can have one
// for the same host, without a Conflict, and the first that is proved gets the host. Only the lack of a proof is
// written down, so the hosts of a release that knew no such mark count as proved.

func (list fields) isUnproved(c claim) bool {
	return c.mark == markHost && list.get(markUnproved+c.what).value != ""
}

// SetHostUnproved says whether a host that it is just being given needs a proof. The removal of a host leaves this
// mark, because a load balancer that is cut off can bring the host back with a new target.
func (t *Tenant) SetHostUnproved(host string, isUnproved bool) {
	t.set(markUnproved+host, flag(isUnproved), !isUnproved)
}

// IsHostUnproved reports whether one of its hosts still needs a proof.
func (t *Tenant) IsHostUnproved(host string) bool { return t.fields.isUnproved(claim{markHost, host}) }

// provedRivalsLocked returns the tenants that contest a claim, without those whose claim is unproved.
func (d *Directory) provedRivalsLocked(c claim) []tenant.ID {
	return slices.DeleteFunc(slices.Clone(d.rivals[c]), func(id tenant.ID) bool {
		return d.tenantLocked(id).fields.isUnproved(c)
	})
}

// UnprovedRivals returns the unproved claims of a host, except the one that Hosts has.
func (d *Directory) UnprovedRivals(host string) (list []tenant.OwnHost) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := claim{markHost, host}
	for _, id := range d.rivals[c] {
		if t := d.tenantLocked(id); id != d.owner(c) && t.fields.isUnproved(c) {
			list = append(list, t.host(field{name: host, value: t.TargetOf(host)}))
		}
	}
	return list
}

// Prove gives a host to a tenant that has an unproved claim of it, unless the claim of another is proved. The record
// loses to each later claim of this tenant, which needs a new proof. The store saves it by itself.
func (d *Directory) Prove(host string, id tenant.ID) {
	c, old := claim{markHost, host}, d.table.Get(keyOf(id))
	list := decode(old.Value)
	if first, _ := d.Hosts.Get([]byte(host)); first == nil || !first.IsUnproved || !list.has(c) || !list.isUnproved(c) {
		return
	}
	list.put(field{name: markUnproved + host, stamp: list.get(markUnproved+host).stamp + 1})
	r := list.record(id, old.By)
	r.Number = max(r.Number, old.Number+1)
	d.table.Take(store.Here, r)
}
