package operate

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// unitsScript defines a function that writes the units which systemd itself needs. Each
// systemd of the tests has a slice of its own, because they share the tree of control
// groups: one that stops its jetway.service would delete the group that another one needs.
const unitsScript = `set -e
units() {
  for name in test sysinit basic shutdown network-online; do
    printf '[Unit]\nDefaultDependencies=no\n' > "$1"/$name.target
  done
  mkdir "$1"/service.d
  printf '[Service]\nSlice=test%s.slice\n' $SRANDOM > "$1"/service.d/slice.conf
}
`

// systemdScript starts systemd as the first process of a namespace. It has the unit of
// contrib/systemd, and separate folders where an installation has files.
const systemdScript = `mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/etc /run/work /run/lock
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work /etc
mount -t tmpfs tmpfs /var
mount -t tmpfs tmpfs /usr/local/bin
cp "$1" /usr/local/bin/jetway
chmod 755 /usr/local/bin/jetway
useradd --system jetway
mkdir /etc/jetway
cp "$2"/loadbalancer.conf /etc/jetway/
/usr/local/bin/jetway keygen peer > /etc/jetway/peers.key
chown -R jetway /etc/jetway
sed "s/jetway run/jetway $4/" "$3" > "$2"/units/jetway.service
units "$2"/units
container=test SYSTEMD_UNIT_PATH="$2"/units exec /lib/systemd/systemd --system --unit=test.target --show-status=no --log-target=console`

// systemd is a systemd that runs only Jetway.
type systemd struct {
	t   *testing.T
	pid string          // of its first process, as this test sees it
	off <-chan struct{} // closed when it has ended
}

func startSystemd(t *testing.T, command, conf string) *systemd {
	t.Helper()
	harness.RequireTool(t, "useradd")
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "units"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "loadbalancer.conf"), []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	unit, err := filepath.Abs("../../contrib/systemd/jetway.service")
	if err != nil {
		t.Fatal(err)
	}
	return bootSystemd(t, systemdScript, harness.Binary(t), dir, unit, command)
}

// bootSystemd runs a script that ends as systemd, and waits until that has started.
func bootSystemd(t *testing.T, script string, args ...string) *systemd {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("systemd needs root")
	}
	for _, tool := range []string{"unshare", "nsenter", "systemctl"} {
		harness.RequireTool(t, tool)
	}
	p := harness.StartTool(t, "unshare", append([]string{"--fork", "--kill-child", "--pid", "--mount", "--uts", "--ipc", "--cgroup",
		"bash", "-c", unitsScript + script, "bash"}, args...)...)
	t.Cleanup(p.Kill) // it ignores SIGTERM, and the kernel ends its processes
	s := &systemd{t: t, off: p.Gone()}
	harness.EventuallyNil(t, "systemd runs", func() error {
		children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.PID()))
		if err != nil {
			return err
		}
		s.pid = strings.TrimSpace(string(children))
		out, err := s.run("systemctl", "is-active", "test.target")
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return s
}

// run runs a command in the namespace.
func (s *systemd) run(command ...string) (string, error) {
	c := exec.Command("nsenter", append([]string{"--all", "--target", s.pid}, command...)...)
	c.Env = append(os.Environ(), "RUNTIME_DIRECTORY=") // that of this test is for other Jetways
	out, err := c.CombinedOutput()
	return string(out), err
}

func (s *systemd) mustRun(command ...string) string {
	s.t.Helper()
	out, err := s.run(command...)
	if err != nil {
		status, _ := s.run("systemctl", "status", "jetway")
		s.t.Fatalf("%v: %v: %s\n%s", command, err, out, status)
	}
	return out
}

// jetway waits until the load balancer responds, and returns its process.
func (s *systemd) jetway() string {
	s.t.Helper()
	var v struct{ PID int }
	harness.EventuallyNil(s.t, "Jetway responds", func() error {
		out, _ := s.run("/usr/local/bin/jetway", "status", "-o", "json")
		if err := json.Unmarshal([]byte(out), &v); err != nil || v.PID == 0 {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
	return strconv.Itoa(v.PID)
}

// TestSystemd: Jetway restarts with the unit that it comes with. No client is refused,
// also if it repeats nothing. The same holds for an upgrade, and for a reload that needs
// a new process.
func TestSystemd(t *testing.T) {
	harness.Thorough(t)
	for _, command := range []string{"run", "guard"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			testRestarts(t, command)
		})
	}
}

func testRestarts(t *testing.T, command string) {
	port := harness.FreePort(t)
	conf := fmt.Sprintf(`loadbalancer:
  listeners: [{address: ":%d"}]
  admin: {address: "%s", pprof: false}
membership:
  gossip: {bind: "%s"}
  static: [{id: m, domain: d, host: 127.0.0.1, http: %d}]
standby: {listen: "%s", key_file: peers.key, track_file: /var/lib/jetway/lb1.track}
services:
  s: {hosts: [a.test], domains: {d: {}}}
`, port, harness.Loopback(harness.FreePort(t)), harness.Loopback(harness.FreePort(t)), harness.StartMember(t, "m", nil).Port, harness.Loopback(harness.FreePort(t)))
	s := startSystemd(t, command, conf)
	s.mustRun("/usr/local/bin/jetway", "check") // before there is a folder for state
	s.mustRun("systemctl", "start", "jetway")
	keep := harness.StartLoad(t, "", harness.Loopback(port), "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n", 4, 10*time.Millisecond)
	once := harness.StartLoad(t, "", harness.Loopback(port), "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n", 4, 10*time.Millisecond)
	more := func() {
		keep.Reach(t, keep.Done.Load()+50)
		once.Reach(t, once.Done.Load()+50)
	}
	more()
	s.mustRun("chmod", "600", "/etc/jetway/peers.key")
	s.mustRun("chown", "root", "/etc/jetway/peers.key") // root can still read it, but a restart would fail
	if out, err := s.run("/usr/local/bin/jetway", "check"); err == nil || !strings.Contains(out, "chown jetway") {
		t.Errorf("check does not find a file that the service cannot read: %v: %s", err, out)
	}
	s.mustRun("chown", "jetway", "/etc/jetway/peers.key")
	s.mustRun("install", "-m", "600", "/etc/jetway/loadbalancer.conf", "/etc/jetway/old.conf") // only for root
	s.mustRun("/usr/local/bin/jetway", "check", "--against", "/etc/jetway/old.conf")
	for range harness.Scale(3, 20) {
		s.mustRun("systemctl", "restart", "jetway")
		more()
	}
	for range harness.Scale(2, 20) {
		old := s.jetway()
		s.mustRun("/usr/local/bin/jetway", "upgrade")
		more()
		if s.jetway() == old {
			t.Error("there is no new process")
		}
	}
	if n := strings.TrimSpace(s.mustRun("systemctl", "show", "--property=NFileDescriptorStore", "--value", "jetway")); n != "1" {
		t.Errorf("systemd keeps %s sockets, want 1", n)
	}
	reloaded := s.jetway()
	s.mustRun("systemctl", "reload", "jetway")
	if s.jetway() != reloaded {
		t.Error("a reload has replaced the process without need")
	}
	s.mustRun("sed", "-i", "s/pprof: false/pprof: true/", "/etc/jetway/loadbalancer.conf")
	s.mustRun("systemctl", "reload", "jetway")
	if s.jetway() == reloaded {
		t.Error("a reload has not applied a key that needs a new process")
	}
	more()
	keep.StopGood(t, "client with open connections")
	once.StopGood(t, "client with new connections")
	for _, l := range []*harness.Load{keep, once} {
		if n := l.Failed.Load(); n > 0 {
			t.Errorf("%d requests failed, first: %v", n, l.FirstFailure())
		}
	}

	// The new process crashes while the old one has a client. systemd starts another one.
	idle := harness.Dial(t, harness.Loopback(port))
	idle.Send("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
	if _, err := idle.Await("GET", harness.ClientTimeout); err != nil {
		t.Fatal(err)
	}
	s.mustRun("/usr/local/bin/jetway", "upgrade")
	crashed := s.jetway()
	s.mustRun("kill", "-9", crashed)
	harness.EventuallyNil(t, "systemd starts Jetway again", func() error {
		if out, err := s.run("/usr/local/bin/jetway", "health"); err != nil || s.jetway() == crashed {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})

	// systemd still has the socket for the old address.
	s.mustRun("sed", "-i", fmt.Sprintf(`s/":%d"/"127.0.0.1:%[1]d"/`, port), "/etc/jetway/loadbalancer.conf")
	s.mustRun("systemctl", "restart", "jetway")
	s.mustRun("systemctl", "stop", "jetway")
}

// TestSystemdStopAfterUpgrade: the old process finishes its requests and bills them, also if the new one is done first.
func TestSystemdStopAfterUpgrade(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	held := make(chan func(), 2)
	member := harness.StartMember(t, "m", func(c *harness.MemberConn, r *harness.Request) {
		if strings.HasPrefix(r.Line, "GET ") { // a health check asks a silent member with HEAD
			ctx, release := context.WithCancel(t.Context())
			held <- release
			<-ctx.Done()
		}
		harness.Echo(c, r)
	})
	addr := harness.Loopback(harness.FreePort(t))
	s := startSystemd(t, "run", fmt.Sprintf(`loadbalancer:
  listeners: [{address: %q}]
  admin: {address: %q}
services:
  s: {hosts: [a.test], members: ["127.0.0.1:%d"]}
`, addr, harness.Loopback(harness.FreePort(t)), member.Port))
	begin := func() (finish func()) {
		c := harness.Dial(t, addr)
		c.Send("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
		harness.Eventually(t, "the member has the request", func() bool { return len(held) > 0 })
		release := <-held
		return func() {
			t.Helper()
			release()
			if a, err := c.Await("GET", harness.ClientTimeout); err != nil || a.Status != 200 {
				t.Errorf("the request has failed: %v, %v", a, err)
			}
		}
	}
	s.mustRun("systemctl", "start", "jetway")
	finishOld := begin()
	s.mustRun("/usr/local/bin/jetway", "upgrade")
	finishNew := begin()
	s.mustRun("systemctl", "stop", "--no-block", "jetway")
	const sameSignalTime = 500 * time.Millisecond // as in package daemon, which would double the time to link these tests
	time.Sleep(2 * sameSignalTime)                // so that another signal would count
	finishNew()
	harness.Eventually(t, "the new process has done its work", func() bool {
		_, err := s.run("/usr/local/bin/jetway", "members")
		return err != nil
	})
	time.Sleep(sameSignalTime) // nothing shows that no signal comes
	finishOld()
	s.mustRun("systemctl", "stop", "jetway")
	s.mustRun("systemctl", "start", "jetway")
	if n := servedIn(t, s.mustRun("/usr/local/bin/jetway", "usage", "--from", lastMonth(), "-o", "csv"))[""]; n != 2 {
		t.Errorf("the bill has %d requests, want 2", n)
	}
}

// lastMonth is the beginning of a bill that has all requests of a test.
func lastMonth() string { return time.Now().UTC().AddDate(0, 0, -31).Format("2006-01") }

// servedIn returns the requests in a bill that Jetway has not refused, by tenant.
func servedIn(t *testing.T, bill string) map[string]int {
	t.Helper()
	lines, err := csv.NewReader(strings.NewReader(bill)).ReadAll()
	if err != nil || len(lines) == 0 {
		t.Fatalf("%v: %s", err, bill)
	}
	sums := map[string]int{}
	for _, line := range lines[1:] {
		all, _ := strconv.Atoi(line[slices.Index(lines[0], "requests")])
		refused, _ := strconv.Atoi(line[slices.Index(lines[0], "refused")])
		sums[line[0]] += all - refused
	}
	return sums
}

// TestSystemdHTTP3: systemd also keeps the UDP port, so that new clients wait during a restart.
func TestSystemdHTTP3(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	addr := harness.Loopback(harness.FreePort(t))
	s := startSystemd(t, "run", fmt.Sprintf(`loadbalancer:
  listeners: [{address: %q, http3: true, tls: {certificates: [{cert_file: pair.pem, key_file: pair.pem}]}}]
membership:
  static: [{id: m, domain: d, host: 127.0.0.1, http: %d}]
services:
  s: {hosts: [a.test], domains: {d: {}}}
`, addr, harness.StartMember(t, "m", nil).Port))
	_, cert, key := harness.Certificate(t, "a.test")
	s.mustRun("sh", "-c", `printf %s "$0" > /etc/jetway/pair.pem`, cert+key)
	s.mustRun("systemctl", "start", "jetway")
	l := framed.StartHTTP3Load(t, framed.HTTP3Socket(t, "127.0.0.1"), addr, "a.test", "/", 4, 10*time.Millisecond)
	l.Reach(t, 50)
	for range harness.Scale(2, 10) {
		for _, command := range []string{"systemctl restart jetway", "/usr/local/bin/jetway upgrade"} {
			s.mustRun(strings.Fields(command)...)
			l.Reach(t, l.Done.Load()+50)
		}
	}
	l.StopClean(t)
	if n := strings.TrimSpace(s.mustRun("systemctl", "show", "--property=NFileDescriptorStore", "--value", "jetway")); n != "2" {
		t.Errorf("systemd keeps %s sockets, want 2", n)
	}
}
