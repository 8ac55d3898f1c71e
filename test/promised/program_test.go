package promised

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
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

func (s *site) ask(header string) string {
	c := harness.Dial(s.t, harness.Loopback(s.port))
	c.Send("GET / HTTP/1.1\r\nHost: a.test\r\n" + header + "\r\n")
	a, err := c.Await("GET", harness.ClientTimeout)
	if err != nil {
		s.t.Fatal(err)
	}
	return string(a.Head) + string(a.Body)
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

// TestOldAndNew: old names are always there, and old values only with the key.
func TestOldAndNew(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(key, via, reason, phase, event string) {
		s := newSite(t, key)
		s.start()
		has(t, s.ask("Cookie: a=b\r\n"), via)
		has(t, s.ask("no header\r\n"), "("+reason+",")
		has(t, s.run("drain w1 -o json"), `"share"`, `"slow_start_factor"`)
		has(t, s.run("health -o json"), `"acting"`, `"leader"`)
		has(t, s.run("explain GET http://a.test/ -o json"), `"question"`, `"request"`, `"why"`)
		has(t, s.run("events -o json"), event)
		has(t, s.get("/api/v1/events?names=current"), "change requested through the admin API")
		has(t, s.get("/metrics"), `jetway_refused_total{reason="bad_field"} 1`, `jetway_requests_refused_total{reason="bad_header"} 1`, "jetway_sticky_entries 0")
		s.Stop()
		has(t, s.Log(), event)
		has(t, s.file("access.log"), `"sticky":"new"`, `"session":"new"`, `"reason":"`+reason+`"`, `"phase":"`+phase+`"`)
	}
	f("", "!Via:", "bad_header", "headers", `"change requested through the admin API"`)
	f("  compatibility: 0.1.0\n", "Via: 1.1 jetway", "bad_field", "head", `"admin action"`)
}

// TestEmbeddedDirectory: the database of the first release opens whole, and stays as it is.
func TestEmbeddedDirectory(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	samples := Samples(t)
	db := samples[slices.IndexFunc(samples, func(s Sample) bool { return s.Release == "0.1.0" })].Read(t, "state/tenants.db")
	s := newSite(t, "tenants: {directory: {embedded: {}}}\n")
	s.write("tenants.db", db)
	s.Jetway = &harness.Jetway{Dir: t.TempDir()}
	s.WriteFile(t, "loadbalancer.conf", s.config)
	has(t, s.run("check"), "tenants.db.migrated.csv", "loadbalancer.compatibility")
	has(t, s.run("tenants list"), "acme.com", "gold", "off.com", "!gone.com")
	if s.file("tenants.db.migrated.csv") != "" {
		t.Error("a command that only reads has migrated")
	}
	s.start()
	has(t, s.file("tenants.db.migrated.csv"), "acme.com,1,true,gold\njet.com,42,true,\noff.com,43,false,\n#removed gone.com,44,")
	has(t, s.run("tenants add new.com"), "45\n")
	has(t, s.run("tenants add gone.com --id 44"), "44\n")
	s.run("reload")
	has(t, s.run("tenants show new.com"), "45")
	if s.file("tenants.db") != db {
		t.Error("the database has changed")
	}
	s.write("tenants.db.migrated.csv", strings.Replace(s.file("tenants.db.migrated.csv"), "its change ", "its change 1", 1))
	has(t, s.run("check"), "has changed since it was migrated")
}

// TestStateFolder: drains and weights survive a crash, damaged files are kept, and newer ones stop the start.
func TestStateFolder(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t, "")
	damaged := []string{"node", "cookie.key", "moves.json", "members.json", "overrides.json", "certificates/a.test.json"}
	for _, name := range damaged {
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
	has(t, s.run("health")+s.get("/api/v1/overview"), "moves.json.refused", "overrides.json.refused")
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

// TestMemberSignals: only with the flag, SIGUSR1 drains a member and SIGUSR2 ends this.
func TestMemberSignals(t *testing.T) {
	t.Parallel()
	f := func(flag string, lines ...string) {
		m := harness.StartTool(t, harness.Binary(t), strings.Fields("member --domain d --http 1 --bind 127.0.0.1:0 --drain-wait 0s "+flag)...)
		for i, line := range lines {
			harness.Eventually(t, line, func() bool { return strings.Contains(m.Log(), line) })
			m.Signal([]syscall.Signal{syscall.SIGUSR1, syscall.SIGUSR2, 0}[i])
		}
	}
	f("--compatibility 32fab92", "member announced", "member says that it drains", "member announces itself")
	f("--compatibility 0.1.0", "member announced", "member says that it drains", "member announces itself")
	f("", "member announced", "signals with --compatibility 32fab92")
}
