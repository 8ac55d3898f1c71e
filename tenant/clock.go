package tenant

import (
	"context"
	"sync/atomic"
	"time"

	"jetway/internal/loop"
)

// All times of a Cache are times of day. After the clock was set back by an hour, each entry and each pause would last an hour longer.

const clockCheckEvery = 5 * time.Second

// watchClock runs until ctx ends.
func (c *Cache) watchClock(ctx context.Context) {
	for goesOn := true; goesOn; goesOn = loop.Pause(ctx, clockCheckEvery) {
		if now := time.Now(); c.clock.SetBackBy(now) > 0 {
			c.forgetTimes(now.UnixNano())
		}
	}
}

// forgetTimes makes all entries stale, and ends all pauses. Known tenants stay.
func (c *Cache) forgetTimes(now int64) {
	for i := range c.shards {
		sh := &c.shards[i]
		sh.mu.Lock()
		sh.known.expireAll()
		sh.unknown.expireAll()
		sh.mu.Unlock()
	}
	for _, at := range []*atomic.Int64{&c.sourceRetryAt, &c.incompleteUntil, &c.lastSuccessStartedAt} {
		if old := at.Load(); old > now {
			at.CompareAndSwap(old, now) // 0 would mean that the source is up, or has never responded
		}
	}
	c.probe.Store(nil)
	c.queue.mu.Lock()
	defer c.queue.mu.Unlock()
	c.queue.nextDue, c.queue.missesHalvedAt = now, now
}
