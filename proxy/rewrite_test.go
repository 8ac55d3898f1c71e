package proxy

import (
	"testing"

	"jetway/balancer"
)

// TestMappedMemberHost: a member that is reached at an IPv4-mapped address knows itself by the plain one.
func TestMappedMemberHost(t *testing.T) {
	for host, want := range map[string]bool{"::ffff:10.0.0.1": true, "10.0.0.1": true, "10.0.0.2": false} {
		if got := isMemberHost(&balancer.Member{Host: "::ffff:10.0.0.1"}, []byte(host)); got != want {
			t.Errorf("%s: %v", host, got)
		}
	}
}
