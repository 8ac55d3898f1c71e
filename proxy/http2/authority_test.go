package http2

import (
	"strings"
	"testing"
)

func TestHostBesideAuthority(t *testing.T) {
	for host, want := range map[string]int{"a.test:80": 1, "A.test": 1, "a.test:443": 2, "b.test": 2} {
		var h Head
		h.Begin(1000, 10, false)
		for _, f := range [][2]string{{":method", "GET"}, {":scheme", "http"}, {":path", "/"}, {":authority", "a.test:80"}, {"host", host}} {
			h.Add(f[0], f[1])
		}
		if text, _, _ := h.Finish(true); strings.Count(strings.ToLower(string(text)), "\nhost:") != want {
			t.Errorf("%s: %q", host, text)
		}
	}
}
