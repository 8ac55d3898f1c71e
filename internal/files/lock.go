package files

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// ErrLocked means that LockFoldersOf has waited in vain.
var ErrLocked = errors.New("another command is changing a file there")

// LockFoldersOf waits until no other process edits some files, for at most wait; 0: without a limit. It locks the folders
// in which Replace writes them, because a lock on a file itself would be lost when the file is replaced.
func LockFoldersOf(wait time.Duration, paths ...string) (unlock func(), err error) {
	var dirs []string
	for _, path := range paths {
		dirs = append(dirs, folderOf(path))
	}
	slices.Sort(dirs) // so that no two processes wait for each other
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

// folderOf returns the folder of a file, which need not exist, without symbolic links.
func folderOf(path string) string {
	target, _ := targetOf(path) // a write reports the error
	dir := filepath.Dir(cmp.Or(target, path))
	if wd, err := syscall.Getwd(); err == nil && !filepath.IsAbs(dir) { // unlike os.Getwd, it has no links
		dir = filepath.Join(wd, dir)
	}
	if target, err := filepath.EvalSymlinks(dir); err == nil {
		return target
	}
	return dir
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
