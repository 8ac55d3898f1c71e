package standby

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestLastRelease: a load balancer of the last release and one of this tree are peers.
// They share sessions and the changes of operators, and both find the members that
// "jetway member" of the other release announces.
func TestLastRelease(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	name, last := harness.LastRelease(t)
	t.Logf("the last release is %s", name)
	members := make([]string, 4)
	for i := range members {
		members[i] = harness.Loopback(harness.StartMember(t, fmt.Sprint("w", i+1), func(c *harness.MemberConn, r *harness.Request) {
			c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nSet-Cookie: JSESSIONID=%s.%d\r\nContent-Length: 2\r\n\r\nw%d", strings.Repeat("5e", 16), i, i+1))
		}).Port)
	}
	const learn = "        affinity: {mode: learn}\n"
	pool := harness.Loopback(harness.FreePort(t))
	conf := func(bind string) string {
		gossip := fmt.Sprintf("membership:\n  gossip: {bind: %q, join: [%q]}\n", bind, pool)
		return strings.Replace(pairConf(members, learn), "membership:\n", gossip, 1)
	}
	a, b := newPair(t)
	both := []*harness.Node{a.Start(conf(pool), harness.WithBinary(last)),
		b.Start(conf(harness.Loopback(harness.FreePort(t))))}
	for id, binary := range map[string]string{"last": last, "new": harness.Binary(t)} {
		port := harness.StartMember(t, id, nil).Port
		harness.StartTool(t, binary, "member", "--domain=other.domain", "--id="+id, fmt.Sprint("--http=", port), "--join="+pool)
		for _, j := range both {
			harness.Eventually(t, "a load balancer finds member "+id, func() bool { return stateOf(j, id) != "gone" })
		}
	}
	for _, j := range both {
		harness.EventuallyNil(t, "both are warm", func() error {
			if h := healthOf(j); !h.OK || !h.Warm || h.Peers != 1 {
				return fmt.Errorf("%+v", h)
			}
			return nil
		})
	}
	get := func(at *harness.Node, cookie string) (member, session string) {
		t.Helper()
		req, _ := http.NewRequest("GET", "http://"+at.HTTP+"/", nil)
		req.Host, req.Close = "as.example.com", true
		req.Header.Set("Cookie", cookie)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		session, _, _ = strings.Cut(res.Header.Get("Set-Cookie"), ";")
		return string(body), session
	}
	for i, j := range both {
		other := both[1-i]
		j.MustPost(t, "/api/v1/members/w4/drain")
		harness.Eventually(t, "the other one drains w4", func() bool { return stateOf(other, "w4") == "draining" })
		j.MustPost(t, "/api/v1/members/w4/undrain")
		harness.Eventually(t, "the other one uses w4 again", func() bool { return stateOf(other, "w4") == "up" })

		member, session := get(j, "")
		harness.Eventually(t, "the other one knows the session", func() bool {
			for range 8 {
				if m, _ := get(other, session); m != member {
					return false
				}
			}
			return true
		})
	}
	for _, j := range both {
		if log := j.Log(); strings.Contains(log, "invalid message") || strings.Contains(log, "do not work together") {
			t.Errorf("the peers do not understand each other:\n%s", log)
		}
	}
}
