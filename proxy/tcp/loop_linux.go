package tcp

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Loops are event loops for Sockets, one for each core.
//
// Requests stay ordinary goroutines, so they can block anywhere. A loop only does their waiting, and their system calls
// while there are many. It is a goroutine itself, which the runtime wakes when its epoll instance has events. It then
// reads for all that wait, and lets them run. They leave what they want to write, and the loop sends it all together
// with its next reads. If there is little to do, or other cores are free, they write themselves, so nothing waits for a
// batch to fill.
//
// Events are only hints, so one for a descriptor that was closed and used again does no harm.
type Loops struct {
	all     []*loop
	next    atomic.Uint32
	sockets []atomic.Pointer[socketPage] // by descriptor
	ops     sync.Pool                    // of *op
	epoch   time.Time                    // deadlines are relative to it
	mode    Mode
	reason  error // why mode is not the wanted one; nil: it is
	running sync.WaitGroup
	closed  atomic.Bool
}

type socketPage [1024]atomic.Pointer[Socket]

type loop struct {
	*Loops
	file     *os.File // of epollFD
	epollFD  int
	kickFD   int   // an eventfd, see turn
	ring     *ring // nil: none
	stopping atomic.Bool

	mu       sync.Mutex // guards all below
	collects bool       // it will look at sends before it sleeps
	sends    []*op

	events [256]syscall.EpollEvent
	reads  []*op // whose sockets have events, the oldest first; those before head are done
	head   int
	batch  []*op
	passes []*op // see relay
	spare  []*op // memory for sends
}

const (
	// batchMin is the number of goroutines from which it pays to collect their writes.
	batchMin = 3
	// batchedMax is the largest write for a batch. A larger one costs much more than its system call.
	batchedMax = 16 << 10
	// turnReads is how many reads a loop makes before their goroutines run, so that the data is still in the CPU's cache then.
	turnReads = ringSize
	// pollsMax limits how often a loop asks for more events in one turn.
	pollsMax = 64
	// turnsMax is how many turns a busy loop takes before the runtime looks at its other descriptors.
	turnsMax = 8
	// descriptorsMax limits the table of sockets. Higher descriptors stay with package net.
	descriptorsMax = 1 << 22
	edgeTriggered  = 1 << 31
)

// NewLoops starts the loops for a process with this many descriptors. It returns nil for the mode Runtime, and with the
// cause if the system refuses them.
func NewLoops(mode Mode, descriptors uint64) (*Loops, error) {
	if mode == Runtime {
		return nil, nil
	}
	ls := &Loops{mode: Ring, epoch: time.Now(), sockets: make([]atomic.Pointer[socketPage], descriptorsMax/len(socketPage{}))}
	ls.ops.New = func() any { return &op{wake: make(chan struct{}, 1)} }
	if mode == Epoll {
		ls.mode = Epoll
	}
	for range LoopCount(descriptors) {
		l, err := ls.newLoop()
		if err != nil {
			ls.Close()
			return nil, err
		}
		ls.all = append(ls.all, l)
		ls.running.Go(l.run)
	}
	return ls, nil
}

// LoopCount returns the number of loops. Each needs three descriptors.
func LoopCount(descriptors uint64) int {
	return int(max(min(uint64(runtime.GOMAXPROCS(0)), descriptors/512), 1))
}

func (ls *Loops) newLoop() (l *loop, err error) {
	l = &loop{Loops: ls}
	if l.epollFD, err = syscall.EpollCreate1(syscall.EPOLL_CLOEXEC); err != nil {
		return nil, fmt.Errorf("epoll_create1: %w", err)
	}
	err = syscall.SetNonblock(l.epollFD, true) // so that the runtime watches it
	l.file = os.NewFile(uintptr(l.epollFD), "event loop")
	if err = errors.Join(err, l.file.SetReadDeadline(time.Time{})); err == nil {
		l.kickFD, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	}
	if err != nil {
		l.file.Close()
		return nil, fmt.Errorf("cannot make an event loop: %w", err)
	}
	if err = l.control(syscall.EPOLL_CTL_ADD, int32(l.kickFD), syscall.EPOLLIN); err != nil {
		l.close()
		return nil, err
	}
	if ls.mode == Ring {
		if l.ring, ls.reason = newRing(); ls.reason != nil {
			ls.mode = Epoll
		}
	}
	return l, nil
}

// Mode returns what runs, and why that is not io_uring although it was wanted.
func (ls *Loops) Mode() (_ Mode, reason error) {
	if ls == nil {
		return Runtime, nil
	}
	return ls.mode, ls.reason
}

// Close closes all sockets, and ends the loops. A later one fails when it has to wait.
func (ls *Loops) Close() {
	if ls == nil || ls.closed.Swap(true) { // a second time, its descriptors may belong to others
		return
	}
	for i := range ls.sockets {
		for k, page := 0, ls.sockets[i].Load(); page != nil && k < len(page); k++ {
			if s := page[k].Load(); s != nil {
				s.Close()
			}
		}
	}
	for _, l := range ls.all {
		l.stopping.Store(true)
		l.kick()
	}
	ls.running.Wait()
	for _, l := range ls.all {
		l.close()
	}
}

func (l *loop) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.file.Close()
	syscall.Close(l.kickFD)
	if l.epollFD = -1; l.ring != nil {
		l.ring.close()
	}
}

// slot returns the place of a descriptor below descriptorsMax.
func (ls *Loops) slot(fd int32) *atomic.Pointer[Socket] {
	page := &ls.sockets[int(fd)/len(socketPage{})]
	if page.Load() == nil {
		page.CompareAndSwap(nil, new(socketPage))
	}
	return &page.Load()[int(fd)%len(socketPage{})]
}

func (l *loop) control(operation int, fd int32, events uint32) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return os.NewSyscallError("epoll_ctl", syscall.EpollCtl(l.epollFD, operation, int(fd), &syscall.EpollEvent{Events: events | edgeTriggered, Fd: fd}))
}

// kick makes an event.
func (l *loop) kick() {
	one := uint64(1)
	syscall.RawSyscall(syscall.SYS_WRITE, uintptr(l.kickFD), uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
}

func (l *loop) run() {
	if raw, err := l.file.SyscallConn(); err == nil { // the file is open
		raw.Read(func(uintptr) bool { return l.turns() })
	}
}

// turns works until the loop can sleep, and reports whether it must end.
func (l *loop) turns() (end bool) {
	for n := 1; ; n++ {
		busy := l.turn()
		stopping := l.stopping.Load()
		l.mu.Lock()
		l.collects = busy && !stopping
		busy = l.collects || len(l.sends) > 0 || len(l.reads) > 0
		l.mu.Unlock()
		switch {
		case !busy:
			return stopping
		case n >= turnsMax: // the runtime polls only if no goroutine can run; the event makes sure that it wakes the loop
			l.kick()
			return false
		}
		runtime.Gosched()
	}
}

// turn handles the events and the collected writes, and reports whether there were many.
func (l *loop) turn() (busy bool) {
	l.mu.Lock()
	sends := l.sends
	l.sends = l.spare
	l.mu.Unlock()
	sawAll := l.handleEvents()
	for _, o := range sends {
		// The events are newer than the write, so they replace the look at a connection that must be silent.
		if o.ifSilent && (!sawAll || o.socket.MayHaveInput()) {
			o.socket.endUse()
			o.wake <- struct{}{}
		} else {
			l.batch = append(l.batch, o)
		}
	}
	l.execute(l.batch, func(o *op) { o.socket.endWrite(o) })
	reads := l.reads[l.head:min(l.head+turnReads, len(l.reads))]
	for _, o := range reads {
		o.lend()
	}
	l.execute(reads, func(o *op) {
		if o.socket.endRead(o); o.beginPass() {
			l.passes = append(l.passes, o)
		} else {
			o.wake <- struct{}{}
		}
	})
	l.execute(l.passes, (*op).endPass)
	if l.head += len(reads); 2*l.head >= len(l.reads) {
		l.reads, l.head = slices.Delete(l.reads, 0, l.head), 0
	}
	busy = !sawAll || len(reads)-len(l.passes)+len(sends) >= batchMin
	clear(l.passes)
	clear(l.batch)
	clear(sends)
	l.passes, l.batch, l.spare = l.passes[:0], l.batch[:0], sends[:0]
	return busy
}

// handleEvents gives the sockets their events, and reports whether these were all.
func (l *loop) handleEvents() (sawAll bool) {
	for range pollsMax {
		n := l.poll()
		for _, e := range l.events[:n] {
			if s := l.slot(e.Fd).Load(); s != nil {
				if o := s.handle(e.Events); o != nil {
					l.reads = append(l.reads, o)
				}
			}
		}
		if n < len(l.events) {
			return true
		}
	}
	return false
}

func (l *loop) poll() int {
	for {
		n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(l.epollFD), uintptr(unsafe.Pointer(&l.events)), uintptr(len(l.events)), 0, 0, 0)
		if errno == 0 {
			return int(n)
		} else if errno != syscall.EINTR {
			panic("BUG: epoll_wait: " + errno.Error())
		}
	}
}

// execute makes the system calls, and calls end after each.
func (l *loop) execute(list []*op, end func(*op)) {
	for ops := range slices.Chunk(list, ringSize) {
		done := 0
		if l.ring != nil && len(ops) > 1 {
			done = l.ring.run(ops)
		}
		for i, o := range ops {
			if i >= done {
				o.call()
			}
			end(o)
		}
	}
}

// collect takes a write, unless the loop is about to sleep.
func (l *loop) collect(o *op) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.collects {
		l.sends = append(l.sends, o)
	}
	return l.collects
}
