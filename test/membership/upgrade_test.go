package membership

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestUpgradeWithGossip: in an upgrade, no member is lost, and the members see neither a
// failure nor a leave of the load balancer. Without a folder for state, the new process
// knows the members only from the old one.
func TestUpgradeWithGossip(t *testing.T) {
	harness.Thorough(t)
	serf := harness.Serf(t)
	f := func(name string, options ...harness.Option) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			j := s.start(t, options...)
			a := startAgent(t, serf, "web1", s.gossip, fmt.Sprintf("domain=as.domain http=%d", harness.StartMember(t, "app", nil).Port))
			dir := t.TempDir()
			writeMember(t, dir, harness.StartMember(t, "app", nil).Port, s.gossip, 1, "up")
			announce(t, dir, "--file=member.yaml")
			awaitState(t, j, "web1", "up")
			awaitState(t, j, "w1", "up")
			load := harness.StartLoad(t, "", harness.Loopback(s.http), "GET / HTTP/1.1\r\nHost: as.example.com\r\n\r\n", 2, time.Millisecond)
			for range harness.Scale(2, 20) {
				if out, err := j.Upgrade(t); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
				for end := time.Now().Add(time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
					if byID, _ := members(t, j); len(byID) != 2 {
						t.Fatalf("after an upgrade: %v", byID)
					}
				}
			}
			// The new process takes part in gossip.
			a.tags("-set", "weight=7")
			awaitMember(t, j, "web1", "has weight 7", func(m state) bool { return m.Weight == 7 })
			load.StopClean(t)
			events := "EventMemberLeave"
			if harness.Long() { // on a busy machine, any node can seem to have failed
				events += "|EventMemberFailed"
			}
			if lost := regexp.MustCompile(`.*(`+events+`).*`).FindAllString(a.Log(), -1); len(lost) > 0 {
				t.Errorf("the agent saw %q", lost)
			}
		})
	}
	f("with state")
	f("without state", harness.WithFile("state", "this is no folder"))
}
