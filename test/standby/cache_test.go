package standby

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// TestPurgeOnAllPeers: a purge counts on the other peer, also if it is repeated.
func TestPurgeOnAllPeers(t *testing.T) {
	t.Parallel()
	var version atomic.Int64
	m := harness.StartMember(t, "w", func(c *harness.MemberConn, _ *harness.Request) {
		c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nCache-Control: max-age=600\r\nContent-Length: 1\r\n\r\n%d", version.Load()))
	})
	var ports [6]int
	for i := range ports {
		ports[i] = harness.FreePort(t)
	}
	key, members := harness.WithFile("peer.key", peerKey()), []string{harness.Loopback(m.Port)}
	a := harness.Start(t, pairConf("a", ports[0], ports[1], ports[2], nil, members, "        cache: true\n"), key)
	harness.Start(t, pairConf("b", ports[3], ports[4], ports[5], []int{ports[2]}, members, "        cache: true\n"), key)
	harness.Eventually(t, "the peers are connected", func() bool { return healthOf(a).Peers == 1 })
	c := harness.Dial(t, harness.Loopback(ports[3]))
	get := func() string {
		c.Send("GET /a HTTP/1.1\r\nHost: as.example.com\r\n\r\n")
		answer, err := c.Await("GET", harness.ClientTimeout)
		if err != nil {
			t.Fatal(err)
		}
		return string(answer.Body)
	}
	for range 3 {
		old := get()
		if version.Add(1); get() != old {
			t.Fatal("the response was not stored")
		}
		res, err := a.Operator().Post("http://"+a.Admin+"/api/v1/cache/purge?host=AS.example.com", "", nil)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		harness.Eventually(t, "the other peer has purged", func() bool { return !strings.Contains(get(), old) })
	}
}
