package balancer

import (
	"sync/atomic"
	"time"
)

// LoadMeter measures the load of an elastic cluster exactly. Each request
// counts from the moment when its headers are complete until its last byte,
// whether it is in progress or queued. It is safe for concurrent use.
//
// All requests of the cluster write to it, so it has its own cache lines.
type LoadMeter struct {
	_         [64]byte
	inFlight  requestTime // requests in flight, including queued ones
	queued    requestTime // queued requests
	_         [48]byte
	Refused   atomic.Uint64 // requests refused for lack of a member; they count as demand
	startedAt time.Time     // zero point of the times in inFlight and queued

	foreignEnded atomic.Uint64 // their time is not in inFlight, so they must not count for the mean duration
}

// requestTime has the number of running requests and the sum of their
// durations. Both are in one word, so that readers always see values that
// belong together.
//
// The low countBits are the number. The other bits are the sum of (end - begin)
// in microseconds; a request that has not ended counts as -begin. With n
// requests at time t, the total duration is sum + n*t, modulo 2^44. Two
// readings must therefore be less than 17 seconds apart with a million requests
// in flight, and less than 5 hours with a thousand.
type requestTime struct{ word atomic.Uint64 }

const (
	countBits = 20
	timeBits  = 64 - countBits
)

func (g *requestTime) begin(at int64) { g.word.Add(1 - uint64(at)<<countBits) }
func (g *requestTime) end(at int64)   { g.word.Add(uint64(at)<<countBits - 1) }

// read returns the number and the total duration up to at. The total is useful
// only to compare it with another one, see RequestTimeBetween.
func (g *requestTime) read(at int64) (n int64, area uint64) {
	w := g.word.Load()
	n = int64(w & (1<<countBits - 1))
	return n, (w>>countBits + uint64(n)*uint64(at)) & (1<<timeBits - 1)
}

// LoadTotals are the measured values of a cluster at one moment. All but the
// first two only grow, so the difference of two readings is what happened
// between them.
type LoadTotals struct {
	InFlight    int64  // requests in flight, including queued ones
	Queued      int64  // queued requests
	RequestTime uint64 // requests in flight x microseconds, modulo 2^44; see RequestTimeBetween
	Ended       uint64 // completed requests
	Refused     uint64 // requests refused for lack of a member
}

// RequestTimeBetween returns requests in flight x time between two readings.
func RequestTimeBetween(before, after uint64) time.Duration {
	d := int64((after-before)<<countBits) >> countBits // signed, because the clocks of two readers can differ slightly
	return time.Duration(max(d, 0)) * time.Microsecond
}

func (s *LoadMeter) microseconds(t time.Time) int64 { return t.Sub(s.startedAt).Microseconds() }

func (s *LoadMeter) begin(at time.Time) { s.inFlight.begin(s.microseconds(at)) }
func (s *LoadMeter) end(at time.Time)   { s.inFlight.end(s.microseconds(at)) }

// Enqueue counts a request that begins to wait for a member. The caller must
// call Dequeue afterwards.
func (s *LoadMeter) Enqueue() { s.queued.begin(s.microseconds(time.Now())) }

// Dequeue counts the end of the wait.
func (s *LoadMeter) Dequeue() { s.queued.end(s.microseconds(time.Now())) }

// Queued returns the number of requests that wait for a member.
func (s *LoadMeter) Queued() int64 { return int64(s.queued.word.Load() & (1<<countBits - 1)) }

// LoadTotals returns the measured values at now. RequestTime and Queued are 0
// if the cluster is not elastic.
func (s *PoolState) LoadTotals(now time.Time) LoadTotals {
	var t LoadTotals
	t.InFlight, t.RequestTime = s.LoadMeter.inFlight.read(s.LoadMeter.microseconds(now))
	t.Queued = s.LoadMeter.Queued()
	t.Refused, t.Ended = s.LoadMeter.Refused.Load(), s.ended()
	t.Ended -= min(t.Ended, s.LoadMeter.foreignEnded.Load())
	return t
}
