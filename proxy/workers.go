package proxy

import (
	"runtime"
	"slices"
	"sync"
	"time"
)

// workers are the goroutines of client connections and HTTP/2 streams. Some wait for the next task, because a new one must
// first grow its stack. The one that has ended last gets it, because its stack is still in the CPU's cache.
type workers struct {
	shards []workerShard // one for each core
}

type workerShard struct {
	busy    sync.WaitGroup
	mu      sync.Mutex  // guards waiting and unused
	waiting []chan task // closing one ends its goroutine
	unused  int         // so many of the first ones have had no task since the last release
	_       [64]byte
}

type task = interface{ Serve() }

const (
	// waitingWorkersMax is the limit of a shard.
	waitingWorkersMax = 1024
	// releaseWorkersInterval is how often those end that were not needed.
	releaseWorkersInterval = 5 * time.Second
)

func newWorkers() workers { return workers{make([]workerShard, runtime.GOMAXPROCS(0))} }

// serve lets a goroutine serve a task. It does not block.
func (w *workers) serve(shardKey uint32, t task) {
	s := &w.shards[shardKey%uint32(len(w.shards))]
	s.busy.Add(1)
	s.mu.Lock()
	last := len(s.waiting) - 1
	if last < 0 {
		s.mu.Unlock()
		go s.work(t)
		return
	}
	next := s.waiting[last]
	s.waiting, s.unused = s.waiting[:last], min(s.unused, last)
	s.mu.Unlock()
	next <- t
}

func (s *workerShard) work(t task) {
	for next := make(chan task, 1); t != nil; t = <-next {
		t.Serve()
		s.mu.Lock()
		if len(s.waiting) < waitingWorkersMax {
			s.waiting = append(s.waiting, next)
		} else {
			close(next)
		}
		s.mu.Unlock()
		s.busy.Done()
	}
}

// release ends the goroutines that have waited since its last call.
func (w *workers) release() {
	for i := range w.shards {
		s := &w.shards[i]
		s.mu.Lock()
		for _, next := range s.waiting[:s.unused] {
			close(next)
		}
		s.waiting = slices.Delete(s.waiting, 0, s.unused)
		s.unused = len(s.waiting)
		s.mu.Unlock()
	}
}

// stop waits until all tasks have ended, and ends their goroutines. No new connection may come meanwhile.
func (w *workers) stop() {
	for i := range w.shards {
		w.shards[i].busy.Wait()
	}
	w.release()
	w.release()
}
