package proof

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/loop"
	"jetway/internal/outbound"
	"jetway/internal/problem"
)

const (
	fetchTimeout     = 3 * time.Second // for each request
	peersTimeout     = time.Second
	fetchesAtOnce    = 16
	responseBytesMax = 1 << 20
	// fetchInterval is the shortest time between two fetches of the same keys. Keys that were used within inUseFor are
	// fetched after refreshAfter, or after retryAfter if that has failed. Those that were not used within keptFor are forgotten.
	fetchInterval = time.Second
	refreshAfter  = 5 * time.Minute
	retryAfter    = 10 * time.Second
	inUseFor      = time.Hour
	keptFor       = 30 * 24 * time.Hour
)

// Issuers has the keys that were fetched, from reload to reload. It keeps them while their issuer is down.
type Issuers struct {
	// AskPeers returns what Answer returns at the peers; nil: there are none. Set it before Run and the first request.
	AskPeers func(ctx context.Context, question []byte) [][]byte

	log      zerolog.Logger
	fetching chan struct{}
	changes  atomic.Uint64

	mu   sync.Mutex // guards sets
	sets map[source]*keySet
}

// source says where keys come from. It has Issuer or URL.
type source struct {
	Issuer string `json:"issuer,omitempty"` // by discovery
	URL    string `json:"url,omitempty"`
	// Keys that may have come over plain HTTP do not count for other rules.
	AllowHTTP bool `json:"allow_http,omitempty"`
}

func (s source) address() string { return s.Issuer + s.URL }

// String is for messages.
func (s source) String() string { return withoutQuery(s.address()) }

// withoutQuery removes the part of an address that can have a secret.
func withoutQuery(address string) string {
	address, _, _ = strings.Cut(address, "?")
	return address
}

// keySet is the keys of one source, or of a file.
type keySet struct {
	source  source
	all     *Issuers // nil: it is a file
	client  atomic.Pointer[http.Client]
	keys    atomic.Pointer[[]*key] // nil: it never had any; empty: the issuer has withdrawn all
	usedAt  atomic.Int64           // in Unix seconds, about
	triedAt atomic.Int64           // when the last fetch began, in Unix nanoseconds
	failure atomic.Pointer[error]
	none    atomic.Pointer[error] // why the last fetch has brought no keys

	changedAt, confirmedAt atomic.Uint64 // Issuers.changes when the keys last changed, and when they last arrived

	mu       sync.Mutex    // guards next
	next     chan struct{} // closed after the fetch that has not begun yet; nil: there is none
	fetching chan struct{} // capacity 1: one fetch at a time; guards all below
	url      string        // from discovery
	foundAt  time.Time
}

// NewIssuers returns Issuers without keys. The caller must start Run.
func NewIssuers(log zerolog.Logger) *Issuers {
	return &Issuers{log: log, fetching: make(chan struct{}, fetchesAtOnce), sets: map[source]*keySet{}}
}

// newClient returns a client for issuers. It follows no redirects.
func newClient(roots *x509.CertPool) *http.Client {
	t := outbound.NewTransport(&tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots})
	t.IdleConnTimeout, t.MaxIdleConns, t.MaxResponseHeaderBytes = 30*time.Second, fetchesAtOnce, 64<<10
	return &http.Client{Transport: outbound.Watch(t), CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// checkAddress returns an error unless keys from this address can be trusted.
func checkAddress(address string, allowHTTP bool) error {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" || u.User != nil || u.Fragment != "" || u.Scheme != "https" && u.Scheme != "http" {
		return problem.New("is no address", "one such as https://login.example.com")
	}
	if a, _ := netip.ParseAddr(u.Hostname()); u.Scheme == "http" && !allowHTTP && !a.IsLoopback() && u.Hostname() != "localhost" {
		return problem.New("uses plain HTTP, so others could replace the keys", "https://, http:// on a loopback address, or allow_http: true")
	}
	return nil
}

// use returns the keys of a source, and notes that they are in use. It fetches nothing.
func (all *Issuers) use(from source, client *http.Client, now time.Time) *keySet {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.sets[from]
	if s == nil {
		s = newKeySet(from, all)
		all.sets[from] = s
	}
	s.client.Store(client)
	s.touch(now)
	return s
}

// find returns the keys of a source; nil: nobody uses them.
func (all *Issuers) find(from source) *keySet {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.sets[from]
}

func (s *keySet) touch(now time.Time) {
	if before := s.usedAt.Load(); now.Unix()-before >= 60 {
		if s.usedAt.Store(now.Unix()); s.all != nil && before/(24*3600) != now.Unix()/(24*3600) {
			s.all.changes.Add(1) // the day is worth saving
		}
	}
}

func (s *keySet) current() []*key {
	if keys := s.keys.Load(); keys != nil {
		return *keys
	}
	return nil
}

// age returns how long ago the last fetch began.
func (s *keySet) age() time.Duration {
	return time.Since(time.Unix(0, s.triedAt.Load())).Abs() // the clock can be set back
}

// refresh returns a channel that is closed after a fetch that begins later than this call. So however many wrong
// tokens cause fetches, a token with a new key finds it.
func (s *keySet) refresh() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = make(chan struct{})
		go s.fetchNext(s.next)
	}
	return s.next
}

// await refreshes the keys, and returns why this has failed within the time.
func (s *keySet) await(most time.Duration) error {
	timeout := time.NewTimer(most)
	defer timeout.Stop()
	select {
	case <-s.refresh():
	case <-timeout.C:
		return errors.New("the issuer does not respond in time")
	}
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (s *keySet) fetchNext(done chan struct{}) {
	defer close(done)
	defer loop.RecoverPanic(s.all.log, "keys of an issuer")
	time.Sleep(fetchInterval - s.age())
	s.fetching <- struct{}{}
	defer func() { <-s.fetching }()
	s.all.fetching <- struct{}{}
	defer func() { <-s.all.fetching }()
	s.mu.Lock()
	s.next = nil
	s.triedAt.Store(time.Now().UnixNano())
	s.mu.Unlock()
	list, err := s.fetch()
	if err != nil {
		if s.keys.Load() == nil && s.all.AskPeers != nil { // a peer can still have a key that was withdrawn
			s.copyFromPeers()
		}
		if s.url = ""; s.failure.Swap(&err) == nil {
			s.all.log.Warn().Stringer("issuer", s.source).Int("keys", len(s.current())).Err(err).Msg("cannot fetch the keys of an issuer; using those that are known")
		}
		return
	}
	s.replace(list.keys)
	if list.none == nil {
		s.none.Store(nil)
	} else if s.none.Swap(&list.none) == nil {
		s.all.log.Warn().Stringer("issuer", s.source).Err(list.none).Msg("an issuer has no keys; refusing all its tokens")
	}
	if s.failure.Swap(nil) != nil {
		s.all.log.Info().Stringer("issuer", s.source).Msg("the keys of an issuer can be fetched again")
	}
}

// copyFromPeers takes the keys of the first peer that has some.
func (s *keySet) copyFromPeers() {
	ctx, cancel := context.WithTimeout(context.Background(), peersTimeout)
	defer cancel()
	question, _ := json.Marshal(s.source) // it has only texts
	for _, answer := range s.all.AskPeers(ctx, question) {
		if list, _ := parseKeySet(answer, false); list.keys != nil {
			s.replace(list.keys)
			return
		}
	}
}

// Answer returns the keys that a peer asks for, as a JWKS. It fetches nothing.
func (all *Issuers) Answer(question []byte) ([]byte, error) {
	var from source
	if err := json.Unmarshal(question, &from); err != nil {
		return nil, err
	}
	s := all.find(from)
	if s == nil {
		return nil, nil
	}
	return json.Marshal(map[string][]jwk{"keys": s.jwks()})
}

func (s *keySet) jwks() (list []jwk) {
	for _, k := range s.current() {
		list = append(list, k.jwk)
	}
	return list
}

// replace sets the keys. Tokens of those that stay need no new check.
func (s *keySet) replace(keys []*key) {
	old := s.current()
	for i, k := range keys {
		if at := slices.IndexFunc(old, func(o *key) bool { return o.jwk == k.jwk }); at >= 0 {
			keys[i] = old[at]
		}
	}
	changed := !slices.Equal(old, keys)
	if changed {
		s.changedAt.Store(s.all.changes.Add(1))
	}
	s.keys.Store(&keys)
	for _, k := range old {
		k.removed.Store(!slices.Contains(keys, k))
	}
	if changed {
		s.all.changes.Add(1) // only now there is something to save
	}
	s.confirmedAt.Store(s.all.changes.Load())
}

// keysNotNewFor returns the keys, unless they have changed since other was fetched. Then its issuer may have them too by now.
func (s *keySet) keysNotNewFor(other *keySet) []*key {
	if keys := s.current(); other.all == nil || s.changedAt.Load() <= other.confirmedAt.Load() {
		return keys
	}
	return nil
}

func (s *keySet) fetch() (list keyList, err error) {
	if s.source.URL != "" {
		s.url = s.source.URL
	} else if s.url == "" || time.Since(s.foundAt) >= refreshAfter {
		if err := s.discover(); err != nil {
			return list, err
		}
	}
	data, err := s.get(s.url)
	if err != nil {
		return list, err
	}
	if list, err = parseKeySet(data, false); err != nil {
		return list, fmt.Errorf("%.200q %w", withoutQuery(s.url), err)
	}
	return list, nil
}

// discover finds the address of the keys (OpenID Connect Discovery 1.0, 4).
func (s *keySet) discover() error {
	issuer := s.source.Issuer
	address := strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
	data, err := s.get(address)
	if err != nil {
		return err
	}
	var found struct {
		Issuer string `json:"issuer"`
		URL    string `json:"jwks_uri"`
	}
	switch {
	case json.Unmarshal(data, &found) != nil:
		return fmt.Errorf("%q is no configuration of OpenID", address)
	case found.Issuer != issuer:
		return fmt.Errorf("the issuer calls itself %.200q; expected exactly this in the rule", found.Issuer)
	case found.URL == "":
		return fmt.Errorf("%q has no jwks_uri; expected it there, or keys_url or keys_file in the rule", address)
	case checkAddress(found.URL, s.source.AllowHTTP) != nil, !s.source.AllowHTTP && strings.HasPrefix(issuer, "https:") && !strings.HasPrefix(found.URL, "https:"):
		return fmt.Errorf("the issuer has its keys at %.200q; expected an address with https://, or allow_http: true", withoutQuery(found.URL))
	}
	s.url, s.foundAt = found.URL, time.Now()
	return nil
}

func (s *keySet) get(address string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, outbound.Escape(address), nil)
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Accept": {"application/json, application/jwk-set+json"}, "User-Agent": {"jetway"}, "Cache-Control": {"no-cache"}}
	res, err := s.client.Load().Do(req)
	if err != nil {
		return nil, outbound.WithoutQuery(err)
	}
	defer res.Body.Close()
	data, err := io.ReadAll(io.LimitReader(res.Body, responseBytesMax+1))
	switch {
	case res.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%.200q responded with status %d", withoutQuery(address), res.StatusCode)
	case len(data) > responseBytesMax:
		return nil, fmt.Errorf("%.200q is larger than 1 MiB", withoutQuery(address))
	}
	return bytes.TrimPrefix(data, []byte("\ufeff")), err // as a web server sends a file from Windows
}

func (all *Issuers) list() []*keySet {
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.sets, func(_ source, s *keySet) bool { return s.idle() > keptFor })
	return slices.SortedFunc(maps.Values(all.sets), func(a, b *keySet) int { return strings.Compare(a.source.address(), b.source.address()) })
}

func (s *keySet) idle() time.Duration { return time.Since(time.Unix(s.usedAt.Load(), 0)) }

func (s *keySet) isInUse() bool { return s.client.Load() != nil && s.idle() < inUseFor }

// Run refreshes the keys that are in use, until ctx ends.
func (all *Issuers) Run(ctx context.Context) {
	for loop.Pause(ctx, retryAfter) {
		for _, s := range all.list() {
			if s.isInUse() && (s.age() >= refreshAfter || s.failure.Load() != nil && s.age() >= retryAfter) {
				s.refresh()
			}
		}
	}
}

// Warnings has a line for the first issuers that fail.
func (all *Issuers) Warnings() (lines []string) {
	for _, s := range all.list() {
		switch failure, none := s.failure.Load(), s.none.Load(); {
		case !s.isInUse() || len(lines) == 5:
		case failure != nil:
			lines = append(lines, fmt.Sprintf("cannot fetch the keys of %s, so only the %d known ones count: %v", s.source, len(s.current()), *failure))
		case none != nil:
			lines = append(lines, fmt.Sprintf("all tokens of %s are refused, because it %v", s.source, *none))
		}
	}
	return lines
}

// SavedKeys is the public keys of one issuer, for the next start.
type SavedKeys struct {
	Source source    `json:"source"`
	UsedAt time.Time `json:"used_at"`
	Keys   []jwk     `json:"keys"`
}

// Changes returns a number that grows when Saved has something new.
func (all *Issuers) Changes() uint64 { return all.changes.Load() }

// Saved returns all keys.
func (all *Issuers) Saved() (list []SavedKeys) {
	for _, s := range all.list() {
		if s.keys.Load() != nil {
			list = append(list, SavedKeys{Source: s.source, UsedAt: time.Unix(s.usedAt.Load(), 0).UTC(), Keys: s.jwks()})
		}
	}
	return list
}

// Restore adds the keys from before a restart. Call it before the first request.
func (all *Issuers) Restore(list []SavedKeys) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, saved := range list {
		s, keys := newKeySet(saved.Source, all), keysOf(saved.Keys, false)
		s.keys.Store(&keys)
		s.usedAt.Store(saved.UsedAt.Unix())
		all.sets[saved.Source] = s
	}
}

func newKeySet(from source, all *Issuers) *keySet {
	return &keySet{source: from, all: all, fetching: make(chan struct{}, 1)}
}
