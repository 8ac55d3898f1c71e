package proxy

import (
	"strconv"
	"time"

	"jetway/balancer"
	"jetway/proxy/cache"
	"jetway/tenant"
	"jetway/tenant/admission"
	"jetway/tenant/meter"
)

// This file counts requests for their tenants, see package meter. A request is counted when it ends. A
// long one also counts its bytes as they pass, so that they are in the right period, and a crash loses few.
//
// A request that goes to another site counts only at the site that has its client.

// streamTimeMax is how much of a response body counts for member_seconds.
const streamTimeMax = 10 * time.Second

// counted says what the meter already has of a request.
type counted struct {
	in       int64 // bytes from the client; while an upload or a tunnel runs, its goroutine owns this
	out      int64 // bytes to the client
	status   bool
	admitted bool // by a quota
	keptOut  bool // a guard has ended it (a login, CORS or the client's address), or it has ended before its login
	gaveUp   bool // its client has left while a pause held it
	isHidden bool // the cache has responded in place of a failure

	queueTime, memberTime time.Duration
	longTime              time.Duration // at members, beyond memberTime
	longAfter             time.Duration // when the response of a tunnel or a long stream began; 0: it is none
	over                  meter.Exceeded
}

// Meter returns the counts of the tenants.
func (s *Server) Meter() *meter.Meter { return s.meter }

// count adds a sample for the tenant of the request. Names that neither the directory nor the configuration has count
// as none, because clients can invent any number of them. A name without the proof that its service takes counts only for
// the figures, or anybody could run up the bill of a tenant. So does that of a stranger who is kept out.
// A sample that is not of its domain says nothing about the members, such as one for a hit in the cache. Nor does one of another site.
func (r *request) count(s *meter.Sample, ofDomain bool) {
	if !r.conn.fromSite && !r.conn.background {
		r.countAnyway(s, ofDomain)
	}
}

func (r *request) countAnyway(s *meter.Sample, ofDomain bool) {
	d := &r.decision
	var room [meter.LabelMax]byte
	var label []byte
	if o := d.Tenant.Outcome; o == tenant.Known || o == tenant.Inactive || o == tenant.Super || o == tenant.Unknown && r.table.Lists(d.Host, &d.Tenant) {
		label, s.Plan, s.OnlyNamed = r.appendLabel(room[:0]), d.Tenant.Plan, d.IsOnlyNamed() || r.counted.keptOut && r.routing.Proven == ""
	} else if s.Unserved && (o == tenant.Unknown || o == tenant.LookupFailed) {
		s.Stranger = d.Tenant.Name()
	}
	if d.Host != nil {
		s.Service = d.Service()
	}
	if ofDomain && !r.isOfOtherSite() && d.Cluster != nil {
		s.Domain = d.Cluster.Config.Key.Domain
	}
	r.server.meter.Count(label, r.conn.shardKey, s)
}

func (r *request) appendLabel(b []byte) []byte {
	return meter.AppendLabel(b, r.decision.Tenant.Name(), r.decision.Tenant.Who())
}

// countReceived counts the bytes from the client so far. more are those of the body that r.body does not know yet.
func (r *request) countReceived(more int64) {
	var s meter.Sample
	if r.addReceived(&s, more); s.Counts[meter.BytesIn] > 0 {
		r.count(&s, true)
	}
}

func (r *request) addReceived(s *meter.Sample, more int64) {
	if all := int64(r.headBytes) + r.body.Received + more; all > r.counted.in {
		s.Counts[meter.BytesIn], r.counted.in = uint64(all-r.counted.in), all
	}
}

// countSent counts a response that has begun, and its bytes so far. more are those that the response does not know yet.
func (a *attempt) countSent(more int64) {
	var s meter.Sample
	r := a.request
	if !a.upload.started && r.phase != phaseTunnel {
		r.addReceived(&s, 0)
	}
	if r.addSent(&s, a.response, more); s.Counts != (meter.Counts{}) {
		r.count(&s, true)
	}
}

func (r *request) addSent(s *meter.Sample, w *response, more int64) {
	c := &r.counted
	if all := w.bytes + more; all > c.out {
		s.Counts[meter.BytesOut], c.out = uint64(all-c.out), all
	}
	if !c.status {
		s.Counts[meter.ClassOf(w.status)], s.Admitted, c.status = 1, c.admitted, true
	}
}

// addMemberTime notes the time of an attempt that began at from. respondedAt is zero if the member
// has not responded. The rest of a tunnel or a long stream is counted apart.
func (r *request) addMemberTime(from, respondedAt time.Time) {
	whole := time.Since(from)
	took := whole
	if wait := respondedAt.Sub(from); !respondedAt.IsZero() && (r.phase == phaseTunnel || took-wait > streamTimeMax) {
		took, r.counted.longAfter = wait, respondedAt.Sub(r.startedAt)
		if r.phase != phaseTunnel {
			took += streamTimeMax
		}
	}
	r.counted.memberTime += took
	r.counted.longTime += whole - took
}

// addLongTime adds the time beyond member_seconds. That of a connection which only waits makes no path costly.
func (r *request) addLongTime(s *meter.Sample) {
	long, isWork := micros(r.counted.longTime), r.routing.Rule.IsWork()
	list := r.amountBuffers.arrived[:0]
	if list.Add(meter.LongMicros, long); isWork {
		list.Add(meter.WorkMicros, long)
	}
	if s.Amounts, r.amountBuffers.arrived = list, list[:0]; isWork || r.head.Upgrade == "" && !r.routing.Rule.IsIdle() {
		s.PathMicros += long
	}
}

// countEnd counts all that is left of a request. total is its duration.
func (x *exchange) countEnd(total time.Duration) {
	r, c, status := &x.request, &x.request.counted, x.response.status
	s := meter.Sample{Ended: true, Took: total, Failed: status >= 500 && !x.isRefusedOnPurpose()}
	if x.foundClusterClosed() {
		r.decision.Cluster.State.WhileClosed.Add(1)
	}
	if c.longAfter > 0 {
		s.Took = r.conn.headerReadTime + c.longAfter
	}
	switch {
	case x.fault == noFault:
	case x.fault == clientGone:
		if s.Reason = x.fault.code(); c.gaveUp { // no limit has seen it, so clients that try again could use up a quota
			s.Counts[meter.Refused] = 1
		}
	case x.response.started:
		s.Reason, s.Failed = r.describe(x.fault).code, x.fault.endedBy() == "member"
	case status >= 400:
		s.Limited = x.fault == tenantLimitReached
		if s.Reason = r.describe(x.fault).code; !c.status {
			s.Counts[meter.Refused] = 1
		}
		if usual := x.fault.status(); x.fault.info().byOperator && status >= 500 && usual < 500 {
			r.countForReleases(meter.OrderedAs5xx)
		} else if x.fault.info().byOperator && status < 500 && usual >= 500 {
			r.countForReleases(meter.OrderedAs4xx)
		}
		s.Unserved, s.Barred = s.Reason != "credential_required" && s.Reason != "login_refused", x.isBarred()
	}
	s.Unserved = s.Unserved || s.Failed
	s.Counts[meter.MemberMicros], s.Counts[meter.QueueMicros] = micros(c.memberTime), micros(c.queueTime)
	if s.IsIdle = r.routing.Rule.IsIdle(); !s.IsIdle {
		s.PathMicros = s.Counts[meter.MemberMicros]
	}
	if s.Method, s.Path = r.head.Method, r.head.Path; c.longTime > 0 {
		r.addLongTime(&s)
	}
	r.addReceived(&s, 0)
	r.addSent(&s, &x.response, 0)
	r.count(&s, !c.gaveUp && (r.reply == nil || r.reply.Reason != "" || r.filters.CacheResult() == cache.Revalidated.String()))
}

// countUnseen counts a result that no client gets, because the cache has hidden it or has asked for it. Otherwise a broken
// version would pass its release for as long as old responses last.
func (x *exchange) countUnseen() {
	switch r := &x.request; {
	case r.counted.isHidden || x.fault == noMember:
		r.countForReleases(meter.UnseenFailed)
	case x.attempt.endpoint == nil:
	case x.response.status >= 500 || x.response.started && x.fault.endedBy() == "member":
		r.countForReleases(meter.UnseenFailed)
	default:
		r.countForReleases(meter.UnseenServed)
	}
}

// countForReleases adds 1 to an amount of the figures.
func (r *request) countForReleases(amount string) {
	if !r.conn.fromSite {
		s := meter.Sample{Unbilled: true, Amounts: append(r.amountBuffers.arrived[:0], meter.Amount{Name: amount, N: 1})}
		r.amountBuffers.arrived = s.Amounts[:0]
		r.countAnyway(&s, true)
	}
}

// isBarred reports whether the state or the quota of the tenant has refused the request, and will refuse the next ones.
func (x *exchange) isBarred() bool {
	f := x.fault
	return f == tenantSuspended || f == tenantInMaintenance || f == inactiveTenant || f == overQuota && !x.request.counted.over.IsReserved
}

// isRefusedOnPurpose reports whether an operator has caused the response.
func (x *exchange) isRefusedOnPurpose() bool {
	return x.fault.info().byOperator || x.foundClusterClosed()
}

func (x *exchange) foundClusterClosed() bool {
	cluster := x.request.decision.Cluster
	return x.fault == noMember && cluster != nil && cluster.IsClosed()
}

func micros(d time.Duration) uint64 {
	return uint64((max(d, 0) + time.Microsecond/2) / time.Microsecond)
}

// checkQuota refuses the request of a tenant that has used up a quota of its own or of its plan.
func (x *exchange) checkQuota() fault {
	r := &x.request
	plan := r.quotaPlan()
	if plan == nil {
		return noFault
	}
	var room [meter.LabelMax]byte
	label := r.appendLabel(room[:0])
	over, admitted := r.server.meter.Admit(label, r.decision.Service(), plan, !r.dryRun)
	if r.counted.admitted = admitted; admitted && plan.LimitsAmounts() {
		over, admitted = r.reserve(label, plan)
	} else if !admitted {
		over = r.longestQuota(label, plan, over)
	}
	r.counted.over = over
	return faultIf(!admitted && !over.IsReserved && r.enforceQuota(), overQuota)
}

// longestQuota returns over, or the quota of an amount that is used up too and begins again later.
func (r *request) longestQuota(label []byte, plan *tenant.Plan, over meter.Exceeded) meter.Exceeded {
	var room [8]tenant.AmountLimit
	for _, l := range plan.AppendAmountLimits(room[:0]) {
		if l.Period < over.Period && l.Limits(r.decision.Service()) && r.server.meter.AmountUsed(label, &l) >= l.Limit {
			return meter.Exceeded{Period: l.Period, Amount: l.Name, Limit: l.Limit}
		}
	}
	return over
}

// checkReserved refuses a request for what others have reserved, but only if neither the cache nor a rule has responded.
func (x *exchange) checkReserved() fault {
	r := &x.request
	if !r.counted.over.IsReserved {
		return noFault
	}
	plan := r.quotaPlan() // quotas and reservations can have changed while it has waited for the cache
	if r.counted.over = (meter.Exceeded{}); plan == nil {
		return noFault
	}
	var room [meter.LabelMax]byte
	over, admitted := r.reserve(r.appendLabel(room[:0]), plan)
	r.counted.over = over
	return faultIf(!admitted && r.enforceQuota(), overQuota)
}

// enforceQuota reports whether a request over a quota is refused, and counts one that only limits.dry_run saves.
func (r *request) enforceQuota() bool {
	if c := r.decision.Cluster; c.Config.LimitsDryRun && !r.dryRun && !r.isOpenWhen("over_quota") {
		c.State.WouldLimit[balancer.LimitedQuota].Add(1)
	}
	return r.obeysQuota()
}

func (r *request) obeysQuota() bool {
	return !r.decision.Cluster.Config.LimitsDryRun && !r.isOpenWhen("over_quota")
}

// quotaPlan returns the quotas that count for the request; nil: none.
func (r *request) quotaPlan() *tenant.Plan {
	if !r.server.meter.HasQuotas() || r.conn.fromSite || r.conn.background || r.decision.IsOnlyNamed() {
		return nil
	}
	if plan := r.table.Tenants().QuotaPlan(&r.decision.Tenant); plan.HasQuota() {
		return plan
	}
	return nil
}

// appendQuotaHeaders says which quota is used up, and when it begins again. See appendRateLimitHeaders.
func (r *request) appendQuotaHeaders(b []byte) []byte {
	over := &r.counted.over
	if over.IsReserved {
		return r.appendAllowances(r.appendRetryAfter(b, 1))
	}
	from, to := r.server.meter.Bounds(over.Period)
	wait := max(to.Unix()-r.startedAt.Unix(), 1)
	b = r.appendRetryAfter(b, wait)
	if over.Kind == meter.UseMemberMicros { // the fields have no unit for it
		return b
	}
	name, unit := `"`+over.Period.Quota()+`"`, ""
	if over.Amount != "" {
		name = `"` + over.Period.Quota() + "-" + over.Amount + `"`
	}
	if over.Kind == meter.UseBytes {
		unit = `;qu="content-bytes"`
	}
	return append(b, "RateLimit-Policy: "+name+";q="+strconv.FormatInt(over.Limit, 10)+unit+";w="+strconv.FormatInt(to.Unix()-from.Unix(), 10)+
		"\r\nRateLimit: "+name+";r=0;t="+strconv.FormatInt(wait, 10)+"\r\n"...)
}

// appendRetryAfter appends the seconds that a quota makes the client wait, or more if a rate would still refuse it then.
func (r *request) appendRetryAfter(b []byte, wait int64) []byte {
	if _, result, limit := r.table.PeekAdmission(&r.decision, r.routing.Now); result != admission.Admitted {
		wait = max(wait, int64((limit.RetryAfter+time.Second-1)/time.Second))
	}
	return append(strconv.AppendInt(append(b, "Retry-After: "...), wait, 10), "\r\n"...)
}
