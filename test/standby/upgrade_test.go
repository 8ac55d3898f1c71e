package standby

import (
	"os"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestUpgrade: "jetway upgrade" on both hosts, also on the active one, while keepalived and
// "jetway guard" watch. The address does not move, both stay warm, and no request fails.
func TestUpgrade(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	w := newWorld(t, setup{gossip: true, domain: "        affinity: {mode: learn, timeout: 30m}\n"})
	w.settled()
	sessions := w.login(t, "as.example.com", 100)
	for range repeats(2) {
		w.settled()
		active, other := w.active()
		stalls := w.stalls()
		l := w.rawLoad()
		for _, h := range []*host{active, other} {
			l.More(t, 50)
			old := h.guard.jetway(t)
			if out, err := h.command("upgrade"); err != nil {
				t.Fatalf("%s: %s", h.name, out)
			}
			for end := time.Now().Add(time.Second); harness.Long() && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
				for _, file := range []string{active.track, active.track + ".cold", other.track, other.track + ".cold"} {
					if b, err := os.ReadFile(file); err != nil || strings.TrimSpace(string(b)) != "0" {
						t.Fatalf("%s: %v, %q", file, err, b)
					}
				}
			}
			harness.Eventually(t, "the old process has ended", func() bool { return !harness.Running(old) })
		}
		l.More(t, 50)
		done, slowest, failed := end(l)
		t.Logf("%d requests, slowest %v more than usual", done, slowest.Round(time.Millisecond))
		if w.stalls() != stalls && !harness.Long() {
			t.Log("the machine was paused for so long that guard believed Jetway was dead")
			continue
		}
		if len(failed) > 0 {
			t.Errorf("%d of %d requests failed, first: %v", len(failed), done, failed[0])
		}
		if !active.has() || other.has() {
			t.Error("the address has moved")
		}
	}
	if n := w.stay("as.example.com", sessions); n < len(sessions) {
		t.Errorf("%d of %d sessions stay", n, len(sessions))
	}
}
