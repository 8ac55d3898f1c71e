// Package health tests what happens to requests when members die, hang, restart
// again and again, or lose the network. Each member is a process. The short
// form shows that it works. With JETWAY_LONG=1, the tests measure the times in
// docs/performance.md.
package health

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

const (
	memberEnv = "JETWAY_TEST_HEALTH_MEMBER" // address: this process is a member
	// insideEnv is set for a test that runs in its own network namespace.
	insideEnv = "JETWAY_TEST_HEALTH_INSIDE"
	// A member handles this many requests at a time. Each takes this time.
	slots = 4
	work  = 20 * time.Millisecond
)

func TestMain(m *testing.M) {
	if addr := os.Getenv(memberEnv); addr != "" {
		serveMember(addr)
		return
	}
	harness.Main(m)
}

// serveMember is an application with limited capacity.
func serveMember(addr string) {
	free := make(chan struct{}, slots)
	err := http.ListenAndServe(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		free <- struct{}{}
		defer func() { <-free }()
		if r.Method != http.MethodHead {
			time.Sleep(work)
		}
		fmt.Fprintln(w, addr)
	}))
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// member is one application process.
type member struct {
	t    testing.TB
	port int
	cmd  *exec.Cmd
	mu   sync.Mutex // guards cmd
}

func startMember(t testing.TB) *member {
	t.Helper()
	m := &member{t: t, port: harness.FreePort(t)}
	m.start()
	t.Cleanup(m.kill)
	return m
}

func (m *member) start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	exe, err := os.Executable()
	if err != nil {
		m.t.Error(err)
		return
	}
	m.cmd = exec.Command(exe)
	m.cmd.Env = append(os.Environ(), memberEnv+"="+harness.Loopback(m.port))
	if err := harness.StartCommand(m.cmd); err != nil {
		m.t.Error(err)
		return
	}
	harness.Eventually(m.t, "a member listens", func() bool {
		c, err := net.Dial("tcp", harness.Loopback(m.port))
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

// signal sends a signal to the process; kill also waits for its end.
func (m *member) signal(s syscall.Signal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cmd.Process.Signal(s)
}

func (m *member) kill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cmd.Process.Kill()
	m.cmd.Wait()
}

// site is a Jetway with some members.
type site struct {
	*harness.Jetway
	members []*member
	http    int
}

func newSite(t testing.TB, n int, balance, health string) *site {
	t.Helper()
	s := &site{http: harness.FreePort(t)}
	var static strings.Builder
	for i := range n {
		m := startMember(t)
		s.members = append(s.members, m)
		fmt.Fprintf(&static, "    - {id: m%d, domain: d, host: 127.0.0.1, http: %d}\n", i, m.port)
	}
	connect := ", connect: 1m" // a busy machine can need more than the default
	if harness.Long() || os.Getenv(insideEnv) != "" {
		connect = ""
	}
	s.Jetway = harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
  timeouts: {drain: 1s, response_header: 2m%s}
membership:
  static:
%sservices:
  s:
    hosts: [h.test]
    affinity: {mode: none}
    balance: %s
    health: %s
    domains: {d: {}}
`, s.http, harness.FreePort(t), connect, &static, balance, health), harness.ExitCode(0))
	return s
}

// view is a member in the admin API.
type view struct {
	ID       string `json:"id"`
	State    string `json:"state"`
	Requests uint64 `json:"requests"`
}

func (s *site) views(t testing.TB) map[string]view {
	t.Helper()
	_, body := s.Get("/api/v1/members")
	var list struct {
		Members []view `json:"members"`
	}
	if err := json.Unmarshal([]byte(body), &list); err != nil {
		t.Errorf("members: %v: %s", err, body)
	}
	byID := map[string]view{}
	for _, m := range list.Members {
		byID[m.ID] = m
	}
	return byID
}

func (s *site) awaitState(t testing.TB, id, state string) {
	t.Helper()
	harness.Eventually(t, id+" is "+state, func() bool { return s.views(t)[id].State == state })
}

// awaitLeftOut waits until a member gets no requests any more.
func (s *site) awaitLeftOut(t testing.TB, id string, l *load) {
	t.Helper()
	harness.Eventually(t, id+" gets no requests", func() bool {
		before := s.views(t)[id].Requests
		l.more(t, harness.Scale(50, 1000))
		return s.views(t)[id].Requests == before
	})
}

// watch records when a member got its last request, in the long form.
type watch struct {
	once sync.Once // closes stop
	stop chan struct{}
	done chan struct{}
	mu   sync.Mutex // guards last
	last time.Time
}

func (s *site) watch(t testing.TB, id string) *watch {
	w := &watch{stop: make(chan struct{}), done: make(chan struct{}), last: time.Now()}
	t.Cleanup(func() { w.end() }) // if the test has failed
	if !harness.Long() {          // only the long form checks the time
		close(w.done)
		return w
	}
	go func() {
		defer close(w.done)
		before := uint64(0)
		for {
			select {
			case <-w.stop:
				return
			case <-time.After(5 * time.Millisecond):
			}
			if n := s.views(t)[id].Requests; n != before {
				before = n
				w.mu.Lock()
				w.last = time.Now()
				w.mu.Unlock()
			}
		}
	}()
	return w
}

// end returns the time of the last change, with an error of about 5 ms.
func (w *watch) end() time.Time {
	w.once.Do(func() { close(w.stop) })
	<-w.done
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last
}
