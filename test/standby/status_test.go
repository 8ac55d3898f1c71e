package standby

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestStatusOfPair: "jetway status" of two load balancers must say which one
// has the virtual address. Its first lines must name the worst problem and the
// command that shows more.
func TestStatusOfPair(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	member := harness.Loopback(harness.StartMember(t, "w", nil).Port)
	a, b := startPair(t, member)
	keepalived := func(j *harness.Node, state string) {
		t.Helper()
		if out, code := command(t, "notify", "INSTANCE", "jetway", state, "100", "--admin", j.Admin); code != 0 {
			t.Fatalf("notify exits with %d: %s", code, out)
		}
	}
	status := func(first string, want ...string) {
		t.Helper()
		harness.EventuallyNil(t, first, func() error {
			out, code := command(t, "status", "--admin", a.Admin)
			lines := append(strings.Split(out, "\n"), "", "")
			if code != 0 || !strings.HasPrefix(lines[1], first) {
				return fmt.Errorf("status exits with %d: %s", code, out)
			}
			for _, w := range want {
				if !strings.Contains(out, w) {
					return fmt.Errorf("%q is missing: %s", w, out)
				}
			}
			return nil
		})
	}
	keepalived(a, "MASTER")
	keepalived(b, "BACKUP")
	status("state      ready", "address    held by a\n", "standby    warm, active, 1 peers\n")
	harness.EventuallyNil(t, "the standby refuses to hand over", func() error {
		out, code := command(t, "handover", "--admin", b.Admin, "--drain", "10ms")
		if code != 1 || !strings.Contains(out, "this host does not have the virtual address; a has it") {
			return fmt.Errorf("handover exits with %d: %s", code, out)
		}
		return nil
	})
	keepalived(b, "MASTER")
	status(`PROBLEM    2 load balancers hold the virtual address: a, b; see "jetway peers"`, "address    held by a, b\n")
	keepalived(a, "BACKUP")
	keepalived(b, "BACKUP")
	status("PROBLEM    no load balancer holds the virtual address")
	keepalived(a, "MASTER")
	b.Kill()
	status(`PROBLEM    not connected to b; see "jetway peers"`, "address    held by a\n")
	b.Name = "a" // its operator has forgotten to change the name
	b.Start(pairConf([]string{member}, ""))
	status("PROBLEM    the load balancer at 127.0.0.1 is also called a; give each one its own loadbalancer.name")
	a.Kill() // a polite stop would wait for b
}

// TestDocumentedPair runs the configuration of docs/failover.md on two hosts, with the
// values of its variables and the addresses of this network.
func TestDocumentedPair(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	doc, err := os.ReadFile("../../docs/failover.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(doc), "## Set up two load balancers\n")
	file := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindStringSubmatch(text)
	if file == nil || !strings.Contains(file[1], "name: ${JETWAY_NAME}\n") {
		t.Fatalf("docs/failover.md does not show one configuration for both hosts: %q", file)
	}
	w := newWorld(t, setup{gossip: true, prepare: func(w *world, h *host) string {
		i := int(h.name[2] - '1')
		own := strings.NewReplacer("10.0.0.4", w.net+"1", "10.0.0.5", w.net+"2", "10.0.0.9", w.net+"9",
			"loadbalancer:\n", "loadbalancer:\n  state_dir: state\n", "/var/lib/jetway/track", h.name+".track") // the hosts share their files
		variables := strings.NewReplacer("${JETWAY_NAME}", h.name, "${JETWAY_IP}", fmt.Sprint("10.0.0.", 4+i), "${JETWAY_PRIORITY}", fmt.Sprint(110-10*i))
		return own.Replace(variables.Replace(file[1]))
	}})
	for _, h := range w.hosts {
		harness.EventuallyNil(t, "the peers have the same configuration", func() error {
			if out, err := h.command("peers"); err != nil || !strings.Contains(out, " same ") {
				return fmt.Errorf("%s: %v\n%s", h.name, err, out)
			}
			return nil
		})
	}
}
