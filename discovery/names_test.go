package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"

	"jetway/discovery/discoverytest"
	"jetway/test/harness"
)

// zone is a DNS of tests: what it answers by name; a name without addresses
// does not exist.
type zone struct {
	mu    sync.Mutex // guards all
	names map[string]string
	slow  time.Duration
	asked int
}

func (z *zone) set(names map[string]string) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.names = names
}

func (z *zone) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	z.mu.Lock()
	text, slow := z.names[host], z.slow
	z.asked++
	z.mu.Unlock()
	select {
	case <-time.After(slow):
	case <-ctx.Done():
		return nil, &net.DNSError{IsTimeout: true}
	}
	var addrs []netip.Addr
	for f := range strings.FieldsSeq(text) {
		if f == "broken" {
			return nil, &net.DNSError{Err: "server misbehaving", IsTemporary: true}
		}
		addrs = append(addrs, netip.MustParseAddr(f))
	}
	if text == "" {
		return nil, &net.DNSError{IsNotFound: true}
	}
	return addrs, nil
}

func TestNames(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		z := &zone{}
		n := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
		n.names.resolver.lookup = z.lookup
		publish := n.SetStatic
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); n.Run(ctx) }()
		defer func() { stop(); <-done }()
		f := func(after time.Duration, want string, troubles int) {
			t.Helper()
			synctest.Sleep(after)
			var all []string
			for _, m := range n.members {
				all = append(all, m.ID+"="+m.Host+"/"+m.DNSName)
			}
			if list := strings.Join(all, " "); list != want || len(n.names.unresolved()) != troubles {
				t.Fatalf("%q, %d names unresolved; want %q, %d", list, len(n.names.unresolved()), want, troubles)
			}
		}
		named := func(hosts ...string) (members []balancer.Member) {
			for i, h := range hosts {
				members = append(members, balancer.Member{ID: fmt.Sprint("m", i), Domain: "d", Host: h, HTTP: 80})
			}
			return members
		}
		publish(named("10.0.0.1", "::1"))
		f(0, "m0=10.0.0.1/ m1=::1/", 0)
		z.set(map[string]string{"a": "10.0.0.2"})
		publish(named("a", "10.0.0.1"))
		f(0, "m0=10.0.0.2/a m1=10.0.0.1/", 0)
		z.set(map[string]string{"a": "10.0.0.4 10.0.0.3 fd00::1 ::ffff:10.0.0.3 0.0.0.0 224.0.0.1"})
		f(13*time.Second, "m0@10.0.0.3=10.0.0.3/a m0@10.0.0.4=10.0.0.4/a m1=10.0.0.1/", 0)
		z.set(map[string]string{"a": "fd00::1"})
		f(13*time.Second, "m0=fd00::1/a m1=10.0.0.1/", 0)

		// Whatever fails changes nothing; it is asked again sooner.
		for _, answer := range []string{"", "broken", "0.0.0.0"} {
			z.set(map[string]string{"a": answer})
			before := n.router.Table().Generation()
			f(time.Minute, "m0=fd00::1/a m1=10.0.0.1/", 1)
			if n.router.Table().Generation() != before {
				t.Fatalf("%q: published although nothing changed", answer)
			}
		}
		z.set(map[string]string{"a": "10.0.0.5"})
		f(13*time.Second, "m0=10.0.0.5/a m1=10.0.0.1/", 0)
		z.mu.Lock()
		z.slow = time.Hour
		z.mu.Unlock()
		f(time.Minute, "m0=10.0.0.5/a m1=10.0.0.1/", 1)

		// A new name waits for the answer, but not for long; one that nobody
		// wants is asked for no more.
		started := time.Now()
		publish(named("b"))
		if took := time.Since(started); took > newHostLookupTimeout {
			t.Fatalf("publishing took %v", took)
		}
		f(0, "", 1)
		z.mu.Lock()
		z.slow, z.names = 0, map[string]string{"b": "10.0.0.6"}
		z.mu.Unlock()
		f(13*time.Second, "m0=10.0.0.6/b", 0)
		publish(nil)
		f(0, "", 0)
		asked := z.asked
		f(time.Hour, "", 0)
		if z.asked != asked {
			t.Fatal("a name is asked for that nobody wants")
		}
	})
}

// TestNewNameStays: while the name of a new member is looked up, another source changes its list.
func TestNewNameStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := &zone{names: map[string]string{"a": "10.0.0.1"}, slow: time.Second}
		m := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
		m.names.resolver.lookup = z.lookup
		time.AfterFunc(z.slow/2, m.update)
		m.SetStatic([]balancer.Member{{ID: "m", Domain: "d", Host: "a", HTTP: 80}})
		if len(m.members) != 1 {
			t.Fatal("the router does not get the new member")
		}
	})
}

func TestShortDNS(t *testing.T) {
	f := func(err error, want string) {
		t.Helper()
		if got := shortDNSError(err).Error(); got != want {
			t.Fatalf("%q, want %q", got, want)
		}
	}
	f(errors.New("test"), "test")
	f(&net.DNSError{IsNotFound: true, Server: "1.2.3.4:53"}, "no such host")
	f(&net.DNSError{IsTimeout: true, Err: "read udp 1.2.3.4:5->..."}, "no response from DNS in time")
	f(&net.DNSError{Err: "server misbehaving", Server: "x"}, "server misbehaving")
}

// TestLocalNetworks: only nodes in the same network get responses.
func TestLocalNetworks(t *testing.T) {
	f := func(address string, want bool) {
		t.Helper()
		got := slices.ContainsFunc(LocalNetworks(), func(p netip.Prefix) bool { return p.Contains(netip.MustParseAddr(address)) })
		if got != want {
			t.Errorf("%s is in a local network: %v", address, got)
		}
	}
	f("127.0.0.1", true)
	f("240.0.0.1", false) // nobody has it
}

// TestNameMovesToOwnListener: DNS cannot lead clients to the admin API, also after the source has listed the name.
func TestNameMovesToOwnListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := &zone{names: map[string]string{"web": "10.0.0.1"}}
		m := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
		m.IsOwnListener = func(host string, port uint16) bool { return host == "127.0.0.1" && port == 80 }
		m.Configure(DNSConfig{}, []Source{&printSource{name: "a", host: "web"}})
		m.names.resolver.lookup = z.lookup
		go m.Run(t.Context())
		for _, address := range []string{"10.0.0.2", "127.0.0.1", "10.0.0.3"} {
			time.Sleep(time.Second)
			z.set(map[string]string{"web": address})
			time.Sleep(15 * time.Second)
			if used, rejected := len(m.Members()), len(m.Rejected()); used+rejected != 1 || rejected == 1 != (address == "127.0.0.1") {
				t.Errorf("%s: members %v, rejected %v", address, m.Members(), m.Rejected())
			}
		}
	})
}

// TestInheritedAddresses: after an upgrade, a name keeps its addresses until DNS has others.
func TestInheritedAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := &zone{}
		start := func(names map[string]string) *Membership {
			z.set(names)
			m := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop())
			m.names.resolver.lookup = z.lookup
			m.SetStatic([]balancer.Member{{ID: "a", Domain: "d", Host: "a", HTTP: 80}, {ID: "b", Domain: "d", Host: "b", HTTP: 80}})
			return m
		}
		old := start(map[string]string{"a": "10.0.0.1", "b": "10.0.0.2"})
		next := start(map[string]string{"a": "broken", "b": "10.0.0.3"})
		next.InheritAddresses(old.CurrentAddresses())
		expect := func(want ...string) {
			t.Helper()
			var got []string
			for _, m := range next.members {
				got = append(got, m.Host)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%v, expected %v", got, want)
			}
		}
		expect("10.0.0.1", "10.0.0.3")
		z.set(map[string]string{"a": "10.0.0.4"})
		time.Sleep(time.Minute)
		next.names.lookUpDue(t.Context())
		next.update()
		expect("10.0.0.4", "10.0.0.3")
	})
}

// TestTargetOfSRVIsAbsolute: a search domain with a wildcard would get its requests.
func TestTargetOfSRVIsAbsolute(t *testing.T) {
	z := &zone{names: map[string]string{"web.test.": "10.0.0.1", "web.test": "10.0.0.2"}}
	for source, want := range map[string]string{balancer.SourceDNS + " _http._tcp.test": "[10.0.0.1]", balancer.SourceStatic: "[10.0.0.2]"} {
		for _, isUpgrade := range []bool{false, true} {
			m, list := NewMembership(discoverytest.Router(t), DNSConfig{}, zerolog.Nop()), []balancer.Member{{ID: "m", Domain: "d", Host: "web.test", HTTP: 80}}
			if m.names.resolver.lookup = z.lookup; isUpgrade {
				m.Inherit(map[string]MemberList{source: {Members: list}})
				m.names.lookUpDue(t.Context())
			} else {
				m.receive(&sourceState{name: source}, Found{Members: list})
			}
			if got := fmt.Sprint(m.CurrentAddresses()["web.test"]); got != want {
				t.Errorf("%s, upgrade %t: %s, want %s", source, isUpgrade, got, want)
			}
		}
	}
}
