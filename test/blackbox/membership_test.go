package blackbox

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestAgentLeaves: a stock agent leaves after SIGINT. Its member is removed, on
// an idle machine within 2 s, and no request fails.
func TestAgentLeaves(t *testing.T) {
	harness.Thorough(t)
	harness.EachSerf(t, func(t *testing.T, serf string) {
		s := newSite(t)
		j := startSite(t, s)
		leaver := harness.StartMember(t, "leaver", nil)
		stayer := harness.StartMember(t, "stayer", nil)
		a := agent(t, serf, "leaver", s.gossip, "domain=as.shared.domain", fmt.Sprintf("http=%d", leaver.Port))
		agent(t, serf, "stayer", s.gossip, "domain=as.shared.domain", fmt.Sprintf("http=%d", stayer.Port))
		awaitState(t, j, "leaver", "up")
		awaitState(t, j, "stayer", "up")
		l := startLoad(t, s.http, "as.example.com")
		l.Reach(t, 100)

		harness.Eventually(t, "the agent has joined", func() bool { // before that, Serf cancels a leave
			return strings.Contains(a.Log(), "Join completed")
		})
		a.Signal(syscall.SIGINT)
		took := awaitState(t, j, "leaver", "gone")
		before := len(leaver.Requests())
		l.More(t, 200)
		l.StopClean(t)
		if n := len(leaver.Requests()) - before; n > loadConns {
			t.Errorf("the member that left got %d more requests", n)
		}
		t.Logf("removed %v after SIGINT", took.Round(time.Millisecond))
		if harness.Long() && took > 2*time.Second {
			t.Errorf("removed %v after SIGINT, want 2s", took)
		}
	})
}

// TestAgentAndApplicationKilled: after the first refused connection, Jetway
// sends nothing to this address any more, while the member is ejected and after
// gossip has reported the failure.
func TestAgentAndApplicationKilled(t *testing.T) {
	harness.Thorough(t)
	harness.EachSerf(t, func(t *testing.T, serf string) {
		s := newSite(t)
		j := startSite(t, s)
		victim := harness.StartMember(t, "victim", nil)
		stayer := harness.StartMember(t, "stayer", nil)
		a := agent(t, serf, "victim", s.gossip, "domain=as.shared.domain", fmt.Sprintf("http=%d", victim.Port))
		agent(t, serf, "stayer", s.gossip, "domain=as.shared.domain", fmt.Sprintf("http=%d", stayer.Port))
		awaitState(t, j, "victim", "up")
		awaitState(t, j, "stayer", "up")
		l := startLoad(t, s.http, "as.example.com")
		l.Reach(t, 200)

		a.Kill()
		victim.Close()
		var out memberState
		harness.Eventually(t, "a refused connection takes victim out", func() bool {
			byID, _ := members(t, j)
			out = byID["victim"]
			return out.State != "up"
		})
		// On each connection, one request can fail, and the next one can be
		// refused.
		if out.Failures > 2*loadConns {
			t.Errorf("victim was tried %d times in vain before it was %s", out.Failures, out.State)
		}
		many := int64(200)
		if harness.Full() {
			many = 1000
		}
		ghost := countRequests(t, victim.Port)
		l.More(t, many)
		harness.Eventually(t, "gossip knows that victim failed", func() bool {
			_, body := j.Get("/api/v1/overview")
			return strings.Contains(strings.ReplaceAll(body, " ", ""), `"failed":1`)
		})
		l.More(t, many)
		l.StopClean(t)
		// A request may have chosen this member just before another one was
		// refused.
		if n := ghost.Load(); n >= loadConns {
			t.Errorf("the killed member's address got %d requests after the first refused connection", n)
		}
	})
}

// countRequests accepts connections on a port, never responds, and counts the
// requests without those of health checks.
func countRequests(t *testing.T, port int) *atomic.Int64 {
	t.Helper()
	ln, err := net.Listen("tcp", harness.Loopback(port))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	n := &atomic.Int64{}
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				c.SetDeadline(time.Now().Add(10 * time.Second))
				if r, err := http.ReadRequest(bufio.NewReader(c)); err == nil && r.UserAgent() != "jetway-check" {
					n.Add(1)
				}
			}()
		}
	}()
	return n
}

// TestHybridMembership: static members and members from gossip serve one
// domain. If both sources have the same member, it is one member with the
// values of the configuration.
func TestHybridMembership(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	serf := harness.Serf(t)
	s := newSite(t)
	fixed := harness.StartMember(t, "fixed", nil)
	conf := strings.Replace(s.conf(), "membership:\n", fmt.Sprintf(`membership:
  static:
    - {id: fixed, domain: as.shared.domain, host: 127.0.0.1, http: %d, weight: 3}
`, fixed.Port), 1)
	j := harness.Start(t, conf, harness.WithFile("tenants.csv", "acme.com,7\n"))
	gossiping := harness.StartMember(t, "gossiping", nil)
	agent(t, serf, "gossiping", s.gossip, "domain=as.shared.domain", fmt.Sprintf("http=%d", gossiping.Port), "weight=3")
	agent(t, serf, "fixed-too", s.gossip, "domain=as.shared.domain", fmt.Sprintf("http=%d", fixed.Port), "weight=9")
	awaitState(t, j, "gossiping", "up")

	harness.Eventually(t, "both members answer", func() bool {
		web(s.http, "as.example.com", "/").do(t)
		return len(fixed.Requests()) > 0 && len(gossiping.Requests()) > 0
	})
	harness.Eventually(t, "gossip knows three nodes", func() bool {
		_, body := j.Get("/api/v1/overview")
		return strings.Contains(strings.ReplaceAll(body, " ", ""), `"alive":3`)
	})
	byID, _ := members(t, j)
	if len(byID) != 2 {
		t.Fatalf("members are %v, want fixed and gossiping", byID)
	}
	if m := byID["fixed"]; m.Source != "static" || m.Weight != 3 {
		t.Errorf("fixed is %+v, want the configuration's values", m)
	}
}

// TestBadTags: a node with invalid tags is rejected with a reason. Others are
// not affected.
func TestBadTags(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	serf := harness.Serf(t)
	s := newSite(t)
	j := startSite(t, s)
	good := harness.StartMember(t, "good", nil)
	f := func(name, tag string) {
		agent(t, serf, name, s.gossip, "domain=as.shared.domain", tag)
	}
	f("no-port", "zone=z")
	f("bad-port", "http=70000")
	f("bad-host", "host=not-an-ip")
	f("own-listener", fmt.Sprintf("http=%d", s.http))
	agent(t, serf, "good", s.gossip, "domain=as.shared.domain", fmt.Sprintf("http=%d", good.Port))
	agent(t, serf, "bystander", s.gossip, "role=database") // it has none of our tags, so it is neither a member nor rejected
	awaitState(t, j, "good", "up")
	harness.Eventually(t, "four nodes are left out", func() bool {
		byID, rejected := members(t, j)
		return len(byID) == 1 && len(rejected) == 4
	})
	_, rejected := members(t, j)
	for _, name := range []string{"no-port", "bad-port", "bad-host", "own-listener"} {
		if rejected[name] == "" {
			t.Errorf("%s is left out without a reason", name)
		}
		if n := strings.Count(j.Log(), rejected[name]); n > 1 {
			t.Errorf("%s is reported %d times", name, n)
		}
	}
	if g := web(s.http, "as.example.com", "/").do(t); g.String() != "200 good GET /" {
		t.Errorf("the good member does not serve: %s", g)
	}
}

// TestEncryptedGossip: only nodes with the key from `jetway keygen gossip` can
// join.
func TestEncryptedGossip(t *testing.T) {
	harness.Thorough(t)
	harness.EachSerf(t, func(t *testing.T, serf string) {
		key := run(t, 0, "keygen", "gossip")
		s := newSite(t)
		bind := fmt.Sprintf(`{bind: "127.0.0.1:%d"`, s.gossip)
		conf := strings.Replace(s.conf(), bind, bind+", key_file: gossip.key", 1)
		j := harness.Start(t, conf, harness.WithFile("tenants.csv", "acme.com,7\n"), harness.WithFile("gossip.key", key))
		m := harness.StartMember(t, "m", nil)
		start := func(name string, more ...string) *harness.Process {
			args := append([]string{"agent", "-node=" + name, "-profile=local", "-bind=" + harness.Loopback(harness.FreePort(t)),
				"-rpc-addr=" + harness.Loopback(harness.FreePort(t)), "-retry-join=" + harness.Loopback(s.gossip), "-retry-interval=1s",
				"-tag", "domain=as.shared.domain", "-tag", fmt.Sprintf("http=%d", m.Port)}, more...)
			return harness.StartTool(t, serf, args...)
		}
		stranger := start("stranger")
		start("friend", "-encrypt="+strings.TrimSpace(key))
		awaitState(t, j, "friend", "up")
		harness.Eventually(t, "stranger is refused", func() bool { return strings.Contains(stranger.Log(), "Join failed") })
		if byID, _ := members(t, j); len(byID) != 1 {
			t.Errorf("members are %v, want friend only", byID)
		}
	})
}
