package gossip

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"
	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery"
	"jetway/discovery/announce"
	"jetway/discovery/discoverytest"
	"jetway/test/harness"
)

// pooled makes a node of "name 10.0.0.1 status k=v ...".
func pooled(text string) serf.Member {
	f := strings.Fields(text)
	n := serf.Member{Name: f[0], Addr: net.ParseIP(f[1]), Port: 7946, Tags: map[string]string{}}
	for _, tag := range f[3:] {
		name, value, _ := strings.Cut(tag, "=")
		n.Tags[name] = value
	}
	n.Status = map[string]serf.MemberStatus{"alive": serf.StatusAlive, "failed": serf.StatusFailed, "left": serf.StatusLeft, "leaving": serf.StatusLeaving}[f[2]]
	return n
}

// rosterTest drives a memberBuilder through time, and a Membership that gets its
// members.
type rosterTest struct {
	*memberBuilder
	*discovery.Membership
	t       *testing.T
	now     time.Time
	publish func(discovery.Found)
	found   discovery.Found // the last one
}

func newRosterTest(t *testing.T, log zerolog.Logger) *rosterTest {
	m, publish := startMembership(t, discoverytest.Router(t), log)
	return &rosterTest{newMemberBuilder("lb1", announce.Policy{Installation: "default"}, log), m, t, time.Now(), publish, discovery.Found{}}
}

// list builds and prints the members as "id@host?".
func (r *rosterTest) list(steady bool, nodes ...string) string {
	r.t.Helper()
	var pool []serf.Member
	for _, n := range nodes {
		pool = append(pool, pooled(n))
	}
	r.found = r.build(pool, r.now, steady)
	r.publish(r.found)
	var have []string
	for _, m := range r.Members() {
		text := fmt.Sprintf("%s@%s", m.ID, m.Host)
		if m.Suspect {
			text += "?"
		}
		have = append(have, text)
	}
	return strings.Join(have, " ")
}

func TestRoster(t *testing.T) {
	var logged strings.Builder
	r := newRosterTest(t, zerolog.New(&logged))
	f := func(want string, rejected int, nodes ...string) {
		t.Helper()
		if h := r.list(true, nodes...); h != want || len(r.Rejected()) != rejected {
			t.Fatalf("%q, rejected %v; want %q, %d", h, r.Rejected(), want, rejected)
		}
	}
	f("", 0)
	f("a@10.0.0.1 b@10.0.0.2?", 0,
		"b 10.0.0.2 failed domain=d http=80", "a 10.0.0.1 alive domain=d http=80", "c 10.0.0.3 left domain=d http=80",
		"e 10.0.0.4 leaving domain=d http=80", "lb1 10.0.0.9 alive role=lb installation=default domain=d http=80",
		"lb2 10.0.0.8 alive role=lb installation=default", "plain 10.0.0.7 alive dc=eu")
	f("a@10.0.0.1", 0, "a 10.0.0.1 alive domain=d http=80", "b 10.0.0.2 left domain=d http=80")

	// Reported once, kept with its time, gone when it is.
	f("a@10.0.0.1", 2, "a 10.0.0.1 alive domain=d http=80", "x 10.0.0.2 alive domain=d", "lb9 10.0.0.8 alive role=lb installation=other")
	since := r.Rejected()[0].Since
	f("a@10.0.0.1", 2, "a 10.0.0.1 alive domain=d http=80", "x 10.0.0.2 alive domain=d", "lb9 10.0.0.8 alive role=lb installation=other")
	if n := strings.Count(logged.String(), "node of the gossip pool rejected; Jetway does not use it"); n != 2 || !r.Rejected()[0].Since.Equal(since) {
		t.Fatalf("%d lines logged: %s", n, &logged)
	}
	f("", 0, "a 10.0.0.1 left domain=d http=80", "x 10.0.0.2 left domain=d")

	// Who was there first keeps the id, even if the other has the lower address.
	f("a@10.0.0.5", 0, "m 10.0.0.5 alive domain=d http=80 id=a")
	f("a@10.0.0.5", 1, "m 10.0.0.5 alive domain=d http=80 id=a", "rogue 10.0.0.1 alive domain=d http=80 id=a")
	f("a@10.0.0.5 a@10.0.0.1", 0, "m 10.0.0.5 alive domain=d http=80 id=a", "rogue 10.0.0.1 alive domain=e http=80 id=a")
	f("", 0, "m 10.0.0.5 left", "rogue 10.0.0.1 left")
	// Seen together: the lower address.
	f("z@10.0.0.2", 1, "m2 10.0.0.3 alive domain=d http=80 id=z", "m1 10.0.0.2 alive domain=d http=80 id=z")
	f("", 0, "m2 10.0.0.3 left", "m1 10.0.0.2 left")

	// A new announcement of the id, or of the address, ends a lost one for good.
	f("a@10.0.0.6", 0, "old 10.0.0.5 failed domain=d http=80 id=a", "new 10.0.0.6 alive domain=d http=80 id=a")
	f("", 0, "old 10.0.0.5 failed domain=d http=80 id=a", "new 10.0.0.6 left")
	f("old@10.0.0.5", 0, "old 10.0.0.5 alive domain=d http=80")
	f("new@10.0.0.5", 0, "old 10.0.0.5 failed domain=d http=80", "new 10.0.0.5 alive domain=e http=80")
	f("old@10.0.0.5", 0, "old 10.0.0.5 alive domain=d http=80", "new 10.0.0.5 left")
	f("new@10.0.0.5 old@10.0.0.5?", 0, "old 10.0.0.5 failed domain=d http=80", "new 10.0.0.5 alive domain=d http=81")
	f("", 0, "old 10.0.0.5 left", "new 10.0.0.5 left")
	f("old1@10.0.0.5? old2@10.0.0.5?", 0, "old1 10.0.0.5 failed domain=d http=80", "old2 10.0.0.5 failed domain=d http=80")
}

// A member that only gossip says failed stays for the grace, and for longer
// only while most failed at once.
func TestRosterGrace(t *testing.T) {
	r := newRosterTest(t, zerolog.Nop())
	node := func(i int, status string) string {
		return fmt.Sprintf("m%d 10.0.0.%d %s domain=d http=80", i, i, status)
	}
	f := func(after time.Duration, want string, steady bool, nodes ...string) {
		t.Helper()
		r.now = r.now.Add(after)
		if have := r.list(steady, nodes...); have != want {
			t.Fatalf("%q, want %q", have, want)
		}
	}
	alive, failed := node(1, "alive"), node(1, "failed")
	two, three := node(2, "alive"), node(3, "alive")
	all := "m1@10.0.0.1 m2@10.0.0.2 m3@10.0.0.3"
	f(0, all, true, alive, two, three)
	f(time.Second, "m1@10.0.0.1? m2@10.0.0.2 m3@10.0.0.3", true, failed, two, three)
	f(59*time.Second, "m1@10.0.0.1? m2@10.0.0.2 m3@10.0.0.3", true, failed, two, three)
	f(time.Second, "m2@10.0.0.2 m3@10.0.0.3", true, failed, two, three)
	f(time.Minute, "m2@10.0.0.2 m3@10.0.0.3", true, failed, two, three) // and does not come back by itself
	f(time.Minute, all, true, alive, two, three)

	// While our own view is doubtful no time counts.
	f(time.Second, "m1@10.0.0.1? m2@10.0.0.2 m3@10.0.0.3", false, failed, two, three)
	f(time.Hour, "m1@10.0.0.1? m2@10.0.0.2 m3@10.0.0.3", false, failed, two, three)
	f(59*time.Second, "m1@10.0.0.1? m2@10.0.0.2 m3@10.0.0.3", true, failed, two, three)
	f(time.Second, "m2@10.0.0.2 m3@10.0.0.3", true, failed, two, three)
	f(0, all, true, alive, two, three)

	// Two of three at once: for ever, even if gossip forgets all of them.
	lost := "m1@10.0.0.1? m2@10.0.0.2? m3@10.0.0.3"
	f(0, lost, true, failed, node(2, "failed"), three)
	f(25*time.Hour, lost, true, failed, node(2, "failed"), three)
	f(time.Hour, lost, true, three)
	f(time.Second, "m1@10.0.0.1? m2@10.0.0.2? m3@10.0.0.3?", true)
	f(25*time.Hour, "m1@10.0.0.1? m2@10.0.0.2? m3@10.0.0.3?", true)
	// Others came: those that are still lost have had their time.
	f(time.Second, "m3@10.0.0.3 m4@10.0.0.4 m5@10.0.0.5 m6@10.0.0.6", true, three, node(4, "alive"), node(5, "alive"), node(6, "alive"))
	// One that was held back comes back.
	f(time.Second, "m1@10.0.0.1 m3@10.0.0.3 m4@10.0.0.4 m5@10.0.0.5 m6@10.0.0.6", true, alive, three, node(4, "alive"), node(5, "alive"), node(6, "alive"))
	// It failed, and then said good-bye after all.
	f(0, "m1@10.0.0.1? m3@10.0.0.3 m4@10.0.0.4 m5@10.0.0.5 m6@10.0.0.6", true, failed, three, node(4, "alive"), node(5, "alive"), node(6, "alive"))
	f(0, "m3@10.0.0.3 m4@10.0.0.4 m5@10.0.0.5 m6@10.0.0.6", true, node(1, "left"), three, node(4, "alive"), node(5, "alive"), node(6, "alive"))
}

// Operators see a member that failed for an hour, unless it comes back, leaves or
// is replaced. Members with ever new names do not fill the memory.
func TestLostMembers(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	r := newRosterTest(t, zerolog.Nop())
	others := []string{"a 10.0.0.1 alive domain=d http=80", "b 10.0.0.2 alive domain=d http=80", "c 10.0.0.3 alive domain=d http=80"}
	f := func(after time.Duration, want string, nodes ...string) {
		t.Helper()
		r.now = r.now.Add(after)
		r.list(true, append(nodes, others...)...)
		var have []string
		for _, l := range r.found.Lost {
			have = append(have, l.Member.ID)
		}
		if h := strings.Join(have, " "); h != want {
			t.Fatalf("lost members %q, want %q", h, want)
		}
	}
	alive, failed := "m 10.0.0.9 alive domain=d http=80", "m 10.0.0.9 failed domain=d http=80"
	lose := func() {
		t.Helper()
		f(0, "", alive)
		f(0, "", failed)
		f(time.Minute, "m", failed)
	}
	lose()
	f(10*time.Minute, "m") // gossip has forgotten it
	f(0, "", alive)
	lose()
	f(time.Hour, "")
	lose()
	f(0, "", "m 10.0.0.9 left domain=d http=80")
	lose()
	f(0, "", failed, "new 10.0.0.8 alive domain=d http=80 id=m")
	f(0, "")
	lose()
	f(0, "", failed, "new 10.0.0.9 alive domain=d http=80")
	for i := range 2 * lostMembersMax {
		name := fmt.Sprintf("x%d 10.0.1.%d ", i, i)
		r.list(true, append([]string{name + "alive domain=d http=80"}, others...)...)
		r.list(true, append([]string{name + "failed domain=d http=80"}, others...)...)
		r.now = r.now.Add(time.Minute / 2)
	}
	r.now = r.now.Add(time.Minute)
	r.list(true, others...)
	if n := len(r.found.Lost); n != lostMembersMax {
		t.Errorf("%d lost members, want the newest %d", n, lostMembersMax)
	}
}

func BenchmarkRoster(b *testing.B) {
	r := newMemberBuilder("lb1", announce.Policy{Installation: "default"}, zerolog.Nop())
	var pool []serf.Member
	for i := range 2000 {
		pool = append(pool, pooled(fmt.Sprintf("n%d 10.0.%d.%d alive domain=d%d sub_domain=worker http=9763 https=9443 port.mapping.8280=9763", i, i/250, i%250, i%200)))
	}
	for b.Loop() {
		if n := len(r.build(pool, time.Now(), true).Members); n != 2000 {
			b.Fatalf("%d members", n)
		}
	}
}

// TestUnsignedMemberHarmsNoSignedOne: a sub-domain that is not configured needs no signature.
func TestUnsignedMemberHarmsNoSignedOne(t *testing.T) {
	private, public, _ := announce.NewDomainKey("")
	key, _, _ := announce.ReadDomainKey(writeKey(t, private, 0o600))
	keys, _ := announce.ParseDomainPublicKeys([]byte(public))
	r := newRosterTest(t, zerolog.Nop())
	r.policy.Verifier = &announce.Verifier{Installation: "default", Keys: announce.DomainKeys{{Domain: "d", SubDomain: balancer.DefaultSubDomain}: keys}}
	signature, _ := announce.Sign(key, "", "a", balancer.Member{Domain: "d", Host: "10.0.0.5", HTTP: 80}, r.now, time.Hour)
	tags, other := " domain=d http=80 sig="+signature, "x 10.0.0.1 alive domain=d http=80 "+announce.TagSubDomain+"=other "
	f := func(want string, nodes ...string) {
		t.Helper()
		if have := r.list(true, nodes...); have != want {
			t.Errorf("members %q, want %q", have, want)
		}
	}
	f("a@10.0.0.1", other+"id=a")
	f("a@10.0.0.5", other+"id=a", "a 10.0.0.5 alive"+tags)
	f("a@10.0.0.5?", other+"id=a", "a 10.0.0.5 failed"+tags)
	f("a@10.0.0.5 x@10.0.0.5", other+"host=10.0.0.5", "a 10.0.0.5 alive"+tags)
	f("a@10.0.0.5? x@10.0.0.5", other+"host=10.0.0.5", "a 10.0.0.5 failed"+tags)

	r.SetStatic([]balancer.Member{{ID: "w", Domain: "d", Host: "10.0.0.1", HTTP: 80, Weight: 1, Source: balancer.SourceStatic}})
	if f("w@10.0.0.1", other+"state=draining", "a 10.0.0.5 left"); r.Members()[0].Draining {
		t.Error("it has drained a static member")
	}
}

// TestKeyOfOtherSubDomain: a signature gives no right over members that need another key.
func TestKeyOfOtherSubDomain(t *testing.T) {
	r := newRosterTest(t, zerolog.Nop())
	r.policy.Verifier = &announce.Verifier{Installation: "default", Keys: announce.DomainKeys{}}
	keys := map[string]announce.DomainKey{}
	for _, subs := range [][]string{{"worker", "jobs"}, {"mgt"}} {
		private, public, _ := announce.NewDomainKey("")
		for _, sub := range subs {
			keys[sub], _, _ = announce.ReadDomainKey(writeKey(t, private, 0o600))
			r.policy.Verifier.Keys[balancer.ClusterID{Domain: "d", SubDomain: sub}], _ = announce.ParseDomainPublicKeys([]byte(public))
		}
	}
	node := func(name, host, sub, id string) string {
		signature, _ := announce.Sign(keys[sub], "", name, balancer.Member{ID: id, Domain: "d", SubDomains: []string{sub}, Host: host, HTTP: 80}, r.now, time.Hour)
		return fmt.Sprintf("%s %s alive domain=d http=80 sub_domain=%s id=%s sig=%s", name, host, sub, id, signature)
	}
	t.Run("ID", func(t *testing.T) {
		r.list(true, node("x", "10.0.0.1", "worker", "x"))
		for _, step := range [][2]string{{"x", "a@10.0.0.5 x@10.0.0.1"}, {"a", "a@10.0.0.5"}} {
			if have := r.list(true, node("x", "10.0.0.1", "worker", step[0]), node("a", "10.0.0.5", "mgt", "a")); have != step[1] {
				t.Errorf("members %q, want %q", have, step[1])
			}
		}
	})
	t.Run("drain", func(t *testing.T) {
		for subs, want := range map[string]bool{"worker": true, "jobs": true, "open": true, "mgt": false, "worker mgt": false} {
			r.SetStatic([]balancer.Member{{ID: "w", Domain: "d", SubDomains: strings.Fields(subs), Host: "10.0.0.1", HTTP: 80, Weight: 1, Source: balancer.SourceStatic}})
			if have := r.list(true, node("x", "10.0.0.1", "worker", "x")+" state=draining", "a 10.0.0.5 left"); have != "w@10.0.0.1" || r.Members()[0].Draining != want {
				t.Errorf("%s: %+v, want draining %v", subs, r.Members(), want)
			}
		}
	})
}

func TestPeerNodes(t *testing.T) {
	const peer = " role=lb installation=default standby=10.0.0.1:7947"
	r := newMemberBuilder("self", announce.Policy{Installation: "default"}, zerolog.Nop())
	got := r.peerNodes(pooledAll("self 10.0.0.1 alive"+peer, "up 10.0.0.2 alive"+peer, "dead 10.0.0.3 failed"+peer, "gone 10.0.0.4 left"+peer,
		"alone 10.0.0.5 alive role=lb installation=default", "m 10.0.0.6 alive domain=d http=80"))
	if strings.Join(got, " ") != "up" {
		t.Errorf("peers %q, want up", got)
	}
}
