package balancer

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"jetway/balancer/fair"
)

// Upstream is the live state of a member: its load and its health. It stays the
// same when the Table is rebuilt, as long as the member keeps its domain, ID,
// address and ports. All methods are safe for concurrent use.
type Upstream struct {
	*loadState
	key             upstreamKey
	name            string // domain/ID
	hash            uint64 // hash of domain and ID, the same on all load balancers
	sessionMemberID uint64 // its number in sessions, see session.MemberID
	formerMemberID  uint64 // the number that its older sessions have, see formerMemberIDLocked; 0: none
	cookieRoute     string // its short ID in the application's cookies
	member          atomic.Pointer[Member]
	endpoints       atomic.Pointer[[]*Endpoint]     // Router.mu guards writes, which replace the slice
	onStateChange   func(StateChange)               // may be nil
	checkNow        func()                          // Options.CheckNow; may be nil
	outages         *outageWatch                    // the same for all members
	avoidingClients atomic.Pointer[avoidingClients] // clients that go to other members; nil: none so far

	// responded reports a response in the time before the last
	// Check.StartResponseWatch.
	responded atomic.Bool

	places        fair.Member  // shared by the tenants
	peersInFlight atomic.Int64 // requests of peers at this member, without streams
	reportedEnded uint64       // see Router.syncPlaces
	streams       atomic.Int64 // tunnels and long responses; they have no place

	tenantsInFlight [tenantCounters]atomic.Int32 // see CountTenant

	passedCheck atomic.Bool // a health check has passed at least once
	// Until when it counts as starting, in Unix nanoseconds; 0: it has been in service, or joined before startTime.
	startingUntil atomic.Int64

	failedAttempts atomic.Uint64 // failed attempts, for metrics
	// Number of ejections by this load balancer, for metrics.
	unreachableEjections, failingEjections atomic.Uint64

	ejectedUntil    atomic.Int64 // end of the ejection; all times here are in Unix nanoseconds
	firstCheckBy    atomic.Int64 // from then on it is used without a first good check
	stateChangedAt  atomic.Int64 // last change of its state; attempts that began earlier are ignored
	unreachableFrom atomic.Int64 // when it last became unreachable
	slowFrom        atomic.Int64 // since when checks can connect, but wait in vain for a response; 0: they do not
	drainFrom       atomic.Int64 // when it began to drain; 0: not draining
	slowStartFrom   atomic.Int64 // begin of slow start
	slowStartFor    atomic.Int64 // duration of slow start, in nanoseconds

	// End of the latest ejection and slow start that a peer reported; used by
	// Router.SyncWithPeers only.
	peerEjectedUntil, peerSlowStartUntil int64

	mu                    sync.Mutex // guards all below, and changes of flags
	subDomains            []string   // all sub-domains that it has served; the index is also that of the flags
	checks                []*Check   // by sub-domain; nil: no check
	ejection              ejectionState
	failureStreak         failureStreak
	brokenTenants         map[uint64]bool // see RecordBroken; the keys are those of RequestOrigin.Tenant
	brokenOnPeers         []uint64        // the same for requests of peers
	brokenAt              int64           // when it last broke one of their requests
	keptInServiceAt       int64           // when it last stayed in service although requests failed
	keptInServiceLoggedAt int64           // when this was last logged
}

// upstreamKey identifies an Upstream. If a part of it changes, the member gets
// a new Upstream with new counters and connections.
type upstreamKey struct {
	domain, id, host, dnsName string
	http, https               uint16
	portMappings              string
}

func keyOf(m *Member) upstreamKey {
	return upstreamKey{m.Domain, m.ID, m.Host, m.DNSName, m.HTTP, m.HTTPS, fmt.Sprint(m.Ports)}
}

// Endpoint is one port of an Upstream, with its protocol. It has everything
// that a successful request needs from the member, in one cache line.
type Endpoint struct {
	*loadState
	Upstream *Upstream
	ConnPool io.Closer // connection pool, from Options.NewConnPool; closed when it is no longer in use
	Address  string    // host:port, or what stands for it in the Host header for a Socket
	endpointKind
	// UsesOtherAddress says that the last connection was to OtherAddress.
	UsesOtherAddress atomic.Bool
	Socket           string // path of the Unix socket; empty: it uses TCP
	// With 184 or 192 bytes, the allocator aligns it to cache lines.
}

// endpointKind tells the endpoints of a member apart.
type endpointKind struct {
	port        uint16
	TLS         bool
	HTTP2       bool // the member speaks HTTP/2
	NoKeepAlive bool // each connection has one request
	MemberTLS   MemberTLS
}

// OtherAddress returns host:port with Member.OtherHost; empty: there is none.
func (e *Endpoint) OtherAddress() string {
	if e.Upstream == nil || e.Upstream.Member().OtherHost == "" {
		return ""
	}
	return net.JoinHostPort(e.Upstream.Member().OtherHost, e.Port())
}

// Port returns the member's port as decimal text.
func (e *Endpoint) Port() string { return strconv.Itoa(int(e.port)) }

// Member returns the latest description of the member.
func (u *Upstream) Member() *Member { return u.member.Load() }

// InFlight returns the number of running requests.
func (u *Upstream) InFlight() int64 { return int64(u.inFlight()) }

// Requests returns the number of started requests. It never decreases.
func (u *Upstream) Requests() uint64 { return u.load.Load() >> startedShift }

// ended returns the number of requests that have ended.
func (u *Upstream) ended() uint64 {
	load := u.load.Load() // once, because a request can begin at any time
	return load>>startedShift - load&inFlightMask
}

// Weight returns the weight in use: the one set by an operator, or the
// announced one.
func (u *Upstream) Weight() int { return int(u.weight.Load()) }

// Draining reports whether the member is draining, because it announced this or
// an operator ordered it.
func (u *Upstream) Draining() bool { return u.flags.Load()&drainFlags != 0 }

// BeginRequest counts the start of a request. The caller must call EndRequest when it ends.
func (e *Endpoint) BeginRequest() { e.load.Add(1<<startedShift | 1) }

// EndRequest counts the end of a request.
func (e *Endpoint) EndRequest() {
	if e.load.Add(^uint64(0))&inFlightMask == inFlightMask {
		panic("BUG: in-flight count below zero")
	}
}

// setWeight sets the weight in use.
func (u *Upstream) setWeight(w int) { u.weight.Store(int32(min(max(w, 1), MaxWeight))) }

// subDomainIndex returns the index of a sub-domain in the flags. Sub-domains
// beyond subDomainsMax share the last one.
func (u *Upstream) subDomainIndex(sub string) int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.subDomainIndexLocked(sub)
}

func (u *Upstream) subDomainIndexLocked(sub string) int {
	i := slices.Index(u.subDomains, sub)
	if i < 0 && len(u.subDomains) < subDomainsMax {
		u.subDomains = append(u.subDomains, sub)
		u.checks = append(u.checks, nil)
		i = len(u.subDomains) - 1
	}
	if i < 0 {
		return subDomainsMax - 1
	}
	return i
}

// endpointLocked returns the endpoint for a port, and creates it on first use.
// The caller holds the Router's mutex.
func (u *Upstream) endpointLocked(kind endpointKind, open func(*Endpoint) io.Closer) *Endpoint {
	if !kind.TLS {
		kind.MemberTLS = MemberTLS{}
	}
	old, m := u.Endpoints(), u.Member()
	for _, e := range old {
		if e.endpointKind == kind {
			return e
		}
	}
	e := &Endpoint{loadState: u.loadState, Upstream: u, Address: m.Address(kind.port), endpointKind: kind}
	switch {
	case m.Socket() == "":
	case kind.port == socketPort:
		e.Address, e.Socket = m.CertificateName(), m.Socket()
	default: // health.port
		e.Address = net.JoinHostPort("127.0.0.1", e.Port())
	}
	if open != nil {
		e.ConnPool = open(e)
	}
	grown := append(slices.Clip(old), e)
	u.endpoints.Store(&grown)
	return e
}

// keepEndpointsLocked closes and forgets all other endpoints than these. Requests that have one of them can still
// use it. The caller holds the Router's mutex.
func (u *Upstream) keepEndpointsLocked(used map[*Endpoint]bool) {
	all, isUnused := u.Endpoints(), func(e *Endpoint) bool { return !used[e] }
	if !slices.ContainsFunc(all, isUnused) {
		return
	}
	kept := slices.DeleteFunc(slices.Clone(all), isUnused)
	u.endpoints.Store(&kept)
	for _, e := range all {
		if isUnused(e) && e.ConnPool != nil {
			e.ConnPool.Close() // an error does not matter: nobody needs the connections
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, c := range u.checks {
		if c != nil && isUnused(c.failingEndpoint) {
			c.failingEndpoint = nil
		}
	}
}

// Endpoints returns the endpoints in use. The caller must not change the slice.
func (u *Upstream) Endpoints() []*Endpoint {
	if list := u.endpoints.Load(); list != nil {
		return *list
	}
	return nil
}

// closeLocked closes the idle connections of a member that has left, and sends its waiting requests elsewhere.
func (u *Upstream) closeLocked(now int64) {
	u.places.EndQueue(now)
	for _, e := range u.Endpoints() {
		if e.ConnPool != nil {
			e.ConnPool.Close() // an error does not matter: the member has left
		}
	}
}
