package httpcases

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"jetway/test/harness"
)

// page loads 200 files, opens a WebSocket, and reports the result to the member.
const page = `<!doctype html><title>x</title><script>
onload = async () => {
  const files = await Promise.all([...Array(200).keys()].map(i => fetch("/file/" + i).then(r => r.text())))
  const good = files.filter((text, i) => text == "m GET /file/" + i).length
  const socket = new WebSocket("wss://" + location.host + "/socket")
  socket.onerror = () => fetch("/result/no-socket")
  socket.onmessage = m => fetch("/result/" + good + "/" + m.data)
}
</script>`

// TestHTTP2Chromium: a browser loads a page of 200 files and has a WebSocket, all on one
// connection. If the first handshake takes long, Chromium opens a second connection in advance.
func TestHTTP2Chromium(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	s := startSite(t, func(c *harness.MemberConn, r *harness.Request) {
		switch {
		case strings.HasPrefix(r.Line, "GET / "):
			c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: %d\r\n\r\n%s", len(page), page))
		case strings.HasPrefix(r.Line, "GET /socket "):
			c.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n\x81\x05hello") // a text frame
			c.EchoTunnel("")
		default:
			harness.Echo(c, r)
		}
	}, "")
	openInChromium(t, s, "--ignore-certificate-errors")
	result := ""
	harness.Eventually(t, "the page reports its result", func() bool {
		for _, r := range s.member.Requests() {
			if strings.HasPrefix(r.Line, "GET /result/") {
				result = r.Line
			}
		}
		return result != ""
	})
	if !strings.HasPrefix(result, "GET /result/200/hello ") {
		t.Errorf("the page reports %q", result)
	}
	if n := s.Metric("jetway_http2_connections"); n != "1" && n != "2" {
		t.Errorf("the browser has %s connections", n)
	}
}

// openInChromium opens the first page of a site. The browser ends with the test.
func openInChromium(t *testing.T, s *site, flags ...string) {
	t.Helper()
	chromium := harness.RequireTool(t, "chromium")
	dir, err := os.MkdirTemp("", "jetway-browser-") // not t.TempDir: its helpers may still write a moment after it ended
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	_, port, _ := strings.Cut(s.secure, ":")
	cmd := exec.Command(chromium, append(flags, "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--disable-background-networking", "--no-proxy-server",
		"--host-resolver-rules=MAP a.test 127.0.0.1", "--user-data-dir="+dir, "--remote-debugging-port=0", "https://a.test:"+port+"/")...)
	if err := harness.StartCommand(cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
}
