package proxy

import (
	"slices"
	"sync"
	"time"

	"jetway/balancer"
	"jetway/balancer/fair"
)

// requestQueues watches the clusters in which requests wait for a place at a member, because
// all members are busy or an elastic cluster has none. Each cluster has its own queue, see
// package fair. A goroutine runs only while requests wait.
type requestQueues struct {
	server *Server

	mu              sync.Mutex                                // guards all below
	clusters        map[*balancer.PoolState]*balancer.Cluster // as it was last seen
	runs            bool
	onRequestQueued func(balancer.ClusterID) // called with the empty cluster of each queued request; nil: none
}

// OnRequestQueued sets the function that is called with the cluster of each
// request that waits for the first member. Call it before Run. wake must not block.
func (s *Server) OnRequestQueued(wake func(balancer.ClusterID)) {
	s.queues.mu.Lock()
	defer s.queues.mu.Unlock()
	s.queues.onRequestQueued = wake
}

// canQueue reports whether the request can wait: f is noMember and its cluster
// is elastic.
func (r *request) canQueue(f fault) bool {
	return f == noMember && (!r.isPassedOn() || r.isSentHome()) && r.decision.Cluster != nil && r.decision.Cluster.Config.Queue.MaxWait > 0
}

// beginShare begins what the request has of its cluster, which can mean to wait for a member. Afterwards, the
// request is routed by the current table, which beginShare returns.
func (r *request) beginShare(table *balancer.Table) (*balancer.Table, fault) {
	passes := table.BeginShare(&r.decision, r.affinity.sessionEndpoint, r.conn.recentTime.UnixNano())
	if r.notePath(); passes {
		if r.decision.View != nil {
			return table, noFault
		}
	} else if !r.mayWait() {
		return table, overShare
	} else if f := r.awaitMember(); f != noFault {
		return table, f
	}
	return r.routeAgain()
}

// routeAgain routes a request that has waited by the current table, and returns this.
func (r *request) routeAgain() (*balancer.Table, fault) {
	table := r.server.router.Table()
	f := faultOf(table.UpdateDecision(&r.routing, &r.decision))
	if f == noFault {
		f = r.affinity.findSession(table.FailOverEnabled())
	}
	if f == noMember {
		r.countRefused()
	}
	return table, f
}

// awaitMember queues the request until its elastic cluster has a member for it.
func (r *request) awaitMember() fault {
	empty := r.decision.Cluster.State.LacksMember()
	switch result, queued := r.wait(empty, r.decision.AwaitMember); {
	case r.conn.left.Load():
		return clientGone
	case result != fair.Started && r.flight.isCut():
		return r.flight.cutFor()
	case result == fair.Started:
		return noFault
	case !empty:
		return overShare
	case !queued:
		r.countRefused()
		return overloaded
	}
	r.countRefused()
	return noMember
}

// takePlace chooses a member and takes a place at it, which can mean to wait for it; nil: f says why not.
// The arguments are those of chooseMember.
func (r *request) takePlace(tried []*balancer.Upstream, last *balancer.Endpoint) (e *balancer.Endpoint, f fault) {
	for d := &r.decision; f == noFault; _, f = r.routeAgain() {
		if e, f = r.chooseCurrentMember(tried, last); e == nil || d.TakePlace(e, r.conn.recentTime.UnixNano()) {
			return e, f
		}
		if !r.mayWait() || d.FillsQueues() && r.isShortOfRoom() {
			return nil, overShare
		}
		result, _ := r.wait(false, func(size, now int64, done func(fair.Result)) func() {
			return d.AwaitPlace(e, !r.affinity.hasSessionOn(e), size, now, done)
		})
		switch {
		case r.conn.left.Load():
			return nil, clientGone
		case result != fair.Started && r.flight.isCut():
			return nil, r.flight.cutFor()
		case result == fair.Started && r.hasLeft(e), // the queue of a cluster that is gone does not end for this
			result == fair.Started && d.IsStranded(r.conn.recentTime.UnixNano()):
			d.ReleasePlace(false, time.Now)
		case result == fair.Started:
			return e, noFault
		case result == fair.Refused:
			return nil, overShare
		}
	}
	return nil, f
}

// chooseCurrentMember is chooseMember. It routes the request again if that member has left, or if there is none and one can have joined.
func (r *request) chooseCurrentMember(tried []*balancer.Upstream, last *balancer.Endpoint) (e *balancer.Endpoint, f fault) {
	for f == noFault {
		e = r.affinity.chooseMember(tried, last)
		if e != nil && !r.hasLeft(e) || e == nil && !r.hasNewMember(r.table) {
			return e, noFault
		}
		before := r.decision.Cluster
		switch _, f = r.routeAgain(); {
		case r.decision.Cluster != before:
		case e == nil:
			return nil, f
		default: // the cluster is gone, and still lists the member
			tried = append(slices.Clip(tried), e.Upstream)
		}
	}
	return nil, f
}

// hasLeft reports whether a member has left the cluster, as while the request waited for a login, its body or another member. Its
// address can belong to other tenants by now.
func (r *request) hasLeft(e *balancer.Endpoint) bool {
	newer := r.server.router.Table()
	return newer != r.table && newer.HasLeft(e.Upstream, &r.routing, &r.decision)
}

// isShortOfRoom reports whether requests have nearly all connections or memory. A fast flood gets there before it is known
// as one, and then the clients of all tenants would be refused.
func (r *request) isShortOfRoom() bool {
	n, forClients := int(r.server.stats.inFlight.Load()), r.server.memory.percent(clientsPercent)
	if r.dryRun { // it is not counted
		n++
	}
	return nearly(n, int(forClients/(connMemory+awakeMemory+requestMemory))) || r.conn.carrier == nil && nearly(n, r.config.connectionsMax)
}

// wait queues the request by await, and returns the result. needsMember says that its cluster has none.
func (r *request) wait(needsMember bool, await func(size, now int64, done func(fair.Result)) (cancel func())) (_ fair.Result, queued bool) {
	cluster := r.decision.Cluster
	r.noteUser()
	began, result := r.conn.readClock(), make(chan fair.Result, 1)
	cancel := await(int64(r.conn.in.Size()+headBuffer), began.UnixNano(), func(is fair.Result) { result <- is })
	if cancel == nil {
		return fair.Refused, false
	}
	if r.decision.OrdersMembers() {
		cluster.State.LoadMeter.Enqueue()
		defer cluster.State.LoadMeter.Dequeue()
	}
	r.server.queues.watch(cluster, needsMember && r.decision.OrdersMembers())
	is := r.awaitResult(cancel, result)
	r.recordWait()
	r.counted.queueTime += r.conn.recentTime.Sub(began)
	cluster.State.QueueWaits.Observe(r.conn.shardKey, r.conn.recentTime.Sub(began))
	return is, true
}

// countRefused counts a request that was refused for lack of a member.
func (r *request) countRefused() {
	if r.decision.OrdersMembers() {
		r.decision.Cluster.State.LoadMeter.Refused.Add(1)
	}
}

// awaitResult waits for the result of a queued request. Most get it soon. Otherwise, it also
// watches whether the client leaves, and gives up at timeouts.total or when a pause cuts it off.
func (r *request) awaitResult(cancel func(), result chan fair.Result) (is fair.Result) {
	timer := time.NewTimer(clientWatchDelay)
	defer timer.Stop()
	select {
	case is = <-result:
		return is
	case <-timer.C:
	}
	if !r.endBy.IsZero() {
		defer time.AfterFunc(time.Until(r.endBy), cancel).Stop()
	}
	r.watchWait(cancel)
	defer r.endWatch()
	return <-result
}

// watch starts the goroutine for the queue of a cluster, unless it runs already. needsMember says
// that a request waits for the first member of the cluster.
func (qs *requestQueues) watch(c *balancer.Cluster, needsMember bool) {
	if needsMember {
		qs.orderMember(c)
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.clusters == nil {
		qs.clusters = map[*balancer.PoolState]*balancer.Cluster{}
	}
	qs.clusters[c.State.PoolState] = c
	if !qs.runs {
		qs.runs = true
		go qs.run()
	}
}

// orderMember orders a member for a cluster that may have none.
func (qs *requestQueues) orderMember(c *balancer.Cluster) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.onRequestQueued != nil {
		qs.onRequestQueued(c.Config.Key.Pool())
	}
}

// run updates the queues until all are empty.
func (qs *requestQueues) run() {
	tick := time.NewTicker(fair.TickEvery)
	defer tick.Stop()
	for now := range tick.C {
		if !qs.update(now.UnixNano()) {
			return
		}
	}
}

// update updates all queues, and reports whether requests still wait.
func (qs *requestQueues) update(now int64) (more bool) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	clusters := qs.server.router.Table().Pools()
	for state := range qs.clusters {
		i := slices.IndexFunc(clusters, func(c *balancer.Cluster) bool { return c.State.PoolState == state })
		if i >= 0 {
			qs.clusters[state] = clusters[i]
		}
		// Requests that wait for a place go on waiting while Jetway stops. In an upgrade, the members
		// would otherwise get the whole flood.
		failed := func() (failed bool) {
			defer func() { qs.server.logPanic("request queue", recover()) }()
			failed = true
			qs.clusters[state].UpdateQueue(now) // also if it is gone, because its members can still serve
			return i < 0
		}()
		if failed || qs.server.draining.Load() { // no member will come
			state.OpenLobby()
		}
		if state.Waiting() == 0 {
			delete(qs.clusters, state)
		}
	}
	qs.runs = len(qs.clusters) > 0
	return qs.runs
}
