package health

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"jetway/test/harness"
)

// nginx is a member. Like many installations, it closes the connection without
// a response for scripts. One page has an invalid header. If the file "closed" or
// "invalid" exists in dir, this is so for all requests.
type nginx struct {
	*harness.Process
	port int
	dir  string
}

func startNginx(t *testing.T) *nginx {
	t.Helper()
	path := harness.RequireTool(t, "nginx")
	n := &nginx{port: harness.FreePort(t), dir: t.TempDir()}
	conf := filepath.Join(n.dir, "nginx.conf")
	if err := os.WriteFile(conf, fmt.Appendf(nil, `daemon off;
master_process off;
pid %[1]s/pid;
events {}
http {
	access_log off;
	client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy; fastcgi_temp_path %[1]s/fastcgi; uwsgi_temp_path %[1]s/uwsgi; scgi_temp_path %[1]s/scgi;
	server {
		listen 127.0.0.1:%[2]d;
		if (-f %[1]s/closed) { return 444; }
		location ~ \.php$ { return 444; }
		location = /broken { add_header "Not a name" x; return 200 x; }
		location / {
			if (-f %[1]s/invalid) { add_header "Not a name" x; return 200 x; }
			return 200 $server_port;
		}
	}
}
`, n.dir, n.port), 0o600); err != nil {
		t.Fatal(err)
	}
	n.Process = harness.StartTool(t, path, "-e", "stderr", "-c", conf)
	n.AwaitTCP(harness.Loopback(n.port))
	return n
}

// shop is a Jetway with two nginx members, and users with sessions. All clients
// have the same address.
type shop struct {
	*site
	members []*nginx
	users   []*http.Client
	homes   []string // the member of each user
}

func newShop(t *testing.T, health string) *shop {
	t.Helper()
	s := &shop{site: &site{http: harness.FreePort(t)}, members: []*nginx{startNginx(t), startNginx(t)}}
	s.Jetway = harness.Start(t, fmt.Sprintf(`loadbalancer:
  listeners: [{address: "127.0.0.1:%d"}]
  admin: {address: "127.0.0.1:%d"}
membership:
  static:
    - {id: m0, domain: d, host: 127.0.0.1, http: %d}
    - {id: m1, domain: d, host: 127.0.0.1, http: %d}
services:
  s:
    hosts: [shop.test]
    health: %s
    domains: {d: {}}
`, s.http, harness.FreePort(t), s.members[0].port, s.members[1].port, health))
	for _, id := range []string{"m0", "m1"} {
		s.awaitState(t, id, "up")
	}
	for range 12 {
		jar, err := cookiejar.New(nil)
		if err != nil {
			t.Fatal(err)
		}
		user := &http.Client{Jar: jar, Timeout: harness.ClientTimeout}
		status, home := s.get(user, "/login")
		if status != http.StatusOK {
			t.Fatalf("login: status %d", status)
		}
		s.users, s.homes = append(s.users, user), append(s.homes, home)
	}
	return s
}

func (s *shop) get(c *http.Client, path string) (status int, body string) {
	req, err := http.NewRequest(http.MethodGet, "http://"+harness.Loopback(s.http)+path, nil)
	if err != nil {
		return 0, err.Error()
	}
	req.Host = "shop.test"
	res, err := c.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err.Error()
	}
	return res.StatusCode, string(b)
}

// lost returns how many users are no longer on their member.
func (s *shop) lost() (n int) {
	for i, user := range s.users {
		if status, home := s.get(user, "/cart"); status != http.StatusOK || home != s.homes[i] {
			n++
		}
	}
	return n
}

// TestScanner: members close the connection for pages that they hide, and one
// page has an invalid header. Requests for these pages take no member out of
// service, and no user loses the session.
func TestScanner(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(name, health string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, health)
			scan := func(c *http.Client, path string) {
				t.Helper()
				var all sync.WaitGroup // together, because 10 s without a success would eject a member without checks
				for i := range 12 {
					all.Go(func() {
						if status, _ := s.get(c, fmt.Sprintf(path, i)); status != http.StatusBadGateway {
							t.Errorf("%s: status %d", path, status)
						}
					})
				}
				all.Wait()
				if n := s.lost(); n > 0 {
					t.Errorf("%s: %d of %d users lost their session", path, n, len(s.users))
				}
			}
			scanner := &http.Client{Timeout: harness.ClientTimeout}
			scan(scanner, "/wp-%d.php")
			scan(scanner, "/broken?%d")
			time.Sleep(1200 * time.Millisecond) // until the checks because of these failures are done
			scan(scanner, "/wp-%d.php")
			scan(s.users[0], "/wp-%d.php") // a user can do it, too
			for _, id := range []string{"m0", "m1"} {
				if v := s.views(t)[id]; v.State != "up" {
					t.Errorf("%s is %s", id, v.State)
				}
			}
			harness.Eventually(t, "the log says that the members stay in service", func() bool {
				return strings.Contains(s.Log(), "member stays in service although requests failed")
			})
			if strings.Contains(s.Log(), "member ejected") {
				t.Error("a member was ejected")
			}
		})
	}
	f("tcp", "{}")
	f("none", "{type: none}")
	if harness.Full() {
		f("http", "{type: http, path: /health}")
	}
}

// TestNobodyGetsAResponse: a member that no longer responds to any request is
// ejected at once, although it accepts connections and responds to "OPTIONS *",
// and all requests come from the same address.
func TestNobodyGetsAResponse(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := func(file, health string) {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, health)
			file := filepath.Join(s.members[0].dir, file)
			if err := os.WriteFile(file, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			began, failed, moved := time.Now(), 0, 0
			harness.Eventually(t, "the member is ejected", func() bool {
				for i, user := range s.users {
					switch status, home := s.get(user, "/cart"); {
					case status != http.StatusOK:
						failed++
					case home != s.homes[i]:
						moved++
						s.homes[i] = home
					}
				}
				return s.views(t)["m0"].State == "ejected"
			})
			t.Logf("ejected after %v; %d requests failed, %d users moved", time.Since(began).Round(time.Millisecond), failed, moved)
			time.Sleep(3 * time.Second) // several checks
			if state := s.views(t)["m0"].State; state != "ejected" {
				t.Errorf("the member is %s again, and still responds to nobody", state)
			}
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
			s.awaitState(t, "m0", "up")
		})
	}
	f("closed", "{type: http}") // for the default check, it is like an nginx that hangs up on other hosts than its own
	f("invalid", "{}")
}
