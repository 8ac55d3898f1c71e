package proxy_test

import (
	"io"
	"net/http"
	"testing"
)

// TestBodyAfterHead: the member's body comes so late that the next request on its connection gets it. That must happen only once.
func TestBodyAfterHead(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodHead {
			return
		}
		c, in, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n")
		http.ReadRequest(in.Reader)
		io.WriteString(c, "a page\r\n\r\n")
	}})
	for _, want := range []int{502, 200, 200} {
		client := s.dial()
		client.ask("HEAD /")
		if got := client.ask("GET /").StatusCode; got != want {
			t.Fatalf("status %d, want %d", got, want)
		}
	}
}

func TestBodyAfterStatusWithoutOne(t *testing.T) {
	t.Parallel()
	for _, status := range []string{"204", "304"} {
		s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/empty" {
				c, in, _ := http.NewResponseController(w).Hijack()
				defer c.Close()
				io.WriteString(c, "HTTP/1.1 "+status+" Nothing\r\n\r\n")
				http.ReadRequest(in.Reader)
				io.WriteString(c, "null\r\n\r\n")
			}
		}})
		for _, want := range []int{502, 200, 200} {
			client := s.dial()
			client.ask("GET /empty")
			if got := client.ask("GET /").StatusCode; got != want {
				t.Fatalf("%d after %s, want %d", got, status, want)
			}
		}
	}
}

// TestPromptBodyAfterHeadWarnsOfLateOnes: a late one can look like a response, which nothing would reveal.
func TestPromptBodyAfterHeadWarnsOfLateOnes(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodHead {
			return
		}
		c, in, _ := http.NewResponseController(w).Hijack()
		defer c.Close()
		io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 27\r\n\r\n"+r.URL.RawQuery)
		http.ReadRequest(in.Reader)
		io.WriteString(c, "HTTP/1.1 204 No Content\r\n\r\n")
	}})
	client := s.dial()
	client.ask("HEAD /?body")
	client.ask("HEAD /")
	if got := client.ask("GET /").StatusCode; got != 200 {
		t.Errorf("status %d", got)
	}
}

func TestOtherInvalidResponseKeepsConnectionsAfterHead(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("X-From", r.RemoteAddr); r.Method != http.MethodHead {
			c, _, _ := http.NewResponseController(w).Hijack()
			io.WriteString(c, "a page\r\n\r\n")
			c.Close()
		}
	}})
	if got := s.dial().ask("GET /").StatusCode; got != 502 {
		t.Fatalf("status %d", got)
	}
	client := s.dial()
	if a, b := client.ask("HEAD /").Header.Get("X-From"), client.ask("HEAD /").Header.Get("X-From"); a != b || a == "" {
		t.Errorf("the connections are from %q and %q", a, b)
	}
}

// TestBodyOfGetEndsConnection: Python's http.server would take it for the next request.
func TestBodyOfGetEndsConnection(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if w.Header().Set("X-From", r.RemoteAddr); r.Close {
			w.Header().Set("X-Closes", "yes")
		} else if r.URL.Path == "/login" {
			w.Header().Set("WWW-Authenticate", "NTLM")
		}
	}})
	client := s.dial()
	f := func(head string, closes bool) {
		t.Helper()
		first, next := client.ask(head+"\n\nbody").Header, client.ask("GET /").Header
		if (first.Get("X-From") != next.Get("X-From")) != closes || (first.Get("X-Closes") != "") != closes {
			t.Errorf("%q: %v, and then %v", head, first, next)
		}
	}
	for _, head := range []string{"GET /", "HEAD /", "DELETE /", "OPTIONS /", "GET /\nAuthorization: NTLM abc"} {
		f(head, true)
	}
	f("POST /", false)
	client.ask("GET /login")
	f("DELETE /\nAuthorization: NTLM abc", false)
}
