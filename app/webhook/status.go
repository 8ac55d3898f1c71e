package webhook

import (
	"fmt"
	"time"

	"jetway/internal/metrics"
)

const (
	// stuckAfter is how long events wait without any delivery before a load balancer that does not send reports it.
	stuckAfter = 15 * time.Second
	logEvery   = time.Minute
)

// progress is the state of a receiver. Queue.mu guards it.
type progress struct {
	waiting                    int
	movedAt                    time.Time // of the last delivery by any peer, or when events began to wait
	failure                    string    // of the last attempt of this process, while it leads
	loggedAt                   time.Time
	isLogged                   bool // a failure, and not its end
	delivered, failed, dropped uint64
}

// noteAttempt notes a result; nil: this process makes no more attempts.
func (q *Queue) noteAttempt(to *receiver, r *result) {
	var logsFailure, logsEnd bool
	q.mu.Lock()
	switch p := to.progress; {
	case r == nil:
		p.failure = ""
	case r.failure == "":
		logsEnd = p.isLogged
		p.delivered, p.failure, p.isLogged = p.delivered+1, "", false
	default:
		p.failed, p.failure = p.failed+1, r.failure
		if logsFailure = !p.isLogged && time.Since(p.loggedAt) >= logEvery; logsFailure {
			p.isLogged, p.loggedAt = true, time.Now()
		}
	}
	q.mu.Unlock()
	if logsFailure {
		q.Log.Warn().Str("receiver", to.name).Str("id", r.id).Str("reason", r.failure).Msg("cannot deliver an event to a webhook; Jetway tries again")
	} else if logsEnd {
		q.Log.Info().Str("receiver", to.name).Msg("a webhook takes events again")
	}
}

type status struct {
	name string
	progress
}

func (s *status) isFailing() bool {
	return s.waiting > 0 && (s.failure != "" || time.Since(s.movedAt) >= stuckAfter)
}

func (q *Queue) statuses() (list []status) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.setup.Load().receivers {
		list = append(list, status{r.name, *r.progress})
	}
	return list
}

// Warnings returns a line for each receiver that does not get its events. q can be nil.
func (q *Queue) Warnings() (lines []string) {
	if q == nil {
		return nil
	}
	for _, s := range q.statuses() {
		isFull := s.waiting > WaitingMax-BatchMax
		if !s.isFailing() && !isFull {
			continue
		}
		line := fmt.Sprintf("webhook %s has not taken %d events", s.name, s.waiting)
		if s.waiting == 1 {
			line = fmt.Sprintf("webhook %s has not taken an event", s.name)
		}
		if s.failure != "" {
			line += ": " + s.failure
		} else if !q.Leads() {
			line += "; the leader sends them, and its status has the reason"
		}
		if isFull {
			line += "; its queue is full, so new events can be lost"
		}
		lines = append(lines, line)
	}
	return lines
}

// Metrics returns the metrics of the receivers.
func (q *Queue) Metrics() metrics.Collector {
	each := func(value func(*status) float64) func([]status, metrics.Send) {
		return func(list []status, send metrics.Send) {
			for _, s := range list {
				send(value(&s), s.name)
			}
		}
	}
	return metrics.New(q.statuses,
		metrics.Gauges("webhook_up{receiver}", "0 while a webhook does not take the events that wait for it.", each(func(s *status) float64 { return metrics.Bool(!s.isFailing()) })),
		metrics.Gauges("webhook_waiting{receiver}", "Events that wait for a webhook; the same on all peers.", each(func(s *status) float64 { return float64(s.waiting) })),
		metrics.Counters("webhook_attempts_total{receiver,result}", "Attempts of this load balancer to deliver an event: delivered or failed.", func(list []status, send metrics.Send) {
			for _, s := range list {
				send(float64(s.delivered), s.name, "delivered")
				send(float64(s.failed), s.name, "failed")
			}
		}),
		metrics.Counters("webhook_dropped_total{receiver}", "Events that a webhook will not get, because its queue was full or they have waited for too long.", each(func(s *status) float64 { return float64(s.dropped) })),
	)
}
