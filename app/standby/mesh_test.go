package standby

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer/session"
	"jetway/internal/replica"
	"jetway/test/harness"
)

// testPeer is a Mesh with real sockets and one store.
type testPeer struct {
	*Mesh
	cells *replica.Map
	log   *syncBuffer
	stop  func()
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

func keyFile(t testing.TB, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "peer.key")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// newPeer starts a mesh. addresses returns the addresses of the others.
func newPeer(t testing.TB, key, installation, node string, addresses func() []string) *testPeer {
	t.Helper()
	return newPeerWith(t, Config{KeyFile: key}, installation, node, addresses)
}

func newPeerWith(t testing.TB, cfg Config, installation, node string, addresses func() []string) *testPeer {
	t.Helper()
	p := &testPeer{log: &syncBuffer{}, cells: &replica.Map{}}
	cfg.Listen, cfg.Priority = "127.0.0.1:0", 100
	var err error
	p.Mesh, err = New(cfg, OwnIdentity{installation, node, node, "1.0.0"},
		Options{Status: func() Status { return Status{Ready: true, Priority: 100} }, PeerAddresses: addresses}, zerolog.New(p.log))
	if err != nil {
		t.Fatal(err)
	}
	p.Share("cells", p.cells)
	if err := p.Listen(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.Run(ctx)
	}()
	var once sync.Once
	p.stop = func() { once.Do(func() { cancel(); <-done }) }
	t.Cleanup(func() {
		p.stop()
		if n := p.panics.Load(); n > 0 {
			t.Errorf("%d panics:\n%s", n, p.log)
		}
	})
	return p
}

func (p *testPeer) address() string { return p.Address().String() }

func (p *testPeer) connected() (n int) {
	for _, v := range p.Peers() {
		if v.Connected {
			n++
		}
	}
	return n
}

// addressBook gives each peer the addresses of the others when they are known.
type addressBook struct {
	mu  sync.Mutex
	all []string
}

func (b *addressBook) add(a string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all = append(b.all, a)
}

func (b *addressBook) list() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return append([]string(nil), b.all...)
}

// TestMesh: three peers all dial each other and themselves. In the end, each
// pair has one connection, and all have the same state, also after one has
// restarted.
func TestMesh(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	key := keyFile(t, session.NewSecret())
	book := &addressBook{}
	var peers []*testPeer
	for i := range 3 {
		p := newPeer(t, key, "i", fmt.Sprintf("lb%d-1", i), book.list)
		p.cells.Put(fmt.Sprintf("k%d", i), "v")
		book.add(p.address())
		peers = append(peers, p)
	}
	same := func(last string) func() bool {
		return func() bool {
			first, _ := peers[0].cells.Digest(0)
			for _, p := range peers {
				sum, _ := p.cells.Digest(0)
				if _, ok := p.cells.Get(last); p.connected() != 2 || sum != first || !ok {
					return false
				}
			}
			return true
		}
	}
	harness.Eventually(t, "all three agree", same("k2"))
	harness.Eventually(t, "all are warm", func() bool {
		for _, p := range peers {
			if warm, _ := p.Warm(); !warm {
				return false
			}
		}
		return true
	})
	harness.Eventually(t, "the first by name is the leader", func() bool {
		return peers[0].Leader() && !peers[1].Leader() && !peers[2].Leader()
	})
	peers[1].cells.Delete("k0")
	peers[2].stop()
	peers[0].cells.Put("k3", "v")
	peers[2] = newPeer(t, key, "i", "lb2-1", book.list)
	book.add(peers[2].address())
	harness.Eventually(t, "all agree after a restart", same("k3"))
	if _, ok := peers[2].cells.Get("k0"); ok {
		t.Error("a deleted key came back")
	}
	for _, p := range peers {
		for i := range p.refused {
			late := i == refusedUntrusted && (strings.Contains(p.log.String(), "timeout") || strings.Contains(p.log.String(), "deadline"))
			if n := p.refused[i].Load(); n != 0 && !late { // on a machine that was paused
				t.Errorf("refused[%d] = %d:\n%s", i, n, p.log)
			}
		}
	}
}

// remoteConn is a connection that has only a remote address.
type remoteConn struct {
	net.Conn
	remote net.TCPAddr
}

func (c *remoteConn) RemoteAddr() net.Addr { return &c.remote }

// TestPanicEndsOneConnection: after a panic, the peers connect again.
func TestPanicEndsOneConnection(t *testing.T) {
	t.Parallel()
	key := keyFile(t, session.NewSecret())
	a := newPeer(t, key, "i", "lb0-1", nil)
	var panicked atomic.Bool
	a.cells.OnPeerChange = func(string) {
		if !panicked.Swap(true) {
			panic("boom")
		}
	}
	a.cells.Put("k0", "v")
	b := newPeer(t, key, "i", "lb1-1", func() []string { return []string{a.address()} })
	b.cells.Put("k1", "v")
	harness.Eventually(t, "the panic", panicked.Load)
	b.cells.Put("k2", "v")
	harness.Eventually(t, "the next change arrives", func() bool { _, ok := a.cells.Get("k2"); return ok })
	if n := a.panics.Swap(0); n != 1 {
		t.Errorf("%d panics", n)
	}
}

// TestRestartIsOnePeer: a Jetway that restarts with another node ID is listed
// once, in whatever order its connections end and begin. Others with the same
// name, on other hosts, stay in the list.
func TestRestartIsOnePeer(t *testing.T) {
	// "+1a" connects process a of host 1, "-1a" ends its connection.
	f := func(events, want string) {
		t.Helper()
		m, err := New(Config{KeyFile: keyFile(t, session.NewSecret())}, OwnIdentity{"i", "lb-0", "lb", ""},
			Options{Status: func() Status { return Status{} }}, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		peers, conns := map[string]*peer{}, map[string]*conn{}
		for event := range strings.FieldsSeq(events) {
			node := event[1:]
			who := &hello{NodeID: node, Name: "lb", Generation: 7} // always the same, because clocks can jump
			if event[0] == '-' {
				m.recordDisconnect(peers[node], conns[node], who, errStopping)
				continue
			}
			remote := net.TCPAddr{IP: net.IPv4(10, 0, 0, node[0]-'0'), Port: 40000 + len(conns)}
			c := &conn{Conn: &remoteConn{remote: remote}, done: make(chan struct{})}
			p, err := m.register(c, who, remote.String())
			if err != nil {
				t.Fatal(err)
			}
			peers[node], conns[node] = p, c
		}
		var got []string
		for _, v := range m.Peers() {
			got = append(got, map[bool]string{true: "+", false: "-"}[v.Connected]+v.NodeID)
		}
		if list := strings.Join(got, " "); list != want {
			t.Errorf("after %s the peers are %s, want %s", events, list, want)
		}
	}
	f("+1a -1a +1b", "+1b")
	f("+1a +1b -1a", "+1b") // the new process was faster than the end of the old connection
	f("+1a +1b +1c -1b -1a", "+1c")
	f("+1a -1a +1b -1b", "-1b")         // the host failed after the restart
	f("+1a +1b -1b -1a", "-1a")         // the same, and the old connection ended last
	f("+1a +2b -1a", "-1a +2b")         // another host
	f("+1a -1a +2b", "-1a +2b")         // another host, which came later
	f("+1a +2b -1a -2b +2c", "-1a +2c") // two hosts failed, one is back
}

// TestSecretRotation: peers connect if one shows a key that the other accepts.
func TestSecretRotation(t *testing.T) {
	t.Parallel()
	old, fresh := session.NewSecret(), session.NewSecret()
	a := newPeer(t, keyFile(t, "# the old one first", old, fresh), "i", "a-1", nil)
	b := newPeer(t, keyFile(t, fresh, old), "i", "b-1", func() []string { return []string{a.address()} })
	harness.Eventually(t, "connected", func() bool { return a.connected() == 1 && b.connected() == 1 })
}

// TestRefused: a peer without the key, of another installation, with another
// version or with invalid frames is refused and counted.
func TestRefused(t *testing.T) {
	t.Parallel()
	secret := session.NewSecret()
	key := keyFile(t, secret)
	a := newPeer(t, key, "i", "a-1", nil)
	a.cells.Put("k", "v")
	before, _ := a.cells.Digest(0)
	f := func(kind int, try func(t *testing.T)) {
		t.Helper()
		t.Run(fmt.Sprint("refusal ", kind), func(t *testing.T) { // this stops the peers that it has started, because they would try again for ever
			was := a.refused[kind].Load()
			try(t)
			harness.Eventually(t, "it is counted", func() bool { return a.refused[kind].Load() > was })
		})
	}
	dialA := func() []string { return []string{a.address()} }
	f(refusedUntrusted, func(t *testing.T) { newPeer(t, keyFile(t, session.NewSecret()), "i", "b-1", dialA) })
	f(refusedMisconfigured, func(t *testing.T) { newPeer(t, key, "other", "c-1", dialA) })
	f(refusedMisconfigured, func(t *testing.T) { newPeer(t, key, "i", "a-1", dialA) }) // our own node id
	f(refusedUntrusted, func(t *testing.T) {
		c, err := net.Dial("tcp", a.address())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprintf(c, "GET / HTTP/1.1\r\n\r\n")
		c.SetReadDeadline(time.Now().Add(5 * time.Second))
		c.Read(make([]byte, 1))
	})
	tr, err := newPeerTLS(&Config{KeyFile: key})
	if err != nil {
		t.Fatal(err)
	}
	speak := func(frames ...[]byte) func(*testing.T) {
		return func(t *testing.T) {
			t.Helper()
			c, err := tls.Dial("tcp", a.address(), tr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			for _, fr := range frames {
				c.Write(fr)
			}
			c.SetReadDeadline(time.Now().Add(5 * time.Second))
			for { // until the other side closes the connection
				if _, err := c.Read(make([]byte, 4096)); err != nil {
					return
				}
			}
		}
	}
	frame := func(h hello) []byte {
		var w writer
		w.jsonFrame(frameHello, h)
		return w.Bytes
	}
	good := hello{VersionMin: 1, VersionMax: 1, Installation: "i", NodeID: "x-1", Name: "x", Generation: 9, Program: "1.1.0", Shards: map[string]int{"cells": 1}}
	newer := good
	newer.VersionMin, newer.VersionMax, newer.Program = 7, 9, "2.0.0"
	f(refusedVersion, speak(frame(newer)))
	f(refusedInvalidFrame, speak([]byte{0xff, 0xff, 0xff, 0x7f, 1}))                            // oversized
	f(refusedInvalidFrame, speak([]byte{0, 0, 0, 0, 1}))                                        // empty
	f(refusedInvalidFrame, speak(frame(good), []byte{0xff, 0xff, 0xff, 0x7f, 8}))               // oversized later
	f(refusedInvalidFrame, speak(frame(good), []byte{4, 0, 0, 0, byte(frameChanges), 2, 1, 1})) // broken record
	if why := fmt.Sprint(newer.checkPeer(&a.ownHello)); !strings.Contains(why, "versions 1.0.0 (protocol 1 to 1) and 2.0.0 (protocol 7 to 9) of Jetway") {
		t.Errorf("a peer with another protocol gets the reason %q", why)
	}
	if log := a.log.String(); !strings.Contains(log, "versions 1.0.0 (protocol 1 to 1) and 1.1.0 (protocol 1 to 1) of Jetway") {
		t.Errorf("the log does not say that the versions differ:\n%s", log)
	}
	harness.Eventually(t, "nobody is connected", func() bool { return a.connected() == 0 })
	if after, _ := a.cells.Digest(0); after != before {
		t.Errorf("something changed: %x to %x", before, after)
	}
}

// TestReplay: recorded data of a peer is useless for a new connection.
func TestReplay(t *testing.T) {
	t.Parallel()
	key := keyFile(t, session.NewSecret())
	a := newPeer(t, key, "i", "a-1", nil)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	recorded := make(chan []byte, 1)
	go func() { // a relay that records what b sends
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		up, err := net.Dial("tcp", a.address())
		if err != nil {
			return
		}
		defer up.Close()
		go func() {
			buf := make([]byte, 4096)
			for {
				n, err := up.Read(buf)
				if err != nil {
					return
				}
				c.Write(buf[:n])
			}
		}()
		var all []byte
		buf := make([]byte, 4096)
		for len(all) < 3000 {
			n, err := c.Read(buf)
			if err != nil {
				break
			}
			all = append(all, buf[:n]...)
			up.Write(buf[:n])
		}
		recorded <- all
	}()
	b := newPeer(t, key, "i", "b-1", func() []string { return []string{l.Addr().String()} })
	b.cells.Put("k", strings.Repeat("v", 4000))
	said := <-recorded
	b.stop()
	harness.Eventually(t, "b is gone", func() bool { return a.connected() == 0 })
	was := a.refused[refusedUntrusted].Load()
	c, err := net.Dial("tcp", a.address())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.Write(said)
	harness.Eventually(t, "the replay is refused", func() bool { return a.refused[refusedUntrusted].Load() > was })
	if a.connected() != 0 {
		t.Error("a replay was taken for a peer")
	}
}

// TestConnectionOutlastsGossip: an address that is no longer found is forgotten only when its connection ends.
func TestConnectionOutlastsGossip(t *testing.T) {
	key := keyFile(t, session.NewSecret())
	b := newPeer(t, key, "i", "b", nil)
	var isLost atomic.Bool
	a := newPeer(t, key, "i", "a", func() []string {
		if isLost.Load() {
			return nil
		}
		return []string{b.address()}
	})
	targets := func() int {
		a.maintainPeers(t.Context(), time.Now())
		a.mu.Lock()
		defer a.mu.Unlock()
		return len(a.dialTargets)
	}
	harness.Eventually(t, "they are connected", func() bool { return a.connected() == 1 })
	if isLost.Store(true); targets() != 1 || a.connected() != 1 {
		t.Error("the connection has ended")
	}
	b.stop()
	harness.Eventually(t, "the address is forgotten", func() bool { return targets() == 0 })
}
