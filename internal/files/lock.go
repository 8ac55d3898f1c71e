package files

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"
)

// ErrLocked means that LockFolders has waited in vain.
var ErrLocked = errors.New("another command is changing a file there")

// LockFolders waits until no other process edits the files of some folders, for at most wait; 0: without a limit. A lock
// on a file itself would be lost when the file is replaced.
func LockFolders(wait time.Duration, dirs ...string) (unlock func(), err error) {
	var locked []*os.File
	var infos []os.FileInfo
	unlock = func() {
		for _, f := range locked {
			syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // a child that is being started can have a copy
			f.Close()
		}
	}
	for _, dir := range dirs {
		info, _ := os.Stat(dir) // Open reports an error
		if slices.ContainsFunc(infos, func(other os.FileInfo) bool { return os.SameFile(info, other) }) {
			continue
		}
		f, err := os.Open(dir)
		if err == nil {
			locked, infos = append(locked, f), append(infos, info)
			err = lock(f, wait)
		}
		if err != nil {
			unlock()
			return nil, fmt.Errorf("cannot lock %q: %w", dir, err)
		}
	}
	return unlock, nil
}

func lock(f *os.File, wait time.Duration) error {
	if wait == 0 {
		return syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
	}
	for end := time.Now().Add(wait); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != syscall.EWOULDBLOCK {
			return err
		}
	}
	return ErrLocked
}
