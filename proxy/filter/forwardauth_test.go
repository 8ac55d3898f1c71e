package filter

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"jetway/proxy/http1"
	"jetway/tenant"
	"jetway/tenant/proof"
)

// fullProxy has no memory for a question.
type fullProxy struct{ Proxy }

func (fullProxy) Hold(int) bool { return false }

func TestConsentEndsAfterClockWasSetBack(t *testing.T) {
	a := &forwardAuth{ForwardAuth: &ForwardAuth{Cache: time.Minute}, known: proof.NewMemo[verdict](4), service: &authService{}}
	tenants, _ := tenant.NewResolver(tenant.Config{}, nil)
	givenAt := time.Unix(1e9, 0)
	x := &Exchange{Request: &http1.Request{}, Forwarding: &http1.Forwarding{}, Tenants: tenants, Proxy: fullProxy{}, Now: givenAt}
	a.known.Put(a.digest(x, ""), verdict{}, 0, givenAt, givenAt.Add(a.Cache))
	f := func(later time.Duration, counts bool) {
		t.Helper()
		x.Now = givenAt.Add(later)
		if v, _ := a.verdictFor(x, ""); (v != nil) != counts {
			t.Errorf("after %s, it counts: %v", later, !counts)
		}
	}
	f(59*time.Second, true)
	f(time.Minute, false)
	f(-time.Second, true) // this request has begun earlier
	f(-time.Hour, false)
}

// TestForgottenConnectionsFailOnce: a firewall has forgotten all idle connections to the login service.
func TestForgottenConnectionsFailOnce(t *testing.T) {
	var arrived sync.WaitGroup
	var isForgotten atomic.Bool
	var old sync.Map
	arrived.Add(3)
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if !isForgotten.Load() {
			old.Store(r.RemoteAddr, true)
			arrived.Done()
			arrived.Wait()
		} else if _, is := old.Load(r.RemoteAddr); is {
			<-r.Context().Done()
		}
	}))
	defer service.Close()
	a, err := newAuthService(&ForwardAuth{URL: service.URL, Timeout: time.Minute}, &Env{set: &Set{common: new(common)}})
	if err != nil {
		t.Fatal(err)
	}
	ask := func(patience time.Duration, want error) {
		var req fasthttp.Request
		req.SetRequestURI(service.URL)
		if err := a.send(a.client, &req, new(fasthttp.Response), time.Now().Add(patience)); (err == nil) != (want == nil) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	var first sync.WaitGroup
	for range 3 {
		first.Go(func() { ask(time.Minute, nil) })
	}
	first.Wait()
	isForgotten.Store(true)
	ask(10*time.Millisecond, fasthttp.ErrTimeout)
	ask(time.Minute, nil)
}
