package gossip

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/test/harness"
)

// In these tests, a letter stands for a key, and a word for keys of which the first one encrypts.

func keyNamed(letter byte) []byte { return bytes.Repeat([]byte{letter}, keySize) }

func keyFileOf(letters string) (text string) {
	for _, letter := range []byte(letters) {
		text += EncodeKey(keyNamed(letter)) + "\n"
	}
	return text
}

func lettersOf(k *keyring) string {
	var letters []byte
	for _, key := range k.ring.GetKeys() {
		letters = append(letters, key[0])
	}
	slices.Sort(letters[1:])
	return string(letters)
}

// keyScene is a node whose keys an operator changes.
type keyScene struct {
	t          *testing.T
	file, dir  string
	node, next *keyring // next has been started for an upgrade
}

func newKeyScene(t *testing.T, letters string) *keyScene {
	s := &keyScene{t: t, file: writeKey(t, keyFileOf(letters), 0o600), dir: t.TempDir()}
	s.node = s.start()
	return s
}

func (s *keyScene) start() *keyring {
	k, err := newKeyring(s.file, s.dir, zerolog.Nop())
	if err != nil {
		s.t.Fatal(err)
	}
	return k
}

// do takes a step such as "install B", "file AB" or "restart".
func (s *keyScene) do(step string) {
	var err error
	var confirmed []keyChange
	switch verb, letters, _ := strings.Cut(step, " "); verb {
	case "install", "use", "remove":
		key, ring := keyNamed(letters[0]), s.node.ring
		err = map[string]func([]byte) error{"install": ring.AddKey, "use": ring.UseKey, "remove": ring.RemoveKey}[verb](key)
		err, confirmed = errors.Join(err, s.node.save()), []keyChange{{verb, Fingerprint(key)}}
	case "file":
		err = os.WriteFile(s.file, []byte(keyFileOf(letters)), 0o600)
	case "reload":
		err = s.node.reload()
	case "restart":
		s.node, s.next = s.start(), nil
	case "begin":
		s.next = s.start()
	case "load":
		err = s.next.reload()
	case "upgrade":
		s.node, s.next, err = s.next, nil, s.next.catchUp()
	}
	if err := errors.Join(err, s.node.save(confirmed...)); err != nil {
		s.t.Fatalf("%s: %v", step, err)
	}
}

// TestEditsAndCommandsInOrder: each scene ends with a reload, with a restart, and with an upgrade that began before it.
func TestEditsAndCommandsInOrder(t *testing.T) {
	t.Parallel()
	f := func(first, steps, want string) {
		t.Helper()
		for _, last := range []string{"reload", "restart", "upgrade"} {
			s := newKeyScene(t, first)
			for step := range strings.SplitSeq("begin, "+steps+", "+last, ", ") {
				s.do(step)
			}
			if got := lettersOf(s.node); got != want {
				t.Errorf("%s: %s, %s: got %s, want %s", first, steps, last, got, want)
			}
		}
	}
	f("AB", "file A, install C, use C, remove A", "C")
	f("A", "file AC, install B, use B", "BAC")
	f("A", "file AC, install B, use B, remove A", "BC")
	f("A", "install B, use B, file AC, remove A", "BC")
	f("A", "install B, use B, file AB", "AB")
	f("A", "install B, use B, remove A, file AB", "B")
	f("A", "install B, use B, remove A, file BA", "B")
	f("AB", "file B, remove B", "A")
	f("A", "file AC, install B, use B, file AD", "AD")
	f("A", "file AC, install B, use B, file A", "BA") // the edit was taken back
	f("A", "file AC, install B, file , use B, file AC", "BAC")
	f("A", "install B, use B, file C, reload, file A", "A")
	// These commands change nothing at this node.
	f("AB", "file A, install B", "AB")
	f("AB", "file BA, use A", "AB")
	f("A", "file AC, remove C", "A")
}

// TestOutdatedCopyEnds: its key does not return when key_file gets its former keys back.
func TestOutdatedCopyEnds(t *testing.T) {
	t.Parallel()
	s := newKeyScene(t, "A")
	for _, step := range []string{"install B", "file C", "restart", "file A", "restart"} {
		s.do(step)
	}
	if got := lettersOf(s.node); got != "A" {
		t.Errorf("got %s", got)
	}
}

// TestRandomEditsAndCommands: it does not matter when an edit is applied, nor by what. The twin reloads each one at once.
func TestRandomEditsAndCommands(t *testing.T) {
	t.Parallel()
	for seed, end := harness.Seeds(120); seed < end; seed++ {
		r := rand.New(rand.NewPCG(seed, 0))
		inFile := "ABC"[:1+r.IntN(3)]
		s, twin, steps, files := newKeyScene(t, inFile), newKeyScene(t, inFile), []string{inFile}, []string{inFile}
		for range 14 {
			letter, have, want := string(rune('A'+r.IntN(4))), lettersOf(s.node), lettersOf(twin.node)
			step := []string{"install", "use", "use", "remove", "remove", "file", "file", "reload", "restart", "begin", "load", "upgrade"}[r.IntN(12)]
			switch step {
			case "install", "use", "remove":
				if step == "use" && !strings.Contains(have, letter) || step == "remove" && (letter == have[:1] || letter == want[:1]) {
					continue // the pool refuses it
				}
				if step == "use" {
					twin.do("install " + letter)
				}
				step += " " + letter
				twin.do(step)
			case "file":
				inFile = ""
				for _, i := range r.Perm(4)[:1+r.IntN(3)] {
					inFile += string(rune('A' + i))
				}
				if slices.Contains(files, inFile) { // that can take an edit back
					continue
				}
				if edit := s.node.edit; edit == nil || edit.fileHash != hashKeys(twin.node.fileKeys) { // nothing would show the last one
					s.do("reload")
				}
				step, files = "file "+inFile, append(files, inFile)
				twin.do(step)
				twin.do("reload")
			case "load", "upgrade":
				if s.next == nil {
					continue
				}
			}
			s.do(step)
			steps, want = append(steps, step), lettersOf(twin.node)
			isApplied := step == "reload" || step == "restart" || step == "upgrade"
			if started := lettersOf(s.start()); started != want || isApplied && lettersOf(s.node) != want {
				t.Fatalf("seed %d, %q: it has %s, and a start %s; want %s", seed, steps, lettersOf(s.node), started, want)
			}
		}
	}
}

// TestCommandsFollowEditAtOtherNode: that node also learns of those that change nothing there.
func TestCommandsFollowEditAtOtherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // Serf's last timers end
		n, s := &network{nodes: map[string]*wire{}}, newKeyScene(t, "AB")
		lb := startGossipIn(t, n, "lb", Config{KeyFile: writeKey(t, keyFileOf("ABC"), 0o600)})
		startGossipIn(t, n, "other", Config{KeyFile: s.file, StateDir: s.dir, Join: []string{lb.addr}})
		time.Sleep(10 * time.Second)
		if err := os.WriteFile(s.file, []byte(keyFileOf("DCA")), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct{ verb, letter, want string }{{"install", "B", "DABC"}, {"remove", "C", "DAB"}, {"use", "A", "ABD"}, {"install", "E", "ABDE"}} {
			_, err := lb.ManageKeys(t.Context(), c.verb, keyFileOf(c.letter), Fingerprint(keyNamed(c.letter[0]))[:6], false)
			if got := lettersOf(s.start()); err != nil || got != c.want {
				t.Errorf("%v: a start has %s: %v", c, got, err)
			}
		}
	})
}

// TestKeyRemovedByLastRelease: that has stored only the remaining keys.
func TestKeyRemovedByLastRelease(t *testing.T) {
	t.Parallel()
	s := newKeyScene(t, "A")
	if err := os.WriteFile(s.node.storedPath, []byte(formatStoredKeys([][]byte{keyNamed('B')}, hashKeys(s.node.fileKeys))), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range []string{"restart", "file AB", "restart"} {
		s.do(step)
	}
	if got := lettersOf(s.node); got != "B" {
		t.Errorf("got %s", got)
	}
}
