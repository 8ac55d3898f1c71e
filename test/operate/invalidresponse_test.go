package operate

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestInvalidResponse calls pages of a member whose responses have no certain
// meaning. The operator must find the broken rule in the 502 response, the
// access log, the log (a few times at most) and jetway explain.
func TestInvalidResponse(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	began := time.Now()
	s := start(t, "", "  access_log: {path: access.log}")
	f := func(path, response, rule, line string) {
		t.Helper()
		s.respond(response)
		a := s.ask(t, "GET "+path+" HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
		if a.Status != 502 || !strings.Contains(string(a.Body), "The server sent an invalid response: "+rule+". (invalid_response, ") {
			t.Errorf("%s = %d %q, want 502 with %q", path, a.Status, a.Body, rule)
		}
		s.awaitLine(t, "log", s.Log, "rejected an invalid response of a member", `"member":"w1"`, path, `"rule":"`+rule+`"`, `"line":"`+line+`"`)
		access := func() string { b, _ := os.ReadFile(filepath.Join(s.Dir, "access.log")); return string(b) }
		s.awaitLine(t, "access log", access, path, `"status":502`, `"reason":"invalid_response"`, `"rule":"`+rule+`"`)
		if out := run(t, 0, "explain", "GET", "http://"+host+"/", "--admin", s.Admin); !strings.Contains(out, rule) {
			t.Errorf("jetway explain does not say %q:\n%s", rule, out)
		}
	}
	f("/report", "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nX Report: 7\x01\r\n\r\n", "a header must be NAME: VALUE", `X Report: 7\\x01`)
	f("/chunks", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\nxyz\r\n", "a chunk must begin with its size in hexadecimal", "xyz")
	f("/upgrade", "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: upgrade\r\n\r\n",
		"status 101 must answer a request for an upgrade, to the same protocol, and have Connection: Upgrade", "101 Switching Protocols")
	for range 10 {
		s.ask(t, "GET /again HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	}
	fewMessages(t, s, "rejected an invalid response", began)
}

// fewMessages checks that a message is in the log at most five times a minute.
func fewMessages(t *testing.T, s site, message string, began time.Time) {
	t.Helper()
	if n, minutes := strings.Count(s.Log(), message), 1+int(time.Since(began)/time.Minute); n > 5*minutes {
		t.Errorf("%d messages in %d minutes", n, minutes)
	}
}

// TestRequestIDOfErrorPage: a user reports the request ID of an error page.
// Without an access log, the operator finds it in the log.
func TestRequestIDOfErrorPage(t *testing.T) {
	t.Parallel()
	began := time.Now()
	s := start(t, "", "")
	run(t, 0, "eject", "w1", "--for", "10m", "--admin", s.Admin)
	a := s.ask(t, "GET /cart?secret HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	id := harness.Values(a.Fields, "X-Request-Id")
	if a.Status != 503 || len(id) != 1 {
		t.Fatalf("%q, want 503 with a request ID", a.Head)
	}
	s.awaitLine(t, "log", s.Log, `"request_id":"`+id[0]+`"`, `"status":503`, `"reason":"no_member"`, `"path":"/cart"`)
	for range 20 {
		s.ask(t, "GET /cart HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	}
	fewMessages(t, s, "a request failed", began)
	s.ask(t, "GET / HTTP/1.1\r\nHost: unknown.test\r\n\r\n") // 404: the client's mistake
	if strings.Contains(s.Log(), "unknown.test") {
		t.Error("a request for an unknown host is in the log")
	}
}

// TestMalformedResponse calls a page of a member that makes mistakes with only
// one sensible meaning. Clients get the page. The operator finds each mistake
// once in the log, and its number in the metrics.
func TestMalformedResponse(t *testing.T) {
	t.Parallel()
	s := start(t, "", "")
	s.respond("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\nTransfer-Encoding: chunked\nSet-Cookie: id=secret;\n Path=/\n\n5\nhello\n0\n\n")
	for range 3 {
		a := s.ask(t, "GET /page HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
		if a.Status != 200 || string(a.Body) != "hello" || harness.Values(a.Fields, "Set-Cookie")[0] != "id=secret; Path=/" {
			t.Errorf("the client got %q %q", a.Head, a.Body)
		}
	}
	for _, mistake := range []string{"line_end", "transfer_encoding", "folded_header", "chunk"} {
		s.awaitLine(t, "log", s.Log, "corrected a malformed response of a member", `"member":"w1"`, "/page", `"mistake":"`+mistake+`"`)
		if n := strings.Count(s.Log(), `"mistake":"`+mistake+`"`); n != 1 {
			t.Errorf("%s is in the log %d times", mistake, n)
		}
		harness.EventuallyNil(t, "the metric counts all responses", func() error { // after the client has the last one
			if n := s.Metric(`jetway_member_corrected_responses_total{domain="shop",member="w1",mistake="` + mistake + `"}`); n != "3" {
				return fmt.Errorf("%s: %q, want 3", mistake, n)
			}
			return nil
		})
	}
	if strings.Contains(s.Log(), "secret") {
		t.Error("the log has a cookie")
	}
}

// respond lets the member send text and close the connection.
func (s site) respond(text string) {
	s.member.SetScript(func(c *harness.MemberConn, r *harness.Request) {
		r.ReadBody()
		c.Send(text)
		c.Close()
	})
}

// awaitLine waits until a log has a line with all these parts.
func (s site) awaitLine(t testing.TB, name string, read func() string, parts ...string) {
	t.Helper()
	harness.Eventually(t, strings.Join(parts, " ")+" in the "+name, func() bool {
		for line := range strings.Lines(read()) {
			found := true
			for _, part := range parts {
				found = found && strings.Contains(line, part)
			}
			if found {
				return true
			}
		}
		return false
	})
}
