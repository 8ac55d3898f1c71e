package daemon

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// freeMemoryInterval is how often freeMemory looks, and freeMemoryMin what is worth a
	// garbage collection.
	freeMemoryInterval = 15 * time.Second
	freeMemoryMin      = 16 << 20
)

// freeMemory returns memory to the system soon after a peak, such as thousands of slow
// clients. The garbage collector alone needs five minutes for that if the process
// allocates little. If it allocates much, the garbage collector does its work anyway.
func freeMemory(ctx context.Context) error {
	tick := time.NewTicker(freeMemoryInterval)
	defer tick.Stop()
	afterLast, allocatedBefore := memoryUse()
	afterLast = min(afterLast, 4*freeMemoryMin) // reading many tenants or orders is a peak too
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		used, allocated := memoryUse()
		if used > afterLast+freeMemoryMin && allocated-allocatedBefore < (used-afterLast)/2 {
			debug.FreeOSMemory()
			debug.FreeOSMemory() // a sync.Pool gives up its content in the second one
			afterLast, allocated = memoryUse()
		}
		allocatedBefore = allocated
	}
}

// memoryUse returns the memory that the Go runtime has from the system, and what the
// process has allocated since its start, in bytes.
func memoryUse() (used, allocated uint64) {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64() - s[1].Value.Uint64(), s[2].Value.Uint64()
}
