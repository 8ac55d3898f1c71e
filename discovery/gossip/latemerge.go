package gossip

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// mergeDelay is longer than a message usually takes to reach all nodes.
const mergeDelay = time.Second

// lateMerge corrects a fault of Serf. A node that leaves sends the time of its
// leave twice: in a message to all nodes, and in the next exchange of the whole
// state. If the exchange comes first, Serf ignores the message, and the node counts
// as failed. So Jetway waits before it uses such a state.
type lateMerge struct {
	memberlist.Delegate
	created *atomic.Bool // see mergeHook
}

// NotifyMsg implements memberlist.Delegate. It drops a message that arrives before Serf is complete, because a query
// would then panic in a goroutine where Jetway cannot recover.
func (m lateMerge) NotifyMsg(message []byte) {
	if m.created.Load() {
		m.Delegate.NotifyMsg(message)
	}
}

// MergeRemoteState implements memberlist.Delegate.
func (m lateMerge) MergeRemoteState(state []byte, join bool) {
	if !join {
		time.Sleep(mergeDelay)
	}
	m.Delegate.MergeRemoteState(state, join)
}

// mergeHook puts a lateMerge and a keyOrder in front of Serf's delegate. Serf sets the delegate
// itself, immediately before it starts memberlist. The first thing that memberlist
// does then is to call FinalAdvertiseAddr, before it starts goroutines.
type mergeHook struct {
	memberlist.Transport
	config  *memberlist.Config
	order   keyOrder // without its Delegate
	once    sync.Once
	created atomic.Bool // serf.Create has returned
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (h *mergeHook) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	h.once.Do(func() {
		h.order.Delegate = h.config.Delegate
		h.config.Delegate = lateMerge{h.order, &h.created}
	})
	return h.Transport.FinalAdvertiseAddr(ip, port)
}
