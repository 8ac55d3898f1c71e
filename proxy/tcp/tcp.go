// Package tcp does with TCP connections what package net does not: it runs event loops, moves
// bodies inside the kernel, watches idle connections without a goroutine,
// pauses new connections, and saves system calls. What only Linux can do has a
// simple replacement for other systems in other.go.
//
// What keeps requests cheap, here and in package proxy:
//   - A kept connection to a member must be silent when a request is sent, or surplus data would reach the next client. In a
//     batch, the events directly before it tell this; otherwise one more system call does.
//   - A loop makes at most 64 reads before their goroutines run, so that the data is still in the CPU's cache.
//   - A request that waits less than 0.4 s for its member wakes no goroutine meanwhile, and has no timer of the runtime.
//   - A goroutine that has ended its task waits 5 to 10 s for the next one, because a new one must first grow its stack.
//   - The loops pass on the messages of a WebSocket without waking a goroutine.
//   - A connection that waits for its client is parked, also while its HTTP/2 requests run. Data, a deadline or Close gives it a
//     goroutine again. Only half a frame or half the headers keep one. Without the loops, it is parked after up to a second.
//   - An HTTP/2 response writes its end itself, unless others end at the same time.
//   - Waiting requests have no response buffer, and HTTP/2 borrows one only until it is written. Its table of sent headers goes
//     after 5 s of silence.
//   - Deadlines stay unchanged if they are nearly right, because changing a timer is expensive.
package tcp

import (
	"errors"
	"net"
	"os"
	"syscall"
	"time"
)

// Conn is a connection that remembers its deadlines, because setting one costs
// more than most other steps of a request. One goroutine may read and one may
// write at the same time.
type Conn struct {
	net.Conn
	readBy, writeBy time.Time // current deadlines
}

// SetReadBy sets the read deadline; zero: none.
func (c *Conn) SetReadBy(t time.Time) {
	if !t.Equal(c.readBy) {
		c.readBy = t
		c.SetReadDeadline(t)
	}
}

// ReadInterrupted notes that the read deadline is over, or that another
// goroutine has set one in the past.
func (c *Conn) ReadInterrupted() { c.readBy = time.Unix(1, 0) }

// ExtendReadBy sets the read deadline. It keeps an earlier deadline if at least
// half of grace remains, so that a fast sender does not cost a new deadline for
// each read.
func (c *Conn) ExtendReadBy(t time.Time, grace time.Duration) {
	if t.IsZero() || c.readBy.IsZero() || c.readBy.After(t) || time.Until(c.readBy) <= grace/2 {
		c.SetReadBy(t)
	}
}

// SetReadTimeout sets the read deadline to about d from now; 0: none. It keeps a
// deadline that is up to a sixteenth too early.
func (c *Conn) SetReadTimeout(d time.Duration, now time.Time) {
	if t, ok := newDeadline(c.readBy, d, now); ok {
		c.readBy = t
		c.SetReadDeadline(t)
	}
}

// SetWriteTimeout does the same for writes.
func (c *Conn) SetWriteTimeout(d time.Duration, now time.Time) {
	if t, ok := newDeadline(c.writeBy, d, now); ok {
		c.writeBy = t
		c.SetWriteDeadline(t)
	}
}

// ClearDeadlines removes both deadlines, also those that other goroutines have
// set.
func (c *Conn) ClearDeadlines() {
	c.readBy, c.writeBy = time.Time{}, time.Time{}
	c.SetDeadline(time.Time{})
}

// newDeadline returns the deadline for a wait of d from now, and whether it must
// be set, given the current one.
func newDeadline(current time.Time, d time.Duration, now time.Time) (time.Time, bool) {
	if d <= 0 {
		return time.Time{}, !current.IsZero()
	}
	if left := current.Sub(now); !current.IsZero() && left <= d && left >= d-d/16 {
		return current, false
	}
	return now.Add(d), true
}

// Stream is a TCP connection: a net.TCPConn or a Socket.
type Stream interface {
	net.Conn
	syscall.Conn
	SetLinger(sec int) error
	SetReadBuffer(bytes int) error
}

// TCP returns c as a Stream; nil if it is none, for example because it uses TLS.
func TCP(c net.Conn) Stream {
	s, _ := c.(Stream)
	return s
}

// TimedOut reports whether err means that a deadline has passed.
func TimedOut(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }

// Broken reports whether the error of a write means that the connection was reset or lost. If the other side had ended its
// stream before, the error is EPIPE.
func Broken(err error) bool {
	if err == nil {
		return false
	}
	errno, ok := errors.AsType[syscall.Errno](err)
	return ok && errno != syscall.EPIPE
}

// IsLocalShortage reports whether err is a shortage on this host, which says
// nothing about the other side.
func IsLocalShortage(err error) bool {
	for _, own := range [...]error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EADDRNOTAVAIL} {
		if errors.Is(err, own) {
			return true
		}
	}
	return false
}
