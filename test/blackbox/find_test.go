package blackbox

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestSystemConfiguration installs a configuration in /etc/jetway. Jetway and
// the commands must find it from any directory without -c. Each process sees an
// /etc of the test.
func TestSystemConfiguration(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	unshare := harness.RequireTool(t, "unshare")
	s := newSite(t)
	m := harness.StartMember(t, "m", nil)
	etc, elsewhere := t.TempDir(), t.TempDir()
	if err := os.Mkdir(filepath.Join(etc, "jetway"), 0o700); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(etc, "jetway", "loadbalancer.conf")
	if err := os.WriteFile(file, []byte(oneMember(s, m, "a.example.com")), 0o600); err != nil {
		t.Fatal(err)
	}
	withEtc := func(args ...string) []string {
		return append([]string{"--mount", "--map-root-user", "sh", "-c", `mount --bind "$0" /etc && exec "$@"`, etc, harness.Binary(t)}, args...)
	}
	f := func(dir string, code int, want string, args ...string) {
		t.Helper()
		cmd := exec.Command(unshare, withEtc(args...)...)
		cmd.Dir = dir
		out, _ := harness.Output(cmd)
		if cmd.ProcessState.ExitCode() != code || !bytes.Contains(out, []byte(want)) {
			t.Errorf("jetway %s exited with %d, want %d and %q:\n%s", strings.Join(args, " "), cmd.ProcessState.ExitCode(), code, want, out)
		}
	}
	j := harness.StartToolIn(t, elsewhere, unshare, withEtc("run")...)
	j.AwaitTCP(harness.Loopback(s.http))
	f(elsewhere, 0, "/etc/jetway/loadbalancer.conf is valid", "check")
	f(elsewhere, 0, "config     /etc/jetway/loadbalancer.conf", "status")
	f(elsewhere, 0, "", "drain", "m")

	// A file in the working directory is preferred.
	here := t.TempDir()
	if err := os.WriteFile(filepath.Join(here, "loadbalancer.conf"), []byte(oneMember(newSite(t), m, "b.example.com")), 0o600); err != nil {
		t.Fatal(err)
	}
	f(here, 0, "./loadbalancer.conf is valid", "check")
	f(here, 1, "This is the admin address of ./loadbalancer.conf.", "status")

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	const tried = "neither ./loadbalancer.conf nor /etc/jetway/loadbalancer.conf exists"
	for _, command := range []string{"run", "guard", "check", "keepalived"} {
		f(elsewhere, 1, tried, command)
	}
}
