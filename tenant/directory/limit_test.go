package directory

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/tenant"
	"jetway/test/harness"
)

// distant is a database whose queries take some time.
type distant struct {
	oneRow
	delay time.Duration
}

func (d *distant) Connect(context.Context) (driver.Conn, error) { return d, nil }

func (d *distant) QueryContext(ctx context.Context, _ string, args []driver.NamedValue) (driver.Rows, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(d.delay):
		return d.Query([]driver.Value{args[0].Value})
	}
}

func lookUpWithin(s tenant.Source, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_, err := s.Lookup(ctx, "acme")
	return err
}

func TestLimitCountsFromConnection(t *testing.T) {
	f := func(delay time.Duration, lookups, wantFound int64, wantTime time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			d := &sqlSource{db: sql.OpenDB(&distant{oneRow{int64(42)}, delay}), query: wso2Query}
			defer d.Close()
			d.db.SetMaxOpenConns(1)
			var all sync.WaitGroup
			var found atomic.Int64
			began := time.Now()
			for range lookups {
				all.Go(func() {
					if lookUpWithin(d, 250*time.Millisecond) == nil {
						found.Add(1)
					}
				})
			}
			if all.Wait(); found.Load() != wantFound || time.Since(began) != wantTime {
				t.Errorf("%d lookups of %v: %d found after %v", lookups, delay, found.Load(), time.Since(began))
			}
		})
	}
	f(110*time.Millisecond, 8, 8, 880*time.Millisecond)
	f(110*time.Millisecond, 20, 9, withWaitingMin)
	f(time.Hour, 1, 0, 250*time.Millisecond)
}

// TestHTTPFailover: one lookup that gets no response ends all idle connections.
func TestHTTPFailover(t *testing.T) {
	const connections = 4
	var arrived atomic.Int64
	allArrived := make(chan struct{})
	server, failOver := harness.NewFailoverServer(t, func(w http.ResponseWriter, _ *http.Request) {
		if arrived.Add(1) == connections {
			close(allArrived)
		}
		select {
		case <-allArrived:
		case <-t.Context().Done():
		}
		fmt.Fprint(w, `{"id": 42}`)
	})
	server.Start()
	s, err := openHTTP(HTTP{URL: server.URL + "/{tenant}"}, tenant.CacheConfig{Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var all sync.WaitGroup
	for range connections {
		all.Go(func() { lookUpWithin(s, harness.ClientTimeout) })
	}
	all.Wait()
	failOver()
	if err := lookUpWithin(s, 20*time.Millisecond); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, tenant.ErrRefusedName) {
		t.Errorf("on a silent connection: %v", err)
	}
	if err := lookUpWithin(s, harness.ClientTimeout); err != nil {
		t.Error(err)
	}
}
