package signup

import (
	"io"
	"strings"
	"testing"
	"time"

	"jetway/test/harness"
)

// switching is a member that accepts each WebSocket, and keeps it open.
func switching(c *harness.MemberConn, _ *harness.Request) {
	c.Send("HTTP/1.1 101 OK\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n")
	io.Copy(io.Discard, c.Conn)
}

// TestOrdersCloseWebSocketsAtPeer: each kind of order is in other records, and all must reach the running requests.
func TestOrdersCloseWebSocketsAtPeer(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{member: switching})
	b, peer := all[0], all[1]
	f := func(name string, command ...string) {
		t.Helper()
		b.mustRun(t, "tenants", "add", name)
		key := b.must(t, "POST", "/tenants/"+name+"/keys", "{}")
		c := harness.Dial(t, peer.HTTP)
		c.Send("GET / HTTP/1.1\r\nHost: " + name + ".app.test\r\nX-Api-Key: " + key.Key +
			"\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n")
		c.Conn.SetReadDeadline(time.Now().Add(3 * harness.ClientTimeout))
		head := make([]byte, len("HTTP/1.1 101"))
		io.ReadFull(c.Conn, head)
		contains(t, string(head), "101")
		for i := range command {
			command[i] = strings.Replace(command[i], "HASH", key.SHA256, 1)
		}
		b.mustRun(t, command...)
		if rest, err := io.ReadAll(c.Conn); err != nil || !strings.HasSuffix(string(rest), "\x03\xf0access_ended") {
			t.Errorf("after %v: %q, %v", command, rest, err)
		}
	}
	f("acme", "tenants", "set", "acme", "--state", "suspended")
	f("bolt", "tenants", "state", "bolt", "suspended")
	f("core", "tenants", "remove", "core")
	f("dash", "tenants", "key", "revoke", "HASH")
	f("echo", "block", "127.0.0.1", "--for", "1h")
}
