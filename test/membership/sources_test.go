package membership

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// nameserver is a dnsmasq whose names come from a file of lines like
// /etc/hosts.
type nameserver struct {
	*harness.Process
	t     *testing.T
	port  int
	hosts string
	more  []string // other arguments
}

func startNameserver(t *testing.T, lines string, more ...string) *nameserver {
	t.Helper()
	binary := harness.RequireTool(t, "dnsmasq")
	dir, err := os.MkdirTemp("", "jetway-dns") // it does not run as root, and must still read the file
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	n := &nameserver{t: t, port: harness.FreePort(t), hosts: filepath.Join(dir, "hosts"), more: more}
	n.write(lines)
	n.start(binary)
	return n
}

func (n *nameserver) start(binary string) {
	n.Process = harness.StartTool(n.t, binary, append(n.more, "--no-daemon", "--conf-file=/dev/null", fmt.Sprintf("--port=%d", n.port), "--listen-address=127.0.0.1",
		"--bind-interfaces", "--no-resolv", "--no-hosts", "--local=/test/", "--addn-hosts="+n.hosts, "--pid-file=")...)
	harness.Eventually(n.t, "the DNS server answers", func() bool {
		c, err := net.Dial("tcp", harness.Loopback(n.port))
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

func (n *nameserver) write(lines string) {
	n.t.Helper()
	if err := os.WriteFile(n.hosts, []byte(lines), 0o644); err != nil {
		n.t.Fatal(err)
	}
}

// set replaces the names of a running server.
func (n *nameserver) set(lines string) {
	n.write(lines)
	n.Signal(syscall.SIGHUP)
}

// memberOn starts a member on another loopback address and port.
func memberOn(t *testing.T, host string, port int, name string) func() {
	t.Helper()
	ln, err := net.Listen("tcp", fmt.Sprintf("%s:%d", host, port))
	if err != nil {
		t.Fatal(err)
	}
	m := harness.ServeMember(t, name, port, ln, nil)
	return m.Close
}

// at waits until a static member has an address.
func at(t *testing.T, j *harness.Jetway, id, host string) {
	t.Helper()
	awaitMember(t, j, id, "is at "+host, func(m state) bool { return m.Host == host && m.Source == "static" })
}

// namedSite returns a site with the members web.test and missing.test, which is
// for management. There is an application at 127.0.0.1 and 127.0.0.2.
func namedSite(t *testing.T, dns *nameserver) site {
	t.Helper()
	s := newSite(t)
	s.gossip = 0
	port := harness.FreePort(t)
	s.membership = fmt.Sprintf(`  static:
    - {id: web, domain: as.domain, host: web.test, http: %d}
    - {id: missing, domain: as.domain, sub_domain: mgt, host: missing.test, http: %d}
  dns: {servers: ["127.0.0.1:%d"], interval: 1s, timeout: 500ms}
`, port, port, dns.port)
	memberOn(t, "127.0.0.1", port, "one")
	memberOn(t, "127.0.0.2", port, "two")
	return s
}

// TestStaticNames: members with DNS names follow their addresses, also if there
// are several.
func TestStaticNames(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	dns := startNameserver(t, "127.0.0.1 web.test\n")
	s := namedSite(t, dns)
	j := s.start(t)
	serves(t, s.http, "as.example.com", "one")
	if got := get(t, s.http, "mgt.example.com"); !strings.HasPrefix(got, "503") {
		t.Errorf("a name that does not exist serves: %s", got)
	}
	at(t, j, "web", "127.0.0.1")
	dns.set("127.0.0.2 web.test\n127.0.0.2 missing.test\n") // one has moved, and one has appeared
	at(t, j, "web", "127.0.0.2")
	serves(t, s.http, "as.example.com", "two")
	serves(t, s.http, "mgt.example.com", "two")
	dns.set("127.0.0.1 web.test\n127.0.0.2 web.test\n127.0.0.2 missing.test\n")
	at(t, j, "web@127.0.0.1", "127.0.0.1")
	at(t, j, "web@127.0.0.2", "127.0.0.2")

	// While Jetway runs, an address replaces the name.
	j.Reload(t, strings.Replace(s.conf(), "host: web.test", "host: 127.0.0.2", 1))
	at(t, j, "web", "127.0.0.2")
}

// TestNamesWithoutDNS: members with DNS names stay while DNS says that they do
// not exist, does not respond, or is gone. No request waits for DNS.
// Afterwards, Jetway uses the results again.
func TestNamesWithoutDNS(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(name string, fail, mend func(dns *nameserver)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dns := startNameserver(t, "127.0.0.1 web.test\n127.0.0.2 missing.test\n")
			s := namedSite(t, dns)
			j := s.start(t)
			serves(t, s.http, "as.example.com", "one")
			serves(t, s.http, "mgt.example.com", "two")
			fail(dns)
			harness.Eventually(t, "Jetway notices", func() bool { return j.Metric("jetway_member_names_unresolved") == "2" })
			const requests = 30
			began := time.Now()
			for range requests {
				if got := get(t, s.http, "as.example.com"); got != "200 one GET /" {
					t.Fatalf("got %q", got)
				}
			}
			if took := time.Since(began); harness.Long() && took > requests*250*time.Millisecond {
				t.Errorf("%d requests took %v: they wait for DNS", requests, took)
			}
			dns.write("127.0.0.2 web.test\n127.0.0.2 missing.test\n")
			mend(dns)
			at(t, j, "web", "127.0.0.2")
		})
	}
	reload := func(dns *nameserver) { dns.Signal(syscall.SIGHUP) }
	f("no such name", func(dns *nameserver) { dns.set("127.0.0.9 other.test\n") }, reload)
	f("silence", func(dns *nameserver) { dns.Signal(syscall.SIGSTOP) }, func(dns *nameserver) {
		dns.Signal(syscall.SIGCONT)
		reload(dns)
	})
	f("absence", func(dns *nameserver) { dns.Kill() }, func(dns *nameserver) { dns.start(harness.RequireTool(dns.t, "dnsmasq")) })
}

// TestSeedNames: Jetway and the member's agent look up a DNS name in the list
// of addresses again and again.
func TestSeedNames(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	dns := startNameserver(t, "")
	serf := harness.Serf(t)
	s := newSite(t)
	seed := harness.FreePort(t)
	s.gossipMore = fmt.Sprintf(`, join: ["pool.test:%d"]`, seed)
	s.membership = fmt.Sprintf("  dns: {servers: [\"127.0.0.1:%d\"]}\n", dns.port)
	j := s.start(t) // Jetway also starts if a name is unknown
	app := harness.StartMember(t, "app", nil)
	if got := get(t, s.http, "as.example.com"); !strings.HasPrefix(got, "503") {
		t.Errorf("got %q without members", got)
	}
	harness.Eventually(t, "it says that nobody can be reached", func() bool { return strings.Contains(j.Log(), "cannot join the gossip pool through any join address") })
	dns.set("127.0.0.1 pool.test\n::1 pool.test\n")
	startAgentAt(t, serf, "w1", seed, harness.FreePort(t), fmt.Sprintf("domain=as.domain http=%d", app.Port))
	awaitState(t, j, "w1", "up")
	serves(t, s.http, "as.example.com", "app")
}

// script prints a list of members.
func script(members ...string) string {
	return "cat <<'EOF'\n[" + strings.Join(members, ",") + "]\nEOF\n"
}

// execMember returns a member as a command prints it. more has other keys.
func execMember(id string, port int, more string) string {
	return fmt.Sprintf(`{"id": %q, "domain": "as.domain", "host": "127.0.0.1", "http": %d%s}`, id, port, more)
}

// TestExec: members join, change, drain and leave as the output of a command
// says.
func TestExec(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	s.gossip = 0
	s.membership = "  exec:\n    - {name: cloud, command: [/bin/sh, members.sh], interval: 1s}\n"
	one, two := harness.StartMember(t, "one", nil), harness.StartMember(t, "two", nil)
	j := s.start(t, harness.WithFile("members.sh", script(execMember("e1", one.Port, ""))))
	if got := get(t, s.http, "as.example.com"); got != "200 one GET /" {
		t.Errorf("ready before the command was asked: %s", got)
	}
	awaitMember(t, j, "e1", "comes from exec", func(m state) bool { return m.Source == "exec" })
	j.WriteFile(t, "members.sh", script(execMember("e1", one.Port, `, "state": "draining"`),
		execMember("e2", two.Port, `, "weight": 4, "sub_domain": "mgt,worker"`)))
	awaitState(t, j, "e1", "draining")
	awaitMember(t, j, "e2", "has weight 4", func(m state) bool { return m.Weight == 4 })
	serves(t, s.http, "mgt.example.com", "two")
	j.WriteFile(t, "members.sh", script(execMember("e2", two.Port, "")))
	awaitGone(t, j, "e1")

	// Without the command in the configuration, its members are removed.
	j.Reload(t, strings.Replace(s.conf(), s.membership, "  static: []\n", 1))
	awaitGone(t, j, "e2")
}

// TestExecFails: if a command fails in any way, its members stay. Each failure
// is reported and counted.
func TestExecFails(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	failures := []struct{ script, reported string }{
		{"echo no such region >&2; exit 3\n", "exit status 3: no such region"},
		{"true\n", "it is empty"},
		{"echo hello\n", "line 1 column"},
		{script(`{"domain": "d", "hots": "x"}`), `unknown field \"hots\"`},
		{script(execMember("good", 80, ""), "\n"+execMember("bad", 99999, "")), "member 2 of the list"},
		{"sleep 100\n", "took longer than 1s"},
		{"yes\n", "longer than 8 MiB"},
		{"sleep 100 &\n", "a process that it started in the background"},
	}
	s := newSite(t)
	s.gossip = 0
	s.membership = "  exec:\n"
	apps := make([]*harness.TestMember, len(failures))
	var options []harness.Option
	file := func(i int) string { return fmt.Sprintf("members%d.sh", i) }
	for i := range failures {
		apps[i] = harness.StartMember(t, "app", nil)
		s.membership += fmt.Sprintf("    - {name: cloud%d, command: [/bin/sh, %s], interval: 1s, timeout: 1s}\n", i, file(i))
		options = append(options, harness.WithFile(file(i), script(execMember(fmt.Sprint("e", i), apps[i].Port, ""))))
	}
	j := s.start(t, options...)
	for i := range failures {
		awaitState(t, j, fmt.Sprint("e", i), "up")
	}
	for i, f := range failures {
		j.WriteFile(t, file(i), f.script)
	}
	for i, f := range failures {
		harness.Eventually(t, "Jetway reports: "+f.reported, func() bool {
			_, overview := j.Get("/api/v1/overview")
			_, line, _ := strings.Cut(overview, fmt.Sprintf(`membership.exec \"cloud%d\" returned no valid member list; using the list of `, i))
			line, _, _ = strings.Cut(line, "\n")
			return strings.Contains(line, f.reported) && strings.Contains(j.Log(), f.reported)
		})
		if n := j.Metric(fmt.Sprintf(`jetway_member_exec_failures_total{exec="cloud%d"}`, i)); n == "" || n == "0" {
			t.Errorf("%q: failures are not counted: %q", f.reported, n)
		}
	}
	byID, _ := members(t, j)
	for i, f := range failures {
		if m := byID[fmt.Sprint("e", i)]; m.State != "up" || len(byID) != len(failures) {
			t.Errorf("%s: members %v", f.reported, byID)
		}
	}
	serves(t, s.http, "as.example.com", "app")
	j.WriteFile(t, file(0), script(execMember("mended", apps[0].Port, "")))
	awaitState(t, j, "mended", "up")
}
