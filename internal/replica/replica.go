// Package replica has what the load balancers (peers) of one installation need
// to share state: the interface State, and two implementations for small state.
//
// In a Reports, each load balancer publishes its own value, and reads
// those of its peers. A Map is one map that all of them change. If two change the
// same value, the newest change wins (see Stamp). Larger state, such as learned
// sessions, implements State itself.
//
// To share a state, pass it to standby.Mesh.Share, which sends the changes to the
// peers. This package knows no network and starts no goroutines.
package replica

import "time"

// State is state that all peers share. It has one or more shards, and numbers the
// changes that this load balancer makes in each of them. Its methods are safe for
// concurrent use, return within about one millisecond and never wait for a peer.
type State interface {
	// Shards returns the number of shards. It must be the same on all peers.
	Shards() int
	// LocalChanges appends the records of a shard that this load balancer has
	// changed after the change with this number. It stops when the batch is full,
	// and returns the number that it reached.
	//
	// If ok is false, the changes are not remembered for that long. Use Walk to
	// send the whole shard.
	LocalChanges(shard int, after uint64, b *Batch) (upTo uint64, ok bool)
	// Walk appends all records of a shard, beginning at a position; 0 is the
	// start. This includes the records of other peers and the marks of deleted
	// records. It returns the position at which to continue; more is false at
	// the end.
	Walk(shard int, from uint64, b *Batch) (next uint64, more bool)
	// Apply stores n records from the LocalChanges or Walk of a peer. The newest
	// record of each key wins. It returns how many records changed something.
	Apply(shard, n int, records []byte) (changed int, err error)
	// Digest returns a checksum of a shard, independent of the order of its
	// records, and the number of the newest local change.
	Digest(shard int) (sum, newest uint64)
}

// Relay is a State whose changes must not wait for the next comparison of digests, if they come from a process that has no peers any more.
type Relay interface {
	// Relay is Apply, and adds what has changed to LocalChanges.
	Relay(shard, n int, records []byte) (changed int, err error)
}

// Peers is what a Map or Reports must know about the load balancers that share it.
// standby.Mesh.Share sets it.
type Peers struct {
	Self  string // node ID of this load balancer
	Clock *Clock
	// ConnectedSince returns since when a peer is connected; zero: it is not.
	ConnectedSince func(node string) time.Time
	// OnFull is called when a Map ignores a value, because it is full. It must not block or
	// call the Map. May be nil.
	OnFull func()
}

const (
	// BatchRecordsMax and BatchSizeMax limit the records of one message, and so
	// the time that either side needs for it.
	BatchRecordsMax = 512
	BatchSizeMax    = 64 << 10
)

// Batch collects encoded records for one message.
type Batch struct {
	records             []byte
	count               int
	countLeft, sizeLeft int
	full                bool
}

// NewBatch returns an empty batch with the largest size.
func NewBatch() *Batch {
	b := &Batch{}
	b.Reset(BatchRecordsMax, BatchSizeMax)
	return b
}

// Reset empties the batch. It then has room for this many records and bytes.
func (b *Batch) Reset(records, bytes int) {
	*b = Batch{records: b.records[:0], countLeft: records, sizeLeft: bytes}
}

// Append adds a record. It returns false if there is no room for it. An empty
// batch accepts a record of any size.
func (b *Batch) Append(record []byte) bool {
	if b.countLeft <= 0 || b.count > 0 && len(record) > b.sizeLeft {
		b.full = true
		return false
	}
	b.records = append(b.records, record...)
	b.count, b.countLeft, b.sizeLeft = b.count+1, b.countLeft-1, b.sizeLeft-len(record)
	return true
}

// Full reports whether there was no room for a record.
func (b *Batch) Full() bool { return b.full }

// Count returns the number of records.
func (b *Batch) Count() int { return b.count }

// Records returns the encoded records. They are valid until the next Reset.
func (b *Batch) Records() []byte { return b.records }
