package http2

import (
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	h2 "golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// startClient returns Jetway's side of a connection to a member, which reads everything.
func startClient(t *testing.T) *Conn {
	ours, theirs := net.Pipe()
	go io.Copy(io.Discard, theirs)
	c := NewClient(testTransport{ours}, ours, Config{HeaderBytes: 1 << 10, HeaderFields: 10, Buffers: &sync.Pool{New: func() any { b := make([]byte, 1<<10); return &b }}})
	t.Cleanup(func() {
		c.Close()
		ours.Close()
	})
	receive(c, func(f *h2.Framer) { f.WriteSettings() })
	return c
}

// sendGet sends a request on a new stream.
func sendGet(t *testing.T, c *Conn) *Stream {
	t.Helper()
	s := c.Open(0)
	if s == nil {
		t.Fatal("the connection accepts no requests")
	}
	if _, err := io.WriteString(s, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestLateEnd: many members end a stream after their response, in a frame of its own. Jetway
// does not reset the stream meanwhile, because members limit resets.
func TestLateEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startClient(t)
		f := func(ends bool) {
			t.Helper()
			s := sendGet(t, c)
			receive(c, func(f *h2.Framer) {
				f.WriteHeaders(h2.HeadersFrameParam{StreamID: s.id, BlockFragment: []byte{0x88, 0x5c, 1, '2'}, EndHeaders: true}) // :status 200, content-length 2
				f.WriteData(s.id, false, []byte("hi"))
			})
			s.Close()
			if c.Idle() {
				t.Error("the stream has ended before the member has ended it")
			}
			if ends {
				receive(c, func(f *h2.Framer) { f.WriteData(s.id, true, nil) })
			} else {
				time.Sleep(2 * endWait)
			}
			idle := c.Idle()
			if reset := c.lastCutID == s.id; !idle || reset == ends {
				t.Errorf("the member ends the stream: %v; Jetway resets it: %v; it is over: %v", ends, reset, idle)
			}
		}
		f(true)
		f(false)
	})
}

// TestManyResets: members can take many cancelled requests for an attack. So others use a
// new connection.
func TestManyResets(t *testing.T) {
	c := startClient(t)
	for range resetsMax {
		sendGet(t, c).Close()
	}
	if c.Open(0) != nil || !c.Left() {
		t.Error("the connection accepts more requests")
	}
}

// TestOverloadedConnection: after a member has reset a request because of the load of its connection, others use a new one.
func TestOverloadedConnection(t *testing.T) {
	f := func(code h2.ErrCode, wantLeaves bool) {
		t.Helper()
		c := startClient(t)
		download, s := sendGet(t, c), sendGet(t, c)
		receive(c, func(f *h2.Framer) { f.WriteRSTStream(s.id, code) })
		if _, err := s.Read(make([]byte, 1)); err != Reset(code) { // the member may have processed it
			t.Errorf("the request ends with %v", err)
		}
		if leaves := c.Open(0) == nil; leaves != wantLeaves || download.err != nil {
			t.Errorf("the connection accepts no more requests: %v; the running one has ended: %v", leaves, download.err)
		}
	}
	f(h2.ErrCodeEnhanceYourCalm, true)
	f(h2.ErrCodeInternal, false)
}

// TestOneRequest: only a stream that was never sent leaves the connection to another request.
func TestOneRequest(t *testing.T) {
	c := startClient(t)
	c.config.OneRequest = true
	unsent := c.Open(0)
	if c.OpenAnyway(0) != nil {
		t.Error("two requests have the connection")
	}
	unsent.Close()
	if sendGet(t, c).Close(); c.Open(0) != nil || !c.Left() {
		t.Error("the connection accepts more requests")
	}
}

// TestSilentMember: a silent connection is replaced, but only if a request on it was given up.
func TestSilentMember(t *testing.T) {
	c := startClient(t)
	slow := sendGet(t, c)
	c.NoteSilence()
	sendGet(t, c).Close()
	receive(c, func(f *h2.Framer) { f.WriteWindowUpdate(0, 1) })
	c.NoteSilence()
	sendGet(t, c).Close()
	receive(c, func(f *h2.Framer) {
		f.WriteHeaders(h2.HeadersFrameParam{StreamID: slow.id, BlockFragment: []byte{0x88}, EndHeaders: true}) // :status 200
	})
	c.NoteSilence()
	sendGet(t, c).Close()
	c.NoteSilence()
	if c.Open(0) != nil {
		t.Error("the connection accepts more requests")
	}
	if c.Left() || slow.err != nil {
		t.Errorf("the running request has ended: %v", slow.err)
	}
}

// TestMemberResets: clients can make a member reset many streams. This does not end the
// connection, which others use.
func TestMemberResets(t *testing.T) {
	c := startClient(t)
	for range 3 * overheadMax {
		s := sendGet(t, c)
		if err := receive(c, func(f *h2.Framer) { f.WriteRSTStream(s.id, h2.ErrCodeProtocol) }); err != nil {
			t.Fatal(err)
		}
		s.Close()
	}
}

// TestBodyWithoutHeaders: a request whose response has no headers fails at once.
func TestBodyWithoutHeaders(t *testing.T) {
	c := startClient(t)
	s := sendGet(t, c)
	if err := receive(c, func(f *h2.Framer) { f.WriteData(s.id, true, nil) }); err != nil || s.err == nil {
		t.Errorf("the connection: %v, the request: %v", err, s.err)
	}
}

// TestFullWindow: if a member does not read a body, other bodies use another connection.
func TestFullWindow(t *testing.T) {
	c := startClient(t)
	c.sendWindow = 5
	first := c.Open(6)
	if first == nil {
		t.Fatal("a connection without requests accepts none")
	}
	if c.Open(1) != nil || c.OpenAnyway(6) != nil || c.Open(0) == nil {
		t.Error("the window does not count")
	}
	if first.Close(); c.Open(5) == nil || c.OpenAnyway(5) == nil {
		t.Error("the window is not free again")
	}
}

// TestTurnAfterGoAway: a request that cannot begin any more passes its turn to an upload that waits.
func TestTurnAfterGoAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		c := NewClient(testTransport{ours}, ours, Config{})
		defer c.Close()
		defer ours.Close()
		receive(c, func(f *h2.Framer) {
			f.WriteSettings(h2.Setting{ID: h2.SettingInitialWindowSize, Val: 1 << 30})
			f.WriteWindowUpdate(0, 1<<30)
		})
		results := make(chan error)
		for _, s := range []*Stream{c.Open(0), c.Open(0)} {
			go func() {
				_, err := s.Write(append([]byte("POST / HTTP/1.1\r\nContent-Length: 1000000\r\n\r\n"), make([]byte, 1000000)...))
				results <- err
			}()
			synctest.Wait()
		}
		receive(c, func(f *h2.Framer) { f.WriteGoAway(1, h2.ErrCodeNo, nil) })
		go io.Copy(io.Discard, theirs)
		if a, b := <-results, <-results; a != ErrNotProcessed && b != ErrNotProcessed || a != nil && b != nil {
			t.Error(a, b)
		}
	})
}

// TestRequestsStandAlone: a member can decode each without those before it, also after a new size of the table.
func TestRequestsStandAlone(t *testing.T) {
	c := startClient(t)
	for range 2 {
		sendGet(t, c)
		c.mu.Lock()
		block := c.output.encoder.add(c.output.encoder.begin(nil), []byte(":authority"), []byte("a.test"))
		c.output.encoder.setSize(1000)
		c.mu.Unlock()
		if fields, err := hpack.NewDecoder(4096, nil).DecodeFull(block); err != nil || len(fields) != 1 || fields[0].Value != "a.test" {
			t.Errorf("%v, %v", fields, err)
		}
	}
}
