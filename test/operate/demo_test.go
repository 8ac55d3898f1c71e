package operate

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// demo is a running `jetway demo`: the admin addresses of its load balancers,
// the client port of the first one, and its folders.
type demo struct{ lb1, lb2, http, dir, runtimeDir string }

func startDemo(t *testing.T) demo {
	t.Helper()
	d := harness.StartDemo(t)
	return demo{lb1: d.Admin[0], lb2: d.Admin[1], http: d.HTTP[0], dir: d.Dir, runtimeDir: d.RuntimeDir}
}

// TestDemo: all endpoints that only read, and all commands, work with the two
// load balancers of `jetway demo`, which are peers.
func TestDemo(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	d := startDemo(t)
	for name, admin := range map[string]string{"lb1": d.lb1, "lb2": d.lb2} {
		s := site{Jetway: &harness.Jetway{Admin: admin, RuntimeDir: d.runtimeDir, Name: name}}
		harness.Eventually(t, "it is ready and warm, with its members up", func() bool {
			ready, _ := s.call(t, "GET", "/ready", "")
			health, _ := s.call(t, "GET", "/api/v1/health", "")
			_, text := s.call(t, "GET", "/api/v1/members", "")
			return ready == 200 && health == 200 && strings.Count(text, `"state": "up"`) >= 4
		})
	}
	if !harness.Full() { // TestEveryEndpoint and TestEveryCommand do the rest with one load balancer
		return
	}
	for name, admin := range map[string]string{"lb1": d.lb1, "lb2": d.lb2} {
		s := site{Jetway: &harness.Jetway{Admin: admin, RuntimeDir: d.runtimeDir, Name: name}}
		_, text := s.call(t, "GET", "/api/v1/openapi.json", "")
		var doc struct {
			Paths map[string]map[string]any `json:"paths"`
		}
		if err := json.Unmarshal([]byte(text), &doc); err != nil || len(doc.Paths) < 30 {
			t.Fatalf("%d paths (%v)", len(doc.Paths), err)
		}
		for path, methods := range doc.Paths {
			at := strings.NewReplacer("{member}", "worker1", "{tenant}", "jet.com").Replace(path)
			if methods["get"] == nil || strings.Contains(at, "{") {
				continue
			}
			// On loopback, gossip has no keys, and those of the tenants are in a file.
			if status, text := s.call(t, "GET", at, ""); status != 200 && !(strings.HasSuffix(at, "/keys") && status == 409) {
				t.Errorf("GET %s = %d: %s", at, status, text)
			}
		}
	}
	f := func(want string, args ...string) {
		t.Helper()
		if out := run(t, 0, append(args, "--admin", d.lb1)...); !strings.Contains(out, want) {
			t.Errorf("jetway %s lacks %q:\n%s", strings.Join(args, " "), want, out)
		}
	}
	url := "http://as.example.com/t/jet.com/"
	f("ready", "status")
	f("as.jet.domain", "services")
	f("worker1", "members")
	f("id 42", "tenants", "show", "jet.com")
	f("TENANT", "tenants", "top")
	f("MEMBER", "sessions")
	f("as.jet.domain", "sessions", "find", url, "--cookie", "a=b")
	f("lb2", "peers")
	f("as.elastic.domain", "scale")
	if harness.Full() { // it takes some seconds until there is a leader
		d.scale(t, "1")
		d.scale(t, "--release")
	}
	f("jet1", "explain", "GET", url)
	f("worker1 is draining", "drain", "worker1")
	f("worker1 is up", "undrain", "worker1")
	f("weight 5", "weight", "worker1", "5")
	f("weight 1", "weight", "worker1", "0")
	f("ejected until", "eject", "worker2", "--for", "1m")
	f("worker2 is", "restore", "worker2")
	f("reloaded", "reload")
	f("jetway started", "events")
	f("info", "log-level", "info")
	f("", "health")
	if d.dir != "" {
		files, _ := filepath.Glob(filepath.Join(d.dir, "lb1*.conf"))
		if len(files) == 1 {
			f("0 of", "check", "-c", files[0], "--against", "live")
		}
	}
}

// scale sets the size of a domain through the leader. The other load balancer
// refuses this.
func (d demo) scale(t *testing.T, to string) {
	t.Helper()
	harness.Eventually(t, "one of them takes an order of size "+to, func() bool {
		for _, admin := range []string{d.lb1, d.lb2} {
			out, err := harness.Output(exec.Command(harness.Binary(t), "scale", "as.elastic.domain", to, "--admin", admin))
			if err == nil {
				return true
			}
			if !strings.Contains(string(out), "run the command on the leader") {
				t.Fatalf("scale %s: %s", to, out)
			}
		}
		return false
	})
}
