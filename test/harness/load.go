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
	Dials  atomic.Int64 // connections that the clients have begun

	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu       sync.Mutex // guards what follows
	took     []time.Duration
	failures []error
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
				l.Dials.Add(1)
				if err := connection(ctx, l, client); err != nil {
					l.fail(err)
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
		isOpen, err := c.Fetch(request)
		if err != nil {
			return err
		}
		if l.Record(time.Since(start)); !isOpen {
			return nil
		}
		if pace > 0 {
			<-tick.C
		}
	}
	return nil
}

// Fetch sends a request of a load, whose status must be 200. It reports whether the connection stays open.
func (c *Client) Fetch(request string) (isOpen bool, err error) {
	if err := c.Send(request); err != nil {
		return false, err
	}
	a, err := c.Await("GET", ClientTimeout)
	if err != nil {
		return false, err
	}
	if a.Status != 200 {
		return false, fmt.Errorf("status %d: %s", a.Status, a.Body)
	}
	return !slices.Contains(Values(a.Fields, "Connection"), "close"), nil
}

func (l *Load) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures = append(l.failures, err)
	l.Failed.Add(1)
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

// Failures returns all failures so far.
func (l *Load) Failures() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.failures)
}

// FirstFailure returns nil if there was none.
func (l *Load) FirstFailure() error {
	if all := l.Failures(); len(all) > 0 {
		return all[0]
	}
	return nil
}

// TakeTimes returns the response times so far, and forgets them.
func (l *Load) TakeTimes() (took []time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	took, l.took = l.took, nil
	return took
}

// P99 returns the 99th percentile of TakeTimes.
func (l *Load) P99() time.Duration { return P99(l.TakeTimes()) }

// P99 sorts the list, and returns its 99th percentile.
func P99(list []time.Duration) time.Duration {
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

// More waits for n more successful responses.
func (l *Load) More(t testing.TB, n int64) {
	t.Helper()
	l.Reach(t, l.Done.Load()+n)
}

// StopClean ends the load. The test fails if any request failed.
func (l *Load) StopClean(t testing.TB) {
	t.Helper()
	l.Stop()
	if n := l.Failed.Load(); n > 0 {
		t.Errorf("%d of %d requests failed, first: %v", n, l.Done.Load(), l.FirstFailure())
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
		t.Errorf("%s: %d of %d requests failed, first: %v", who, failed, done+failed, l.FirstFailure())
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
