package standby

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestUpgradeFromLastRelease: two peers of the last release are replaced in turn while clients with learned sessions go on. No
// request fails, no session changes its member, and the bill has each request once.
func TestUpgradeFromLastRelease(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	t.Run("in place", func(t *testing.T) {
		p := startLastPair(t)
		loads := []*harness.Load{p.load(0), p.load(1)}
		for i, j := range p.both {
			harness.InstallBinary(t, p.programs[i])
			if out, err := j.Upgrade(t); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			p.awaitWarm()
			for _, l := range loads {
				l.More(t, 200)
			}
		}
		p.expectBill(loads...)
	})
	t.Run("by restarts", func(t *testing.T) {
		p := startLastPair(t)
		var loads []*harness.Load
		for i, j := range p.both {
			l := p.load(1 - i)
			j.Stop()
			harness.InstallBinary(t, p.programs[i])
			j.StartAgain(t)
			p.awaitWarm()
			l.More(t, 200)
			l.StopClean(t)
			loads = append(loads, l)
		}
		p.expectBill(append(loads, p.load(1))...)
	})
}

// lastPair is two peers that have begun with the last release.
type lastPair struct {
	t        *testing.T
	both     []*harness.Node
	programs [2]string
	sessions [][2]string // cookie and member
}

func startLastPair(t *testing.T) *lastPair {
	t.Parallel()
	_, last := harness.LastRelease(t)
	p := &lastPair{t: t}
	var members []string
	var logins atomic.Int64
	for _, name := range []string{"w1", "w2", "w3"} {
		members = append(members, harness.Loopback(harness.StartMember(t, name, func(c *harness.MemberConn, r *harness.Request) {
			cookie := ""
			if strings.HasPrefix(r.Line, "GET /login") {
				cookie = fmt.Sprintf("Set-Cookie: JSESSIONID=%032d\r\n", logins.Add(1))
			}
			c.Send("HTTP/1.1 200 OK\r\n" + cookie + "Content-Length: 2\r\n\r\n" + name)
		}).Port))
	}
	p.both = harness.NewPeers(t, 2).Nodes
	text := pairConf(members, "        affinity: {mode: learn}\n")
	for i, n := range p.both {
		p.programs[i] = filepath.Join(t.TempDir(), "jetway")
		harness.InstallCopy(t, p.programs[i], last)
		n.Start(text, harness.WithProgram(p.programs[i]), harness.Unready())
	}
	p.awaitWarm()
	c := harness.Dial(t, p.both[0].HTTP)
	for range 12 {
		c.Send("GET /login HTTP/1.1\r\nHost: as.example.com\r\n\r\n")
		a, err := c.Await("GET", harness.ClientTimeout)
		if err != nil {
			t.Fatal(err)
		}
		p.sessions = append(p.sessions, [2]string{harness.Values(a.Fields, "Set-Cookie")[0], string(a.Body)})
	}
	c.Close()
	harness.Eventually(t, "the peer has the sessions", func() bool { return p.both[1].Metric("jetway_sessions") == "12" })
	return p
}

func (p *lastPair) awaitWarm() {
	for _, j := range p.both {
		harness.Eventually(p.t, "the admin socket is there", func() bool { return j.Socket() != "" })
		harness.EventuallyNil(p.t, "both are warm, with the same configuration", func() error {
			if _, peers := j.Get("/api/v1/peers"); !strings.Contains(peers, `"same_config": true`) {
				return fmt.Errorf("%s", peers)
			}
			if h := healthOf(j); !h.OK || !h.Warm || h.Peers != 1 {
				return fmt.Errorf("%+v", h)
			}
			return nil
		})
	}
}

// load has a client for each session.
func (p *lastPair) load(at int) *harness.Load {
	l := harness.StartLoadOf(p.t, len(p.sessions), 0, func(ctx context.Context, l *harness.Load, client int) error {
		conn, err := net.Dial("tcp", p.both[at].HTTP)
		if err != nil {
			return err
		}
		defer conn.Close()
		c, cookie, member := harness.NewClient(conn), p.sessions[client][0], p.sessions[client][1]
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			began := time.Now()
			c.Send("GET / HTTP/1.1\r\nHost: as.example.com\r\nCookie: " + cookie + "\r\n\r\n")
			a, err := c.Await("GET", harness.ClientTimeout)
			if err != nil {
				return err
			}
			if a.Status != 200 || string(a.Body) != member {
				return fmt.Errorf("a session of %s gets %d %s", member, a.Status, a.Body)
			}
			if l.Record(time.Since(began)); len(harness.Values(a.Fields, "Connection")) > 0 {
				break
			}
		}
		return nil
	})
	l.Reach(p.t, 100)
	return l
}

func (p *lastPair) expectBill(loads ...*harness.Load) {
	want := int64(len(p.sessions))
	for _, l := range loads {
		l.StopClean(p.t)
		want += l.Done.Load()
	}
	for _, j := range p.both {
		harness.EventuallyNil(p.t, fmt.Sprint("the bill has ", want, " requests"), func() error {
			var bill struct{ Total struct{ Requests int64 } }
			_, body := j.Get("/api/v1/usage?from=" + time.Now().UTC().AddDate(0, 0, -1).Format(time.DateOnly))
			if json.Unmarshal([]byte(body), &bill); bill.Total.Requests != want {
				return fmt.Errorf("%s", body)
			}
			return nil
		})
	}
}
