package session

import (
	"runtime"
	"syscall"
	"unsafe"
)

const (
	hugePage = 2 << 20
	// hugeFrom is the size from which memory uses huge pages. Smaller regions with
	// few sessions would waste memory with them.
	hugeFrom = 32 << 20
)

// allocateOffHeap allocates n values directly from the system, not from the Go
// heap.
//
// They have no pointers, and on the heap they would double the memory that the
// garbage collector lets grow. The values are zero and use no memory until they
// are written. Huge pages halve the time of a lookup among millions of
// sessions. If the system refuses, reserve uses the heap. The memory is
// released together with the Store.
func (s *Store) allocateOffHeap[T entry | cell](n int) []T {
	var zero T
	size := n * int(unsafe.Sizeof(zero))
	b, err := syscall.Mmap(-1, 0, size+hugePage, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return make([]T, n)
	}
	runtime.AddCleanup(s, func(b []byte) { syscall.Munmap(b) }, b) // no one could handle an error here
	skip := -int(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) & (hugePage - 1)
	aligned := b[skip : skip+size]
	if size >= hugeFrom {
		syscall.Madvise(aligned, syscall.MADV_HUGEPAGE) // optional: without it, lookups are slower
	}
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(aligned))), n)
}
