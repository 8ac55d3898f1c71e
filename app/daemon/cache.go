package daemon

import (
	"crypto/rand"
	"encoding/json"
	"time"

	"jetway/internal/replica"
	"jetway/proxy/cache"
)

// purgeLifetime is how long a peer can be away, and still learn of a purge.
const purgeLifetime = 7 * 24 * time.Hour

// sharePurges lets the purges of peers count here. The key of a purge is what it selects, so a repeated one takes no room.
func (lb *loadBalancer) sharePurges() {
	lb.purges = replica.Map{Lifetime: purgeLifetime, OnPeerChange: func(key string) {
		var p cache.Purge
		if text, _ := lb.purges.Get(key); text != "" && json.Unmarshal([]byte(key), &p) == nil {
			lb.server.Cache().Purge(p)
		}
	}}
	lb.mesh.Share("cache_purges", &lb.purges)
}

// purgeCache returns when the peers have the purge. removed counts only the entries of this load balancer.
func (lb *loadBalancer) purgeCache(p cache.Purge) (removed int, notes []string) {
	removed = lb.server.Cache().Purge(p)
	key, _ := json.Marshal(p) // never fails for texts
	const all = "{}"
	lb.purges.Restore(all, "", time.Unix(0, 0)) // keeps room for it
	lb.purges.Put(string(key), rand.Text())
	if _, stored := lb.purges.Get(string(key)); !stored { // there were too many different ones
		lb.purges.Put(all, rand.Text())
	}
	return removed, lb.awaitPeers()
}
