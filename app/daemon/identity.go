package daemon

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"jetway/internal/files"
	"jetway/internal/store"
)

// nodeFile has the digits of nodeName.
const nodeFile = "node"

// lockFile is the file whose lock says that a process uses the folder for state.
const lockFile = "lock"

// nodeName returns the name in the gossip pool: label and eight hexadecimal
// digits. The digits are made once and stored in stateDir. Without stateDir, or while
// its disk is full, they are new at each start, but not in an upgrade: before is the
// name of the process that this one replaces; empty: none.
func nodeName(label, stateDir, before string) string {
	path := filepath.Join(stateDir, nodeFile)
	if stateDir != "" {
		kept, _ := os.ReadFile(path)
		if digits := strings.TrimSpace(string(kept)); regexp.MustCompile(`^[0-9a-f]{8}$`).MatchString(digits) {
			return label + "-" + digits
		}
	}
	digits := before[strings.LastIndexByte(before, '-')+1:]
	if digits == "" && stateDir != "" { // the file can be damaged, or the disk was full; with other digits, usage would count twice
		s := store.New(store.Options{})
		s.Read(&store.Folder{Path: filepath.Join(stateDir, store.FolderName), ReadOnly: true})
		digits = s.NodeOfFolder()[strings.LastIndexByte(s.NodeOfFolder(), '-')+1:]
	}
	if digits == "" {
		var fresh [4]byte
		rand.Read(fresh[:]) // never fails, says its documentation
		digits = hex.EncodeToString(fresh[:])
	}
	if stateDir != "" {
		files.KeepDamaged(path) // if it is there at all
		files.ReplaceText(path, 0o600, time.Time{}, digits+"\n")
	}
	return label + "-" + digits
}

// checkReadable returns an error if a file of the folder for state is there, but cannot be read. Unlike a damaged one, it can
// still have its content, so nothing may replace it.
func checkReadable(stateDir, name string) error {
	if stateDir == "" {
		return nil
	}
	f, err := os.Open(filepath.Join(stateDir, name))
	if err == nil {
		defer f.Close()
		_, err = f.Read(make([]byte, 4096))
	}
	if err == nil || err == io.EOF || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return fmt.Errorf("cannot read saved state: %w; let Jetway read the file, or move it away to start without it", err)
}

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
		return nil, fmt.Errorf("%w %q; stop it, or give each a different loadbalancer.name", errStateInUse, dir)
	}
	return lock, nil
}
