package attacks

import (
	"runtime"
	"syscall"

	"jetway/test/harness"
)

// lowPriority gives the calling goroutine a thread that runs only when the processors
// have nothing else to do. The thread ends with the goroutine.
//
// Only the long form, which compares times, needs that. On a busy machine, the garbage collector waits for such a
// thread, and all other tests wait with it.
func lowPriority() {
	if !harness.Long() {
		return
	}
	runtime.LockOSThread()
	syscall.Setpriority(syscall.PRIO_PROCESS, 0, 19) // of this thread; without the right to do so, it stays as it is
}
