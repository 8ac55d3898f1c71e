package trace

import (
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/replica"
)

const (
	// FollowMax is the longest time for which all requests of a tenant are stored.
	FollowMax   = 24 * time.Hour
	followedMax = 100
)

// Tenants are those whose requests are all stored for a while.
type Tenants struct {
	Shared replica.Map // the end of that time in RFC 3339, by name

	mu    sync.Mutex // one change at a time
	until atomic.Pointer[map[string]time.Time]
}

// Follows reports whether a request of this tenant is stored.
func (t *Tenants) Follows(name []byte, now time.Time) bool {
	all := t.until.Load()
	return all != nil && now.Before((*all)[string(name)])
}

// Followed returns the tenants, with the end of their time.
func (t *Tenants) Followed() map[string]time.Time {
	current, now := map[string]time.Time{}, time.Now()
	if all := t.until.Load(); all != nil {
		maps.Copy(current, *all)
	}
	maps.DeleteFunc(current, func(_ string, until time.Time) bool { return !now.Before(until) })
	return current
}

// Follow stores all requests of a tenant from now on, also on the peers. A duration of 0 ends this.
func (t *Tenants) Follow(name string, d time.Duration) error {
	if all := t.Followed(); d > 0 && len(all) >= followedMax && all[name].IsZero() {
		return fmt.Errorf("%d tenants are traced already; stop one of them first", followedMax)
	}
	t.Shared.Put(name, time.Now().Add(d).UTC().Format(time.RFC3339Nano))
	t.apply(name)
	return nil
}

func (t *Tenants) apply(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.Followed()
	text, _ := t.Shared.Get(name)
	if all[name], _ = time.Parse(time.RFC3339Nano, text); !time.Now().Before(all[name]) { // without a time it has ended
		delete(all, name)
	}
	t.until.Store(&all)
}
