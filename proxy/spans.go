package proxy

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/proxy/trace"
	"jetway/tenant"
)

// This file makes the spans of a request. Whether they are stored is certain only at its end, so each request
// notes the little that is needed for them.

// attemptSpansMax limits the spans of a request that waits for a restart. The last attempt always has one.
const attemptSpansMax = 16

// requestTrace is the trace of one request.
type requestTrace struct {
	settings *trace.Settings // nil: there are no traces, and the rest is invalid
	trace.Context
	inHead   trace.SpanID // the attempt that request.toMember names
	attempts []tracedAttempt
	login    tracedAttempt // the request to a login service; its id is zero if there was none
}

type tracedAttempt struct {
	id       trace.SpanID
	endpoint *balancer.Endpoint
	toSite   bool
	begin    time.Time
	end      time.Time // zero: with the request
	status   int       // 0: no response
	fault    fault
	ofCall   string // see grpcCall.failure
}

// UseTracer makes requests report to t. Call it before Run.
func (s *Server) UseTracer(t *trace.Tracer) { s.tracer = t }

// beginTrace reads the trace context.
func (r *request) beginTrace() {
	t := &r.trace
	if t.settings = r.server.tracer.Settings(); t.settings == nil {
		return
	}
	t.inHead = trace.NewSpanID()
	t.settings.Begin(&t.Context, &r.head.Header, r.conn.headerRules.Trusted)
}

// isSampled reports whether the request is stored even if it does not fail. Its tenant must be known.
func (r *request) isSampled() bool {
	t, found := &r.trace, &r.decision.Tenant
	t.Sampled = t.Sampled || found.Outcome != tenant.None && r.server.tracer.Tenants.Follows(found.Name(), found.Identity(), r.startedAt)
	return t.Sampled
}

// appendHead appends the client's headers for a member or another site, with Jetway's trace context.
func (r *request) appendHead(b, target []byte, withTenant bool) []byte {
	t := &r.trace
	if t.settings == nil {
		return r.head.AppendHead(b, target, withTenant)
	}
	r.isSampled()
	t.DropReplaced(&r.head.Header)
	return t.AppendHeader(r.head.AppendHead(b, target, withTenant), t.inHead)
}

// beginSpan begins the span of an attempt, and names it in the headers.
func (a *attempt) beginSpan() {
	r, t := a.request, &a.request.trace
	if len(t.attempts) > 0 {
		old := t.inHead
		t.inHead = trace.NewSpanID()
		t.ReplaceSpan(r.toMember[:r.headLength], old, t.inHead)
	}
	t.attempts = append(t.attempts[:min(len(t.attempts), attemptSpansMax-1)], tracedAttempt{id: t.inHead, endpoint: a.endpoint, toSite: r.goesElsewhere(), begin: r.conn.recentTime})
}

func (a *attempt) endSpan(f *fault) {
	r := a.request
	s := &r.trace.attempts[len(r.trace.attempts)-1]
	if s.fault = *f; *f != noFault {
		s.end = time.Now()
	}
	if *f == noFault || *f == filterReplied || r.phase > phaseWait { // the cache can reply in place of the member
		s.status = a.head.Status
	}
}

// failure returns the error.type of a span; empty: it has not failed. It is no error of the server if it refuses a client.
func failure(f fault, status int) string {
	switch {
	case f != noFault && f != filterReplied && f.status() >= 500:
		return f.code()
	case status >= 500:
		return strconv.Itoa(status)
	}
	return ""
}

// failure returns the error.type of the request's own span. A client also sees a failure in a response that is cut off, and in the
// status of a gRPC call.
func (x *exchange) failure() string {
	r := &x.request
	switch problem := failure(x.fault, x.response.status); {
	case problem != "":
		return problem
	case x.response.started && x.fault != noFault && x.fault != clientGone:
		return r.describe(x.fault).code
	}
	return r.grpc.failure(x.fault)
}

// recordTrace queues the spans of a request that has ended after this time, if it is to be stored.
func (x *exchange) recordTrace(total time.Duration) {
	r, t := &x.request, &x.request.trace
	problem := x.failure()
	failed := problem != "" && r.phase != phaseHeaders && !r.site.givenBack || len(t.attempts) > 1 // a retry hides an error
	count := 1 + len(t.attempts)
	if t.login.id != (trace.SpanID{}) {
		count++
	}
	if !r.isSampled() && !(failed && t.settings.KeepsErrors) || !r.server.tracer.HasRoom(count) {
		return
	}
	method, methodName := spanMethod(r.head.Method)
	begin := r.startedAt.Add(-r.conn.headerReadTime)
	spans := make([]trace.Span, 1, count)
	spans[0] = trace.Span{Trace: t.Trace, ID: trace.NewSpanID(), Parent: t.Parent, State: t.State(&r.head.Header), Name: methodName, Failed: problem != "", Begin: begin, End: begin.Add(total)}
	own := &spans[0]
	common := r.commonAttributes(method)
	own.Attributes = append(x.appendRequestAttributes(append(make([]trace.Attribute, 0, 24), common...)), trace.Text("error.type", problem))
	if method != methodName {
		own.Attributes = append(own.Attributes, trace.Text("http.request.method_original", r.head.Method))
	}
	if h := r.decision.Host; h != nil {
		route := cmp.Or(r.filters.RulePath(), h.Folder(), "/")
		own.Name += " " + strings.TrimSuffix(h.Pattern, h.Folder()) + route
		own.Attributes = append(own.Attributes, trace.Text("http.route", route))
	}
	for i, a := range t.attempts {
		s := trace.Span{Trace: t.Trace, ID: a.id, Parent: own.ID, State: own.State, IsAttempt: true, Begin: a.begin, End: cmp.Or(a.end, own.End)}
		if i == len(t.attempts)-1 {
			a.ofCall = r.grpc.failure(noFault)
		}
		a.describe(&s, methodName, common, i)
		spans = append(spans, s)
	}
	if t.login.id != (trace.SpanID{}) {
		spans = append(spans, t.login.loginSpan(own))
	}
	r.server.tracer.Add(spans)
}

// spanMethod returns the method for an attribute and for a name. Clients must not be able to invent names.
func spanMethod(sent []byte) (attribute, name string) {
	known := [...]string{"GET", "POST", "PUT", "HEAD", "DELETE", "PATCH", "OPTIONS", "QUERY", "CONNECT", "TRACE"}
	if i := slices.Index(known[:], string(sent)); i >= 0 {
		return known[i], known[i]
	}
	return "_OTHER", "HTTP"
}

// commonAttributes returns what all spans of the request have.
func (r *request) commonAttributes(method string) []trace.Attribute {
	list := append(make([]trace.Attribute, 0, 6), trace.Text("http.request.method", method), trace.Number("jetway.queue_us", r.waited.Microseconds()))
	d := &r.decision
	if d.Host != nil {
		list = append(list, trace.Text("jetway.service", d.Service()))
	}
	if d.Host != nil && d.Tenant.Outcome != tenant.None {
		list = append(list, trace.Text("jetway.tenant", d.Tenant.Name()))
	}
	if d.Cluster != nil && d.Cluster.Config.HasDomain() {
		list = append(list, trace.Text("jetway.domain", d.Cluster.Config.Key.Domain), trace.Text("jetway.sub_domain", d.Cluster.Config.Key.SubDomain))
	}
	return list
}

// appendRequestAttributes leaves out the query, which can have secrets.
func (x *exchange) appendRequestAttributes(list []trace.Attribute) []trace.Attribute {
	r, scheme := &x.request, "http"
	if r.clientUsesHTTPS() {
		scheme = "https"
	}
	list = append(list, trace.Text("url.scheme", scheme), trace.Text("network.protocol.version", r.protocolVersion()),
		trace.Text("client.address", r.forwarding.Client.String()), trace.Text("jetway.request_id", r.id()), trace.Text("jetway.reason", r.describe(x.fault).code))
	if r.phase != phaseHeaders {
		agent, _ := r.head.Field("user-agent", 0)
		list = append(list, trace.Text("server.address", r.head.Host), trace.Text("url.path", r.pathWithoutSecrets()), trace.Text("user_agent.original", agent))
	}
	if status := x.response.status; status > 0 {
		list = append(list, trace.Number("http.response.status_code", int64(status)))
	}
	if e := x.attempt.endpoint; e != nil {
		list = append(list, trace.Text("jetway.member", e.Upstream.Member().ID))
	}
	return list
}

// describe fills in the span of the attempt with this index.
func (a *tracedAttempt) describe(s *trace.Span, method string, common []trace.Attribute, index int) {
	m, problem := a.endpoint.Upstream.Member(), cmp.Or(failure(a.fault, a.status), a.ofCall)
	if s.Name, s.Failed = method+" "+m.Domain, problem != ""; a.toSite {
		s.Name = method + " other site"
	}
	s.Attributes = append(append(make([]trace.Attribute, 0, len(common)+7), common...), trace.Text("jetway.member", m.ID),
		trace.Text("jetway.reason", a.fault.code()), trace.Text("error.type", problem), trace.Text("server.address", m.Host))
	if _, port, err := net.SplitHostPort(a.endpoint.Address); err == nil {
		n, _ := strconv.ParseInt(port, 10, 64) // the address is valid
		s.Attributes = append(s.Attributes, trace.Number("server.port", n))
	}
	if a.status > 0 {
		s.Attributes = append(s.Attributes, trace.Number("http.response.status_code", int64(a.status)))
	}
	if index > 0 {
		s.Attributes = append(s.Attributes, trace.Number("http.request.resend_count", int64(index)))
	}
}

// loginSpan returns the span of the request to a login service.
func (a *tracedAttempt) loginSpan(parent *trace.Span) trace.Span {
	s := trace.Span{Trace: parent.Trace, ID: a.id, Parent: parent.ID, State: parent.State, Name: "GET forward_auth", IsAttempt: true, Failed: a.status == 0, Begin: a.begin, End: a.end}
	result := trace.Number("http.response.status_code", int64(a.status))
	if s.Failed {
		result = trace.Text("error.type", filter.LoginUnavailable().Reason)
	}
	s.Attributes = []trace.Attribute{trace.Text("http.request.method", "GET"), result}
	return s
}

// protocolVersion returns the version of the client's protocol as OpenTelemetry writes it: 1.0, 1.1, 2 or 3.
func (r *request) protocolVersion() string {
	version := r.protocol()[len("HTTP/"):]
	if r.conn.carrier != nil {
		return strings.TrimSuffix(version, ".0")
	}
	return version
}
