package bridge

import (
	"sync"

	"jetway/app/certificate"
	"jetway/internal/replica"
)

// certificates is the shared map of the earlier release for certificates and the account.
type certificates struct {
	replica.Map
	bridge *Bridge
	giving sync.Mutex // so that the last call of give has read last
}

// give copies a value. With mustArrive, it outranks what the map has.
func (c *certificates) give(name string, mustArrive bool) {
	c.giving.Lock()
	defer c.giving.Unlock()
	v, before := c.bridge.Certificates.Earlier().Give(name), c.Entry(name)
	if mustArrive && (v.Text != before.Text || v.Deleted != before.Deleted) {
		v.Stamp = max(v.Stamp, before.Stamp+1)
	}
	if v.Stamp != 0 {
		c.Set(name, v)
	}
}

func (c *certificates) copy(change certificate.Change) {
	if c.bridge.isActive.Load() {
		c.give(change.Name, change.IsPartial || change.Name == certificate.AccountName)
	}
}

// take puts the change of a peer into the store. If ours is better, the peer gets that back.
func (c *certificates) take(name string) {
	isOursBetter, err := c.bridge.Certificates.Earlier().Take(name, c.Entry(name))
	if err != nil {
		c.bridge.Orders.Log.Warn().Err(err).Str("host", name).Msg("ignoring an invalid certificate of a peer")
		return
	}
	c.give(name, isOursBetter)
}

// These implement replica.State, like those of mirror.

func (c *certificates) Digest(shard int) (sum, newest uint64) {
	c.bridge.activate()
	return c.Map.Digest(shard)
}

func (c *certificates) Apply(shard, n int, records []byte) (int, error) {
	c.bridge.activate()
	return c.Map.Apply(shard, n, records)
}
