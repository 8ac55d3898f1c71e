package tcp

import (
	"net"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// spliceBytesMin is the number of bytes from which the kernel moves them between
	// the sockets (splice(2) on Linux), instead of Jetway through a buffer.
	spliceBytesMin = 64 << 10
	// stepBytes is how much a pipe moves in one step.
	stepBytes = 256 << 10
	// stepTimeMax is how long a step may take. If the transfer is slower, it
	// continues through a buffer. This costs little at such a speed, while a pipe
	// costs two descriptors and kernel memory.
	stepTimeMax = 200 * time.Millisecond
	// pipesMax is the largest number of pipes. Without privileges, a user has 64
	// MiB of kernel memory for all pipes together (fs.pipe-user-pages-soft).
	pipesMax = 64
)

// PipeLimit returns how many pipes a process with this many descriptors may have.
// Each needs two.
func PipeLimit(descriptors uint64) int { return int(min(descriptors/128, pipesMax)) }

// Splicer lets the kernel move data between sockets, with a pool of pipes. It is
// safe for concurrent use.
type Splicer struct {
	Limit int // of pipes

	mu      sync.Mutex // guards all below
	idle    []*pipe    // the newest is used first
	idleMin int        // smallest number of idle pipes since the last CloseUnused
	inUse   int
}

// Splice moves up to n bytes from src to dst while this is fast, and returns how
// many. Without an error, the rest must pass through a buffer. This is also the
// case if the kernel cannot move them, for example because of TLS.
//
// Each step has short deadlines. After they are set, Splice calls step with the
// number of bytes moved, and ends if this returns false. If a step is too slow,
// Splice writes the rest of the pipe from a buffer. It calls slow before, to set
// the normal write deadline.
func (s *Splicer) Splice(dst, src *Conn, n int64, step func(now time.Time, moved int64) (more bool), slow func()) (moved int64, srcErr, dstErr error) {
	if n < spliceBytesMin {
		return 0, nil, nil
	}
	to, from := TCP(dst.Conn), TCP(src.Conn)
	if to == nil || from == nil {
		return 0, nil, nil
	}
	p := s.take()
	if p == nil {
		return 0, nil, nil
	}
	defer s.putBack(p)
	rawFrom, err := from.SyscallConn()
	if err != nil {
		return 0, err, nil
	}
	rawTo, err := to.SyscallConn()
	if err != nil {
		return 0, nil, err
	}
	start := time.Now()
	for now := start; moved < n && now.Sub(start) < stepTimeMax*time.Duration(1+moved/stepBytes); now = time.Now() {
		src.SetReadBy(now.Add(stepTimeMax))
		dst.SetWriteTimeout(stepTimeMax, now)
		if !step(now, moved) {
			break
		}
		got, err := p.fill(rawFrom, int(min(n-moved, stepBytes)))
		switch {
		case got > 0:
		case err == nil: // the end, or urgent data before it; only a read can tell
			return moved, nil, nil
		case TimedOut(err), err == syscall.EINVAL: // EINVAL: the kernel cannot splice these sockets
			return moved, nil, nil
		default:
			return moved, err, nil
		}
		moved += int64(got)
		if err := p.writeTo(rawTo); err != nil && !TimedOut(err) {
			return moved, nil, err
		}
		if p.buffered > 0 {
			slow()
			return moved, nil, p.empty(dst)
		}
	}
	return moved, nil, nil
}

// empty writes the content of the pipe to dst through a buffer.
func (p *pipe) empty(dst net.Conn) error {
	buf := make([]byte, min(p.buffered, 16<<10))
	for p.buffered > 0 {
		n, err := p.read(buf)
		if err != nil {
			return err
		}
		if _, err := dst.Write(buf[:n]); err != nil {
			return err
		}
	}
	return nil
}

// take returns an empty pipe. It returns nil if all are in use or the system
// has none.
func (s *Splicer) take() *pipe {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inUse >= s.Limit {
		return nil
	}
	var p *pipe
	if n := len(s.idle); n > 0 {
		p = s.idle[n-1]
		s.idle = s.idle[:n-1]
		s.idleMin = min(s.idleMin, n-1)
	} else if p = newPipe(); p == nil {
		return nil
	}
	s.inUse++
	return p
}

// putBack returns a pipe to the pool. It closes a pipe that is not empty.
func (s *Splicer) putBack(p *pipe) {
	if p.buffered > 0 {
		p.close()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inUse--; p.buffered == 0 {
		s.idle = append(s.idle, p)
	}
}

// CloseUnused closes the pipes that were not needed since the last call.
func (s *Splicer) CloseUnused() {
	s.mu.Lock()
	old := s.idle[:s.idleMin]
	s.idle = slices.Clone(s.idle[s.idleMin:])
	s.idleMin = len(s.idle)
	s.mu.Unlock()
	for _, p := range old {
		p.close()
	}
}
