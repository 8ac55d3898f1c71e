package harness

import (
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// Most tests wait most of the time, so many must run together to use the machine. But if too many compute at once, a
// program gets no turn for seconds, and its time limits end requests. So a test begins only when the processors have room.
const (
	threadsPerProcessor = 2 // that may want to run when a test begins
	testsAtLeast        = 2 // of a package run however busy the machine is
	roomPoll            = 15 * time.Millisecond
	// After roomTime, a test no longer counts. Its parallel subtests can be waiting for the tests that wait for room.
	roomTime = 30 * time.Second
)

var room struct {
	door    sync.Mutex           // held by the test that is next
	mu      sync.Mutex           // guards running
	running map[string]time.Time // since when
}

// AwaitRoom returns when the test may begin; at once if it or a test above it has begun. The functions with which
// tests get ports and start programs call it.
func AwaitRoom(t testing.TB) {
	if hasBegun(t.Name()) {
		return
	}
	room.door.Lock()
	defer room.door.Unlock()
	for calm := 0; calm < 3 && begun() >= testsAtLeast; time.Sleep(roomPoll) {
		if calm++; isBusy() {
			calm = 0
		}
	}
	room.mu.Lock()
	defer room.mu.Unlock()
	if room.running == nil {
		room.running = map[string]time.Time{}
	}
	room.running[t.Name()] = time.Now()
	t.Cleanup(func() {
		room.mu.Lock()
		defer room.mu.Unlock()
		delete(room.running, t.Name())
	})
}

func begun() (n int) {
	room.mu.Lock()
	defer room.mu.Unlock()
	for _, since := range room.running {
		if time.Since(since) < roomTime {
			n++
		}
	}
	return n
}

func hasBegun(name string) bool {
	room.mu.Lock()
	defer room.mu.Unlock()
	for other := range room.running {
		if strings.HasPrefix(name+"/", other+"/") {
			return true
		}
	}
	return false
}

// isBusy reports whether too many threads of the whole machine want to run. Only Linux tells.
func isBusy() bool {
	stat, _ := os.ReadFile("/proc/stat")
	_, rest, _ := strings.Cut(string(stat), "\nprocs_running ")
	count, _, _ := strings.Cut(rest, "\n")
	threads, _ := strconv.Atoi(count)
	return threads-1 > threadsPerProcessor*strings.Count(string(stat), "\ncpu") // one is this thread
}
