package harness

import (
	"testing"
	"time"
	"unsafe"
)

// Stepped returns what time.Now would have returned in place of now, if the time of day had been set by whole seconds.
// The monotonic clock is the same. It does not work within synctest.
func Stepped(t testing.TB, now time.Time, by time.Duration) time.Time {
	t.Helper()
	next := now.Add(by)
	(*[2]int64)(unsafe.Pointer(&next))[1] -= int64(by) // package time cannot make such a value
	if next.Sub(now) != 0 || next.Round(0).Sub(now) != by {
		t.Fatal("time.Time has another layout")
	}
	return next
}
