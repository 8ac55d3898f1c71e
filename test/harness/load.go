package harness

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Load is a normal client: it sends one request after another on a few
// connections, repeats nothing, and connects again only if Jetway tells it to.
type Load struct {
	Done   atomic.Int64 // responses with status 200
	Failed atomic.Int64

	cancel context.CancelFunc
	wg     sync.WaitGroup
	first  atomic.Value // string, the first failure

	mu   sync.Mutex // guards took
	took []time.Duration
}

// StartLoad sends the request to addr on n connections, each at most every
// pace. It ends with the test. The client has the address from; empty: any.
func StartLoad(t testing.TB, from, addr, request string, n int, pace time.Duration) *Load {
	dialer := net.Dialer{Timeout: 30 * time.Second}
	if from != "" {
		dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(from)}
	}
	return StartLoadOf(t, n, pace, func(ctx context.Context, l *Load, _ int) error {
		return l.connection(ctx, dialer, addr, request, pace)
	})
}

// StartLoadOf is StartLoad for any protocol. Each of the n clients calls connection again and again. It sends requests until ctx ends
// or Jetway tells it to leave, and calls Record for each good response.
func StartLoadOf(t testing.TB, n int, pace time.Duration, connection func(ctx context.Context, l *Load, client int) error) *Load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Load{cancel: cancel}
	for client := range n {
		l.wg.Go(func() {
			for ctx.Err() == nil {
				if err := connection(ctx, l, client); err != nil {
					l.Failed.Add(1)
					l.first.CompareAndSwap(nil, err.Error())
					time.Sleep(pace)
				}
			}
		})
	}
	t.Cleanup(l.Stop)
	return l
}

func (l *Load) connection(ctx context.Context, dialer net.Dialer, addr, request string, pace time.Duration) error {
	conn, err := dialer.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	c := NewClient(conn)
	tick := time.NewTicker(max(pace, time.Microsecond))
	defer tick.Stop()
	for ctx.Err() == nil {
		start := time.Now()
		if err := c.Send(request); err != nil {
			return err
		}
		a, err := c.Await("GET", ClientTimeout)
		if err != nil {
			return err
		}
		if a.Status != 200 {
			return fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		l.Record(time.Since(start))
		if v := Values(a.Fields, "Connection"); len(v) > 0 && v[0] == "close" {
			return nil
		}
		if pace > 0 {
			<-tick.C
		}
	}
	return nil
}

// Record counts a good response.
func (l *Load) Record(took time.Duration) {
	l.Done.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.took = append(l.took, took)
}

// Stop ends the load and waits for its last responses.
func (l *Load) Stop() {
	l.cancel()
	l.wg.Wait()
}

// FirstFailure returns the text of the first failure; nil: none.
func (l *Load) FirstFailure() any { return l.first.Load() }

// P99 returns the 99th percentile of the response times since the last call.
func (l *Load) P99() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.took
	l.took = nil
	if len(list) == 0 {
		return 0
	}
	slices.Sort(list)
	return list[len(list)*99/100]
}

// Reach waits until there were n successful responses in all.
func (l *Load) Reach(t testing.TB, n int64) {
	t.Helper()
	Eventually(t, "the load continues", func() bool { return l.Done.Load() >= n })
}

// StopClean ends the load. The test fails if any request failed.
func (l *Load) StopClean(t testing.TB) {
	t.Helper()
	l.Stop()
	if n := l.Failed.Load(); n > 0 {
		t.Errorf("%d of %d requests failed, first: %v", n, l.Done.Load(), l.first.Load())
	}
}

// StopGood ends the load. The test fails if more than one request in a thousand
// failed.
func (l *Load) StopGood(t testing.TB, who string) {
	t.Helper()
	l.Stop()
	done, failed := l.Done.Load(), l.Failed.Load()
	t.Logf("%s: %d requests, %d failed, p99 %v", who, done, failed, l.P99())
	if done == 0 || failed*1000 > done+failed {
		t.Errorf("%s: %d of %d requests failed, first: %v", who, failed, done+failed, l.first.Load())
	}
}

// Slowest returns the longest response time since the last call of P99.
func (l *Load) Slowest() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.took) == 0 {
		return 0
	}
	return slices.Max(l.took)
}
