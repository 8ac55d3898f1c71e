package gossip

import (
	"bytes"
	"os"
	"slices"
	"strings"

	"jetway/discovery/announce"
)

// This file takes over the changes of keys that the old process confirms during an upgrade.

// catchUp takes the keys that another process has stored since newKeyring. In an upgrade, that one has been in the pool until now.
func (k *keyring) catchUp() error {
	if k == nil || k.storedPath == "" {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	defer k.keepSpare()
	if err := k.catchUpOnRemoved(); err != nil {
		return err
	}
	text, _, err := announce.ReadFile(k.storedPath, keyFileSizeMax)
	var keys [][]byte
	switch {
	case k.damaged || string(text) == k.savedText:
	case os.IsNotExist(err): // the pool has the keys of key_file again
		keys, _, err = ReadKeys(k.keyFile)
	case err == nil:
		if keys, err = parseStoredKeys(text, k.keyFileHash); len(keys) == 0 {
			keys = k.withLaterChanges(text)
		}
	}
	if len(keys) == 0 || err != nil {
		return nil // it keeps those that it has
	}
	k.savedText = string(text)
	return k.use(keys)
}

// catchUpOnRemoved ends the keys that another process has noted as removed since newKeyring.
func (k *keyring) catchUpOnRemoved() error {
	text, _, err := announce.ReadFile(k.removedPath(), keyFileSizeMax)
	if err != nil || string(text) == k.savedRemoved {
		return nil
	}
	k.removed, k.savedRemoved = strings.Fields(string(text)), string(text)
	rest := slices.DeleteFunc(slices.Clone(k.lastKeys), func(key []byte) bool { return slices.Contains(k.removed, Fingerprint(key)) })
	if len(rest) == 0 { // the stored keys follow
		return nil
	}
	return k.use(rest)
}

// withLaterChanges applies to the keys of a changed key_file what the other process has installed, used and removed since that change,
// which it has not read. text is what it has stored. The result is nil if the file is later, and so counts alone.
func (k *keyring) withLaterChanges(text []byte) [][]byte {
	theirs, _ := parseStoredKeys(text, k.firstHash) // the caller has seen its header
	stored, err := os.Stat(k.storedPath)
	file, fileErr := os.Stat(k.keyFile)
	if len(theirs) == 0 || err != nil || fileErr != nil || stored.ModTime().Before(file.ModTime()) {
		return nil
	}
	isRemoved := func(key []byte) bool { return hasKey(k.firstKeys, key) && !hasKey(theirs, key) }
	keys := slices.DeleteFunc(slices.Clone(k.lastKeys), isRemoved)
	for _, key := range theirs {
		if !hasKey(k.firstKeys, key) && !hasKey(keys, key) {
			keys = append(keys, key)
		}
	}
	used := slices.IndexFunc(keys, func(key []byte) bool { return bytes.Equal(key, theirs[0]) })
	if used > 0 && !bytes.Equal(theirs[0], k.firstKeys[0]) {
		keys[0], keys[used] = keys[used], keys[0]
	}
	return keys
}
