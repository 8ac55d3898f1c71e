package orders

import (
	"maps"
	"slices"
	"time"
)

// Balancer is a peer that this load balancer has seen. It is remembered across restarts, because it may still serve
// clients when it is not connected.
type Balancer struct {
	Name string `json:"name"`
	// LostAt is when its connection ended, in Unix milliseconds; 0: it has not.
	LostAt int64 `json:"lost_at,omitempty"`
}

// See notes which peers are connected: their names, by node. A new node with the name of one that is lost replaces
// that: it is the same load balancer, without its folder for state.
func (b *Book) See(connected map[string]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := map[string]Balancer{}
	var newNames []string
	for node, name := range connected {
		if next[node] = (Balancer{Name: name}); b.balancers[node].Name == "" {
			newNames = append(newNames, name)
		}
	}
	for node, known := range b.balancers {
		if known.LostAt == 0 {
			known.LostAt = time.Now().UnixMilli()
		}
		if connected[node] == "" && !slices.Contains(newNames, known.Name) && time.Since(time.UnixMilli(known.LostAt)) < keepFor {
			next[node] = known
		}
	}
	b.setBalancersLocked(next)
}

// forget removes the lost peers that have one of these names or nodes.
func (b *Book) forget(names []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := maps.Clone(b.balancers)
	maps.DeleteFunc(next, func(node string, known Balancer) bool {
		return known.LostAt != 0 && (slices.Contains(names, node) || slices.Contains(names, known.Name))
	})
	b.setBalancersLocked(next)
}

func (b *Book) setBalancersLocked(next map[string]Balancer) {
	if !maps.Equal(next, b.balancers) {
		for node := range b.balancers {
			if next[node].Name == "" {
				b.gone = append(b.gone[max(len(b.gone)-goneMax, 0):], node)
			}
		}
		b.balancers = next
		b.version++
	}
}

// Balancers returns the peers that it remembers, by node. The caller must not change the map.
func (b *Book) Balancers() map[string]Balancer {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.balancers
}

// goneMax is how many replaced and forgotten peers IsGone knows.
const goneMax = 100

// IsGone reports whether a peer was replaced by another node, or an operator has said that it is down.
func (b *Book) IsGone(node string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.balancers[node].Name == "" && slices.Contains(b.gone, node)
}
