package tenant

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// The time of each bubble begins anew, so the cache sees a clock that is set back by an hour.
func TestCacheAfterClockWasSetBack(t *testing.T) {
	for _, wasDown := range []bool{false, true} {
		s, cfg := newFakeSource(3), testCacheConfig()
		cfg.Rate = 1000
		c := NewCache(cfg, s, &PlanNumbers{})
		run := func(at time.Duration, f func(t *testing.T)) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(at)
				c.namesToRefresh = make(chan string, refreshQueueSize)
				c.ctx, c.cancel = context.WithCancel(context.Background())
				go c.Run(t.Context())
				synctest.Wait()
				f(t)
			})
		}
		run(time.Hour, func(*testing.T) {
			ask(c, "t1")
			ask(c, "new")
			if wasDown {
				s.set(func(s *fakeSource) { s.err = errors.New("down") })
				for range downAfterFailures {
					c.query(c.ctx, "t1")
				}
			}
		})
		s.set(func(s *fakeSource) {
			s.tenants["t1"], s.tenants["new"], s.err = Entry{ID: 1, Inactive: true}, Entry{ID: 9}, nil
		})
		run(0, func(t *testing.T) {
			time.Sleep(2 * cfg.TTL)
			lookup(c, "t1")
			synctest.Wait()
			for name, want := range map[string]Outcome{"t1": Inactive, "t2": Known, "new": Known, "nobody": Unknown} {
				if _, got := ask(c, name); got != want {
					t.Errorf("down %v: %s is %v, want %v", wasDown, name, got, want)
				}
			}
		})
	}
}
