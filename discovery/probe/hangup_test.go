package probe

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/test/harness"
)

// TestHangingUp: behind a port forwarder, a dead member is as silent. A check that has never passed may just be wrong.
func TestHangingUp(t *testing.T) {
	t.Parallel()
	for _, hasServed := range []bool{true, false} {
		var isDead atomic.Bool
		isDead.Store(!hasServed)
		member := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			if isDead.Load() {
				panic(http.ErrAbortHandler)
			}
		}))
		defer member.Close()
		s := newSite(t, standard(balancer.CheckHTTP), nil)
		if s.SetMembers([]balancer.Member{at(t, member.URL)}); hasServed {
			s.await(t, balancer.StateUp, "status 200")
			isDead.Store(true)
		}
		s.await(t, balancer.StateDown, "without a response")
		harness.Eventually(t, "only a member that has served counts as silent", func() bool {
			grade := s.route(t).AllMembers(time.Now().UnixNano())[0].Grade
			return (grade == "unreachable") == hasServed && (len(s.SilentMembers()) == 1) == hasServed
		})
	}
}

func TestHangingUpOnOptions(t *testing.T) {
	t.Parallel()
	for _, isDead := range []bool{true, false} {
		member := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if isDead || r.Method != http.MethodGet {
				panic(http.ErrAbortHandler)
			}
		}))
		member.Config.DisableGeneralOptionsHandler = true
		member.Start()
		defer member.Close()
		target := balancer.CheckTarget{Endpoint: &balancer.Endpoint{Address: member.Listener.Addr().String()}, Health: standard(balancer.CheckTCP)}
		target.Health.Timeout = harness.ClientTimeout
		if r, _ := newSite(t, target.Health, nil).prober.probe(t.Context(), &job{}, &target, true); (r.Err != nil) != isDead || r.HungUp != isDead {
			t.Errorf("dead: %t, but the result is %+v", isDead, r)
		}
	}
}
