// Package autoscale tests elastic clusters: the built program starts real
// members under load, with the drivers process and exec.
package autoscale

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// site is one Jetway with an elastic cluster.
type site struct {
	t                   *testing.T
	http, admin, gossip int
	state               string // state_dir
	min, max            int
	drain, affinity     string
	stable, delay       string        // stable_window, scale_down_delay
	work                time.Duration // of each request of load; with a long one, the demand does not fall when clients lack CPU time
	startup             string        // server_startup_delay
	driver              string        // with all keys of autoscale after it
	name, join, standby string        // if there are several load balancers
	options             []harness.Option
	jetway              *harness.Jetway
}

func newSite(t *testing.T) *site {
	return &site{t: t, http: harness.FreePort(t), admin: harness.FreePort(t), gossip: harness.FreePort(t), state: t.TempDir(),
		min: 1, max: 6, drain: "3s", affinity: "none", stable: "2s", delay: "2s", startup: "60s", name: "lb"}
}

// worker returns the command of a member, without its ID. It joins the gossip
// of this load balancer, and that of others.
func (s *site) worker(boot string, others ...int) []string {
	command := []string{harness.Binary(s.t), "demo", "worker", "--domain", "el.domain", "--installation", "elastic", "--boot", boot}
	for _, port := range append(others, s.gossip) {
		command = append(command, "--join", harness.Loopback(port))
	}
	return command
}

func (s *site) config() string {
	return fmt.Sprintf(`loadbalancer:
  name: %s
  installation: elastic
  state_dir: %q
  listeners: [{name: http, address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
  server_startup_delay: %s
membership:
  gossip: {bind: "127.0.0.1:%d", join: [%s]}
%sservices:
  app:
    hosts: [el.test]
    min_app_instances: %d
    max_app_instances: %d
    affinity: {mode: %s}
    autoscale:
      target: 2
      stable_window: %s
      panic_window: 1s
      scale_down_delay: %s
      drain: %s
      driver: %s
    domains:
      el.domain: {}
`, s.name, s.state, s.http, s.admin, s.startup, s.gossip, s.join, s.standby, s.min, s.max, s.affinity, s.stable, s.delay, s.drain, s.driver)
}

// start runs Jetway. Its members end with the test.
func (s *site) start() {
	s.t.Helper()
	s.jetway = harness.Start(s.t, s.config(), s.options...)
}

// processes reads the list of the process driver, without ended processes.
func (s *site) processes() map[string]int {
	b, err := os.ReadFile(filepath.Join(s.state, "processes.json"))
	if err != nil {
		return nil
	}
	var list []struct {
		Member string
		PID    int
		Dead   bool
	}
	if json.Unmarshal(b, &list) != nil {
		return nil
	}
	running := map[string]int{}
	for _, p := range list {
		if !p.Dead && p.PID > 0 {
			running[p.Member] = p.PID
		}
	}
	return running
}

// endProcesses is for the end of a test.
func (s *site) endProcesses() {
	for _, pid := range s.processes() {
		syscall.Kill(pid, syscall.SIGKILL)
	}
}

// get reads a response of the admin API.
func (s *site) get(path string, into any) bool {
	status, body := s.jetway.Get(path)
	return status == 200 && json.Unmarshal([]byte(body), into) == nil
}

// scaling is the state of the cluster.
type scaling struct {
	Leader, Alarm                             bool
	DryRun                                    bool `json:"dry_run"`
	Ready, Booting, Desired, Failures, Manual int
	Orders                                    []string
}

func (s *site) scale() scaling {
	var list struct{ Domains []scaling }
	if !s.get("/api/v1/autoscale", &list) || len(list.Domains) != 1 {
		return scaling{}
	}
	return list.Domains[0]
}

// members returns the number of members in each state.
func (s *site) members() map[string]int {
	var list struct {
		Members []struct{ ID, State string }
	}
	if !s.get("/api/v1/members", &list) {
		return nil
	}
	states := map[string]int{}
	for _, m := range list.Members {
		states[m.State]++
	}
	return states
}

// answer is the response of a member.
type answer struct {
	status int
	Name   string
	PID    int
}

// client returns a client that keeps its cookies.
func (s *site) client() *http.Client {
	jar, err := cookiejar.New(nil)
	if err != nil {
		s.t.Fatal(err)
	}
	return &http.Client{Jar: jar, Timeout: 60 * time.Second, Transport: &http.Transport{}}
}

func (s *site) ask(ctx context.Context, c *http.Client, delay time.Duration) (a answer, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s/?delay=%s", harness.Loopback(s.http), delay), nil)
	if err != nil {
		return a, err
	}
	req.Host = "el.test"
	req.Header.Set("Accept", "application/json")
	resp, err := c.Do(req)
	if err != nil {
		return a, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return a, err
	}
	if resp.StatusCode != 200 {
		return answer{status: resp.StatusCode}, fmt.Errorf("status %d: %s", resp.StatusCode, strings.TrimSpace(string(body)))
	}
	a.status = resp.StatusCode
	return a, json.Unmarshal(body, &a)
}

// load is a number of clients that always have a request in flight.
type load struct{ *harness.Load }

func (s *site) load(clients int) load {
	return load{harness.StartLoadOf(s.t, clients, 0, func(ctx context.Context, l *harness.Load, _ int) error {
		c := s.client()
		defer c.CloseIdleConnections()
		for ctx.Err() == nil {
			start := time.Now()
			if _, err := s.ask(context.Background(), c, cmp.Or(s.work, 50*time.Millisecond)); err != nil {
				return err
			}
			l.Record(time.Since(start))
		}
		return nil
	})}
}

// end stops the clients and returns the first failure.
func (l load) end() string {
	l.Stop()
	if n := l.Failed.Load(); n > 0 {
		return fmt.Sprintf("%d of %d requests failed: %v", n, n+l.Done.Load(), l.FirstFailure())
	}
	return ""
}

// decisions returns the scaling decisions in the log.
func (s *site) decisions() string {
	var b strings.Builder
	for line := range strings.Lines(s.jetway.Log()) {
		if strings.Contains(line, "scaling") || strings.Contains(line, "process") {
			b.WriteString(line)
		}
	}
	return b.String()
}

func alive(pid int) bool {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return false
	}
	_, rest, _ := strings.Cut(string(b), ") ")
	return !strings.HasPrefix(rest, "Z")
}
