package gossip

import (
	"bytes"
	"crypto/ed25519"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"
	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery/announce"
	"jetway/test/harness"
)

// Load balancers warn once, long before the end.
func TestSignatureEndsSoon(t *testing.T) {
	key, public, _ := domainKey(t)
	begin := time.Unix(1.9e9, 0)
	year := 365 * 24 * time.Hour
	text, err := announce.Sign(key, "", "web1", balancer.Member{Domain: "d", Host: "10.0.0.21", HTTP: 80}, begin, year)
	if err != nil {
		t.Fatal(err)
	}
	v := &announce.Verifier{Installation: "default", Keys: announce.DomainKeys{{Domain: "d", SubDomain: "worker"}: {public}}}
	var log bytes.Buffer
	b := newMemberBuilder("lb1", announce.Policy{Installation: "default", Verifier: v}, zerolog.New(&log))
	nodes := []serf.Member{{Name: "web1", Addr: net.IPv4(10, 0, 0, 21), Port: 7946, Status: serf.StatusAlive, Tags: map[string]string{"domain": "d", "http": "80", "sig": text}}}
	f := func(after time.Duration, members, ending int) {
		t.Helper()
		got := b.build(nodes, begin.Add(after), true)
		if len(got.Members) != members || len(got.Warnings) != ending {
			t.Fatalf("after %s: %+v", after, got)
		}
	}
	f(0, 1, 0)
	f(290*24*time.Hour, 1, 0)
	f(293*24*time.Hour, 1, 1)
	f(294*24*time.Hour, 1, 1)
	f(year, 0, 0)
	if n := strings.Count(log.String(), "ends soon"); n != 1 {
		t.Errorf("warned %d times", n)
	}
}

// The agent signs what it announces, renews, and follows what changes.
func TestAgentAnnounces(t *testing.T) {
	_, public, file := domainKey(t)
	a, err := NewAgent(AgentConfig{Gossip: Config{Bind: "127.0.0.1:0"}, Node: "web1",
		Announcement: Announcement{Member: balancer.Member{Domain: "d", HTTP: 80}, Signing: Signing{KeyFile: file, Lifetime: time.Hour}}}, testLog(t))
	if err != nil {
		t.Fatal(err)
	}
	a.serf.current.Store(&runningSerf{address: netip.MustParseAddrPort("127.0.0.1:7946")})
	p := announce.Policy{AllowLoopback: true, Installation: "default", Verifier: &announce.Verifier{Installation: "default", Keys: announce.DomainKeys{{Domain: "d", SubDomain: "worker"}: {public}}}}
	now := time.Now()
	f := func(after time.Duration, want func(balancer.Member) bool) map[string]string {
		t.Helper()
		now = now.Add(after)
		tags, _ := a.currentTags(now)
		m, err := announce.ParseTags(announce.Node{Name: "web1", Addr: netip.MustParseAddr("127.0.0.1"), Tags: tags, Now: now}, p)
		if err != nil || !m.Signed || !want(m) {
			t.Fatalf("%v: %+v, %v", tags, m, err)
		}
		return tags
	}
	up := func(m balancer.Member) bool { return !m.Draining }
	first := f(0, up)
	if again := f(30*time.Minute, up); !maps.Equal(first, again) {
		t.Fatal("signed anew too soon")
	}
	renewed := f(15*time.Minute, up)
	if maps.Equal(first, renewed) {
		t.Fatal("not signed anew in time")
	}
	a.Drain(true)
	f(0, func(m balancer.Member) bool { return m.Draining })
	a.Drain(false)
	next := a.current
	next.Member.Weight, next.Member.HTTP = 5, 81
	if err := a.Announce(next); err != nil {
		t.Fatal(err)
	}
	f(0, func(m balancer.Member) bool { return m.Weight == 5 && m.HTTP == 81 && !m.Draining })
	next.Member.HTTP = 0
	if err := a.Announce(next); err == nil {
		t.Fatal("announced a member without a port")
	}
	f(0, func(m balancer.Member) bool { return m.HTTP == 81 })
	next.Member.HTTP, next.Member.Draining = 81, true
	if err := a.Announce(next); err != nil {
		t.Fatal(err)
	}
	f(0, func(m balancer.Member) bool { return m.Draining })
}

// A signature is renewed before it ends, however short it is good.
func TestAgentRenewsInTime(t *testing.T) {
	_, _, file := domainKey(t)
	f := func(valid time.Duration, want string) {
		t.Helper()
		a, err := NewAgent(AgentConfig{Gossip: Config{Bind: "127.0.0.1:0"}, Node: "web1",
			Announcement: Announcement{Member: balancer.Member{Domain: "d", HTTP: 80}, Signing: Signing{KeyFile: file, Lifetime: valid}}}, testLog(t))
		if want != "" {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("%s: %v, want %q", valid, err, want)
			}
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		if late := a.current.Signing.Lifetime*2/3 + 2*a.nextSignatureCheck(); late > a.current.Signing.Lifetime*9/10 {
			t.Fatalf("good for %s, looked at every %s: renewed after %s", a.current.Signing.Lifetime, a.nextSignatureCheck(), late)
		}
	}
	f(time.Minute, "")
	f(2*time.Minute, "")
	f(time.Hour, "")
	f(0, "") // the default
	f(59*time.Second, "expected at least 1m0s")
	f(1, "expected at least 1m0s")
}

// The monotonic clock stands still while a machine is suspended, and does not follow a clock that is set.
func TestAgentRenewsByTimeOfDay(t *testing.T) {
	_, _, file := domainKey(t)
	for _, step := range []time.Duration{25 * time.Hour, -365 * 24 * time.Hour} {
		a, err := NewAgent(AgentConfig{Gossip: Config{Bind: "127.0.0.1:0"}, Node: "web1",
			Announcement: Announcement{Member: balancer.Member{Domain: "d", Host: "10.0.0.1", HTTP: 80}, Signing: Signing{KeyFile: file}}}, testLog(t))
		if err != nil {
			t.Fatal(err)
		}
		before := time.Now()
		a.currentTags(before)
		now := harness.Stepped(t, before, step)
		tags, _ := a.currentTags(now)
		if v, _, _ := announce.ParseSignature(tags[announce.TagSignature]); v.Expiry != now.Add(signatureLifetimeDefault).Unix() {
			t.Errorf("after a step of %s, the signature ends in %s", step, time.Unix(v.Expiry, 0).Sub(now))
		}
	}
}

// A member is announced once its application works, drains after fall
// failures, and is back after rise good checks.
func TestAgentJudges(t *testing.T) {
	a, err := NewAgent(AgentConfig{Gossip: Config{Bind: "127.0.0.1:0"}, Node: "web1",
		Announcement: Announcement{Member: balancer.Member{Domain: "d", HTTP: 80}, Check: LocalCheck{Type: "tcp"}}}, testLog(t))
	if err != nil {
		t.Fatal(err)
	}
	check := a.current.Check
	if check.Port != 80 || check.Host != "127.0.0.1" || check.Fall != 3 || check.Rise != 2 {
		t.Fatalf("%+v", check)
	}
	f := func(err error, want string) {
		t.Helper()
		a.recordCheck(check, err)
		have := "unknown"
		if tags, _ := a.currentTags(time.Now()); tags != nil {
			if have = "up"; tags["state"] != "" {
				have = tags["state"]
			}
		}
		if have != want {
			t.Fatalf("%s, want %s", have, want)
		}
	}
	bad := os.ErrDeadlineExceeded
	f(bad, "unknown")
	f(nil, "up")
	f(bad, "up")
	f(bad, "up")
	f(bad, "draining")
	f(nil, "draining")
	f(bad, "draining")
	f(nil, "draining")
	f(nil, "up")
}

// domainKey writes a fresh pair and returns it.
func domainKey(t testing.TB) (private announce.DomainKey, public ed25519.PublicKey, file string) {
	t.Helper()
	priv, pub, err := announce.NewDomainKey("")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	file = filepath.Join(dir, "domain.key")
	if err := os.WriteFile(file, []byte(priv), 0o600); err != nil {
		t.Fatal(err)
	}
	private, exposed, err := announce.ReadDomainKey(file)
	if err != nil || exposed {
		t.Fatal(err, exposed)
	}
	keys, err := announce.ParseDomainPublicKeys([]byte(pub))
	if err != nil || len(keys) != 1 {
		t.Fatal(err, keys)
	}
	return private, keys[0], file
}
