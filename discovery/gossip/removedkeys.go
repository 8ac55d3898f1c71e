package gossip

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"jetway/internal/files"
)

// This file keeps a key that a rotation has removed from coming back with a key file that has only gained the new one.

// removedKeysFile has a fingerprint in each line.
const removedKeysFile = "gossip.removed"

func (k *keyring) removedPath() string {
	return filepath.Join(filepath.Dir(k.storedPath), removedKeysFile)
}

func (k *keyring) noteRemoved(fingerprint string) {
	if !slices.Contains(k.removed, fingerprint) {
		k.removed = append(k.removed, fingerprint)
	}
}

// saveRemoved stores which keys of the key file the pool has lost. One that is installed again counts again. After an error,
// the next call saves them.
func (k *keyring) saveRemoved() {
	k.removed = slices.DeleteFunc(k.removed, func(fingerprint string) bool { return hasFingerprint(k.lastKeys, fingerprint) })
	text := strings.Join(k.removed, "\n")
	if k.storedPath != "" && text != k.savedRemoved && files.ReplaceText(k.removedPath(), 0o600, time.Time{}, text) == nil {
		k.savedRemoved = text
	}
}

func hasFingerprint(keys [][]byte, fingerprint string) bool {
	return slices.ContainsFunc(keys, func(key []byte) bool { return Fingerprint(key) == fingerprint })
}

// withoutRemoved returns the keys of a key file that count. If it has only removed ones, the operator is going back. So is one who
// deletes a line, and adds it again.
func (k *keyring) withoutRemoved(inFile [][]byte) [][]byte {
	k.removed = slices.DeleteFunc(k.removed, func(fingerprint string) bool { return !hasFingerprint(inFile, fingerprint) })
	isRemoved := func(key []byte) bool { return slices.Contains(k.removed, Fingerprint(key)) }
	rest := slices.DeleteFunc(slices.Clone(inFile), isRemoved)
	if len(rest) == 0 || len(rest) == len(inFile) {
		k.removed = nil
		return inFile
	}
	k.log.Warn().Str("key", Fingerprint(inFile[slices.IndexFunc(inFile, isRemoved)])).Str("key_file", k.keyFile).
		Msg("key_file still has a gossip key that was removed; delete its line")
	return rest
}
