package loop

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAStandstillEndsAbandonedChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Standstill
		go s.Watch(t.Context(), func(time.Duration) {})
		f := func(want error) {
			t.Helper()
			left, cancel := context.WithCancel(t.Context())
			defer time.AfterFunc(noticeClosed/2, cancel).Stop()
			if got, awaited := CheckAbandoned(s.ForRequest(left)), CheckAbandoned(s.ForRequest(t.Context())); got != want || awaited != nil {
				t.Errorf("got %v, and for a client that waits %v; want %v", got, awaited, want)
			}
		}
		synctest.Wait()
		f(nil)
		s.ranAt.Store(new(time.Now().Add(-standstillMin)))
		f(ErrAbandoned) // before the next tick
		f(ErrAbandoned)
		time.Sleep(backlogTime)
		f(nil)
	})
}
