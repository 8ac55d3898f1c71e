package gossip

import (
	"bytes"
	"io"
	"net"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
	"github.com/rs/zerolog"

	"jetway/test/harness"
)

// TestResponsesAreFiltered: memberlist panics for these two messages, also on a connection that it has opened.
func TestResponsesAreFiltered(t *testing.T) {
	t.Parallel()
	lb := startGossip(t, "lb1", Config{KeyFile: writeKey(t, NewSharedKey(), 0o600)})
	key := lb.serf.keys.ring.GetPrimaryKey()
	version0 := encrypted(t, key, []byte("its last byte is too large"))
	version0[encryptionVersionOffset] = encryptionVersion0
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for i, response := range [][]byte{version0, encrypted(t, key, nil)} {
		go func() {
			if c, err := l.Accept(); err == nil {
				defer c.Close()
				c.Write(response)
				io.Copy(io.Discard, c)
			}
		}()
		_, err := lb.serf.current.Load().serf.Join([]string{l.Addr().String()}, true)
		if forged := lb.Status().Forged; err == nil || forged != uint64(i+1) {
			t.Errorf("response %d: %v, %d forged messages", i, err, forged)
		}
	}
}

// duringStart calls a function when memberlist receives messages, but Serf is not complete yet.
type duringStart struct {
	memberlist.Transport
	calls int
	call  func()
}

func (d *duringStart) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	if d.calls++; d.calls == 2 {
		d.call()
	}
	return d.Transport.FinalAdvertiseAddr(ip, port)
}

// TestQueryDuringStart: after a restart, the other nodes still send to this address.
func TestQueryDuringStart(t *testing.T) {
	t.Parallel()
	const userMessage, queryMessage, wantsAck = 8, 4, 1
	encode := func(kind byte, fields map[string]any) []byte {
		b := bytes.NewBuffer([]byte{kind})
		codec.NewEncoder(b, &codec.MsgpackHandle{}).MustEncode(fields)
		return b.Bytes()
	}
	query := encode(queryMessage, map[string]any{"LTime": 1, "Name": serf.InternalQueryPrefix + "ping", "Flags": wantsAck, "Addr": []byte{127, 0, 0, 1}, "Port": 1})
	settings, err := validateGossipConfig(Config{Bind: "127.0.0.1:0"}, "lb1", zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	p := newSerfRunner(settings, "lb1", zerolog.Nop())
	(&network{nodes: map[string]*wire{}}).attach(p)
	w, sent := p.settings.transport.(*wire), false
	p.settings.transport = &duringStart{Transport: w, call: func() {
		c, err := w.DialTimeout(w.address(), harness.ClientTimeout)
		if sent = err == nil; sent {
			c.Write(append(encode(userMessage, map[string]any{"UserMsgLen": len(query)}), query...))
			io.Copy(io.Discard, c) // until it is handled
		}
	}}
	s, err := p.start(nil)
	if err != nil || !sent {
		t.Fatalf("%v, sent: %v", err, sent)
	}
	s.Shutdown()
}

// TestNodeOfAnotherProgram: with one such node in its list, memberlist would refuse all joins.
func TestNodeOfAnotherProgram(t *testing.T) {
	for v, isSerf := range map[[6]uint8]bool{{1, 5, 2, 2, 5, 4}: true, {1, 5, 2, 2, 5, 5}: true, {1, 3, 2, 2, 4, 3}: true,
		{1, 5, 2, 0, 0, 0}: false, {1, 5, 2, 5, 5, 5}: false, {1, 5, 2, 2, 9, 9}: false, {3, 5, 3, 2, 5, 4}: false, {1, 9, 9, 2, 5, 4}: false} {
		n := &memberlist.Node{Name: "other", Addr: net.IPv4(10, 0, 0, 1), PMin: v[0], PMax: v[1], PCur: v[2], DMin: v[3], DMax: v[4], DCur: v[5]}
		if err := (invalidNodeFilter{}).NotifyAlive(n); (err == nil) != isSerf {
			t.Errorf("versions %v: %v", v, err)
		}
	}
}
