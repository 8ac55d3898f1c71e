package gossip

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// TestKeysThatChangeDuringUpgrade: what the pool has confirmed to the old process holds in the new one, although key_file changes.
func TestKeysThatChangeDuringUpgrade(t *testing.T) {
	a, b, c := NewSharedKey(), NewSharedKey(), NewSharedKey()
	keys, _, err := ReadKeys(writeKey(t, a+"\n"+b+"\n"+c, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	keyA, keyB, keyC := keys[0], keys[1], keys[2]
	// Each step is "use", "remove", "catch up", or else the new text of key_file.
	f := func(first string, want [][]byte, steps ...string) {
		t.Helper()
		file, dir := writeKey(t, first, 0o600), t.TempDir()
		old, oldErr := newKeyring(file, dir, zerolog.Nop())
		next, err := newKeyring(file, dir, zerolog.Nop())
		err = errors.Join(oldErr, err)
		at := time.Now().Add(-time.Minute) // the clock of files is coarse
		for i := 0; i < len(steps) && err == nil; i++ {
			at = at.Add(time.Second)
			switch steps[i] {
			case "use":
				err = errors.Join(old.ring.AddKey(keyB), old.ring.UseKey(keyB), old.save(), os.Chtimes(old.storedPath, at, at))
			case "remove":
				err = errors.Join(old.ring.RemoveKey(keyA), old.save(), os.Chtimes(old.storedPath, at, at))
			case "catch up":
				err = next.catchUp()
			default:
				err = errors.Join(os.WriteFile(file, []byte(steps[i]), 0o600), os.Chtimes(file, at, at), next.reload())
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := next.ring.GetKeys(); len(got) != len(want) || !slices.Equal(got[0], want[0]) ||
			slices.ContainsFunc(want, func(key []byte) bool { return !hasKey(got, key) }) {
			t.Errorf("%.6q: it has %d keys and uses %s; want %d and %s", steps, len(got), Fingerprint(got[0]), len(want), Fingerprint(want[0]))
		}
	}
	f(a, [][]byte{keyB}, "use", "remove", b+"\n"+a, "catch up")
	f(a, [][]byte{keyB}, "use", "remove", "catch up", b+"\n"+a)
	f(a, [][]byte{keyB, keyA}, a+"\n"+b, "use", "catch up")
	f(a, [][]byte{keyA, keyB}, "use", a+"\n"+b, "catch up")
	f(a+"\n"+b, [][]byte{keyB}, b, "use", "catch up")
	f(a, [][]byte{keyB, keyC, keyA}, a+"\n"+c, "use", "catch up")
	f(a, [][]byte{keyB, keyC}, a+"\n"+c, "use", "remove", "catch up")
}
