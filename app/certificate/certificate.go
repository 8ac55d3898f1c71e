// Package certificate orders certificates from a certificate authority with the ACME
// protocol (RFC 8555), renews them, and shares them with the other load balancers of
// the installation.
//
// One load balancer, the leader, orders for all. All of them have the account key and a
// record for each host in the store (store.go). So the
// authority can check a host at any of them (challenge.go), and if the leader dies, the
// next one continues its orders (order.go).
// schedule.go decides what to order next.
//
// Package proxy needs only Manager.Certificate and Manager.ChallengeResponse. Manager.Run
// starts a goroutine for each order.
package certificate

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/agenda"
	"jetway/internal/store"
	"jetway/tenant"
)

const (
	// siblingsMax is how many hosts under one registered domain get their own certificate
	// in a week. The next one gets a wildcard, because Let's Encrypt allows 50 in all. The
	// wildcard must be among the new orders that one tenant can have in an hour, see limit.
	siblingsMax = 30
	week        = 7 * 24 * time.Hour
	// waitersMax clients at a time wait for a new certificate, for waitMax at most.
	waitersMax = 100
	waitMax    = 9 * time.Second // clients have timeouts.header for the whole handshake
	waitPoll   = 50 * time.Millisecond
)

// Coordinator connects the Manager to the other load balancers of the installation.
type Coordinator interface {
	// Leader reports whether this load balancer orders for all.
	Leader() bool
	// Exchange gives all connected peers our records, and takes theirs. It reports whether all have answered.
	Exchange(context.Context) bool
	// IsolatedSince returns since when none of the peers is connected; zero: one is, there
	// are no peers, or this process has already copied the state of one.
	IsolatedSince() time.Time
}

// standalone is the Coordinator of a load balancer without peers.
type standalone struct{}

func (standalone) Leader() bool                  { return true }
func (standalone) Exchange(context.Context) bool { return true }
func (standalone) IsolatedSince() time.Time      { return time.Time{} }

// Manager orders, renews and provides certificates. It is safe for concurrent use.
type Manager struct {
	// IsDeleted reports whether a tenant is deleted. It must not block. Set it before Run.
	IsDeleted func(name string, who tenant.Who) bool

	log       zerolog.Logger
	peers     Coordinator
	ownHost   OwnHost
	all       *store.Store
	store     *records
	hasFolder bool
	settings  atomic.Pointer[settings] // nil: Jetway orders no certificates

	issuedCount, failedCount atomic.Uint64   // finished orders
	waiters                  atomic.Int32    // clients that wait for a certificate
	agenda                   *agenda.Agenda  // when to look at each host
	queued                   map[string]task // what waits for room, by host; only Run uses it
	writingDNS               sync.Map        // see lockName
	awaitingDNS              atomic.Int32    // orders that wait for a provider
	notSaved                 reason          // why the last save has failed
	waiting                  reason          // why nothing is ordered now; empty: it is

	demanding sync.Mutex

	mu         sync.Mutex           // guards all below
	running    map[string]bool      // hosts for which a goroutine works
	newOrders  []newOrder           // in the last hour
	nextAdvice map[string]time.Time // when to ask again when to renew, by host
}

// reason is a text that several goroutines use. It is empty at first.
type reason struct{ atomic.Value }

func (r *reason) get() string {
	text, _ := r.Load().(string)
	return text
}

// newOrder is an order for a host that had no certificate.
type newOrder struct {
	at     time.Time
	tenant string // empty: it is a configured host
}

// settings are a loaded configuration.
type settings struct {
	*Config
	authority   *authority
	hosts       map[string]bool  // Config.Hosts
	placeholder *tls.Certificate // for hosts without a certificate
}

// OwnHost returns the tenant to which a host belongs; empty: none. It can block for a
// moment. known is false if this could not be found out, or only its name. client can be invalid.
type OwnHost func(host string, client netip.Addr) (name string, who tenant.Who, known bool)

// New adds the kinds of certificates to a store that is not loaded yet. Without hasFolder, the Manager only uses those of its
// peers. peers can be nil.
func New(in *store.Store, hasFolder bool, peers Coordinator, ownHost OwnHost, log zerolog.Logger) *Manager {
	if peers == nil {
		peers = standalone{}
	}
	m := &Manager{log: log, peers: peers, ownHost: ownHost, agenda: agenda.New(), queued: map[string]task{},
		all: in, store: newRecords(in, log), hasFolder: hasFolder, IsDeleted: func(string, tenant.Who) bool { return false },
		running: map[string]bool{}, nextAdvice: map[string]time.Time{}}
	m.Watch(func(c Change) {
		if c.Name != AccountName {
			m.agenda.Add(c.Name, time.Time{})
		}
	})
	return m
}

// Watch calls f after each change, while the store is locked. Call it before the store is loaded.
func (m *Manager) Watch(f func(Change)) { m.store.watchers = append(m.store.watchers, f) }

// save returns when all records are on the disk.
func (m *Manager) save() error {
	err := m.all.Save()
	if err == nil || !m.hasFolder {
		m.notSaved.Store("")
		return nil
	}
	if m.notSaved.get() == "" {
		m.log.Error().Err(err).Msg("cannot save certificates; ordering no new ones until this works")
	}
	m.notSaved.Store(err.Error())
	return err
}

// Prepare checks a configuration; nil: order no certificates. It takes effect when the
// caller calls commit.
func (m *Manager) Prepare(cfg *Config) (commit func(), err error) {
	if cfg == nil {
		return func() { m.settings.Store(nil) }, nil
	}
	s := &settings{Config: cfg, hosts: map[string]bool{}}
	if s.authority, err = newAuthority(cfg); err != nil {
		return nil, err
	}
	for _, host := range cfg.Hosts {
		s.hosts[host] = true
	}
	if before := m.settings.Load(); before != nil {
		s.placeholder = before.placeholder
	} else if s.placeholder, err = SelfSigned(&x509.Certificate{Subject: pkix.Name{CommonName: "Jetway waits for the certificate of this host"}}); err != nil {
		return nil, err
	}
	return func() {
		m.settings.Store(s)
		m.agenda.Wake()
	}, nil
}

// settingsFor returns the settings; nil: Jetway does not order the certificate of this host.
func (m *Manager) settingsFor(host string) *settings {
	if s := m.settings.Load(); s != nil && (s.hosts[host] || m.store.get(host).OnDemand) {
		return s
	}
	return nil
}

// Certificate returns the certificate for a host name in lower case. If Jetway has not
// received it yet, it is a self-signed one, and issued is false. For other hosts it is
// nil. For an empty name, it is the one of the first host.
//
// If client is valid and the host belongs to a tenant, Certificate orders the certificate.
// With wait, it also waits for it, unless it is known that this takes longer.
func (m *Manager) Certificate(name string, client netip.Addr, wait bool) (c *tls.Certificate, issued bool) {
	s := m.settings.Load()
	switch {
	case s == nil:
		return nil, false
	case name == "" && len(s.Hosts) > 0:
		name = s.Hosts[0]
	}
	r := m.store.covering(name)
	if r.Refusals.IsStopped && client.IsValid() { // it can have come back
		m.store.update(r.Host, func(r *record) { r.Refusals.IsStopped = false })
	}
	if c = m.store.forTLS(r.Issued); c != nil {
		return c, true
	}
	if name == "" || s.hosts[name] || s.hosts[wildcardOf(name)] {
		return s.placeholder, false
	}
	ordered := name
	if !r.OnDemand {
		if !client.IsValid() {
			return nil, false
		}
		owner, who, _ := m.ownHost(name, client)
		if owner == "" {
			return nil, false
		}
		ordered = m.demand(s, name, owner, who)
	}
	if wait && !m.isDelayed(ordered) {
		if c = m.await(name, ordered); c != nil {
			return c, true
		}
	}
	return s.placeholder, false
}

// demand makes the leader order a certificate for a tenant's host. It returns the host of the
// order: the name, or its wildcard.
func (m *Manager) demand(s *settings, name, owner string, who tenant.Who) (ordered string) {
	m.demanding.Lock() // so that clients that come at once are counted
	defer m.demanding.Unlock()
	ordered = name
	wildcard := wildcardOf(name)
	if domain := registeredDomain(wildcard); domain != "" && cmp.Or(s.challenges(&progress{Host: name})...) == challengeDNS && m.store.get(wildcard).Failures == 0 {
		if issued, waiting := m.store.countNew(domain, nil); issued+waiting >= siblingsMax {
			ordered = wildcard
		}
	}
	if !m.store.get(ordered).OnDemand {
		m.store.update(ordered, func(r *record) { r.giveTo(owner, who) })
	}
	return ordered
}

// isDelayed reports whether the first certificate of a host needs longer than a client can
// wait.
func (m *Manager) isDelayed(host string) bool {
	waiting := m.waiting.get()
	return waiting != "" && waiting != otherOrders || m.store.get(host).LastError != ""
}

// await waits until there is a certificate for a name, while there are not too many others
// that wait. It returns nil if there is none. ordered is the host of the order; it can be a
// wildcard.
func (m *Manager) await(name, ordered string) *tls.Certificate {
	defer m.waiters.Add(-1)
	if m.waiters.Add(1) > waitersMax {
		return nil
	}
	for end := time.Now().Add(waitMax); time.Now().Before(end); time.Sleep(waitPoll) {
		if c := m.store.certificate(name); c != nil || m.isDelayed(ordered) {
			return c
		}
	}
	return nil
}
