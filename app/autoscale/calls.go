package autoscale

import (
	"context"
	"fmt"
	"runtime/debug"
)

// queueDriverCallLocked queues a call of the driver of c. It begins with
// startDriverCallsLocked.
func (s *Scaler) queueDriverCallLocked(c *cluster, f func(ctx context.Context)) {
	c.callsInProgress++
	s.queuedCalls = append(s.queuedCalls, func() {
		defer s.runningCalls.Done()
		ctx, cancel := context.WithTimeout(s.callContext, callTimeout)
		defer cancel()
		defer func() {
			if p := recover(); p != nil {
				s.log.Error().Str("domain", c.key.Domain).Str("sub_domain", c.key.SubDomain).Str("panic", fmt.Sprint(p)).
					Bytes("stack", debug.Stack()).Msg("internal error (panic) in a scaling driver; Jetway will repeat the call; report this bug")
			}
			s.mu.Lock()
			c.callsInProgress--
			s.mu.Unlock()
		}()
		f(ctx)
	})
}

// startDriverCallsLocked starts the queued calls, each in a goroutine. It first publishes the state, once for all their orders.
func (s *Scaler) startDriverCallsLocked() {
	if s.isStateChanged {
		s.publishStateLocked()
	}
	list := s.queuedCalls
	if s.queuedCalls = nil; s.callContext == nil {
		return
	}
	for _, f := range list {
		s.runningCalls.Add(1)
		go f()
	}
}
