package certificate

import (
	"context"
	"strings"
	"time"

	"jetway/tenant"
)

// This file is for package hosts, which looks at the DNS of tenants' hosts before any client comes.

// Need describes a tenant's host that is ready for a certificate.
type Need struct {
	Host, Tenant string
	Who          tenant.Who
	Delegation   string // the name to which its _acme-challenge leads; empty: it has none
	IsElsewhere  bool   // only Delegation leads here
	IsRepaired   bool   // so a failed order can work now
}

// Want makes the leader order a certificate and renew it, unless a wildcard covers the host.
func (m *Manager) Want(n Need) {
	s := m.settings.Load()
	if s == nil || s.WhyNever(n.Host) != "" || s.hosts[wildcardOf(n.Host)] || m.store.covering(n.Host).Host != n.Host {
		return
	}
	if !m.store.get(n.Host).OnDemand && n.Delegation == "" && m.demand(s, n.Host, n.Tenant, n.Who) != n.Host {
		return
	}
	m.store.update(n.Host, func(r *record) {
		r.giveTo(n.Tenant, n.Who)
		r.Delegation, r.IsElsewhere, r.Refusals.IsStopped = n.Delegation, n.IsElsewhere, false
		// Any other failure, such as a rate limit, has its own pause.
		if next := r.Refusals.allowNext(); n.IsRepaired && (r.Refusals.Detail != "" || r.LastError == "") && next.Before(r.RetryAt) && r.RetryAt.After(time.Now()) {
			r.RetryAt, r.Refusals.Skip = next, 0
		}
	})
}

// OfHost says how far a host is with its certificate.
type OfHost struct {
	State    State // empty: Jetway orders no certificates
	NotAfter time.Time
	Never    string // why it cannot get one
	IsWanted bool   // Jetway orders and renews it
	// Refusal is what the authority has said of its last check, if the last order has failed by that.
	Refusal   string
	IsCAA     bool // the reason of Refusal
	IsGivenUp bool // its checks have failed for 7 days
	IsDelayed bool // by something that the customer cannot change
}

// Of returns that.
func (m *Manager) Of(host string) OfHost {
	s := m.settings.Load()
	if s == nil {
		return OfHost{}
	}
	r := m.store.covering(host)
	v := OfHost{State: stateOf(r.Issued, time.Now()), IsWanted: r.OnDemand || s.hosts[r.Host], Refusal: r.Refusals.Detail, IsCAA: r.Refusals.IsCAA && r.Refusals.Detail != "",
		IsGivenUp: r.Refusals.lastedLong(), IsDelayed: r.LastError != "" && r.Refusals.Detail == ""}
	if r.Issued != nil {
		v.NotAfter = r.Issued.notAfter
	} else if v.Never = s.WhyNever(host); v.Never == "" && r.IsRejected {
		if v.Never = "the certificate authority does not accept its name"; strings.Contains(host, "_") {
			v.Never += ", which has an underscore"
		}
	}
	return v
}

// WasIssuedFor reports whether a host has a certificate of its own that was ordered for this tenant, also before it got an ID.
// Only isDeleted tells that from a new tenant with the name of a deleted one.
func (m *Manager) WasIssuedFor(host, name string, who tenant.Who, isDeleted func(name string, who tenant.Who) bool) bool {
	r := m.store.get(host)
	hadOnlyName := r.Who.ID == 0 && who.Since == 0 || r.Who.ID < 0 && who.ID > 0
	return r.wasIssuedOnDemand() && (r.Who == who || hadOnlyName && r.Tenant == name && !isDeleted(name, r.Who))
}

// WasIssuedOnDemand is WasIssuedFor for any tenant.
func (m *Manager) WasIssuedOnDemand(host string) bool {
	return new(m.store.get(host)).wasIssuedOnDemand()
}

// IssuedOnDemand returns the hosts for which WasIssuedOnDemand is true.
func (m *Manager) IssuedOnDemand() []string { return m.store.find((*record).wasIssuedOnDemand) }

func (r *record) wasIssuedOnDemand() bool { return r.Issued != nil && r.OnDemand }

// Identities returns the names that CAA records have for the authority; nil: they are not known.
func (m *Manager) Identities(ctx context.Context) []string {
	if s := m.settings.Load(); s != nil {
		if dir, err := s.authority.client.GetDirectory(ctx); err == nil && dir.Meta != nil {
			return dir.Meta.CAAIdentities
		}
	}
	return nil
}

// DelegationZone is that of Config.
func (m *Manager) DelegationZone(target string) string {
	if s := m.settings.Load(); s != nil {
		return s.DelegationZone(target)
	}
	return ""
}
