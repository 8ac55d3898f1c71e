package gossip

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

// Serf's messagePushPullType and messageQueryType.
const stateType, queryType = 2, 4

// keyOrder corrects a fault of Serf. A node that is alone keeps its queries, and sends them in any order when another one comes.
// That would get keys that were removed long ago. So Jetway neither follows nor passes on a change of keys that is outdated.
type keyOrder struct {
	memberlist.Delegate
	since      *queryTime  // changes before it are outdated
	hasBacklog func() bool // so are those that have waited through a standstill, because later ones can be missing
}

// queryTime is a time on the logical clock of Serf's queries.
type queryTime struct{ atomic.Uint64 }

func (t *queryTime) raise(to uint64) {
	for now := t.Load(); now < to && !t.CompareAndSwap(now, to); now = t.Load() {
	}
}

// isOutdated also notes a change that is not.
func (o keyOrder) isOutdated(message []byte) bool {
	if len(message) == 0 || message[0] != queryType {
		return false
	}
	var q struct {
		LTime uint64
		Name  string
	}
	if codec.NewDecoderBytes(message[1:], &codec.MsgpackHandle{}).Decode(&q) != nil {
		return false // Serf reports it
	}
	switch q.Name {
	case serf.InternalQueryPrefix + "install-key", serf.InternalQueryPrefix + "use-key", serf.InternalQueryPrefix + "remove-key", unsavedQuery:
		o.since.raise(q.LTime)
		return q.LTime < o.since.Load() || o.hasBacklog()
	}
	return false
}

// NotifyMsg implements memberlist.Delegate.
func (o keyOrder) NotifyMsg(message []byte) {
	if !o.isOutdated(message) {
		o.Delegate.NotifyMsg(message)
	}
}

// GetBroadcasts implements memberlist.Delegate.
func (o keyOrder) GetBroadcasts(overhead, limit int) [][]byte {
	return slices.DeleteFunc(o.Delegate.GetBroadcasts(overhead, limit), o.isOutdated)
}

// MergeRemoteState implements memberlist.Delegate. The first state tells what happened before this node came, which Serf agents
// still send.
func (o keyOrder) MergeRemoteState(state []byte, join bool) {
	if join && o.since.Load() == 0 && len(state) > 0 && state[0] == stateType {
		var clocks struct{ QueryLTime uint64 }
		if codec.NewDecoderBytes(state[1:], &codec.MsgpackHandle{}).Decode(&clocks) == nil {
			o.since.raise(clocks.QueryLTime)
		}
	}
	o.Delegate.MergeRemoteState(state, join)
}
