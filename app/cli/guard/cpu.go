package guard

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// cpuWatch tells a Jetway that hangs from one that only waits for the CPU. This happens on a busy host,
// above all in an upgrade, when there are two processes.
type cpuWatch struct {
	proc   string        // the folder with the processes; empty: /proc
	pid    int           // at the check before, if it failed; 0: it did not
	waited time.Duration // at that time
}

// starvedMin is how long threads must have waited for the CPU during a check to explain its failure.
const starvedMin = Timeout / 2

// isShort reports whether a check has failed because Jetway or this process did not get the CPU, or because
// another process has just taken over. Call it after each check. Only Linux knows the former.
func (w *cpuWatch) isShort(failed bool, pid int) bool {
	before := *w
	if w.pid = 0; !failed {
		return false
	}
	waited, runnable := w.threadsOf(pid)
	own, _ := w.threadsOf(os.Getpid())
	w.pid, w.waited = pid, waited+own
	return runnable || before.pid != 0 && (before.pid != pid || w.waited-before.waited >= starvedMin && !w.isStopped(pid))
}

// threadsOf returns how long the threads of a process have waited for the CPU so far, and whether one wants it now.
func (w *cpuWatch) threadsOf(pid int) (waited time.Duration, runnable bool) {
	threads, _ := filepath.Glob(filepath.Join(w.folderOf(pid), "task", "*"))
	for _, thread := range threads {
		var ran, delay int64
		text, _ := os.ReadFile(filepath.Join(thread, "schedstat")) // it may have ended
		fmt.Sscan(string(text), &ran, &delay)
		waited, runnable = waited+time.Duration(delay), runnable || stateOf(thread) == 'R'
	}
	return waited, runnable
}

func (w *cpuWatch) isStopped(pid int) bool { return stateOf(w.folderOf(pid))|0x20 == 't' }

func (w *cpuWatch) folderOf(pid int) string {
	return filepath.Join(cmp.Or(w.proc, "/proc"), fmt.Sprint(pid))
}

// stateOf returns the letter for the state of a process or thread; 0: it is not known.
func stateOf(folder string) byte {
	text, _ := os.ReadFile(filepath.Join(folder, "stat"))
	if _, afterName, _ := bytes.CutLast(text, []byte(") ")); len(afterName) > 0 { // its name can have any character
		return afterName[0]
	}
	return 0
}
