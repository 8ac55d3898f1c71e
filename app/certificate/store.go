package certificate

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/replica"
	"jetway/internal/store"
	"jetway/internal/zones"
)

// KindPrefix begins the names of all kinds of this package. Their values can have private keys. Their keys are hashes,
// because an end stays for ever.
const KindPrefix = "acme-"

// records has the account and the records of all hosts, as the store has them. It is safe for concurrent use.
type records struct {
	log zerolog.Logger
	all *store.Store
	// accounts has a record for each key that was ever made. chains has the certificates of authorities, which
	// thousands of hosts share.
	accounts, chains, progress *store.Table
	// certificates have their end as their number, or more. So the one that ends last wins, unless it was replaced on purpose.
	certificates *store.Table
	watchers     []func(Change)

	mu      sync.RWMutex // guards all below
	account *account     // the oldest; nil: there is none yet
	hosts   map[string]*record
	parents map[string][][]byte             // by the key in chains
	recent  map[string]map[string]time.Time // by registered domain and host: when it got its first certificate; zero: it waits
}

// Change says that what is known of a host, or the account, has changed.
type Change struct {
	Name string // of the host, or AccountName
	// IsPartial says that another load balancer has changed the certificate, and that the rest can have come before.
	IsPartial bool
}

// AccountName stands for the account. No host has a space in its name.
const AccountName = "the account"

func newRecords(in *store.Store, log zerolog.Logger) *records {
	s := &records{log: log, all: in, hosts: map[string]*record{}, parents: map[string][][]byte{}, recent: map[string]map[string]time.Time{}}
	table := func(name string, goesFirst bool, use func(old, next store.Record, from store.Origin) (Change, error)) *store.Table {
		return in.Table(store.Kind{Name: KindPrefix + name, Reach: store.OneSite, GoesFirst: goesFirst, Changed: func(old, next store.Record, from store.Origin) {
			s.mu.Lock()
			c, err := use(old, next, from)
			s.mu.Unlock()
			if err != nil {
				s.log.Warn().Err(err).Str("kind", KindPrefix+name).Msg("ignoring an invalid certificate of a peer")
			}
			for i := 0; i < len(s.watchers) && c.Name != ""; i++ {
				s.watchers[i](c)
			}
		}})
	}
	s.accounts, s.chains = table("account", true, s.useAccountLocked), table("chain", true, s.useChainLocked)
	s.certificates, s.progress = table("certificate", false, s.useCertificateLocked), table("host", false, s.useProgressLocked)
	return s
}

func keyOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return string(sum[:16])
}

func (s *records) useAccountLocked(_, next store.Record, _ store.Origin) (Change, error) {
	a, err := decodeAccount(next.Value)
	if err != nil || !a.replaces(s.account) {
		return Change{}, err
	}
	s.account = a
	return Change{Name: AccountName}, nil
}

func decodeAccount(text string) (*account, error) {
	a := &account{}
	if err := json.Unmarshal([]byte(text), a); err != nil {
		return nil, err
	}
	return a, a.load()
}

func (s *records) useChainLocked(_, next store.Record, _ store.Origin) (Change, error) {
	var chain [][]byte
	for d := (replica.Decoder{Bytes: []byte(next.Value)}); len(d.Bytes) > 0; {
		chain = append(chain, d.Text())
	}
	s.parents[next.Key] = chain
	return Change{}, nil
}

func (s *records) useCertificateLocked(old, next store.Record, from store.Origin) (Change, error) {
	if next.Ended {
		host, _, _ := decodeIssued(old.Value)
		return s.setLocked(host, func(r *record) { r.Issued = nil }), nil
	}
	host, i, err := decodeIssued(next.Value)
	c := s.setLocked(host, func(r *record) { r.Issued = i })
	c.IsPartial = from != store.Here
	return c, err
}

func (s *records) useProgressLocked(old, next store.Record, _ store.Origin) (Change, error) {
	var p progress
	if next.Ended {
		json.Unmarshal([]byte(old.Value), &p) // if there was none, there is nothing to end
		return s.setLocked(p.Host, func(r *record) { r.progress = progress{} }), nil
	}
	if err := json.Unmarshal([]byte(next.Value), &p); err != nil {
		return Change{}, err
	}
	return s.setLocked(p.Host, func(r *record) { r.progress = p }), nil
}

func (s *records) setLocked(host string, change func(*record)) Change {
	if host == "" {
		return Change{}
	}
	host = strings.Clone(host) // it must not keep an outdated value in memory
	old := cmp.Or(s.hosts[host], &record{})
	r := *old
	if change(&r); r == (record{}) {
		delete(s.hosts, host)
	} else {
		s.hosts[host] = &r
	}
	s.noteNewLocked(host, old, &r)
	return Change{Name: host}
}

// get returns the record of a host. It is empty if there is none.
func (s *records) get(host string) (r record) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if found := s.hosts[host]; found != nil {
		r = *found
	}
	r.Host = host
	return r
}

func (s *records) has(host string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.hosts[host] != nil
}

// covering returns the record that has the certificate for a host name: its own, or that of its wildcard.
func (s *records) covering(name string) record {
	r := s.get(name)
	if r.Issued != nil && time.Now().Before(r.Issued.notAfter) {
		return r
	}
	if wildcard := s.get(wildcardOf(name)); wildcard.Issued != nil {
		return wildcard
	}
	return r
}

// forTLS returns a certificate as handshakes need it; nil: there is none. It has no Leaf, which is large.
func (s *records) forTLS(i *issued) *tls.Certificate {
	if i == nil {
		return nil
	}
	if c := i.tls.Load(); c != nil {
		return c
	}
	chain := s.chainOf(i)
	key, err := parseKey([]byte(i.key))
	if err != nil || chain == nil {
		return nil
	}
	i.tls.CompareAndSwap(nil, &tls.Certificate{Certificate: chain, PrivateKey: key})
	return i.tls.Load()
}

// certificate returns the certificate for a host name; nil: there is none.
func (s *records) certificate(name string) *tls.Certificate { return s.forTLS(s.covering(name).Issued) }

// chainOf returns a certificate and those of its authority; nil: these have not arrived yet.
func (s *records) chainOf(i *issued) [][]byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if i.chainKey != "" && s.parents[i.chainKey] == nil {
		return nil
	}
	return append([][]byte{[]byte(i.der)}, s.parents[i.chainKey]...)
}

// currentAccount returns the account; nil: there is none yet.
func (s *records) currentAccount() *account {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.account
}

// addAccount adds an account. It is used unless there is an older one.
func (s *records) addAccount(a *account) {
	s.accounts.Take(store.Here, store.Record{Key: keyOf(string(a.Key)), Version: store.Version{Number: 1}, Value: toJSON(a)})
}

// update changes the record of a host here and on the peers. The store saves it a moment later. It is locked during change:
// what a peer has sent meanwhile would be outranked by a copy of the old certificate.
func (s *records) update(host string, change func(*record)) {
	s.all.Take(func(b *store.Batch) {
		before := s.get(host)
		r := before
		if change(&r); r == before {
			return
		}
		if r.Issued != before.Issued {
			s.putCertificate(b, host, r.Issued, before.Issued)
		}
		key := keyOf(host)
		b.Add(s.progress, store.Record{Key: key, Version: s.nextVersion(key), Value: toJSON(r.progress)})
	})
}

func (s *records) nextVersion(key string) store.Version {
	return store.Version{Number: max(time.Now().UnixMilli(), s.progress.Get(key).Number+1), Nonce: rand.Uint64()}
}

// revokedStep lets a revocation outrank any advice for the same certificate.
const revokedStep = 1 << 20

// putCertificate stores i in place of before, which can be nil.
func (s *records) putCertificate(b *store.Batch, host string, i, before *issued) {
	if i.newChain != "" {
		b.Add(s.chains, store.Record{Key: i.chainKey, Version: store.Version{Number: 1}, Value: i.newChain})
	}
	old := s.certificates.Get(keyOf(host))
	next := store.Record{Key: keyOf(host), Version: store.Version{Number: max(i.notAfter.UnixMilli(), old.Number+1)}, Value: i.encode(host)}
	if before != nil && before.der == i.der {
		next.Number, next.Step = old.Number, old.Step+1
	}
	if i.Revoked {
		next.Step |= revokedStep
	}
	b.Add(s.certificates, next)
}

// remove forgets a host.
func (s *records) remove(host string) {
	s.all.Take(func(b *store.Batch) { s.removeAt(b, keyOf(host), s.nextVersion(keyOf(host))) })
}

func (s *records) removeAt(b *store.Batch, key string, v store.Version) {
	if old := s.certificates.Get(key); old.IsOn() {
		b.Add(s.certificates, store.Record{Key: key, Version: store.Version{Number: old.Number + 1}, Ended: true})
	}
	b.Add(s.progress, store.Record{Key: key, Version: v, Ended: true})
}

// each calls f with all records, which it must not change.
func (s *records) each(f func(host string, r *record)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for host, r := range s.hosts {
		f(host, r)
	}
}

// find returns the hosts whose record is wanted.
func (s *records) find(wanted func(*record) bool) (hosts []string) {
	s.each(func(host string, r *record) {
		if wanted(r) {
			hosts = append(hosts, host)
		}
	})
	return hosts
}

// noteNewLocked keeps recent up to date.
func (s *records) noteNewLocked(host string, old, next *record) {
	waits := func(r *record) bool { return r.OnDemand && r.Issued == nil }
	isNew := next.Issued != nil && time.Since(next.Issued.firstAt) < week
	if !isNew && !waits(old) && !waits(next) {
		return
	}
	domain := registeredDomain(host)
	if s.recent[domain] == nil {
		s.recent[domain] = map[string]time.Time{}
	}
	switch hosts := s.recent[domain]; {
	case isNew:
		hosts[host] = next.Issued.firstAt
	case !hosts[host].IsZero(): // the authority still counts it
	case waits(next):
		hosts[host] = time.Time{}
	default:
		delete(hosts, host)
	}
}

// countNew returns how many hosts under a registered domain have got their first certificate in the last week, and how many wait for it.
// Those that are being ordered count as issued. One look counts both, because an order can end at any moment.
func (s *records) countNew(domain string, ordering map[string]bool) (issued, waiting int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, at := range s.recent[domain] {
		if at.IsZero() {
			waiting++
		} else if time.Since(at) < week {
			issued++
		}
	}
	for host := range ordering {
		if r := s.hosts[host]; zones.IsIn(host, domain) && (r == nil || r.Issued == nil) {
			issued++
		}
	}
	return issued, waiting
}

// forgetOld frees the memory of what countNew no longer counts.
func (s *records) forgetOld() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.recent, func(_ string, hosts map[string]time.Time) bool {
		maps.DeleteFunc(hosts, func(_ string, at time.Time) bool { return !at.IsZero() && time.Since(at) >= week })
		return len(hosts) == 0
	})
}

func toJSON[T any](v T) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic("BUG: cannot encode a certificate: " + err.Error())
	}
	return string(text)
}
