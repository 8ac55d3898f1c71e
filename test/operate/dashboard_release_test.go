package operate

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestDemoRelease: the demo plays a bad release, the dashboard shows it, and afterwards the demo is as before.
func TestDemoRelease(t *testing.T) {
	if !harness.Long() {
		t.Skip("needs JETWAY_LONG=1")
	}
	s := &scene{browser: startBrowser(t)}
	s.begin()
	var out strings.Builder
	play := exec.CommandContext(t.Context(), harness.Binary(t), "demo", "release", "--dir", s.demo.Dir)
	play.Env, play.Stdout, play.Stderr = append(os.Environ(), "RUNTIME_DIRECTORY="+s.demo.RuntimeDir), &out, &out
	if err := play.Start(); err != nil {
		t.Fatal(err)
	}
	s.shows("#releases", `(?s)portal from portal.v1 to portal.v2.*10 %.*no worse than before.*of 20\d tenants.*Failed\s+0 %\s+0 %`)
	s.screenshot("release-running")
	s.shows("#releases", `(?s)50 %.*Taken back.*requests to portal.v2 fail`)
	s.scheme("dark")
	s.size(390, 900)
	s.screenshot("release-taken-back")
	if err := play.Wait(); err != nil || !strings.Contains(out.String(), "taken back at 50%") || strings.Contains(s.run(0, "services"), "portal") {
		t.Errorf("%v: %s", err, &out)
	}
	t.Log(&out)
	s.clean()
}
