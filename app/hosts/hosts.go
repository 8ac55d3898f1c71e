// Package hosts looks after the own hosts of tenants: it checks their DNS records (check.go), says what the customer has
// to do (status.go), and asks package certificate for a certificate when the authority can issue it.
//
// The directory says whose a host is. A Watcher has a record in the store for each host that it looks after (record.go, proof.go). The
// leader checks them again and again (watch.go), and any load balancer checks one on request. A check can let a host begin to
// serve, but never ends that, because Jetway's view of the DNS can be wrong.
package hosts

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/certificate"
	"jetway/app/webhook"
	"jetway/internal/agenda"
	"jetway/internal/store"
	"jetway/tenant"
)

// Directory is the tenant directory in use.
type Directory interface {
	// Claim returns whose a host is, with or without proof; nil: nobody's. It can block. isKnown is false if it cannot say.
	Claim(host string) (c *Claim, isKnown bool)
	// Find says what has become of a tenant that has had a host. It can block, and asks a database anew.
	Find(ctx context.Context, had *Claim) Presence
	// IsCached reports whether Claim needs no query.
	IsCached(host string) bool
	// Refresh makes Claim know what a database says now of a host and its tenant.
	Refresh(ctx context.Context, host string) error
	// HostsOf returns a tenant, and its hosts as far as they are known.
	HostsOf(name string) (tenant.Who, []string)
	// Hosts returns all; nil: the directory can only be asked for one.
	Hosts() iter.Seq[string]
}

// Presence says whether the directory has a tenant.
type Presence uint8

const (
	Unsure  Presence = iota // the directory does not answer
	Present                 // or another one has its name
	Missing                 // or it still lists the host, but the configuration has taken that
	// MissingOrRenamed is the answer of a database that has neither the name nor the host for it. Nobody can ask it for an ID.
	MissingOrRenamed
)

// Options connect a Watcher.
type Options struct {
	Store        *store.Store
	Directory    Directory
	Certificates *certificate.Manager
	Installation string
	// NeedsCertificate reports whether a listener with TLS has no file for a host.
	NeedsCertificate func(host string) bool
	// Serves reports whether a service takes own hosts of a tenant at a target, which can have a path; nil: it always does.
	Serves func(target, tenant string) bool
	// IsDeleted reports whether a tenant is deleted; nil: none is. It must not block.
	IsDeleted func(name string, who tenant.Who) bool
	// Rivals returns the unproved claims of a host in the store, except that of Directory.Claim. Prove ends a claim's
	// wait.
	Rivals   func(host string) []*Claim
	Prove    func(*Claim)
	Leads    func() bool
	Announce func(webhook.Event)
	// Inspect replaces the network in a simulation; nil: it is real.
	Inspect func(context.Context, *Config, Question) Finding
	Log     zerolog.Logger
}

// Watcher is safe for concurrent use.
type Watcher struct {
	Options
	Table      *store.Table
	ProofTable *store.Table
	givenUp    *store.Table // see sites.go
	proofs     sync.Map     // of type *proof, by host; they never change

	config  atomic.Pointer[Config]
	reviews *agenda.Agenda // hosts of which something has changed
	checks  *agenda.Agenda
	records sync.Map     // of type *record, by host; they never change
	news    sync.Map     // has the hosts of which a peer can know more than our cache of the directory
	nextAt  atomic.Int64 // when the next check may begin, in Unix nanoseconds

	changing sync.Mutex // from reading a record until its change is in effect

	mu    sync.Mutex                         // guards byWho
	byWho map[tenant.Who]map[string]struct{} // the hosts with a record
}

// New adds the kind of hosts to a store that is not loaded yet.
func New(o Options, cfg Config) *Watcher {
	w := &Watcher{Options: o, reviews: agenda.New(), checks: agenda.New(), byWho: map[tenant.Who]map[string]struct{}{}}
	if w.Configure(cfg); o.Inspect == nil {
		w.Inspect = w.inspect
	}
	w.Table = o.Store.Table(store.Kind{Name: "own_host", Reach: store.OneSite, Changed: w.use})
	w.ProofTable = o.Store.Table(store.Kind{Name: "host_proof", Reach: store.OneSite, Changed: w.useProof})
	w.givenUp = o.Store.Table(store.Kind{Name: "host_given_up", Changed: w.useGivenUp})
	o.Certificates.Watch(func(c certificate.Change) {
		if w.get(c.Name) != nil {
			w.reviews.Add(c.Name, time.Time{})
		}
	})
	return w
}

// Configure puts a configuration into effect. Call it also when there is another directory or tenants file.
func (w *Watcher) Configure(cfg Config) {
	w.config.Store(&cfg)
	w.reviews.Wake()
}

func (w *Watcher) use(old, next store.Record, from store.Origin) {
	var was, is record
	json.Unmarshal([]byte(old.Value), &was) // an end has no value
	json.Unmarshal([]byte(next.Value), &is)
	w.mu.Lock()
	defer w.mu.Unlock()
	if delete(w.byWho[was.Who], was.Host); len(w.byWho[was.Who]) == 0 {
		delete(w.byWho, was.Who)
	}
	if is.Host == "" {
		w.records.Delete(was.Host)
		return
	}
	if w.records.Store(is.Host, &is); w.byWho[is.Who] == nil {
		w.byWho[is.Who] = map[string]struct{}{}
	}
	if w.byWho[is.Who][is.Host] = struct{}{}; from != store.Here && from != store.Loaded {
		w.reviewNews(is.Host)
	}
}

// reviewNews plans the review of a host for which a peer has sent a record.
func (w *Watcher) reviewNews(host string) {
	w.news.Store(host, true)
	w.reviews.Add(host, time.Time{})
}

// get returns the record of a host; nil: there is none.
func (w *Watcher) get(host string) *record {
	found, _ := w.records.Load(host)
	r, _ := found.(*record)
	return r
}

// recordOf returns a copy of the record for a claim. That of another tenant does not count.
func (w *Watcher) recordOf(c *Claim) (r record) {
	if old := w.get(c.Host); old != nil && old.Who == c.Who {
		r = *old
	}
	r.Claim = *c
	return r
}

// Changed says that the directory has given a host to a tenant, or has taken it. It never blocks.
func (w *Watcher) Changed(host string) {
	if w.looksAfter(host) || w.config.Load().IsStored || w.Certificates.WasIssuedOnDemand(host) {
		w.reviews.Add(host, time.Time{})
	}
}

// looksAfter takes no lock.
func (w *Watcher) looksAfter(host string) bool {
	return w.config.Load().ChecksAll() || w.get(host) != nil || w.proofOf(host) != nil
}

// Admits reports whether a host serves the requests of its tenant. It never blocks.
func (w *Watcher) Admits(h *tenant.OwnHost, who tenant.Who, needsProof bool) bool {
	if r := w.get(h.Host); (r == nil || r.Who != who) && w.looksAfter(h.Host) { // only now can Jetway know of a host in a database
		w.reviews.Add(h.Host, time.Time{})
	}
	return !needsProof || w.isProved(h.Host, h.Tenant, who)
}

// Status returns that of a host. It makes no check.
func (w *Watcher) Status(c *Claim) Status {
	cfg, r := w.config.Load(), w.recordOf(c)
	return w.status(cfg, w.factsOf(cfg, &r))
}

// claimsOf returns the hosts of a tenant, sorted.
func (w *Watcher) claimsOf(name string) (list []*Claim) {
	who, hosts := w.Directory.HostsOf(name)
	w.mu.Lock()
	hosts = slices.AppendSeq(hosts, maps.Keys(w.byWho[who]))
	w.mu.Unlock()
	slices.Sort(hosts)
	for _, host := range slices.Compact(hosts) {
		if c, _ := w.claim(host, w.get(host), w.Directory.Hosts() != nil); c != nil && c.Who == who {
			list = append(list, c)
		} else if c = w.rivalOf(host, name); c != nil {
			list = append(list, c)
		}
	}
	return list
}

// StatusesOf returns that of each host of a tenant.
func (w *Watcher) StatusesOf(name string) (list []Status) {
	for _, c := range w.claimsOf(name) {
		list = append(list, w.Status(c))
	}
	return list
}

// RemoveOf forgets the hosts of some tenants.
func (w *Watcher) RemoveOf(is func(tenant.Who) bool) {
	w.endProofsOf(is)
	var gone []string
	w.mu.Lock()
	for who, hosts := range w.byWho {
		if is(who) {
			gone = slices.AppendSeq(gone, maps.Keys(hosts))
		}
	}
	w.mu.Unlock()
	for _, host := range gone {
		w.remove(host)
		w.Changed(host) // another one can have it by now
	}
}

// RemoveCertificate removes that of a host which a tenant has had at its deletion, unless another has it now. Where hosts need a
// proof, a mere claim must not end the certificate of a missing tenant, and review has noted each claim that was proved.
func (w *Watcher) RemoveCertificate(host string, deletedAt int64) {
	if !w.config.Load().Proof {
		w.Certificates.RemoveWithTenant(host, deletedAt)
	}
}

// CheckSoon makes the leader check the hosts of a tenant, and look after them from now on, if anything depends on that.
func (w *Watcher) CheckSoon(name string) {
	cfg := w.config.Load()
	for _, c := range w.claimsOf(name) {
		if c.IsRival {
			w.reviews.Add(c.Host, time.Time{})
		} else if cfg.ChecksAll() || w.NeedsCertificate(c.Host) || w.get(c.Host) != nil {
			w.update(cfg, c, func(r *record) { r.IsDue = true })
			w.reviews.Add(c.Host, time.Time{})
		}
	}
}

// ErrBusy means that too many checks wait.
var ErrBusy = errors.New("too many hosts are being checked; try again in a moment")

// waitMax is how long a check on request waits for its turn.
const waitMax = 2 * time.Second

// CheckNow checks a host, and looks after it from now on.
func (w *Watcher) CheckNow(ctx context.Context, c *Claim) error {
	if !w.awaitTurn(ctx, waitMax) {
		return ErrBusy
	}
	w.check(ctx, c, true)
	return ctx.Err()
}
