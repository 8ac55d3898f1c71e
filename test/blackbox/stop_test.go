package blackbox

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestDrainOnStop: after SIGTERM, Jetway refuses new connections, and finishes
// a request in flight with Connection: close. Then it exits with 0.
func TestDrainOnStop(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	slow, release := slowMember(t)
	j := harness.Start(t, withSlow(oneMember(s, slow, "a.example.com"), slow.Port))
	c := harness.Dial(t, harness.Loopback(s.http))
	if err := c.Send("GET / HTTP/1.1\r\nHost: slow.example.com\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the request is in flight", func() bool { return len(slow.Requests()) == 1 })

	j.Signal(syscall.SIGTERM)
	awaitRefused(t, s)
	select {
	case <-j.Gone():
		t.Fatal("it ended with a request in flight")
	default:
	}
	close(release)
	a, err := c.Await("GET", harness.ClientTimeout)
	if err != nil || a.Status != 200 {
		t.Fatalf("the request in flight: %v, %+v", err, a)
	}
	if v := harness.Values(a.Fields, "Connection"); len(v) != 1 || v[0] != "close" {
		t.Errorf("Connection is %q, want close", v)
	}
	awaitExit(t, j.Process, 0)
}

// TestStopDuringChange: a stop waits for a request that changes something. Its order had not begun, so it is refused.
func TestStopDuringChange(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	m, _ := slowMember(t)
	j := harness.Start(t, withSlow(oneMember(s, m, "a.example.com"), m.Port))
	c, err := net.Dial("unix", j.Socket())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	responses := bufio.NewReader(c)
	expect := func(status int) {
		t.Helper()
		if res, err := http.ReadResponse(responses, nil); err != nil || res.StatusCode != status {
			t.Fatalf("want %d: %v, %+v", status, err, res)
		}
	}
	const body = `{"message": "Back at noon."}`
	fmt.Fprintf(c, "POST /api/v1/services/slow/maintenance/on HTTP/1.1\r\nHost: jetway\r\nContent-Type: application/json\r\n"+
		"Content-Length: %d\r\nExpect: 100-continue\r\n\r\n", len(body))
	expect(http.StatusContinue) // the handler reads

	j.Signal(syscall.SIGTERM)
	awaitRefused(t, s)
	for range 20 { // without the change, the admin API would end right after the listeners
		if status, _ := j.Get("/ready"); status != http.StatusServiceUnavailable {
			t.Fatalf("/ready: %d", status)
		}
	}
	io.WriteString(c, body)
	expect(http.StatusServiceUnavailable)
	awaitExit(t, j.Process, 0)

	j.StartAgain(t)
	if status, orders := j.Get("/api/v1/orders"); status != http.StatusOK || strings.Contains(orders, "maintenance") {
		t.Errorf("orders after a refusal: %d %s", status, orders)
	}
}

// TestStopDuringResponse: the headers of a response have left before SIGTERM, so
// they do not tell the client to close. The client sends its next request on the
// same connection, and gets a response.
func TestStopDuringResponse(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	release := make(chan struct{})
	member := harness.StartMember(t, "m", func(c *harness.MemberConn, r *harness.Request) {
		c.Send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na")
		<-release
		c.Send("b")
	})
	j := harness.Start(t, oneMember(s, member, "a.example.com"))
	conn, err := net.Dial("tcp", harness.Loopback(s.http))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(harness.ClientTimeout))
	in := bufio.NewReader(conn)
	send := func() { fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: a.example.com\r\n\r\n") }
	send()
	for _, last := range []bool{false, true} {
		res, err := http.ReadResponse(in, nil)
		if err != nil || res.Close != last {
			t.Fatalf("last request: %v; %v, %+v", last, err, res)
		}
		if !last {
			j.Signal(syscall.SIGTERM)
			awaitRefused(t, s)
			send()
			close(release)
		}
		if b, err := io.ReadAll(res.Body); err != nil || string(b) != "ab" {
			t.Fatalf("last request: %v; %v, %q", last, err, b)
		}
	}
	awaitExit(t, j.Process, 0)
}

// awaitRefused waits until new connections are refused.
func awaitRefused(t *testing.T, s site) {
	t.Helper()
	harness.Eventually(t, "new connections are refused", func() bool {
		conn, err := net.Dial("tcp", harness.Loopback(s.http))
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
}

// TestSecondSignal: a second SIGTERM ends the process immediately with 2, also
// with requests in flight. "timeout" sends two at the same time, which count as one.
func TestSecondSignal(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	slow, release := slowMember(t)
	defer close(release)
	conf := replace(t, withSlow(oneMember(s, slow, "a.example.com"), slow.Port), "drain: 1m", "drain: 10m")
	j := harness.Start(t, conf, harness.ExitCode(2))
	c := harness.Dial(t, harness.Loopback(s.http))
	if err := c.Send("GET / HTTP/1.1\r\nHost: slow.example.com\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the request is in flight", func() bool { return len(slow.Requests()) == 1 })
	j.Signal(syscall.SIGTERM)
	j.Signal(syscall.SIGTERM)
	harness.Eventually(t, "it drains", func() bool {
		conn, err := net.Dial("tcp", harness.Loopback(s.http))
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
	select {
	case <-j.Gone():
		t.Fatal("two signals at the same time end it")
	default:
	}
	harness.Eventually(t, "a later signal ends it", func() bool {
		j.Signal(syscall.SIGTERM)
		select {
		case <-j.Gone():
			return true
		default:
			return false
		}
	})
	awaitExit(t, j.Process, 2)
}

// TestDrainDeadline: a request that never ends is cut off after timeouts.drain.
func TestDrainDeadline(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	slow, release := slowMember(t)
	defer close(release)
	conf := replace(t, withSlow(oneMember(s, slow, "a.example.com"), slow.Port), "drain: 1m", "drain: 1s")
	j := harness.Start(t, conf, harness.ExitCode(1))
	c := harness.Dial(t, harness.Loopback(s.http))
	if err := c.Send("GET / HTTP/1.1\r\nHost: slow.example.com\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the request is in flight", func() bool { return len(slow.Requests()) == 1 })
	j.Signal(syscall.SIGTERM)
	awaitExit(t, j.Process, 1)
}

// awaitExit waits for the end of the process and checks its exit code.
func awaitExit(t *testing.T, p *harness.Process, code int) {
	t.Helper()
	select {
	case <-p.Gone():
	case <-time.After(harness.ClientTimeout):
		t.Fatal("it does not end")
	}
	if got := p.Stop(); got != code {
		t.Errorf("it exited with %d, want %d", got, code)
	}
}

// rename replaces a file of j at once.
func rename(t testing.TB, j *harness.Jetway, name, content string) {
	t.Helper()
	j.WriteFile(t, name+".new", content)
	if err := os.Rename(filepath.Join(j.Dir, name+".new"), filepath.Join(j.Dir, name)); err != nil {
		t.Fatal(err)
	}
}
