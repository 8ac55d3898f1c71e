package admin

import (
	"context"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"jetway/app/order"
	"jetway/internal/connlimit"
	"jetway/internal/loop"
)

// The admin API is for operators and their tools. Requests over these rates get
// status 429, so that the API cannot slow down the requests of clients.
const (
	readsPerSecond          = 200
	changesPerSecond        = 20
	tenantReadsPerSecond    = 1000 // of the routes for sign-up code, which do not count for the rates above
	tenantChangesPerSecond  = 500
	oneTenantReadsPerSecond = 10 // with the tokens for one tenant; those of all tenants together have readsPerSecond
	oneTenantSlotsMax       = 2
	authFailuresPerSecond   = 5 // requests with a wrong or missing token, from all clients together
	burstSeconds            = 4
	requestSlotsMax         = 8 // requests of one kind of work that are served at the same time
	placePatience           = 5 * time.Second
	slowPlacePatience       = 30 * time.Second // it waits behind other slow ones
	// The rate of new connections, from all clients together. Each one costs up to
	// 0.1 ms of CPU time, and up to 2 ms with TLS. At a higher rate they wait, see
	// limitedListener.
	connectionsPerSecond = 300
	handshakesPerSecond  = 100
	acceptsPerSecond     = 5000 // also of connections that are closed at once
	acceptRetryPause     = 5 * time.Millisecond
	turnWaitMax          = 400 * time.Millisecond

	// All requests of others than operators, also health checks and refused ones. Those over this
	// rate wait, because a quick refusal only makes the next one come sooner. It is above
	// connectionsPerSecond, so that their turn comes before a new connection replaces theirs.
	strangerRequestsPerSecond = 400
	// The share of one CPU core for the responses to them. With many members, one can take long.
	publicCPUShare = 0.05
)

// quota limits the requests of one kind of client.
type quota struct {
	reads, changes *rateLimiter
	places         map[order.Work]chan struct{} // for the requests that are served at the same time
	eventStreams   *atomic.Int64                // open event streams
	within         *quota                       // counts its requests too; nil: none
}

// newQuota gives reads, slow reads and changes their own places. So no bill or export keeps a sign-up waiting.
func newQuota(reads, changes float64) quota {
	places := func() chan struct{} { return make(chan struct{}, requestSlotsMax) }
	ofChanges := places()
	return quota{reads: newRateLimiter(reads), changes: newRateLimiter(changes), eventStreams: new(atomic.Int64),
		places: map[order.Work]chan struct{}{
			order.Read: places(), order.SlowRead: places(), order.StoredOrder: ofChanges, order.LocalChange: ofChanges}}
}

// newReaderQuota returns one for the tokens of single tenants, which cannot change anything.
func newReaderQuota(reads float64, slots int) quota {
	quick := make(chan struct{}, slots)
	return quota{reads: newRateLimiter(reads), places: map[order.Work]chan struct{}{
		order.Read: quick, order.LocalChange: quick, order.SlowRead: make(chan struct{}, slots)}}
}

// quotaOf returns the quota for a request.
func (s *Server) quotaOf(r *http.Request) *quota {
	who, isOfSignUp := operatorOf(r), s.opOf(r).IsFor(order.SignUpCode)
	switch {
	case who.scope == "":
		return &s.publicQuota
	case who.scope == order.ScopeOneTenant:
		return &s.tenantReaders.of(&who).quota
	case who.scope == order.ScopeTenants:
		return &s.signUpQuotas[0]
	case who.onSocket && !isOfSignUp:
		return &s.socketQuota
	case !isOfSignUp:
		return &s.operatorQuota
	case who.onSocket:
		return &s.signUpQuotas[2]
	}
	return &s.signUpQuotas[1]
}

func (q *quota) allowsRead(now time.Time) bool {
	return q == nil || q.reads.allow(now) && q.within.allowsRead(now)
}

// takePlace waits for one of the places for a kind of work. The caller can call leave more than once.
func (q *quota) takePlace(ctx context.Context, work order.Work) (leave func(), ok bool) {
	if q == nil {
		return func() {}, true
	}
	places, patience := q.places[work], placePatience
	if work == order.SlowRead {
		patience = slowPlacePatience
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case places <- struct{}{}:
	case <-ctx.Done():
		select {
		case places <- struct{}{}: // the client may have closed only its half
		default:
			return nil, false
		}
	}
	leaveOuter, ok := q.within.takePlace(ctx, work)
	if !ok {
		<-places
		return nil, false
	}
	return sync.OnceFunc(func() {
		leaveOuter()
		<-places
	}), true
}

type placeKey struct{}

// leavePlace frees the place of a request before its end.
func leavePlace(r *http.Request) {
	if leave, has := r.Context().Value(placeKey{}).(func()); has {
		leave()
	}
}

// paceStranger delays a request on the TCP port that is not an accepted one of an operator.
func (s *Server) paceStranger(r *http.Request) {
	if _, ok := r.Context().Value(connKey{}).(*connlimit.Conn); ok {
		s.strangerRequests.take(1)
		s.strangerRequests.awaitRepaid(r.Context())
	}
}

// servePublic serves a request of a user who is no operator, within publicCPUShare. It pays in advance
// what expensive ones have cost lately. Otherwise all that wait would begin together, and take all cores.
func (s *Server) servePublic(next http.Handler, w http.ResponseWriter, r *http.Request) {
	advance := time.Duration(s.publicCost.Load())
	s.publicCPU.take(advance.Seconds())
	s.publicCPU.awaitRepaid(r.Context())
	cost := serveMeasured(next, w, r)
	s.publicCPU.take((cost - advance).Seconds())
	s.publicCost.Store(int64(max(cost, advance-advance/8)))
}

// serveMeasured returns the CPU time of a response.
func serveMeasured(next http.Handler, w http.ResponseWriter, r *http.Request) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before := threadCPUTime()
	next.ServeHTTP(w, r)
	return threadCPUTime() - before
}

func threadCPUTime() time.Duration {
	var t unix.Timespec
	unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // after an error, requests cost nothing
	return time.Duration(t.Nano())
}

// rateLimiter is a token bucket. It is safe for concurrent use.
type rateLimiter struct {
	perSecond float64

	mu         sync.Mutex // guards all below
	tokens     float64
	refilledAt time.Time
}

func newRateLimiter(perSecond float64) *rateLimiter {
	return &rateLimiter{perSecond: perSecond, tokens: perSecond * burstSeconds}
}

// allow reports whether one more event is allowed at now.
func (r *rateLimiter) allow(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refillLocked(now)
	if r.tokens < 1 {
		return false
	}
	r.tokens--
	return true
}

// take takes n tokens, also if there are fewer.
func (r *rateLimiter) take(n float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refillLocked(time.Now())
	r.tokens -= n
}

// awaitRepaid waits until the tokens that are missing now have been refilled, or until ctx ends.
func (r *rateLimiter) awaitRepaid(ctx context.Context) {
	r.mu.Lock()
	r.refillLocked(time.Now())
	wait := time.Duration(-r.tokens / r.perSecond * float64(time.Second))
	r.mu.Unlock()
	if wait > 0 {
		loop.Pause(ctx, wait)
	}
}

func (r *rateLimiter) refillLocked(now time.Time) {
	if !r.refilledAt.IsZero() {
		r.tokens = min(r.tokens+now.Sub(r.refilledAt).Seconds()*r.perSecond, r.perSecond*burstSeconds)
	}
	r.refilledAt = now
}
