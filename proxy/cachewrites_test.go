package proxy_test

import (
	"net/http"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// This file tests how stored responses are removed and renewed beside own hosts and logins.

func TestWriteReachesAllReaders(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: lasting(), services: `app: {hosts: ["*.app.test", app.test], cache: {public_paths: [/site, /org]}, domains: {web: {}},
		rules: [{path_prefix: /org, methods: [GET], forward_auth: {url: LOGIN, tenant_header: X-Org}}]}`})
	f := func(read, write string) {
		t.Helper()
		s.want(read)
		s.awaitIdle()
		s.want(read, hit)
		s.want(write, "status 200")
		s.want(read, miss)
	}
	f("GET www.acme.test/a\nCookie: sid=ann", "PUT acme.app.test/site/a")
	f("GET acme.app.test/site/b", "PUT www.acme.test/b")
	f("GET shop.acme.test/site/c", "PUT www.acme.test/c")
	f("GET /org/a\nCookie: sid=ann", "PUT /org/a")
	f("GET /i|j", "MOVE /x\nDestination: /i|j")
	f("GET /k|l?a", "MOVE /x\nDestination: http://app.test/k|l?a")
	f("GET app.test./m", "MOVE app.test./x\nDestination: http://app.test./m")
	f("GET /d|e/f", "MOVE /d|e/x\nDestination: f")
}

func TestRefreshDoesNotAskLoginAgain(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var asked, fetched atomic.Int32
	s := start(t, plan{services: `app: {hosts: [app.test], cache: true, forward_auth: LOGIN, domains: {web: {}}}`,
		login: func(http.ResponseWriter, *http.Request) { asked.Add(1) },
		app: func(w http.ResponseWriter, _ *http.Request) {
			fetched.Add(1)
			w.Header().Set("Cache-Control", "public, max-age=1, stale-while-revalidate=600")
		}})
	sent := int32(0)
	harness.Eventually(t, "the response is renewed", func() bool {
		s.want("GET /", "status 200")
		sent++
		return fetched.Load() > 1
	})
	if asked.Load() != sent {
		t.Errorf("%d questions for %d requests", asked.Load(), sent)
	}
}

func TestAllPathsOfCookieAreMapped(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`, app: func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Set-Cookie", "a=1; Path=/site/a; Path=; Path=/site/b")
	}})
	s.want("GET www.acme.test/", "a=1; Path=/a; Path=; Path=/b")
}
