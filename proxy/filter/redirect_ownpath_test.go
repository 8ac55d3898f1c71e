package filter

import "testing"

// TestRedirectWithoutOwnPath: the shorter path must lead to the same page, and to no other host.
func TestRedirectWithoutOwnPath(t *testing.T) {
	x := &Exchange{OwnPath: "/site"}
	for path, want := range map[string]string{"/site/new": "/new", "/site": "/", "/sites": "/sites", "/site/site/a": "/site/site/a", "/site//b.test": "/site//b.test"} {
		if got := x.withoutOwnPath(path); got != want {
			t.Errorf("%s becomes %s", path, got)
		}
	}
}
