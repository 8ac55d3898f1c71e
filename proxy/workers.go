package proxy

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// workers are the goroutines of client connections. A few wait for the next connection, because a new one must
// first grow its stack.
type workers struct {
	busy    sync.WaitGroup
	next    chan *clientConn // nil ends a goroutine
	waiting atomic.Int32
}

const waitingWorkersMax = 64

// serve lets a goroutine serve a connection. It does not block.
func (w *workers) serve(c *clientConn) {
	w.busy.Add(1)
	select {
	case w.next <- c:
	default:
		go w.work(c)
	}
}

func (w *workers) work(c *clientConn) {
	for c != nil {
		c.serve()
		waits := w.waiting.Add(1) <= waitingWorkersMax
		w.busy.Done()
		if c = nil; waits {
			c = <-w.next
		}
		w.waiting.Add(-1)
	}
}

// release ends the goroutines that wait.
func (w *workers) release() {
	for {
		select {
		case w.next <- nil:
		default:
			return
		}
	}
}

// stop waits until no connection has a goroutine, and ends all. No new connection may come meanwhile.
func (w *workers) stop() {
	w.busy.Wait()
	for w.release(); w.waiting.Load() > 0; w.release() {
		runtime.Gosched()
	}
}
