package autoscale

import (
	"encoding/json"
	"time"

	"jetway/balancer"
)

// Coordinator connects the Scaler to the other load balancers of the
// installation.
type Coordinator interface {
	// Leader reports whether this load balancer gives the orders now.
	Leader() bool
	// AwaitPeers waits until the others have our last report, or until timeout. If
	// this load balancer dies right after an order, they must know the order.
	AwaitPeers(timeout time.Duration)
	// Unreached returns the load balancers that are known to be alive, but whose reports cannot arrive.
	Unreached() []string
}

// orderSyncTimeout limits how long an order waits for the peers. While sessions
// change all the time, they may never have everything.
const orderSyncTimeout = 500 * time.Millisecond

// Report is what one load balancer sends to the others: once a second, when a
// request waits for an empty cluster, and after each change of the saved state,
// before it sends the order. A lost report does no harm: its numbers only grow,
// and it always contains all open orders.
type Report struct {
	MeasuredAt time.Duration // when Loads were measured: time since the start of the sender
	SentAt     time.Time     `json:",omitzero"` // by the clock of the sender, as the times in SavedState
	Loads      []Load        // of the sender's elastic clusters
	// Draining has its requests at draining members, by DOMAIN/ID.
	Draining map[string]int64 `json:",omitempty"`
	// SavedState is a SavedState: the open orders. The one with the highest serial
	// is the newest. A load balancer that is not the leader passes on what it has
	// received.
	StateSerial uint64
	SavedState  json.RawMessage `json:",omitempty"`
}

// Load is the load of one cluster at one load balancer.
type Load struct {
	Key balancer.ClusterID
	balancer.LoadTotals
}

// standalone is the Coordinator of a load balancer without peers.
type standalone struct{}

func (standalone) Leader() bool             { return true }
func (standalone) AwaitPeers(time.Duration) {}
func (standalone) Unreached() []string      { return nil }
