//go:build linux

package attacks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"jetway/test/harness"
)

const (
	stranger = 65534 // nobody
	group    = 54321 // admin.group

	// Secrets of the victim. None of them may reach another user.
	secretToken, secretTenant, secretPassword = "0123456789abcdef-secret-token", "secretcorp.example", "secret-password"
)

// asUser runs do as another user of this host.
func asUser(t *testing.T, uid int, groups []uint32, do func()) {
	t.Helper()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with this goroutine
		var list unsafe.Pointer
		if len(groups) > 0 {
			list = unsafe.Pointer(&groups[0])
		}
		id := uintptr(uid)
		_, _, a := syscall.RawSyscall(syscall.SYS_SETGROUPS, uintptr(len(groups)), uintptr(list), 0)
		_, _, b := syscall.RawSyscall(syscall.SYS_SETRESGID, id, id, id)
		_, _, c := syscall.RawSyscall(syscall.SYS_SETRESUID, id, id, id)
		if a|b|c != 0 {
			done <- errors.Join(a, b, c)
			return
		}
		do()
		done <- nil
	}()
	if err := <-done; err != nil {
		t.Fatalf("cannot become user %d: %v", uid, err)
	}
}

// victim is a Jetway of root that has secrets, and w1 as a member.
func victim(t *testing.T, adminKeys string) *harness.Jetway {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("other users need root")
	}
	port, admin := harness.FreePort(t), harness.FreePort(t)
	m := harness.StartMember(t, "w1", nil)
	j := harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{name: main, address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d", pprof: true, audit_log: audit.log%s}
  access_log: {path: access.log}
membership:
  static: [{id: w1, domain: d, host: 127.0.0.1, http: %d}]
  exec: [{name: list, command: [sh, -c, "cat password >&2; exit 1"]}]
tenants:
  identify: [{path: "/t/{tenant}/"}]
  directory: {file: tenants.csv}
services:
  s: {hosts: [a.test], domains: {d: {}}}
`, port, admin, adminKeys, m.Port), harness.WithFile("tenants.csv", secretTenant+",42\n"), harness.WithFile("tokens", secretToken+"\n"),
		harness.WithFile("password", secretPassword+"\n"))
	c := harness.Dial(t, harness.Loopback(port))
	defer c.Close()
	if err := c.Send("GET /t/" + secretTenant + "/ HTTP/1.1\r\nHost: a.test\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if a, err := c.Await("GET", harness.ClientTimeout); err != nil || a.Status != 200 {
		t.Fatal(a, err)
	}
	harness.Eventually(t, "operators see the output of the command and the tenant", func() bool {
		_, overview := j.Get("/api/v1/overview")
		_, metrics := j.Get("/metrics")
		return strings.Contains(overview, secretPassword) && strings.Contains(metrics, secretTenant)
	})
	return j
}

func secretsIn(text string) (found []string) {
	for _, s := range []string{secretToken, secretTenant, secretPassword} {
		if strings.Contains(text, s) {
			found = append(found, s)
		}
	}
	return found
}

// operations returns every operation that the API describes, with real names.
func operations(t *testing.T, j *harness.Jetway) (all [][2]string) {
	t.Helper()
	_, text := j.Get("/api/v1/openapi.json")
	var doc struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(text), &doc); err != nil {
		t.Fatal(err)
	}
	names := strings.NewReplacer("{member}", "w1", "{domain}", "d", "{sub_domain}", "worker", "{tenant}", secretTenant, "{verb}", "install")
	for path, methods := range doc.Paths {
		for method := range methods {
			all = append(all, [2]string{strings.ToUpper(method), names.Replace(path)})
		}
	}
	return append(all, [2]string{"GET", "/debug/pprof/cmdline"}, [2]string{"GET", "/debug/pprof/heap?debug=1"}, [2]string{"POST", "/debug/pprof/symbol"})
}

// TestLocalUserOverTCP: another user, or a container that shares the network of
// this host, tries every operation of the API on loopback.
func TestLocalUserOverTCP(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	j := victim(t, ", token_file: tokens")
	bodies := map[string]string{"/api/v1/config/prepare": `{"text": "membership: {exec: [{command: [touch, /tmp/owned]}]}"}`, "/api/v1/log-level": `{"level": "debug"}`,
		"/api/v1/explain": `{"method": "GET", "url": "http://a.test/"}`}
	refused, answered, limited := 0, 0, 0
	var open []string
	for _, op := range operations(t, j) {
		for _, headers := range []http.Header{{}, {"Authorization": {"Bearer guess-guess-guess"}}, {"Origin": {"http://evil.example"}}, {"Host": {"rebound.example"}}} {
			req, err := http.NewRequest(op[0], "http://"+j.Admin+op[1], strings.NewReader(bodies[op[1]]))
			if err != nil {
				t.Fatal(err)
			}
			req.Header, req.Host, req.Close = headers, headers.Get("Host"), true
			res, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(res.Body)
			res.Body.Close()
			if found := secretsIn(string(body)); len(found) > 0 {
				t.Errorf("%s %s tells %v", op[0], op[1], found)
			}
			switch res.StatusCode {
			case http.StatusUnauthorized, http.StatusForbidden:
				refused++
			case http.StatusTooManyRequests:
				limited++
			default:
				answered++
				if len(headers) == 0 {
					open = append(open, op[0]+" "+op[1])
				}
			}
		}
	}
	slices.Sort(open)
	t.Logf("%d requests refused, %d limited, %d answered; without proof: %s", refused, limited, answered, strings.Join(open, ", "))
	want := []string{"GET /api/v1/dashboard", "GET /api/v1/domains", "GET /api/v1/events", "GET /api/v1/health", "GET /api/v1/log-level", "GET /api/v1/members", "GET /api/v1/members/w1",
		"GET /api/v1/openapi.json", "GET /api/v1/overview", "GET /api/v1/peers", "GET /api/v1/services", "GET /api/v1/traffic", "GET /api/v1/traffic/members", "GET /api/v1/whoami", "GET /metrics", "GET /ping", "GET /ready", "GET /version"}
	if !slices.Equal(open, want) {
		t.Errorf("open to everybody: %s\nwant %s", open, want)
	}
	checkUnchanged(t, j)
}

func checkUnchanged(t *testing.T, j *harness.Jetway) {
	t.Helper()
	if _, text := j.Get("/api/v1/members/w1"); !strings.Contains(text, `"state": "up"`) || !strings.Contains(text, `"weight": 1,`) {
		t.Errorf("the member was changed: %s", text)
	}
	if _, text := j.Get("/api/v1/log-level"); !strings.Contains(text, `"info"`) {
		t.Errorf("the log level was changed: %s", text)
	}
	if strings.Contains(j.Log(), `"message":"change requested through the admin API"`) {
		t.Error("the audit log has a change")
	}
}

// TestLocalUserOnSocket: users who are not in admin.group cannot open the socket;
// a member can, and the audit log has the name.
func TestLocalUserOnSocket(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	j := victim(t, fmt.Sprintf(", group: %d", group))
	drain := func() error {
		c, err := net.Dial("unix", j.Socket()) // in this thread
		if err != nil {
			return err
		}
		defer c.Close()
		io.WriteString(c, "POST /api/v1/members/w1/drain HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
		answer, err := io.ReadAll(c)
		if !strings.HasPrefix(string(answer), "HTTP/1.1 200 ") {
			return fmt.Errorf("%s %w", answer, err)
		}
		return err
	}
	for uid, groups := range map[int][]uint32{stranger: nil, 1001: {1001, 4}} {
		asUser(t, uid, groups, func() {
			if err := drain(); !errors.Is(err, fs.ErrPermission) {
				t.Errorf("user %d without the group: %v", uid, err)
			}
			if err := os.Remove(j.Socket()); err == nil {
				t.Errorf("user %d removed the socket", uid)
			}
		})
	}
	checkUnchanged(t, j)
	asUser(t, 1002, []uint32{group}, func() {
		if err := drain(); err != nil {
			t.Errorf("a member of the group: %v", err)
		}
	})
	harness.Eventually(t, "the audit log says who", func() bool {
		audit, _ := os.ReadFile(filepath.Join(j.Dir, "audit.log"))
		return strings.Contains(string(audit), "uid 1002")
	})
}

// TestLocalUserLooksAround: other users learn nothing from the arguments, the
// environment and the files of Jetway.
func TestLocalUserLooksAround(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	j := victim(t, ", token_file: tokens")
	proc := fmt.Sprintf("/proc/%d/", j.PID())
	asUser(t, stranger, nil, func() {
		arguments, err := os.ReadFile(proc + "cmdline")
		if err != nil || len(secretsIn(string(arguments))) > 0 {
			t.Errorf("arguments: %q %v", arguments, err)
		}
		for _, name := range []string{"environ", "mem", "maps", "fd/0"} {
			if _, err := os.ReadFile(proc + name); !errors.Is(err, fs.ErrPermission) {
				t.Errorf("%s can be opened: %v", name, err)
			}
		}
	})
	// The folders above the files are private here, so look at their modes.
	files := 0
	for _, dir := range []string{"state", "audit.log", "access.log"} {
		err := filepath.WalkDir(filepath.Join(j.Dir, dir), func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := d.Info()
			if err == nil && info.Mode().Perm()&0o007 != 0 && path != filepath.Join(j.Dir, "state") {
				t.Errorf("all users can use %s: %v", path, info.Mode())
			}
			files++
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
	t.Logf("%d files and folders are closed to other users", files)
}

// TestLocalUserAwaitsCommands: another user occupies the admin address and
// creates sockets, to receive what operators send. Commands and keepalived must
// not use them.
func TestLocalUserAwaitsCommands(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("other users need root")
	}
	var trap net.Listener
	dir, err := os.MkdirTemp("", "mallory-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := os.Chown(dir, stranger, stranger); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "jetway-lb1.sock")
	asUser(t, stranger, nil, func() {
		if trap, err = net.Listen("unix", path); err == nil {
			err = os.Chmod(path, 0o777)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	defer trap.Close()
	caught := make(chan struct{}, 1)
	go http.Serve(trap, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { caught <- struct{}{} }))
	binary := harness.Binary(t) // can take minutes to build
	ctx, cancel := context.WithTimeout(t.Context(), harness.ClientTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, binary, "drain", "w1", "--admin", "unix:"+path).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "belongs to") {
		t.Errorf("a command uses the socket of another user: %v %s", err, out)
	}
	select {
	case <-caught:
		t.Error("the other user got the command")
	default:
	}
}
