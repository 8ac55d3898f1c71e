package daemon

import (
	"cmp"
	"crypto/sha256"
	"strings"
	"time"

	"jetway/app/config"
	"jetway/internal/store"
	"jetway/tenant"
)

// This file decides whose a host is that a tenants file lists twice: it stays with the tenant that had it alone. A load balancer
// that knows that one writes a record, so that all others agree, also after a restart. Without one, the first line counts.

// newHostOwners adds the kind. A value is the host and its tenant. The number is the time of the file that had only this one.
func (t *tenantComponent) newHostOwners(s *store.Store) {
	t.hostOwners = s.Table(store.Kind{Name: "host_owner", Changed: func(_, r store.Record, _ store.Origin) {
		host, owner, _ := strings.Cut(r.Value, " ")
		if t.current().hostList.Prefer(host, owner) && t.hosts != nil {
			t.hosts.Changed(host)
		}
	}})
}

func ownerKey(host string) string {
	sum := sha256.Sum256([]byte(host))
	return string(sum[:16])
}

// settleOwners gives each contested host of a file to its owner. before is the previous file, which was written at some time.
// With keep, it also writes the records.
func (t *tenantComponent) settleOwners(l, before *tenant.HostList, written time.Time, keep bool) {
	for host := range l.Contested() {
		r, was := t.hostOwners.Get(ownerKey(host)), before.Find(host)
		_, owner, _ := strings.Cut(r.Value, " ")
		isNewer := !before.IsContested(host) && (written.UnixMilli() > r.Number || written.Year() < 2001)
		if !isNewer && l.Prefer(host, owner) || was == nil || !l.Prefer(host, was.Tenant) {
			l.Prefer(host, owner)
			continue
		}
		next := store.Record{Key: ownerKey(host), Version: store.Version{Number: r.Number + 1}, Value: host + " " + was.Tenant}
		if isNewer {
			next.Number = max(next.Number, written.UnixMilli())
		}
		if keep {
			t.hostOwners.Take(store.Here, next)
		}
	}
}

// restoreOwners is settleOwners for a start, when the store is loaded. The file can have changed since the last one was in use.
func (t *tenantComponent) restoreOwners(cfg *config.Config, stateDir string) {
	u := t.current()
	if _, n := cmp.Or(u.list, &tenant.List{}).RepeatedHosts(); n > 0 {
		last, written := cfg.SavedTenants(stateDir)
		t.settleOwners(u.hostList, last.Hosts(nil), written, true)
	}
}

// forgetOwners ends the records of deleted tenants.
func (t *tenantComponent) forgetOwners(names map[string]bool) {
	for r := range t.hostOwners.All() {
		host, owner, _ := strings.Cut(r.Value, " ")
		if h := t.current().hostList.Find(host); names[owner] && (h == nil || h.Tenant != owner) {
			t.hostOwners.Follow(r.Key, r, store.Record{Version: store.Version{Step: r.Step + 1}, Ended: true})
		}
	}
}
