package replica

import (
	"cmp"
	"encoding/json"
	"time"
)

// Reports is a State in which each load balancer publishes its own value,
// as JSON, and reads those of its peers. Its zero value is ready. Without peers,
// it does nothing.
type Reports[T any] struct {
	// Map has the values by node ID. Its Lifetime is how long the value of a
	// load balancer that has stopped is kept. Default 1 minute.
	Map
}

// Report is the value that a peer has published.
type Report[T any] struct {
	Node           string
	ConnectedSince time.Time     // zero: the peer is not connected now
	Age            time.Duration // since it was published
	Clock          time.Time     // what the clock of the peer says now
	Value          T
}

// Join implements the method of Map.
func (r *Reports[T]) Join(p *Peers) {
	r.Lifetime = cmp.Or(r.Lifetime, time.Minute)
	r.Map.Join(p)
}

// Publish replaces the value of this load balancer. Call it again before half of
// the lifetime is over.
func (r *Reports[T]) Publish(own T) {
	if r.peers == nil {
		return
	}
	text, err := json.Marshal(own)
	if err != nil {
		panic("BUG: cannot encode a report for peers: " + err.Error())
	}
	r.Put(r.peers.Self, string(text))
}

// OfPeers returns the values of all peers, sorted by node ID.
func (r *Reports[T]) OfPeers() []Report[T] {
	now := time.Now()
	entries := r.ofPeers(now)
	list := make([]Report[T], 0, len(entries))
	for _, e := range entries {
		p := Report[T]{Node: e.key, ConnectedSince: r.peers.ConnectedSince(e.key), Age: r.Lifetime - e.expires.Sub(now)}
		p.Clock = e.stamp.Time().Add(p.Age)
		if json.Unmarshal([]byte(e.value), &p.Value) == nil { // otherwise another version of Jetway has published it
			list = append(list, p)
		}
	}
	return list
}
