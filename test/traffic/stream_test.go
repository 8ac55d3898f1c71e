package traffic

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

const (
	streamEvents = 100
	streamMax    = 50 * time.Millisecond // from the write of one side to the read of the other one, in the long form
)

// stream gets a value when the other side has read an event. Only then the next
// one is written, so a proxy that collects events would wait for ever.
type stream chan struct{}

// event returns one line. Its length depends on its number.
func event(i int) string {
	return fmt.Sprintf("data: %03d %s\n", i, strings.Repeat("e", i%10*300))
}

// send writes events, each with this framing, and returns the median of their
// times.
func (st stream) send(w io.Writer, frame func(string) string) (time.Duration, error) {
	var tooks []time.Duration
	for i := range streamEvents {
		written := time.Now()
		if _, err := io.WriteString(w, frame(event(i))); err != nil {
			return 0, err
		}
		select {
		case <-st:
			tooks = append(tooks, time.Since(written))
		case <-time.After(harness.ClientTimeout):
			return 0, fmt.Errorf("event %d does not arrive", i)
		}
	}
	slices.Sort(tooks)
	return tooks[len(tooks)/2], nil
}

// receive reads events from a body, with or without chunks. Jetway may divide a
// chunk (RFC 9112, 7.1), so only the bytes count.
func (st stream) receive(br *bufio.Reader, chunked bool) error {
	if chunked {
		br = bufio.NewReader(httputil.NewChunkedReader(br))
	}
	for i := range streamEvents {
		if line, err := br.ReadString('\n'); err != nil || line != event(i) {
			return fmt.Errorf("event %d is %.20q, %v", i, line, err)
		}
		st <- struct{}{}
	}
	return nil
}

func inChunk(s string) string { return fmt.Sprintf("%x\r\n%s\r\n", len(s), s) }
func asIs(s string) string    { return s }

// sized returns the length of all events.
func sized() int {
	n := 0
	for i := range streamEvents {
		n += len(event(i))
	}
	return n
}

// TestStreamEvents: each event reaches the client immediately, with every
// framing and HTTP version.
func TestStreamEvents(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	st, results := make(stream, streamEvents), make(chan error, 1)
	member := startRaw(t, func(conn net.Conn) {
		h, err := skipHead(conn)
		if err != nil {
			return
		}
		start := "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n"
		frame, end := asIs, ""
		switch {
		case strings.Contains(h, "/chunked"):
			start += "Transfer-Encoding: chunked\r\n"
			frame, end = inChunk, "0\r\n\r\n"
		case strings.Contains(h, "/length"):
			start += fmt.Sprintf("Content-Length: %d\r\n", sized())
		}
		io.WriteString(conn, start+"\r\n")
		median, err := st.send(conn, frame)
		io.WriteString(conn, end)
		results <- inTime(median, err)
	})
	b := startBench(t, options{}, member)
	f := func(path, version string, chunked bool) {
		t.Helper()
		c := b.dial(t)
		defer c.Close()
		c.SetDeadline(time.Now().Add(harness.ClientTimeout))
		c.Send(head("GET "+path+" "+version, "Host: lb.test"))
		if _, err := skipHead(c); err != nil {
			t.Fatalf("GET %s %s: %v", path, version, err)
		}
		if err := st.receive(bufio.NewReader(c.Conn), chunked); err != nil {
			t.Fatalf("GET %s %s: %v", path, version, err)
		}
		if err := <-results; err != nil {
			t.Errorf("GET %s %s: %v", path, version, err)
		}
	}
	f("/chunked", "HTTP/1.1", true)
	f("/chunked", "HTTP/1.0", false)
	f("/length", "HTTP/1.1", false)
	f("/end", "HTTP/1.1", true)
	f("/end", "HTTP/1.0", false)
	b.quiet(t)
}

// TestStreamUpload: each piece of a request body reaches the member
// immediately.
func TestStreamUpload(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	st, results := make(stream, streamEvents), make(chan error, 1)
	member := startRaw(t, func(conn net.Conn) {
		h, err := skipHead(conn)
		if err != nil {
			return
		}
		results <- st.receive(bufio.NewReader(conn), strings.Contains(h, "chunked"))
		io.WriteString(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
	})
	b := startBench(t, options{}, member)
	f := func(name, framing string, frame func(string) string) {
		t.Helper()
		c := b.dial(t)
		defer c.Close()
		c.SetDeadline(time.Now().Add(harness.ClientTimeout))
		c.Send(head("POST /up HTTP/1.1", "Host: lb.test", framing))
		if err := inTime(st.send(c, frame)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := <-results; err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	f("chunked upload", "Transfer-Encoding: chunked", inChunk)
	f("upload with a length", fmt.Sprintf("Content-Length: %d", sized()), asIs)
	b.quiet(t)
}

// inTime adds the time limit of the long form to the result of stream.send.
func inTime(median time.Duration, err error) error {
	if err == nil && harness.Long() && median > streamMax {
		return fmt.Errorf("half of the events took %v or more, at most %v", median, streamMax)
	}
	return err
}

// source returns n bytes in which every loss, repetition or wrong order is
// visible.
func source(n int64) io.Reader { return io.LimitReader(&counting{}, n) }

// counting is an endless stream of numbers.
type counting struct {
	at   uint64
	rest []byte
}

func (s *counting) Read(p []byte) (int, error) {
	if len(s.rest) == 0 {
		s.rest = pattern(s.at, s.at, 32<<10)
		s.at++
	}
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

// verify compares data with source(n) and returns how many bytes were right.
func verify(r io.Reader, n int64, seen *atomic.Int64) error {
	want := &counting{}
	got, buf := make([]byte, 64<<10), make([]byte, 64<<10)
	for left := n; left > 0; {
		k, err := r.Read(got[:min(left, int64(len(got)))])
		io.ReadFull(want, buf[:k])
		if !bytes.Equal(got[:k], buf[:k]) {
			return fmt.Errorf("wrong bytes at %d", n-left)
		}
		left -= int64(k)
		seen.Add(int64(k))
		if err != nil && left > 0 {
			return fmt.Errorf("ended at %d of %d: %w", n-left, n, err)
		}
	}
	return nil
}
