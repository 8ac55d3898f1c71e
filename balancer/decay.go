package balancer

import (
	"math"
	"sync/atomic"
	"time"
)

// decayingValue is a number that falls to 1/e in a certain time. The upper half
// of the word has the value at its last change, as float32. The lower half has
// the time of this change in milliseconds, so that both change together.
type decayingValue struct{ word atomic.Uint64 }

// at returns the value at now (Unix nanoseconds).
func (d *decayingValue) at(now int64, decay time.Duration) float64 {
	last, left := unpackDecaying(d.word.Load(), now, decay)
	return last * left
}

// update replaces the value with the result of change. last is the value at its
// last change, and left is the share of it that is left now.
func (d *decayingValue) update(now int64, decay time.Duration, change func(last, left float64) float64) {
	for range 4 { // if other goroutines are faster, losing one change does not matter
		old := d.word.Load()
		value := change(unpackDecaying(old, now, decay))
		if d.word.CompareAndSwap(old, uint64(math.Float32bits(float32(value)))<<32|uint64(uint32(now/1e6))) {
			return
		}
	}
}

func unpackDecaying(word uint64, now int64, decay time.Duration) (last, left float64) {
	age := int32(uint32(now/1e6) - uint32(word)) // below 0 if the clock of another goroutine was slightly ahead
	if age < -int32(setBackMin/1e6) {            // the clock was set back, or the age has overflowed
		age = math.MaxInt32
	}
	grown := 1 + float64(max(age, 0))/float64(32*decay/time.Millisecond)
	for range 5 { // (1+x/32)^32 is nearly e^x, and much faster than math.Exp
		grown *= grown
	}
	return float64(math.Float32frombits(uint32(word >> 32))), 1 / grown
}
