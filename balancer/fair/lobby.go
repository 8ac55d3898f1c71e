package fair

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Lobby is where requests wait while a cluster has no member. The first members must not get all of them at
// once, so it lets only some in at a time, in a fair order. Its zero value is ready, and safe for concurrent use.
type Lobby struct {
	waitingNow atomic.Int64

	mu sync.Mutex // guards all below
	shares
	clock  clock
	places int
	bytes  int64 // size of the queued requests
}

// Pass is a request that has come through a Lobby. Its zero value is ready.
type Pass struct {
	lobby *Lobby // nil: it does not count
	flow  *flow
}

// Limits limits a Lobby. 0 means no limit, except for Requests.
type Limits struct {
	Requests       int
	TenantRequests int
	Bytes          int64
}

// Waiting returns the number of queued requests. While there are none and the cluster has members,
// requests need not come through the lobby.
func (l *Lobby) Waiting() int64 { return l.waitingNow.Load() }

// Fits reports whether Wait would queue a request.
func (l *Lobby) Fits(w *Waiter, limits Limits) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fits(w, limits)
}

func (l *Lobby) fits(w *Waiter, limits Limits) bool {
	own := 0
	if f := l.byTenant[w.Claim.Tenant]; f != nil {
		own = f.queued
	}
	switch free := limits.Requests - int(l.Waiting()); {
	case free <= 0 || limits.Bytes > 0 && l.bytes+w.Bytes > limits.Bytes:
		return false
	case l.places == 0:
		return limits.TenantRequests <= 0 || own < limits.TenantRequests
	default:
		return own < free // a tenant may use half of what the others leave, so some is always left
	}
}

// Wait queues a request. It returns false if the lobby is full. After the result Started, the caller must
// call End.
func (l *Lobby) Wait(p *Pass, w *Waiter, limits Limits, nanos int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.fits(w, limits) {
		return false
	}
	w.pass, l.bytes = p, l.bytes+w.Bytes
	l.add(w, l.flowOf(w.Claim), l.clock.read(nanos))
	l.waitingNow.Add(1)
	l.startWaiting()
	return true
}

// Cancel removes a request from the queue. It returns false if the request is not there any more.
func (l *Lobby) Cancel(w *Waiter) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.flow == nil {
		return false
	}
	l.forgetIfIdle(l.take(w))
	return true
}

func (l *Lobby) take(w *Waiter) *flow {
	l.waitingNow.Add(-1)
	l.bytes -= w.Bytes
	return l.remove(w)
}

func (l *Lobby) start(w *Waiter) {
	f := l.take(w)
	l.held++
	f.held++
	*w.pass = Pass{l, f}
	w.Done(Started)
}

func (l *Lobby) startWaiting() {
	for len(l.waiting) > 0 && l.held < l.places {
		l.start(l.neediest(nil).lanes.nextTurn(true))
	}
}

// SetPlaces sets how many requests may be in flight. 0: there is no member, so all wait.
func (l *Lobby) SetPlaces(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.places = n
	l.startWaiting()
}

// Tick ends the wait of requests that have waited so long. They start if there is a member.
func (l *Lobby) Tick(wait time.Duration, nanos int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock.read(nanos)
	for _, f := range slices.Clone(l.waiting) {
		for _, w := range f.lanes.waitingSince(now-wait.Seconds(), now-wait.Seconds()) {
			if l.places > 0 {
				l.start(w)
			} else {
				l.forgetIfIdle(l.take(w))
				w.Done(Refused)
			}
		}
	}
}

// End ends the count of a request, if it counts.
func (p *Pass) End() {
	l := p.lobby
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held--
	p.flow.held--
	l.forgetIfIdle(p.flow)
	*p = Pass{}
	l.startWaiting()
}

// Loads calls report for each tenant that has requests in the lobby or has come through it. report must not use
// this package.
func (l *Lobby) Loads(report func(Load)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loads(false, report)
}
