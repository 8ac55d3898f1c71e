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
	replaceForeignFiles(g.trackPath)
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

// replaceForeignFiles replaces the track files that this user may not write. If keepalived starts first, it
// creates them for root alone. It follows a file that is renamed to their place.
func replaceForeignFiles(track string) {
	start := time.Now()
	for _, f := range [...]struct{ path, text string }{{standby.PriorityLossFile(track), "0\n"}, {track, standby.TrackNotReady}} {
		if !isForeign(f.path) {
			continue
		}
		for ; isLocked(track); time.Sleep(20 * time.Millisecond) { // the script of keepalived locks it for a moment
			if time.Since(start) > trackLockTimeout { // the guard of another user has the files
				return
			}
		}
		files.ReplaceText(f.path, 0o600, time.Time{}, f.text) // if this fails, the next use of the file reports the error
	}
}

func isForeign(path string) bool {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		f.Close()
	}
	return errors.Is(err, fs.ErrPermission)
}

// isLocked reports whether a process has a lock on a file, which this one need not be able to open.
func isLocked(path string) bool {
	var s syscall.Stat_t
	locks, _ := os.ReadFile("/proc/locks") // without it, nothing is known
	return syscall.Stat(path, &s) == nil && strings.Contains(string(locks), fmt.Sprintf(":%d ", s.Ino))
}
