package proxy_test

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"jetway/tenant"
)

// TestNoRepeatForPastTenant: the member would take the request for one of the next tenant with that name.
func TestNoRepeatForPastTenant(t *testing.T) {
	t.Parallel()
	f := func(members int, before ...string) {
		t.Helper()
		var deletedAt, writes atomic.Int64
		s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`, members: members,
			deletedAt: func([]byte, tenant.ID) int64 { return deletedAt.Load() },
			app: func(_ http.ResponseWriter, r *http.Request) {
				if r.Method == "PUT" && writes.Add(1) == 1 {
					deletedAt.Store(time.Now().UnixNano())
					panic(http.ErrAbortHandler)
				}
			}})
		for _, request := range before {
			s.want(request, "200")
		}
		if s.want("PUT acme.app.test/", "403", "unknown_tenant"); writes.Load() != 1 {
			t.Errorf("%d members have got %d writes", members, writes.Load())
		}
	}
	f(2)
	f(1, "GET acme.app.test/") // leaves a connection in the pool
}
