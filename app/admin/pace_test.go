package admin

import (
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/connlimit"
	"jetway/test/harness"
)

// endless is a listener with an endless number of connections.
type endless struct{ net.Listener }

func (endless) Accept() (net.Conn, error) {
	a, b := net.Pipe()
	b.Close()
	return a, nil
}

// Many connections from one source are accepted at a limited rate, including
// those that are closed immediately.
func TestNewConnectionsArePaced(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		var refused atomic.Uint64
		l := newLimitedListener(endless{}, connlimit.New(10, 0), &refused, connectionsPerSecond)
		taken := 0
		for began := time.Now(); time.Since(began) < 20*time.Second; taken++ {
			if _, err := l.Accept(); err != nil {
				t.Fatal(err)
			}
		}
		if most := connectionsPerSecond * (20 + burstSeconds + 1); taken > most || taken < connectionsPerSecond*19 {
			t.Errorf("%d connections in 20 s, want at most %d", taken, most)
		}
		if most := acceptsPerSecond * (20 + burstSeconds + 1); int(refused.Load()) > most || refused.Load() == 0 {
			t.Errorf("%d connections closed at once in 20 s, want at most %d", refused.Load(), most)
		}
	})
}

// TestShortBacklogWaits: while only a few connections come again and again, none is refused, because it could
// be a health check.
func TestShortBacklogWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refused atomic.Uint64
		l := newLimitedListener(endless{}, connlimit.New(128, 0), &refused, handshakesPerSecond)
		l.backlog = func() int { return 160 - 128 }
		taken := 0
		for began := time.Now(); time.Since(began) < 10*time.Second; taken++ {
			l.Accept()
		}
		if most := handshakesPerSecond * (10 + burstSeconds + 1); taken > most || refused.Load() > 0 {
			t.Errorf("%d connections in 10 s, want at most %d; %d were refused", taken, most, refused.Load())
		}
	})
}

// TestStrangersArePaced: their requests wait if there are too many, or if they have cost too much.
func TestStrangersArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFixture(t, Config{})
		nothing := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		r := httptest.NewRequestWithContext(withConn(t.Context(), &connlimit.Conn{}), "GET", "/ready", nil)
		began, handler := time.Now(), s.protect(nothing)
		for range strangerRequestsPerSecond * (burstSeconds + 1) {
			handler.ServeHTTP(httptest.NewRecorder(), r)
		}
		if took := time.Since(began).Round(10 * time.Millisecond); took != time.Second {
			t.Errorf("the requests of one more second took %v", took)
		}
		s.publicCPU.take(publicCPUShare * (burstSeconds + 2))
		began = time.Now()
		s.servePublic(nothing, nil, r)
		if took := time.Since(began).Round(10 * time.Millisecond); took != 2*time.Second {
			t.Errorf("a request waited %v for CPU time", took)
		}
	})
}
