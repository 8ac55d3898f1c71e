//go:build linux

package main

import (
	"bytes"
	"crypto/sha1"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"
)

const (
	// answerMax is the size of the largest response of a member.
	answerMax = 10 << 20
	// From fileFrom bytes on, a response is sent from a file, so that the
	// member need not copy it.
	fileFrom = 64 << 10
	// memberHeadMax is the largest size of request headers.
	memberHeadMax = 32 << 10
)

// memberSpec is the task of the member process, which it reads from standard
// input.
type memberSpec struct {
	Count int // number of listeners; each is one member
}

// members is one process with an event loop that serves as all members. Its
// responses are prepared at the start. The last segment of the path selects
// one:
//
//	bN    N bytes
//	pN    N bytes of real text
//	up    100 bytes, after the whole request body
//	dN-T  N bytes with the headers of an application, after T microseconds
//	echo  the headers of the request
//	hold  no response
//	slow  100 bytes, after 50 to 250 ms
//	ws    an upgrade to WebSocket; the member sends all later data back
type members struct {
	poll      *poller
	listeners map[int]bool
	conns     []*memberConn // by descriptor
	answers   map[int][]byte
	file      int // has answerMax bytes of the pattern
	buf       []byte
	text      []byte    // see realText; nil until it is needed
	delayed   []delayed // the next one first
	page      []byte    // pageMax bytes of the pattern
	pages     uint64    // how many were sent
	held      int       // requests that get no response
}

// delayed is a response that is sent later.
type delayed struct {
	at   time.Time
	conn *memberConn
	page int // its size; 0: the response to slow
}

// memberConn is one connection from a proxy.
type memberConn struct {
	fd     int
	head   []byte // the headers received so far, if they are incomplete
	skip   int64  // missing bytes of the request body
	answer []byte // sent after these bytes
	out    []byte // data that could not be written yet
	off    int64  // position of the next byte to send from the file
	left   int64  // bytes that are still to be sent from the file
	raw    bool   // upgraded: the member sends all data back
	polls  uint32 // events that epoll reports
}

// runMembers serves until standard input is closed.
func runMembers(spec memberSpec) error {
	s, err := newMembers(spec)
	if err != nil {
		return err
	}
	go func() {
		io.Copy(io.Discard, os.Stdin) // until the process that started this one ends
		os.Exit(0)
	}()
	for {
		events, err := s.poll.wait(int64(s.sendDelayed()))
		if err != nil {
			return err
		}
		for _, e := range events {
			s.handle(e)
		}
	}
}

// newMembers listens, and reports the ports on standard output.
func newMembers(spec memberSpec) (*members, error) {
	p, err := newPoller()
	if err != nil {
		return nil, err
	}
	s := &members{poll: p, listeners: map[int]bool{}, answers: map[int][]byte{}, buf: make([]byte, 64<<10), page: pattern(pageMax)}
	if s.file, err = patternFile(); err != nil {
		return nil, err
	}
	var ports []int
	for range spec.Count {
		fd, port, err := listen([4]byte{127, 0, 0, 2})
		if err != nil {
			return nil, err
		}
		if err := p.add(fd, readable); err != nil {
			return nil, fmt.Errorf("cannot poll a listener: %w", err)
		}
		s.listeners[fd] = true
		ports = append(ports, port)
	}
	if err := json.NewEncoder(os.Stdout).Encode(ports); err != nil {
		return nil, fmt.Errorf("cannot report the ports: %w", err)
	}
	return s, nil
}

// patternFile creates a file in memory with answerMax bytes of the pattern.
func patternFile() (int, error) {
	f, err := os.CreateTemp("/dev/shm", "jetway-bench-")
	if err != nil {
		if f, err = os.CreateTemp("", "jetway-bench-"); err != nil {
			return -1, fmt.Errorf("cannot make the file of answers: %w", err)
		}
	}
	defer f.Close()
	defer os.Remove(f.Name())
	if _, err := f.Write(pattern(answerMax)); err != nil {
		return -1, fmt.Errorf("cannot fill the file of answers: %w", err)
	}
	return syscall.Dup(int(f.Fd()))
}

// pattern returns the response body with n bytes.
func pattern(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = 'a' + byte(i%26)
	}
	return b
}

func (s *members) handle(e syscall.EpollEvent) {
	fd := int(e.Fd)
	if s.listeners[fd] {
		s.accept(fd)
	} else if c := s.conns[fd]; c != nil && !s.serve(c, e.Events) {
		syscall.Close(fd)
		s.conns[fd] = nil
	}
}

func (s *members) delay(c *memberConn, by time.Duration, page int) {
	at := time.Now().Add(by)
	i, _ := slices.BinarySearchFunc(s.delayed, at, func(d delayed, at time.Time) int { return d.at.Compare(at) })
	s.delayed = slices.Insert(s.delayed, i, delayed{at, c, page})
}

// sendDelayed sends the responses whose time has come, and returns the time until the next.
func (s *members) sendDelayed() time.Duration {
	for ; len(s.delayed) > 0; s.delayed = s.delayed[1:] {
		d := s.delayed[0]
		if wait := time.Until(d.at); wait > 0 {
			return wait
		}
		switch { // after an error, the connection has an event
		case s.conns[d.conn.fd] != d.conn:
		case d.page > 0:
			s.sendPage(d.conn, d.page)
		default:
			s.send(d.conn, 100)
		}
	}
	return time.Second
}

func (s *members) accept(listener int) {
	for {
		fd, _, err := syscall.Accept4(listener, syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC)
		if err != nil {
			return
		}
		syscall.SetsockoptInt(fd, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1)
		for len(s.conns) <= fd {
			s.conns = append(s.conns, nil)
		}
		if s.poll.add(fd, readable) != nil {
			syscall.Close(fd)
			continue
		}
		s.conns[fd] = &memberConn{fd: fd, polls: readable}
	}
}

// serve reads or writes, depending on the events of the connection. It returns
// false if the connection must close.
func (s *members) serve(c *memberConn, events uint32) bool {
	if events&writable != 0 && !s.flush(c) {
		return false
	}
	if events&(readable|ended) == 0 {
		return true
	}
	if c.skip > 0 {
		n, e := discard(c.fd, c.skip)
		if e != 0 || n == 0 {
			return again(e)
		}
		return s.skipped(c, int64(n))
	}
	n, e := read(c.fd, s.buf)
	if e != 0 || n == 0 {
		return again(e)
	}
	if c.raw {
		c.out = append(c.out, s.buf[:n]...)
		return s.flush(c)
	}
	in := s.buf[:n]
	if len(c.head) > 0 {
		c.head = append(c.head, in...)
		in = c.head
	}
	end := bytes.Index(in, []byte("\r\n\r\n"))
	if end < 0 {
		if len(c.head) == 0 {
			c.head = append(c.head, in...)
		}
		return len(c.head) < memberHeadMax
	}
	ok := s.request(c, in[:end+4], int64(len(in)-end-4))
	c.head = c.head[:0]
	return ok
}

// request responds to one request. body is how many bytes of its body have
// already arrived.
func (s *members) request(c *memberConn, head []byte, body int64) bool {
	line, _, _ := bytes.Cut(head, []byte("\r\n"))
	line = bytes.TrimSuffix(line, []byte(" HTTP/1.1"))
	what := line[bytes.LastIndexByte(line, '/')+1:]
	switch {
	case len(what) > 1 && what[0] == 'b':
		n, err := strconv.Atoi(string(what[1:]))
		if err != nil || n > answerMax {
			return false
		}
		return s.send(c, n)
	case len(what) > 1 && what[0] == 'p':
		if s.text == nil {
			s.text = realText()
		}
		n, err := strconv.Atoi(string(what[1:]))
		if err != nil || n > len(s.text) {
			return false
		}
		c.out = append(append(c.out, answerHead(n)...), s.text[:n]...)
		return s.flush(c)
	case string(what) == "session":
		// Like an application that starts a session with the ID from the
		// client.
		answer := s.small(100)
		at := bytes.Index(answer, []byte("\r\n\r\n"))
		c.out = append(append(c.out, answer[:at]...), "\r\nSet-Cookie: "...)
		c.out = append(append(c.out, value(head, "cookie")...), answer[at:]...)
		return s.flush(c)
	case string(what) == "up":
		length, err := strconv.ParseInt(string(value(head, "content-length")), 10, 64)
		if err != nil {
			return false
		}
		c.answer = s.small(100)
		c.skip = length
		return s.skipped(c, body)
	case string(what) == "echo":
		c.out = append(answerHead(len(head)), head...)
		return s.flush(c)
	case string(what) == "slow":
		s.delay(c, 50*time.Millisecond+rand.N(200*time.Millisecond), 0)
		return true
	case len(what) > 1 && what[0] == 'd':
		size, micros, _ := bytes.Cut(what[1:], []byte("-"))
		n, _ := strconv.Atoi(string(size))
		after, err := strconv.Atoi(string(micros))
		if err != nil || n < 1 || n > pageMax {
			return false
		}
		s.delay(c, time.Duration(after)*time.Microsecond, n)
		return true
	case string(what) == "hold":
		s.held++
		return true
	case string(what) == "ws":
		sum := sha1.Sum(append(bytes.Clone(value(head, "sec-websocket-key")), "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"...))
		c.raw = true
		c.out = fmt.Appendf(c.out, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
			"Sec-WebSocket-Accept: %s\r\n\r\n", base64.StdEncoding.EncodeToString(sum[:]))
		return s.flush(c)
	}
	return false
}

func answerHead(n int) []byte {
	return fmt.Appendf(nil, "HTTP/1.1 200 OK\r\nDate: Fri, 01 Jan 2100 00:00:00 GMT\r\nServer: member\r\n"+
		"Content-Type: text/plain\r\nContent-Length: %d\r\n\r\n", n)
}

// value returns the value of a header. name must be in lower case.
func value(head []byte, name string) []byte {
	for line := range bytes.SplitSeq(head, []byte("\r\n")) {
		if len(line) > len(name) && line[len(name)] == ':' && bytes.EqualFold(line[:len(name)], []byte(name)) {
			return bytes.TrimSpace(line[len(name)+1:])
		}
	}
	return nil
}

func (s *members) skipped(c *memberConn, n int64) bool {
	if c.skip -= n; c.skip > 0 {
		return true
	}
	c.out = append(c.out, c.answer...)
	return c.skip == 0 && s.flush(c)
}

// small returns a whole response with n bytes.
func (s *members) small(n int) []byte {
	if a := s.answers[n]; a != nil {
		return a
	}
	s.answers[n] = append(answerHead(n), pattern(n)...)
	return s.answers[n]
}

// send sends a response with n bytes.
func (s *members) send(c *memberConn, n int) bool {
	if n >= fileFrom {
		c.out = append(c.out, answerHead(n)...)
		c.off, c.left = 0, int64(n)
		return s.flush(c)
	}
	return s.sendBytes(c, s.small(n))
}

// sendPage sends n bytes with the headers of an application.
func (s *members) sendPage(c *memberConn, n int) bool {
	s.pages++
	a := time.Now().UTC().AppendFormat(append(s.buf[:0], "HTTP/1.1 200 OK\r\nDate: "...), http.TimeFormat)
	a = fmt.Appendf(a, "\r\nContent-Type: application/json; charset=utf-8\r\nContent-Length: %d\r\nCache-Control: private, no-cache\r\nETag: \"%08x\"\r\n"+
		"Vary: Accept-Encoding\r\nX-Content-Type-Options: nosniff\r\nStrict-Transport-Security: max-age=31536000\r\n\r\n", n, s.pages)
	return s.sendBytes(c, append(a, s.page[:n]...))
}

// sendBytes copies only what it cannot write at once.
func (s *members) sendBytes(c *memberConn, a []byte) bool {
	if len(c.out) == 0 {
		sent, e := write(c.fd, a, 0)
		if e != 0 && !again(e) {
			return false
		}
		a = a[sent:]
	}
	if len(a) == 0 {
		return true
	}
	c.out = append(c.out, a...)
	return s.flush(c)
}

// flush writes waiting data. If some is left, it waits for the next event.
func (s *members) flush(c *memberConn) bool {
	for len(c.out) > 0 {
		more := 0
		if c.left > 0 {
			more = syscall.MSG_MORE
		}
		n, e := write(c.fd, c.out, more)
		if e != 0 {
			return again(e) && s.want(c, readable|writable)
		}
		c.out = append(c.out[:0], c.out[n:]...)
	}
	for c.left > 0 {
		n, err := syscall.Sendfile(c.fd, s.file, &c.off, int(c.left))
		if err != nil {
			return (err == syscall.EAGAIN || err == syscall.EINTR) && s.want(c, readable|writable)
		}
		c.left -= int64(n)
	}
	return s.want(c, readable)
}

func (s *members) want(c *memberConn, events uint32) bool {
	if c.polls == events {
		return true
	}
	c.polls = events
	return s.poll.change(c.fd, events) == nil
}
