package admin

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/loop"
)

const (
	stopTimeout      = 2 * time.Second        // for running responses when the context of Run has ended
	firstRequestWait = 500 * time.Millisecond // how long a stop waits for the first request of a connection. An upgrade waits for it too.
	stopPoll         = time.Millisecond
)

// ending is what a Server needs to end without a lost response. Whoever loses that of a change cannot know whether it counts.
type ending struct {
	replaced       context.Context // ends with StopAccepting
	replace        context.CancelFunc
	stopping       chan struct{} // closed when the listeners begin no more requests
	stopped        chan struct{} // closed when their last one has ended
	runningChanges atomic.Int64
	fresh          freshConns
}

func newEnding() ending {
	replaced, replace := context.WithCancel(context.Background())
	return ending{replaced: replaced, replace: replace, stopping: make(chan struct{}), stopped: make(chan struct{})}
}

// Run serves the API until ctx ends. It returns earlier only with an error.
func (s *Server) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() { s.standstill.Watch(ctx, func(time.Duration) {}) })
	if err := s.accept(ctx); err != nil {
		close(s.stopped)
		return err
	}
	s.fresh.await()
	close(s.stopping)
	grace, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	watching.Go(func() {
		<-ctx.Done()
		loop.Pause(grace, stopTimeout)
		end()
	})
	if s.http.Shutdown(grace); grace.Err() != nil {
		s.http.Close() // cut off responses that are still running
	}
	close(s.stopped)
	<-ctx.Done()
	return nil
}

// accept accepts connections until ctx ends, or until StopAccepting. When it returns, s.fresh has seen all of them.
func (s *Server) accept(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var accepting sync.WaitGroup
	defer accepting.Wait()
	defer cancel()
	defer context.AfterFunc(s.replaced, cancel)()
	accepting.Go(func() { s.serveSocket(ctx) })
	failed := make(chan error, 1)
	if s.listener != nil {
		defer s.listener.Close()
		accepting.Go(func() { failed <- s.http.Serve(s.listener) }) // net/http recovers panics of its handlers
	}
	select {
	case err := <-failed:
		return fmt.Errorf("cannot serve the admin API on %q: %w", s.cfg.Address, err)
	case <-ctx.Done():
		return nil
	}
}

// StopAccepting leaves new connections to the process that replaces this one. Running requests go on, but begin no change any more.
func (s *Server) StopAccepting() { s.replace() }

// awaitLastRequest returns when the last request after StopAccepting has begun. All later ones meet the tokens of the new process.
func (s *Server) awaitLastRequest(ctx context.Context) {
	if s.replaced.Err() != nil {
		select {
		case <-s.stopping:
		case <-ctx.Done():
		}
	}
}

// AwaitRequests returns when no change is running, or when ctx ends. After StopAccepting, it also waits for requests that only read.
func (s *Server) AwaitRequests(ctx context.Context) {
	if s.replaced.Err() != nil {
		select {
		case <-s.stopped:
		case <-ctx.Done():
		}
	}
	for s.runningChanges.Load() > 0 && loop.Pause(ctx, stopPoll) {
	}
}

// freshConns has the connections whose first request has not reached its handler. Shutdown of net/http would close them without
// a response, even if it has read that request, and clients repeat only requests on connections that they have used before.
type freshConns struct{ all sync.Map }

func (f *freshConns) noteState(c net.Conn, state http.ConnState) {
	if state == http.StateNew {
		f.all.Store(withoutTLS(c), nil)
	} else if state != http.StateActive {
		f.all.Delete(withoutTLS(c))
	}
}

func (f *freshConns) noteRequests(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.all.Delete(r.Context().Value(connKey{}))
		next.ServeHTTP(w, r)
	})
}

func (f *freshConns) await() {
	for began := time.Now(); !f.isEmpty() && time.Since(began) < firstRequestWait; {
		time.Sleep(stopPoll)
	}
}

func (f *freshConns) isEmpty() bool {
	for range f.all.Range {
		return false
	}
	return true
}

// close is for the beginning of a shutdown, which serves no request of theirs any more, but would wait for them.
func (f *freshConns) close() {
	for c := range f.all.Range {
		c.(net.Conn).Close()
	}
}
