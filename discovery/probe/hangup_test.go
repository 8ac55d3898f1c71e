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

// TestOtherMethodsOnlyAfterHangingUp: applications that respond to HEAD must not get OPTIONS *, on which some fail.
func TestOtherMethodsOnlyAfterHangingUp(t *testing.T) {
	t.Parallel()
	f := func(accepted, want string) {
		t.Helper()
		methods := make(chan string, 3)
		member := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if methods <- r.Method; r.Method != accepted {
				panic(http.ErrAbortHandler)
			}
		}))
		member.Config.DisableGeneralOptionsHandler = true
		member.Start()
		defer member.Close()
		target := balancer.CheckTarget{Endpoint: &balancer.Endpoint{Address: member.Listener.Addr().String()}, Health: standard(balancer.CheckTCP)}
		target.Health.Timeout = harness.ClientTimeout
		r, _ := newSite(t, target.Health, nil).prober.probe(t.Context(), &job{}, &target, true)
		got, isDead := "", accepted == ""
		for len(methods) > 0 {
			got += <-methods + " "
		}
		if got != want || (r.Err != nil) != isDead || r.HungUp != isDead {
			t.Errorf("the member has got %q, and the result is %+v", got, r)
		}
	}
	f("HEAD", "HEAD ")
	f("GET", "HEAD GET ")
	f("OPTIONS", "HEAD GET OPTIONS ")
	f("", "HEAD GET OPTIONS ")
}

// TestSlowMemberReturns: its page for the check can always take longer than the timeout.
func TestSlowMemberReturns(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	h := standard(balancer.CheckTCP)
	member := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(2 * h.Timeout) }))
	defer member.Close()
	s := newSite(t, h, nil)
	s.SetMembers([]balancer.Member{at(t, member.URL)})
	s.await(t, balancer.StateUp, "")
	u := s.Table().Upstreams()[0]
	u.Endpoints()[0].BeginRequest()
	s.await(t, balancer.StateDown, "no response")
	u.Endpoints()[0].EndRequest()
	s.await(t, balancer.StateUp, "")
}
