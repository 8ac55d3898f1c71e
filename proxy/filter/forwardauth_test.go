package filter

import (
	"testing"
	"time"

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
