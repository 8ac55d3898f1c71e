package gossip

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/serf/serf"
	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/test/harness"
)

func writeKey(t *testing.T, content string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "gossip.key")
	if err := os.WriteFile(path, []byte(content), mode); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestReadKeys(t *testing.T) {
	f := func(content string, mode os.FileMode, want int, wantExposed bool, wantErr string) {
		t.Helper()
		keys, exposed, err := ReadKeys(writeKey(t, content, mode))
		if wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), wantErr) || (len(content) > 8 && strings.Contains(err.Error(), content[:8])) {
				t.Fatalf("%q: %v", content, err)
			}
			return
		}
		if err != nil || len(keys) != want || len(keys[0]) != 32 || exposed != wantExposed {
			t.Fatalf("%q = %v, %v, %v", content, keys, exposed, err)
		}
	}
	one, two := NewSharedKey(), NewSharedKey()
	if one == two {
		t.Fatal("the same key twice")
	}
	f(one, 0o600, 1, false, "")
	f(one+"\n", 0o640, 1, true, "")
	f(one, 0o604, 1, true, "")
	f("# new\n"+one+"\r\n\n# old\n"+two+"\n"+one, 0o600, 2, false, "")
	f("", 0o600, 0, false, "expected base64 of 32 bytes")
	f("# nothing\n", 0o600, 0, false, "expected base64 of 32 bytes")
	f(one[:40], 0o600, 0, false, "expected base64 of 32 bytes")
	f("!"+one, 0o600, 0, false, "expected base64 of 32 bytes")
	f(one+" "+two, 0o600, 0, false, "expected base64 of 32 bytes")
	f(strings.Repeat(one, 1000), 0o600, 0, false, "expected base64 of 32 bytes")
	many := ""
	for range keysMax + 1 {
		many += NewSharedKey() + "\n"
	}
	f(many, 0o600, 0, false, "at most 8")
	if _, _, err := ReadKeys("/nonexistent/gossip.key"); err == nil {
		t.Fatal("a missing file was read")
	}
}

// A rotation is not undone by a restart, unless the key file was changed since.
func TestKeyringIsKept(t *testing.T) {
	dir := t.TempDir()
	one, two, three := NewSharedKey(), NewSharedKey(), NewSharedKey()
	file := writeKey(t, one, 0o600)
	first := func() string {
		t.Helper()
		k, err := newKeyring(file, dir, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		if err := k.save(); err != nil {
			t.Fatal(err)
		}
		return base64.StdEncoding.EncodeToString(k.ring.GetPrimaryKey())
	}
	if first() != one {
		t.Fatal("not the key of the file")
	}
	if _, err := os.Stat(filepath.Join(dir, storedKeysFile)); err == nil {
		t.Fatal("a copy of the key file is kept")
	}
	k, _ := newKeyring(file, dir, zerolog.Nop())
	raw, _ := base64.StdEncoding.DecodeString(two)
	if err := errors.Join(k.ring.AddKey(raw), k.ring.UseKey(raw), k.save()); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first look writes, the second must find that
		if first() != two {
			t.Fatal("the rotated key is lost")
		}
	}
	if info, _ := os.Stat(filepath.Join(dir, storedKeysFile)); info.Mode().Perm() != 0o600 {
		t.Fatalf("keys are kept with mode %v", info.Mode())
	}
	os.WriteFile(file, []byte(three), 0o600)
	if first() != three {
		t.Fatal("a changed key file is not taken")
	}
	os.WriteFile(filepath.Join(dir, storedKeysFile), []byte("\x00\x01broken"), 0o600)
	if first() != three {
		t.Fatal("a broken file does harm")
	}

	// While it runs: only what changed in the file counts.
	k, _ = newKeyring(file, dir, zerolog.Nop())
	k.ring.AddKey(raw)
	k.ring.UseKey(raw)
	if err := k.reload(); err != nil || !bytes.Equal(k.ring.GetPrimaryKey(), raw) {
		t.Fatalf("an unchanged file undid the rotation: %v", err)
	}
	os.WriteFile(file, []byte(one+"\n"+two), 0o600)
	if err := k.reload(); err != nil || base64.StdEncoding.EncodeToString(k.ring.GetPrimaryKey()) != one || len(k.ring.GetKeys()) != 2 {
		t.Fatalf("the changed file is not in force: %v, %d keys", err, len(k.ring.GetKeys()))
	}
}

// TestKeyringSavesAgain: keys that could not be saved, for example because the disk was full, are
// saved later.
func TestKeyringSavesAgain(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	if err := os.WriteFile(dir, nil, 0o600); err != nil { // a file instead of the folder
		t.Fatal(err)
	}
	k, err := newKeyring(writeKey(t, NewSharedKey(), 0o600), dir, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	rotated, _ := base64.StdEncoding.DecodeString(NewSharedKey())
	if err := errors.Join(k.ring.AddKey(rotated), k.ring.UseKey(rotated)); err != nil {
		t.Fatal(err)
	}
	if k.save() == nil {
		t.Fatal("saved without a folder")
	}
	if err := errors.Join(os.Remove(dir), k.save()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, storedKeysFile)); err != nil {
		t.Fatalf("the rotated key is not saved: %v", err)
	}
}

func TestNewGossipRefuses(t *testing.T) {
	f := func(cfg Config, node, want string) {
		t.Helper()
		_, err := New(cfg, Identity{Node: node}, nil, zerolog.Nop())
		if (want == "" && err != nil) || (want != "" && (err == nil || !strings.Contains(err.Error(), want))) {
			t.Fatalf("%+v: %v, want %q", cfg, err, want)
		}
	}
	key := writeKey(t, NewSharedKey(), 0o600)
	f(Config{Bind: "127.0.0.1:0"}, "lb1", "")
	f(Config{Bind: "[::1]:7946"}, "lb1", "")
	f(Config{Bind: "10.0.0.4:7946", KeyFile: key, Join: []string{"10.0.0.5:7946", "[fd00::1]:7946", "seed.example.com:7946"}}, "lb1", "")
	f(Config{Bind: ":7946", Insecure: true}, "lb1", "")
	f(Config{Bind: "10.0.0.4:7946"}, "lb1", "without a key")
	f(Config{Bind: ":7946"}, "lb1", "without a key")
	f(Config{Bind: "127.0.0.1:7946", Advertise: "10.0.0.4:7946"}, "lb1", "without a key")
	f(Config{Bind: "127.0.0.1:7946", Advertise: "0.0.0.0:7946"}, "lb1", "advertise")
	f(Config{Bind: "127.0.0.1"}, "lb1", `gossip bind "127.0.0.1"`)
	f(Config{Bind: "localhost:1"}, "lb1", "expected ip:port")
	f(Config{}, "lb1", "gossip bind")
	f(Config{Bind: "127.0.0.1:0", KeyFile: writeKey(t, "x", 0o600)}, "lb1", "expected base64")
	f(Config{Bind: "127.0.0.1:0", Join: []string{"10.0.0.5"}}, "lb1", `"10.0.0.5" to join`)
	f(Config{Bind: "127.0.0.1:0", Join: []string{"name/10.0.0.5:1"}}, "lb1", "to join")
	f(Config{Bind: "127.0.0.1:0", Join: []string{"10.0.0.5:0"}}, "lb1", "to join")
	f(Config{Bind: "127.0.0.1:0"}, "", "node name")
	f(Config{Bind: "127.0.0.1:0"}, "a b", "node name")
}

func TestExposedKeyIsAWarning(t *testing.T) {
	var log bytes.Buffer
	if _, err := validateGossipConfig(Config{Bind: "127.0.0.1:0", KeyFile: writeKey(t, NewSharedKey(), 0o644)}, "n", zerolog.New(&log)); err != nil || !strings.Contains(log.String(), "other users can read") {
		t.Fatalf("%v, logged %s", err, &log)
	}
}

func TestNewAgentRefuses(t *testing.T) {
	f := func(bind string, m balancer.Member, want string) {
		t.Helper()
		cfg := AgentConfig{Gossip: Config{Bind: bind, Insecure: true}, Node: "web1", Announcement: Announcement{Member: m}}
		_, err := NewAgent(cfg, zerolog.Nop())
		if (want == "" && err != nil) || (want != "" && (err == nil || !strings.Contains(err.Error(), want))) {
			t.Fatalf("%+v: %v, want %q", m, err, want)
		}
	}
	f("127.0.0.1:0", balancer.Member{Domain: "d", HTTP: 80}, "")
	f("10.0.0.1:0", balancer.Member{Domain: "d", HTTP: 80}, "")
	f(":0", balancer.Member{Domain: "d", HTTP: 80}, "")
	f("127.0.0.1:0", balancer.Member{}, "domain")
	f("127.0.0.1:0", balancer.Member{Domain: "d"}, "without a port")
	f("127.0.0.1:0", balancer.Member{Domain: "d", HTTP: 80, Weight: 2000}, `"weight"`)
	f("127.0.0.1:0", balancer.Member{Domain: "d", HTTP: 80, Host: "example.com"}, `"host"`)
	f("10.0.0.1:0", balancer.Member{Domain: "d", HTTP: 80, Host: "127.0.0.1"}, "loopback")
	long := balancer.Member{Domain: strings.Repeat("a", 60), HTTP: 80}
	for p := range uint16(30) {
		long.Ports = append(long.Ports, balancer.PortMapping{PublicPort: 10000 + p, MemberPort: 20000 + p})
	}
	f("127.0.0.1:0", long, "gossip allows 512")
}

func TestNetworksHoldOurselves(t *testing.T) {
	f := func(cfg Config, want string) {
		t.Helper()
		cfg.Insecure = true
		cfg.AllowedCIDRs = []netip.Prefix{netip.MustParsePrefix("10.9.0.0/16")}
		s, err := validateGossipConfig(cfg, "n", zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		nets, err := s.allowedNetworks()
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range nets {
			if n.String() == want {
				return
			}
		}
		t.Fatalf("%v lacks %s", nets, want)
	}
	f(Config{Bind: "127.0.0.1:0"}, "10.9.0.0/16")
	f(Config{Bind: "127.0.0.1:0"}, "127.0.0.1/32")
	f(Config{Bind: "[::1]:0"}, "::1/128")
	f(Config{Bind: "0.0.0.0:0", Advertise: "10.8.0.1:0"}, "10.8.0.1/32")
	f(Config{Bind: "0.0.0.0:0"}, "127.0.0.1/32")
}

// TestKeysOfThePreviousProcess: in an upgrade, the keys can change after the new process has read them.
func TestKeysOfThePreviousProcess(t *testing.T) {
	t.Parallel()
	cfg := Config{Bind: "127.0.0.1:0", KeyFile: writeKey(t, NewSharedKey(), 0o600), StateDir: t.TempDir()}
	old, _ := newKeyring(cfg.KeyFile, cfg.StateDir, zerolog.Nop())
	g, err := New(cfg, Identity{Node: "lb"}, nil, zerolog.Nop())
	rotated, _ := ParseKeys([]byte(NewSharedKey()))
	if err := errors.Join(err, old.use(rotated), old.save()); err != nil {
		t.Fatal(err)
	}
	inBackground(t, "lb", func(ctx context.Context) error { return g.serf.run(ctx, g.tags, nil) })
	if _, err := g.Addr(t.Context()); err != nil || hashKeys(g.serf.keys.ring.GetKeys()) != hashKeys(rotated) {
		t.Errorf("it has the removed key: %v", err)
	}
}

// TestKeysAreSavedBeforeTheyAreListed: by this list a node confirms a change.
func TestKeysAreSavedBeforeTheyAreListed(t *testing.T) {
	t.Parallel()
	cfg := Config{KeyFile: writeKey(t, NewSharedKey(), 0o600), StateDir: t.TempDir()}
	lb := startGossip(t, "lb", cfg)
	added, _ := ParseKeys([]byte(NewSharedKey()))
	lb.serf.keys.mu.Lock()
	err := lb.serf.keys.ring.AddKey(added[0])
	lb.serf.keys.mu.Unlock()
	_, listErr := lb.ManageKeys(t.Context(), "list", "", "", false)
	next, _ := newKeyring(cfg.KeyFile, cfg.StateDir, zerolog.Nop())
	if err := errors.Join(err, listErr); err != nil || len(next.ring.GetKeys()) != 2 {
		t.Errorf("a restart finds %d keys: %v", len(next.ring.GetKeys()), err)
	}
}

// TestKeysAreSavedBeforeTheyAreConfirmed: "serf keys" does not list them after a change.
func TestKeysAreSavedBeforeTheyAreConfirmed(t *testing.T) {
	t.Parallel()
	cfg := Config{KeyFile: writeKey(t, NewSharedKey(), 0o600), StateDir: t.TempDir()}
	s, err := startGossip(t, "lb", cfg).serf.currentSerf()
	if err != nil {
		t.Fatal(err)
	}
	key := strings.TrimSpace(NewSharedKey())
	for i, change := range []func(string) (*serf.KeyResponse, error){s.KeyManager().InstallKey, s.KeyManager().RemoveKey} {
		_, err := change(key)
		if next, _ := newKeyring(cfg.KeyFile, cfg.StateDir, zerolog.Nop()); err != nil || len(next.ring.GetKeys()) != 2-i {
			t.Errorf("step %d: a restart finds %d keys: %v", i, len(next.ring.GetKeys()), err)
		}
	}
}

// TestUnreadableStoredKeys: key_file can have a key that they have removed. A link to itself cannot be read even by root.
func TestUnreadableStoredKeys(t *testing.T) {
	for _, name := range []string{storedKeysFile, removedKeysFile} {
		dir := t.TempDir()
		os.Symlink(name, filepath.Join(dir, name))
		if _, err := newKeyring(writeKey(t, NewSharedKey(), 0o600), dir, zerolog.Nop()); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRotatedKeysInReadOnlyFolder(t *testing.T) {
	t.Parallel()
	file, dir := writeKey(t, NewSharedKey(), 0o600), t.TempDir()
	k, _ := newKeyring(file, dir, zerolog.Nop())
	rotated, _ := ParseKeys([]byte(NewSharedKey()))
	if err := errors.Join(k.use(rotated), k.save()); err != nil {
		t.Fatal(err)
	}
	next := startGossip(t, "lb", Config{KeyFile: file, KeysFrom: dir}).serf.keys
	if keys := next.ring.GetKeys(); len(keys) != 1 || !hasKey(keys, rotated[0]) || next.storedPath != "" {
		t.Errorf("%d keys, stored in %q", len(keys), next.storedPath)
	}
}

// TestRemovedKeyWithoutNewFile: on a full disk, the copy cannot be replaced. Here the path is too long for a temporary file.
func TestRemovedKeyWithoutNewFile(t *testing.T) {
	k, _ := newKeyring(writeKey(t, NewSharedKey(), 0o600), "", zerolog.Nop())
	k.storedPath = t.TempDir()
	for _, name := range []string{strings.Repeat("k", 200), "kkkk"} {
		for os.Mkdir(filepath.Join(k.storedPath, name), 0o700) == nil {
			k.storedPath = filepath.Join(k.storedPath, name)
		}
	}
	os.Remove(k.storedPath)
	rotated, _ := ParseKeys([]byte(NewSharedKey()))
	both := formatStoredKeys(append(rotated, k.ring.GetPrimaryKey()), hashKeys(k.fileKeys))
	err := errors.Join(os.WriteFile(k.storedPath, []byte(both), 0o600), k.use(rotated), k.save())
	if text, _ := os.ReadFile(k.storedPath); err != nil || string(text) != formatStoredKeys(rotated, hashKeys(k.fileKeys)) {
		t.Errorf("the copy has %d of %d bytes: %v", len(text), len(both), err)
	}
}

// TestKeyFileChangedDuringRotation: a file that has got both keys does not bring back the one that was removed since.
func TestKeyFileChangedDuringRotation(t *testing.T) {
	old, next, other := NewSharedKey(), NewSharedKey(), NewSharedKey()
	for inFile, want := range map[string]string{old + "\n" + next: next, other + "\n" + old: next + "\n" + other} {
		file, dir := writeKey(t, old, 0o600), t.TempDir()
		k, _ := newKeyring(file, dir, zerolog.Nop())
		keys, _ := ParseKeys([]byte(old + "\n" + next))
		err := errors.Join(k.ring.AddKey(keys[1]), k.save(), os.WriteFile(file, []byte(inFile), 0o600),
			k.ring.UseKey(keys[1]), k.save(), k.ring.RemoveKey(keys[0]), k.save())
		restarted, _ := newKeyring(file, dir, zerolog.Nop())
		if err := errors.Join(err, k.reload()); err != nil {
			t.Fatal(err)
		}
		wanted, _ := ParseKeys([]byte(want))
		for after, k := range map[string]*keyring{"reload": k, "restart": restarted} {
			if have := k.ring.GetKeys(); hashKeys(have) != hashKeys(wanted) {
				t.Errorf("%d keys after a %s, or wrong ones; want %d", len(have), after, len(wanted))
			}
		}
	}
}

// TestFirstChangeWithoutNewFile: the disk has become full while there was no copy that could be changed in place.
func TestFirstChangeWithoutNewFile(t *testing.T) {
	t.Parallel()
	cfg := Config{KeyFile: writeKey(t, NewSharedKey(), 0o600), StateDir: filepath.Join(t.TempDir(), "state")}
	k := startGossip(t, "lb", cfg).serf.keys
	full := t.TempDir() // its path gets too long for a temporary file
	for _, name := range []string{strings.Repeat("k", 200), "kkkk"} {
		for os.Mkdir(filepath.Join(full, name), 0o700) == nil {
			full = filepath.Join(full, name)
		}
	}
	for range 4 {
		os.Remove(full)
		full = filepath.Dir(full)
	}
	os.Remove(full)
	k.mu.Lock()
	err := errors.Join(os.MkdirAll(cfg.StateDir, 0o700), os.Rename(cfg.StateDir, full))
	k.storedPath = filepath.Join(full, storedKeysFile)
	k.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	for rotation := range 2 {
		next := NewSharedKey()
		rotated, _ := ParseKeys([]byte(next))
		k.mu.Lock()
		err := k.use(rotated)
		k.mu.Unlock()
		err = errors.Join(err, k.save())
		if restarted, _ := newKeyring(cfg.KeyFile, full, zerolog.Nop()); err != nil || hashKeys(restarted.ring.GetKeys()) != hashKeys(rotated) {
			t.Fatalf("rotation %d: a restart has the removed key: %v", rotation, err)
		}
		if err := errors.Join(os.WriteFile(cfg.KeyFile, []byte(next), 0o600), k.reload(), k.save()); err != nil {
			t.Fatal(err)
		}
	}
}

// TestStoredKeysOfAnyPool: a pool can have more keys than a key file, and shorter ones from a Serf agent.
func TestStoredKeysOfAnyPool(t *testing.T) {
	for _, c := range []struct{ keys, size int }{{keysMax + 1, keySize}, {1, 16}} {
		file, dir := writeKey(t, NewSharedKey(), 0o600), t.TempDir()
		k, _ := newKeyring(file, dir, zerolog.Nop())
		var rotated [][]byte
		for i := range c.keys {
			rotated = append(rotated, bytes.Repeat([]byte{byte(i)}, c.size))
		}
		err := errors.Join(k.use(rotated), k.save())
		if restarted, _ := newKeyring(file, dir, zerolog.Nop()); err != nil || hashKeys(restarted.ring.GetKeys()) != hashKeys(rotated) {
			t.Errorf("%d keys of %d bytes: a restart has the removed key: %v", c.keys, c.size, err)
		}
	}
}

// TestNodeFallsSilentDuringChange: the change is not confirmed.
func TestNodeFallsSilentDuringChange(t *testing.T) {
	harness.Thorough(t)
	for _, verb := range []string{"use", "remove"} {
		t.Run(verb, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(time.Minute) }) // Serf's last timers end
				second := NewSharedKey()
				keys, _ := ParseKeys([]byte(second))
				n, file := &network{nodes: map[string]*wire{}}, writeKey(t, NewSharedKey()+"\n"+second, 0o600)
				lb := startGossipIn(t, n, "lb", Config{KeyFile: file})
				other := startGossipIn(t, n, "other", Config{KeyFile: file, Join: []string{lb.addr}})
				time.Sleep(time.Minute)
				s, _ := other.serf.currentSerf()
				before := s.Stats()["query_time"]
				// It responds to the first question, but does not hear the change, which can follow at the same instant.
				n.node(other.addr).deafIf.Store(new(func() bool { return s.Stats()["query_time"] != before }))
				if report, err := lb.ManageKeys(t.Context(), verb, "", Fingerprint(keys[0]), false); err == nil || len(report.Unresponsive) != 1 || strings.Contains(err.Error(), "nothing was changed") {
					t.Errorf("silent: %v, error: %v", report.Unresponsive, err)
				}
			})
		})
	}
}

// TestKeyOfSilentNode: a key that only a silent node can have is not called unknown, because the operator would take it for removed.
func TestKeyOfSilentNode(t *testing.T) {
	for status, want := range map[serf.MemberStatus]string{serf.StatusAlive: "web", serf.StatusFailed: "web", serf.StatusLeft: "cannot find key"} {
		r := newKeyReport([]serf.Member{{Name: "lb", Status: serf.StatusAlive}, {Name: "web", Status: status}}, map[string]nodeKeys{"lb": {}}, nil)
		if _, err := r.find("0123"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", status, err, want)
		}
	}
}

// TestOtherNodeCannotSaveKeys: the operator hears of it, also if that node could never write to its folder.
func TestOtherNodeCannotSaveKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // Serf's last timers end
		n, file := &network{nodes: map[string]*wire{}}, writeKey(t, NewSharedKey(), 0o600)
		lb := startGossipIn(t, n, "lb", Config{KeyFile: file, StateDir: t.TempDir()})
		startGossipIn(t, n, "good", Config{KeyFile: file, StateDir: t.TempDir(), Join: []string{lb.addr}})
		k := startGossipIn(t, n, "full", Config{KeyFile: file, Join: []string{lb.addr}}).serf.keys
		k.mu.Lock()
		k.storedPath = filepath.Join(file, storedKeysFile)
		k.mu.Unlock()
		time.Sleep(10 * time.Second)
		report, err := lb.ManageKeys(t.Context(), "install", NewSharedKey(), "", false)
		if err != nil || len(report.Refusals) != 1 || !strings.Contains(report.Refusals["full"], "a restart would forget this: cannot store") {
			t.Errorf("%v, error: %v", report.Refusals, err)
		}
	})
}

// TestNewKeyAppendedToFile: the removed one does not come back, by a reload or by a start.
func TestNewKeyAppendedToFile(t *testing.T) {
	for _, reloads := range []bool{true, false} {
		old, dir, next := NewSharedKey(), t.TempDir(), bytes.Repeat([]byte{7}, 32)
		file := writeKey(t, old, 0o600)
		k, _ := newKeyring(file, dir, zerolog.Nop())
		err := errors.Join(k.ring.AddKey(next), k.ring.UseKey(next), k.ring.RemoveKey(k.lastKeys[0]), k.save(),
			os.WriteFile(file, []byte(old+"\n"+EncodeKey(next)+"\n"), 0o600))
		if reloads {
			err = errors.Join(err, k.reload(), k.save(), os.WriteFile(file, []byte(EncodeKey(next)+"\n"+old+"\n"), 0o600), k.reload(), k.save())
		}
		restarted, _ := newKeyring(file, dir, zerolog.Nop())
		for _, k := range []*keyring{k, restarted} {
			if keys := k.ring.GetKeys(); err != nil || len(keys) != 1 || !bytes.Equal(keys[0], next) {
				t.Errorf("with a reload: %t; %d keys, %v", reloads, len(keys), err)
			}
		}
	}
}

// TestAbandonedRotation: a key that the file has never had counts when it gets there. Otherwise the nodes would differ.
func TestAbandonedRotation(t *testing.T) {
	old, next := NewSharedKey(), bytes.Repeat([]byte{7}, 32)
	file := writeKey(t, old, 0o600)
	k, _ := newKeyring(file, t.TempDir(), zerolog.Nop())
	err := errors.Join(k.ring.AddKey(next), k.save(), k.ring.RemoveKey(next), k.save(), os.WriteFile(file, []byte(old+"\n"+EncodeKey(next)), 0o600), k.reload())
	if err != nil || !hasKey(k.ring.GetKeys(), next) {
		t.Errorf("the key is missing: %v", err)
	}
}
