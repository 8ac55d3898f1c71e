package balancer

import (
	"slices"
	"sync/atomic"
	"time"

	"jetway/balancer/fair"
)

// Results of a request that had to be repeated on another member.
const (
	RetryServed   = iota // the other member responded
	RetryFailed          // the other member failed, too
	RetryNoBudget        // it was not repeated, because the retry budget was used up
)

// Cluster is one sub-domain of a domain in a Table, with its members. It is
// immutable, except for State and the Upstreams.
type Cluster struct {
	Config       *ClusterConfig
	State        *ClusterState
	Upstreams    []*Upstream // sorted by ID
	checkAt      []*Endpoint // for each upstream, where to check its health; nil: no listener uses it
	checkRanks   []uint8     // of each of these, see checkRank
	views        []ListenerView
	currentViews int // the first so many; the others are for removed listeners

	subDomains     map[string]*Cluster // of its domain in its service, by name
	namedAllowance string              // see RoutingDecision.allowance
	edition        edition

	former       []formerCluster // see findFormer
	sourceDomain string          // see hashID; empty: its own
}

// ClusterState has the counters of a cluster. It stays the same when the Table
// is rebuilt.
type ClusterState struct {
	*PoolState
	service   string
	InFlight  atomic.Int64
	Responses [6]atomic.Uint64 // by class of the status: [2] is 2xx; [0] is requests without a response, because the client left
	Retries   atomic.Uint64
	// RetryResults counts repeated requests by result, which is one of Retry*.
	RetryResults [RetryNoBudget + 1]atomic.Uint64
	Latency      LatencyHistogram // of all requests, as seen by clients; package proxy adds to it
	// Limited counts refused requests of tenants over a limit, by Limited* (except
	// LimitedBody). WouldLimit counts requests that were served only because
	// limits.dry_run is on.
	Limited, WouldLimit [LimitedQuota + 1]atomic.Uint64
	sources             atomic.Pointer[sourceRates] // nil: no request had a limit for its client
	ruleSources         ratesByWindow               // the same for the limits of rules
	QueueWaits          LatencyHistogram            // how long requests waited in the queue of an elastic cluster
	retryBudget         fair.RetryBudget            // of a cluster that is not shared
	brokenSessions      brokenSessions
	// Unavailable counts requests that Jetway refused with status 503 because the
	// cluster had no member for them. They are not in Responses.
	Unavailable atomic.Uint64
	// WhileClosed counts the requests that found no member while the cluster IsClosed. They are in Responses or Unavailable too.
	WhileClosed atomic.Uint64
	// LogsInConnections says that a member has asked for a login that counts for a connection, such as NTLM.
	LogsInConnections atomic.Bool

	// picker is the latest one, and pickerMembers is a hash of its policy and its
	// members. Router.mu guards both.
	picker        Picker
	pickerMembers uint64

	passedCheck atomic.Pointer[checkRequest] // see judgeHangUp
}

// TakeRetryToken takes one request from the retry budget of its tenant. It returns false if the
// budget is used up.
func (d *RoutingDecision) TakeRetryToken() bool {
	s, b := d.Cluster.State, &d.Cluster.State.retryBudget
	if t := d.share.tenant; t != nil {
		b = &t.Retries
	}
	ok := b.Take()
	if ok {
		s.Retries.Add(1)
	}
	return ok
}

// BeginRequest counts a request whose headers were complete at now. The caller
// must call EndRequest when the request ends.
func (c *Cluster) BeginRequest(now time.Time) {
	c.BeginForeign()
	if c.Config.Elastic && !c.Config.GuaranteedLoadOnly {
		c.State.LoadMeter.begin(now)
	}
}

// BeginForeign is BeginRequest for a request that only other sites may serve, and
// that must start no members here. The caller must call EndForeign.
func (c *Cluster) BeginForeign() {
	c.State.InFlight.Add(1)
	c.State.retryBudget.Earn(c.Config.Retry.Budget)
}

// EndRequest ends a request. status is the one that the client got; 0: none.
func (c *Cluster) EndRequest(status int) {
	if c.Config.Elastic && !c.Config.GuaranteedLoadOnly {
		c.State.LoadMeter.end(time.Now())
	}
	c.countEnd(status)
}

// EndForeign is EndRequest after BeginForeign.
func (c *Cluster) EndForeign(status int) {
	c.State.LoadMeter.foreignEnded.Add(1)
	c.countEnd(status)
}

func (c *Cluster) countEnd(status int) {
	c.State.InFlight.Add(-1)
	if class := min(status/100, len(c.State.Responses)-1); class >= 0 {
		c.State.Responses[class].Add(1)
	}
}

// ListenerView is a cluster as one kind of listener sees it: its members, with
// the ports to which requests from this listener go.
type ListenerView struct {
	publicPort     uint16
	tls            bool
	isUnmapped     bool // it has all members, at their own ports
	config         *ClusterConfig
	state          *ClusterState
	zones          *zoneViews // nil: the zone of a member does not matter
	healthCounts   *healthCounts
	slots          []memberSlot
	policy         Policy
	picker         Picker
	responseHeader time.Duration // timeouts.response_header of the cluster; 0: no limit
	weightSums     []int         // for each member, the sum of its weight and all before it; nil: all weights are equal
	randomSource   func() uint64 // see Options.Random
	sessionIndex   sessionIndex
	backups        *backupUse // that of state; explain keeps it when it replaces state
	outages        *outageWatch
}

// view returns the view for requests on a public port. It returns nil if no
// member has a port for it.
func (c *Cluster) view(public uint16, tls bool) *ListenerView {
	for i := range c.views {
		if v := &c.views[i]; (v.publicPort == public && v.tls == tls || c.Config.IsAdded) && len(v.slots) > 0 {
			return v
		}
	}
	return nil
}

// IsBooting reports whether the cluster has members, but none of them has ever responded
// to a health check. Some sources, such as AWS, know servers that are still booting.
func (c *Cluster) IsBooting() bool {
	for _, u := range c.Upstreams {
		if u.passedCheck.Load() || u.flags.Load()&checkNoResponseFlags == 0 {
			return false
		}
	}
	return len(c.Upstreams) > 0
}

// IsRestricted reports whether only some listeners or clients may use the
// cluster. Other sites do not serve it.
func (c *Cluster) IsRestricted() bool {
	return len(c.Config.Listeners) > 0 || len(c.Config.AllowFrom) > 0
}

// allowsClient reports whether the client of a request may use the cluster
// through its listener.
func (c *Cluster) allowsClient(r *Request) bool {
	if l := c.Config.Listeners; len(l) > 0 && !slices.Contains(l, r.Listener) {
		return false
	}
	if len(c.Config.AllowFrom) == 0 {
		return true
	}
	addr := r.Client.Unmap().WithZone("")
	for _, p := range c.Config.AllowFrom {
		if p.Contains(addr) && (!r.IsClientHidden || p.Bits() == 0) {
			return true
		}
	}
	return false
}

// addView creates the view for one listener. It omits members without a port
// for it.
func (c *Cluster) addView(l Listener, r *Router) {
	for i := range c.views {
		if c.views[i].publicPort == l.PublicPort && c.views[i].tls == l.TLS {
			return
		}
	}
	// A backup member does not count: with an HTTPS port, it would get all requests of HTTPS
	// clients if the others have only plain ports.
	https := slices.ContainsFunc(c.Upstreams, func(u *Upstream) bool { return u.Member().HTTPS != 0 && !u.Member().Backup })
	isAllowed := len(c.Config.Listeners) == 0 || slices.ContainsFunc(r.cfg.Listeners, func(same Listener) bool {
		return same.PublicPort == l.PublicPort && same.TLS == l.TLS && slices.Contains(c.Config.Listeners, same.Name)
	})
	v := ListenerView{publicPort: l.PublicPort, tls: l.TLS, isUnmapped: true, config: c.Config, state: c.State,
		backups: &c.State.backups,
		policy:  policyNamed(c.Config.Balance), randomSource: r.opts.Random, outages: &r.outages, slots: make([]memberSlot, 0, len(c.Upstreams))}
	for k, u := range c.Upstreams {
		port, tls := c.Config.PortFor(u.Member(), l, https)
		if v.isUnmapped = v.isUnmapped && port != 0 && (port == u.Member().HTTP || port == u.Member().HTTPS); port == 0 {
			continue
		}
		e := u.endpointLocked(endpointKind{port, tls, c.Config.MemberProtocol == MemberHTTP2, c.Config.NoKeepAlive, c.Config.MemberTLS}, r.opts.NewConnPool)
		if rank := checkRank(isAllowed, u.Member(), port); rank > c.checkRanks[k] {
			c.checkAt[k], c.checkRanks[k] = e, rank
		}
		v.slots = append(v.slots, memberSlot{u.loadState, u.subDomainMask(c.Config.Key.SubDomain), 1 / float64(u.Weight()), e})
	}
	v.healthCounts = &healthCounts{slots: v.slots}
	v.responseHeader = c.Config.Timeouts.ResponseHeader.Or(r.cfg.ResponseHeader)
	v.sumWeights()
	if len(v.slots) > 0 {
		v.picker = v.pickerLocked()
		v.indexSessions(&c.Config.Affinity)
		v.indexFormerSessions(c)
	}
	c.views = append(c.views, v)
}

// sumWeights sets weightSums when the view has all its members.
func (v *ListenerView) sumWeights() {
	v.weightSums = make([]int, len(v.slots))
	sum, equal := 0, true
	for i := range v.slots {
		sum += v.slots[i].endpoint.Upstream.Weight()
		v.weightSums[i] = sum
		equal = equal && sum == (i+1)*v.weightSums[0]
	}
	if equal {
		v.weightSums = nil
	}
}

// pickerLocked returns the picker for the members of the view. It keeps the
// latest one if policy, members and weights are the same. The caller holds the
// Router's mutex.
func (v *ListenerView) pickerLocked() Picker {
	c, s := Candidates{View: v}, v.state
	members := hashString(uint64(c.Len()), v.policy.Name)
	for i := range c.Len() {
		members = mix(members ^ c.Member(i).hash ^ uint64(c.Member(i).Weight()))
	}
	if s.picker == nil || s.pickerMembers != members {
		s.picker, s.pickerMembers = v.policy.NewPicker(&c), members
	}
	return s.picker
}

// updateChecksLocked creates and updates the health checks of the cluster's
// members. If checks are off, it also removes their results. The caller holds
// the Router's mutex.
func (c *Cluster) updateChecksLocked(now int64, r *Router) []*Check {
	if c.Config.Key.IsGuest() {
		return nil
	}
	list := make([]*Check, 0, len(c.Upstreams))
	for k, u := range c.Upstreams {
		at := c.checkAt[k]
		if check := u.setCheck(c.Config.Key.SubDomain, CheckTarget{Endpoint: at, Separate: c.Config.checkEndpointLocked(at, r), Health: c.Config.Health, cluster: c.State}, now); check != nil {
			list = append(list, check)
		}
	}
	return list
}

// checkEndpointLocked returns CheckTarget.Separate for a member that gets requests at an endpoint. The
// caller holds the Router's mutex.
func (c *ClusterConfig) checkEndpointLocked(at *Endpoint, r *Router) *Endpoint {
	h := &c.Health
	if at == nil || h.Port == 0 || !h.hasChecks() {
		return nil
	}
	tls := h.Scheme == SchemeHTTPS || h.Scheme != SchemeHTTP && at.TLS || h.Type == CheckTLS
	http2 := h.Type == CheckGRPC || at.HTTP2 && h.Port == at.port
	return at.Upstream.endpointLocked(endpointKind{h.Port, tls, http2, true, c.MemberTLS}, r.opts.NewConnPool)
}
