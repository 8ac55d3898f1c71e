package guard

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"jetway/app/standby"
	"jetway/internal/files"
)

// trackLockTimeout is how long a guard waits for the track file.
const trackLockTimeout = time.Second

// lockTrackFile locks the track file for this process and for Jetway.
func (g *guard) lockTrackFile() error {
	if !isLocked(g.trackPath) { // else the guard of another user has the files
		replaceIfForeign(g.trackPath, standby.TrackNotReady)
		replaceIfForeign(standby.PriorityLossFile(g.trackPath), "0\n")
	}
	lock, err := standby.OpenTrackFile(g.trackPath)
	if err != nil {
		return err
	}
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) { // an earlier one may be ending
		err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if !errors.Is(err, syscall.EWOULDBLOCK) || time.Since(start) > trackLockTimeout {
			break
		}
	}
	if err != nil {
		lock.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return fmt.Errorf("another \"jetway guard\" uses track file %q; stop it first, or set standby.track_file", g.trackPath)
		}
		return fmt.Errorf("cannot lock track file %q: %w", g.trackPath, err)
	}
	if err := lock.Chmod(0o600); err != nil { // who can read a file can lock it
		g.log.Warn().Err(err).Msg("other users can lock the track file; keepalived would then believe that a dead Jetway still works")
	}
	g.lock = lock
	return nil
}

// replaceIfForeign replaces a track file that this user may not write. If keepalived starts first, it
// creates the files for root alone. It follows a file that is renamed to their place.
func replaceIfForeign(path, text string) {
	if f, err := os.OpenFile(path, os.O_WRONLY, 0); err == nil {
		f.Close()
	} else if errors.Is(err, fs.ErrPermission) {
		files.ReplaceText(path, 0o600, time.Time{}, text) // if this fails, the next use of the file reports the error
	}
}

// isLocked reports whether a process has a lock on a file, which this one need not be able to open.
func isLocked(path string) bool {
	var s syscall.Stat_t
	locks, _ := os.ReadFile("/proc/locks") // without it, nothing is known
	return syscall.Stat(path, &s) == nil && strings.Contains(string(locks), fmt.Sprintf(":%d ", s.Ino))
}
