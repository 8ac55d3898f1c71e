package membership

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// announce runs `jetway member` with arguments.
func announce(t testing.TB, dir string, args ...string) *harness.Process {
	t.Helper()
	p := harness.StartToolIn(t, dir, harness.Binary(t), append([]string{"member"}, args...)...)
	t.Cleanup(p.Kill) // it would take a second to leave
	return p
}

// hurry makes a program read its changed files at once, in the quick form. In
// the full form, it notices them itself, which takes one or two seconds.
func hurry(p *harness.Process) {
	if !harness.Full() {
		p.Signal(syscall.SIGHUP)
	}
}

// writeMember writes member.yaml for a member of both sub-domains. port is that
// of the application; join is a gossip port.
func writeMember(t testing.TB, dir string, port, join, weight int, state string) {
	t.Helper()
	write(t, filepath.Join(dir, "member.yaml"), fmt.Sprintf(`domain: as.domain
sub_domain: mgt,worker
id: w1
http: %d
weight: %d
state: %s
drain_wait: 200ms
state_dir: state
check: {type: tcp, interval: 100ms, timeout: 500ms, fall: 2, rise: 2}
gossip: {bind: "127.0.0.1:0", join: ["127.0.0.1:%d"]}
`, port, weight, state, join))
}

// TestMemberAgent: `jetway member` waits for the application and announces it.
// A file and a failing check drain it, and it leaves. In the full form, it is
// also killed and started again.
func TestMemberAgent(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	j := s.start(t)
	dir := t.TempDir()
	port := harness.FreePort(t)
	writeMember(t, dir, port, s.gossip, 2, "up")
	drain := filepath.Join(dir, "drain")
	a := announce(t, dir, "--file=member.yaml", "--drain-file=drain")
	harness.Eventually(t, "it waits for the application", func() bool { return strings.Contains(a.Log(), "application is not healthy yet") })
	if byID, _ := members(t, j); len(byID) > 0 {
		t.Fatalf("announced before its application works: %v", byID)
	}
	app := harness.StartMemberAt(t, "app", port, nil)
	awaitMember(t, j, "w1", "is up with weight 2", func(m state) bool { return m.State == "up" && m.Weight == 2 && m.Source == "gossip" })
	serves(t, s.http, "as.example.com", "app")
	serves(t, s.http, "mgt.example.com", "app")

	a.Signal(syscall.SIGUSR1) // after a log rotation, it must neither end nor drain
	write(t, drain, "")
	awaitState(t, j, "w1", "draining")
	if err := os.Remove(drain); err != nil {
		t.Fatal(err)
	}
	awaitState(t, j, "w1", "up")

	app.Close()
	awaitState(t, j, "w1", "draining")
	harness.StartMemberAt(t, "app", port, nil)
	awaitState(t, j, "w1", "up")

	if harness.Full() {
		harness.Eventually(t, "it keeps the addresses of the pool", func() bool {
			_, err := os.Stat(filepath.Join(dir, "state", "gossip.nodes"))
			return err == nil
		})
		a.Kill()
		awaitState(t, j, "w1", "suspect")
		// Without an address to join, it uses those that it has saved.
		a = announce(t, dir, "--file=member.yaml", "--join=127.0.0.1:1")
		awaitState(t, j, "w1", "up")
	}
	a.Signal(syscall.SIGTERM)
	awaitGone(t, j, "w1")
}

// TestMemberFile: a changed file changes what `jetway member` announces, with
// and without a signal. A file with a mistake changes nothing.
func TestMemberFile(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t)
	j := s.start(t)
	dir := t.TempDir()
	app := harness.StartMember(t, "app", nil)
	writeMember(t, dir, app.Port, s.gossip, 2, "up")
	a := announce(t, dir, "--file=member.yaml")
	awaitState(t, j, "w1", "up")

	writeMember(t, dir, app.Port, s.gossip, 5, "up")
	a.Signal(syscall.SIGHUP)
	awaitMember(t, j, "w1", "has weight 5", func(m state) bool { return m.Weight == 5 && m.State == "up" })
	writeMember(t, dir, app.Port, s.gossip, 6, "draining") // noticed without a signal
	awaitMember(t, j, "w1", "drains with weight 6", func(m state) bool { return m.Weight == 6 && m.State == "draining" })
	write(t, filepath.Join(dir, "member.yaml"), "domain: [")
	hurry(a)
	harness.Eventually(t, "a bad file is refused", func() bool { return strings.Contains(a.Log(), "member file not reloaded") })
	if byID, _ := members(t, j); byID["w1"].Weight != 6 || byID["w1"].State != "draining" {
		t.Errorf("a bad file changed the member: %v", byID)
	}
	writeMember(t, dir, app.Port, s.gossip, 6, "up")
	hurry(a)
	awaitState(t, j, "w1", "up")
}

// TestSignedMembers: a domain with signatures accepts no other members,
// although they have the gossip key, the signature of another member, or an old
// one. Jetway logs each of them once.
func TestSignedMembers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	serf := harness.Serf(t)
	s := newSite(t)
	dir := t.TempDir()
	mustRun(t, dir, "keygen", "domain", "--out", "domain.key")
	mustRun(t, dir, "keygen", "domain", "--out", "rogue.key")
	key := mustRun(t, dir, "keygen", "gossip")
	write(t, filepath.Join(dir, "gossip.key"), key)
	s.gossipMore = ", key_file: gossip.key"
	s.blockMore = "    require_signature: {public_key_file: domain.pub}\n"
	j := s.start(t, harness.WithFile("gossip.key", key), harness.WithFile("domain.pub", read(t, filepath.Join(dir, "domain.pub"))))

	own, stock := harness.StartMember(t, "own", nil), harness.StartMember(t, "stock", nil)
	rogues := harness.StartMember(t, "rogue", nil)
	gossip := []string{"--bind=127.0.0.1:0", "--key-file=gossip.key", fmt.Sprintf("--join=127.0.0.1:%d", s.gossip)}
	member := func(args ...string) *harness.Process {
		return announce(t, dir, append(append([]string{"--domain=as.domain", "--drain-wait=0s"}, args...), gossip...)...)
	}
	member("--id=own", fmt.Sprintf("--http=%d", own.Port), "--sign-key-file=domain.key")
	sign := func(key, valid string, args ...string) string {
		return mustRun(t, dir, append([]string{"sign", "--key-file=" + key, "--domain=as.domain", "--host=127.0.0.1", "--valid=" + valid}, args...)...)
	}
	good := sign("domain.key", "1h", "--node=stock", fmt.Sprintf("--http=%d", stock.Port))
	stockAgent := startAgent(t, serf, "stock", s.gossip, fmt.Sprintf("domain=as.domain http=%d sig=%s", stock.Port, good), "-encrypt="+key)
	awaitState(t, j, "own", "up")
	awaitState(t, j, "stock", "up")

	port := fmt.Sprintf("http=%d", rogues.Port)
	start := func(name, tags string) {
		startAgent(t, serf, name, s.gossip, "domain=as.domain "+tags, "-encrypt="+key)
	}
	start("bare", port)
	start("thief", fmt.Sprintf("http=%d id=stock sig=%s", rogues.Port, good)) // has the ID and the signature of another member
	start("forger", port+" sig="+sign("rogue.key", "1h", "--node=forger", "--"+port))
	start("mover", port+" host=127.0.0.2 sig="+sign("domain.key", "1h", "--node=mover", "--"+port)) // the signature is for another address
	start("noise", port+" sig=1.99.zzz")
	start("loop", port+" host=169.254.1.1")
	harness.Eventually(t, "six are left out", func() bool { _, out := members(t, j); return len(out) == 6 })
	for range 200 {
		if got := get(t, s.http, "as.example.com"); got != "200 own GET /" && got != "200 stock GET /" {
			t.Fatalf("got %q", got)
		}
	}
	// The members leave and return, and the pool continues. Jetway logs each
	// rejected member once.
	if _, err := run(t, dir, "sign", "--key-file=rogue.pub", "--node=x", "--domain=d", "--host=127.0.0.1", "--http=1"); err == nil {
		t.Error("signed with a public key")
	}
	byID, out := members(t, j)
	for name, reason := range out {
		if n := strings.Count(j.Log(), fmt.Sprintf("%q", name)+`,"address"`); n != 1 {
			t.Errorf("%s is told of %d times: %s", name, n, reason)
		}
	}
	if len(byID) != 2 || len(rogues.Requests()) > 0 {
		t.Errorf("members %v, %d requests to a rogue", byID, len(rogues.Requests()))
	}

	// If a tag changes something that was signed, the member is rejected. With
	// the right tags, it is accepted again.
	stockAgent.tags("-set", "port.mapping.1=2")
	awaitGone(t, j, "stock")
	stockAgent.tags("-delete", "port.mapping.1", "-set", "weight=3") // the signature does not include the weight
	awaitMember(t, j, "stock", "has weight 3", func(m state) bool { return m.Weight == 3 })

	// The key of the domain is replaced. While both keys are in the file, old
	// signatures stay valid. Then only the new key counts.
	both := read(t, filepath.Join(dir, "domain.pub")) + read(t, filepath.Join(dir, "rogue.pub"))
	j.WriteFile(t, "domain.pub", both)
	hurry(j.Process)
	awaitState(t, j, "forger", "up")
	awaitState(t, j, "own", "up") // the old key is still good
}

// TestSignatureExpires: a member with an expired signature is rejected.
func TestSignatureExpires(t *testing.T) {
	if !harness.Long() {
		t.Skip("takes a minute: JETWAY_LONG=1")
	}
	t.Parallel()
	serf := harness.Serf(t)
	s := newSite(t)
	dir := t.TempDir()
	mustRun(t, dir, "keygen", "domain", "--out", "domain.key")
	s.blockMore = "    require_signature: {public_key_file: domain.pub}\n"
	j := s.start(t, harness.WithFile("domain.pub", read(t, filepath.Join(dir, "domain.pub"))))
	short := harness.StartMember(t, "short", nil)
	lasting := harness.StartMember(t, "lasting", nil)
	signature := mustRun(t, dir, "sign", "--key-file=domain.key", "--valid=1m", "--domain=as.domain", "--host=127.0.0.1", "--node=short", fmt.Sprintf("--http=%d", short.Port))
	startAgent(t, serf, "short", s.gossip, fmt.Sprintf("domain=as.domain http=%d sig=%s", short.Port, signature))
	announce(t, dir, "--domain=as.domain", "--id=lasting", "--drain-wait=0s", fmt.Sprintf("--http=%d", lasting.Port), "--sign-key-file=domain.key", "--sign-valid=90s",
		"--bind=127.0.0.1:0", fmt.Sprintf("--join=127.0.0.1:%d", s.gossip))
	awaitState(t, j, "short", "up")
	awaitState(t, j, "lasting", "up")
	end := time.Now().Add(2 * time.Minute)
	harness.Eventually(t, "the short one runs out", func() bool { byID, _ := members(t, j); return byID["short"].ID == "" })
	short.Take()
	for time.Now().Before(end) {
		if got := get(t, s.http, "as.example.com"); got != "200 lasting GET /" {
			t.Fatalf("got %q", got)
		}
		time.Sleep(200 * time.Millisecond)
	}
	if n := len(short.Requests()); n > 0 {
		t.Errorf("%d requests to a member whose signature ran out", n)
	}
}

// TestKeyRotation installs, uses and removes a key with Jetway, `jetway member`
// and a stock agent, while requests are running. A restart keeps the new key.
func TestKeyRotation(t *testing.T) {
	harness.Thorough(t)
	harness.EachSerf(t, func(t *testing.T, serf string) {
		s := newSite(t)
		dir := t.TempDir()
		for _, name := range []string{"old.key", "new.key"} {
			mustRun(t, dir, "keygen", "gossip", "--out", name)
		}
		oldKey, newKey := read(t, filepath.Join(dir, "old.key")), read(t, filepath.Join(dir, "new.key"))
		s.gossipMore = ", key_file: gossip.key"
		j := s.start(t, harness.WithFile("gossip.key", oldKey))
		app := harness.StartMember(t, "app", nil)
		member := func() *harness.Process {
			return announce(t, dir, "--domain=as.domain", "--id=own", "--drain-wait=0s", fmt.Sprintf("--http=%d", app.Port), "--state-dir=state",
				"--bind=127.0.0.1:0", "--key-file=old.key", fmt.Sprintf("--join=127.0.0.1:%d", s.gossip))
		}
		own := member()
		stock := harness.StartMember(t, "stock", nil)
		startAgent(t, serf, "stock", s.gossip, fmt.Sprintf("domain=as.domain http=%d", stock.Port), "-encrypt="+strings.TrimSpace(oldKey))
		awaitState(t, j, "own", "up")
		awaitState(t, j, "stock", "up")
		keys := func(args ...string) string {
			t.Helper()
			out, err := run(t, dir, append(append([]string{"gossip", "keys"}, args...), "--admin="+j.Admin)...)
			if err != nil {
				return err.Error()
			}
			return out
		}
		// has repeats a command until it says this, n times if this is not 0. A node can respond too late.
		has := func(n int, want string, args ...string) {
			t.Helper()
			harness.EventuallyNil(t, fmt.Sprintf("%q of keys %v", want, args), func() error {
				if out := keys(args...); !strings.Contains(out, want) || n > 0 && strings.Count(out, want) != n {
					return errors.New(out)
				}
				return nil
			})
		}
		has(0, "cannot find key", "use", "new.key")
		has(0, "3/3", "list")
		has(2, "3/3", "install", "new.key")
		has(0, "encrypt with key", "remove", "old.key")
		has(0, "in use", "use", "new.key")
		has(1, "3/3", "remove", "old.key")
		if out := keys("list"); strings.Contains(out, strings.TrimSpace(newKey)) || strings.Contains(j.Log(), strings.TrimSpace(newKey)) {
			t.Error("a key is told")
		}
		// A node with the old key cannot join. Nodes with the new one can, also
		// after a restart.
		late := startAgent(t, serf, "late", s.gossip, "domain=as.domain http=1", "-encrypt="+strings.TrimSpace(oldKey))
		for _, state := range []string{filepath.Join(dir, "state"), filepath.Join(j.Dir, "state")} {
			harness.Eventually(t, "the rotated keys are kept", func() bool {
				data, _ := os.ReadFile(filepath.Join(state, "gossip.keys"))
				return strings.Contains(string(data), strings.TrimSpace(newKey)) && !strings.Contains(string(data), strings.TrimSpace(oldKey))
			})
		}
		if harness.Full() {
			own.Kill()
			awaitState(t, j, "own", "suspect")
		} else { // gossip needs seconds to notice a missing node
			own.Stop()
			awaitGone(t, j, "own")
		}
		member()
		awaitState(t, j, "own", "up")
		late.awaitRefused()
		if byID, _ := members(t, j); byID["late"].ID != "" {
			t.Error("a node with the removed key is a member")
		}
		// The operator puts the new key into the file. From then on, the file
		// counts, and Jetway stores no other key.
		j.WriteFile(t, "gossip.key", newKey)
		hurry(j.Process)
		harness.Eventually(t, "the file is taken", func() bool {
			_, err := os.Stat(filepath.Join(j.Dir, "state", "gossip.keys"))
			return os.IsNotExist(err)
		})
		has(0, "3/3", "list")
	})
}

func write(t testing.TB, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func read(t testing.TB, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
