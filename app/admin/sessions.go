package admin

import (
	"fmt"
	"net/http"
	"slices"

	"jetway/app/order"
	"jetway/balancer"
	"jetway/balancer/session"
)

// SessionStats has the counters of learned sessions. It does not identify
// single sessions.
type SessionStats struct {
	SchemaVersion int              `json:"schema_version"`
	Sessions      int              `json:"sessions"`
	Max           int              `json:"max"`
	Tenants       int              `json:"tenants"` // with at least one session
	Learned       uint64           `json:"learned"` // since the start, like all below
	Expired       uint64           `json:"expired"`
	Evicted       uint64           `json:"evicted"` // removed because there was no room
	Refused       uint64           `json:"refused"`
	Deleted       uint64           `json:"deleted"` // ended by their application
	FromPeers     uint64           `json:"from_peers"`
	InBrowsers    bool             `json:"in_browsers"` // some domains have affinity mode cookie: browsers keep these sessions, and Jetway cannot count them
	Members       []MemberSessions `json:"members"`
}

// MemberSessions is the number of sessions of a member.
type MemberSessions struct {
	Domain   string `json:"domain"`
	Member   string `json:"member"`
	Sessions int    `json:"sessions"`
}

// SessionView describes the session of a client, found by its cookie. It does
// not contain the cookie, so it cannot be used to take over the session.
type SessionView struct {
	SchemaVersion int    `json:"schema_version"`
	Service       string `json:"service,omitempty"`
	Domain        string `json:"domain,omitempty"`
	SubDomain     string `json:"sub_domain,omitempty"`
	Tenant        string `json:"tenant,omitempty"`
	TenantID      int64  `json:"tenant_id,omitempty"`
	// Refused is the response of Jetway if no domain serves the request; nil: one
	// does.
	Refused     *ExplainedResponse `json:"refused,omitempty"`
	Mode        string             `json:"mode"`    // mode of affinity
	CookieNames []string           `json:"cookies"` // names of the session cookies
	// Result is kept, broken (its member is not available), invalid (the cookie is
	// forged, expired, unknown or of another tenant) or none.
	Result        string         `json:"result"`
	Member        *SessionMember `json:"member,omitempty"` // nil: none, or it is gone
	Learned       bool           `json:"learned"`          // it is in the table of learned sessions
	LastHandledBy string         `json:"from,omitempty"`   // for learned sessions: "here" or "peer", where its last request was
	// In seconds; 0 if there is no limit.
	Timeout       float64 `json:"timeout_seconds"`
	RemainingTime float64 `json:"left_seconds"` // until it ends without further requests
	CookieAge     float64 `json:"age_seconds"`  // age of the Jetway cookie
}

// SessionMember is the member of a session.
type SessionMember struct {
	Domain       string `json:"domain"`
	ID           string `json:"id"`
	State        string `json:"state"`
	Reason       string `json:"reason,omitempty"`
	GetsRequests bool   `json:"serves"` // it gets the requests of the session
}

// CountSessionsRequest is a request to count learned sessions by groups.
type CountSessionsRequest struct {
	Groups []SessionGroup `json:"groups"`
}

// SessionGroup selects learned sessions of a domain, optionally only those of
// some members and tenants.
type SessionGroup struct {
	Domain    string   `json:"domain"`
	SubDomain string   `json:"sub_domain,omitempty"` // empty: all
	Members   []string `json:"members,omitempty"`    // IDs; empty: all
	Tenants   []int64  `json:"tenants,omitempty"`    // IDs, 0 for sessions without a tenant; empty: all
}

// SessionCounts is the response to CountSessionsRequest.
type SessionCounts struct {
	SchemaVersion int   `json:"schema_version"`
	Sessions      int   `json:"sessions"` // all sessions whose member exists
	InAnyGroup    int   `json:"any"`      // sessions in at least one group
	Groups        []int `json:"groups"`   // in the order of the request; a session can be in several groups
}

// SessionGroupsMax is the largest number of groups in one request. This limits
// the cost of counting.
const SessionGroupsMax = 1000

// sessionOps returns the routes for sessions. A cookie in a URL would appear in logs, and a count can name many
// tenants, so these two use POST.
func (s *Server) sessionOps() []*order.Op {
	return []*order.Op{
		order.Get("/sessions", "number of learned sessions, total and by member", s.sessions),
		order.Post("/sessions/find", "find the session of a request by its cookie: its member and its remaining time; "+
			"this does not extend the session", s.findSession).Does(order.Read),
		order.Post("/sessions/count", "number of learned sessions of some members and tenants", s.countSessions).
			Does(order.SlowRead).WithBodyMax(configBodySizeMax),
	}
}

func (s *Server) sessions(*order.Call, *none) (*SessionStats, error) {
	t, store := s.deps.Router.Table(), s.deps.Router.Sessions()
	st := store.Stats()
	v := SessionStats{Sessions: st.Sessions, Max: st.Max, Tenants: st.Tenants, Learned: st.Learned, Expired: st.Expired,
		Evicted: st.Evicted, Refused: st.Refused, Deleted: st.Deleted, FromPeers: st.FromPeers, Members: []MemberSessions{}}
	v.InBrowsers = slices.ContainsFunc(t.Clusters(), func(c *balancer.Cluster) bool { return c.Config.Affinity.Mode == balancer.AffinityCookie })
	for _, u := range t.Upstreams() {
		if n := s.deps.Router.SessionsOf(u); n > 0 {
			v.Members = append(v.Members, MemberSessions{u.Member().Domain, u.Member().ID, n})
		}
	}
	return &v, nil
}

func (s *Server) findSession(_ *order.Call, in *ExplainRequest) (*SessionView, error) {
	v, err := s.deps.FindSession(*in)
	v.CookieNames = nonNil(v.CookieNames)
	return &v, refusal(http.StatusBadRequest, err)
}

func (s *Server) countSessions(_ *order.Call, in *CountSessionsRequest) (*SessionCounts, error) {
	if len(in.Groups) > SessionGroupsMax {
		return nil, fmt.Errorf("%d groups; expected at most %d", len(in.Groups), SessionGroupsMax)
	}
	if !s.countingSessions.TryLock() { // counting reads all sessions
		return nil, order.Busy("another request is counting sessions;")
	}
	defer s.countingSessions.Unlock()
	return new(countSessions(s.deps.Router, in.Groups)), nil
}

// countSessions counts the learned sessions of each group. It reads all of
// them.
func countSessions(router *balancer.Router, groups []SessionGroup) SessionCounts {
	v := SessionCounts{Groups: make([]int, len(groups))}
	of := groupsOfMembers(router.Table(), groups)
	tenants := make([]map[uint32]bool, len(groups)) // nil: all
	for i, g := range groups {
		if len(g.Tenants) == 0 {
			continue
		}
		tenants[i] = make(map[uint32]bool, len(g.Tenants))
		for _, id := range g.Tenants {
			tenants[i][session.ShortTenantID(id)] = true
		}
	}
	router.Sessions().Each(func(member uint64, tenant uint32) {
		in, there := of[member]
		if !there {
			return
		}
		v.Sessions++
		any := false
		for _, g := range in {
			if tenants[g] == nil || tenants[g][tenant] {
				v.Groups[g]++
				any = true
			}
		}
		if any {
			v.InAnyGroup++
		}
	})
	return v
}

// groupsOfMembers returns the groups to which each member belongs. The key is
// the ID that sessions use for the member.
func groupsOfMembers(t *balancer.Table, groups []SessionGroup) map[uint64][]int {
	of := map[uint64][]int{}
	for _, c := range t.Clusters() {
		key := c.Config.Key
		for _, u := range c.Upstreams {
			in := of[u.SessionMemberID()]
			for i, g := range groups {
				if g.Domain == key.Domain && (g.SubDomain == "" || g.SubDomain == key.SubDomain) &&
					(len(g.Members) == 0 || slices.Contains(g.Members, u.Member().ID)) && !slices.Contains(in, i) {
					in = append(in, i)
				}
			}
			of[u.SessionMemberID()] = in
		}
	}
	return of
}
