package http2

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	h2 "golang.org/x/net/http2"
)

// testTransport carries frames over a connection that blocks.
type testTransport struct{ net.Conn }

func (t testTransport) Receive() ([]byte, error) {
	b := make([]byte, 32<<10)
	n, err := t.Read(b)
	return b[:n], err
}
func (t testTransport) Wake() {}
func (t testTransport) Send(b []byte) error {
	_, err := t.Write(b)
	return err
}

// connect returns Jetway's side of a connection to a member. The member serves requests
// with serve, and uses this package as well.
func connect(t *testing.T, serve func(*Stream)) *Conn {
	return connectBy(t, serve, func(t testTransport) Transport { return t })
}

func connectBy(t *testing.T, serve func(*Stream), transport func(testTransport) Transport) *Conn {
	t.Helper()
	cfg := Config{HeaderBytes: 32 << 10, HeaderFields: 100, Scheme: "http", Buffers: &sync.Pool{New: func() any { b := make([]byte, 16<<10); return &b }}}
	ours, theirs := net.Pipe()
	client := NewClient(transport(testTransport{ours}), ours, cfg)
	cfg.Serve = serve
	server := NewServer(transport(testTransport{theirs}), theirs, cfg)
	var all sync.WaitGroup
	all.Go(func() { client.Serve() })
	all.Go(func() { server.Serve() })
	t.Cleanup(func() {
		ours.Close()
		theirs.Close()
		all.Wait()
		client.Close()
		server.Close()
	})
	return client
}

// ask sends a request and returns the headers of its response.
func ask(t *testing.T, c *Conn, text string) (*Stream, *http.Response) {
	t.Helper()
	s := c.Open(0)
	if _, err := io.WriteString(s, text); err != nil {
		t.Fatal(err)
	}
	r, err := http.ReadResponse(bufio.NewReader(s), nil)
	if err != nil {
		t.Fatal(err)
	}
	return s, r
}

// TestMessages: a message that passes through both sides stays the same.
func TestMessages(t *testing.T) {
	c := connect(t, func(s *Stream) {
		r, err := http.ReadRequest(bufio.NewReader(s))
		if err != nil {
			t.Error(err)
			return
		}
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(s, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nX-Request: %s %s %s\r\n\r\n", r.Method, r.URL, r.Host)
		fmt.Fprintf(s, "%x\r\n%s\r\n0\r\nX-Length: %d\r\n\r\n", len(body), body, len(body))
	})
	for _, body := range []string{"x", strings.Repeat("y", 100_000)} {
		_, r := ask(t, c, fmt.Sprintf("POST /a?b HTTP/1.1\r\nAccept: */*\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n%s", len(body), body))
		got, err := io.ReadAll(r.Body)
		if err != nil || string(got) != body || r.Header.Get("X-Request") != "POST /a?b a.test" || r.Trailer.Get("X-Length") != fmt.Sprint(len(body)) {
			t.Errorf("%v, %d bytes, %v, %v", err, len(got), r.Header, r.Trailer)
		}
	}
}

// TestSlowClients: responses that nobody reads do not hold up others on the same
// connection to a member.
func TestSlowClients(t *testing.T) {
	const size = 1 << 20
	c := connect(t, func(s *Stream) {
		if _, err := http.ReadRequest(bufio.NewReader(s)); err != nil {
			return
		}
		fmt.Fprintf(s, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", size)
		io.WriteString(s, strings.Repeat("x", size)) // ends with an error if the client leaves
	})
	for range 20 {
		ask(t, c, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
	}
	_, r := ask(t, c, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
	if n, err := io.Copy(io.Discard, r.Body); n != size || err != nil {
		t.Errorf("%d of %d bytes: %v", n, size, err)
	}
}

// farTransport is a long TCP connection. Like TCP, it begins slowly and doubles its rate
// with each round trip.
type farTransport struct {
	testTransport
	start time.Time
}

const roundTrip, farRate = 100 * time.Millisecond, 100 << 20 // in bytes a second

func (t farTransport) Send(b []byte) error {
	rate := min(farRate, 100<<10<<min(time.Since(t.start)/roundTrip, 16))
	time.Sleep(time.Second * time.Duration(len(b)) / time.Duration(rate))
	b = bytes.Clone(b)
	time.AfterFunc(roundTrip/2, func() { t.testTransport.Send(b) })
	return nil
}

// TestDistance: over a long distance, an upload is as fast as without HTTP/2, because the
// windows grow.
func TestDistance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		body := make([]byte, 32<<20)
		ours, theirs := net.Pipe()
		defer ours.Close()
		go io.Copy(io.Discard, theirs)
		start := time.Now()
		far := farTransport{testTransport{ours}, start}
		for piece := range slices.Chunk(body, outputMax) {
			far.Send(piece)
		}
		time.Sleep(roundTrip)
		plain := time.Since(start)

		start = time.Now()
		c := connectBy(t, func(s *Stream) {
			if r, err := http.ReadRequest(bufio.NewReaderSize(s, 64<<10)); err == nil {
				io.Copy(io.Discard, r.Body)
				io.WriteString(s, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
			}
		}, func(t testTransport) Transport { return farTransport{t, start} })
		ask(t, c, fmt.Sprintf("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n%s", len(body), body))
		if took := time.Since(start); took > plain*21/20 {
			t.Errorf("%v, without HTTP/2 %v", took, plain)
		}
	})
}

// TestSlowMember: the window becomes small again if a member reads slower than its client
// sends.
func TestSlowMember(t *testing.T) {
	w := receiveWindow{size: windowMax, sizeMin: streamWindow, sizeMax: windowMax}
	unread := windowMax
	for range 4 * windowMax / frameMax {
		unread -= frameMax
		unread += w.grant(unread)
		w.left = 0 // the client has used it
	}
	if w.size != streamWindow || unread > streamWindow {
		t.Errorf("size %d, %d bytes are not read", w.size, unread)
	}
}

// TestWaitingRequests: requests whose member takes its time do not hold up the bodies of
// others, and those that have their response do not count any more.
func TestWaitingRequests(t *testing.T) {
	const size = 200 << 10
	release := make(chan struct{})
	c := connect(t, func(s *Stream) {
		for complete := false; !complete; time.Sleep(time.Millisecond) { // read nothing before
			s.conn.mu.Lock()
			complete = s.received || s.err != nil
			s.conn.mu.Unlock()
		}
		r, err := http.ReadRequest(bufio.NewReader(s))
		if err != nil {
			return
		}
		io.Copy(io.Discard, r.Body)
		if r.URL.Path == "/" {
			io.WriteString(s, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		}
		<-release
	})
	t.Cleanup(func() { close(release) })
	upload := func(path string) string {
		return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n%s", path, size, strings.Repeat("x", size))
	}
	for range 2 * connWindow / size {
		s := c.Open(0)
		s.SetWriteDeadline(time.Now().Add(time.Minute))
		if _, err := io.WriteString(s, upload("/slow")); err != nil {
			t.Fatal(err)
		}
	}
	for range streamsMax + 1 {
		s, _ := ask(t, c, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
		s.Close()
	}
}

// TestLastStream: a connection to a member ends before there are no more numbers for
// streams, and a stream obeys the settings that have arrived since Open.
func TestLastStream(t *testing.T) {
	c := connect(t, func(s *Stream) {
		if _, err := http.ReadRequest(bufio.NewReader(s)); err == nil {
			io.WriteString(s, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		}
	})
	ask(t, c, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
	s, late := c.Open(0), c.Open(0)
	c.mu.Lock()
	c.total, c.streamWindow = streamIDs-1, 5
	c.mu.Unlock()
	if _, err := io.WriteString(s, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"); err != nil || s.sendWindow != 5 {
		t.Errorf("%v, window %d", err, s.sendWindow)
	}
	if _, err := http.ReadResponse(bufio.NewReader(s), nil); err != nil {
		t.Error(err)
	}
	if _, err := io.WriteString(late, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"); err != ErrNotProcessed || c.Open(0) != nil {
		t.Errorf("after the last stream: %v", err)
	}
}

// startServer returns the server's side of a connection. The test sends it frames with
// receive.
func startServer(t *testing.T, serve func(*Stream)) *Conn {
	ours, theirs := net.Pipe()
	go io.Copy(io.Discard, theirs)
	c := NewServer(testTransport{ours}, ours, Config{HeaderBytes: 1 << 10, HeaderFields: 10, Serve: serve, Buffers: &sync.Pool{New: func() any { b := make([]byte, 1<<10); return &b }}})
	t.Cleanup(func() {
		c.Close()
		ours.Close()
	})
	receive(c, func(f *h2.Framer) { f.WriteSettings() })
	return c
}

// receive handles the frames that write writes, until one is a mistake.
func receive(c *Conn, write func(*h2.Framer)) error {
	var b bytes.Buffer
	write(h2.NewFramer(&b, nil))
	c.input.data = b.Bytes()
	for len(c.input.data) > 0 {
		if err := c.readFrame(); err != nil {
			return err
		}
	}
	return c.finishRound()
}

// writeGet writes a request without a body.
func writeGet(f *h2.Framer, id uint32) {
	f.WriteHeaders(h2.HeadersFrameParam{StreamID: id, BlockFragment: []byte{0x82, 0x86, 0x84}, EndHeaders: true, EndStream: true})
}

// TestRequestAfterShutdown: a request that begins too late does not end the others.
func TestRequestAfterShutdown(t *testing.T) {
	c := startServer(t, func(*Stream) {})
	c.shutdown = shutdownFinal
	if err := receive(c, func(f *h2.Framer) {
		f.WriteHeaders(h2.HeadersFrameParam{StreamID: 5, BlockFragment: []byte{0x82}, EndHeaders: true})
		f.WriteData(5, false, []byte("x"))
		f.WriteHeaders(h2.HeadersFrameParam{StreamID: 5, BlockFragment: []byte{0, 1, 'x', 1, 'y'}, EndHeaders: true, EndStream: true}) // trailers
	}); err != nil {
		t.Error(err)
	}
}

// TestRequestOnClosedStream: a stream is closed as soon as both messages are complete,
// although its goroutine still runs.
func TestRequestOnClosedStream(t *testing.T) {
	c := startServer(t, func(*Stream) {})
	s := newStream(c, 1)
	s.sent, s.received = true, true
	c.streams[1], c.lastID = s, 1
	if err := receive(c, func(f *h2.Framer) { writeGet(f, 1) }); err != streamClosedError {
		t.Error(err)
	}
}

// TestCancelledRequests: Jetway still works on requests that the client has cancelled.
// New ones wait for their end, and the data of the old ones needs no memory.
func TestCancelledRequests(t *testing.T) {
	release, begun := make(chan struct{}), make(chan uint32, 3*streamsMax)
	c := startServer(t, func(s *Stream) {
		begun <- s.id
		<-release
	})
	requests := func(from, to uint32) error {
		return receive(c, func(f *h2.Framer) {
			for id := from; id < to; id += 2 {
				writeGet(f, id)
			}
		})
	}
	const first, second, third = 1, 1 + 2*streamsMax, 1 + 4*streamsMax
	if err := requests(first, second); err != nil {
		t.Fatal(err)
	}
	for range streamsMax {
		<-begun
	}
	err := receive(c, func(f *h2.Framer) {
		for id := uint32(first); id < second; id += 2 {
			f.WriteRSTStream(id, h2.ErrCodeCancel)
		}
	})
	if err != nil || c.State().Unread > 0 {
		t.Errorf("%v, %d bytes are not read", err, c.State().Unread)
	}
	if err := requests(second, third); err != nil || len(begun) > 0 || len(c.arrived) != streamsMax {
		t.Errorf("%v, %d new requests have begun, %d wait", err, len(begun), len(c.arrived))
	}
	close(release)
	for range streamsMax {
		if id := <-begun; id < second || id >= third {
			t.Errorf("request %d has begun", id)
		}
	}
}

// TestWriting: Jetway knows that the client has not read the end of a response. If such a
// connection became idle, its next request would wait.
func TestWriting(t *testing.T) {
	ours, theirs := net.Pipe()
	c := NewServer(testTransport{ours}, ours, Config{Serve: func(*Stream) {}})
	receive(c, func(f *h2.Framer) { f.WriteSettings() })
	if c.greeted, c.input.partial = true, false; c.Release() {
		t.Error("nobody reads, but nothing is being written")
	}
	theirs.Close()
	c.Close()
	if !c.Release() {
		t.Error("it does not end")
	}
}

// TestCrowded: if memory is short, a connection with much unread data closes. It is not
// the first one if its members are still reading.
func TestCrowded(t *testing.T) {
	c := startServer(t, func(*Stream) {})
	f := func(arrived int, want bool) {
		t.Helper()
		c.countUnreadLocked(arrived)
		if since, _ := c.WaitingForClientSince(); since > 1 != want {
			t.Errorf("after %d bytes, since %d", arrived, c.crowdedSince)
		}
	}
	f(crowdedMin, false)
	f(2, true)
	c.crowdedSince = 1
	f(1, false)
	f(-1, true)
	f(-2, false)
}

// TestNoFlood: clients that read or send quickly are no attackers.
func TestNoFlood(t *testing.T) {
	c := startServer(t, func(*Stream) {})
	c.lastID, c.lastCutID = 3, 3
	f := func(what string, write func(*h2.Framer) error, flood bool) {
		t.Helper()
		var err error
		for i := 0; i < 5*overheadMax && err == nil; i++ {
			err = receive(c, func(f *h2.Framer) { write(f) })
		}
		if IsFlood(err) != flood || !flood && err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	f("a client that reads 4 KiB at a time", func(f *h2.Framer) error { return f.WriteWindowUpdate(0, 4<<10) }, false)
	f("a body whose request has its response", func(f *h2.Framer) error { return f.WriteData(1, false, make([]byte, 1000)) }, false)
	answer := func(f *h2.Framer) error { return f.WritePing(true, [8]byte{}) }
	c.openPings = 5 * overheadMax
	f("answers to pings", answer, false)
	f("answers without pings", answer, true)
	c.overhead = overhead{}
	f("useless updates", func(f *h2.Framer) error { return f.WriteWindowUpdate(0, 1) }, true)
	f("updates of an old stream", func(f *h2.Framer) error { return f.WriteWindowUpdate(1, 4<<10) }, true)
	f("empty parts of a body", func(f *h2.Framer) error { return f.WriteData(1, false, nil) }, true)
}

func TestInvalidRequestsThroughProxy(t *testing.T) {
	for _, isShared := range []bool{false, true} {
		c := startServer(t, func(*Stream) {})
		c.config.IsShared, c.config.Streams = isShared, overheadMax
		var err error
		for id := uint32(1); id < overheadMax && err == nil; id += 2 {
			err = receive(c, func(f *h2.Framer) {
				f.WriteHeaders(h2.HeadersFrameParam{StreamID: id, BlockFragment: []byte{0x82}, EndHeaders: true, EndStream: true}) // only a method
			})
		}
		if IsFlood(err) == isShared || isShared && err != nil {
			t.Errorf("shared %v: %v", isShared, err)
		}
	}
}

func TestManyFieldsThroughProxy(t *testing.T) {
	for _, isShared := range []bool{false, true} {
		c := startServer(t, func(*Stream) {})
		c.config.IsShared = isShared
		err := receive(c, func(f *h2.Framer) {
			cookies := bytes.Repeat([]byte{0x80 | 32}, 4*c.config.HeaderFields+1)
			f.WriteHeaders(h2.HeadersFrameParam{StreamID: 1, BlockFragment: cookies, EndHeaders: true, EndStream: true})
		})
		if (err == nil) != isShared {
			t.Errorf("shared %v: %v", isShared, err)
		}
	}
}

// TestHTTP1Member: the error says that a member does not speak HTTP/2.
func TestHTTP1Member(t *testing.T) {
	ours, theirs := net.Pipe()
	c := NewClient(testTransport{ours}, ours, Config{HeaderBytes: 1 << 10, HeaderFields: 10, Buffers: &sync.Pool{New: func() any { b := make([]byte, 1<<10); return &b }}})
	go io.Copy(io.Discard, theirs)
	s := c.Open(0)
	io.WriteString(s, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
	go func() {
		io.WriteString(theirs, "HTTP/1.1 400 Bad Request\r\n\r\n")
		theirs.Close()
	}()
	c.Serve()
	c.Close()
	if _, err := s.Read(make([]byte, 1)); err != errNotHTTP2 {
		t.Error(err)
	}
}

// TestUnreadPings: a client that asks for responses to PING frames and does not read them
// cannot fill the memory, even if it sends them slowly.
func TestUnreadPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		c := NewServer(testTransport{ours}, ours, Config{Serve: func(*Stream) {}})
		err := receive(c, func(f *h2.Framer) { f.WriteSettings() })
		for i := 0; i < 300 && err == nil; i++ {
			time.Sleep(time.Second)
			err = receive(c, func(f *h2.Framer) {
				for range overheadMax / 2 {
					f.WritePing(false, [8]byte{})
				}
			})
		}
		if n := len(c.output.data); !IsFlood(err) || n > 2*controlMax {
			t.Errorf("%v, %d bytes wait", err, n)
		}
		theirs.Close()
		c.Close()
	})
}

// TestEarlyResponse: a client gets the whole response to a request that it is still sending,
// before Jetway asks it to stop.
func TestEarlyResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		c := NewServer(testTransport{ours}, ours, Config{HeaderBytes: 1 << 10, HeaderFields: 10, Buffers: &sync.Pool{New: func() any { b := make([]byte, 1<<10); return &b }},
			Serve: func(s *Stream) { io.WriteString(s, "HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n") }})
		go c.Serve()
		defer c.Close()
		defer theirs.Close()
		f := h2.NewFramer(theirs, theirs)
		go func() {
			io.WriteString(theirs, h2.ClientPreface)
			f.WriteSettings()
			f.WriteHeaders(h2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x83, 0x86, 0x84}, EndHeaders: true})
			f.WriteData(1, false, []byte("x"))
		}()
		var responded time.Time
		for {
			frame, err := f.ReadFrame()
			if err != nil {
				t.Fatal(err)
			}
			switch frame := frame.(type) {
			case *h2.HeadersFrame:
				responded = time.Now()
			case *h2.RSTStreamFrame:
				if wait := time.Since(responded); responded.IsZero() || wait != resetDelay || frame.ErrCode != h2.ErrCodeNo {
					t.Errorf("reset with %v after %v", frame.ErrCode, wait)
				}
				return
			}
		}
	})
}

// TestShortRequest: a client that sees an error may end its body too early, and still gets the rest of the response.
func TestShortRequest(t *testing.T) {
	f := func(status string, wantRest bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			var request []byte
			var err error
			c := startServer(t, func(s *Stream) {
				io.WriteString(s, "HTTP/1.1 "+status+"\r\nContent-Length: 3\r\n\r\n")
				s.SetReadDeadline(time.Now().Add(time.Second))
				request, _ = io.ReadAll(s)
				_, err = io.WriteString(s, "why")
			})
			head := []byte("\x83\x86\x84\x5c\x012\x00\x07trailer\x01x") // POST with content-length 2, which arrives in chunks
			receive(c, func(f *h2.Framer) {
				f.WriteHeaders(h2.HeadersFrameParam{StreamID: 1, BlockFragment: head, EndHeaders: true})
			})
			synctest.Wait()
			receive(c, func(f *h2.Framer) { f.WriteData(1, true, []byte("x")) })
			c.tasks.Wait()
			if (err == nil) != wantRest || bytes.HasSuffix(request, []byte("0\r\n\r\n")) {
				t.Errorf("status %s: %v; the request is %q", status, err, request)
			}
		})
	}
	f("413 Too Large", true)
	f("307 Elsewhere", true)
	f("200 OK", false)
}

// TestEndUnread: if connections to members are short, a client keeps only a few responses that
// it does not read.
func TestEndUnread(t *testing.T) {
	const requests = 3 * unreadMax
	ended := make(chan error, requests)
	c := startServer(t, func(s *Stream) {
		s.WaitingForClientSince.Store(1)
		_, err := io.WriteString(s, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi")
		ended <- err
	})
	receive(c, func(f *h2.Framer) {
		f.WriteSettings(h2.Setting{ID: h2.SettingInitialWindowSize, Val: 0})
		for i := range uint32(requests) {
			writeGet(f, 2*i+1)
		}
	})
	for all := false; !all; time.Sleep(time.Millisecond) {
		c.mu.Lock()
		all = len(c.output.waiting) == requests
		c.mu.Unlock()
	}
	c.EndUnread(time.Now())
	for range requests - unreadMax {
		if err := <-ended; err == nil {
			t.Error("a response that nobody reads is complete")
		}
	}
	if c.EndUnread(time.Now()); len(ended) > 0 {
		t.Error("too many responses have ended")
	}
}
