// Package probe runs the active health checks of members. It connects to a
// member or sends it a request, and reports the result to the balancer.
//
// A Prober decides when to check. The balancer decides what the result means.
// Each check runs in a short-lived goroutine, at most 256 at a time. Checks are
// spread over their interval. A member that responds to client requests needs
// no separate TCP check. New starts nothing.
package probe

import (
	"cmp"
	"container/heap"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
)

// checksInProgressMax limits the checks in progress, because each needs a file
// descriptor. With a timeout of 1 s, 256 are enough to check 500 dead members
// every 2 s.
const checksInProgressMax = 256

// Options holds the functions that a Prober needs.
type Options struct {
	// Checks returns the checks of all current members.
	Checks func() []*balancer.Check
	// TLS returns the TLS configuration for a member's endpoint.
	TLS func(*balancer.Endpoint) (*tls.Config, error)
	// Dial opens a TCP connection to a member.
	Dial func(context.Context, *balancer.Endpoint) (net.Conn, error)
	// BeginHTTP2 begins to use HTTP/2 on a connection to a member. The result takes one
	// request in HTTP/1.1.
	BeginHTTP2 func(net.Conn, *balancer.Endpoint) net.Conn
	// ReadResponse returns the status of the response to a GET, and the first bodyMax bytes of
	// its body. It accepts all that a client would get.
	ReadResponse func(r io.Reader, bodyMax int) (status int, body []byte, err error)
}

// Prober runs the health checks of all members.
type Prober struct {
	opts         Options
	log          zerolog.Logger
	wake         chan struct{}
	finishedJobs chan finishedJob
	slots        int

	jobs      map[*balancer.Check]*job // owned by Run
	queue     queue                    // also owned by Run
	freeSlots int                      // also owned by Run

	sent, skipped, failed, late atomic.Uint64
}

// Stats counts checks since the start.
type Stats struct {
	Sent    uint64 // checks that contacted the member
	Skipped uint64 // checks that were not necessary
	Failed  uint64 // checks that failed
	Late    uint64 // checks that had to wait because too many were in progress
}

// job is one check and the time of its next run.
type job struct {
	check        *balancer.Check
	nextRun      time.Time
	pause        time.Duration // the pause before nextRun
	watchStarted bool          // half of the pause has passed; the balancer watches whether the member responds
	queueIndex   int           // position in the queue; -1: in progress
	removed      bool          // the member was removed
	late         bool

	tls         *tls.Config // for the endpoint tlsEndpoint; only one check uses it at a time
	tlsEndpoint *balancer.Endpoint
}

// finishedJob is a completed job and the pause until its next run.
type finishedJob struct {
	job       *job
	pause     time.Duration
	wasUrgent bool // it was urgent
}

// New returns a Prober.
func New(opts Options, log zerolog.Logger) *Prober {
	return &Prober{opts: opts, log: log, wake: make(chan struct{}, 1), finishedJobs: make(chan finishedJob, checksInProgressMax),
		slots: checksInProgressMax, jobs: map[*balancer.Check]*job{}}
}

// Wake makes Run read the list of checks again, and run urgent ones now. It never
// blocks.
func (p *Prober) Wake() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Stats returns the counters. It is safe for concurrent use.
func (p *Prober) Stats() Stats {
	return Stats{p.sent.Load(), p.skipped.Load(), p.failed.Load(), p.late.Load()}
}

// Run checks members until ctx ends.
func (p *Prober) Run(ctx context.Context) error {
	p.freeSlots = p.slots
	p.reconcile(time.Now())
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		timer.Reset(p.startDue(ctx))
		select {
		case <-ctx.Done():
			return nil
		case <-p.wake:
			p.reconcile(time.Now())
		case f := <-p.finishedJobs:
			p.finish(f)
		case <-timer.C:
		}
	}
}

// reconcile starts new checks and removes those of members that are gone.
func (p *Prober) reconcile(now time.Time) {
	list := p.opts.Checks()
	current := make(map[*balancer.Check]bool, len(list))
	for _, c := range list {
		current[c] = true
		if j := p.jobs[c]; j != nil {
			if j.queueIndex < 0 {
				continue
			}
			if p.shortenPause(j, now); c.Urgent() {
				j.nextRun, j.watchStarted = now, true
			}
			heap.Fix(&p.queue, j.queueIndex)
		} else { // check a new member at once: it gets no requests before
			j := &job{check: c, nextRun: now, watchStarted: true}
			p.jobs[c] = j
			heap.Push(&p.queue, j)
		}
	}
	for c, j := range p.jobs {
		if current[c] {
			continue
		}
		delete(p.jobs, c)
		j.removed = true
		if j.queueIndex >= 0 {
			heap.Remove(&p.queue, j.queueIndex)
		}
	}
}

// startDue starts the checks that are due and returns the time until the next
// one.
func (p *Prober) startDue(ctx context.Context) time.Duration {
	now := time.Now()
	for len(p.queue) > 0 {
		j := p.queue[0]
		if wait := j.nextRun.Sub(now); wait > 0 {
			return wait
		}
		if !j.watchStarted {
			j.check.StartResponseWatch()
			j.watchStarted, j.nextRun = true, j.nextRun.Add(j.pause/2)
			heap.Fix(&p.queue, 0)
			continue
		}
		target := j.check.Target()
		if target.Health.Type == balancer.CheckTCP && target.Separate == nil && j.check.Responding(now.UnixNano()) {
			p.skipped.Add(1)
			p.schedule(j, j.check.RecordResult(now.UnixNano(), balancer.CheckResult{Detail: "responds to requests"}), now)
			heap.Fix(&p.queue, 0)
			continue
		}
		if p.freeSlots == 0 {
			if !j.late {
				j.late = true
				p.late.Add(1)
			}
			return time.Hour // Run continues when a check ends
		}
		if p.freeSlots < p.slots/2 {
			target.Patience = 0 // many members that hang must not delay the checks of the others
		}
		heap.Pop(&p.queue)
		j.queueIndex, j.late = -1, false
		p.freeSlots--
		go p.runCheck(ctx, j, target)
	}
	return time.Hour
}

// schedule schedules the check after one that ended at now.
func (p *Prober) schedule(j *job, wait time.Duration, now time.Time) {
	j.pause, j.watchStarted, j.nextRun = wait, false, now.Add(wait-wait/2)
}

// shortenPause schedules a check anew if a reload has made its interval shorter than its pause, which is partly random.
func (p *Prober) shortenPause(j *job, now time.Time) {
	if interval := j.check.Target().Health.Interval; j.pause > interval+interval/5 {
		p.schedule(j, interval, now)
	}
}

func (p *Prober) finish(f finishedJob) {
	p.freeSlots++
	if f.job.removed {
		return
	}
	p.schedule(f.job, f.pause, time.Now())
	p.shortenPause(f.job, time.Now())
	if !f.wasUrgent && f.job.check.Urgent() { // it became urgent meanwhile
		f.job.nextRun, f.job.watchStarted = time.Now(), true
	}
	heap.Push(&p.queue, f.job)
}

// runCheck makes one check. It always returns the job to Run, even after a
// panic.
func (p *Prober) runCheck(ctx context.Context, j *job, target balancer.CheckTarget) {
	wait := target.Health.Interval
	defer func() {
		if r := recover(); r != nil {
			p.log.Error().Str("panic", fmt.Sprint(r)).Bytes("stack", debug.Stack()).Msg("internal error (panic) in a health check; Jetway repeats the check; report this bug")
		}
		p.finishedJobs <- finishedJob{j, wait, target.FailingEndpoint != nil} // never blocks: the channel has room for all checks
	}()
	began := time.Now()
	var r balancer.CheckResult
	ran := false
	unlessPaused(max(target.Health.Timeout, target.Patience), func() error {
		r, ran = p.probeAll(ctx, j, &target, target.FailingEndpoint != nil || j.check.MustSendRequest())
		return r.Err
	})
	if !ran {
		return
	}
	r.TestedFailingEndpoint = target.FailingEndpoint != nil
	p.sent.Add(1)
	if r.Err != nil {
		p.failed.Add(1)
	}
	r.Took = cmp.Or(r.Took, time.Since(began))
	wait = j.check.RecordResult(time.Now().UnixNano(), r)
}

// pauseMin is how late a check must end to show that this process was paused.
const pauseMin = restTimeout + 50*time.Millisecond

// unlessPaused makes a check that may take this time. If it fails because this process was
// paused meanwhile, the member was perhaps in time, so it makes the check again.
func unlessPaused(timeout time.Duration, check func() error) (err error) {
	for range 3 {
		began := time.Now()
		if err = check(); err == nil || time.Since(began) < timeout+pauseMin {
			break
		}
	}
	return err
}

// queue is a heap of jobs, ordered by the time of the next run.
type queue []*job

func (q queue) Len() int           { return len(q) }
func (q queue) Less(i, k int) bool { return q[i].nextRun.Before(q[k].nextRun) }
func (q queue) Swap(i, k int) {
	q[i], q[k] = q[k], q[i]
	q[i].queueIndex, q[k].queueIndex = i, k
}

// Push implements heap.Interface.
func (q *queue) Push(x any) {
	j := x.(*job)
	j.queueIndex = len(*q)
	*q = append(*q, j)
}

// Pop implements heap.Interface.
func (q *queue) Pop() any {
	old := *q
	j := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	j.queueIndex = -1
	return j
}
