package loop

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	standstillTick = 250 * time.Millisecond
	standstillMin  = 2 * time.Second
)

// Standstill notices that this process has not run for some seconds, because it was stopped or had no CPU time.
type Standstill struct{ ranAt, wokeAt atomic.Pointer[time.Time] }

// Watch calls woke after each standstill, until ctx ends.
func (s *Standstill) Watch(ctx context.Context, woke func(gap time.Duration)) {
	defer s.ranAt.Store(nil)
	for s.ranAt.Store(new(time.Now())); Pause(ctx, standstillTick); {
		now := time.Now()
		if gap := now.Sub(*s.ranAt.Load()); gap >= standstillMin {
			s.wokeAt.Store(&now)
			woke(gap)
		}
		s.ranAt.Store(&now)
	}
}

// EndedWithin reports whether a standstill has ended less than d ago, even if Watch has not run since.
func (s *Standstill) EndedWithin(d time.Duration) bool {
	ran, woke := s.ranAt.Load(), s.wokeAt.Load()
	return ran != nil && time.Since(*ran) >= standstillMin || woke != nil && time.Since(*woke) < d
}
