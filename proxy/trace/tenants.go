package trace

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"jetway/tenant"
)

// Tenants are those whose requests are all stored for a while. They are few.
type Tenants struct {
	mu  sync.Mutex // one change at a time
	all atomic.Pointer[[]Followed]
}

// Followed is one of Tenants.
type Followed struct {
	Name  string    // at the time of the order
	ID    tenant.ID // 0: whoever has the name
	Until time.Time
}

// Is reports whether this is the tenant with a name and an ID, which is 0 if it is not known.
func (f *Followed) Is(name []byte, id tenant.ID) bool {
	if f.ID != 0 && id != 0 {
		return f.ID == id
	}
	return f.Name == string(name)
}

// Follows reports whether a request of this tenant is stored.
func (t *Tenants) Follows(name []byte, id tenant.ID, now time.Time) bool {
	all := t.all.Load()
	for i := 0; all != nil && i < len(*all); i++ {
		if f := &(*all)[i]; f.Is(name, id) && now.Before(f.Until) {
			return true
		}
	}
	return false
}

// Followed returns the tenants whose time is not over.
func (t *Tenants) Followed() (current []Followed) {
	if all := t.all.Load(); all != nil {
		current = slices.Clone(*all)
	}
	return slices.DeleteFunc(current, func(f Followed) bool { return !time.Now().Before(f.Until) })
}

// Follow replaces what is followed under a name. Its time can be over.
func (t *Tenants) Follow(next Followed) {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := slices.DeleteFunc(t.Followed(), func(f Followed) bool { return f.Name == next.Name })
	if time.Now().Before(next.Until) {
		all = append(all, next)
	}
	t.all.Store(&all)
}
