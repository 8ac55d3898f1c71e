package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"jetway/proxy/tcp"
	"jetway/test/harness"
)

// TestBodyPause: a client that was much faster than the minimum rate can pause,
// also if an older deadline is still set.
func TestBodyPause(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	p := startProxy(t, func(cfg *Config) {
		cfg.Timeouts.Header, cfg.Timeouts.BodyMinRate = time.Second, 1000
		cfg.Limits.Connections = 1 // the rate counts if connections are short
	}, startMember(t, func(c net.Conn) {
		if _, err := readRequest(c); err == nil {
			io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		}
	}))
	harness.EventuallyNil(t, "200", func() error { // if the machine is paused, the first bytes can be too late
		c := dial(t, p.address)
		defer c.Close()
		fmt.Fprintf(c, "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 10020\r\n\r\n0123456789")
		time.Sleep(100 * time.Millisecond) // the pauses are the case
		c.Write(pattern(10000))
		time.Sleep(1200 * time.Millisecond) // longer than the first deadline, but 10,000 bytes allow it
		io.WriteString(c, "0123456789")
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil || resp.StatusCode != 200 {
			return fmt.Errorf("%v, %v", resp, err)
		}
		return nil
	})
}

// TestEarlyResponseSurvivesUpload: many clients send the whole body before they
// read the response. They still get a response that came much earlier.
func TestEarlyResponseSurvivesUpload(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	p := startProxy(t, nil, startMember(t, func(c net.Conn) {
		c.Read(make([]byte, 4096))
		io.WriteString(c, "HTTP/1.1 413 Content Too Large\r\nContent-Length: 3\r\n\r\nbig")
		io.Copy(io.Discard, c)
	}))
	const size = 32 << 20 // much more than the buffers of two sockets
	body := strings.Repeat("x", size)
	for host, want := range map[string]string{"a.test": "HTTP/1.1 413 ", "unknown.test": "HTTP/1.1 404 "} {
		got := say(t, p.address, fmt.Sprintf("POST / HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", host, size, body))
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q, want %s", host, got, want)
		}
	}
}

// TestUploadGoesOnAfterSuccess: a member that confirms an upload before its end gets all of it, and the client keeps its
// connection unless the member closes its own. Other early responses end the upload.
func TestUploadGoesOnAfterSuccess(t *testing.T) {
	t.Parallel()
	const size = 2 * resendBytesMax
	f := func(status, framing, rest string, want int64) {
		t.Helper()
		got := make(chan int64, 2)
		p := startProxy(t, nil, startMember(t, func(c net.Conn) {
			if q, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
				io.WriteString(c, "HTTP/1.1 "+status+"\r\nContent-Length: 0\r\n\r\n")
				n, _ := io.Copy(io.Discard, q.Body)
				got <- n
			}
		}))
		c := dial(t, p.address)
		in := bufio.NewReader(c)
		io.WriteString(c, "POST / HTTP/1.1\r\nHost: a.test\r\n"+framing)
		response, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatal(err)
		}
		closes := response.Close
		io.WriteString(c, strings.Repeat("x", size)+rest)
		if n := <-got; n != want || closes != (want == 0 || strings.HasSuffix(status, "close")) {
			t.Fatalf("%s, %q: the member got %d bytes, want %d; Connection: close is %v", status, framing, n, want, closes)
		}
		if !closes {
			io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
			if _, err := http.ReadResponse(in, nil); err != nil {
				t.Errorf("%s, %q: the next request: %v", status, framing, err)
			}
		}
	}
	length := fmt.Sprintf("Content-Length: %d\r\n\r\n", size)
	f("202 Accepted", length, "", size)
	f("202 Accepted", fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n", size), "\r\n0\r\n\r\n", size)
	f("202 Accepted\r\nConnection: close", length, "", size)
	f("202 Accepted", "Expect: 100-continue\r\n"+length, "", 0)
	f("413 Too Large", length, "", 0)
}

// TestStreamGoesOnAfterSuccess: a client with HTTP/2 can leave as soon as it has the confirmation.
func TestStreamGoesOnAfterSuccess(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const size = 8 << 20
	got := make(chan int64, 1)
	p := startProxy(t, func(c *Config) { c.Listeners[0].HTTP2 = HTTP2Always }, startMember(t, func(c net.Conn) {
		if q, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
			io.WriteString(c, "HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n")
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
	if err != nil || response.StatusCode != 202 {
		t.Fatal(response, err)
	}
	response.Body.Close()
	if n := <-got; n != size {
		t.Errorf("the member got %d of %d bytes", n, size)
	}
}

// endlessConn is a client that never stops sending.
type endlessConn struct{ net.Conn }

func (endlessConn) CloseWrite() error               { return nil }
func (endlessConn) SetReadDeadline(time.Time) error { return nil }
func (endlessConn) Read(p []byte) (int, error) {
	time.Sleep(lingerIdle / 2)
	return 1, nil
}

func TestLingerEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{}
		s.buffers.New = func() any { b := make([]byte, bufferSize); return &b }
		start := time.Now()
		(&clientConn{stream: tcp.Conn{Conn: endlessConn{}}, server: s}).readBeforeClose()
		if took := time.Since(start); took != lingerMax {
			t.Fatalf("it read for %v, want %v", took, lingerMax)
		}
	})
}

// TestSmallChunks: small chunks that have arrived go to the member in one write.
func TestSmallChunks(t *testing.T) {
	r := request{requestFacts: requestFacts{conn: &clientConn{}}}
	r.conn.in.Pool = &sync.Pool{New: func() any { b := make([]byte, 1<<10); return &b }}
	r.head.Chunked = true
	r.head.StartBody(&r.body)
	r.conn.in.Replace([]byte("1\r\na\r\n2\r\nbc\r\n3\r\nd"))
	if got := r.appendChunks(make([]byte, 0, 1<<10), r.nextPiece(100)); string(got) != "1\r\na\r\n2\r\nbc\r\n1\r\nd\r\n" {
		t.Errorf("%q", got)
	}
}
