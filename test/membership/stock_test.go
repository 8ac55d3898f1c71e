package membership

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

// keyed returns a site with encrypted gossip, and a function that starts stock
// agents with the key.
func keyed(t *testing.T, serf string) (s site, j *harness.Jetway, start func(name, tags string) *agent) {
	t.Helper()
	s = newSite(t)
	key := mustRun(t, "", "keygen", "gossip")
	s.gossipMore = ", key_file: gossip.key"
	j = s.start(t, harness.WithFile("gossip.key", key))
	return s, j, func(name, tags string) *agent {
		return startAgent(t, serf, name, s.gossip, tags, "-encrypt="+key)
	}
}

// TestStockAgent: a stock agent joins, changes its tags and leaves.
func TestStockAgent(t *testing.T) {
	harness.Thorough(t)
	harness.EachSerf(t, func(t *testing.T, serf string) {
		s, j, start := keyed(t, serf)
		app := harness.StartMember(t, "app", nil)
		other := harness.StartMember(t, "other", nil)
		a := start("web1", fmt.Sprintf("domain=as.domain sub_domain=mgt,worker http=%d port.mapping.1=9", app.Port))
		t.Logf("joined %v after its start", awaitState(t, j, "web1", "up"))
		serves(t, s.http, "as.example.com", "app") // one member, several sub-domains
		serves(t, s.http, "mgt.example.com", "app")

		a.tags("-set", "state=draining")
		awaitState(t, j, "web1", "draining")
		a.tags("-delete", "state", "-set", "weight=7")
		awaitMember(t, j, "web1", "has weight 7", func(m state) bool { return m.Weight == 7 && m.State == "up" })
		a.tags("-set", fmt.Sprintf("http=%d", other.Port))
		serves(t, s.http, "as.example.com", "other")
		a.tags("-set", "http=99999")
		awaitGone(t, j, "web1")
		if _, rejected := members(t, j); !strings.Contains(rejected["web1"], `"99999"`) {
			t.Errorf("left out: %v", rejected)
		}
		a.tags("-set", fmt.Sprintf("http=%d", app.Port))
		awaitState(t, j, "web1", "up")
		a.leave()
		t.Logf("left %v after SIGINT", awaitGone(t, j, "web1"))

		// A node that is not a member does no harm. Without the key, a node
		// cannot join.
		start("plain", "dc=eu")
		stranger := startAgent(t, serf, "stranger", s.gossip, "domain=as.domain http=80")
		start("web2", fmt.Sprintf("domain=as.domain http=%d", app.Port))
		awaitState(t, j, "web2", "up")
		stranger.awaitRefused()
		if byID, _ := members(t, j); len(byID) != 1 {
			t.Errorf("members %v, want web2 only", byID)
		}
	})
}

// TestStockAgentFails: gossip loses a stock agent, another one replaces it, and
// it returns.
func TestStockAgentFails(t *testing.T) {
	harness.Thorough(t)
	harness.EachSerf(t, func(t *testing.T, serf string) {
		s, j, start := keyed(t, serf)
		app := harness.StartMember(t, "app", nil)
		other := harness.StartMember(t, "other", nil)
		b := start("web2", fmt.Sprintf("domain=as.domain http=%d", other.Port))
		start("web3", fmt.Sprintf("domain=as.domain http=%d", harness.FreePort(t)))
		awaitState(t, j, "web2", "up")

		b.Kill()
		t.Logf("suspect %v after SIGKILL", awaitState(t, j, "web2", "suspect"))
		serves(t, s.http, "as.example.com", "other") // its application still responds
		// Another node with its ID replaces it for good. It can return itself.
		c := start("web2b", fmt.Sprintf("domain=as.domain id=web2 http=%d", app.Port))
		awaitMember(t, j, "web2", "is at the other port", func(m state) bool { return m.HTTP == app.Port && m.State == "up" })
		c.leave()
		awaitGone(t, j, "web2")
		startAgentAt(t, serf, "web2", b.bind, s.gossip, fmt.Sprintf("domain=as.domain http=%d", other.Port), "-encrypt="+read(t, j.Dir+"/gossip.key"))
		t.Logf("back %v after its start", awaitState(t, j, "web2", "up"))
	})
}
