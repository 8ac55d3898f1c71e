package proxy

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"jetway/proxy/http1"
	"jetway/proxy/tcp"
	"jetway/test/harness"
)

// TestHasten: long and fast responses get large buffers until they end. The
// number of these buffers is limited.
func TestHasten(t *testing.T) {
	pools := NewPools(testLog())
	s := &Server{}
	start := time.Now()
	answer := func(payload, left int64, took time.Duration) *attempt {
		near, far := net.Pipe()
		t.Cleanup(func() { near.Close(); far.Close() })
		x := &attempt{attemptFacts: attemptFacts{request: &request{requestFacts: requestFacts{server: s, conn: &clientConn{recentTime: start.Add(took)}}}, response: &response{}, bodySince: start,
			mc: &memberConn{Conn: tcp.Conn{Conn: near}, pool: &endpointPool{pools: pools}}}}
		x.body.Framing = http1.Length
		x.useLargeBuffersIfFast(payload, left)
		return x
	}
	for name, x := range map[string]*attempt{
		"it began":          answer(largeReceiveBufferAfter-1, 8<<20, time.Millisecond),
		"it is nearly over": answer(largeReceiveBufferAfter, largeReceiveBufferRestMin-1, time.Millisecond),
		"it goes slowly":    answer(fastResponseRate, 8<<20, time.Second+time.Millisecond),
	} {
		if x.mc.hasLargeReceiveBuffer || x.pieceMax() != bufferSize {
			t.Errorf("although %s", name)
		}
	}
	var wide []*attempt
	for range largeReceiveBuffersMax {
		x := answer(fastResponseRate, 8<<20, time.Second)
		if !x.mc.hasLargeReceiveBuffer || x.pieceMax() != largeBufferSize {
			t.Fatalf("only %d", len(wide))
		}
		wide = append(wide, x)
	}
	if answer(fastResponseRate, 8<<20, time.Second).mc.hasLargeReceiveBuffer {
		t.Error("one too many")
	}
	wide[0].mc.resetReceiveBuffer()
	wide[0].mc.resetReceiveBuffer() // a second call changes nothing
	if n := pools.largeReceiveBuffers.Load(); n != largeReceiveBuffersMax-1 || !answer(fastResponseRate, 8<<20, time.Second).mc.hasLargeReceiveBuffer {
		t.Errorf("%d after one ended", n)
	}
}

// TestLongAnswers: clients get every byte of long responses, moved by the
// kernel or through buffers, with every kind of end. Afterwards, no large
// buffer is left.
func TestLongAnswers(t *testing.T) {
	harness.Thorough(t)
	want := pattern(6 * mebibyte)
	p := startProxy(t, nil, startMember(t, func(c net.Conn) {
		for {
			r, err := http.ReadRequest(bufio.NewReader(c))
			if err != nil {
				return
			}
			switch r.URL.Path {
			case "/length":
				fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", len(want))
				c.Write(want)
			case "/chunks":
				io.WriteString(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
				for rest := want; len(rest) > 0; rest = rest[min(100_000, len(rest)):] {
					n := min(100_000, len(rest))
					fmt.Fprintf(c, "%x\r\n%s\r\n", n, rest[:n])
				}
				io.WriteString(c, "0\r\n\r\n")
			default:
				io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\n")
				c.Write(want)
				return
			}
		}
	}))
	for _, proto := range []string{"HTTP/1.0", "HTTP/1.1"} {
		for _, path := range []string{"/length", "/chunks", "/end", "/length"} {
			c := dial(t, p.address)
			fmt.Fprintf(c, "GET %s %s\r\nHost: a.test\r\n\r\n", path, proto)
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s %s: %d of %d bytes, %v", proto, path, len(got), len(want), err)
			}
			c.Close()
		}
	}
	harness.Eventually(t, "no connection stays wide", func() bool {
		wide := int32(0)
		for _, u := range p.router.Table().Upstreams() {
			for _, e := range u.Endpoints() {
				wide += e.ConnPool.(*endpointPool).pools.largeReceiveBuffers.Load()
			}
		}
		return wide == 0
	})
}
