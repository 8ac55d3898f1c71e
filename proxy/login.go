package proxy

import (
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/proxy/trace"
)

// This file makes a login a step of its own. It can wait for a service, an issuer or its turn to check a password. That time is
// part of the request, but not of any member.

// afterLogin follows the steps of filters in which a login can have waited.
func (r *request) afterLogin() fault {
	began := r.routedAt()
	r.recordWait()
	now := r.conn.recentTime
	r.routing.Now, r.filters.Now = now.UnixNano(), now
	if r.conn.left.Load() {
		return clientGone
	}
	if r.reply == nil && now.Sub(began) > time.Millisecond {
		if by := r.endByOfRoute(); !by.IsZero() && !now.Before(by) { // a member would do the work for nothing
			r.reply = filter.LoginUnavailable()
		}
	}
	return faultIf(r.reply != nil, filterReplied)
}

// endByOfRoute returns what endBy will be after useClusterTimeouts, or the latest time if the domain is not known yet.
func (r *request) endByOfRoute() (by time.Time) {
	total := r.decision.TotalTimeout(r.config.Timeouts.Total)
	if rule, _ := r.filters.Rule(); rule != nil {
		total = rule.Timeouts.Total.Or(total)
	}
	if by = r.grpc.endBy; total > 0 && (by.IsZero() || r.startedAt.Add(total).Before(by)) {
		return r.startedAt.Add(total)
	}
	return by
}

// NewestTable implements filter.Proxy.
func (r *request) NewestTable() *balancer.Table { return r.server.router.Table() }

// AskService implements filter.Proxy.
func (r *request) AskService(ask func(by time.Time, traceparent, tracestate string) (status int)) {
	if r.dryRun {
		ask(r.endByOfRoute(), "", "")
		return
	}
	watching := make(chan struct{})
	watch := time.AfterFunc(clientWatchDelay, func() {
		defer close(watching)
		r.watchClient(func() {})
	})
	defer func() {
		if !watch.Stop() {
			<-watching
			r.watch.stop(r.conn, nil)
		}
	}()
	t := &r.trace
	if t.settings == nil {
		ask(r.endByOfRoute(), "", "")
		return
	}
	r.isSampled()
	t.login = tracedAttempt{id: trace.NewSpanID(), begin: time.Now()}
	line := t.AppendHeader(nil, t.login.id)
	t.login.status = ask(r.endByOfRoute(), string(line[len("traceparent: "):len(line)-2]), t.State(&r.head.Header))
	t.login.end = time.Now()
}
