package proxy_test

import (
	"strings"
	"testing"
)

// TestLongFirstTarget: the listener also takes HTTP/2, and never reads the version at the end of this line.
func TestLongFirstTarget(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`})
	s.want("GET app.test/?"+strings.Repeat("a", 70_000), "414")
}
