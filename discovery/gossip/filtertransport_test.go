package gossip

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"jetway/test/harness"
)

// newTestFilter returns a filterTransport for a gossip pool with a random key,
// and its address.
func newTestFilter(t *testing.T, allows func(net.IP) error) (g *filterTransport, key []byte, address string) {
	t.Helper()
	nt, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{"127.0.0.1"}, BindPort: harness.FreePort(t)})
	if err != nil {
		t.Fatal(err)
	}
	key = make([]byte, 32)
	rand.Read(key)
	ring, err := memberlist.NewKeyring(nil, key)
	if err != nil {
		t.Fatal(err)
	}
	g = newFilterTransport(nt, newGossipFilter(&keyring{ring: ring}), allows)
	t.Cleanup(func() { g.Shutdown() })
	return g, key, net.JoinHostPort("127.0.0.1", strconv.Itoa(nt.GetAutoBindPort()))
}

func allowAll(net.IP) error { return nil }

// encrypted returns text as a message of memberlist.
func encrypted(t *testing.T, key []byte, text []byte) []byte {
	t.Helper()
	block, err := aes.NewCipher(key)
	if err != nil {
		t.Fatal(err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		t.Fatal(err)
	}
	m := binary.BigEndian.AppendUint32([]byte{encryptedMessageType}, uint32(encryptionOverhead+len(text)))
	m = append(m, 1)
	nonce := make([]byte, encryptionNonce)
	rand.Read(nonce)
	m = append(m, nonce...)
	return gcm.Seal(m, nonce, text, m[:messageHeaderSize])
}

func dialGossip(t *testing.T, address string, message []byte) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	go c.Write(message)
	return c
}

// nextStream returns what memberlist reads from the next stream.
func nextStream(t *testing.T, g *filterTransport, size int) []byte {
	t.Helper()
	select {
	case c := <-g.StreamCh():
		defer c.Close()
		c.SetDeadline(time.Now().Add(harness.ClientTimeout))
		b := make([]byte, size)
		n, err := io.ReadFull(c, b)
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Error(err)
		}
		return b[:n]
	case <-time.After(harness.ClientTimeout):
		t.Fatal("no stream arrived")
	}
	return nil
}

// A message with encryption version 0 would end the process: memberlist panics.
// An attacker needs no key to make one.
func TestEncryptionVersion0(t *testing.T) {
	g, key, address := newTestFilter(t, allowAll)
	udp, err := net.Dial("udp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	udp.Write([]byte{0, 1, 2})
	udp.Write([]byte{1, 2, 3})
	select {
	case p := <-g.PacketCh():
		if p.Buf[0] != 1 {
			t.Fatalf("passed % x", p.Buf)
		}
	case <-time.After(harness.ClientTimeout):
		t.Fatal("the good packet did not pass")
	}
	bad := encrypted(t, key, []byte("text"))
	bad[encryptionVersionOffset] = 0
	c := dialGossip(t, address, bad)
	c.SetDeadline(time.Now().Add(harness.ClientTimeout))
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("a forged stream: %v, want it closed", err)
	}
	if n := g.forged.Load(); n != 2 {
		t.Fatalf("%d forged messages were counted, want 2", n)
	}
}

// TestStreamsOfNodes: what a node sends arrives unchanged, also if many send
// the state of a large pool at the same time, as after a network failure.
func TestStreamsOfNodes(t *testing.T) {
	harness.Thorough(t)
	g, key, address := newTestFilter(t, allowAll)
	state := make([]byte, 1500<<10) // 2,000 nodes
	rand.Read(state)
	const nodes = 16
	want := encrypted(t, key, state)
	for range nodes {
		dialGossip(t, address, want)
	}
	var all sync.WaitGroup
	for range nodes {
		all.Go(func() {
			if got := nextStream(t, g, len(want)); !bytes.Equal(got, want) {
				t.Errorf("%d bytes arrived, want the %d that were sent", len(got), len(want))
			}
		})
	}
	all.Wait()
	if n := g.strangers.Evicted(); n != 0 {
		t.Errorf("%d nodes were closed", n)
	}
}

// TestStreamsOfStrangers: memberlist gets only what it refuses at once.
func TestStreamsOfStrangers(t *testing.T) {
	g, key, address := newTestFilter(t, allowAll)
	f := func(what string, message []byte, want int) {
		t.Helper()
		dialGossip(t, address, message)
		if got := nextStream(t, g, want); len(got) != want || got[0] != message[0] {
			t.Errorf("%s: memberlist got %d bytes, want %d", what, len(got), want)
		}
	}
	f("another key", encrypted(t, make([]byte, 32), make([]byte, 1<<20)), messageHeaderSize+encryptionOverhead)
	f("too long", []byte{encryptedMessageType, 0xff, 0, 0, 0}, messageHeaderSize)
	f("not encrypted", []byte{6}, 1)

	// Silent and half-sent messages, which announce 20 MB, keep nobody out.
	half := binary.BigEndian.AppendUint32([]byte{encryptedMessageType}, messageSizeMax)
	for i := range 200 {
		dialGossip(t, address, half[:len(half)*(i%2)])
	}
	node := encrypted(t, key, []byte("hello"))
	f("a node", node, len(node))
}

// TestAllowedCIDRs: a stream from another network is closed without a byte.
func TestAllowedCIDRs(t *testing.T) {
	g, _, _ := newTestFilter(t, func(ip net.IP) error {
		if !ip.Equal(net.IPv4(10, 0, 0, 1)) {
			return errors.New("not allowed")
		}
		return nil
	})
	f := func(from string, want bool) {
		t.Helper()
		if got := g.allowsStream(addressedConn{from: from}); got != want {
			t.Errorf("%s is allowed: %v, want %v", from, got, want)
		}
	}
	f("10.0.0.1", true)
	f("10.0.0.2", false)
	f("127.0.0.1", true) // another process on this machine
}

type addressedConn struct {
	net.Conn
	from string
}

func (c addressedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.from), Port: 1} }

// TestGuardEnds: packets that come while nobody takes them do not hold up the end.
func TestGuardEnds(t *testing.T) {
	for range 20 {
		nt, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{"127.0.0.1"}, BindPort: harness.FreePort(t)})
		if err != nil {
			t.Fatal(err)
		}
		g := newFilterTransport(nt, newGossipFilter(nil), allowAll)
		c, err := net.Dial("udp", net.JoinHostPort("127.0.0.1", strconv.Itoa(nt.GetAutoBindPort())))
		if err != nil {
			t.Fatal(err)
		}
		for range 50 {
			c.Write([]byte("packet"))
		}
		c.Close()
		ended := make(chan struct{})
		go func() {
			g.Shutdown()
			close(ended)
		}()
		select {
		case <-ended:
		case <-time.After(30 * time.Second):
			t.Fatal("the guard did not end")
		}
	}
}
