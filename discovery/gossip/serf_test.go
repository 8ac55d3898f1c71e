package gossip

import (
	"io"
	"net"
	"testing"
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
