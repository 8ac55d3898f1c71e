package membership

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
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

// TestKeyChangeWhileGoingBack: the last release reads the keys only at its start, and would accept a key that is removed after that.
func TestKeyChangeWhileGoingBack(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	_, last := harness.LastRelease(t)
	s, dir := newSite(t), t.TempDir()
	program, second := filepath.Join(dir, "jetway"), filepath.Join(dir, "second.key")
	if err := os.Symlink(harness.Binary(t), program); err != nil {
		t.Fatal(err)
	}
	mustRun(t, dir, "keygen", "gossip", "--out", "first.key")
	mustRun(t, dir, "keygen", "gossip", "--out", second)
	s.gossipMore = ", key_file: gossip.key"
	j := s.start(t, harness.WithProgram(program), harness.WithFile("gossip.key", read(t, filepath.Join(dir, "first.key"))+read(t, second)))
	harness.EventuallyNil(t, "gossip is up", func() error { _, err := run(t, dir, "gossip", "keys", "list", "--admin="+j.Admin); return err })
	harness.Install(t, program, fmt.Appendf(nil, "#!/bin/sh\n[ $1 = version ] || %q gossip keys remove %q --admin=%s\nexec %q \"$@\"\n", harness.Binary(t), second, j.Admin, last))
	if out, err := j.Upgrade(t); err == nil || !strings.Contains(out, "the gossip keys were changed") {
		t.Errorf("%v: %s", err, out)
	}
	if out, err := j.Upgrade(t); err != nil { // the key is gone, so the command changes nothing
		t.Errorf("%v: %s", err, out)
	}
}
