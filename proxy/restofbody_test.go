package proxy

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/proxy/accesslog"
	"jetway/test/harness"
)

// startConfirming starts a member that responds to the headers of a request with its path, and then calls next.
func startConfirming(t *testing.T, change func(*Config), next func(*http.Request)) (address string) {
	return startProxy(t, change, startMember(t, confirming(next))).address
}

func confirming(next func(*http.Request)) func(net.Conn) {
	return func(c net.Conn) {
		q, err := http.ReadRequest(bufio.NewReader(c))
		if err != nil {
			return
		}
		connection := "keep-alive"
		if q.Method == "GET" {
			connection = "close" // it serves no second request
		}
		fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nConnection: %s\r\nContent-Length: %d\r\n\r\n%s", connection, len(q.URL.Path), q.URL.Path)
		next(q)
		c.Close()
	}
}

// wantNextRequest sends a body after its response, and a request behind it. The body consists of requests, too.
func wantNextRequest(t *testing.T, address string, chunked bool) {
	t.Helper()
	body := strings.Repeat("GET /body HTTP/1.1\r\nHost: a.test\r\n\r\n", 400_000) // more than the buffers of two sockets
	framing := fmt.Sprintf("Content-Length: %d", len(body))
	if chunked {
		framing, body = "Transfer-Encoding: chunked", fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body)
	}
	c := dial(t, address)
	in := bufio.NewReader(c)
	exchange := func(text, want string) {
		t.Helper()
		io.WriteString(c, text)
		response, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatalf("%s, %s: %v", framing, want, err)
		}
		if got, _ := io.ReadAll(response.Body); string(got) != want {
			t.Fatalf("%s: got %q, want %q", framing, got, want)
		}
	}
	exchange("POST /first HTTP/1.1\r\nHost: a.test\r\n"+framing+"\r\n\r\n", "/first")
	exchange(body+"GET /next HTTP/1.1\r\nHost: a.test\r\n\r\n", "/next")
}

// TestMemberClosesAfterSuccess: the client keeps the connection that the response has promised.
func TestMemberClosesAfterSuccess(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	address := startConfirming(t, nil, func(q *http.Request) { io.CopyN(io.Discard, q.Body, 1<<20) })
	wantNextRequest(t, address, false)
	wantNextRequest(t, address, true)
}

func TestCutUploadIsLogged(t *testing.T) {
	t.Parallel()
	f := func(memberReads int64, want string) {
		t.Helper()
		path := filepath.Join(t.TempDir(), "access.log")
		address := startConfirming(t, func(c *Config) { c.AccessLog = accesslog.Config{Path: path, Format: accesslog.JSON} },
			func(q *http.Request) { io.CopyN(io.Discard, q.Body, memberReads) })
		wantNextRequest(t, address, false)
		var line struct {
			Status int
			Reason string
		}
		harness.Eventually(t, "the upload is logged", func() bool {
			text, _ := os.ReadFile(path)
			for one := range strings.Lines(string(text)) {
				if strings.Contains(one, "/first") {
					return json.Unmarshal([]byte(one), &line) == nil
				}
			}
			return false
		})
		if line.Status != 200 || line.Reason != want {
			t.Errorf("%+v, want the reason %q", line, want)
		}
	}
	f(1, "member_disconnected")
	f(1<<30, "")
}

// TestStandstillAfterSuccess: neither a member that does not read nor a client that waits holds up a complete response.
func TestStandstillAfterSuccess(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells when it has last sent data")
	}
	harness.Thorough(t)
	t.Parallel()
	change := func(c *Config) {
		c.Listeners[0].HTTP2, c.Timeouts.Header = HTTP2Always, time.Second
		c.Timeouts.Idle, c.Timeouts.ResponseIdle = time.Hour, time.Hour
	}
	stall := func(*http.Request) { <-t.Context().Done() }
	wantEndOfStandstill(t, startConfirming(t, change, stall))
	socket := balancer.Member{ID: "m", Domain: "d", Host: "unix:" + startMemberAt(t, "unix", harness.SocketPath(t), confirming(stall)), Weight: 1, Source: balancer.SourceStatic}
	wantEndOfStandstill(t, startCluster(t, change, balancer.ClusterConfig{}, []balancer.Member{socket}).address)
}

func wantEndOfStandstill(t *testing.T, address string) {
	wantNextRequest(t, address, false)

	const size = 16 << 20
	client := &http.Client{Transport: &http.Transport{Protocols: new(http.Protocols)}, Timeout: 20 * time.Second}
	client.Transport.(*http.Transport).Protocols.SetUnencryptedHTTP2(true)
	defer client.CloseIdleConnections()
	f := func(body io.Reader) {
		t.Helper()
		q, _ := http.NewRequest("POST", "http://"+address, body)
		q.Host, q.ContentLength = "a.test", size
		response, err := client.Do(q)
		if err != nil || response.StatusCode != 200 {
			t.Fatal(response, err)
		}
		response.Body.Close()
	}
	f(strings.NewReader(strings.Repeat("x", size)))
	silent, _ := io.Pipe()
	f(silent)
}

// TestTotalCutsConfirmedUpload: a client that still waits for the end of the response must not take its upload for complete.
func TestTotalCutsConfirmedUpload(t *testing.T) {
	t.Parallel()
	address := startConfirming(t, func(c *Config) { c.Listeners[0].HTTP2, c.Timeouts.Total = HTTP2Always, 300*time.Millisecond },
		func(q *http.Request) { io.Copy(io.Discard, q.Body) })
	client := &http.Client{Transport: &http.Transport{Protocols: new(http.Protocols)}, Timeout: 20 * time.Second}
	client.Transport.(*http.Transport).Protocols.SetUnencryptedHTTP2(true)
	defer client.CloseIdleConnections()
	slow, _ := io.Pipe()
	q, _ := http.NewRequest("POST", "http://"+address, slow)
	q.Host, q.ContentLength = "a.test", 16<<20
	response, err := client.Do(q)
	if err != nil {
		return
	}
	defer response.Body.Close()
	if _, err := io.ReadAll(response.Body); err == nil && response.StatusCode == 200 {
		t.Error("the response is complete")
	}
}

// TestLongResponseWaitsForUpload: a client with HTTP/2 may leave when it has the whole response, however long that is.
func TestLongResponseWaitsForUpload(t *testing.T) {
	t.Parallel()
	const size = 8 << 20
	const head = "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n"
	length := bufferSize - len(fmt.Sprintf(head, bufferSize)) // one read gets all, but it does not fit behind the headers with Via
	got := make(chan int64, 1)
	p := startProxy(t, func(c *Config) { c.Listeners[0].HTTP2, c.Via = HTTP2Always, true }, startMember(t, func(c net.Conn) {
		if q, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
			io.WriteString(c, fmt.Sprintf(head, length)+strings.Repeat("y", length))
			n, _ := io.Copy(io.Discard, q.Body)
			got <- n
		}
	}))
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	q, _ := http.NewRequest("POST", "http://"+p.address, strings.NewReader(strings.Repeat("x", size)))
	q.Host = "a.test"
	response, err := transport.RoundTrip(q)
	if err != nil {
		t.Fatal(err)
	}
	if body, err := io.ReadAll(response.Body); err != nil || len(body) != length {
		t.Fatalf("the client got %d of %d bytes: %v", len(body), length, err)
	}
	response.Body.Close()
	if n := <-got; n != size {
		t.Errorf("the member got %d of %d bytes", n, size)
	}
}

// TestBodyEndsJustAfterResponse: the sender has waited for the client when the response came, and has ended a moment later.
func TestBodyEndsJustAfterResponse(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells what it has not sent")
	}
	t.Parallel()
	c := dial(t, startMember(t, func(net.Conn) { <-t.Context().Done() }))
	a := new(attempt)
	a.request, a.mc, a.head.Status = new(request), new(memberConn), 200
	a.mc.Conn.Conn, a.upload.request, a.upload.early, a.upload.complete = c, a.request, true, true
	harness.Eventually(t, "the end that waits in the kernel counts", func() bool {
		c.SetWriteDeadline(time.Now().Add(10 * time.Millisecond))
		c.Write(make([]byte, 1<<20))
		return a.awaitsEndOfBody()
	})
}
