package balancer

import (
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"jetway/balancer/session"
)

// Affinity says how Jetway keeps the clients of a cluster on the same member.
type Affinity struct {
	// cookie: with a cookie of Jetway; route: with a suffix in the application's session cookie; learn: by remembering
	// that cookie; source: by the client's address or a header; see [sessions](sessions.md). With route, other services of the host get
	// the suffix unless they have this mode too, and tenants whose paths share a cookie share its version in a release. Mode learn misses the cookies of `forward_auth`, and of responses that outlast two upgrades; peers and the next process of an upgrade learn a cookie about 10 ms after the client.
	// With cookie and learn, each tenant's paths, and those without a tenant, have a session of their own, so use route if they share the application's.
	// With cookie, a slow response can bring back the member of an earlier or parallel request; route avoids that. With learn, a deleted cookie ends all of the request's with that name, and one above 256 bytes, such as that of Rails, is ignored without a warning. Socket.IO's client for Node keeps cookies only with `withCredentials`
	Mode AffinityMode `key:"mode" words:"cookie,route,learn,source,none" default:"cookie"`
	// how long a session lasts without requests; modes cookie and learn
	Timeout time.Duration `key:"timeout" min:"1s" missing:"the session_timeout"`
	// how long a draining member keeps its sessions, from when each load balancer hears of the drain; then they move to another member; 0s: until they end or the member
	// leaves. It begins anew if the member returns to the list. At its end, Jetway
	// [closes](orders.md#running-requests) the WebSockets and streams of the member, which `eject` does not.
	// Requests that wait for the member are not in IN FLIGHT, and stay with their domain after a reload.
	// One of these with a body over 64 KiB still runs if its client has left
	DrainTimeout time.Duration `key:"drain"`
	// keys for cookies, one per line, see `jetway keygen cookie`: the current key, then at most one previous key; use
	// the same file on all load balancers; empty: one derived from the key of the peers or sites, or else saved in state_dir. Sessions end when you first set it, or if the saved key is damaged, which only the log says. `jetway peers` tells the newer configuration by the time of its own file, not of this one
	KeyFile string `key:"key_file" is:"file" check:"cookie keys"`
	// the application's session cookies; modes learn and route
	Cookies []string `key:"cookies" is:"cookie name" default:"JSESSIONID, PHPSESSID"`
	// do not send unknown session cookies to members; mode learn. It does not keep tenants apart: `;jsessionid=` stays, and so does an unknown cookie beside a known one.
	// Without it, an unknown session goes by a hash and is not learned, so it moves when members change
	StripUnknownSessions bool `key:"strip_unknown"`
	// what identifies a client in mode source; a header must be in its first request too, which `Mcp-Session-Id` is not; for `X-Request-ID`, and headers that only `trusted_proxies` may send, the address counts
	SourceHeader string `key:"source" is:"address or header:NAME" default:"address"` // the name of the header; empty: the address
	// the cookie of mode cookie
	Cookie StickyCookie `key:"cookie"`
	// Keyring encrypts cookies and identifies sessions. It is nil if the mode does
	// not need it.
	Keyring *session.ClusterKeyring
}

// StickyCookie describes the cookie that AffinityCookie sets.
type StickyCookie struct {
	// beginning of its name; a hyphen and four characters for cluster and tenant follow
	Name string `key:"name" is:"word" default:"JETWAY"`
	// path for which browsers send it.
	// Outside it, only a response that sets a cookie begins a session
	Path string `key:"path" is:"path" default:"/"`
	// such as example.com: browsers also send it to all hosts below this name; other hosts get a cookie without it; empty:
	// only to the host that has set it
	Domain string `key:"domain" is:"cookie domain"`
	// whether browsers send it with requests from other websites; none works only with HTTPS.
	// A form of another website can begin a new session: over plain HTTP, or if its response sets any cookie
	SameSite string `key:"same_site" words:"Lax,Strict,None" default:"lax"`
	// how long browsers keep it; Jetway renews it in time; 0s: until the browser closes
	MaxAge time.Duration `key:"max_age" min:"1s" or:"0s"`
}

// BreaksHostPrefix reports whether the name promises browsers a cookie for exactly one host, and the attributes do not.
func (c *StickyCookie) BreaksHostPrefix() bool {
	return strings.EqualFold(c.Name, "__Host") && (c.Domain != "" || c.Path != "/")
}

// IsForHost reports whether there is a Domain that browsers accept from this host in lower case.
func (c *StickyCookie) IsForHost(host []byte) bool {
	n := len(host) - len(c.Domain)
	return c.Domain != "" && n >= 0 && string(host[n:]) == c.Domain && (n == 0 || host[n-1] == '.')
}

// AffinityMode is the way to keep a client on its member.
type AffinityMode string

const (
	AffinityNone   AffinityMode = "none"
	AffinityCookie AffinityMode = "cookie" // Jetway sets its own cookie; needs no memory
	AffinityRoute  AffinityMode = "route"  // Jetway adds a suffix to the application's cookie; needs no memory
	AffinityLearn  AffinityMode = "learn"  // Jetway remembers the application's cookie
	AffinitySource AffinityMode = "source" // by the client's address or a request header
)

// Enabled reports whether clients stay on the same member.
func (a *Affinity) Enabled() bool { return a.Mode != AffinityNone && a.Mode != "" }

// keepsSessions reports whether the member with index i still serves its
// sessions. A draining member does, until Affinity.DrainTimeout has passed. So
// does a member that is not checked yet, because a restart of Jetway must not
// move sessions.
func (v *ListenerView) keepsSessions(i int, now int64) bool {
	flags := v.slots[i].currentFlags(now)
	if flags == 0 {
		return true
	}
	g := v.gradeOf(flags&^(drainFlags|notCheckedFlags), now)
	if v.drainExpired(i, now) {
		return false
	}
	if g == gradeUnreachable && v.isOnlySlow(i, flags, now) {
		return true
	}
	from := v.slots[i].endpoint.Upstream.unreachableFrom.Load()
	return g <= gradeSuspect || g == gradeUnreachable && (now-from < int64(unreachablePatience) || v.outages.explains(from, now, v.config.Health.Interval))
}

// isOnlySlow reports whether the member with index i is down only because it accepts connections but does not respond,
// and a request could still be waiting for it. A single long request can keep its only worker busy.
func (v *ListenerView) isOnlySlow(i int, flags uint64, now int64) bool {
	from := v.slots[i].endpoint.Upstream.slowFrom.Load()
	return from != 0 && flags&flagEjectedUnreachable == 0 &&
		(v.responseHeader == 0 || now-from < int64(v.responseHeader))
}

// isUnreachable reports whether connections or health checks get no response.
func (u *Upstream) isUnreachable() bool {
	return u.flags.Load()&(flagEjectedUnreachable|checkNoResponseFlags) != 0
}

// drainExpired reports whether the member with index i is draining and
// Affinity.DrainTimeout has passed. A backup member that is not needed any more
// keeps its sessions in the same way.
func (v *ListenerView) drainExpired(i int, now int64) bool {
	from := v.slots[i].endpoint.Upstream.drainFrom.Load()
	if from == 0 && v.slots[i].loadState.flags.Load()&flagBackup != 0 && v.backupShare(now) == 0 {
		from = v.backups.idleSince.Load()
	}
	return from != 0 && v.config.Affinity.DrainTimeout > 0 && now-from >= int64(v.config.Affinity.DrainTimeout)
}

// DrainExpired reports whether the member is draining and the time for its
// sessions (Affinity.DrainTimeout) has passed. It returns false if there is no
// such member.
func (v *ListenerView) DrainExpired(member uint64, now int64) bool {
	i, ok := v.sessionIndex.members[member]
	return ok && v.drainExpired(int(i), now)
}

// CookieRouteDrainExpired is like DrainExpired, for the member with this route.
func (v *ListenerView) CookieRouteDrainExpired(route []byte, now int64) bool {
	i, ok := v.sessionIndex.cookieRoutes[string(route)]
	return ok && v.drainExpired(int(i), now)
}

// sessionIndex finds the member of a session. The values are indexes in
// ListenerView.slots.
type sessionIndex struct {
	members      map[uint64]int32 // key: session.MemberID
	cookieRoutes map[string]int32 // key: member ID and route

	formerKeyrings []*session.ClusterKeyring
	hashIDs        []uint64 // see hashID; nil: the usual ones
}

// addAlias gives the member with index i a second number, unless another one has that.
func (x *sessionIndex) addAlias(member uint64, i int) {
	if _, taken := x.members[member]; taken {
		return
	}
	if x.members[member] = int32(i); x.cookieRoutes != nil {
		x.cookieRoutes[cookieRouteOf(member)] = int32(i)
	}
}

// indexSessions creates the index when the view is complete.
func (v *ListenerView) indexSessions(a *Affinity) {
	if !a.Enabled() || a.Mode == AffinitySource {
		return
	}
	v.sessionIndex.members = make(map[uint64]int32, len(v.slots))
	if a.Mode == AffinityRoute {
		v.sessionIndex.cookieRoutes = make(map[string]int32, 2*len(v.slots))
	}
	for i := range v.slots {
		u := v.slots[i].endpoint.Upstream
		if old, twice := v.sessionIndex.members[u.sessionMemberID]; twice && !v.slots[old].endpoint.Upstream.Member().Suspect {
			continue // the same member twice: it has a new address, and gossip has not yet removed the old one
		}
		v.sessionIndex.members[u.sessionMemberID] = int32(i)
		if a.Mode == AffinityRoute {
			v.sessionIndex.cookieRoutes[u.cookieRoute] = int32(i)
			if other, taken := v.sessionIndex.cookieRoutes[u.key.id]; !taken || v.slots[other].endpoint.Upstream.cookieRoute != u.key.id {
				v.sessionIndex.cookieRoutes[u.key.id] = int32(i)
			}
		}
		if u.formerMemberID != 0 {
			v.sessionIndex.addAlias(u.formerMemberID, i)
		}
	}
}

// formerMemberIDLocked returns the number in sessions that the machine of a new upstream has had until now; 0: none. Its ID
// changes when its host name gets a second address, or has only one left.
func (r *Router) formerMemberIDLocked(m *Member, key upstreamKey) uint64 {
	if old := r.formerUpstreamLocked(m, key); old != nil {
		return old.sessionMemberID
	}
	return 0
}

// SessionEndpoint returns the endpoint for the sessions of a member at now
// (Unix nanoseconds). It returns nil if the member is gone or not available.
func (v *ListenerView) SessionEndpoint(member uint64, now int64) *Endpoint {
	if i, ok := v.sessionIndex.members[member]; ok && v.keepsSessions(int(i), now) {
		return v.slots[i].endpoint
	}
	return nil
}

// CookieRouteEndpoint is like SessionEndpoint, for the member with this route.
// known reports whether the cluster has such a member.
func (v *ListenerView) CookieRouteEndpoint(route []byte, now int64) (e *Endpoint, known bool) {
	i, known := v.sessionIndex.cookieRoutes[string(route)]
	if !known || !v.keepsSessions(int(i), now) {
		return nil, known
	}
	return v.slots[i].endpoint, true
}

// HashEndpoint chooses an available member by hash, except those in tried. It
// returns nil if none is left.
//
// All load balancers choose the same member for the same hash. If a member
// joins or leaves, only its own clients move (rendezvous hashing: Thaler and
// Ravishankar 1998; weights as in Schindelhauer and Schomaker 2005).
//
// Unlike policy hash, it ignores the load. It also uses members that are not
// checked yet. Otherwise all clients would move after a restart of Jetway, and
// return one member at a time.
func (c *Candidates) HashEndpoint(hash uint64, now int64, tried []*Upstream) *Endpoint {
	v := c.View
	c.findShard(now)
	var best *Endpoint
	highest := math.Inf(-1)
	for i := range v.slots {
		s := &v.slots[i]
		u, flags := s.endpoint.Upstream, s.currentFlags(now)
		g := v.gradeOf(flags, now)
		if g == gradeUnreachable && v.config.Affinity.Mode == AffinitySource && v.isOnlySlow(i, flags, now) {
			g = gradeAvailable // nothing tells its old clients from new ones
		}
		if g > gradeChecking || len(tried) > 0 && slices.Contains(tried, u) || !c.inShard(i) {
			continue
		}
		if flags&flagBackup != 0 && float64(mix(hash^u.hash)>>11)/(1<<53) >= v.backupShare(now) {
			continue // not needed, or not for this client
		}
		// The value is between 0 and 1, excluding both, so its logarithm is
		// finite and not 0.
		uniform := (float64(mix(hash^v.hashID(i))>>11) + 0.5) / (1 << 53)
		if score := math.Log(uniform) / float64(u.Weight()); score > highest {
			best, highest = s.endpoint, score
		}
	}
	return best
}

// SessionMemberID returns the number that identifies the member in sessions,
// see session.MemberID.
func (u *Upstream) SessionMemberID() uint64 { return u.sessionMemberID }

// CookieRoute returns the short ID that Jetway adds to the application's
// cookie: "r" and seven letters or digits, from a hash of domain and ID.
func (u *Upstream) CookieRoute() string { return u.cookieRoute }

// CookieRouteSize is the length of a route.
const CookieRouteSize = 8

func cookieRouteOf(member uint64) string {
	const digits = "0123456789abcdefghijklmnopqrstuv"
	b := []byte{'r', 0, 0, 0, 0, 0, 0, 0}
	for i := range b[1:] {
		b[1+i] = digits[member>>(5*i)&31]
	}
	return string(b)
}

// IsCookieRoute reports whether a suffix looks like a route that Jetway has
// added.
func IsCookieRoute(b []byte) bool {
	if len(b) != CookieRouteSize || b[0] != 'r' {
		return false
	}
	for _, c := range b[1:] {
		if !(c >= '0' && c <= '9' || c >= 'a' && c <= 'v') {
			return false
		}
	}
	return true
}

// IsSessionCookie reports whether name is one of the application's session
// cookies.
func (a *Affinity) IsSessionCookie(name []byte) bool {
	for _, c := range a.Cookies {
		if string(name) == c {
			return true
		}
	}
	return false
}

// IsSessionParameter is like IsSessionCookie for a path parameter. It ignores
// case.
func (a *Affinity) IsSessionParameter(name []byte) bool {
	return slices.ContainsFunc(a.Cookies, func(c string) bool { return len(c) == len(name) && strings.EqualFold(c, string(name)) })
}

// brokenSessions limits how often Jetway logs that sessions moved. A member
// that leaves may have had a hundred thousand.
type brokenSessions struct {
	total        atomic.Uint64
	notLogged    atomic.Uint64 // not logged yet
	lastLoggedAt atomic.Int64  // time of the last log message, in Unix nanoseconds
}

// CountBrokenSession counts a session whose member is not available. It returns
// the number of sessions to log now: 0, or all since the last message, which
// was at least a second ago.
func (c *Cluster) CountBrokenSession(now int64) (toLog uint64) {
	b := &c.State.brokenSessions
	b.total.Add(1)
	b.notLogged.Add(1)
	last := b.lastLoggedAt.Load()
	if now-last < int64(time.Second) || !b.lastLoggedAt.CompareAndSwap(last, now) {
		return 0
	}
	return b.notLogged.Swap(0)
}

// BrokenSessions returns how many sessions had to leave their member.
func (s *ClusterState) BrokenSessions() uint64 { return s.brokenSessions.total.Load() }

// IsJetwayCookie reports whether name is that of a Jetway cookie, for any cluster and tenant, which members do not get.
func (a *Affinity) IsJetwayCookie(name []byte) bool {
	stem := a.Cookie.Name
	return a.Mode == AffinityCookie && len(name) == len(stem)+1+session.CookieNameSuffixSize && name[len(stem)] == '-' && string(name[:len(stem)]) == stem
}
