package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"jetway/app/config"
	"jetway/app/usage"
	"jetway/internal/files"
	"jetway/internal/store"
)

// lockFile is the file whose lock says that a process uses the folder for state. It has a byte while that process stops.
const lockFile = "lock"

var errStateInUse = errors.New("another Jetway runs with state_dir")

// lockStateDir creates the folder for state and locks it. Two processes that
// use the same folder would damage each other's state. The lock ends with the
// process.
func lockStateDir(dir string) (*os.File, error) {
	if dir == "" {
		return nil, errors.New("there is no folder for state; set loadbalancer.state_dir")
	}
	if err := files.CreateFolder(dir); err != nil {
		return nil, fmt.Errorf("cannot create state_dir: %w", err)
	}
	// If root starts Jetway, a link must not give another file to the owner of the folder.
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot use state_dir: %w", err)
	}
	files.GiveToFolderOwner(lock)
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		lock.Close()
		return nil, fmt.Errorf("%w %q; stop it, or give each a different loadbalancer.name and state_dir", errStateInUse, dir)
	}
	lock.Truncate(0) // after an error, a second process waits in vain
	return lock, nil
}

// checkWritable returns an error if this process may not save files in a folder for state. A full disk is none: the
// folder still has all that was confirmed, and Jetway saves the rest when there is room.
func checkWritable(dir string) error {
	for _, path := range []string{dir, filepath.Join(dir, store.FolderName), filepath.Join(dir, usage.Folder)} {
		err := unix.Faccessat(unix.AT_FDCWD, path, unix.W_OK|unix.X_OK, unix.AT_EACCESS)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("cannot write to %q: %w", path, err)
		}
	}
	return nil
}

// errNeedsState adds to the reason for which there is no folder why that stops a configuration.
func errNeedsState(reason error) error {
	return fmt.Errorf("%w; with stored tenants, API keys or quotas, Jetway needs a loadbalancer.state_dir "+
		"that it can write and that no other process uses", reason)
}

// followState gives the next configuration no folder if the process has none. It must not begin to need one then.
func followState(old, next *config.Config) error {
	if old.StateDir != "" {
		return nil
	}
	if next.DisableStateDir(); next.NeedsState() && !old.NeedsState() {
		return errNeedsState(errors.New(`this process runs without its folder, so the change needs "jetway upgrade"`))
	}
	return nil
}

// isLockOf reports whether a lock, which can be nil, is that of the folder that has this path now.
func isLockOf(lock *os.File, dir string) bool {
	own, err := lock.Stat()
	path, otherErr := os.Stat(filepath.Join(dir, lockFile))
	return dir != "" && err == nil && otherErr == nil && os.SameFile(own, path)
}

// noteStopping lets the next process wait for the lock, which can be nil. This needs no room on the disk.
func noteStopping(lock *os.File) { lock.Truncate(1) }

// noteReplaced lets a start wait for this process, which shares the lock with its successor: if that one dies while this one is
// frozen, nobody serves. The mark is a lock of the other kind, which belongs to the process and ends when it closes the file.
func noteReplaced(lock *os.File) {
	syscall.FcntlFlock(lock.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_RDLCK}) // after an error, a start does not wait
}

func hasReplacedProcess(dir string) bool {
	lock, err := os.Open(filepath.Join(dir, lockFile))
	if err != nil {
		return false
	}
	defer lock.Close()
	held := syscall.Flock_t{Type: syscall.F_WRLCK}
	return syscall.FcntlFlock(lock.Fd(), syscall.F_GETLK, &held) == nil && held.Type == syscall.F_RDLCK
}

// stopMargin is how much longer than timeouts.drain a start waits for the end of a stop.
const stopMargin = time.Minute

// deathMargin is how long a start waits for any other process, which can have been killed a moment ago.
const deathMargin = time.Second

// AwaitStop waits while the process that has locked a folder finishes its requests. Its ports are free by then, so this one
// would serve without its tenants and orders.
func AwaitStop(cfg *config.Config, log zerolog.Logger) (hasWaited bool) {
	for end := time.Now().Add(cfg.Proxy.Timeouts.Drain + stopMargin); isStopping(cfg.StateDir, cfg.File) && time.Now().Before(end); hasWaited = true {
		if !hasWaited {
			log.Info().Str("state_dir", cfg.StateDir).Msg("waiting for the previous process, which is stopping")
		}
		time.Sleep(20 * time.Millisecond)
	}
	for end := time.Now().Add(deathMargin); cfg.StateDir != "" && isLocked(cfg.StateDir) && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
	}
	return hasWaited
}

func isStopping(dir, file string) bool {
	info, err := os.Stat(filepath.Join(dir, lockFile))
	if dir == "" || err != nil {
		return false
	}
	return (info.Size() > 0 || hasReplacedProcess(dir)) && isLocked(dir)
}

// isLocked reports whether a process uses a folder for state. It holds the lock for a moment, in which no other can get it.
func isLocked(dir string) bool {
	lock, err := os.Open(filepath.Join(dir, lockFile))
	if err != nil {
		return false
	}
	defer lock.Close()
	return syscall.Flock(int(lock.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) == syscall.EWOULDBLOCK
}
