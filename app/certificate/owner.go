package certificate

import (
	"net/netip"
	"strings"

	"jetway/internal/store"
	"jetway/tenant"
)

// This file repairs what a record says of its tenant. Each load balancer does that at a deletion. The leader also does it later,
// because the directory can be down then, and a peer that is behind can change a record afterwards.

// RemoveOfDeleted removes the certificates of deleted tenants, with their keys, also at the peers. Those stay whose host is
// configured, or may belong to another tenant now, and so do wildcards, which tenants can share.
func (m *Manager) RemoveOfDeleted() {
	s := m.settings.Load()
	for _, host := range m.store.find(func(*record) bool { return true }) {
		switch r := m.store.get(host); {
		case s != nil && s.hosts[host]:
		case m.lacksOwner(&r):
			m.passOn(r)
		case s != nil && m.hasLostNamesake(s, &r):
			m.doubt(host)
		}
	}
}

// RemoveWithTenant is RemoveOfDeleted for a host that a tenant has had at its deletion, which its record need not know. A
// record that has changed since can be that of the next tenant, unless it says that the host has none.
func (m *Manager) RemoveWithTenant(host string, deletedAt int64) {
	s, r := m.settings.Load(), m.store.get(host)
	if !r.wasIssuedOnDemand() || s != nil && s.hosts[host] {
		return
	}
	if m.store.progress.Get(keyOf(host)).Number <= deletedAt || r.IsRemoved && r.Issued.notBefore.UnixMilli() <= deletedAt {
		m.doubt(host)
	}
}

// doubt calls passOn. If the directory does not answer, the leader repeats that.
func (m *Manager) doubt(host string) {
	m.store.update(host, func(r *record) { r.IsInDoubt = r.OnDemand })
	m.findOwner(host)
}

// hasLostNamesake reports whether the host is made of a name whose tenant was deleted after the last change of the record. That
// one can have come after a rename. It is no part of lacksOwner, because it stays true if the first tenant takes its name back.
func (m *Manager) hasLostNamesake(s *settings, r *record) bool {
	return r.OnDemand && !strings.HasPrefix(r.Host, "*") && s.IsPerTenant(r.Host) &&
		m.IsDeleted(r.Tenant, tenant.Who{Since: m.store.progress.Get(keyOf(r.Host)).Number})
}

// lacksOwner reports whether a tenant of a record is deleted, or a peer has removed the host while it lacked this certificate.
func (m *Manager) lacksOwner(r *record) bool {
	switch {
	case strings.HasPrefix(r.Host, "*"):
		return false
	case r.OnDemand:
		return r.IsInDoubt || m.IsDeleted(r.Tenant, r.Who) || r.TakenBy.ID != 0 && m.IsDeleted("", r.TakenBy)
	}
	return r.Issued != nil && m.store.progress.Get(keyOf(r.Host)).Ended
}

// findOwner calls passOn for such a record.
func (m *Manager) findOwner(host string) {
	if r := m.store.get(host); m.lacksOwner(&r) {
		m.passOn(r)
	}
}

// passOn gives a record to the tenant that has its host, or else removes it.
func (m *Manager) passOn(before record) {
	host := before.Host
	switch owner, who, known := m.ownHost(host, netip.Addr{}); {
	case who.ID != 0:
		m.noteTenant(before, owner, who)
	case known:
		m.store.all.Take(func(b *store.Batch) {
			if m.store.get(host) == before {
				m.store.removeAt(b, keyOf(host), m.store.nextVersion(keyOf(host)))
			}
		})
	}
}

// LearnID notes the ID of a tenant that had none at the order, also if nobody calls NoteTenant, as for a host that has its name.
func (m *Manager) LearnID(host string) {
	before := m.store.get(host)
	if !before.OnDemand || before.Who.ID > 0 || strings.HasPrefix(host, "*") {
		return
	}
	if owner, who, _ := m.ownHost(host, netip.Addr{}); who.ID != 0 {
		m.noteTenant(before, owner, who)
	}
}

// NoteTenant says whom a host serves now. After the deletion of that tenant, the directory would no longer tell.
func (m *Manager) NoteTenant(host, name string, who tenant.Who) {
	if before := m.store.get(host); before.wasIssuedOnDemand() && (before.Who != who || before.TakenBy.ID != 0) {
		m.noteTenant(before, name, who)
	}
}

// noteTenant changes nothing if the record has changed while the directory was asked.
func (m *Manager) noteTenant(before record, name string, who tenant.Who) {
	next := before
	if !before.OnDemand || m.IsDeleted(before.Tenant, before.Who) || m.WasIssuedFor(before.Host, name, who, m.IsDeleted) {
		next.giveTo(name, who)
	} else {
		next.TakenBy, next.IsInDoubt = who, false
	}
	m.store.update(before.Host, func(r *record) {
		if *r == before {
			*r = next
		}
	})
}
