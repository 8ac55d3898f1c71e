package gossip

import (
	"encoding/json"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/announce"
	"jetway/discovery/discoverytest"
	"jetway/test/harness"
)

// TestInheritedMembersAreChecked: after an upgrade, the members of the previous process stay while gossip finds no node, but only
// those that this process would accept.
func TestInheritedMembersAreChecked(t *testing.T) {
	harness.Thorough(t)
	private, public, err := announce.NewDomainKey("")
	_, otherPublic, otherErr := announce.NewDomainKey("")
	key, _, readErr := announce.ReadDomainKey(writeKey(t, private, 0o600))
	if err := errors.Join(err, otherErr, readErr); err != nil {
		t.Fatal(err)
	}
	requiring := func(public string, domains ...string) Config {
		cfg := Config{Bind: "127.0.0.1:0", Join: []string{"127.0.0.1:1"}, SignatureKeyFiles: map[balancer.ClusterID]string{}}
		for _, d := range domains {
			cfg.SignatureKeyFiles[balancer.ClusterID{Domain: d, SubDomain: balancer.DefaultSubDomain}] = writeKey(t, public, 0o600)
		}
		return cfg
	}
	same, more, replaced, narrowed := requiring(public, "d1"), requiring(public, "d1", "d2"), requiring(otherPublic, "d1"), requiring(public, "d1")
	narrowed.AllowedCIDRs = []netip.Prefix{netip.MustParsePrefix("10.0.0.1/32")}
	inPool(t, func(t *testing.T, n *network, lb *watcher) {
		use, err := lb.Prepare(Config{SignatureKeyFiles: same.SignatureKeyFiles})
		if err != nil {
			t.Fatal(err)
		}
		use()
		signed := balancer.Member{Domain: "d1", Host: "10.0.0.1", HTTP: 80}
		signature, _ := announce.Sign(key, "", "signed", signed, time.Now(), 90*time.Second)
		for node, a := range map[string]Announcement{
			"signed": {Member: signed, Signing: Signing{Signature: signature}},
			"plain":  {Member: balancer.Member{Domain: "d2", Host: "10.0.0.2", HTTP: 80}},
		} {
			agent, err := NewAgent(AgentConfig{Gossip: Config{Bind: "127.0.0.1:0", Join: []string{lb.addr}}, Node: node, Announcement: a}, zerolog.Nop())
			if err != nil {
				t.Fatal(err)
			}
			n.attach(agent.serf)
			inBackground(t, node, agent.Run)
		}
		for len(lb.membership.Members()) < 2 {
			time.Sleep(10 * time.Millisecond)
		}

		upgrade := func(lists map[string]discovery.MemberList, cfg Config) (*discovery.Membership, *Gossip) {
			var received map[string]discovery.MemberList
			text, _ := json.Marshal(lists)
			g, err := New(cfg, Identity{Node: "lb"}, nil, zerolog.Nop())
			if err := errors.Join(err, json.Unmarshal(text, &received)); err != nil {
				t.Fatal(err)
			}
			(&network{nodes: map[string]*wire{}}).attach(g.serf) // it finds no node
			m := discovery.NewMembership(discoverytest.Router(t), discovery.DNSConfig{}, zerolog.Nop())
			m.Inherit(received)
			m.Configure(discovery.DNSConfig{}, []discovery.Source{g})
			return m, g
		}
		want := func(what string, m *discovery.Membership, wanted string) {
			t.Helper()
			var ids []string
			for _, member := range m.Members() {
				ids = append(ids, member.ID)
			}
			if have := strings.Join(ids, " "); have != wanted {
				t.Errorf("%s: members %q, want %q", what, have, wanted)
			}
		}
		lists := lb.membership.CurrentLists()
		m, _ := upgrade(lists, replaced)
		want("another key", m, "plain")
		m, _ = upgrade(lists, more)
		want("a key for the other domain", m, "signed")
		m, _ = upgrade(lists, narrowed)
		want("fewer networks", m, "signed")

		m, _ = upgrade(lists, same)
		m, g := upgrade(m.CurrentLists(), same)
		inBackground(t, "membership", m.Run)
		time.Sleep(failedGraceDefault + 2*refreshInterval)
		want("the same key", m, "signed plain")
		if use, err = g.Prepare(more); err != nil {
			t.Fatal(err)
		}
		use()
		time.Sleep(time.Second)
		want("a reload", m, "signed")
		time.Sleep(30 * time.Second)
		want("the end of the signature", m, "")
	})
}

// TestReloadChecksMembersAtOnce: an unsigned member does not stay until gossip makes its next list.
func TestReloadChecksMembersAtOnce(t *testing.T) {
	_, public, _ := announce.NewDomainKey("")
	keys := map[balancer.ClusterID]string{{Domain: "d", SubDomain: balancer.DefaultSubDomain}: writeKey(t, public, 0o600)}
	inPool(t, func(t *testing.T, n *network, lb *watcher) {
		n.join(t, lb, "web")
		g, err := New(Config{Bind: "127.0.0.1:0", Join: []string{lb.addr}}, Identity{Node: "lb2"}, nil, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		n.attach(g.serf)
		m := discovery.NewMembership(discoverytest.Router(t), discovery.DNSConfig{}, zerolog.Nop())
		m.Configure(discovery.DNSConfig{}, []discovery.Source{g})
		inBackground(t, "membership", m.Run)
		for len(m.Members()) == 0 {
			time.Sleep(10 * time.Millisecond)
		}
		use, err := g.Prepare(Config{SignatureKeyFiles: keys})
		if err != nil {
			t.Fatal(err)
		}
		use()
		if m.Configure(discovery.DNSConfig{}, []discovery.Source{g}); len(m.Members()) != 0 || len(m.Rejected()) != 1 {
			t.Errorf("members %v, rejected %v", m.Members(), m.Rejected())
		}
	})
}
