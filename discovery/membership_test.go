package discovery

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/discovery/discoverytest"
)

// idleSource is a Source that finds nothing. Tests use its name.
type idleSource string

func (s idleSource) String() string { return string(s) }

func (s idleSource) Run(ctx context.Context, _ Env, _ func(Found)) error {
	<-ctx.Done()
	return nil
}

// TestMembershipJoinsSources: members of all sources get into the router, each once.
func TestMembershipJoinsSources(t *testing.T) {
	s := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
	s.Configure(DNSConfig{}, []Source{idleSource("gossip")})
	static := s.SetStatic
	gossip := func(members []balancer.Member) { s.receive(s.sources[1], Found{Members: members}) }
	member := func(source, id, host string, port uint16) balancer.Member {
		return balancer.Member{ID: id, Domain: "d", Host: host, HTTP: port, Weight: 1, Source: source}
	}
	f := func(want string, rejected int) {
		t.Helper()
		var have []string
		for _, m := range s.members {
			text := fmt.Sprintf("%s=%s:%d*%d", m.ID, m.Host, m.HTTP, m.Weight)
			if m.Draining {
				text += " draining"
			}
			if m.Suspect {
				text += " suspect"
			}
			have = append(have, text)
		}
		if h := strings.Join(have, "; "); h != want || len(s.Rejected()) != rejected {
			t.Fatalf("have %q, %d rejected %v; want %q, %d", h, len(s.Rejected()), s.Rejected(), want, rejected)
		}
	}
	a, b := member("gossip", "a", "10.0.0.1", 80), member("gossip", "b", "10.0.0.2", 80)
	gossip([]balancer.Member{a, b})
	f("a=10.0.0.1:80*1; b=10.0.0.2:80*1", 0)

	// Known by both: one member, with the values of the configuration.
	own := member("static", "w1", "10.0.0.1", 80)
	own.Weight = 5
	static([]balancer.Member{own})
	f("b=10.0.0.2:80*1; w1=10.0.0.1:80*5", 0)
	a.Draining = true
	b.Suspect = true
	gossip([]balancer.Member{a, b})
	f("b=10.0.0.2:80*1 suspect; w1=10.0.0.1:80*5 draining", 0)
	a.Draining, a.Suspect = false, true
	gossip([]balancer.Member{a, b})
	f("b=10.0.0.2:80*1 suspect; w1=10.0.0.1:80*5", 0)
	a.Suspect = false

	// Another domain at the same address is another member.
	other := a
	other.Domain = "e"
	gossip([]balancer.Member{other})
	f("w1=10.0.0.1:80*5; a=10.0.0.1:80*1", 0)

	// The same id elsewhere: the configuration wins, the other is reported.
	gossip([]balancer.Member{member("gossip", "w1", "10.0.0.9", 80)})
	f("w1=10.0.0.1:80*5", 1)
	since := s.Rejected()[0].Since
	static([]balancer.Member{own, member("static", "w2", "10.0.0.7", 80)})
	f("w1=10.0.0.1:80*5; w2=10.0.0.7:80*1", 1)
	if !s.Rejected()[0].Since.Equal(since) {
		t.Fatal("a standing rejection got a new time")
	}

	// The same list again changes nothing; a source that goes takes its members along.
	before := s.router.Table().Generation()
	static([]balancer.Member{own, member("static", "w2", "10.0.0.7", 80)})
	if s.router.Table().Generation() != before {
		t.Fatal("a new table without a change")
	}
	static(nil)
	f("w1=10.0.0.9:80*1", 0)
	s.Configure(DNSConfig{}, nil)
	f("", 0)
}

// printSource prints a new member each time it runs.
type printSource struct {
	name string
	host string
	fail string // on the first run
}

func (s *printSource) String() string { return "exec " + s.name }

func (s *printSource) Run(ctx context.Context, _ Env, publish func(Found)) error {
	switch s.fail {
	case "panic":
		s.fail = ""
		panic("test")
	case "start":
		return errors.New("port in use")
	case "find":
		publish(Found{Err: errors.New("no such region")})
	default:
		publish(Found{Members: []balancer.Member{{ID: s.name, Domain: "d1", Host: s.host, HTTP: 80, Source: "exec"}}})
	}
	<-ctx.Done()
	return nil
}

// TestMembershipRunsSources: Membership starts, replaces and stops sources. Only one
// that cannot start ends it.
func TestMembershipRunsSources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
		ended := make(chan error)
		go func() { ended <- m.Run(t.Context()) }()
		f := func(want, incomplete, warning string, sources ...Source) {
			t.Helper()
			m.Configure(DNSConfig{}, sources)
			if why := m.WhyIncomplete(); why != incomplete {
				t.Errorf("incomplete because %q, want %q", why, incomplete)
			}
			time.Sleep(2 * time.Second)
			var have []string
			for _, u := range m.router.Table().Upstreams() {
				have = append(have, u.Member().ID+"@"+u.Member().Host)
			}
			if h := strings.Join(have, " "); h != want {
				t.Errorf("members %q, want %q", h, want)
			}
			if lines := strings.Join(m.Warnings(), "\n"); (lines != "") != (warning != "") || !strings.Contains(lines, warning) {
				t.Errorf("warnings %q, want %q", lines, warning)
			}
		}
		a, b := &printSource{name: "a", host: "10.0.0.1"}, &printSource{name: "b", host: "10.0.0.2", fail: "panic"}
		f("a@10.0.0.1", "exec a has not returned a list yet", "", a)
		f("a@10.0.0.1 b@10.0.0.2", "exec b has not returned a list yet", "", a, b)
		f("a@10.0.0.1 b@10.0.0.3", "exec b has not returned a list yet", "", a, &printSource{name: "b", host: "10.0.0.3"})
		bad := &printSource{name: "b", host: "10.0.0.4", fail: "find"}
		f("a@10.0.0.1 b@10.0.0.3", "exec b has not returned a list yet", `membership.exec "b" returned no valid member list; it has not returned one since Jetway started or its settings changed: no such region`, a, bad)
		f("b@10.0.0.3", "", "no such region", bad)
		f("", "", "")
		never := &printSource{name: "n", fail: "find"}
		f("", "exec n has not returned a list yet", "no such region", never)
		f("", "exec n has not returned a list yet", "no such region", never) // also after its first attempt
		time.Sleep(firstListTime)
		f("", "", "no such region", never)
		m.Configure(DNSConfig{}, []Source{&printSource{name: "c", fail: "start"}})
		if err := <-ended; err == nil || err.Error() != "port in use" {
			t.Errorf("Run returned %v", err)
		}
	})
}

// TestMembershipRestarts: if a source does not work after a restart, its members are
// those from before, for a day.
func TestMembershipRestarts(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		f := func(after time.Duration, want string, sources ...Source) {
			t.Helper()
			m := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
			m.StateDir = dir
			m.Configure(DNSConfig{}, sources)
			ctx, stop := context.WithCancel(t.Context())
			ended := make(chan error)
			go func() { ended <- m.Run(ctx) }()
			synctest.Sleep(after)
			var all []string
			for _, u := range m.router.Table().Upstreams() {
				all = append(all, u.Member().ID+"@"+u.Member().Host)
			}
			if have := strings.Join(all, " "); have != want {
				t.Errorf("members %q, want %q", have, want)
			}
			if want != "" && len(m.savedLists()["exec a"].Members) == 0 {
				t.Error("a crash now would lose the list")
			}
			stop()
			<-ended
		}
		f(time.Second, "", &printSource{name: "a", fail: "find"})
		f(time.Second, "a@10.0.0.1", &printSource{name: "a", host: "10.0.0.1"})
		f(time.Second, "a@10.0.0.1", &printSource{name: "a", fail: "find"})
		f(time.Second, "", idleSource("exec a"))
		f(3*time.Second, "a@10.0.0.1", idleSource("exec a"))
		f(3*time.Second, "", idleSource("exec b"))
		a, b := &printSource{name: "a", host: "10.0.0.1"}, &printSource{name: "b", host: "10.0.0.2"}
		f(time.Second, "a@10.0.0.1 b@10.0.0.2", a, b)
		f(time.Second, "a@10.0.0.1", a, idleSource("exec b")) // too short for its list
		f(3*time.Second, "a@10.0.0.1 b@10.0.0.2", a, idleSource("exec b"))
		f(time.Second, "") // the sources are removed
		f(time.Second, "", &printSource{name: "a", fail: "find"})
		f(time.Second, "a@10.0.0.1", a)
		time.Sleep(savedListTTL)
		f(time.Second, "", &printSource{name: "a", fail: "find"})
	})
}

func TestMembershipLogsChanges(t *testing.T) {
	var log bytes.Buffer
	s := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.New(&log))
	s.Configure(DNSConfig{}, []Source{idleSource("gossip")})
	m := func(id string) balancer.Member {
		return balancer.Member{ID: id, Domain: "d1", SubDomains: []string{"worker"}, Host: "10.0.0.1", HTTP: 80, Source: "gossip"}
	}
	var lost []LostMember
	f := func(want string, members ...balancer.Member) {
		t.Helper()
		log.Reset()
		s.receive(s.sources[1], Found{Members: members, Lost: lost})
		if got := log.String(); want == "" && got != "" || !strings.Contains(got, want) {
			t.Fatalf("%q, want %q", got, want)
		}
	}
	suspect, draining, unused := m("a"), m("a"), m("b")
	suspect.Suspect, draining.Draining, unused.Domain = true, true, "nobodys"
	f("")
	f("member joined", m("a"))
	f("", m("a"))
	f("gossip lost the member", suspect)
	f("gossip sees the member again", m("a"))
	f("member is draining", draining)
	f("no service uses its domain", m("a"), unused)
	f("member left", m("a"))

	// It is lost unless it was draining.
	lost = []LostMember{{Member: m("a")}}
	f(`"level":"warn"`)
	if n := len(s.LostMembers()); n != 1 {
		t.Errorf("%d lost members, want 1", n)
	}
	lost = nil
	f("member joined", m("a"))
	f("member is draining", draining)
	lost = []LostMember{{Member: m("a")}}
	f("member left")
	if n := len(s.LostMembers()); n != 0 {
		t.Errorf("%d lost members, want none: it was draining", n)
	}
	f("")

	var many []balancer.Member
	for i := range 50 {
		many = append(many, m(fmt.Sprint("m", i)))
		many[i].HTTP += uint16(i)
	}
	f(`"changes":50`, many...)
}

// TestMembershipStops: a stop is no error, also while a reload changes the sources.
func TestMembershipStops(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 50 {
		m := NewMembership(nil, DNSConfig{}, zerolog.Nop())
		if err := m.Run(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPreferIPv4(t *testing.T) {
	f := func(list, want string) {
		t.Helper()
		var addrs []netip.Addr
		for text := range strings.FieldsSeq(list) {
			addrs = append(addrs, netip.MustParseAddr(text))
		}
		if used, other := preferIPv4(addrs); fmt.Sprint(used, other) != want {
			t.Errorf("%s: %v and %v", list, used, other)
		}
	}
	f("10.0.0.1 fd00::1 fd00::2", "[10.0.0.1] fd00::1")
	f("10.0.0.1 10.0.0.2 fd00::1", "[10.0.0.1 10.0.0.2] invalid IP") // it could be that of the other machine
	f("fd00::1 fd00::2", "[fd00::1 fd00::2] invalid IP")
}

// TestInheritedListIsUsedOnce: a source that a reload adds has nothing to do with one of that name before the upgrade.
func TestInheritedListIsUsedOnce(t *testing.T) {
	m := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
	m.Inherit(map[string]MemberList{"exec a": {Members: []balancer.Member{{ID: "a", Domain: "d1", Host: "10.0.0.1", HTTP: 80}}}})
	for _, want := range []int{1, 0} {
		if m.Configure(DNSConfig{}, []Source{idleSource("exec a")}); len(m.Members()) != want {
			t.Errorf("members %v, want %d", m.Members(), want)
		}
		m.Configure(DNSConfig{}, nil)
	}
}

// TestInheritedListIsSaved: the file is older than what the previous process has handed over, and the source does not work.
func TestInheritedListIsSaved(t *testing.T) {
	m := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
	m.StateDir = t.TempDir()
	os.WriteFile(filepath.Join(m.StateDir, listsFile), []byte(`{"exec a": {"Members": [{"ID": "old"}]}}`), 0o600)
	m.Inherit(map[string]MemberList{"exec a": {Members: []balancer.Member{{ID: "new", Domain: "d1", Host: "10.0.0.1", HTTP: 80}}}})
	m.Configure(DNSConfig{}, []Source{idleSource("exec a")})
	stopped, stop := context.WithCancel(t.Context())
	stop()
	m.saveLists(stopped)
	if got := m.savedLists()["exec a"].Members; len(got) != 1 || got[0].ID != "new" {
		t.Errorf("saved: %v", got)
	}
}

func TestInheritedEmptyListCounts(t *testing.T) {
	dir := t.TempDir()
	text, _ := json.Marshal(map[string]savedList{"exec a": {time.Now(), []balancer.Member{{ID: "old", Domain: "d1", Host: "10.0.0.1", HTTP: 80}}}})
	os.WriteFile(filepath.Join(dir, listsFile), text, 0o600)
	var lists map[string]MemberList
	for _, found := range []Found{{}, {Err: os.ErrDeadlineExceeded}, {Err: os.ErrDeadlineExceeded}} {
		m := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
		m.StateDir = dir
		m.Inherit(lists)
		m.Configure(DNSConfig{}, []Source{idleSource("exec a")})
		if m.receive(m.sources[1], found); len(m.Members()) > 0 {
			t.Fatalf("members %v", m.Members())
		}
		lists = m.CurrentLists()
	}
}

func TestChangedSourceGetsNoOlderList(t *testing.T) {
	m := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
	m.StateDir = t.TempDir()
	text, _ := json.Marshal(map[string]savedList{"exec a": {time.Now(), []balancer.Member{{ID: "old", Domain: "d1", Host: "10.0.0.1", HTTP: 80}}}})
	os.WriteFile(filepath.Join(m.StateDir, listsFile), text, 0o600)
	m.Configure(DNSConfig{}, []Source{idleSource("exec a")})
	m.receive(m.sources[1], Found{})
	m.Configure(DNSConfig{}, []Source{new(idleSource("exec a"))})
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.useSavedListLocked(m.sources[1]); len(m.sources[1].found.Members) > 0 {
		t.Error("a removed member is back")
	}
}
