package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
	"jetway/tenant"
	"jetway/tenant/admission"
)

// ExplainRequest describes a request that Jetway explains but does not serve.
type ExplainRequest struct {
	Method     string
	Target     string      // path and query, as in the request line
	Headers    [][2]string // header names and values, including Host
	Listener   string      // name of the listener; empty: the one for PublicPort and TLS, or the first that can serve the scheme
	PublicPort uint16      // public port
	TLS        bool
	Client     netip.Addr // address that the connection comes from
}

// Explanation says how Jetway would handle a request. The code that serves
// requests also makes this decision, but sends and counts nothing.
type Explanation struct {
	Listener   string
	PublicPort uint16
	TLS        bool
	Client     netip.Addr // client address, from trusted proxies or the connection
	Trusted    bool       // the connection comes from a trusted proxy
	Host       string     // host name used for routing
	Target     string     // of an own host; empty: it is none
	Now        time.Time

	// The response of Jetway if it would not forward the request. Status is 0 if
	// it would.
	Status int
	Reason string
	Text   string
	// RetryAfter is that header of the response, in seconds; 0: it has none.
	RetryAfter int

	// MaxQueueTime is how long the request could wait for a member of an empty
	// elastic cluster, and RequestsAhead is the number of requests before it. 0:
	// it would not wait.
	MaxQueueTime  time.Duration
	RequestsAhead int

	// Site is the other site that is asked first, and SiteReason is why; empty: the members here are.
	Site, SiteReason string

	// ForbiddenHost is the host pattern that matches, if the listener or the
	// client may not use its sub-domain. Jetway then responds as if there were no
	// such host. Otherwise it is nil.
	ForbiddenHost *balancer.Host

	RoutingDecision *balancer.RoutingDecision // result of routing, as far as it got
	TenantInfo      tenant.CacheInfo          // cached directory entry of the tenant
	Limits          tenant.Limits             // limits of the tenant in the directory
	Settings        []tenant.Setting
	NotAllowed      bool             // allow_from of the tenant does not have the client
	LimitResult     admission.Result // whether a limit would reject the request now
	ExceededLimit   admission.ExceededLimit

	Origin  string // the object that has made the route; empty: the configuration
	Filters []filter.Explained
	Proof   string // see filter.Exchange.Proof

	Affinity        balancer.AffinityMode // empty: the request has no session
	Session         balancer.SessionResult
	SessionEndpoint *balancer.Endpoint // member of the session; nil: none, or it is gone
	ChosenByHash    bool               // the session cookie selects the member, by its hash

	Candidates    []balancer.Candidate // all members of the cluster; nil: no cluster matches
	Prediction    balancer.Prediction
	MemberHeaders []byte // headers that the member would receive
}

// Explain says how Jetway would handle a request. It can block, because it may
// query the tenant directory, as the request itself would.
func (s *Server) Explain(q ExplainRequest) (*Explanation, error) {
	x, f, err := s.simulate(q)
	if err != nil {
		return nil, err
	}
	r, table := &x.request, x.request.table
	defer r.endFilters()
	st := r.conn.listener.state.Load()
	e := &Explanation{Listener: st.Name, PublicPort: st.PublicPort, TLS: r.conn.tls, Client: r.forwarding.Client, Trusted: r.conn.headerRulesFor(r.config).Trusted,
		Host: string(r.head.Host), Now: r.startedAt, RoutingDecision: &r.decision}
	if r.added != nil {
		if e.Origin = r.added.Origin; !r.forwarding.Passes(r.added.Allows) {
			e.Origin += "; its source ranges keep this client out"
		}
	}
	if o := r.ownHost.OwnHost; o != nil {
		e.Target = o.Target + o.Path
	}
	if f == unknownHost && !st.OnlyAdded && !r.filters.ChangesPath() && r.filters.NewHost() == nil {
		e.ForbiddenHost = table.HostIgnoringRestrictions(&r.routing)
	}
	if r.decision.Host != nil {
		e.TenantInfo = table.Tenants().Inspect(&r.decision.Tenant, time.Now().UnixNano())
		e.Settings, e.NotAllowed = table.SettingsOf(&r.decision), !r.forwarding.Passes(table.Tenants().Terms(&r.decision.Tenant).Allows)
	}
	if r.decision.Cluster != nil {
		e.Candidates = r.decision.AllMembers(r.startedAt.UnixNano())
		e.Limits, e.LimitResult, e.ExceededLimit = table.PeekAdmission(&r.decision, r.startedAt.UnixNano())
	}
	if a := &r.affinity; a.config != nil {
		e.Affinity, e.Session, e.SessionEndpoint = a.config.Mode, a.result, a.sessionEndpoint
	}
	if f == noFault {
		f = x.predictSite(e, x.predict(e))
	}
	if f == noFault {
		f = r.predictLimits()
	}
	if member := e.Prediction.Choice; f == noFault && e.Site == "" && member != nil {
		if p, ok := member.ConnPool.(*endpointPool); ok { // explain --offline has no connections
			f = x.attempt.upload.predict(p)
		}
	}
	if e.Filters, e.Proof = append(r.filters.Explain(), r.explainCollecting(f)...), r.filters.Proof(); f != noFault {
		i := r.describe(f)
		r.decision.ExceededLimit = e.ExceededLimit
		e.Status, e.Reason, e.Text, e.RetryAfter = i.status, i.code, i.text, r.predictRetryAfter(f)
	}
	if o := r.ownHost.OwnHost; f == unknownHost && o != nil && e.ForbiddenHost == nil && r.decision.Host == nil {
		e.Text += fmt.Sprintf(" It is an own host of %s, but no service has its target %s.", o.Tenant, o.Target+o.Path)
	}
	if f == unknownHost && (r.filters.ChangesPath() || r.filters.NewHost() != nil) {
		e.Text += " After url_rewrite, it would reach what another rule or service guards."
	}
	if s.conns.isFullFor(r.conn, r.config) {
		e.Status, e.Reason, e.Text, e.RetryAfter = 503, "connection_limit", "Too many connections.", 1
	}
	return e, nil
}

// predict fills in what forwardHere would do.
func (x *exchange) predict(e *Explanation) fault {
	r, f := &x.request, x.routed
	if r.isForeign() {
		return wrongSite
	}
	if r.decision.Cluster != nil && r.predictLimits() == bodyTooLarge {
		return bodyTooLarge
	}
	if f == noFault {
		f = r.predictMember(e)
	}
	if f == noFault || r.canQueue(f) {
		f = r.predictQueue(e, r.table, f)
	}
	return f
}

// predictRetryAfter reads the seconds from the refusal that the client would get.
func (r *request) predictRetryAfter(f fault) (seconds int) {
	var head []byte
	if f != filterReplied || r.reply.Reason != "" && r.reply.Head == nil && r.reply.Body == nil {
		head, _ = r.appendRefusal(nil, f, "")
	}
	_, value, _ := strings.Cut(string(head), "\nRetry-After: ")
	fmt.Sscan(value, &seconds) // it stays 0 without the header
	return seconds
}

// predictLimits returns what prepareAttempts would refuse.
func (r *request) predictLimits() fault {
	if limit := r.table.PeekBodyLimit(&r.decision); limit > 0 && r.head.ContentLength > limit {
		return bodyTooLarge
	}
	limit := int64(r.config.Limits.Upgrades)
	return faultIf(r.head.Upgrade != "" && limit > 0 && r.server.stats.openAndPendingTunnels.Load() >= limit, tooManyUpgrades)
}

// simulate takes a request through the same steps as serve, but does not serve it.
func (s *Server) simulate(q ExplainRequest) (x *exchange, f fault, err error) {
	l, err := s.listenerFor(q)
	if err != nil {
		return nil, noFault, err
	}
	head, err := q.headerBytes()
	if err != nil {
		return nil, noFault, err
	}
	// A request without a client connection.
	c := &clientConn{server: s, listener: l, tls: l.state.Load().tls != nil, addr: q.Client.Unmap(), addrText: q.Client.Unmap().String()}
	if st := l.state.Load(); st.TLSInFront {
		c.tlsInFrontPort = st.PublicPort
	} else if q.TLS && s.mayBeBehindTLS(st) {
		c.tlsInFrontPort = q.PublicPort
	}
	for _, fl := range q.Headers {
		if strings.EqualFold(fl[0], "host") {
			host, _ := splitPort([]byte(fl[1]))
			c.sni = strings.ToLower(strings.TrimSuffix(string(host), ".")) // clients send the host name as SNI
		}
	}
	x = new(exchange)
	x.request.dryRun = true
	x.begin(c, s.activeConfig.Load())
	_, _, invalid := new(http1.RequestScanner).Scan(head, x.request.config.Limits.HeaderBytes)
	f = x.decide(head, fault(invalid))
	if !x.request.filters.IsActive() {
		x.request.chooseFilters() // as for the response to a fault
	}
	return x, f, nil
}

// predictQueue fills in the explanation of a request that would have to wait for a place at a
// member. f is noMember if an elastic cluster has none.
func (r *request) predictQueue(e *Explanation, table *balancer.Table, f fault) fault {
	d := r.decision.View
	defer func() { r.decision.View = d }()
	if f == noMember {
		r.decision.View = nil
	}
	fits := false
	r.noteUser()
	r.notePath()
	e.MaxQueueTime, e.RequestsAhead, fits = table.PeekPlace(&r.decision, r.affinity.sessionEndpoint, r.isShortOfRoom(), headBuffer, r.startedAt.UnixNano())
	if e.MaxQueueTime > 0 {
		e.MaxQueueTime = limitWait(e.MaxQueueTime, r.startedAt, r.endBy)
	}
	switch {
	case fits:
		return noFault
	case f == noMember:
		return overloaded
	}
	return overShare
}

// predictMember fills in the choice of a member, as serve would make it.
func (r *request) predictMember(e *Explanation) fault {
	a := &r.affinity
	r.writeHead()
	e.MemberHeaders = r.toMember
	e.Prediction = r.decision.Predict(func() *balancer.Endpoint { return a.chooseMember(nil, nil) })
	e.ChosenByHash = a.config != nil && a.sessionEndpoint == nil && a.byHash && r.decision.HashEndpoint(a.hash, r.startedAt.UnixNano(), nil) != nil
	if e.Prediction.Choice == nil {
		return noMember
	}
	return noFault
}

// headerBytes returns the request line and headers as a client would send them.
func (q *ExplainRequest) headerBytes() ([]byte, error) {
	b := fmt.Appendf(nil, "%s %s HTTP/1.1\r\n", q.Method, q.Target)
	for _, f := range q.Headers {
		b = fmt.Appendf(b, "%s: %s\r\n", f[0], f[1])
	}
	if strings.Count(string(b), "\n") != len(q.Headers)+1 {
		return nil, errors.New("cannot explain this request: its method, URL or headers contain a line break")
	}
	return append(b, "\r\n"...), nil
}

// listenerFor returns the listener that would accept the request.
func (s *Server) listenerFor(q ExplainRequest) (*listener, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []string
	var found, behindTLS *listener
	for _, l := range s.listeners {
		st := l.state.Load()
		if st.SiteKeyFile != "" {
			continue
		}
		names = append(names, st.Name)
		switch fits := q.Listener == "" && (st.tls != nil || st.TLSInFront) == q.TLS; {
		case q.Listener != "" && q.Listener == st.Name, fits && st.PublicPort == q.PublicPort:
			return l, nil
		case fits && found == nil:
			found = l
		case q.Listener == "" && q.TLS && behindTLS == nil && s.mayBeBehindTLS(st):
			behindTLS = l
		}
	}
	if found = cmp.Or(found, behindTLS); found != nil {
		return found, nil
	}
	if q.Listener != "" {
		return nil, fmt.Errorf("cannot find listener %q; the listeners are %s", q.Listener, strings.Join(names, ", "))
	}
	return nil, fmt.Errorf("cannot find a listener for this request (TLS: %v); name one of these listeners: %s", q.TLS, strings.Join(names, ", "))
}

// mayBeBehindTLS reports whether a listener has plain HTTP, but a proxy in front of it can say that a client uses HTTPS.
func (s *Server) mayBeBehindTLS(st *listenerState) bool {
	return st.tls == nil && (st.ProxyProtocol || len(s.activeConfig.Load().TrustedProxies) > 0)
}
