package blackbox

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// oneMember returns a configuration with one static member and these host
// names.
func oneMember(s site, m *harness.TestMember, hosts string) string {
	return fmt.Sprintf(`loadbalancer:
  listeners:
    - {name: http, address: "127.0.0.1:%d"}
  admin: {address: "127.0.0.1:%d"}
  timeouts: {drain: 1m}
membership:
  static:
    - {id: %s, domain: web.domain, host: 127.0.0.1, http: %d}
services:
  defaults: {affinity: {mode: none}}
  web:
    domains:
      web.domain: {hosts: [%s]}
`, s.http, s.admin, m.Name, m.Port, hosts)
}

// TestBadReload: a file with a mistake changes nothing. The log, the API and
// the metrics report it, with its position.
func TestBadReload(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	m := harness.StartMember(t, "m", nil)
	good := oneMember(s, m, "a.example.com")
	j := harness.Start(t, good)
	l := startLoad(t, s.http, "a.example.com")

	f := func(bad, want string) {
		t.Helper()
		ok, reason := j.ReloadAndWait(t, bad)
		if ok || !strings.Contains(reason, want) {
			t.Errorf("reload is ok=%v %q, want a failure that says %q", ok, reason, want)
		}
		if g := web(s.http, "a.example.com", "/x").do(t); g.String() != "200 m GET /x" {
			t.Errorf("after a bad reload: %s", g)
		}
	}
	f(strings.Replace(good, "a.example.com", "b.example.com", 1)+"  - oops: [\n", "loadbalancer.conf:")
	f(strings.Replace(good, "hosts: [a.example.com]", "host: [b.example.com]", 1), `"hosts"`)
	f(strings.Replace(good, "drain: 1m", "drain: 5 parsecs", 1), "loadbalancer.conf:5:")
	f("", "loadbalancer.conf")
	f(strings.Replace(good, "listeners:\n", "name: other\n  listeners:\n", 1), "name") // needs a restart
	if !strings.Contains(j.Log(), "5 parsecs") {
		t.Error("the log does not tell what is wrong")
	}

	if status, _ := j.Call("POST", "/api/v1/reload", ""); status != http.StatusUnprocessableEntity {
		t.Errorf("POST /api/v1/reload of a bad file: %d, want 422", status)
	}
	l.More(t, 50)
	l.StopClean(t)
}

// TestReloadDropsNothing: 20 reloads change routes, members and listeners while
// requests are running. No request fails, and no connection closes.
func TestReloadDropsNothing(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	m := harness.StartMember(t, "m", nil)
	other := harness.StartMember(t, "other", nil)
	slow, release := slowMember(t)
	first := withSlow(oneMember(s, m, "a.example.com"), slow.Port)
	second := withSlow(oneMember(s, other, `a.example.com, "*.example.org"`), slow.Port)
	second = strings.Replace(second, "  admin:", fmt.Sprintf("    - {name: more, address: \"127.0.0.1:%d\"}\n  admin:", s.mapped), 1)
	j := harness.Start(t, first)
	l := startLoad(t, s.http, "a.example.com")
	l.Reach(t, 50)
	kept := harness.Dial(t, harness.Loopback(s.http))
	keptAsk := func(want string) {
		t.Helper()
		if err := kept.Send("GET / HTTP/1.1\r\nHost: a.example.com\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		if a, err := kept.Await("GET", harness.ClientTimeout); err != nil || string(a.Body) != want {
			t.Fatalf("kept connection: %v, %+v, want %q", err, a, want)
		}
	}
	keptAsk("m GET /")
	inFlight := harness.Dial(t, harness.Loopback(s.http))
	if err := inFlight.Send("GET /slow HTTP/1.1\r\nHost: slow.example.com\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the slow request is in flight", func() bool { return len(slow.Requests()) == 1 })

	for i := range 10 {
		if ok, reason := j.ReloadAndWait(t, second); !ok {
			t.Fatalf("reload %d: %s", 2*i+1, reason)
		}
		keptAsk("other GET /")
		if g := web(s.mapped, "x.example.org", "/").do(t); g.String() != "200 other GET /" {
			t.Fatalf("new listener and host: %s", g)
		}
		if ok, reason := j.ReloadAndWait(t, first); !ok {
			t.Fatalf("reload %d: %s", 2*i+2, reason)
		}
		keptAsk("m GET /")
		if _, err := web(s.mapped, "a.example.com", "/").try(); err == nil {
			t.Fatal("the listener that the file no longer has still answers")
		}
	}
	l.StopClean(t)
	if n := l.Dials.Load(); n != loadConns {
		t.Errorf("%d connections were opened for the load, want %d: some were closed", n, loadConns)
	}
	close(release)
	if a, err := inFlight.Await("GET", harness.ClientTimeout); err != nil || a.Status != 200 {
		t.Errorf("the request in flight over all reloads: %v, %+v", err, a)
	}
}

// slowMember responds only after release was closed.
func slowMember(t testing.TB) (m *harness.TestMember, release chan struct{}) {
	release = make(chan struct{})
	m = harness.StartMember(t, "slow", func(c *harness.MemberConn, r *harness.Request) {
		select {
		case <-release:
			harness.Echo(c, r)
		case <-time.After(harness.ClientTimeout):
		}
	})
	return m, release
}

// withSlow adds a service for slow.example.com to the configuration from
// oneMember.
func withSlow(conf string, port int) string {
	conf = strings.Replace(conf, "  static:\n",
		fmt.Sprintf("  static:\n    - {id: slow, domain: slow.domain, host: 127.0.0.1, http: %d}\n", port), 1)
	return conf + "  slow:\n    domains:\n      slow.domain: {hosts: [slow.example.com]}\n"
}

// TestFileWatch: a changed file takes effect without a signal, also if it was
// replaced by renaming, as editors do. The same applies to the tenants file.
func TestFileWatch(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	m := harness.StartMember(t, "m", nil)
	j := harness.Start(t, oneMember(s, m, "a.example.com"))
	j.WriteFile(t, "loadbalancer.conf", oneMember(s, m, "b.example.com"))
	harness.Eventually(t, "the changed file is in force", func() bool {
		return web(s.http, "b.example.com", "/").do(t).status == 200
	})
	if g := web(s.http, "a.example.com", "/").do(t); g.status != 404 {
		t.Errorf("the old host: %s", g)
	}
	rename(t, j, "loadbalancer.conf", oneMember(s, m, "c.example.com"))
	harness.Eventually(t, "the renamed file is in force", func() bool {
		return web(s.http, "c.example.com", "/").do(t).status == 200
	})
}

// halfWritten is the shipped configuration with a domain for one tenant, and the
// same without that domain, as an interrupted copy can leave it. The rest is valid,
// but sends this tenant to the shared domain.
type halfWritten struct {
	site
	whole, half string
	tenants     harness.Option
}

func newHalfWritten(t *testing.T) *halfWritten {
	t.Helper()
	s := newSite(t)
	shared, jet := harness.StartMember(t, "shared", nil), harness.StartMember(t, "jet", nil)
	shipped, err := os.ReadFile("../../loadbalancer.conf")
	if err != nil {
		t.Fatal(err)
	}
	conf := string(shipped)
	for _, edit := range [][2]string{
		{`":8280"`, fmt.Sprintf(`"127.0.0.1:%d"`, s.http)},
		{"loadbalancer:\n", fmt.Sprintf("loadbalancer:\n  admin: {address: \"127.0.0.1:%d\"}\n", s.admin)},
		{"bind: 127.0.0.1:7946", fmt.Sprintf("bind: 127.0.0.1:%d\n  static:\n    - {domain: as.shared.domain, host: 127.0.0.1, http: %d}\n    - {domain: as.jet.domain, host: 127.0.0.1, http: %d}",
			s.gossip, shared.Port, jet.Port)},
	} {
		if !strings.Contains(conf, edit[0]) {
			t.Fatalf("the shipped file has no %q", edit[0])
		}
		conf = strings.Replace(conf, edit[0], edit[1], 1)
	}
	tenants, err := os.ReadFile("../../tenants.csv")
	if err != nil {
		t.Fatal(err)
	}
	half, jetDomain, found := strings.Cut(conf, "      #as.jet.domain:")
	if !found {
		t.Fatal("the shipped file has no as.jet.domain")
	}
	whole := half + "      as.jet.domain:" + regexp.MustCompile(`(?m)^( +)#`).ReplaceAllString(jetDomain, "$1")
	return &halfWritten{s, whole, half, harness.WithFile("tenants.csv", string(tenants))}
}

// served checks which member gets the requests of the tenant.
func (h *halfWritten) served(t *testing.T, want string) {
	t.Helper()
	if g := web(h.http, "as.example.com", "/t/jet.com/").do(t); g.String() != "200 "+want+" GET /t/jet.com/" {
		t.Errorf("%s, want the member %s", g, want)
	}
}

// TestHalfWrittenFile: Jetway does not apply a half-written file by itself. Only an
// operator can apply it.
func TestHalfWrittenFile(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	h := newHalfWritten(t)
	j := harness.Start(t, h.whole, h.tenants)
	h.served(t, "jet")
	j.WriteFile(t, "loadbalancer.conf", h.half)
	harness.Eventually(t, "the change waits", func() bool { return j.Metric("jetway_config_change_waiting") == "1" })
	h.served(t, "jet")
	if out := run(t, 0, "status", "--admin", j.Admin); !strings.Contains(out, "PROBLEM    the changed configuration is not in use yet, because domain as.jet.domain is removed") {
		t.Errorf("status does not show it:\n%s", out)
	}
	run(t, 0, "reload", "--admin", j.Admin)
	h.served(t, "shared")
	if n := j.Metric("jetway_config_change_waiting"); n != "0" {
		t.Errorf("jetway_config_change_waiting is %q after the reload", n)
	}
}

// TestHalfWrittenFileAtStart: after a crash, Jetway continues with the previous
// configuration if the file is half-written, whether it is valid or not. If an
// operator restarts Jetway, it uses the file.
func TestHalfWrittenFileAtStart(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	h := newHalfWritten(t)
	first := harness.Start(t, h.whole, h.tenants)
	start := func(options ...harness.Option) *harness.Jetway {
		t.Helper()
		return harness.Start(t, h.whole, append(options, harness.WithArgs("-c", filepath.Join(first.Dir, "loadbalancer.conf")),
			harness.WithEnv("STATE_DIRECTORY="+filepath.Join(first.Dir, "state")))...)
	}
	j := first
	for _, f := range []struct{ file, problem string }{
		{h.half, "not in use yet, because domain as.jet.domain is removed"},
		{h.half[:strings.LastIndex(h.half, "tenant_range: \"")+len("tenant_range: \"")], "the configuration file was not loaded"}, // not even YAML
	} {
		first.WriteFile(t, "loadbalancer.conf", f.file)
		j.Kill()
		j = start()
		h.served(t, "jet")
		if !strings.Contains(j.Log(), "restarted after a crash or reboot with a changed configuration") {
			t.Errorf("the log does not show it:\n%s", j.Log())
		}
		if out := run(t, 0, "status", "--admin", j.Admin); !strings.Contains(out, f.problem) {
			t.Errorf("status does not show it:\n%s", out)
		}
		h.served(t, "jet")
	}
	j.Stop() // from here on, an operator restarts it
	failed := start(harness.Unready(), harness.ExitCode(1))
	awaitExit(t, failed.Process, 1)
	first.WriteFile(t, "loadbalancer.conf", h.half)
	start()
	h.served(t, "shared")
}

// TestGuardKilledWithBrokenFile: "jetway guard" is killed while the file is invalid.
// The service manager starts it again, and it serves as before.
func TestGuardKilledWithBrokenFile(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, dir := newSite(t), t.TempDir()
	m := harness.StartMember(t, "m", nil)
	path, state := filepath.Join(dir, "lb.conf"), filepath.Join(dir, "state")
	conf := oneMember(s, m, "a.example.com") + fmt.Sprintf("standby: {listen: \"127.0.0.1:%d\", key_file: peer.key, track_file: track}\n", harness.FreePort(t))
	conf = replace(t, conf, "loadbalancer:\n", "loadbalancer:\n  state_dir: state\n")
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(filepath.Join(dir, "peer.key"), run(t, 0, "keygen", "peer"))
	write(path, conf)
	guard := func() *harness.Process {
		p := harness.StartTool(t, harness.Binary(t), "guard", "-c", path)
		harness.Eventually(t, "it serves", func() bool {
			g, err := web(s.http, "a.example.com", "/").try()
			return err == nil && g.status == 200
		})
		return p
	}
	g := guard()
	harness.Eventually(t, "the configuration is saved", func() bool { _, err := os.Stat(filepath.Join(state, "last-start")); return err == nil })
	write(path, conf[:strings.Index(conf, "hosts:")])
	g.Kill()
	harness.Eventually(t, "Jetway has ended", func() bool {
		l, err := net.Listen("tcp", harness.Loopback(s.admin))
		if err == nil {
			l.Close()
		}
		return err == nil
	})
	g = guard()
	if code := g.Stop(); code != 0 {
		t.Errorf("it exits with %d", code)
	}
}

// TestGuardAwaitsProcessOfKilledGuard: a supervisor gives up after a few starts that fail.
func TestGuardAwaitsProcessOfKilledGuard(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s, dir := newSite(t), t.TempDir()
	conf := oneMember(s, harness.StartMember(t, "m", nil), "a.example.com") + fmt.Sprintf("standby: {listen: \"127.0.0.1:%d\", key_file: peer.key, track_file: track}\n", harness.FreePort(t))
	for name, text := range map[string]string{"peer.key": run(t, 0, "keygen", "peer"), "lb.conf": replace(t, conf, "loadbalancer:\n", "loadbalancer:\n  state_dir: state\n")} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	serves := func() bool {
		g, err := web(s.http, "a.example.com", "/").try()
		return err == nil && g.status == 200
	}
	first := harness.StartTool(t, harness.Binary(t), "guard", "-c", filepath.Join(dir, "lb.conf"))
	harness.Eventually(t, "it serves", serves)
	c := harness.Dial(t, harness.Loopback(s.http))
	c.Send("POST / HTTP/1.1\r\nHost: a.example.com\r\nContent-Length: 1\r\n\r\n")
	harness.Eventually(t, "the request is in flight", func() bool {
		g, err := web(s.admin, "127.0.0.1", "/metrics").try()
		return err == nil && strings.Contains(g.body, "\njetway_requests_in_flight 1\n")
	})
	first.Signal(syscall.SIGKILL)
	harness.Eventually(t, "Jetway stops", func() bool {
		info, err := os.Stat(filepath.Join(dir, "state", "lock"))
		return err == nil && info.Size() > 0
	})
	next := harness.StartTool(t, harness.Binary(t), "guard", "-c", filepath.Join(dir, "lb.conf"))
	harness.Eventually(t, "the next guard waits", func() bool { return strings.Contains(next.Log(), "waiting for the previous process") })
	next.Signal(syscall.SIGHUP)
	c.Send("x")
	harness.Eventually(t, "the next one is ready", func() bool { return strings.Contains(next.Log(), `"ready"`) && serves() })
}

// TestNobodyReadsTheLog: a pipe without a reader ends neither the guard, nor a process that has only just started.
// And one whose reader stalls does not hold them up.
func TestNobodyReadsTheLog(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	m := harness.StartMember(t, "m", nil)
	f := func(command string, stalls bool) {
		s, dir := newSite(t), t.TempDir()
		conf := oneMember(s, m, "a.example.com") + fmt.Sprintf("standby: {listen: \"127.0.0.1:%d\", key_file: peer.key, track_file: track}\n", harness.FreePort(t))
		path := filepath.Join(dir, "lb.conf")
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if stalls {
			fillPipe(w)
		} else {
			r.Close()
		}
		c := exec.Command(harness.Binary(t), command, "-c", path)
		c.Stderr = w
		if err := errors.Join(os.WriteFile(filepath.Join(dir, "peer.key"), []byte(run(t, 0, "keygen", "peer")), 0o600),
			os.WriteFile(path, []byte(replace(t, conf, "loadbalancer:\n", "loadbalancer:\n  state_dir: state\n")), 0o600), harness.StartCommand(c), w.Close()); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- c.Wait() }()
		harness.Eventually(t, "it serves", func() bool {
			g, err := web(s.http, "a.example.com", "/").try()
			track, _ := os.ReadFile(filepath.Join(dir, "track")) // the guard logs when it writes 0
			return len(ended) > 0 || err == nil && g.status == 200 && (command == "run" || strings.HasPrefix(string(track), "0"))
		})
		c.Process.Signal(syscall.SIGTERM)
		if err := <-ended; err != nil {
			t.Errorf("%s: %v", command, err)
		}
	}
	f("run", false)
	f("guard", false)
	f("guard", true)
}

// fillPipe writes until the next write would block.
func fillPipe(w *os.File) {
	raw, _ := w.SyscallConn()
	raw.Control(func(fd uintptr) {
		for err := error(nil); err == nil; {
			_, err = syscall.Write(int(fd), make([]byte, 512))
		}
	})
}

// TestMissingCertificateAppears: a new configuration names a certificate that is
// copied a moment later. It takes effect then, without another change of the
// configuration.
func TestMissingCertificateAppears(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	m := harness.StartMember(t, "m", nil)
	conf := oneMember(s, m, "a.example.com")
	j := harness.Start(t, conf)
	j.WriteFile(t, "loadbalancer.conf", strings.Replace(conf, "  admin:",
		fmt.Sprintf("    - {name: https, address: \"127.0.0.1:%d\", tls: {certificates: [{cert_file: site.crt, key_file: site.key}]}}\n  admin:", s.mapped), 1))
	harness.Eventually(t, "the configuration is refused", func() bool { ok, _, reason := j.LastReload(t); return !ok && strings.Contains(reason, "site.crt") })
	_, certificate, key := selfSigned(t, "a.example.com")
	j.WriteFile(t, "site.key", key)
	j.WriteFile(t, "site.crt", certificate)
	harness.Eventually(t, "the configuration is in use", func() bool { ok, _, _ := j.LastReload(t); return ok })
	g := ask{url: "https://" + harness.Loopback(s.mapped) + "/", host: "a.example.com", ca: &tls.Config{InsecureSkipVerify: true}}.do(t)
	if g.String() != "200 m GET /" {
		t.Errorf("by HTTPS: %s", g)
	}
}

// TestNamedPipe: the tenants file or the configuration is a named pipe. Opening
// it could take forever, so Jetway refuses it, and the next reload works.
func TestNamedPipe(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	m := harness.StartMember(t, "m", nil)
	conf := oneMember(s, m, "a.example.com") + "tenants: {directory: {file: tenants.csv}}\n"
	j := harness.Start(t, conf, harness.WithFile("tenants.csv", "acme.com,7\n"))
	for _, name := range []string{"tenants.csv", "loadbalancer.conf"} {
		path := filepath.Join(j.Dir, name)
		before, err := os.ReadFile(path)
		if err == nil {
			err = errors.Join(os.Remove(path), syscall.Mkfifo(path, 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		if out := run(t, 1, "reload", "--admin", j.Admin); !strings.Contains(out, name) || !strings.Contains(out, "is a named pipe; expected a regular file") {
			t.Errorf("reload with the pipe %s: %s", name, out)
		}
		rename(t, j, name, string(before))
		run(t, 0, "reload", "--admin", j.Admin)
	}

	// A command reads its file only once, so this can be a pipe.
	check := exec.Command(harness.Binary(t), "check", "-c", "/dev/stdin")
	check.Stdin = strings.NewReader(oneMember(s, m, "a.example.com"))
	if out, err := check.CombinedOutput(); err != nil {
		t.Errorf("check of a pipe: %v\n%s", err, out)
	}
}
