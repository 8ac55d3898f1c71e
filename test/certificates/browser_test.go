package certificates

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"jetway/test/harness"
)

// pingPage sends requests until the browser ends.
const pingPage = `<!doctype html><title>x</title><script>setInterval(() => fetch("/ping").catch(() => 0), 200)</script>`

// chromium returns the command for a browser that trusts an authority.
func chromium(t *testing.T, p *harness.Pebble) *exec.Cmd {
	path, certutil := harness.RequireTool(t, "chromium"), harness.RequireTool(t, "certutil")
	dir, err := os.MkdirTemp("", "jetway-browser-") // not t.TempDir: its helpers may still write a moment after it ended
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	database, root := filepath.Join(dir, ".pki", "nssdb"), filepath.Join(dir, "root.pem")
	if err := os.MkdirAll(database, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(root, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Root().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"-N", "--empty-password"}, {"-A", "-n", "pebble", "-t", "C,,", "-i", root}} {
		if out, err := exec.Command(certutil, append([]string{"-d", "sql:" + database}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("certutil: %v: %s", err, out)
		}
	}
	cmd := exec.Command(path, "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--disable-background-networking", "--no-proxy-server", "--user-data-dir="+dir)
	cmd.Env = append(os.Environ(), "HOME="+dir)
	return cmd
}

// browse returns the page that Chromium shows for a URL.
func browse(t *testing.T, p *harness.Pebble, resolverRules, url string) string {
	cmd := chromium(t, p)
	cmd.Args = append(cmd.Args, "--host-resolver-rules="+resolverRules, "--timeout=30000", "--dump-dom", url)
	page, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// testBrowser: Chromium accepts the certificate, and continues its TLS session at the other
// load balancer. Both must have the same ticket keys already.
func testBrowser(t *testing.T, a, b *site, p *harness.Pebble) {
	cmd := chromium(t, p)
	for _, s := range []*site{a, b} {
		s.member.SetScript(func(c *harness.MemberConn, r *harness.Request) {
			c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: %d\r\n\r\n%s", len(pingPage), pingPage))
		})
	}
	r := startRelay(t, a.tls)
	cmd.Args = append(cmd.Args, "--host-resolver-rules=MAP shop.test 127.0.0.1", "--remote-debugging-port=0", fmt.Sprintf("https://shop.test:%d/", r.port))
	if err := harness.StartCommand(cmd); err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait()
	defer cmd.Process.Kill()
	await := func(s *site) {
		t.Helper()
		harness.Eventually(t, "the page sends requests to "+s.name, func() bool {
			for _, q := range s.member.Requests() {
				if strings.HasPrefix(q.Line, "GET /ping ") {
					return true
				}
			}
			return false
		})
	}
	await(a)
	r.lead(b.tls)
	await(b)
	if !r.resumed() {
		t.Error("the browser does not continue its session at the other load balancer")
	}
}

// relay leads connections to a port, which can change.
type relay struct {
	port int

	mu    sync.Mutex // guards all below
	to    int
	conns []net.Conn
	first bytes.Buffer // what the server sends at the start of the first connection
}

func startRelay(t testing.TB, to int) *relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	r := &relay{port: l.Addr().(*net.TCPAddr).Port, to: to}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			r.mu.Lock()
			target, err := net.Dial("tcp", harness.Loopback(r.to))
			if err != nil {
				r.mu.Unlock()
				c.Close()
				continue
			}
			isFirst := len(r.conns) == 0
			r.conns = append(r.conns, c, target)
			r.mu.Unlock()
			go func() {
				defer target.Close()
				io.Copy(target, c)
			}()
			go func() {
				defer c.Close()
				if isFirst {
					io.CopyN(c, io.TeeReader(target, r), serverHelloMax)
				}
				io.Copy(c, target)
			}()
		}
	}()
	return r
}

// serverHelloMax is the largest size of a ServerHello.
const serverHelloMax = 2000

// Write implements io.Writer for the start of the first connection.
func (r *relay) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.first.Write(b)
}

// lead closes all connections, and leads new ones to another port.
func (r *relay) lead(to int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		c.Close()
	}
	r.to, r.conns = to, nil
	r.first.Reset()
}

// resumed reports whether the first connection has continued an earlier TLS session. The
// ServerHello then has the extension pre_shared_key (RFC 8446, 4.2.11) with the first key.
func (r *relay) resumed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.Contains(r.first.Bytes(), []byte{0, 41, 0, 2, 0, 0})
}
