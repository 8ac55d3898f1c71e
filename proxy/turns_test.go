package proxy_test

import (
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestTurns: work leaves a worker to the others, and begins by class. Pages and idle requests pass it.
func TestTurns(t *testing.T) {
	t.Parallel()
	began, release, over := make(chan string, 20), make(chan bool), make(chan bool)
	defer close(over)
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], member_capacity: 2, domains: {web: {}}, rules: [{path: /idle, long_requests: idle},
		{path: /work, long_requests: work}, {path: /late, long_requests: work, background: true}, {path: /login, long_requests: work, basic_auth: users}]}`,
		app: func(_ http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/":
			case "/idle":
				began <- "idle"
				<-over
			default:
				began <- r.URL.RawQuery
				select {
				case <-release:
				case <-over:
				}
			}
		}})
	next := func() (name string) {
		harness.Eventually(t, "a request has reached the member", func() bool { return len(began) > 0 })
		return <-began
	}
	s.want("GET bolt.app.test/", "status 200")
	s.dial().send("GET acme.app.test/work?first")
	next()
	for i, request := range []string{"/late?rule\nPriority: u=0", "/work?header\nPriority: i, u=7", "/work?usual\nPriority: u=0", "/login?user" + password("ann", "secret")} {
		s.dial().send("GET acme.app.test" + request)
		harness.Eventually(t, "it waits", func() bool { return s.router.Table().Clusters()[0].State.Waiting() == int64(i+1) })
	}
	s.want("GET acme.app.test/", "status 200")
	for range 10 {
		s.dial().send("GET acme.app.test/idle")
		next()
	}
	var order []string
	for range 4 {
		release <- true
		order = append(order, next())
	}
	if want := []string{"user", "usual", "rule", "header"}; !slices.Equal(order, want) {
		t.Errorf("work has begun in the order %q, want %q", order, want)
	}
}

// TestWaitingSessionLeavesFailedMember: that costs no attempt, and the session stays where it has gone.
func TestWaitingSessionLeavesFailedMember(t *testing.T) {
	t.Parallel()
	began, over := make(chan bool, 2), make(chan bool)
	defer close(over)
	s := start(t, plan{members: 2, services: `app: {hosts: ["*.app.test"], member_capacity: 2, retry: {attempts: 1}, rules: [{path_prefix: /, long_requests: work}], domains: {web: {}}}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			if io.WriteString(w, r.Header.Get("X-Member")); r.URL.Path == "/slow" {
				began <- true
				<-over
			}
		}})
	s.want("GET bolt.app.test/", "status 200")
	first, waiting := s.ask("GET acme.app.test/"), s.dial()
	s.dial().send("GET acme.app.test/slow" + first.cookies())
	harness.Eventually(t, "the member is busy", func() bool { return len(began) > 0 })
	waiting.send("GET acme.app.test/" + first.cookies())
	harness.Eventually(t, "a request waits", func() bool { return s.router.Table().Clusters()[0].State.Waiting() == 1 })
	s.router.Eject(first.body, time.Hour)
	moved := waiting.receive("GET")
	if moved.StatusCode != 200 || moved.body == first.body || moved.cookies() == "" {
		t.Fatal(moved)
	}
	s.want("GET acme.app.test/"+moved.cookies(), moved.body, "!Set-Cookie")
}
