package proxy

import (
	"bytes"
	"cmp"
	"context"
	"sync"
	"time"

	"jetway/proxy/accesslog"
	"jetway/proxy/http1"
)

// phase is the last step that a request reached.
type phase uint8

const (
	phaseHeaders  phase = iota // reading and checking the headers
	phaseRoute                 // finding tenant, domain and session, and checking limits
	phaseConnect               // choosing a member and connecting to it
	phaseWait                  // waiting for the member's response
	phaseResponse              // sending the response to the client
	phaseTunnel                // upgraded connection: data flows in both directions
	phaseDone                  // the complete response was sent
)

// String returns the phase as one lower-case word.
func (p phase) String() string {
	return [...]string{"headers", "route", "connect", "wait", "response", "tunnel", "done"}[p]
}

// record updates latency metrics, the counts of the tenant and the access log after the
// last byte was written, and tells the filters.
func (x *exchange) record() {
	r, c := &x.request, x.request.conn
	if x.fault == siteCheck {
		return // there is one every second
	}
	if c.background || r.counted.isHidden {
		x.countUnseen()
	}
	if c.background {
		if r.filters.HasDone() {
			r.filters.RunDone(&accesslog.Outcome{RoutingDecision: &r.decision, Status: x.response.status})
		}
		return
	}
	took := time.Since(r.startedAt)
	total := c.headerReadTime + took
	c.recentTime = r.startedAt.Add(took)                                         // the idle time begins
	if cluster := r.decision.Cluster; cluster != nil && r.phase != phaseTunnel { // a tunnel's duration is not a latency
		cluster.State.Latency.Observe(c.shardKey, total)
	}
	if x.fault == filterReplied && r.reply.Reason == "" {
		x.fault = noFault // a filter has served it
	}
	switch {
	case x.fault == noFault:
		r.phase = phaseDone
	case x.clientSeesFault():
		x.logFailure()
	}
	if r.trace.settings != nil {
		x.recordTrace(total)
	}
	x.countEnd(total)
	log := r.config.accessLog
	logs, tellsFilters := log != nil && log.ShouldLog(x.response.status, total), r.filters.HasDone()
	if !logs && !tellsFilters {
		return
	}
	a, end := &x.attempt, cmp.Or(x.fault, x.bodyCut)
	if x.outcome == nil {
		x.outcome = new(accesslog.Outcome)
	}
	*x.outcome = accesslog.Outcome{
		StartedAt: r.startedAt, Client: r.forwarding.Client, Listener: c.listener.state.Load().Name, TLS: c.tls, SNI: c.sni,
		Method: r.head.Method, Target: r.head.Target, Host: r.head.Host, Protocol: r.protocol(), RequestID: r.id(),
		Generation: r.generation, RoutingDecision: &r.decision, Session: r.affinity.result,
		Endpoint: a.endpoint, Attempts: x.attempts, ReusedConnection: a.reused,
		HeaderReadTime: c.headerReadTime, TimeBeforeFirstAttempt: r.waited, ConnectTime: a.connectTime, ResponseTime: a.responseTime, TotalTime: total,
		BytesFromClient: int64(r.headBytes) + r.body.Received, BytesToClient: x.response.bytes,
		Status: x.response.status, Phase: r.phase.String(), EndedBy: end.endedBy(), Reason: r.describe(end).code, BrokenRule: a.brokenRule,
	}
	if a := r.refused; a != nil {
		x.outcome.Method, x.outcome.Target, x.outcome.Host = a.method, a.target, a.host
		if a.isHTTP10 {
			x.outcome.Protocol = "HTTP/1.0"
		}
	}
	if r.trace.settings != nil {
		x.outcome.TraceID = r.trace.Trace[:]
	}
	if r.filters.HasServe() {
		x.outcome.Cache = r.filters.CacheResult()
	}
	if a.endpoint != nil {
		if p, ok := a.endpoint.ConnPool.(*endpointPool); ok {
			x.outcome.RouteTexts = &p.routeTexts
		}
	}
	if logs {
		log.Write(c.shardKey, x.outcome)
	}
	if tellsFilters {
		r.filters.RunDone(x.outcome)
	}
}

// asked is what the access log says of a request with invalid or incomplete headers. Nothing else may rely on it.
type asked struct {
	method, target, host []byte
	isHTTP10             bool
}

func (r *request) describeRefused() {
	if len(r.head.Host) == 0 && r.config.accessLog != nil {
		line, _, _ := bytes.Cut(r.sentHead, []byte("\n"))
		r.refused = &asked{isHTTP10: bytes.HasSuffix(bytes.TrimSpace(line), []byte(" HTTP/1.0"))}
		r.refused.method, r.refused.target, r.refused.host = http1.Describe(r.sentHead)
	}
}

// endedBy returns which side ended the request early: "client", "member" or
// "jetway". It is "" if the request was served.
func (f fault) endedBy() string {
	switch f {
	case noFault:
		return ""
	case clientGone:
		return "client"
	case connectFailed, connectTimeout, memberDisconnected, invalidResponse, responseTimeout:
		return "member"
	}
	return "jetway"
}

// startAccessLog starts the journal, which writes the access log. stop ends it
// and waits until everything is written.
func (s *Server) startAccessLog() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var writer sync.WaitGroup
	writer.Go(func() {
		defer func() { s.logPanic("access log", recover()) }()
		if err := s.accessLogWriter.Run(ctx, s.logJournalState); err != nil {
			s.log.Error().Err(err).Msg("cannot write the end of the access log; some lines are lost")
		}
	})
	return func() {
		cancel()
		writer.Wait()
	}
}

func (s *Server) logJournalState(err error) {
	s.accessLogError.Store(&err)
	if err != nil {
		s.log.Error().Err(err).Msg("cannot write the access log; dropping its lines until writing works again")
		return
	}
	s.log.Info().Msg("access log works again")
}

// ReopenAccessLog opens the access log file again, after log rotation has moved
// it away.
func (s *Server) ReopenAccessLog() error { return s.accessLogWriter.Reopen() }
