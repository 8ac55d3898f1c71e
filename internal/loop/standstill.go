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

// wokeNear returns the end of a standstill through which a message may have waited that was read at this time, or nil.
func (s *Standstill) wokeNear(readAt time.Time) *time.Time {
	ran, woke := s.ranAt.Load(), s.wokeAt.Load()
	if ran != nil && time.Since(*ran) >= standstillMin { // Watch has not run since
		woke = new(time.Now())
	}
	if woke == nil || readAt.Sub(*woke) >= backlogTime {
		return nil
	}
	return woke
}

// HasBacklog reports whether a message that is read now may have waited through a standstill.
func (s *Standstill) HasBacklog() bool { return s.wokeNear(time.Now()) != nil }

// request is the key and the value in a context.
type request struct {
	*Standstill
	readAt time.Time
}

// ForRequest returns a context for CheckAbandoned. ctx must end when the client leaves.
func (s *Standstill) ForRequest(ctx context.Context) context.Context {
	return context.WithValue(ctx, request{}, request{s, time.Now()})
}

// ErrAbandoned says that nothing has changed, because nobody waits for it any more.
var ErrAbandoned = errors.New("the client has closed its connection before the change could begin")

type replacedKey struct{}

// UntilReplaced returns a context for which CheckAbandoned returns ErrReplaced as soon as replaced has ended.
func UntilReplaced(ctx, replaced context.Context) context.Context {
	return context.WithValue(ctx, replacedKey{}, replaced)
}

// ErrReplaced says that nothing has changed, because only the new process of an upgrade has the present files.
var ErrReplaced = errors.New("this process has been replaced")

// CheckAbandoned refuses a change whose client has left while this process stood still. It would count as the newest order, and so
// undo what was ordered at a peer meanwhile. Call it after the last wait before a change. At other times it refuses nothing, because a
// client may close its half of the connection after the request. But see UntilReplaced.
func CheckAbandoned(ctx context.Context) error {
	if replaced, has := ctx.Value(replacedKey{}).(context.Context); has && replaced.Err() != nil {
		return ErrReplaced
	}
	r, has := ctx.Value(request{}).(request)
	if !has {
		return nil
	}
	woke := r.wokeNear(r.readAt)
	if woke == nil {
		return nil
	}
	if Pause(ctx, noticeClosed-min(time.Since(*woke), time.Since(r.readAt))); errors.Is(ctx.Err(), context.Canceled) {
		return ErrAbandoned
	}
	return nil
}
