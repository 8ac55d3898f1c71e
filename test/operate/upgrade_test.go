package operate

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// upgradedSite is a load balancer with two members.
type upgradedSite struct {
	*harness.Jetway
	addr string
	// forbidden counts the requests for /forbidden that members have got.
	forbidden atomic.Int64
}

// application begins a session for each client without one, says which member it is, and
// returns the data of WebSockets.
func application(name string) harness.Script {
	var sessions atomic.Int64
	return func(c *harness.MemberConn, r *harness.Request) {
		if r.ReadBody() != nil {
			return
		}
		set := ""
		switch {
		case len(harness.Values(r.Fields, "Upgrade")) > 0:
			c.Send("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			c.EchoTunnel("")
			return
		case strings.HasPrefix(r.Line, "GET /login"):
			if strings.Contains(r.Line, "slow") {
				time.Sleep(time.Second)
			}
			set = fmt.Sprintf("Set-Cookie: JSESSIONID=%s-%d\r\n", name, sessions.Add(1))
		case strings.HasPrefix(r.Line, "GET /slow"):
			time.Sleep(100 * time.Millisecond)
		}
		c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n%s\r\n%s", len(name), set, name))
	}
}

func startUpgraded(t *testing.T, opts ...harness.Option) *upgradedSite {
	t.Helper()
	s := &upgradedSite{addr: harness.Loopback(harness.FreePort(t))}
	var members strings.Builder
	for _, id := range []string{"a", "b"} {
		serve := application(id)
		port := harness.StartMember(t, id, func(c *harness.MemberConn, r *harness.Request) {
			if strings.HasPrefix(r.Line, "GET /forbidden") {
				s.forbidden.Add(1)
			}
			serve(c, r)
		}).Port
		for _, domain := range []string{"d", "learn", "cookie"} {
			fmt.Fprintf(&members, "    - {id: %s, domain: %s, host: 127.0.0.1, http: %d}\n", id, domain, port)
		}
	}
	s.Jetway = harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: "%s"}]
  admin: {address: "%s"}
  timeouts: {drain: 1m}
membership:
  static:
%sservices:
  s: {hosts: [a.test], domains: {d: {}}}
  learn: {hosts: [learn.test], affinity: {mode: learn}, domains: {learn: {}}}
  cookie: {hosts: [cookie.test], affinity: {mode: cookie}, domains: {cookie: {}}}
`, s.addr, harness.Loopback(harness.FreePort(t)), &members), opts...)
	return s
}

func request(path string, headers ...string) string {
	return "GET " + path + " HTTP/1.1\r\nHost: a.test\r\n" + strings.Join(append(headers, "", ""), "\r\n")
}

// TestUpgrade: no client notices an upgrade. Clients with open connections, new ones, slow
// requests, sessions and WebSockets go on. The next upgrade need not wait until the old
// process has ended. There is no folder for state, so all that stays comes from the old
// process.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	s := startUpgraded(t, harness.WithFile("state", "this is no folder"))
	sessions := s.login(t)
	loads := map[string]*harness.Load{
		"open connections": harness.StartLoad(t, "", s.addr, request("/"), 4, 5*time.Millisecond),
		"new connections":  harness.StartLoad(t, "", s.addr, request("/", "Connection: close"), 4, 5*time.Millisecond),
		"slow requests":    harness.StartLoad(t, "", s.addr, request("/slow"), 4, 0),
	}
	if harness.Full() {
		loads["seldom used connections"] = harness.StartLoad(t, "", s.addr, request("/"), 4, 700*time.Millisecond)
	}
	var before *websocket // of the upgrade before
	upgrades := 1
	if harness.Full() {
		upgrades = harness.Scale(3, 20)
	}
	for range upgrades {
		socket := s.websocket(t)
		late := harness.Dial(t, s.addr)
		if harness.Full() {
			late.Send(strings.Replace(request("/login?slow"), "a.test", "learn.test", 1))
		}
		if out, err := s.Upgrade(t); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if s.Current() == socket.pid {
			t.Fatal("there is no new process")
		}
		for _, v := range sessions {
			c := harness.Dial(t, s.addr)
			c.Send(strings.Replace(request("/", "Cookie: "+v.cookies, "Connection: close"), "a.test", v.host, 1))
			if a, err := c.Await("GET", harness.ClientTimeout); err != nil || string(a.Body) != v.member {
				t.Errorf("%+v: %v, %q", v, err, a.Body)
			}
		}
		for _, l := range loads {
			l.Reach(t, l.Done.Load()+4)
		}
		if harness.Full() { // this session begins in the old process, when the new one already serves clients
			a, err := late.Await("GET", harness.ClientTimeout)
			if err != nil {
				t.Fatal(err)
			}
			cookie, _, _ := strings.Cut(strings.Join(harness.Values(a.Fields, "Set-Cookie"), ""), ";")
			harness.Eventually(t, "the new process knows the session", func() bool {
				return strings.Contains(s.command(t, "sessions", "find", "http://learn.test/", "--cookie", cookie), "learn/"+string(a.Body))
			})
		}
		late.Close()
		before.end(t)
		before = socket
	}
	before.end(t)
	for name, l := range loads {
		l.Stop()
		t.Logf("%s: %d requests, %d failed, slowest %v", name, l.Done.Load(), l.Failed.Load(), l.Slowest())
		if n := l.Failed.Load(); n > 0 {
			t.Errorf("%s: %d failed, first: %v", name, n, l.FirstFailure())
		}
		if harness.Long() && l.Slowest() > 1100*time.Millisecond { // the member needs up to 100 ms
			t.Errorf("%s: the slowest request took %v", name, l.Slowest())
		}
	}
}

// session is a session of a client.
type session struct{ host, cookies, member string }

// login begins sessions.
func (s *upgradedSite) login(t *testing.T) []session {
	t.Helper()
	var sessions []session
	for _, host := range []string{"learn.test", "cookie.test"} {
		c := harness.Dial(t, s.addr)
		defer c.Close() // an idle connection would stay until timeouts.drain
		for range 10 {
			c.Send(strings.Replace(request("/login"), "a.test", host, 1))
			a, err := c.Await("GET", harness.ClientTimeout)
			if err != nil {
				t.Fatal(err)
			}
			var all []string
			for _, set := range harness.Values(a.Fields, "Set-Cookie") {
				cookie, _, _ := strings.Cut(set, ";")
				all = append(all, cookie)
			}
			sessions = append(sessions, session{host, strings.Join(all, "; "), string(a.Body)})
		}
	}
	return sessions
}

// websocket is a connection that stays with its process.
type websocket struct {
	*harness.Client
	site *upgradedSite
	pid  int
}

func (s *upgradedSite) websocket(t *testing.T) *websocket {
	t.Helper()
	c := harness.Dial(t, s.addr)
	c.Send(request("/", "Connection: Upgrade", "Upgrade: websocket"))
	if a, err := c.Await("GET", harness.ClientTimeout); err != nil || a.Status != 101 {
		t.Fatalf("%v, %q", err, a.Head)
	}
	return &websocket{c, s, s.Current()}
}

// end checks that the connection still works, and that the old process ends with it.
func (w *websocket) end(t *testing.T) {
	t.Helper()
	if w == nil {
		return
	}
	w.Send("hello")
	if got := w.Raw(5, harness.ClientTimeout); got != "hello" {
		t.Errorf("after the upgrade, the WebSocket returns %q", got)
	}
	w.Close()
	harness.Eventually(t, "the old process ends", func() bool {
		if w.pid == w.site.PID() { // the first one stays, because the test is its parent
			return strings.Contains(w.site.Log(), "the old process has no clients any more")
		}
		return !harness.Running(w.pid)
	})
}

// TestFailedUpgrade: a new program that does not work changes nothing, and the command
// says why. Then the next upgrade works.
func TestFailedUpgrade(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	dir := t.TempDir()
	program := filepath.Join(dir, "jetway")
	harness.InstallBinary(t, filepath.Join(dir, "first-version"))
	if err := os.Symlink("first-version", program); err != nil {
		t.Fatal(err)
	}
	s := startUpgraded(t, harness.WithProgram(program))
	load := harness.StartLoad(t, "", s.addr, request("/"), 2, 5*time.Millisecond)
	f := func(name, want string, args ...string) {
		t.Helper()
		if out, err := s.Upgrade(t, args...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v: %s", name, err, out)
		}
	}
	harness.Install(t, program, []byte("garbage"))
	f("garbage", "exec format error")
	harness.Install(t, program, []byte("#!/bin/sh\necho no such library; exit 3\n"))
	f("a program that ends", "no such library")
	harness.Install(t, program, []byte("#!/bin/sh\nexec sleep 1000\n"))
	f("a program that hangs", "not ready after 100ms", "--timeout", "100ms")
	if out, _ := s.Upgrade(t, "--timeout", "1ms"); !strings.Contains(out, "not ready after 1ms") || strings.Contains(out, "does not work") {
		t.Errorf("the program is blamed for a short timeout: %s", out)
	}
	harness.Install(t, program, []byte("#!/bin/sh\n[ $1 = version ] || exit 3\n"))
	f("a load balancer that ends", "ended before it was ready")
	harness.Install(t, program, []byte("#!/bin/sh\n[ $1 = version ] || exec sleep 1000\n"))
	f("a load balancer that hangs", "not ready after 300ms", "--timeout", "300ms")
	harness.InstallBinary(t, program)
	if out := s.command(t, "status"); !strings.Contains(out, "the previous version still runs") {
		t.Errorf("the status does not say that another version is installed:\n%s", out)
	}
	conf, err := os.ReadFile(filepath.Join(s.Dir, "loadbalancer.conf"))
	if err != nil {
		t.Fatal(err)
	}
	s.WriteFile(t, "loadbalancer.conf", strings.Replace(string(conf), "services:", "servces:", 1))
	f("a mistake in the configuration", "servces")
	s.WriteFile(t, "loadbalancer.conf", strings.Replace(string(conf), s.addr, strings.TrimPrefix(s.addr, "127.0.0.1"), 1))
	f("the same port with another IP address", "restart Jetway")
	s.WriteFile(t, "loadbalancer.conf", strings.Replace(string(conf), "membership:", "membership:\n  gossip: {bind: "+harness.Loopback(harness.StartMember(t, "other", nil).Port)+"}", 1))
	f("a gossip port that is taken", "cannot use gossip.bind")
	s.WriteFile(t, "loadbalancer.conf", strings.Replace(string(conf), "  timeouts:", "  state_dir: loadbalancer.conf/state\n  timeouts:", 1))
	f("a state folder that cannot be made", "state_dir")
	s.WriteFile(t, "loadbalancer.conf", strings.Replace(string(conf), s.Admin, harness.Loopback(harness.StartMember(t, "other", nil).Port), 1))
	socket := s.Socket()
	sameSocket := filepath.Join(filepath.Dir(socket), "link") // a new socket could get the inode of one that is gone
	if err := os.Link(socket, sameSocket); err != nil {
		t.Fatal(err)
	}
	f("an admin port that is taken", "cannot listen on admin address")
	before, _ := os.Stat(sameSocket)
	if after, err := os.Stat(socket); err != nil || !os.SameFile(before, after) {
		t.Errorf("the new process has removed the admin socket: %v", err)
	}
	s.WriteFile(t, "loadbalancer.conf", string(conf))
	saved := filepath.Join(s.Dir, "state", "lb1", "last.conf")
	harness.Install(t, program, fmt.Appendf(nil, "#!/bin/sh\n[ $1 = version ] || echo its own >%q\n", saved))
	f("a load balancer that saves its configuration and ends", "ended before it was ready")
	if text, _ := os.ReadFile(saved); string(text) != string(conf) {
		t.Errorf("a crash would put this into effect: %s", text)
	}
	harness.InstallBinary(t, program)
	load.Reach(t, load.Done.Load()+2)

	// The program works again. What operators have set stays.
	s.command(t, "drain", "learn/a")
	s.command(t, "weight", "learn/b", "7")
	s.command(t, "eject", "cookie/a", "--for", "1h")
	if out, err := s.Upgrade(t); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	out := s.command(t, "members")
	for _, want := range []string{`learn +worker +a .* draining `, `learn +worker +b .* 7 `, `cookie +worker +a .* ejected `} {
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("after the upgrade, no member matches %q:\n%s", want, out)
		}
	}
	load.Reach(t, load.Done.Load()+2)
	load.StopClean(t)

	// The parent knows only the first process, which passes signals on.
	harness.Eventually(t, "the old process has ended", func() bool { return strings.Contains(s.Log(), "the old process has no clients any more") })
	s.Signal(syscall.SIGUSR1)
	harness.Eventually(t, "the new process reopens its logs", func() bool { return strings.Contains(s.Log(), "log files reopened") })
}

// TestCrash: if the newest process crashes, all older ones end at once, also if they have
// clients. The service manager waits for them before it starts Jetway again.
func TestCrash(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startUpgraded(t, harness.ExitCode(1))
	for range 2 {
		s.websocket(t)
		if out, err := s.Upgrade(t); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	if err := syscall.Kill(s.Current(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "both older processes end", func() bool { return strings.Count(s.Log(), "the new process has crashed") == 2 })
}

// TestCrashOfReplacedProcess: the first and the newest process go on.
func TestCrashOfReplacedProcess(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startUpgraded(t)
	upgrade := func() int {
		if out, err := s.Upgrade(t); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return s.Current()
	}
	second := upgrade()
	s.websocket(t)
	upgrade()
	if err := syscall.Kill(second, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "its parent has noticed it", func() bool { return syscall.Kill(second, 0) != nil })
	upgrade()
	if code := s.Stop(); code != 0 {
		t.Errorf("the exit code is %d", code)
	}
}

// TestStartDuringStop: the next process has the orders of one that still finishes a request.
func TestStartDuringStop(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startUpgraded(t)
	c := harness.Dial(t, s.addr)
	c.Send("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1\r\n\r\n")
	harness.Eventually(t, "the request is in flight", func() bool { return s.Metric("jetway_requests_in_flight") == "1" })
	s.command(t, "maintenance", "on", "learn")
	s.Signal(syscall.SIGTERM)
	harness.Eventually(t, "Jetway stops", func() bool { status, _ := s.Get("/ready"); return status == 503 })
	next := harness.StartToolIn(t, s.Dir, "env", "STATE_DIRECTORY="+filepath.Join(s.Dir, "state"), "RUNTIME_DIRECTORY="+s.RuntimeDir, harness.Binary(t), "run")
	harness.Eventually(t, "the next process waits", func() bool { return strings.Contains(next.Log(), "waiting for the previous process") })
	c.Send("x")
	harness.Eventually(t, "it is ready", func() bool { return strings.Contains(next.Log(), `"ready"`) })
	if out := s.command(t, "orders"); !strings.Contains(out, "maintenance off learn") {
		t.Error(out)
	}
}

// TestStartBesideFrozenProcess: the process before an upgrade still has the lock of the state, and the one after it is dead.
func TestStartBesideFrozenProcess(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startUpgraded(t, harness.ExitCode(1))
	harness.Dial(t, s.addr).Send("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1\r\n\r\n")
	harness.Eventually(t, "the request is in flight", func() bool { return s.Metric("jetway_requests_in_flight") == "1" })
	old := s.Current()
	if out, err := s.Upgrade(t); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.command(t, "maintenance", "on", "learn")
	dying := s.Current()
	freeze(t, old)
	syscall.Kill(dying, syscall.SIGKILL)
	harness.Eventually(t, "the second process is dead", isIn(dying, "Z"))
	next := harness.StartToolIn(t, s.Dir, "env", "STATE_DIRECTORY="+filepath.Join(s.Dir, "state"), "RUNTIME_DIRECTORY="+s.RuntimeDir, harness.Binary(t), "run")
	harness.Eventually(t, "the next process waits", func() bool { return strings.Contains(next.Log(), "waiting for the previous process") })
	syscall.Kill(old, syscall.SIGCONT)
	harness.Eventually(t, "it is ready", func() bool { return strings.Contains(next.Log(), `"ready"`) })
	if out := s.command(t, "orders"); !strings.Contains(out, "maintenance off learn") {
		t.Error(out)
	}
}

// TestLongRequest: a request that takes longer than timeouts.drain is cut off. The first
// process then still waits for the new one, because its parent knows only the first.
func TestLongRequest(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startUpgraded(t)
	conf, err := os.ReadFile(filepath.Join(s.Dir, "loadbalancer.conf"))
	if err != nil {
		t.Fatal(err)
	}
	s.WriteFile(t, "loadbalancer.conf", strings.Replace(string(conf), "drain: 1m", "drain: 100ms", 1))
	s.command(t, "reload")
	harness.Dial(t, s.addr).Send("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1\r\n\r\n") // and no body
	harness.Eventually(t, "the request is in flight", func() bool { return s.Metric("jetway_requests_in_flight") == "1" })
	if out, err := s.Upgrade(t); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	harness.Eventually(t, "the old process cuts off the request, and waits", func() bool {
		return strings.Contains(s.Log(), "cut off 1 requests") && strings.Contains(s.Log(), "no clients any more")
	})
	c := harness.Dial(t, s.addr)
	c.Send(request("/"))
	if a, err := c.Await("GET", harness.ClientTimeout); err != nil || a.Status != 200 {
		t.Errorf("the new process does not serve clients: %v, %q", err, a.Head)
	}
}

// TestLongAdminRequest: it outlasts an upgrade like that of a client. A profile takes its time even on a fast machine.
func TestLongAdminRequest(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	j := harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: %q}]
  admin: {address: %q, pprof: true}
services: {s: {hosts: [a.test], respond: 200}}`, harness.Loopback(harness.FreePort(t)), harness.Loopback(harness.FreePort(t))))
	get := func(path string) (string, error) {
		status, body := j.Call("GET", "/debug/pprof/"+path, "")
		if status != http.StatusOK {
			return "", fmt.Errorf("%d: %s", status, body)
		}
		return body, nil
	}
	ended := make(chan error, 1)
	go func() { _, err := get("profile?seconds=5"); ended <- err }()
	harness.Eventually(t, "the request runs", func() bool {
		stacks, _ := get("goroutine?debug=1")
		return strings.Contains(stacks, "pprof.Profile+") || len(ended) > 0
	})
	if out, err := j.Upgrade(t); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	harness.Eventually(t, "the old process has finished", func() bool { return strings.Contains(j.Log(), "no clients any more") })
}

// command runs a command of operators.
func (s *upgradedSite) command(t *testing.T, args ...string) string {
	t.Helper()
	out, err := harness.Output(exec.Command(harness.Binary(t), append(args, "--admin", "unix:"+s.Socket())...))
	if err != nil {
		t.Errorf("%v: %v: %s", args, err, out)
	}
	return string(out)
}

// TestFirstProcessLosesItsSuccessor: no order reaches it any more, so it must not serve.
func TestFirstProcessLosesItsSuccessor(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startUpgraded(t)
	socket, err := net.Dial("tcp", s.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	io.WriteString(socket, request("/", "Connection: Upgrade", "Upgrade: websocket"))
	if _, err := socket.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	var middle int
	for range 2 {
		middle = s.Current()
		if out, err := s.Upgrade(t); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	s.command(t, "status")
	syscall.Kill(middle, syscall.SIGKILL)
	socket.SetDeadline(time.Now().Add(30 * time.Second)) // before timeouts.drain
	if _, err := io.ReadAll(socket); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("its client stays")
	}
	s.command(t, "status")
}

// TestFrozenProcessLosesItsSuccessor: it wakes with requests and with that news at once.
func TestFrozenProcessLosesItsSuccessor(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := startUpgraded(t)
	var kept []*harness.Client
	for range 50 {
		c := harness.Dial(t, s.addr)
		c.Send(request("/"))
		if _, err := c.Await("GET", harness.ClientTimeout); err != nil {
			t.Fatal(err)
		}
		kept = append(kept, c)
	}
	var pids []int
	for range 2 {
		pids = append(pids, s.Current())
		if out, err := s.Upgrade(t); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	s.command(t, "status")
	freeze(t, pids[0])
	syscall.Kill(pids[1], syscall.SIGKILL)
	harness.Eventually(t, "the second process is dead", isIn(pids[1], "Z"))
	for _, c := range kept {
		c.Send(request("/forbidden"))
	}
	syscall.Kill(pids[0], syscall.SIGCONT)
	for _, c := range kept {
		c.Await("GET", harness.ClientTimeout) // it is closed
	}
	if s.command(t, "status"); s.forbidden.Load() > 0 {
		t.Errorf("it has passed on %d requests without the orders", s.forbidden.Load())
	}
}

// freeze stops a process until it gets SIGCONT, or the test ends.
func freeze(t *testing.T, pid int) {
	syscall.Kill(pid, syscall.SIGSTOP)
	t.Cleanup(func() { syscall.Kill(pid, syscall.SIGCONT) })
	harness.Eventually(t, "the process stands", isIn(pid, "T"))
}

// isIn returns the condition that all threads of a process are in one of some states of /proc.
func isIn(pid int, states string) func() bool {
	return func() bool {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		return !slices.ContainsFunc(threads, func(path string) bool {
			stat, _ := os.ReadFile(path)
			_, state, found := strings.Cut(string(stat), ") ")
			return found && !strings.Contains(states, state[:1])
		})
	}
}
