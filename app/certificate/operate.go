package certificate

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"jetway/internal/metrics"
	"jetway/internal/store"
)

// Status is the state of a certificate for operators.
type Status struct {
	Hosts    []string   `json:"hosts"`
	Source   string     `json:"source"` // the authority, or a file
	State    State      `json:"state"`
	NotAfter *time.Time `json:"not_after,omitempty"` // when it expires
	RenewAt  *time.Time `json:"renew_at,omitempty"`
	Error    string     `json:"error,omitempty"`    // of the last order, or why a file cannot be used
	RetryAt  *time.Time `json:"retry_at,omitempty"` // after an error
}

// State says whether clients can use a certificate.
type State string

const (
	Valid   State = "valid"
	Missing State = "missing" // the authority has not issued one yet
	Overdue State = "overdue" // it should have been renewed long ago
	Expired State = "expired"
	Revoked State = "revoked" // until the next one is there
	Removed State = "removed" // no tenant has the host any more
)

// stateOf returns the state of a certificate; nil: there is none.
func stateOf(i *issued, now time.Time) State {
	switch {
	case i == nil:
		return Missing
	case i.Revoked:
		return Revoked
	}
	switch left := i.notAfter.Sub(now); {
	case left <= 0:
		return Expired
	case left < i.notAfter.Sub(i.notBefore)/6: // half of the time for renewals is over
		return Overdue
	}
	return Valid
}

// List returns the hosts whose certificates Jetway orders, sorted by name. This includes
// the hosts of tenants.
func (m *Manager) List() []Status { return m.list(true) }

// list is List. Without withValid, it is quick also for very many hosts.
func (m *Manager) list(withValid bool) (list []Status) {
	s := m.settings.Load()
	if s == nil {
		return nil
	}
	now := time.Now()
	isWanted := func(r *record) bool {
		return withValid || stateOf(r.Issued, now) != Valid && (!r.IsRemoved || s.hosts[r.Host])
	}
	hosts := m.store.find(func(r *record) bool { return r.OnDemand && isWanted(r) && !s.hosts[r.Host] })
	for _, host := range s.Hosts {
		if r := m.store.get(host); isWanted(&r) {
			hosts = append(hosts, host)
		}
	}
	for _, host := range hosts {
		r := m.store.get(host)
		v := Status{Hosts: []string{host}, Source: authorityName(s.Directory), State: stateOf(r.Issued, now), Error: r.LastError}
		if i := r.Issued; i != nil {
			renewAt := i.renewAt()
			v.Source, v.NotAfter, v.RenewAt = authorityName(i.Directory), &i.notAfter, &renewAt
			if v.State != Valid {
				v.Error = cmp.Or(v.Error, m.waiting.get())
			}
		} else {
			v.Error = cmp.Or(v.Error, m.waiting.get(), "it is being ordered")
		}
		if r.IsRemoved && !s.hosts[host] {
			v.State, v.RenewAt, v.Error = Removed, nil, "no tenant has this host, so it is not renewed"
		} else if r.mustPause(now, s.Directory) && !r.Refusals.IsStopped {
			v.RetryAt = &r.RetryAt
		}
		list = append(list, v)
	}
	slices.SortStableFunc(list, func(a, b Status) int { return cmp.Compare(a.Hosts[0], b.Hosts[0]) })
	return list
}

// authorityName returns the host name of a directory.
func authorityName(directory string) string {
	if u, err := url.Parse(directory); err == nil && u.Host != "" {
		return u.Hostname()
	}
	return directory
}

// problemsMax is the largest number of hosts in Warnings.
const problemsMax = 5

// Warnings returns the hosts without a good certificate and why, one per line.
func (m *Manager) Warnings() (lines []string) {
	more := 0
	for _, v := range m.list(false) {
		if len(lines) == problemsMax {
			more++
			continue
		}
		text := fmt.Sprintf("the certificate of %s is %s", v.Hosts[0], v.State)
		if v.State == Missing {
			text = v.Hosts[0] + " has no certificate yet"
			if m.store.get(wildcardOf(v.Hosts[0])).Issued == nil {
				text += ", clients get a self-signed one"
			} else {
				text += ", clients get that of " + wildcardOf(v.Hosts[0])
			}
		}
		lines = append(lines, text+": "+cmp.Or(v.Error, "a new one is being ordered"))
	}
	if more > 0 {
		lines = append(lines, fmt.Sprintf("%d more hosts have no good certificate; see jetway certificates", more))
	}
	return lines
}

// ErrNotOrdered means that Jetway orders no certificate for a host.
var ErrNotOrdered = errors.New("this host is not one of those for which Jetway orders certificates")

// notOrdered returns ErrNotOrdered, with the wildcard that the operator may mean.
func (m *Manager) notOrdered(host string) error {
	if wildcard := wildcardOf(host); m.settingsFor(wildcard) != nil {
		return fmt.Errorf("%w, but %s covers it", ErrNotOrdered, wildcard)
	}
	return ErrNotOrdered
}

// Renew makes the load balancer that orders for all order a new certificate now.
func (m *Manager) Renew(host string) error {
	if m.settingsFor(host) == nil {
		return m.notOrdered(host)
	}
	m.store.update(host, func(r *record) {
		if strings.HasPrefix(r.LastError, timesErrorStart) { // it would give the same certificate again
			r.Order = nil
		}
		r.RetryAt, r.LastError, r.Refusals.IsStopped, r.Refusals.Skip = time.Time{}, "", false, 0
		r.changeIssued(func(i *issued) { i.RenewAt = time.Now().UTC() })
	})
	return nil
}

// Revoke declares the certificate of a host invalid, because others could have its key.
// Clients get it until there is a new one.
func (m *Manager) Revoke(ctx context.Context, host string) error {
	s := m.settingsFor(host)
	if s == nil {
		return m.notOrdered(host)
	}
	i := m.store.get(host).Issued
	if i == nil {
		return errors.New("this host has no certificate yet")
	}
	for {
		if err := s.revoke(ctx, i); err != nil {
			return err
		}
		m.store.certificates.CatchUp(ctx) // only now, because a peer with a newer one can have connected meanwhile
		now := m.store.get(host).Issued
		if now == nil || now.der == i.der {
			break
		}
		i = now
	}
	m.store.update(host, func(r *record) {
		if r.Issued != nil && r.Issued.der == i.der {
			r.RetryAt = time.Time{}
			r.changeIssued(func(i *issued) { i.Revoked = true })
			if r.Order != nil { // it can be of an earlier revocation
				r.Order = new(*r.Order)
				r.Order.AfterRevocation = ""
			}
		}
	})
	return nil
}

// revoke tells the authority of a certificate.
func (c *Config) revoke(ctx context.Context, i *issued) error {
	cfg := *c
	cfg.Directory = i.Directory
	a, err := newAuthority(&cfg)
	if err != nil {
		return err
	}
	key, err := parseKey([]byte(i.key))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err = a.client.RevokeCertificate(ctx, acme.Account{}, &x509.Certificate{Raw: []byte(i.der)}, key, acme.ReasonKeyCompromise)
	if err != nil && !isProblem(err, "alreadyRevoked") {
		return errors.New(describe(err))
	}
	return nil
}

// Confirm returns when all peers that answer have saved what Renew or Revoke has changed.
func (m *Manager) Confirm(ctx context.Context, host string) store.Round {
	return m.store.certificates.Confirm(ctx, keyOf(host))
}

// Metrics returns the metrics of ordered certificates. They have no names of hosts,
// because these can be secret.
func (m *Manager) Metrics() metrics.Collector {
	return metrics.New(func() *Manager { return m },
		metrics.Gauges("certificates{state}", "Hosts whose certificate Jetway orders, by the state of the certificate.", func(m *Manager, send metrics.Send) {
			counts := map[State]int{}
			if s, now := m.settings.Load(), time.Now(); s != nil {
				for _, host := range s.Hosts {
					counts[stateOf(m.store.get(host).Issued, now)]++
				}
				m.store.each(func(_ string, r *record) {
					if r.OnDemand && !r.IsRemoved && !s.hosts[r.Host] {
						counts[stateOf(r.Issued, now)]++
					}
				})
			}
			for _, s := range []State{Valid, Missing, Overdue, Expired, Revoked} {
				send(float64(counts[s]), string(s))
			}
		}),
		metrics.Counters("certificate_orders_total{result}", "Orders of certificates by this load balancer, by result.", func(m *Manager, send metrics.Send) {
			send(float64(m.issuedCount.Load()), "issued")
			send(float64(m.failedCount.Load()), "failed")
		}))
}
