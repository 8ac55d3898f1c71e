package standby

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// noClients is a process without connections.
type noClients struct{ Traffic }

func (noClients) Addresses() []net.Addr                        { return nil }
func (noClients) ConnectionCounts() (connections, tunnels int) { return 0, 0 }
func (noClients) DisableKeepAlives(bool)                       {}
func (noClients) LeaveHTTP3Clients(context.Context)            {}
func (noClients) CloseIdleClientConnections()                  {}
func (noClients) PauseNewConnections(netip.Addr) error         { return nil }
func (noClients) ResumeNewConnections()                        {}

// TestHandoverAwaitsOldProcess: after an upgrade, the address stays until the old process has finished its requests.
func TestHandoverAwaitsOldProcess(t *testing.T) {
	f := func(m clientMove, oldRuns time.Duration, wantCut int, wantErr error) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			ended := make(chan struct{})
			defer time.AfterFunc(oldRuns, func() { close(ended) }).Stop()
			a, began := NewAddress(Config{}, "", nil, noClients{}, ended, zerolog.Nop()), time.Now()
			var r HandoverResult
			m.requestWait = 30 * time.Second
			err := a.drainConnections(t.Context(), m, &r)
			if took := time.Since(began); !errors.Is(err, wantErr) || r.ConnectionsCut != wantCut || took < min(oldRuns, m.requestWait) {
				t.Errorf("%+v: %v and %+v after %v", m, err, r, took)
			}
			if err != nil && !strings.Contains(err.Error(), "before the upgrade") {
				t.Errorf("the cause is missing: %v", err)
			}
		})
	}
	f(clientMove{}, 14*time.Second, 0, nil)
	f(clientMove{force: true, stopsAfter: true}, 14*time.Second, 0, nil)
	f(clientMove{}, time.Hour, 0, ErrHandoverRefused)
	f(clientMove{force: true}, time.Hour, 1, nil)
}

func TestHandoverAwaitsPeerThatIsBehind(t *testing.T) {
	for lag, want := range map[float64]bool{0.8: true, 0.01: false} {
		v := PeerView{Connected: true, SendLag: lag}
		if v.Ready, v.Warm = true, true; v.isCatchingUp(time.Now()) != want {
			t.Errorf("%v s behind: it waits: %t", lag, !want)
		}
	}
}

// TestHandoverNeedsPeerAtItsEnd: only a stop gives up the address when the peer has gone meanwhile.
func TestHandoverNeedsPeerAtItsEnd(t *testing.T) {
	for stopsAfter, want := range map[bool]error{false: ErrHandoverRefused, true: nil} {
		synctest.Test(t, func(t *testing.T) {
			ended := make(chan struct{})
			close(ended)
			a := NewAddress(Config{}, "", &Mesh{opts: Options{Status: func() Status { return Status{} }}}, noClients{}, ended, zerolog.Nop())
			if err := a.drainForPeer(t.Context(), clientMove{requestWait: time.Second, stopsAfter: stopsAfter}, new(HandoverResult)); !errors.Is(err, want) {
				t.Errorf("stops %t: %v", stopsAfter, err)
			}
		})
	}
}
