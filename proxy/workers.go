package proxy

import (
	"runtime"
	"sync"
)

// workers are the goroutines of client connections and HTTP/2 streams. Some wait for the next task, because a new one must
// first grow its stack. The one that has ended last gets it, because its stack is still in the CPU's cache.
type workers struct {
	shards []workerShard // one for each core
}

type workerShard struct {
	busy    sync.WaitGroup
	mu      sync.Mutex  // guards waiting
	waiting []chan task // closing one ends its goroutine
	_       [64]byte
}

type task = interface{ Serve() }

// waitingWorkersMax is the limit of a shard.
const waitingWorkersMax = 256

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
	s.waiting = s.waiting[:last]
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

// release ends the goroutines that wait.
func (w *workers) release() {
	for i := range w.shards {
		s := &w.shards[i]
		s.mu.Lock()
		for _, next := range s.waiting {
			close(next)
		}
		s.waiting = nil
		s.mu.Unlock()
	}
}

// stop waits until all tasks have ended, and ends their goroutines. No new connection may come meanwhile.
func (w *workers) stop() {
	for i := range w.shards {
		w.shards[i].busy.Wait()
	}
	w.release()
}
