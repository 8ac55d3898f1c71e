// Package proof checks the credentials with which requests prove their tenant: tokens, and the
// keys of their issuers. It also has what makes all costly checks affordable: a Memo of good
// credentials, and a Gate for new ones.
//
// It knows nothing of HTTP requests. Package filter finds the credentials, and refuses.
package proof

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/dchest/siphash"
)

// Digest stands for a credential in one Memo. It is a hash with a secret key, so nobody can find
// another text with the same one.
type Digest [2]uint64

// Memo remembers the results of checks for a while. Its size is limited, and it takes no lock.
type Memo[T any] struct {
	key   [2]uint64
	size  uint64
	slots atomic.Pointer[[]atomic.Pointer[memoEntry[T]]] // nil until the first Put
	bytes atomic.Int64
}

type memoEntry[T any] struct {
	digest             Digest
	from, until, bytes int64
	value              T
}

const (
	memoWays = 4 // an entry can be in so many slots
	// memoSlotBytes is the memory for each slot, as an average; memoEntryBytes is what an entry needs beside its texts.
	memoSlotBytes, memoEntryBytes = 256, 128
	// memoEarlyBy is how long before its check a result counts, for requests that have begun earlier. More means that the clock was set back.
	memoEarlyBy = 10 * time.Second
)

// NewMemo returns a Memo for at most size results, a multiple of 4.
func NewMemo[T any](size uint64) *Memo[T] {
	return &Memo[T]{key: [2]uint64{rand.Uint64(), rand.Uint64()}, size: size}
}

// Digest returns the digest of a credential.
func (m *Memo[T]) Digest(credential []byte) Digest {
	a, b := siphash.Hash128(m.key[0], m.key[1], credential)
	return Digest{a, b}
}

func (m *Memo[T]) ways(d Digest) []atomic.Pointer[memoEntry[T]] {
	slots := m.slots.Load()
	if slots == nil {
		return nil
	}
	return (*slots)[d[0]%(m.size/memoWays)*memoWays:][:memoWays]
}

// Get returns a result, which must not be changed; nil: there is none. now is in Unix nanoseconds.
func (m *Memo[T]) Get(d Digest, now int64) *T {
	ways := m.ways(d)
	for i := range ways {
		if e := ways[i].Load(); e != nil && e.digest == d && e.from <= now && now < e.until {
			return &e.value
		}
	}
	return nil
}

// Put remembers a result from now until a time, in place of the one that ends first. bytes is the size of its texts.
func (m *Memo[T]) Put(d Digest, value T, bytes int, now, until time.Time) {
	if m.slots.Load() == nil {
		slots := make([]atomic.Pointer[memoEntry[T]], m.size)
		m.slots.CompareAndSwap(nil, &slots)
	}
	ways, at, first := m.ways(d), 0, int64(1<<63-1)
	for i := range ways {
		e := ways[i].Load()
		if e == nil || e.digest == d {
			if at, first = i, 0; e != nil {
				break
			}
		} else if e.until < first {
			at, first = i, e.until
		}
	}
	e := &memoEntry[T]{d, now.Add(-memoEarlyBy).UnixNano(), until.UnixNano(), int64(memoEntryBytes + bytes), value}
	m.replace(&ways[at], e)
	for slots := *m.slots.Load(); m.bytes.Load() > int64(m.size)*memoSlotBytes; {
		m.replace(&slots[rand.IntN(len(slots))], nil)
	}
}

func (m *Memo[T]) replace(slot *atomic.Pointer[memoEntry[T]], e *memoEntry[T]) {
	if old := slot.Swap(e); old != nil {
		m.bytes.Add(-old.bytes)
	}
	if e != nil {
		m.bytes.Add(e.bytes)
	}
}
