package proxy

import (
	"slices"
	"time"

	"jetway/balancer"
)

// FoundSession describes the session of a request. It does not contain the
// cookie value, so it cannot be used to take over the session.
type FoundSession struct {
	// The response of Jetway if no domain serves the request. Status is 0 if one
	// does.
	Status int
	Reason string
	Text   string

	RoutingDecision *balancer.RoutingDecision // result of routing, as far as it got
	Cookies         []string                  // names of the session cookies
	Result          balancer.SessionResult
	// Upstream is the member of the session. It is nil if there is none, or if the
	// member is gone.
	Upstream        *balancer.Upstream
	MemberAvailable bool          // Upstream accepts requests of this session
	Timeout         time.Duration // without requests; 0: the session has no timeout
	Left            time.Duration // until the session ends if no request comes
	Issued          time.Time     // when the cookie was issued; zero: not known
	Learned         bool          // it is in the table of learned sessions
	ChangedLocally  bool          // this load balancer made its last change, not a peer; only if Learned
}

// FindSession finds the session of a request, and changes nothing. It can
// block, because it may query the tenant directory.
func (s *Server) FindSession(q ExplainRequest) (*FoundSession, error) {
	x, f, err := s.simulate(q)
	if err != nil {
		return nil, err
	}
	r, table := &x.request, x.request.table
	defer r.endFilters()
	v := &FoundSession{RoutingDecision: &r.decision}
	cluster := r.decision.Cluster
	if cluster == nil {
		i := r.describe(f)
		v.Status, v.Reason, v.Text = i.status, i.code, i.text
		return v, nil
	}
	cfg := &cluster.Config.Affinity
	if !cfg.Enabled() {
		return v, nil
	}
	if r.decision.View == nil {
		r.decision.View = new(balancer.ListenerView) // no member can serve the request
	}
	r.affinity.findSession(true)
	a := &r.affinity
	v.Result, v.Cookies = a.result, cfg.Cookies
	endpoint, is := a.sessionEndpoint, func(*balancer.Upstream) bool { return false }
	switch cfg.Mode {
	case balancer.AffinityCookie:
		v.Cookies = []string{cfg.Cookie.Name + "-" + string(a.cookieNameSuffix[:])}
		if o := a.cookie; v.Result == balancer.SessionKept || v.Result == balancer.SessionBroken {
			is = func(u *balancer.Upstream) bool { return u.SessionMemberID() == o.Member }
			v.Timeout, v.Issued = cfg.Timeout, o.Issued
			v.Left = max(cfg.Timeout+cfg.Timeout/4-r.startedAt.Sub(o.Issued), 0)
		}
	case balancer.AffinityLearn:
		if learned, ok := s.router.Sessions().Peek(a.key, r.startedAt); ok && a.hasKey {
			is = func(u *balancer.Upstream) bool { return u.SessionMemberID() == learned.Member }
			v.Learned, v.ChangedLocally, v.Timeout, v.Left = true, learned.ChangedLocally, learned.Timeout, learned.Left
		}
	case balancer.AffinityRoute:
		is = func(u *balancer.Upstream) (found bool) {
			a.eachSessionCookie(func(_ *affinity, _ bool, _, value []byte) bool {
				_, route := cutRoute(value)
				found = len(route) > 0 && u.Member().Domain == cluster.Config.Key.Domain && (u.CookieRoute() == string(route) || u.Member().ID == string(route))
				return !found
			})
			return found
		}
	case balancer.AffinitySource:
		v.Cookies = nil
		endpoint = r.decision.HashEndpoint(a.hash, r.startedAt.UnixNano(), nil)
	}
	if endpoint != nil {
		v.Upstream, v.MemberAvailable = endpoint.Upstream, true
	} else if i := slices.IndexFunc(table.Upstreams(), is); i >= 0 {
		v.Upstream = table.Upstreams()[i]
	}
	return v, nil
}
