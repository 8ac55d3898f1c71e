package standby

import (
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// TestPurgeOnAllPeers: a purge counts on the other peer, also if it is repeated. So does a change by a client.
func TestPurgeOnAllPeers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var version atomic.Int64
	m := harness.StartMember(t, "w", func(c *harness.MemberConn, _ *harness.Request) {
		c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nCache-Control: max-age=600\r\nContent-Length: 1\r\n\r\n%d", version.Load()))
	})
	text := pairConf([]string{harness.Loopback(m.Port)}, "        cache: true\n")
	a, b := newPair(t)
	a.Start(text)
	b.Start(text)
	harness.Eventually(t, "the peers are connected", func() bool { return healthOf(a).Peers == 1 })
	c := harness.Dial(t, b.HTTP)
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
		a.MustPost(t, "/api/v1/cache/purge?host=AS.example.com")
		harness.Eventually(t, "the other peer has purged", func() bool { return !strings.Contains(get(), old) })
	}
	old, writer := get(), harness.Dial(t, a.HTTP)
	version.Add(1)
	harness.Eventually(t, "the other peer knows of the change", func() bool {
		writer.Send("DELETE /a HTTP/1.1\r\nHost: as.example.com\r\n\r\n")
		if _, err := writer.Await("DELETE", harness.ClientTimeout); err != nil {
			t.Fatal(err)
		}
		return get() != old
	})
}

// TestNoticesForOtherSite: a purge and the end of a key count there too.
func TestNoticesForOtherSite(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	sites := startSites(t, options{service: "    cache: 10m\n"})
	eu, us := sites[0], sites[1]
	isEmpty := func() bool {
		_, body := us.Get("/api/v1/cache")
		return regexp.MustCompile(`"entries": ?0,`).MatchString(body)
	}
	us.exchange(t, get)
	harness.Eventually(t, "the response is stored", func() bool { return !isEmpty() })
	hash := strings.Repeat("ab", 32)
	harness.Eventually(t, "the other site has both", func() bool {
		eu.MustPost(t, "/api/v1/cache/purge?host=app.test")
		eu.MustPost(t, "/api/v1/api-keys/"+hash+"/revoke")
		_, revoked := us.Get("/api/v1/api-keys/revoked")
		return isEmpty() && strings.Contains(revoked, hash)
	})
}
