package certificate

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sync"
	"time"
)

const (
	ordersAtOnce     = 4
	newOrdersPerHour = 80 // renewals do not count; Let's Encrypt allows 100
	// isolationWait is how long a load balancer that has never reached any of its peers orders
	// nothing new. A peer could have the certificates.
	isolationWait  = 10 * time.Minute
	adviceEvery    = 6 * time.Hour // how often to ask the authority when to renew, unless it says how often
	advicePauseMin = time.Minute
	advicePauseMax = 24 * time.Hour
	adviceRetry    = 30 * time.Minute // after an error of the network or of the server
	checkEvery     = time.Second
)

// Run orders and renews certificates until ctx ends. An unfinished order continues in
// the next process, or on a peer.
func (m *Manager) Run(ctx context.Context) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		if s := m.settings.Load(); s != nil {
			m.save() // whyWaiting has its error
			m.startWork(ctx, s, &workers)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-m.wake:
		}
	}
}

// startWork starts the orders that are due, as many as may run at once.
func (m *Manager) startWork(ctx context.Context, s *settings, workers *sync.WaitGroup) {
	now := time.Now()
	why, canContinue := m.whyWaiting(now)
	m.waiting.Store(why)
	if why != "" && !canContinue {
		return
	}
	if err := m.ensureAccount(now); err != nil {
		m.waiting.Store(err.Error())
		return
	}
	m.store.removeUnused(now, s.hosts)
	for _, t := range m.due(s, now, why != "") {
		limited := m.whyLimited(t, now)
		m.explainDelay(t.host, cmp.Or(limited, s.authority.lastFailure.get()))
		if limited != "" || !m.begin(t, now) {
			continue
		}
		workers.Go(func() {
			defer func() {
				if r := recover(); r != nil {
					m.log.Error().Str("host", t.host).Str("panic", fmt.Sprint(r)).Bytes("stack", debug.Stack()).Msg("internal error (panic) while ordering a certificate; Jetway continues; report this bug")
				}
				m.mu.Lock()
				defer m.mu.Unlock()
				delete(m.running, t.host)
			}()
			if t.kind == askAdvice {
				m.updateAdvice(ctx, s, t.host)
			} else {
				m.attempt(ctx, s, t.host)
			}
		})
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
)

// due returns what to do now, the most important first. With onlyContinue, these are
// only orders that have begun.
func (m *Manager) due(s *settings, now time.Time, onlyContinue bool) (list []task) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, host := range m.allHosts(s) {
		if m.running[host] {
			continue
		}
		r := m.store.get(host)
		t := task{host: host, tenant: r.Tenant, continues: r.Order != nil, failures: r.Failures}
		switch i := r.Issued; {
		case r.mustPause(now, s.Directory), onlyContinue && r.Order == nil:
			continue
		case i == nil && r.OnDemand:
			t.kind = orderOnDemand
		case i == nil, i.Revoked:
			t.kind = orderFirst
		case !now.Before(i.renewAt()):
			t.kind = renew
		case i.Directory != s.Directory:
			t.kind = replace
		case m.nextAdvice[host].IsZero(): // not for all hosts at once after a start
			m.nextAdvice[host] = now.Add(rand.N(max(min(adviceEvery, i.life()/10), checkEvery)))
			continue
		case now.Before(m.nextAdvice[host]):
			continue
		default:
			t.kind = askAdvice
		}
		list = append(list, t)
	}
	slices.SortFunc(list, func(a, b task) int {
		return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.failures, b.failures), cmp.Compare(a.host, b.host))
	})
	return list
}

// allHosts returns the configured hosts, and those of tenants for which clients have asked.
func (m *Manager) allHosts(s *settings) []string {
	return append(slices.DeleteFunc(m.store.onDemand(), func(host string) bool { return s.hosts[host] }), s.Hosts...)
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
// its hosts cannot use up all orders. openOrder counts them.
func (m *Manager) whyLimited(t task, now time.Time) string {
	if t.continues || t.kind == renew || t.kind == askAdvice {
		return ""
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
		return "too many new certificates in the last hour; this one follows later"
	}
	return ""
}

// begin notes that a task runs. It returns false if too many others do.
func (m *Manager) begin(t task, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.running) >= ordersAtOnce {
		return false
	}
	if t.kind == askAdvice {
		m.nextAdvice[t.host] = now.Add(adviceEvery)
	}
	m.running[t.host] = true
	return true
}
