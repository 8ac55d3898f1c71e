package promised

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
)

// site is a folder in which a load balancer runs, again and again.
type site struct {
	*harness.Jetway
	t           *testing.T
	dir, config string
	port        int
}

// newSite returns a site with two members. more are keys of the section
// loadbalancer, and other sections.
func newSite(t *testing.T, more string) *site {
	s := &site{t: t, dir: t.TempDir(), port: harness.FreePort(t)}
	member := harness.StartMember(t, "w1", nil).Port
	s.config = fmt.Sprintf(`membership:
  static: [{id: w1, domain: d, host: 127.0.0.1, http: %d}, {id: w2, domain: d, host: 127.0.0.1, http: %[1]d}]
services:
  a: {hosts: [a.test], domains: {d: {}}}
loadbalancer:
  admin: {address: "127.0.0.1:%d"}
  listeners: [{address: "127.0.0.1:%d"}]
  state_dir: %s
  access_log: {path: %[4]s/access.log}
%s`, member, harness.FreePort(t), s.port, s.dir, more)
	return s
}

func (s *site) start(opts ...harness.Option) { s.Jetway = harness.Start(s.t, s.config, opts...) }

func (s *site) run(args string) string {
	s.t.Helper()
	c := exec.Command(harness.Binary(s.t), strings.Fields(args)...)
	c.Dir = s.Dir
	out, err := harness.Output(c)
	if err != nil {
		s.t.Fatalf("jetway %s: %v\n%s", args, err, out)
	}
	return string(out)
}

func (s *site) get(path string) string {
	_, body := s.Get(path)
	return body
}

func (s *site) file(name string) string {
	text, _ := os.ReadFile(filepath.Join(s.dir, name))
	return string(text)
}

func (s *site) write(name, text string) {
	os.MkdirAll(filepath.Dir(filepath.Join(s.dir, name)), 0o700)
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func has(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if absent, isAbsent := strings.CutPrefix(part, "!"); strings.Contains(text, absent) == isAbsent {
			t.Errorf("want %q in:\n%.3000s", part, text)
		}
	}
}

// TestStateFolder: drains and weights survive a crash, damaged files are kept, and newer ones stop the start.
func TestStateFolder(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t, "")
	damaged := []string{"node", "cookie.key", "members.json"}
	old := []string{"moves.json", "overrides.json", "certificates/a.test.json"}
	for _, name := range slices.Concat(damaged, old) {
		s.write(name, "{damaged")
	}
	s.start()
	s.run("drain w1")
	s.run("weight w2 7")
	s.Kill()
	for _, name := range damaged {
		has(t, name+s.file(name+".refused"), name+"{damaged")
	}
	s.start()
	has(t, s.get("/api/v1/members/w1"), `"drained": true`, `"state": "draining"`)
	has(t, s.get("/api/v1/members/w2"), `"weight": 7`)
	s.run("undrain w1")
	s.Stop()
	s.start()
	has(t, s.run("orders"), "d/w2", "jetway weight d/w2 0", "!d/w1")
	for _, name := range old {
		has(t, s.get("/api/v1/overview"), name)
		has(t, s.file(name), "{damaged")
	}
	s.Stop()

	s.write("members.json", `{"version":999}`)
	s.start(harness.Unready(), harness.ExitCode(1))
	<-s.Gone()
	has(t, s.Log(), "members.json", "a newer Jetway")
	has(t, s.file("members.json"), `{"version":999}`)
}

// TestUnreadableState: such a file is not damaged, and a new one would end all sessions or give the load balancer another name.
func TestUnreadableState(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	for _, name := range []string{"node", "cookie.key"} {
		s := newSite(t, "")
		s.write(name, "")
		path := filepath.Join(s.dir, name)
		if err := errors.Join(os.Remove(path), os.Symlink(name, path)); err != nil { // permissions would not stop root
			t.Fatal(err)
		}
		s.start(harness.Unready(), harness.ExitCode(1))
		harness.Eventually(t, "the start fails", func() bool { return strings.Contains(s.Log(), name+": too many levels of symbolic links") })
		<-s.Gone()
		if _, err := os.Readlink(path); err != nil {
			t.Error(err)
		}
	}
}

// TestImportOfEmbeddedDirectory: a new tenants file gets all tenants of release 0.1.0, and gives no removed ID out again.
func TestImportOfEmbeddedDirectory(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := newFolder(t, Named(t, "0.1.0").Dir)
	f.write("loadbalancer.conf", fmt.Sprintf(`loadbalancer: {state_dir: new, admin: {address: "127.0.0.1:%d"}}
tenants: {directory: {file: tenants.csv}, plans: {gold: {tenant_rate: 100}}}
services: {a: {hosts: [a.test], respond: 200}}`, harness.FreePort(t)))
	f.run("tenants import state/tenants.db")
	has(t, f.read("tenants.csv"), "acme.com,1,true,gold\n", "jet.com,42,", "off.com,43,false", "#removed gone.com,44")
	has(t, f.run("tenants add new.com --plan gold"), "45\n")
}
