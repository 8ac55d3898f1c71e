package harness

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// Jetway is a running `jetway run`.
type Jetway struct {
	killed <-chan struct{} // gone of the run that KillAll has ended

	*Process
	Admin string // host:port of the admin address; "" if the configuration has none
	Dir   string // has loadbalancer.conf and the files of WithFile
	// RuntimeDir has the admin socket, one for each name of a load balancer.
	RuntimeDir string
	Name       string // of the load balancer; "" if it is the only one in RuntimeDir

	settings settings
	upgraded int          // ID of the process after the last upgrade; 0: there was none
	serving  atomic.Int64 // Current, for clients that run beside a restart; 0: this package has not started it
}

// Option changes how Start runs Jetway.
type Option func(*settings)

type settings struct {
	program  string // empty: Binary
	files    map[string]string
	args     []string
	env      []string
	awaitTCP string
	unready  bool
	exitCode int
	binary   string
}

// WithFile writes another file beside the configuration, such as tenants.csv.
func WithFile(name, content string) Option {
	return func(s *settings) { s.files[name] = content }
}

// WithProgram runs the program at this path, which the test can replace.
func WithProgram(path string) Option { return func(s *settings) { s.program = path } }

// WithArgs adds arguments after `run -c FILE`.
func WithArgs(args ...string) Option { return func(s *settings) { s.args = append(s.args, args...) } }

// WithEnv adds variables in the form NAME=value.
func WithEnv(env ...string) Option { return func(s *settings) { s.env = append(s.env, env...) } }

// AwaitTCP makes Start wait for a listener at addr instead of for /ready.
func AwaitTCP(addr string) Option { return func(s *settings) { s.awaitTCP = addr } }

// Unready makes Start return immediately, for tests of the start itself.
func Unready() Option { return func(s *settings) { s.unready = true } }

// ExitCode sets the expected exit code after SIGTERM. Default 0.
func ExitCode(code int) Option { return func(s *settings) { s.exitCode = code } }

// WithBinary runs another binary, such as that of an earlier release.
func WithBinary(path string) Option { return func(s *settings) { s.binary = path } }

var adminAddress = regexp.MustCompile(`(?m)^\s*admin:\s*\{?\s*address:\s*"?([0-9.:\[\]a-z]+)"?`)

// Start writes config to a new directory, starts Jetway with it, and waits
// until GET /ready of the admin address returns 200. When the test ends, it
// stops Jetway with SIGTERM. The test fails if the exit code is wrong, or if
// Jetway had a panic or a data race.
func Start(t testing.TB, config string, opts ...Option) *Jetway {
	t.Helper()
	s := settings{files: map[string]string{}}
	for _, o := range opts {
		o(&s)
	}
	j := &Jetway{Dir: t.TempDir(), settings: s}
	s.files["loadbalancer.conf"] = config
	for name, content := range s.files {
		j.WriteFile(t, name, content)
	}
	if m := adminAddress.FindStringSubmatch(config); m != nil {
		j.Admin = m[1]
	}
	j.RuntimeDir = newRuntimeDir(t)
	j.StartAgain(t)
	return j
}

// StartAgain starts a Jetway that has ended, with its files and its state.
func (j *Jetway) StartAgain(t testing.TB) {
	t.Helper()
	s, binary := j.settings, Binary(t)
	if s.program != "" {
		binary = s.program
	}
	cmd := exec.Command(binary, append([]string{"run", "-c", filepath.Join(j.Dir, "loadbalancer.conf")}, s.args...)...)
	if s.binary != "" {
		cmd.Path = s.binary
	}
	cmd.Dir = j.Dir
	cmd.Env = append(j.environment(), s.env...)
	j.Process, j.upgraded = startProcess(t, cmd), 0
	j.serving.Store(int64(j.PID()))
	t.Cleanup(j.check) // runs before the cleanup of startProcess

	switch {
	case s.unready:
	case s.awaitTCP != "":
		j.AwaitTCP(s.awaitTCP)
	case j.Admin != "":
		j.AwaitReady()
	default:
		t.Fatal("BUG: the configuration names no admin address; use AwaitTCP")
	}
}

// WriteFile replaces a file in the directory of the configuration.
func (j *Jetway) WriteFile(t testing.TB, name, content string) {
	t.Helper()
	path := filepath.Join(j.Dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	next := filepath.Join(filepath.Dir(path), ".next-"+filepath.Base(path)) // so that Jetway never reads half of it
	if err := cmp.Or(os.WriteFile(next, []byte(content), 0o600), os.Rename(next, path)); err != nil {
		t.Fatal(err)
	}
}

// Reload replaces the configuration and sends SIGHUP. It does not wait.
func (j *Jetway) Reload(t testing.TB, config string) {
	t.Helper()
	j.WriteFile(t, "loadbalancer.conf", config)
	j.Signal(syscall.SIGHUP)
}

// ReloadAndWait is Reload, and returns its result.
func (j *Jetway) ReloadAndWait(t testing.TB, config string) (ok bool, reason string) {
	t.Helper()
	_, before, _ := j.LastReload(t)
	j.Reload(t, config)
	Eventually(t, "the reload is done", func() bool {
		var when time.Time
		ok, when, reason = j.LastReload(t)
		return when.After(before)
	})
	return ok, reason
}

// LastReload returns the result of the latest reload in the admin API.
func (j *Jetway) LastReload(t testing.TB) (ok bool, when time.Time, reason string) {
	t.Helper()
	var v struct {
		LastReload struct {
			OK    bool      `json:"ok"`
			Time  time.Time `json:"time"`
			Error string    `json:"error"`
		} `json:"last_reload"`
	}
	_, body := j.Get("/api/v1/overview")
	if err := json.Unmarshal([]byte(body), &v); err != nil {
		t.Fatalf("cannot read overview %q: %v", body, err)
	}
	return v.LastReload.OK, v.LastReload.Time, v.LastReload.Error
}

// Socket returns the path of the admin socket, "" if there is none.
func (j *Jetway) Socket() string {
	if found, _ := filepath.Glob(filepath.Join(j.RuntimeDir, "jetway-"+j.Name+"*.sock")); len(found) > 0 {
		return found[0]
	}
	return ""
}

// Operator returns a client that sends requests over the admin socket, as an
// operator of this machine.
func (j *Jetway) Operator() *http.Client {
	return &http.Client{Timeout: ClientTimeout, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			for j.Socket() == "" && ctx.Err() == nil && j.serving.Load() != 0 && Running(int(j.serving.Load())) { // the listeners open before it
				time.Sleep(5 * time.Millisecond)
			}
			for tries := 0; ; tries++ { // the file is there before the socket listens
				c, err := new(net.Dialer).DialContext(ctx, "unix", j.Socket())
				if !errors.Is(err, syscall.ECONNREFUSED) || tries == 1000 || j.serving.Load() == 0 || !Running(int(j.serving.Load())) {
					return c, err
				}
				time.Sleep(5 * time.Millisecond)
			}
		}}}
}

// Get sends a request to the admin API as an operator. It returns status and
// body.
func (j *Jetway) Get(path string) (status int, body string) {
	j.t.Helper()
	status, body = j.Call("GET", path, "")
	if status == 0 {
		j.t.Errorf("cannot ask the admin address for %q: %s", path, body)
	}
	return status, body
}

// Metric returns the value of a metric as text, "" if it is missing. series is
// the name with its labels.
func (j *Jetway) Metric(series string) string {
	j.t.Helper()
	_, body := j.Get("/metrics")
	for line := range strings.Lines(body) {
		if value, ok := strings.CutPrefix(line, series+" "); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// check stops Jetway and checks its exit code and its log.
func (j *Jetway) check() {
	j.t.Helper()
	select {
	case <-j.gone: // the test has stopped it, or it has crashed
		if strings.Contains(fmt.Sprint(j.err), "killed") || j.killed == j.gone { // an old process ends by itself if it sees the new one die
			return
		}
	default:
	}
	if code := j.Stop(); code != j.settings.exitCode {
		j.t.Errorf("jetway exited with %d, want %d", code, j.settings.exitCode)
	}
	log := j.Log()
	for line := range strings.Lines(log[:min(len(log), 256<<10)]) { // the rest of a long one is the access log
		if key := repeatedKey(line); key != "" {
			j.t.Errorf("a line of jetway's log has the key %q twice: %s", key, line)
			break
		}
	}
	for _, bad := range []string{"panic", "DATA RACE", "fatal error:", "runtime error:", "BUG:"} {
		if i := strings.Index(log, bad); i >= 0 {
			j.t.Errorf("jetway's log holds %q:\n%s", bad, log[max(0, i-200):min(len(log), i+3000)])
			return
		}
	}
}

// repeatedKey returns a key that a line of JSON has twice, "" if there is none. Parsers keep only one.
func repeatedKey(line string) string {
	d, seen := json.NewDecoder(strings.NewReader(line)), map[string]bool{}
	if open, _ := d.Token(); open != json.Delim('{') {
		return ""
	}
	for {
		token, _ := d.Token()
		key, ok := token.(string)
		if !ok || seen[key] {
			return key
		}
		seen[key] = true
		d.Decode(new(json.RawMessage)) // an error ends the tokens
	}
}

// newRuntimeDir creates a folder for admin sockets. Commands find it, because it is in that of
// this test process.
func newRuntimeDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(os.Getenv("RUNTIME_DIRECTORY"), "lb-")
	if err != nil {
		t.Fatal(err)
	}
	os.Chmod(dir, 0o755)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}
