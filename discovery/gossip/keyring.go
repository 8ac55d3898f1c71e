package gossip

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"jetway/internal/files"

	"github.com/hashicorp/memberlist"
	"github.com/rs/zerolog"

	"jetway/discovery/announce"
)

const (
	storedKeysFile = "gossip.keys"
	// spareFile only holds room on the disk, so that a full one can still take the first copy of the keys.
	spareFile = "gossip.spare"
	spareSize = 4096
)

// keyring holds the keys of the gossip pool. It survives a restart of Serf and,
// if there is a state_dir, a restart of the process. So a restart does not undo
// a key rotation.
type keyring struct {
	keyFile    string // key_file
	storedPath string // copy in state_dir; empty: nothing is stored
	log        zerolog.Logger
	ring       *memberlist.Keyring // safe for concurrent use

	mu              sync.Mutex   // guards what follows
	fileKeys        [][]byte     // those of key_file when it was last applied
	lastKeys        [][]byte     // those of ring at the last noteChanges or use
	edit            *waitingEdit // nil: there is none
	removed         []string     // see removedkeys.go
	savedRemoved    string       // likewise
	savedText       string       // content of the copy at storedPath; empty: there is none
	saveFailed      bool         // and this was logged
	damaged         bool         // the copy cannot be used
	keyFileOutdated bool         // the keys of the pool differ from key_file, and this was logged
}

// newKeyring reads the key file, and the newer keys of a later rotation if
// state_dir has any.
func newKeyring(file, stateDir string, log zerolog.Logger) (*keyring, error) {
	keys, exposed, err := ReadKeys(file)
	if err != nil {
		return nil, err
	}
	if exposed {
		log.Warn().Str("key_file", file).Msg("other users can read the gossip key; change its mode to 600")
	}
	k := &keyring{keyFile: file, log: log, fileKeys: keys, lastKeys: keys}
	if stateDir != "" {
		k.storedPath = filepath.Join(stateDir, storedKeysFile)
		if k.lastKeys, err = k.readStored(keys); err != nil {
			return nil, err
		}
	}
	if k.ring, err = memberlist.NewKeyring(k.lastKeys, k.lastKeys[0]); err != nil {
		return nil, fmt.Errorf("cannot use gossip key %q: %w", file, err)
	}
	return k, nil
}

// readStored returns the keys that count while key_file has inFile.
func (k *keyring) readStored(inFile [][]byte) ([][]byte, error) {
	removed, _, unread := announce.ReadFile(k.removedPath(), keyFileSizeMax) // without it, the key file counts as it is
	text, _, err := announce.ReadFile(k.storedPath, keyFileSizeMax)
	if unread = cmp.Or(ifUnreadable(k.storedPath, err), ifUnreadable(k.removedPath(), unread)); unread != nil {
		return nil, fmt.Errorf("cannot read the stored gossip keys, and key_file can have a removed one: %w", unread)
	}
	k.removed, k.savedRemoved, k.savedText = strings.Fields(string(removed)), string(removed), ""
	var newer [][]byte
	if err == nil {
		newer, err = parseStoredKeys(text, hashKeys(inFile))
	}
	if err == nil { // save removes an outdated copy, which would count again if key_file got its former keys back
		k.savedText = string(text)
	}
	damaged := err != nil && !os.IsNotExist(err)
	if damaged && !k.damaged {
		k.log.Warn().Str("file", k.storedPath).Err(err).Msg("cannot use the gossip keys stored in state_dir; using key_file")
	}
	if k.damaged = damaged; len(newer) > 0 {
		for _, key := range inFile { // the stored keys need not have that note
			if !hasKey(newer, key) {
				k.noteRemoved(Fingerprint(key))
			}
		}
		return newer, nil
	}
	return k.withoutRemoved(inFile), nil
}

// catchUp takes the keys with which a process would start now. In an upgrade, another one has been in the pool since newKeyring.
func (k *keyring) catchUp() error {
	if k == nil || k.storedPath == "" {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	defer k.keepSpare()
	inFile, _, err := ReadKeys(k.keyFile)
	if err != nil {
		inFile = k.fileKeys
	}
	keys, err := k.readStored(inFile)
	if err != nil {
		return nil // it keeps those that it has
	}
	k.fileKeys = inFile
	return k.use(keys)
}

// ifUnreadable returns the error of reading a file if the file is there and can be intact.
func ifUnreadable(path string, err error) error {
	if _, isOfSystem := errors.AsType[syscall.Errno](err); !isOfSystem || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if info, hidden := os.Lstat(path); hidden == nil && !info.IsDir() || errors.Is(hidden, syscall.EIO) {
		return err
	}
	return nil // this user has no such folder for state
}

// reload applies key_file if its content has changed: its first key encrypts
// from now on, and only its keys decrypt. Without encryption (k is nil) there is
// nothing to do.
func (k *keyring) reload() error {
	if k == nil {
		return nil
	}
	keys, _, err := ReadKeys(k.keyFile)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.noteChanges()
	sum := hashKeys(keys)
	if sum == hashKeys(k.fileKeys) {
		return nil
	}
	if k.fileKeys = keys; k.edit != nil && k.edit.fileHash == sum {
		keys = k.edit.keys
	} else {
		keys = k.withoutRemoved(keys)
	}
	k.edit = nil
	k.log.Info().Str("key", Fingerprint(keys[0])).Int("keys", len(keys)).Msg("key_file changed; using its gossip keys")
	return k.use(keys)
}

// use replaces all keys. The first one encrypts.
func (k *keyring) use(keys [][]byte) (err error) {
	k.lastKeys = keys
	for _, key := range keys {
		err = errors.Join(err, k.ring.AddKey(key))
	}
	err = errors.Join(err, k.ring.UseKey(keys[0]))
	for _, old := range slices.Clone(k.ring.GetKeys()) {
		if !hasKey(keys, old) {
			err = errors.Join(err, k.ring.RemoveKey(old))
		}
	}
	return err
}

// save stores the keys for the next start in state_dir if they differ from key_file. Any
// node of the gossip pool can change them at any time; see noteChanges for confirmed.
// Without encryption (k is nil) there is nothing to do.
func (k *keyring) save(confirmed ...keyChange) error {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.noteChanges(confirmed...)
	k.saveRemoved()
	defer k.keepSpare()
	keys, fileHash := k.lastKeys, hashKeys(k.fileKeys)
	if k.edit != nil {
		keys, fileHash = k.edit.keys, k.edit.fileHash
	}
	same := hashKeys(keys) == fileHash
	text := ""
	if !same {
		text = formatStoredKeys(keys, fileHash)
	}
	if text == k.savedText {
		return nil
	}
	if !same && !k.keyFileOutdated {
		e := k.log.Warn().Str("key", Fingerprint(keys[0])).Str("key_file", k.keyFile)
		if k.storedPath == "" {
			e.Msg("the gossip keys were changed; put the new keys into key_file, because a restart without state_dir loses them")
		} else {
			e.Msg("the gossip keys were changed; put the new keys into key_file")
		}
	}
	k.keyFileOutdated = !same
	if k.storedPath != "" {
		if k.damaged {
			files.KeepDamaged(k.storedPath)
			k.damaged = false
		}
		if err := k.store(text); err != nil {
			if !k.saveFailed { // an agent has no status
				k.log.Error().Err(err).Msg("cannot store the gossip keys; put the new keys into key_file, or a restart brings the old ones back")
			}
			k.saveFailed = true
			return fmt.Errorf("cannot store the gossip keys: %w", err) // the next call tries again
		}
	}
	k.savedText, k.saveFailed = text, false
	return nil
}

// store replaces the copy. An empty text removes it.
func (k *keyring) store(text string) error {
	spare := k.sparePath()
	if text == "" {
		if os.Rename(k.storedPath, spare) == nil && overwrite(spare, strings.Repeat("\n", spareSize)) != nil {
			os.Remove(spare) // it has keys
		}
		if err := os.Remove(k.storedPath); !os.IsNotExist(err) {
			return err
		}
		return nil
	}
	err := files.ReplaceText(k.storedPath, 0o600, time.Time{}, text)
	if err == nil || overwrite(k.storedPath, text) == nil || overwrite(spare, text) == nil && os.Rename(spare, k.storedPath) == nil {
		return nil
	}
	return err
}

func (k *keyring) sparePath() string { return filepath.Join(filepath.Dir(k.storedPath), spareFile) }

// keepSpare creates the spare file while there is no copy.
func (k *keyring) keepSpare() {
	if k.storedPath == "" || k.savedText != "" {
		return
	}
	if _, err := os.Stat(k.sparePath()); os.IsNotExist(err) {
		files.ReplaceText(k.sparePath(), 0o600, time.Time{}, strings.Repeat("\n", spareSize)) // each save tries again
	}
}

func hasKey(keys [][]byte, key []byte) bool {
	return slices.ContainsFunc(keys, func(other []byte) bool { return bytes.Equal(other, key) })
}

// overwrite changes a file in place, which most full disks allow. The keys fit into the block that it has.
func overwrite(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	if _, err = f.WriteString(text); err == nil {
		err = errors.Join(f.Truncate(int64(len(text))), f.Sync())
	}
	return errors.Join(err, f.Close())
}
