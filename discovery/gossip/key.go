package gossip

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/memberlist"

	"jetway/discovery/announce"
	"jetway/internal/problem"
	"jetway/internal/text"
)

const (
	keySize        = 32 // bytes, AES-256
	keyFileSizeMax = text.SmallFile
	keysMax        = 8 // keys of one key file; a rotation needs only two
)

// NewSharedKey returns a new key for gossip, peers, cookies and others, as key files and `serf agent -encrypt`
// expect it: 32 random bytes in base64.
func NewSharedKey() string {
	key := make([]byte, keySize)
	rand.Read(key) // never fails
	return base64.StdEncoding.EncodeToString(key)
}

// ReadKeys returns the keys of a key file, one per line. The first key
// encrypts; all of them decrypt. exposed reports whether other users can read
// the file.
func ReadKeys(path string) (keys [][]byte, exposed bool, err error) {
	text, exposed, err := announce.ReadFile(path, keyFileSizeMax)
	if err != nil {
		return nil, false, fmt.Errorf("cannot read gossip key: %w", err)
	}
	if keys, err = ParseKeys(text); err != nil {
		return nil, false, fmt.Errorf("cannot use gossip key %q: it %w", path, err)
	}
	return keys, exposed, nil
}

// ParseKeys parses the content of a key file.
//
// An error text continues a sentence about the file, such as "is not a gossip
// key". It never contains the content, which may be a mistyped key.
func ParseKeys(text []byte) ([][]byte, error) {
	invalid := problem.New("is not a gossip key", fmt.Sprintf("base64 of %d bytes, the output of `jetway keygen gossip`", keySize))
	var keys [][]byte
	for line := range bytes.Lines(text) {
		line = bytes.TrimSpace(line)
		if len(line) == 0 || line[0] == '#' {
			continue
		}
		key, err := base64.StdEncoding.Strict().DecodeString(string(line))
		if err != nil || len(key) != keySize {
			return nil, invalid
		}
		if !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			keys = append(keys, key)
		}
	}
	switch {
	case len(keys) == 0:
		return nil, invalid
	case len(keys) > keysMax:
		return nil, problem.New(fmt.Sprintf("holds %d keys", len(keys)), fmt.Sprintf("at most %d", keysMax))
	}
	return keys, nil
}

// EncodeKey returns a key as a line of a key file.
func EncodeKey(key []byte) string { return base64.StdEncoding.EncodeToString(key) }

// Fingerprint identifies a gossip key without revealing it: the first 8 bytes
// of its SHA-256, in hexadecimal.
func Fingerprint(key []byte) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:8])
}

// hashKeys returns a hash of the keys of a key file, to detect changes.
func hashKeys(keys [][]byte) string {
	sum := sha256.Sum256(bytes.Join(keys, nil)) // all of one length
	return hex.EncodeToString(sum[:])
}

// After a rotation, the current keys are stored in state_dir together with the
// hash of the key file. If the key file still has this hash, the stored keys
// are newer and Jetway uses them. If the key file has changed, Jetway uses the
// key file.

const storedKeysHeader = "# in force since the key file had the sum "

func formatStoredKeys(keys [][]byte, fileSum string) string {
	var b strings.Builder
	b.WriteString(storedKeysHeader + fileSum + "\n")
	for _, k := range keys {
		b.WriteString(base64.StdEncoding.EncodeToString(k) + "\n")
	}
	return b.String()
}

// parseStoredKeys returns the stored keys, or nil if the key file is newer.
func parseStoredKeys(text []byte, fileSum string) ([][]byte, error) {
	damaged := errors.New("is damaged; expected the file that Jetway wrote")
	line, rest, _ := bytes.Cut(text, []byte("\n"))
	sum, ok := strings.CutPrefix(string(line), storedKeysHeader)
	if !ok {
		return nil, damaged
	}
	if sum != fileSum {
		return nil, nil
	}
	var keys [][]byte
	for line := range bytes.FieldsSeq(rest) { // a pool can have more keys than a key file, and shorter ones from a Serf agent
		key, err := base64.StdEncoding.Strict().DecodeString(string(line))
		if err != nil || memberlist.ValidateKey(key) != nil {
			return nil, damaged
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, damaged
	}
	return keys, nil
}
