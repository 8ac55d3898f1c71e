package files

import (
	"os"

	"golang.org/x/sys/unix"
)

// birth returns when a file was made, in Unix nanoseconds; 0: its file system does not say.
func birth(f *os.File) int64 {
	var s unix.Statx_t
	if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &s) != nil || s.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return s.Btime.Sec*1e9 + int64(s.Btime.Nsec)
}
