package certificate

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"jetway/internal/loop"
	"jetway/internal/zones"
)

const (
	ordersAtOnce     = 4
	awaitingDNSMax   = 12 // so many more can wait for a DNS provider
	newOrdersPerHour = 80 // renewals do not count; Let's Encrypt allows 100
	// perDomainDefault leaves room for configured hosts in the 50 new certificates a week that Let's Encrypt allows.
	perDomainDefault = 45
	// isolationWait is how long a load balancer that has never reached any of its peers orders
	// nothing new. A peer could have the certificates.
	isolationWait  = 10 * time.Minute
	adviceEvery    = 6 * time.Hour // how often to ask the authority when to renew, unless it says how often
	advicePauseMin = time.Minute
	advicePauseMax = 24 * time.Hour
	adviceRetry    = 30 * time.Minute // after an error of the network or of the server
	lookEvery      = time.Minute      // at the latest, whether this load balancer still orders
	checkEvery     = time.Second
)

// Run orders and renews certificates until ctx ends. An unfinished order continues in
// the next process, or on a peer.
func (m *Manager) Run(ctx context.Context) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	var ready []task // due, but there is no room yet; the most important first
	var seen *settings
	for tidied := time.Now(); ctx.Err() == nil; {
		s, mayWork := m.settings.Load(), false
		if s != nil && s != seen {
			for _, host := range append(m.store.find(func(*record) bool { return true }), s.Hosts...) {
				m.agenda.Add(host, time.Time{})
			}
		}
		if seen = s; s != nil {
			m.save() // whyWaiting has its error
			ready, mayWork = m.startWork(ctx, s, ready, &workers)
		}
		if time.Since(tidied) > retryPauseMax {
			tidied = time.Now()
			m.store.forgetOld()
		}
		if mayWork {
			m.agenda.Wait(ctx, lookEvery)
		} else {
			loop.Pause(ctx, checkEvery/4)
		}
	}
	return nil
}

// startWork starts the tasks that are due, as many as may run at once, and returns the others.
func (m *Manager) startWork(ctx context.Context, s *settings, ready []task, workers *sync.WaitGroup) (left []task, mayWork bool) {
	now := time.Now()
	why, canContinue := m.whyWaiting(now)
	m.waiting.Store(why)
	if why != "" && !canContinue {
		return ready, false
	}
	if err := m.ensureAccount(now); err != nil {
		m.waiting.Store(err.Error())
		return ready, false
	}
	ready = m.due(s, now, ready)
	if failure := s.authority.lastFailure.get(); failure != "" {
		for _, t := range ready {
			m.explainDelay(t.host, failure)
		}
	}
	for full := map[string]bool{}; len(ready) > 0 && m.runningCount() < ordersAtOnce+min(int(m.awaitingDNS.Load()), awaitingDNSMax); ready = ready[1:] {
		delete(m.queued, ready[0].host)
		t, isDue := m.look(s, ready[0].host, now) // it can have waited for long
		switch limited, until := m.whyLimited(s, t, now, full); {
		case !isDue:
		case why != "" && !t.continues:
			m.agenda.Add(t.host, now.Add(checkEvery))
		case limited != "":
			m.explainDelay(t.host, limited)
			m.lookAgain(t.host, until, now)
		default:
			m.begin(t, now)
			workers.Go(func() { m.work(ctx, s, t) })
		}
	}
	return ready, why == ""
}

func (m *Manager) work(ctx context.Context, s *settings, t task) {
	defer func() {
		if r := recover(); r != nil {
			m.log.Error().Str("host", t.host).Str("panic", fmt.Sprint(r)).Bytes("stack", debug.Stack()).Msg("internal error (panic) while ordering a certificate; Jetway continues; report this bug")
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.running, t.host)
		m.agenda.Add(t.host, time.Now().Add(checkEvery)) // not at once, because it can have changed nothing
		m.agenda.Wake()
	}()
	switch t.kind {
	case findOwner:
		m.findOwner(t.host)
	case askAdvice:
		m.LearnID(t.host)
		m.updateAdvice(ctx, s, t.host)
	default:
		m.attempt(ctx, s, t.host)
	}
}

// otherOrders is the reason for all load balancers but one.
const otherOrders = "another load balancer orders the certificates"

// whyWaiting returns why this load balancer orders nothing new now. canContinue says
// that it may continue orders that have begun.
func (m *Manager) whyWaiting(now time.Time) (why string, canContinue bool) {
	since, leads := m.peers.IsolatedSince(), m.peers.Leader()
	isIsolated := !since.IsZero() && now.Sub(since) < isolationWait
	switch notSaved := m.notSaved.get(); {
	case !leads && !isIsolated:
		return otherOrders, false
	case !m.hasFolder:
		return "there is no folder for state, so each restart would order them again; set loadbalancer.state_dir", false
	case notSaved != "":
		return "certificates cannot be saved: " + notSaved, false
	case m.all.Waiting():
		return "this load balancer is still copying the certificates of the others", false
	case isIsolated:
		return fmt.Sprintf("no other load balancer is connected, and one of them could have the certificates; waiting until %s", since.Add(isolationWait).Format(time.TimeOnly)), leads && m.store.currentAccount() != nil
	}
	return "", true
}

// ensureAccount creates the account key, unless there is one.
func (m *Manager) ensureAccount(now time.Time) error {
	if m.store.currentAccount() != nil {
		return nil
	}
	a := &account{Created: now.UTC()}
	var err error
	if a.Key, err = newKey(false); err == nil {
		err = a.load()
	}
	if err != nil {
		return fmt.Errorf("cannot create the account key: %w", err)
	}
	m.store.addAccount(a)
	return m.save()
}

// task is work for the authority.
type task struct {
	kind      taskKind
	host      string
	tenant    string // empty: it is a configured host
	continues bool   // the order has begun
	failures  int
}

type taskKind int // the most important one first

const (
	renew taskKind = iota
	orderFirst
	orderOnDemand
	replace // it is from another authority
	askAdvice
	review // whether its tenant still has a host whose orders have stopped
	findOwner
)

// due adds the tasks that have become due to a sorted list.
func (m *Manager) due(s *settings, now time.Time, list []task) []task {
	before := len(list)
	for host, ok := m.agenda.Take(now); ok; host, ok = m.agenda.Take(now) {
		if t, isDue := m.look(s, host, now); isDue && m.queued[host] != t {
			list, m.queued[host] = append(list, t), t
		}
	}
	if len(list) > before {
		slices.SortFunc(list, func(a, b task) int {
			return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.failures, b.failures), cmp.Compare(a.host, b.host))
		})
	}
	return list
}

// look returns what to do for a host now. If that is nothing, it plans the next look, or forgets the host.
func (m *Manager) look(s *settings, host string, now time.Time) (t task, isDue bool) {
	m.mu.Lock()
	isRunning, advice := m.running[host], m.nextAdvice[host]
	m.mu.Unlock()
	r := m.store.get(host)
	i, at := r.Issued, now
	t = task{host: host, tenant: r.Tenant, continues: r.Order != nil, failures: r.Failures}
	switch {
	case isRunning:
		return t, false
	case !s.hosts[host] && m.isUnused(s, &r, now):
		if m.planAdviceAt(host, time.Time{}); m.store.has(host) {
			m.store.remove(host)
		}
		return t, false
	case !s.hosts[host] && m.lacksOwner(&r):
		t.kind = findOwner
	case !s.hosts[host] && !r.OnDemand: // it can come back until its certificate expires
		at = i.notAfter.Add(checkEvery)
	case r.mustPause(now, s.Directory):
		at = r.RetryAt
	case r.Refusals.IsStopped && !s.hosts[host]:
		t.kind = review
	case i == nil && r.OnDemand:
		t.kind = orderOnDemand
	case i == nil, i.Revoked:
		t.kind = orderFirst
	case !now.Before(i.renewAt()):
		t.kind = renew
	case i.Directory != s.Directory:
		t.kind = replace
	default:
		if advice.IsZero() { // not for all hosts at once after a start
			advice = now.Add(1 + rand.N(max(min(adviceEvery, i.life()/10), checkEvery)))
			m.planAdviceAt(host, advice)
		}
		if t.kind, at = askAdvice, i.renewAt(); advice.Before(at) {
			at = advice
		}
	}
	if at.After(now) {
		m.lookAgain(host, at, now)
	}
	return t, !at.After(now)
}

// lookAgain plans a look after now. The agenda knows only the time of day, by which at can have passed if the clock was set since.
func (m *Manager) lookAgain(host string, at, now time.Time) { m.agenda.Add(host, now.Add(at.Sub(now))) }

// isUnused reports whether to forget a host that is not configured: its certificate has expired and is not renewed, nobody has asked
// for one, or there is a wildcard now.
func (m *Manager) isUnused(s *settings, r *record, now time.Time) bool {
	if r.Issued != nil && now.Before(r.Issued.renewAt()) {
		return false
	}
	wildcard := wildcardOf(r.Host)
	hasWildcard := r.Order == nil && wildcard != r.Host && m.store.get(wildcard).Issued != nil
	if r.Issued == nil {
		return !r.OnDemand || hasWildcard
	}
	// The clock alone must not end the certificates of all tenants, because it can be ahead. A wildcard is soon ordered again.
	mayRunOut := !r.OnDemand || r.IsRemoved || r.Refusals.IsStopped || wildcard == r.Host
	return mayRunOut && now.After(r.Issued.notAfter) || hasWildcard && s.hosts[wildcard]
}

// explainDelay says why the first certificate of a host comes later, so that the clients of
// all load balancers do not wait for it. Without a reason, it does nothing.
func (m *Manager) explainDelay(host, why string) {
	if r := m.store.get(host); why != "" && r.Issued == nil && r.LastError == "" {
		m.store.update(host, func(r *record) { r.LastError = why })
	}
}

// whyLimited returns why a task must wait for others, because there are too many new
// orders; empty: it need not. A tenant gets at most half of what the others leave, so that
// its hosts cannot use up all orders. openOrder counts them. full has the domains that are known to be at their limit.
func (m *Manager) whyLimited(s *settings, t task, now time.Time, full map[string]bool) (why string, until time.Time) {
	if t.continues || t.kind == renew || t.kind >= askAdvice {
		return "", until
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.newOrders = slices.DeleteFunc(m.newOrders, func(o newOrder) bool { return now.Sub(o.at) >= time.Hour })
	left, own := newOrdersPerHour-len(m.newOrders), 0
	for _, o := range m.newOrders {
		if o.tenant == t.tenant {
			own++
		}
	}
	if left <= 0 || t.tenant != "" && own >= left {
		return "too many new certificates in the last hour; this one follows later", m.newOrders[0].at.Add(time.Hour)
	}
	most, domain := s.PerDomain, registeredDomain(t.host)
	if most == 0 && (s.IsPerTenant(t.host) || zones.IsIn(authorityName(s.Directory), "api.letsencrypt.org") && !strings.Contains(s.Directory, "staging")) {
		most = perDomainDefault
	}
	if most == 0 || t.tenant == "" || t.kind == orderFirst || strings.HasPrefix(t.host, "*") {
		return "", until
	}
	if !full[domain] {
		n, _ := m.store.countNew(domain, m.running)
		if full[domain] = n >= most; !full[domain] {
			return "", until
		}
	}
	return fmt.Sprintf("%s has had %d new certificates in the last week, see acme.per_domain; this one follows later", domain, most), now.Add(networkPauseMax).Truncate(time.Minute)
}

func (m *Manager) runningCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.running)
}

// begin notes that a task runs.
func (m *Manager) begin(t task, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t.kind == askAdvice {
		m.nextAdvice[t.host] = now.Add(adviceEvery)
	}
	m.running[t.host] = true
}
