package proxy_test

import (
	"io"
	"strings"
	"testing"
)

// TestLongFirstTarget: the listener also takes HTTP/2, and never reads the version at the end of this line.
func TestLongFirstTarget(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`})
	s.want("GET app.test/?"+strings.Repeat("a", 70_000), "414")
}

func TestUnparsedHeadGetsNoBody(t *testing.T) {
	t.Parallel()
	s, long := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`}), strings.Repeat("a", 40_000)
	for rest, status := range map[string]string{" /" + long: "414", " /\nX-A: " + long: "431"} {
		for method, wantsBody := range map[string]bool{"HEAD": false, "HEADS": true} {
			c := s.dial()
			c.send(method + rest)
			head, body, _ := strings.Cut(string(must(io.ReadAll(c))), "\r\n\r\n")
			if !strings.HasPrefix(head, "HTTP/1.1 "+status) || (body != "") != wantsBody {
				t.Errorf("%s, want %s:\n%s\n\n%s", method, status, head, body)
			}
		}
	}
}
