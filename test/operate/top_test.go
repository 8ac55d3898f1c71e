package operate

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestTop runs "jetway top" in a real terminal while the only member and then Jetway
// stop.
func TestTop(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	path := harness.RequireTool(t, "tmux")
	s := start(t, "", "", harness.WithFile("tenants.csv", "acme,42\n")) // no plan, so no warning
	socket := filepath.Join(t.TempDir(), "tmux")
	tmux := func(args ...string) string {
		t.Helper()
		out, err := exec.Command(path, append([]string{"-S", socket, "-f", "/dev/null"}, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("tmux %v: %v %s", args, err, out)
		}
		return string(out)
	}
	shows := func(pattern string) {
		t.Helper()
		re := regexp.MustCompile(pattern)
		harness.EventuallyNil(t, "the terminal shows "+pattern, func() error {
			if text := tmux("capture-pane", "-p"); !re.MatchString(text) {
				return fmt.Errorf("it shows:\n%s", text)
			}
			return nil
		})
	}
	tmux("new-session", "-d", "-x", "80", "-y", "24", fmt.Sprintf("echo before; %s top --admin %s; echo ended with $?; cat", harness.Binary(t), s.Admin))
	defer tmux("kill-server")
	shows(`^OK +no problems\n[\d:]+ lb1: .*\n\n +DOMAIN .*\n\+ shop/worker +1/1 .*\n +\+ up  w1 `)

	s.member.Close()
	s.ask(t, "GET /t/acme/ HTTP/1.1\r\nHost: "+host+"\r\n\r\n")
	shows(`^PROBLEM  no member is up in shop/worker; see "jetway members"\n(.*\n)+x shop/worker +0/1 .*\n +x (ejected|down) +w1 (.*\n)+ +TENANT .*\n +acme `)
	tmux("resize-window", "-x", "40", "-y", "12")
	shows(`^PROBLEM  no member is up in shop/worker;\n +see "jetway members"\n(.*\n)+x shop/worker +0/1 `)

	s.Stop()
	shows(`^PROBLEM  lb1 does not respond\.`)
	tmux("send-keys", "q")
	shows(`^before\nended with 0\n`)
	if out := strings.TrimSpace(tmux("display-message", "-p", "#{alternate_on} #{cursor_flag} #{wrap_flag}")); out != "0 1 1" {
		t.Errorf("the terminal is not as before: %s", out)
	}
}

// TestTopWithoutTerminal: scripts get one screen as plain text.
func TestTopWithoutTerminal(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := start(t, "", "")
	out := run(t, 0, "top", "--admin", s.Admin)
	if !strings.HasPrefix(out, "OK       no problems\n") || strings.Contains(out, "\x1b") {
		t.Errorf("%q", out)
	}
}
