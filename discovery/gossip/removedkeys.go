package gossip

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"jetway/discovery/announce"
	"jetway/internal/files"
)

// This file keeps a key that a rotation has removed from coming back with a key file that has only gained the new one.

const (
	// removedKeysFile has a fingerprint in each line, the oldest first.
	removedKeysFile = "gossip.removed"
	removedKeysMax  = 32
)

func (k *keyring) removedPath() string {
	return filepath.Join(filepath.Dir(k.storedPath), removedKeysFile)
}

func (k *keyring) readRemoved() {
	text, _, _ := announce.ReadFile(k.removedPath(), keyFileSizeMax) // without it, the key file counts as it is
	k.removed = strings.Fields(string(text))
}

// rememberRemoved notes a change of the pool's keys. One that is installed again counts again.
func (k *keyring) rememberRemoved(before, now [][]byte) {
	next := slices.DeleteFunc(slices.Clone(k.removed), func(fingerprint string) bool {
		return slices.ContainsFunc(now, func(key []byte) bool { return Fingerprint(key) == fingerprint })
	})
	for _, key := range before {
		if !hasKey(now, key) {
			next = append(next, Fingerprint(key))
		}
	}
	if next = next[max(len(next)-removedKeysMax, 0):]; slices.Equal(next, k.removed) {
		return
	}
	if k.removed = next; k.storedPath != "" {
		files.ReplaceText(k.removedPath(), 0o600, time.Time{}, strings.Join(next, "\n")+"\n") // save reports a disk that fails
	}
}

// withoutRemoved returns the keys of a key file that count. If it has only removed ones, the operator is going back.
func (k *keyring) withoutRemoved(inFile [][]byte) [][]byte {
	isRemoved := func(key []byte) bool { return slices.Contains(k.removed, Fingerprint(key)) }
	rest := slices.DeleteFunc(slices.Clone(inFile), isRemoved)
	if len(rest) == 0 || len(rest) == len(inFile) {
		return inFile
	}
	k.log.Warn().Str("key", Fingerprint(inFile[slices.IndexFunc(inFile, isRemoved)])).Str("key_file", k.keyFile).
		Msg("key_file still has a gossip key that was removed; delete its line")
	return rest
}
