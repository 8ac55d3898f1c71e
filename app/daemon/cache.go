package daemon

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"time"

	"jetway/internal/loop"
	"jetway/internal/replica"
	"jetway/proxy/cache"
)

const (
	// purgeLifetime is how long a peer can be away, and still learn of a purge.
	purgeLifetime = 7 * 24 * time.Hour
	// changesQuestion gives a peer the URLs that clients have changed, at most once in changesEvery.
	changesQuestion              = "cache_changes"
	changesEvery, changesTimeout = 20 * time.Millisecond, time.Second
)

// sharePurges lets the purges of peers count here. The key of a purge is what it selects, so a repeated one takes no room.
func (lb *loadBalancer) sharePurges() {
	lb.purges = replica.Map{Lifetime: purgeLifetime, OnPeerChange: func(key string) {
		var p cache.Purge
		if text, _ := lb.purges.Get(key); text != "" && json.Unmarshal([]byte(key), &p) == nil {
			lb.server.Cache().Purge(p)
		}
	}}
	lb.mesh.Share("cache_purges", &lb.purges)
	lb.mesh.Handle(changesQuestion, func(_ context.Context, question []byte) ([]byte, error) {
		var keys [][]byte
		err := json.Unmarshal(question, &keys)
		for _, key := range keys {
			lb.server.Cache().Invalidate(key)
		}
		return nil, err
	})
}

// sendCacheChanges tells the connected peers which URLs clients have changed, until ctx ends.
func (lb *loadBalancer) sendCacheChanges(ctx context.Context) error {
	changed := make(chan struct{}, 1)
	lb.server.Cache().OnChanges(func() { loop.Signal(changed) })
	for loop.Pause(ctx, changesEvery) {
		select {
		case <-ctx.Done():
		case <-changed:
			keys, _ := json.Marshal(lb.server.Cache().TakeChanges()) // never fails for bytes
			asking, cancel := context.WithTimeout(ctx, changesTimeout)
			lb.mesh.Ask(asking, changesQuestion, keys) // a peer that misses them serves its responses until their time is over
			cancel()
		}
	}
	return nil
}

// purgeCache returns when the peers and the other sites have the purge. removed counts only the entries of this load balancer.
func (lb *loadBalancer) purgeCache(p cache.Purge) (removed int, notes []string) {
	removed = lb.purgeSite(p)
	return removed, append(lb.awaitPeers(), lb.tellSites(&siteNotice{Purge: &p})...)
}

// purgeSite purges here, and gives the purge to the peers.
func (lb *loadBalancer) purgeSite(p cache.Purge) (removed int) {
	removed = lb.server.Cache().Purge(p)
	key, _ := json.Marshal(p) // never fails for texts
	const all = "{}"
	lb.purges.Restore(all, "", time.Unix(0, 0)) // keeps room for it
	lb.purges.Put(string(key), rand.Text())
	if _, stored := lb.purges.Get(string(key)); !stored { // there were too many different ones
		lb.purges.Put(all, rand.Text())
	}
	return removed
}
