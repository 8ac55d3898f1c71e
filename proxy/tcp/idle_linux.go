package tcp

import (
	"context"
	"os"
	"sync"
	"syscall"
	"time"
)

// expiryDelayMax is how late an expired connection may be closed.
const expiryDelayMax = 250 * time.Millisecond

// IdlePoller watches all idle client connections with one epoll instance. An
// idle connection needs a file descriptor and an entry, but no goroutine and
// no buffer. The Go runtime's poller watches the epoll instance. A Socket does not need this: it has Watch.
//
// A nil *IdlePoller takes no connections, so that they keep their goroutine.
type IdlePoller[C IdleConn] struct {
	epollFile *os.File
	epollFD   int

	mu sync.Mutex // guards all below, and the entries
	// queues have the connections by the end of their idle time: new ones in one, used ones in the other. All
	// connections in a queue have the same idle timeout, so the first one expires first. Each is the head of a ring.
	queues     [2]idleEntry[C]
	byNumber   map[uint64]*idleEntry[C]
	lastNumber uint64
	closed     bool
}

// idleEntry is the place of an idle connection in its queue.
type idleEntry[C IdleConn] struct {
	conn           C
	previous, next *idleEntry[C] // nil: it has left
	until          time.Time
	number         uint64
}

// NewIdlePoller returns nil if the system has no epoll instance left.
func NewIdlePoller[C IdleConn]() *IdlePoller[C] {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil
	}
	if err := syscall.SetNonblock(fd, true); err != nil {
		syscall.Close(fd)
		return nil
	}
	p := &IdlePoller[C]{epollFile: os.NewFile(uintptr(fd), "idle connections"), epollFD: fd, byNumber: map[uint64]*idleEntry[C]{}}
	for i := range p.queues {
		p.queues[i].previous, p.queues[i].next = &p.queues[i], &p.queues[i]
	}
	return p
}

// Add takes an idle connection until data arrives or the time is over. used says
// that it has had a request. The caller must not use the connection afterwards. If
// Add returns false, the caller keeps it.
func (p *IdlePoller[C]) Add(c C, used bool, until time.Time) bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || !c.MayIdle() { // under the lock, so that TakeIf finds the connection otherwise
		return false
	}
	p.lastNumber++
	e := &idleEntry[C]{conn: c, until: until, number: p.lastNumber}
	event := syscall.EpollEvent{Events: syscall.EPOLLIN | syscall.EPOLLRDHUP | syscall.EPOLLONESHOT, Fd: int32(e.number), Pad: int32(e.number >> 32)} // the last two are free for our use
	if p.control(c, syscall.EPOLL_CTL_ADD, &event) != nil {
		return false
	}
	p.byNumber[e.number] = e
	q := &p.queues[0]
	if used {
		q = &p.queues[1]
	}
	e.previous, e.next = q.previous, q
	e.previous.next, q.previous = e, e
	return true
}

// control adds a connection to the epoll instance, or removes it.
func (p *IdlePoller[C]) control(c C, operation int, event *syscall.EpollEvent) error {
	t := TCP(c.Socket())
	if t == nil {
		return syscall.EINVAL
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return err
	}
	failed := raw.Control(func(fd uintptr) { err = syscall.EpollCtl(p.epollFD, operation, int(fd), event) })
	if failed != nil {
		return failed
	}
	return err
}

// Run resumes connections that have data and expires others until ctx ends. Then
// it resumes all, and Add always returns false.
func (p *IdlePoller[C]) Run(ctx context.Context) {
	if p == nil {
		return
	}
	defer func() {
		p.mu.Lock()
		p.closed = true
		p.mu.Unlock()
		p.ResumeIf(func(C) bool { return true })
		p.epollFile.Close()
	}()
	stop := context.AfterFunc(ctx, func() { p.epollFile.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	raw, err := p.epollFile.SyscallConn()
	if err != nil {
		return
	}
	var events [128]syscall.EpollEvent
	for ctx.Err() == nil {
		p.epollFile.SetReadDeadline(p.nextExpiry(time.Now().Add(expiryDelayMax)))
		if ctx.Err() != nil {
			return
		}
		n := 0
		raw.Read(func(fd uintptr) bool {
			n, _ = syscall.EpollWait(int(fd), events[:], 0)
			return n > 0
		})
		p.resume(events[:max(n, 0)])
		// After its deadline, Read returns without a look at the connections. On a
		// busy machine, requests may have arrived in time, so look before closing.
		now := time.Now()
		for n = len(events); n == len(events); {
			n, _ = syscall.EpollWait(p.epollFD, events[:], 0)
			p.resume(events[:max(n, 0)])
		}
		p.expire(now)
	}
}

// resume resumes the connections of these events.
func (p *IdlePoller[C]) resume(events []syscall.EpollEvent) {
	for i := range events {
		p.mu.Lock()
		if e := p.byNumber[uint64(uint32(events[i].Fd))|uint64(events[i].Pad)<<32]; e != nil {
			p.takeLocked(e).Resume()
		}
		p.mu.Unlock()
	}
}

// nextExpiry returns when the first connection expires, at most by.
func (p *IdlePoller[C]) nextExpiry(by time.Time) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.queues {
		if q := &p.queues[i]; q.next != q && q.next.until.Before(by) {
			by = q.next.until
		}
	}
	return by
}

func (p *IdlePoller[C]) takeLocked(e *idleEntry[C]) C {
	e.previous.next, e.next.previous = e.next, e.previous
	e.previous, e.next = nil, nil
	delete(p.byNumber, e.number)
	p.control(e.conn, syscall.EPOLL_CTL_DEL, nil) // an error means that the socket is closed
	return e.conn
}

// expire ends the connections whose idle time is over.
func (p *IdlePoller[C]) expire(now time.Time) {
	var ended []C
	p.mu.Lock()
	for i := range p.queues {
		for q := &p.queues[i]; q.next != q && !q.next.until.After(now); {
			ended = append(ended, p.takeLocked(q.next))
		}
	}
	p.mu.Unlock()
	for _, c := range ended {
		c.Expire()
	}
}

// ResumeIf resumes the connections for which which returns true.
func (p *IdlePoller[C]) ResumeIf(which func(C) bool) {
	for _, c := range p.TakeIf(which) {
		c.Resume()
	}
}

// TakeIf returns the connections for which which returns true. They belong to
// the caller then.
func (p *IdlePoller[C]) TakeIf(which func(C) bool) (some []C) {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.queues {
		for q, e := &p.queues[i], p.queues[i].next; e != q; {
			if e = e.next; which(e.previous.conn) {
				some = append(some, p.takeLocked(e.previous))
			}
		}
	}
	return some
}
