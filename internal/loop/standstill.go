package loop

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

const (
	standstillTick = 250 * time.Millisecond
	standstillMin  = 2 * time.Second
	backlogTime    = 5 * time.Second        // after a standstill, the requests that have waited in the kernel arrive within it
	noticeClosed   = 250 * time.Millisecond // net/http needs a moment to notice that a client has left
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

type standstillKey struct{}

// ForRequest returns a context for CheckAbandoned. ctx must end when the client leaves.
func (s *Standstill) ForRequest(ctx context.Context) context.Context {
	return context.WithValue(ctx, standstillKey{}, s)
}

// ErrAbandoned is the result of CheckAbandoned.
var ErrAbandoned = errors.New("this process has stood still, and the client has closed its connection")

// CheckAbandoned refuses a change whose client has left while this process stood still. It would count as the newest order, and so
// undo what was ordered at a peer meanwhile. At other times, a client may close its half of the connection after the request.
func CheckAbandoned(ctx context.Context) error {
	s, has := ctx.Value(standstillKey{}).(*Standstill)
	if !has {
		return nil
	}
	ran, woke := s.ranAt.Load(), s.wokeAt.Load() // Watch may not have run since
	if (ran != nil && time.Since(*ran) >= standstillMin || woke != nil && time.Since(*woke) < backlogTime) && !Pause(ctx, noticeClosed) {
		return ErrAbandoned
	}
	return nil
}
