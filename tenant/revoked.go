package tenant

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/replica"
)

// RevokedKeys are the API keys that no longer count, whatever a directory or its cache says. Peers share their hashes,
// and none is ever forgotten.
type RevokedKeys struct {
	Shared replica.Map // from the hash to the time

	mu      sync.Mutex // one change at a time
	parts   [256]atomic.Pointer[map[KeyHash]time.Time]
	left    atomic.Pointer[leftKeys] // nil: none
	changes atomic.Uint64
}

// NewRevokedKeys returns a set without keys.
func NewRevokedKeys() *RevokedKeys {
	r := &RevokedKeys{}
	r.Shared.OnPeerChange = r.take
	return r
}

// Has reports whether a key is revoked. It takes no lock.
func (r *RevokedKeys) Has(hash KeyHash) (ok bool) {
	if r == nil {
		return false
	}
	if part := r.parts[hash[0]].Load(); part != nil {
		_, ok = (*part)[hash]
	}
	return ok
}

// Revoke ends a key, also on the peers.
func (r *RevokedKeys) Revoke(hash KeyHash, at time.Time) error {
	if r.Has(hash) {
		return nil
	}
	r.Shared.Put(hash.String(), at.UTC().Format(time.RFC3339))
	if r.take(hash.String()); !r.Has(hash) {
		return errors.New("there is no room for more revoked keys; remove this one from the directory")
	}
	return nil
}

// Restore adds a key that was revoked before a restart.
func (r *RevokedKeys) Restore(hash KeyHash, at time.Time) {
	r.Shared.Restore(hash.String(), at.UTC().Format(time.RFC3339), at)
	r.take(hash.String())
}

// take puts an entry of Shared into effect.
func (r *RevokedKeys) take(key string) {
	text, there := r.Shared.Get(key)
	hash, ok := ParseKeyHash(key)
	if !there || !ok {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	next := map[KeyHash]time.Time{}
	if part := r.parts[hash[0]].Load(); part != nil {
		next = maps.Clone(*part)
	}
	next[hash], _ = time.Parse(time.RFC3339, text) // it is only for people
	r.parts[hash[0]].Store(&next)
	r.changes.Add(1)
}

// Changes returns a number that grows with each change.
func (r *RevokedKeys) Changes() uint64 { return r.changes.Load() }

// All returns when each key was revoked, by its hash.
func (r *RevokedKeys) All() map[string]time.Time {
	all := map[string]time.Time{}
	for i := range r.parts {
		if part := r.parts[i].Load(); part != nil {
			for hash, at := range *part {
				all[hash.String()] = at
			}
		}
	}
	return all
}
