package tcp

import (
	"errors"
	"io"
	"net"
	"sync"
)

// Buffer is the read buffer of a connection. It has no memory until data
// arrives.
type Buffer struct {
	Pool      *sync.Pool // of *[]byte: provides the memory
	BytesRead int64      // in all, to calculate the rate of the sender

	pooled *[]byte    // the memory from the pool; nil: none, or it was returned because buf has outgrown it
	from   *sync.Pool // of pooled
	buf    []byte
	r, w   int // buf[r:w] is unread
	kept   int // slices still point to the data before it, so this is never moved or overwritten
}

// ErrFull means that a buffer has reached its limit.
var ErrFull = errors.New("buffer full")

// pooledReader is a connection that takes a buffer only when there is data.
type pooledReader interface {
	readPooled(pool *sync.Pool) (lent *[]byte, n int, err error)
}

// Unread returns the data that has arrived but was not taken. It is valid until
// the next Fill.
func (b *Buffer) Unread() []byte { return b.buf[b.r:b.w] }

// Len returns the length of the unread data.
func (b *Buffer) Len() int { return b.w - b.r }

// Size returns the size of the memory.
func (b *Buffer) Size() int { return len(b.buf) }

// Full reports whether the last read filled the memory, so that there may be more
// data.
func (b *Buffer) Full() bool { return b.w == len(b.buf) }

// Take removes n bytes from the unread data.
func (b *Buffer) Take(n int) { b.r += n }

// Keep keeps the data that was taken. Slices of it stay valid until Forget or
// Release.
func (b *Buffer) Keep() { b.kept = b.r }

// Forget ends Keep.
func (b *Buffer) Forget() { b.kept = 0 }

// Reserve makes room for more data, and returns by how many bytes the memory has
// grown for this. Its size is at most limit.
func (b *Buffer) Reserve(limit int) (grown int, err error) {
	if b.r == b.w {
		b.r, b.w = b.kept, b.kept
	}
	if b.w == len(b.buf) && b.r > b.kept {
		b.w = b.kept + copy(b.buf[b.kept:], b.buf[b.r:b.w])
		b.r = b.kept
	}
	if b.buf == nil || b.w < len(b.buf) {
		return 0, nil
	}
	if len(b.buf) >= limit {
		return 0, ErrFull
	}
	larger := make([]byte, min(len(b.buf)+len(b.buf)/2, limit))
	copy(larger, b.buf[:b.w])
	grown = len(larger) - len(b.buf)
	if b.kept == 0 {
		b.returnPooled()
	}
	b.buf = larger
	return grown, nil
}

// Fill reads once from c. Call Reserve before.
func (b *Buffer) Fill(c net.Conn) error {
	if b.buf == nil {
		if d, ok := c.(pooledReader); ok {
			lent, n, err := d.readPooled(b.Pool)
			b.setPooled(lent, n)
			return err
		}
		b.setPooled(b.Pool.Get().(*[]byte), 0)
	}
	n, err := c.Read(b.buf[b.w:])
	b.w += n
	b.BytesRead += int64(n)
	if n > 0 {
		return nil // the next read returns the error again
	}
	if err == nil {
		return io.ErrNoProgress
	}
	return err
}

// setPooled sets memory from the pool that has n bytes of data; nil: none.
func (b *Buffer) setPooled(lent *[]byte, n int) {
	if lent == nil {
		return
	}
	b.pooled, b.from, b.buf = lent, b.Pool, *lent
	b.r, b.w, b.kept = 0, n, 0
	b.BytesRead += int64(n)
}

func (b *Buffer) returnPooled() {
	if b.pooled != nil {
		b.from.Put(b.pooled)
		b.pooled = nil
	}
}

// MoveTo moves the unread data into memory from another pool, where it must fit. No data may be kept.
func (b *Buffer) MoveTo(pool *sync.Pool) {
	lent := pool.Get().(*[]byte)
	n := copy(*lent, b.Unread())
	b.returnPooled()
	b.pooled, b.from, b.buf, b.r, b.w = lent, pool, *lent, 0, n
}

// Release returns the memory. Unread data is lost, and no slice may point into
// the memory any more.
func (b *Buffer) Release() {
	b.returnPooled()
	b.buf, b.r, b.w, b.kept = nil, 0, 0, 0
}

// ReleaseUnused returns the memory if it has no unread and no kept data.
func (b *Buffer) ReleaseUnused() {
	if b.r == b.w && b.kept == 0 {
		b.Release()
	}
}

// Replace replaces the content of the buffer by data, which becomes unread.
func (b *Buffer) Replace(data []byte) {
	if b.buf == nil && len(data) > 0 {
		b.setPooled(b.Pool.Get().(*[]byte), 0)
	}
	if len(data) > len(b.buf) {
		b.returnPooled()
		b.buf = make([]byte, len(data))
	}
	b.r, b.w, b.kept = 0, copy(b.buf, data), 0
}
