package meter

import (
	"math"
	"slices"
	"time"

	"jetway/internal/replica"
)

// Counts are the sums of some requests. Their order is part of stored files and of messages
// between peers.
type Counts [countKinds]uint64

// Indexes of Counts.
const (
	Status1xx = iota
	Status2xx
	Status3xx
	Status4xx
	Status5xx
	Refused      // requests to which Jetway itself responded with an error; they also count by their status
	BytesIn      // from clients
	BytesOut     // to clients
	MemberMicros // time at members, in microseconds
	QueueMicros  // time in the queue, in microseconds
	countKinds
)

// ClassOf returns the index of a status code in Counts.
func ClassOf(status int) int { return min(max(status/100, 1), 5) - 1 }

// Requests returns the number of requests.
func (c *Counts) Requests() uint64 {
	return c[Status1xx] + c[Status2xx] + c[Status3xx] + c[Status4xx] + c[Status5xx]
}

// Add adds other counts.
func (c *Counts) Add(other *Counts) {
	for i := range c {
		c[i] += other[i]
	}
}

// Figures describe some requests. Figures of different times, tenants and load balancers can be
// added, and earlier running totals can be subtracted from later ones.
type Figures struct {
	Counts  Counts
	Times   Histogram // response times
	Reasons []Reason  // why Jetway refused requests or cut them off
	Amounts Amounts
}

// Reason is the number of requests with one reason code.
type Reason struct {
	Code     string
	Requests uint64
}

// Add adds other figures. Afterwards both share no memory.
func (f *Figures) Add(other *Figures) {
	f.Counts.Add(&other.Counts)
	for _, b := range other.Times {
		f.Times.add(b.bucket(), b.count())
	}
	for _, r := range other.Reasons {
		f.addReason(r.Code, r.Requests)
	}
	f.Amounts.AddAll(other.Amounts)
}

// Sub subtracts earlier figures. No number falls below zero.
func (f *Figures) Sub(earlier *Figures) {
	for i := range f.Counts {
		f.Counts[i] -= min(earlier.Counts[i], f.Counts[i])
	}
	for _, b := range earlier.Times {
		if i, found := f.Times.find(b.bucket()); found {
			f.Times[i] -= bin(min(b.count(), f.Times[i].count()))
		}
	}
	f.Times = slices.DeleteFunc(f.Times, func(b bin) bool { return b.count() == 0 })
	for _, r := range earlier.Reasons {
		if i := slices.IndexFunc(f.Reasons, func(own Reason) bool { return own.Code == r.Code }); i >= 0 {
			f.Reasons[i].Requests -= min(r.Requests, f.Reasons[i].Requests)
		}
	}
	f.Reasons = slices.DeleteFunc(f.Reasons, func(r Reason) bool { return r.Requests == 0 })
	f.Amounts.sub(earlier.Amounts)
}

// IsZero reports whether nothing was counted.
func (f *Figures) IsZero() bool {
	return f.Counts == Counts{} && len(f.Times) == 0 && len(f.Reasons) == 0 && len(f.Amounts) == 0
}

// reset removes all numbers, and keeps the memory.
func (f *Figures) reset() {
	*f = Figures{Times: f.Times[:0], Reasons: f.Reasons[:0], Amounts: f.Amounts[:0]}
}

func (f *Figures) addReason(code string, n uint64) {
	for i := range f.Reasons {
		if f.Reasons[i].Code == code {
			f.Reasons[i].Requests += n
			return
		}
	}
	f.Reasons = append(f.Reasons, Reason{code, n})
}

// pack appends the figures to b, with about one byte for each bucket.
func (f *Figures) pack(b []byte) []byte {
	e := replica.Encoder{Bytes: b}
	for _, n := range f.Counts {
		e.Uint(n)
	}
	e.Uint(uint64(len(f.Times)))
	next := 0
	for _, b := range f.Times {
		if b.bucket() != next { // no bin has the count 0, so it marks a gap
			e.Uint(0)
			e.Uint(uint64(b.bucket()))
		}
		e.Uint(b.count())
		next = b.bucket() + 1
	}
	e.Uint(uint64(len(f.Reasons)))
	for _, r := range f.Reasons {
		e.Text(r.Code)
		e.Uint(r.Requests)
	}
	for _, a := range f.Amounts { // see WithoutAmounts
		e.Text(a.Name)
		e.Uint(a.N)
	}
	return e.Bytes
}

// addPacked adds what pack has written, and reports whether it is valid. b can be empty.
func (f *Figures) addPacked(b []byte) bool {
	if len(b) == 0 {
		return true
	}
	d := replica.Decoder{Bytes: b}
	for i := range f.Counts {
		f.Counts[i] += d.Uint()
	}
	for left, next := d.Int(buckets), 0; left > 0; left, next = left-1, next+1 {
		n := d.Uint()
		if n == 0 {
			next, n = d.Int(buckets), d.Uint()
		}
		if next >= buckets || n == 0 || n > countMax {
			return false
		}
		f.Times.add(next, n)
	}
	for range d.Int(len(d.Bytes)) {
		f.addReason(string(d.Text()), d.Uint())
	}
	for len(d.Bytes) > 0 {
		f.Amounts.Add(string(d.Text()), d.Uint())
	}
	return d.Done()
}

// Histogram has the distribution of durations. Each bucket is 9 % wider than the one before, so
// its middle is within 4.5 % of all its durations. Only buckets in use need memory.
type Histogram []bin

// bin has the number of a bucket in its highest byte, and the count below.
type bin uint64

const (
	buckets          = 256 // up to 12 hours
	bucketsPerDouble = 8
	shortestTime     = 10 * time.Microsecond
	root4, root8     = 1.189207115002721, 1.0905077326652577 // of 2
	countMax         = 1<<56 - 1
)

func (b bin) bucket() int   { return int(b >> 56) }
func (b bin) count() uint64 { return uint64(b & countMax) }

// bucketOf returns 8 times the binary logarithm of d / shortestTime. math.Log2 would cost as much as the rest of a count.
func bucketOf(d time.Duration) int {
	bits := math.Float64bits(float64(max(d, shortestTime)) / float64(shortestTime))
	bucket, rest := (int(bits>>52)-1023)*bucketsPerDouble, math.Float64frombits(bits&(1<<52-1)|1023<<52) // from 1 to 2
	if rest >= math.Sqrt2 {
		bucket, rest = bucket+4, rest*(1/math.Sqrt2)
	}
	if rest >= root4 {
		bucket, rest = bucket+2, rest*(1/root4)
	}
	if rest >= root8 {
		bucket++
	}
	return min(bucket, buckets-1)
}

// middleOf returns the duration that stands for a bucket.
func middleOf(bucket float64) time.Duration {
	return time.Duration(float64(shortestTime) * math.Exp2((bucket+0.5)/bucketsPerDouble))
}

// find returns where a bucket is, or belongs. It begins where that would be without gaps, which reads less memory than
// a binary search.
func (h Histogram) find(bucket int) (i int, found bool) {
	if len(h) == 0 || bucket < h[0].bucket() {
		return 0, false
	}
	for i = min(bucket-h[0].bucket(), len(h)-1); h[i].bucket() > bucket; i-- {
	}
	if h[i].bucket() == bucket {
		return i, true
	}
	return i + 1, false
}

func (h *Histogram) add(bucket int, n uint64) {
	if i, found := h.find(bucket); found {
		(*h)[i] += bin(n)
	} else {
		*h = slices.Insert(*h, i, bin(bucket)<<56|bin(n))
	}
}

// Observe counts one duration.
func (h *Histogram) Observe(d time.Duration) { h.add(bucketOf(d), 1) }

// Count returns the number of durations.
func (h Histogram) Count() uint64 { return h.Above(-1) }

// Above returns the number of durations in the buckets after that of d; all if d is negative.
func (h Histogram) Above(d time.Duration) (n uint64) {
	bucket := bucketOf(d)
	for _, b := range h {
		if d < 0 || b.bucket() > bucket {
			n += b.count()
		}
	}
	return n
}

// Quantile returns the duration that the share q of all durations does not exceed; 0: there are none.
func (h Histogram) Quantile(q float64) time.Duration {
	left := math.Ceil(q*float64(h.Count()) - 1e-6) // 0.99 * 100 is a little more than 99
	for _, b := range h {
		if left -= float64(b.count()); left <= 0 {
			return middleOf(float64(b.bucket()))
		}
	}
	return 0
}
