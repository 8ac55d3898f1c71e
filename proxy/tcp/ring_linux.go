package tcp

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ring makes many calls of send(2) and recv(2) with one system call, by io_uring(7). None of them may wait, so the kernel
// holds nothing when run returns, and any thread can make the next call. One goroutine uses it at a time.
type ring struct {
	fd                                     int
	queues, entries                        []byte // mapped from the kernel
	submitHead, submitTail, head, doneTail *uint32
	submissions                            []submission
	completions                            []completion
}

// submission is struct io_uring_sqe.
type submission struct {
	opcode, _ uint8
	_         uint16
	fd        int32
	_, addr   uint64
	len       uint32
	msgFlags  uint32
	index     uint64
	_         [3]uint64
}

// completion is struct io_uring_cqe.
type completion struct {
	index  uint64
	result int32
	_      uint32
}

// ringParams is struct io_uring_params.
type ringParams struct {
	submissions, completions, flags uint32
	_                               [7]uint32
	sq                              struct{ head, tail, _, _, _, _, array, _, _, _ uint32 }
	cq                              struct{ head, tail, _, _, _, entries, _, _, _, _ uint32 }
}

const (
	ringSize                 = 64
	ringSend, ringReceive    = 26, 27
	ringSubmitAll            = 1 << 7 // IORING_SETUP_SUBMIT_ALL; so it needs Linux 5.18, where MSG_DONTWAIT is reliable
	ringGetEvents            = 1
	ringSubmissionsMapOffset = 0x10000000
)

// newRing returns an error if the kernel, its settings or a container refuse io_uring.
func newRing() (_ *ring, err error) {
	p := ringParams{flags: ringSubmitAll}
	fd, _, errno := syscall.Syscall(unix.SYS_IO_URING_SETUP, ringSize, uintptr(unsafe.Pointer(&p)), 0)
	if errno != 0 {
		return nil, fmt.Errorf("io_uring_setup: %w", errno)
	}
	r := &ring{fd: int(fd)}
	defer func() {
		if err != nil {
			r.close()
		}
	}()
	const access = syscall.PROT_READ | syscall.PROT_WRITE
	size := max(p.sq.array+4*p.submissions, p.cq.entries+p.completions*uint32(unsafe.Sizeof(completion{})))
	if r.queues, err = syscall.Mmap(r.fd, 0, int(size), access, syscall.MAP_SHARED); err == nil {
		r.entries, err = syscall.Mmap(r.fd, ringSubmissionsMapOffset, int(p.submissions)*int(unsafe.Sizeof(submission{})), access, syscall.MAP_SHARED)
	}
	if err != nil {
		return nil, fmt.Errorf("mmap of io_uring: %w", err)
	}
	at := func(offset uint32) *uint32 { return (*uint32)(unsafe.Pointer(&r.queues[offset])) }
	r.submitHead, r.submitTail, r.head, r.doneTail = at(p.sq.head), at(p.sq.tail), at(p.cq.head), at(p.cq.tail)
	for i := range p.submissions {
		*at(p.sq.array + 4*i) = i
	}
	r.submissions = unsafe.Slice((*submission)(unsafe.Pointer(&r.entries[0])), p.submissions)
	r.completions = unsafe.Slice((*completion)(unsafe.Pointer(&r.queues[p.cq.entries])), p.completions)
	return r, r.try()
}

// try sends a byte through the ring. A filter of system calls can allow its setup, but not its use.
func (r *ring) try() error {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(pair[0])
	defer syscall.Close(pair[1])
	in, out := &op{fd: int32(pair[0]), buf: make([]byte, 2)}, &op{fd: int32(pair[1]), buf: []byte{1}, sends: true}
	if r.run([]*op{out, in}) != 2 || out.n != 1 || in.n != 1 {
		return errors.New("io_uring cannot send and receive")
	}
	return nil
}

// run makes the calls of at most ringSize operations, and returns for how many of the first ones it did.
func (r *ring) run(ops []*op) int {
	begin := *r.submitTail
	for i, o := range ops {
		e := submission{opcode: ringReceive, fd: o.fd, addr: uint64(uintptr(unsafe.Pointer(&o.buf[0]))), len: uint32(len(o.buf)), msgFlags: syscall.MSG_DONTWAIT, index: uint64(i)}
		if o.sends {
			e.opcode, e.msgFlags = ringSend, o.flags|syscall.MSG_DONTWAIT|syscall.MSG_NOSIGNAL
		}
		r.submissions[(begin+uint32(i))%ringSize] = e
	}
	atomic.StoreUint32(r.submitTail, begin+uint32(len(ops)))
	syscall.RawSyscall6(unix.SYS_IO_URING_ENTER, uintptr(r.fd), uintptr(len(ops)), 0, 0, 0, 0) // submitHead tells the result
	taken := atomic.LoadUint32(r.submitHead) - begin
	atomic.StoreUint32(r.submitTail, begin+taken)
	head := *r.head
	for atomic.LoadUint32(r.doneTail)-head < taken { // the kernel was short of memory; it still has the buffers
		syscall.Syscall6(unix.SYS_IO_URING_ENTER, uintptr(r.fd), 0, uintptr(taken), ringGetEvents, 0, 0)
	}
	for range taken {
		c := r.completions[head%uint32(len(r.completions))]
		o := ops[c.index]
		o.n, o.errno = int(max(c.result, 0)), syscall.Errno(max(-c.result, 0))
		head++
	}
	atomic.StoreUint32(r.head, head)
	return int(taken)
}

func (r *ring) close() {
	for _, mapped := range [...][]byte{r.queues, r.entries} {
		if mapped != nil {
			syscall.Munmap(mapped)
		}
	}
	syscall.Close(r.fd)
}
