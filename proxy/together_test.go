package proxy_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// This file tests requests that belong together.

func TestPreflightFollowsItsRequest(t *testing.T) {
	t.Parallel()
	const cors = "cors: [https://web.test]"
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}, api: {hosts: []}}, rules: [{path: /orders, methods: [POST], basic_auth: users, ` + cors + `},
		{path: /canary, headers: {X-Canary: "1"}, ` + cors + `}, {path: /api, methods: [PUT], domain: api},
		{path_prefix: /admin, basic_auth: users}, {path_prefix: /admin, methods: [GET], basic_auth: off, domain: api},
		{path: /own, methods: [OPTIONS], respond: 418}, {path: /own, methods: [POST], ` + cors + `}]}`})
	preflight := func(path, method string) string {
		return "OPTIONS " + path + "\nOrigin: https://web.test\nAccess-Control-Request-Method: " + method
	}
	s.want(preflight("/orders", "POST"), "status 204", "Access-Control-Allow-Origin: https://web.test")
	s.want(preflight("/orders", "PUT"), "X-Member: web/", "!Allow-Origin")
	s.want(preflight("/canary", "GET")+"\nAccess-Control-Request-Headers: a,x-canary", "status 204")
	s.want(preflight("/api", "PUT"), "X-Member: api/")
	s.want(preflight("/admin", "GET"), "status 401")
	s.want(preflight("/own", "POST"), "status 418")
}

// TestManyRulesByValue: they are found by an index, and in the same order as few.
func TestManyRulesByValue(t *testing.T) {
	t.Parallel()
	rules := "{query_params_regex: {id: ^9}, respond: {body: pattern}}, {headers: {X-A: b}, respond: {body: header}}, {respond: {body: none}}"
	for i := range 100 {
		rules += fmt.Sprintf(", {query_params: {view: 'a b', id: '%d'}, respond: {body: '<%d>'}}", i, i)
	}
	s := start(t, plan{services: `app: {hosts: [app.test], rules: [` + rules + `]}`})
	for request, want := range map[string]string{"/?id=42&view=a+b": "<42>", "/?id=50&%69d=7&id=7&view=a%20b": "<7>", "/?id=42": "none", "/?id=90": "pattern", "/?id=90&view=a+b": "<90>",
		"/?id=42&view=a+b\nx-a: b": "header"} {
		s.want("GET "+request, want)
	}
}

func TestHalfClosedClient(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	gone := make(chan bool, 1)
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "GET" {
			<-r.Context().Done()
			gone <- true
		}
		<-time.After(600 * time.Millisecond) // by then, Jetway watches the client
	}})
	waits, leaves := s.dial(), s.dial()
	waits.send("POST /\nConnection: close\n\nx")
	leaves.send("GET /")
	waits.CloseWrite()
	leaves.CloseWrite()
	if r := waits.receive("POST"); r.StatusCode != 200 {
		t.Error(r)
	}
	<-gone
}

// TestClientLeavesItsLastRequest: nginx sends such requests, and closes the connection when its own client leaves.
func TestClientLeavesItsLastRequest(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var ended atomic.Int32
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).Flush()
		select {
		case <-r.Context().Done():
			ended.Add(1)
		case <-t.Context().Done():
		}
	}})
	harness.Eventually(t, "the member learns that a client has left", func() bool {
		c := s.dial()
		defer c.Close()
		c.send("GET /\nConnection: close")
		must(http.ReadResponse(c.in, nil))
		time.Sleep(600 * time.Millisecond) // an earlier end can belong to the request
		return ended.Load() > 0
	})
}

func TestReleaseKeepsSessionsOfOneMember(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}, new: {tenant_range: none}}}`})
	before := s.want("GET acme.app.test/", "X-Member: web/")
	s.release("web", "new", 100)
	s.want("GET acme.app.test/"+before.cookies(), "X-Member: web/")
	if r := s.ask("GET acme.app.test/"); !strings.Contains(r.body, "X-Member: new/") {
		t.Error(r)
	}
}

// TestPreflightBelowRuleForOptions: the wide rule says nothing about origins, so the narrow one decides.
func TestPreflightBelowRuleForOptions(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], cors: [https://service.test], domains: {web: {}}, rules: [{methods: [GET, OPTIONS], compress: true},
		{path_prefix: /g, methods: [PUT], cors: [https://rule.test]}, {path_prefix: /g/own, methods: [OPTIONS], cors: [https://own.test]}]}`})
	const preflight = "\nAccess-Control-Request-Method: PUT\nOrigin: https://"
	s.want("OPTIONS /g"+preflight+"rule.test", "status 204")
	s.want("OPTIONS /g"+preflight+"service.test", "status 403")
	s.want("OPTIONS /"+preflight+"service.test", "status 204")
	s.want("OPTIONS /g/own"+preflight+"own.test", "status 204")
}
