package proxy

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
	"jetway/tenant"

	"github.com/rs/zerolog"
)

const (
	failureLogsMax   = 5   // messages per minute for each fault; clients can cause any number
	loggedLineMax    = 200 // bytes of a line in a message
	failureLogWindow = time.Minute
)

// failureLogLimiter limits the messages about failed requests.
type failureLogLimiter struct {
	mu          sync.Mutex // guards what follows
	windowStart time.Time  // when the current minute began
	logged      int
	suppressed  int // since the last message
}

// allow reports whether a message may be logged, and how many were dropped
// before it.
func (l *failureLogLimiter) allow(now time.Time) (ok bool, dropped int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.windowStart) >= failureLogWindow {
		l.windowStart, l.logged = now, 0
	}
	if l.logged == failureLogsMax {
		l.suppressed++
		return false, 0
	}
	l.logged++
	dropped, l.suppressed = l.suppressed, 0
	return true, dropped
}

// responseRecord has the mistakes in the responses of one endpoint.
type responseRecord struct {
	corrected          [http1.MistakeCount]atomic.Uint64
	invalid            atomic.Pointer[InvalidResponse] // the latest one; nil: none
	sendsForbiddenBody atomic.Bool                     // a body or an invalid response has followed a response without one
}

// InvalidResponse says why a client got 502 instead of a member's response.
type InvalidResponse struct {
	Time time.Time
	Rule string // the rule of HTTP that it broke
}

// LastInvalidResponse returns the latest invalid response of an endpoint, nil
// if there was none.
func LastInvalidResponse(e *balancer.Endpoint) *InvalidResponse {
	if p, ok := e.ConnPool.(*endpointPool); ok {
		if r := p.responses.Load(); r != nil {
			return r.invalid.Load()
		}
	}
	return nil
}

// noteForbiddenBody is called at the end of a response.
func (a *attempt) noteForbiddenBody() {
	r, mc := a.request, a.mc
	if mc.lastHadNoBody = string(r.head.Method) == "HEAD" || a.head.Status == 204 || a.head.Status == 304; mc.lastHadNoBody && a.input.Len() > 0 {
		mc.pool.responseRecord().sendsForbiddenBody.Store(true) // next time, that body can be late
	}
}

// mayGetForbiddenBody reports whether the member may still send a body that its response must not have. Each response to HEAD
// announces one, so only a member that seems to have sent one before is suspected. A login needs its connection in any case.
func (a *attempt) mayGetForbiddenBody() bool {
	if mc := a.mc; mc.lastHadNoBody && !mc.authenticated {
		if record := mc.pool.responses.Load(); record != nil && record.sendsForbiddenBody.Load() {
			return true
		}
	}
	return a.head.AnnouncesForbiddenBody()
}

// hasUselessBody reports whether the request has a body for which its method has no use (RFC 9110, 9.3). Some members do not
// read that, and take it for the beginning of the next request, which can be another tenant's.
func (r *request) hasUselessBody() bool {
	if !r.head.Chunked && r.head.ContentLength <= 0 {
		return false
	}
	switch string(r.head.Method) {
	case "GET", "HEAD", "DELETE", "OPTIONS", "TRACE":
		return true
	}
	return false
}

// asksMemberToClose reports whether the member gets "Connection: close". A login needs its connection, but a client's word is no login.
func (r *request) asksMemberToClose() bool {
	c := r.decision.Cluster
	return c != nil && r.head.Upgrade == "" && (c.Config.NoKeepAlive || r.hasUselessBody() && !c.State.LogsInConnections.Load())
}

// mayHaveUnreadBody reports whether the connection must end because of a useless body.
func (a *attempt) mayHaveUnreadBody() bool {
	return a.request.hasUselessBody() && !(a.mc.authenticated && a.request.decision.Cluster.State.LogsInConnections.Load())
}

// responseRecord returns the record of the endpoint, and creates it if needed.
func (p *endpointPool) responseRecord() *responseRecord {
	if p.responses.Load() == nil {
		p.responses.CompareAndSwap(nil, &responseRecord{})
	}
	return p.responses.Load()
}

// countMistake counts a mistake that Jetway has corrected. It logs the first one
// of each kind.
func (a *attempt) countMistake(m http1.Mistake, line []byte) {
	if a.mc.pool.responseRecord().corrected[m].Add(1) == 1 {
		code, rule := m.Describe()
		a.describe(a.request.server.log.Warn(), rule, line).Str("mistake", code).Msg("corrected a malformed response of a member; please repair the application")
	}
}

// correctedSeries identifies a counter of corrected responses.
type correctedSeries struct {
	domain, member string
	mistake        http1.Mistake
}

// correctedSeriesMax is the largest number of these counters.
const correctedSeriesMax = 10000

// correctedResponses returns how many responses of each member were corrected.
// Only members that made mistakes have counters.
func (s *Server) correctedResponses() map[correctedSeries]uint64 {
	sums := map[correctedSeries]uint64{}
	for p := range s.endpointPools() {
		record := p.responses.Load()
		if record == nil || len(sums) >= correctedSeriesMax {
			continue
		}
		member := p.endpoint.Upstream.Member()
		for m := range record.corrected {
			if n := record.corrected[m].Load(); n > 0 {
				sums[correctedSeries{strings.ToValidUTF8(member.Domain, "?"), strings.ToValidUTF8(member.ID, "?"), http1.Mistake(m)}] += n
			}
		}
	}
	return sums
}

// invalid records the rule that a response breaks, and logs it with the line.
func (a *attempt) invalid(rule string, line []byte) fault {
	a.brokenRule = rule
	now := time.Now()
	record := a.mc.pool.responseRecord()
	if record.invalid.Store(&InvalidResponse{now, rule}); a.mc.lastHadNoBody && !bytes.HasPrefix(a.input.Unread(), []byte("HTTP/")) {
		record.sendsForbiddenBody.Store(true)
	}
	if e := a.request.server.failureEvent(invalidResponse); e != nil {
		a.describe(e, rule, line).Bytes("request_id", a.request.id()).Msg("rejected an invalid response of a member; the client gets status 502 or an incomplete response; rule and line say what is wrong")
	}
	return invalidResponse
}

// logFailure logs the request ID of an error response of Jetway, so that an
// operator finds the request that a user reports. The access log has it too, and
// without a limit.
func (x *exchange) logFailure() {
	r, f, status := &x.request, x.fault, x.response.status
	if f <= unknownHost || f == invalidResponse || f.info().foreignText || f.status() < 500 || status != f.status() || x.response.bytes == 0 || r.config.accessLog != nil {
		return // the client's mistake, logged elsewhere, or no error response
	}
	e := r.server.failureEvent(f)
	if e == nil {
		return
	}
	e = e.Bytes("request_id", r.id()).Int("status", status).Str("reason", f.code()).
		Bytes("host", r.head.Host).Str("path", escapeLine(r.pathWithoutSecrets()))
	if c := r.decision.Cluster; c != nil {
		e = e.Str("domain", c.Config.Key.Domain).Str("sub_domain", c.Config.Key.SubDomain)
	}
	if x.attempt.endpoint != nil {
		e = e.Str("member", x.attempt.endpoint.Upstream.Member().ID)
	}
	e.Msg("a request failed; the client got an error page with this request ID")
}

// failureEvent begins a log message about a failed request; nil: there were too many.
func (s *Server) failureEvent(f fault) *zerolog.Event { return s.failureLogsPerFault[f].warn(&s.log) }

// warn begins a warning; nil: there were too many.
func (l *failureLogLimiter) warn(log *zerolog.Logger) *zerolog.Event {
	ok, dropped := l.allow(time.Now())
	if !ok {
		return nil
	}
	e := log.Warn()
	if dropped > 0 {
		e = e.Int("suppressed_lines", dropped)
	}
	return e
}

// describe adds the response and the rule that it breaks to a log message.
func (a *attempt) describe(e *zerolog.Event, rule string, line []byte) *zerolog.Event {
	m := a.endpoint.Upstream.Member()
	e = e.Str("domain", m.Domain).Str("member", m.ID).Str("address", a.endpoint.Address).
		Str("path", escapeLine(a.request.pathWithoutSecrets())).Str("rule", rule)
	if line != nil {
		e = e.Str("line", escapeLine(hideCredential(line, a.request.sendsHeader)))
	}
	return e
}

// pathWithoutSecrets returns the path for the log and for spans: without tokens, and without parameters such as jsessionid.
func (r *request) pathWithoutSecrets() []byte {
	path, _, _ := bytes.Cut(r.head.Path, []byte(";"))
	return tenant.HideTokens(path)
}

// sendsHeader reports whether the client or a filter has set a header.
func (r *request) sendsHeader(name string) bool {
	return r.filters.ChangesHeader(name) || slices.ContainsFunc(r.head.Fields, func(f http1.Field) bool { return http1.SameHeader(f.Name, name) })
}

// hideCredential removes the value of a cookie or of a header such as Authorization, and the parameters of a redirect, because logs never have these.
// Any header of the request can be a credential, unless it describes the message.
func hideCredential(line []byte, isOfRequest func(name string) bool) []byte {
	name, _, hasValue := bytes.Cut(line, []byte(":"))
	if i := bytes.IndexByte(line, '='); i >= 0 && http1.EqualFold(bytes.TrimSpace(name), []byte("set-cookie")) {
		return append(line[:i+1:i+1], "..."...)
	}
	lower := strings.ToLower(string(bytes.TrimSpace(name)))
	isRepeated := !strings.HasPrefix(lower, "content-") && lower != "transfer-encoding" && lower != "connection" && lower != "upgrade" && isOfRequest(lower)
	if i := len(name); hasValue && (isRepeated || filter.HasCredential(lower)) {
		return append(line[:i+1:i+1], " ..."...)
	}
	if i := bytes.IndexAny(line, ";?"); i >= 0 && http1.EqualFold(bytes.TrimSpace(name), []byte("location")) {
		return append(line[:i+1:i+1], "..."...)
	}
	for i, c := range line {
		if end := i + len(";jsessionid="); c == ';' && end <= len(line) && http1.EqualFold(line[i:end], ";jsessionid=") {
			return append(line[:end:end], "..."...)
		}
	}
	return line
}

// escapeLine returns the beginning of a line in printable ASCII, without tokens: a member can repeat the URL.
func escapeLine(line []byte) string {
	line = tenant.HideTokens(line)
	text := strconv.QuoteToASCII(string(line[:min(len(line), loggedLineMax)]))
	return text[1 : len(text)-1]
}
