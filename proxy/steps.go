package proxy

import (
	"bytes"
	"net/netip"
	"time"

	"jetway/tenant"
	"jetway/tenant/admission"
	"jetway/tenant/meter"
)

// decide takes a request through all steps before a member is chosen, until one returns a fault. f is
// the result of reading the headers.
//
// Real requests and explain both use it. A step sends and counts nothing if request.dryRun is set.
func (x *exchange) decide(head []byte, f fault) fault {
	if f = x.parse(head, f); f != noFault {
		return f
	}
	for _, step := range [...]func(*exchange) fault{
		(*exchange).requireMemory,
		(*exchange).respondToChallenge,
		(*exchange).checkBlock,
		(*exchange).findAdminHost,
		(*exchange).checkPath,
		(*exchange).redirectListener,
		(*exchange).findHost,
		(*exchange).filterEarly,
		(*exchange).findDomain,
		(*exchange).awaitChange,
		(*exchange).redirectDomain,
		(*exchange).filterRouted,
		(*exchange).checkMaintenance,
		(*exchange).checkState,
		(*exchange).checkResidency,
		(*exchange).useOwnPath,
		(*exchange).requireMember,
		(*exchange).useClusterTimeouts,
		(*exchange).dropClientCert,
		(*exchange).dropLoginHeaders,
		(*exchange).checkQuota,
		(*exchange).admit,
		(*exchange).selectUpgrade,
		(*exchange).filterRequest,
		(*exchange).checkReserved,
		(*exchange).findSession,
		(*exchange).admitFromSite,
		(*exchange).collectBody,
	} {
		if f = step(x); f != noFault {
			return f
		}
	}
	return noFault
}

// parse parses the headers, finds the client, and loads the routing table.
func (x *exchange) parse(head []byte, f fault) fault {
	r := &x.request
	r.headBytes, r.sentHead = len(head), head
	if f == noFault {
		f = fault(r.head.Parse(head, r.conn.headerRulesFor(r.config)))
	}
	if f == noFault {
		r.head.StartBody(&r.body) // before a fault after which the connection stays
		f = r.findClient()
	}
	r.beginTrace()
	if r.conn.carrier != nil || r.isPassedOn() {
		x.findGRPCCall() // also after a fault, which the client must understand
	}
	if f != noFault {
		r.describeRefused()
		return f
	}
	if r.head.RawHost == nil {
		r.head.RawHost = r.conn.localHost()
	}
	if r.takesAmounts() {
		r.dropAmounts()
	}
	r.phase = phaseRoute
	if r.table = r.firstTable; r.table == nil {
		r.table = r.server.router.Table()
	}
	r.generation = r.table.Generation()
	return noFault
}

// findClient reads what a trusted proxy or another site says about the client.
func (r *request) findClient() fault {
	if !r.conn.headerRules.Trusted {
		return noFault
	}
	r.forwarding = r.head.Forwarding(r.conn.addr, r.config.trusts)
	if r.conn.fromSite {
		return r.readArrival()
	}
	if r.forwarding.Client != r.conn.addr {
		r.head.Drop("x-real-ip") // many proxies leave that of the client as it is
	}
	return noFault
}

func (x *exchange) requireMemory() fault {
	return faultIf(x.request.server.memory.full.Load(), overloaded)
}

// checkPath refuses a path that members could read in different ways, if this can matter.
func (x *exchange) checkPath() fault {
	h := &x.request.head
	if tenant.PathAmbiguity(h.Path) == "" || h.RemoveDots() && tenant.PathAmbiguity(h.Path) == "" {
		return noFault
	}
	return faultIf(x.request.table.ReadsPaths(h.Host) || bytes.HasPrefix(h.Path, []byte(acmePath)) || !tenant.HasHarmlessDots(h.Path), badPath)
}

// checkMaintenance keeps clients out of a service that an operator has closed.
func (x *exchange) checkMaintenance() fault {
	r := &x.request
	r.forwarding.Passes(func(client netip.Addr) bool {
		r.maintenance = r.server.router.ClosedFor(r.decision.Service(), client)
		return r.maintenance == nil
	})
	return faultIf(r.maintenance != nil && x.routed != unknownHost, inMaintenance)
}

// requireMember ends a request that routing has refused. If it only lacks a member, a filter can still respond.
func (x *exchange) requireMember() fault {
	if (x.routed == noMember || x.routed == noPortForListener) && x.request.filters.HasRequest() {
		return noFault
	}
	return x.lacksMember()
}

// lacksMember returns the fault of routing, unless the request can wait for a member, or go to another site.
func (x *exchange) lacksMember() fault {
	r, f := &x.request, x.routed
	switch {
	case f != noMember && f != noPortForListener:
	case !r.decision.Cluster.Config.HasDomain():
		return noDomainForTenant
	case r.canQueue(f), r.mayLeave(r.table):
		return noFault
	case !r.dryRun:
		r.decision.Cluster.State.Unavailable.Add(1)
		if f == noMember && !r.isPassedOn() && r.table.MayOrderMembers(&r.decision) && r.hasQuotaLeft() { // an elastic cluster without a queue must wake too
			r.decision.Cluster.State.LoadMeter.Refused.Add(1)
		}
	}
	return f
}

// hasQuotaLeft counts nothing.
func (r *request) hasQuotaLeft() bool {
	plan := r.quotaPlan()
	if plan == nil || !r.obeysQuota() {
		return true
	}
	var room [meter.LabelMax]byte
	_, admitted := r.server.meter.Admit(r.appendLabel(room[:0]), r.decision.Service(), plan, false)
	return admitted
}

// admit applies the limits of tenant and client. The request counts from now on, until endCount.
func (x *exchange) admit() fault {
	r := &x.request
	if r.dryRun {
		_, result, _ := r.table.PeekAdmission(&r.decision, r.routing.Now)
		return faultIf(result != admission.Admitted && !r.decision.Cluster.Config.LimitsDryRun, tenantLimitReached)
	}
	if r.decision.WasHeld {
		if f := r.admitHeld(); f != noFault {
			return f
		}
	} else if !r.conn.background && r.table.Admit(&r.decision, r.routing.Now) != admission.Admitted {
		return tenantLimitReached
	}
	x.cluster, x.foreign = r.decision.Cluster, r.isForeign()
	switch {
	case x.foreign:
		x.cluster.BeginForeign()
	case x.cluster.Config.Elastic: // an earlier wait, as in a pause, would count all at once, like a burst
		x.cluster.BeginRequest(time.Now())
	default:
		x.cluster.BeginRequest(r.startedAt)
	}
	return noFault
}

// selectUpgrade finds the protocol to which the member may change the connection.
func (x *exchange) selectUpgrade() fault {
	x.request.head.SelectUpgrade(x.request.decision.Cluster.Config.Upgrades)
	return noFault
}

// findSession finds the member of the session. A request that waits for the first member of its cluster
// does this afterwards, see beginShare.
func (x *exchange) findSession() fault {
	r, lacksMember := &x.request, x.routed != noFault
	if lacksMember && !r.mayLeave(r.table) {
		return noFault
	}
	f := r.affinity.findSession(r.table.FailOverEnabled())
	if f != noFault && lacksMember {
		r.stayHere()
		return noFault
	}
	return f
}
