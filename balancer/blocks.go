package balancer

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"jetway/tenant"
)

// Block keeps the clients of a network out.
type Block struct {
	Network netip.Prefix
	Tenant  tenant.ID // 0: all requests
}

// Blocks has the blocks that are in effect. It is safe for concurrent use, and the zero value has none.
type Blocks struct {
	until sync.Map // for each Block, when it ends, in Unix nanoseconds
	// shapes has those that some block has, so a lookup costs the same for any number of blocks; nil: there is none.
	shapes atomic.Pointer[[]blockShape]

	mu       sync.Mutex // serialises writers; guards all below
	ofShape  map[blockShape]int
	count    int
	firstEnd int64 // no block ends earlier
}

type blockShape struct {
	bits          int
	is4, ofTenant bool
}

// Has reports whether a block keeps a client from a tenant, or with id 0 from everything. It takes no lock and allocates
// nothing. now is in Unix nanoseconds.
func (b *Blocks) Has(client netip.Addr, id tenant.ID, now int64) bool {
	shapes := b.shapes.Load()
	if shapes == nil {
		return false
	}
	client = client.Unmap()
	for _, s := range *shapes {
		if s.is4 != client.Is4() || s.ofTenant != (id != 0) {
			continue
		}
		network, _ := client.Prefix(s.bits) // it fits the family
		if now < b.Until(Block{network, id}) {
			return true
		}
	}
	return false
}

// Until returns when a block ends; 0: there is no such block.
func (b *Blocks) Until(block Block) int64 {
	v, _ := b.until.Load(block)
	until, _ := v.(int64)
	return until
}

// Len returns the number of blocks.
func (b *Blocks) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.count
}

// Set begins or changes a block. With until 0, it ends it.
func (b *Blocks) Set(block Block, until int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if until == 0 {
		b.removeLocked(block)
		return
	}
	if _, had := b.until.Swap(block, until); !had {
		b.countLocked(block, 1)
	}
	b.firstEnd = min(b.firstEnd, until)
}

// RemoveEnded forgets the blocks whose time is over.
func (b *Blocks) RemoveEnded(now int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now < b.firstEnd {
		return
	}
	b.firstEnd = 1<<63 - 1
	for block, until := range b.until.Range {
		if until := until.(int64); until <= now {
			b.removeLocked(block.(Block))
		} else {
			b.firstEnd = min(b.firstEnd, until)
		}
	}
}

func (b *Blocks) removeLocked(block Block) {
	if _, had := b.until.LoadAndDelete(block); had {
		b.countLocked(block, -1)
	}
}

func (b *Blocks) countLocked(block Block, more int) {
	if b.ofShape == nil {
		b.ofShape = map[blockShape]int{}
	}
	s, before := blockShape{block.Network.Bits(), block.Network.Addr().Is4(), block.Tenant != 0}, len(b.ofShape)
	b.count += more
	if b.ofShape[s] += more; b.ofShape[s] == 0 {
		delete(b.ofShape, s)
	}
	if b.count == 0 {
		b.shapes.Store(nil)
	} else if len(b.ofShape) != before {
		b.shapes.Store(new(slices.Collect(maps.Keys(b.ofShape))))
	}
}
