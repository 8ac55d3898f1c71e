package proxy

import (
	"testing"

	"jetway/balancer"
)

// TestCheckRepeatsNoLongPoll: it would take the next message of a client, or wait for one until the member is ejected.
func TestCheckRepeatsNoLongPoll(t *testing.T) {
	table := startFiltered(t, balancer.ClusterConfig{}, nil).router.Table()
	for long, want := range map[string]bool{"": true, "idle": false, "work": false} {
		x := requestOf(t, "GET /poll HTTP/1.1\r\nHost: a.test\r\n\r\n", "10.0.0.1")
		table.Route(&balancer.Request{Host: []byte("a.test"), Path: []byte("/poll"), PublicPort: 80, Rule: &balancer.Rule{Long: long}}, &x.decision)
		if got := x.mayRepeatInCheck(200); got != want {
			t.Errorf("with long_requests %q: %v", long, got)
		}
	}
}
