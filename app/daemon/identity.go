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
	"time"

	"jetway/app/usage"
	"jetway/internal/files"
	"jetway/internal/store"
)

// nodeFile has the digits of nodeName.
const nodeFile = "node"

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

// checkStateReadable returns an error if a start would lack the name or the orders that a folder can have. A folder that this
// user cannot even see counts as none, because the default can be in the home of another user.
func checkStateReadable(stateDir string) error {
	for _, dir := range []string{stateDir, filepath.Join(stateDir, store.FolderName), filepath.Join(stateDir, usage.Folder)} {
		if err := checkLink(dir); err != nil && stateDir != "" {
			return err
		}
	}
	if info, err := os.Stat(stateDir); err != nil || !info.IsDir() {
		return nil
	}
	err := checkReadable(stateDir, nodeFile)
	if closed := store.CheckReadable(filepath.Join(stateDir, store.FolderName)); err == nil && closed != nil {
		return errUnreadable(closed)
	}
	return err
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
		return checkLink(filepath.Join(stateDir, name))
	}
	return errUnreadable(err)
}

// checkLink returns an error for a link that leads nowhere, as to a volume that is not mounted.
func checkLink(path string) error {
	target, notLink := os.Readlink(path)
	if _, err := os.Stat(path); notLink == nil && err != nil {
		return errUnreadable(fmt.Errorf("%q is a link to %q: %w", path, target, errors.Unwrap(err)))
	}
	return nil
}

func errUnreadable(err error) error {
	return fmt.Errorf("cannot read saved state: %w; let Jetway read the file, or move it away to start without it", err)
}
