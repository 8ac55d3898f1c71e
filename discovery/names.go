package discovery

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/internal/loop"
)

const (
	hostsMax             = 10_000                  // host names that are resolved
	newHostLookupTimeout = 2500 * time.Millisecond // a new list waits at most this time for its new names; enough for a silent first server
	resolveTick          = 100 * time.Millisecond
	resolveRetry         = time.Second // after a failure; doubled each time, up to the interval
)

// hostNames has the IP addresses of the host names of members, so no request ever
// waits for DNS. It resolves all names again at intervals. If that fails, or if a
// name has no address, it keeps the last addresses.
type hostNames struct {
	log zerolog.Logger

	mu       sync.Mutex // guards what follows; never held during a DNS lookup
	resolver *Resolver
	hosts    map[string]*hostEntry
}

// hostEntry is the cached result for one host name.
type hostEntry struct {
	addrs      []netip.Addr // of the last successful lookup
	problem    error        // of the last lookup; nil: it succeeded
	isAbsolute bool         // DNS itself has given this name, so no search domain applies
	lookingUp  bool
	used       bool      // the current list contains it; see removeUnused
	addedAt    time.Time // when it was first asked for
	nextLookup time.Time // when to look it up again
	retry      loop.Backoff
}

func newHostNames(cfg DNSConfig, log zerolog.Logger) *hostNames {
	return &hostNames{log: log, resolver: NewResolver(cfg), hosts: map[string]*hostEntry{}}
}

// configure changes the DNS servers, the interval and the timeout.
func (n *hostNames) configure(cfg DNSConfig) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.resolver = NewResolver(cfg)
}

// config returns the current settings, with defaults.
func (n *hostNames) config() DNSConfig {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.resolver.cfg
}

// entryLocked returns the entry of a host name. It adds a new one that is due now. If
// there are too many, it returns nil. source is the name of one that lists it, or empty.
func (n *hostNames) entryLocked(host, source string) *hostEntry {
	if n.hosts[host] == nil && len(n.hosts) < hostsMax {
		n.hosts[host] = &hostEntry{addedAt: time.Now(), retry: loop.Backoff{First: resolveRetry}}
	}
	e := n.hosts[host]
	if e != nil && strings.HasPrefix(source, balancer.SourceDNS+" ") {
		e.isAbsolute = strings.Contains(host, ".")
	}
	return e
}

// awaitNew looks up the host names that are new. It waits at most newHostLookupTimeout; refresh
// looks up the others later.
func (n *hostNames) awaitNew(members []balancer.Member, source string) {
	n.mu.Lock()
	known := len(n.hosts)
	for i := range members {
		if _, err := netip.ParseAddr(members[i].Host); err != nil && members[i].Socket() == "" {
			n.entryLocked(members[i].Host, source)
		}
	}
	added := len(n.hosts) > known
	n.mu.Unlock()
	if added {
		ctx, cancel := context.WithTimeout(context.Background(), newHostLookupTimeout)
		defer cancel()
		n.lookUpDue(ctx)
	}
}

// refresh looks up the host names again until ctx ends. It calls changed when
// addresses have changed.
func (n *hostNames) refresh(ctx context.Context, changed func()) {
	for loop.Pause(ctx, resolveTick) {
		if n.lookUpDue(ctx) {
			changed()
		}
	}
}

// lookUpDue resolves the host names that are due, several at a time. It reports
// whether any address has changed.
func (n *hostNames) lookUpDue(ctx context.Context) (changed bool) {
	now := time.Now()
	var due, asked []string
	n.mu.Lock()
	r := n.resolver
	for host, e := range n.hosts {
		if !e.lookingUp && !now.Before(e.nextLookup) {
			e.lookingUp = true
			if due = append(due, host); e.isAbsolute {
				host += "."
			}
			asked = append(asked, host)
		}
	}
	n.mu.Unlock()
	results := make([]bool, len(due))
	loop.InParallel(len(due), lookupConcurrency, func(i int) {
		defer loop.RecoverPanic(n.log, "member names")
		addrs, err := r.Addresses(ctx, asked[i])
		results[i] = n.storeResult(due[i], addrs, err, r.cfg.Interval)
	})
	return slices.Contains(results, true)
}

// storeResult records the result of a lookup. It reports whether the addresses
// have changed.
func (n *hostNames) storeResult(host string, addrs []netip.Addr, err error, interval time.Duration) (changed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.hosts[host]
	if e == nil {
		return false
	}
	failedBefore := e.problem != nil
	e.lookingUp, e.problem = false, err
	if err != nil {
		if !failedBefore {
			n.log.Warn().Err(err).Int("kept", len(e.addrs)).Msg("cannot resolve the host name of a member; using its last addresses, if there are any")
		}
		e.retry.Max = max(interval, resolveRetry)
		e.nextLookup = time.Now().Add(e.retry.Next())
		return false
	}
	if failedBefore {
		n.log.Info().Str("host", host).Msg("host name of a member resolves again")
	}
	e.retry.Reset()
	e.nextLookup = time.Now().Add(loop.Jitter(interval))
	changed = !slices.Equal(e.addrs, addrs)
	e.addrs = addrs
	return changed
}

// addresses returns the last known addresses of a host name.
func (n *hostNames) addresses(host, source string) []netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.entryLocked(host, source)
	if e == nil {
		return nil
	}
	e.used = true
	return e.addrs
}

// CurrentAddresses returns the last known addresses of all host names, for the process that replaces this one.
func (m *Membership) CurrentAddresses() map[string][]netip.Addr {
	m.names.mu.Lock()
	defer m.names.mu.Unlock()
	all := map[string][]netip.Addr{}
	for host, e := range m.names.hosts {
		all[host] = e.addrs
	}
	return all
}

// InheritAddresses uses the addresses of the previous process until a lookup succeeds.
func (m *Membership) InheritAddresses(all map[string][]netip.Addr) {
	m.names.mu.Lock()
	for host, addrs := range all {
		if e := m.names.entryLocked(host, ""); e != nil && len(e.addrs) == 0 {
			e.addrs = addrs
		}
	}
	m.names.mu.Unlock()
	m.update()
}

// removeUnused removes the host names for which addresses was not called since the last time.
// New ones stay for a while, because awaitNew may have looked them up for the next list.
func (n *hostNames) removeUnused() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for host, e := range n.hosts {
		if !e.used && time.Since(e.addedAt) > 2*newHostLookupTimeout { // storeResult ignores the result of a lookup in progress
			delete(n.hosts, host)
		}
		e.used = false
	}
}

// unresolved describes the host names whose last lookup failed.
func (n *hostNames) unresolved() (problems []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range n.hosts {
		switch {
		case e.problem == nil:
		case len(e.addrs) == 0:
			problems = append(problems, e.problem.Error()+"; its member gets no requests")
		default:
			problems = append(problems, e.problem.Error()+"; using its last addresses")
		}
	}
	slices.Sort(problems)
	return problems
}
