package certificate

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"github.com/miekg/dns"

	"jetway/internal/store"
	"jetway/internal/zones"
	"jetway/tenant"
)

// fakePeers is the Coordinator of a load balancer with peers.
type fakePeers struct {
	standalone
	leads    bool
	isolated time.Time
}

func (p *fakePeers) Leader() bool             { return p.leads }
func (p *fakePeers) IsolatedSince() time.Time { return p.isolated }

// TestWhyWaiting: certificates are ordered only by the leader, only if they can be saved,
// and not while a peer that cannot be reached could have them.
func TestWhyWaiting(t *testing.T) {
	now := time.Now()
	f := func(disk store.Disk, peers *fakePeers, hasAccount bool, want string, canContinue bool) {
		t.Helper()
		m := newManager(disk, peers, nil)
		if hasAccount {
			m.ensureAccount(now) // it cannot be saved in the last case
		}
		why, can := m.whyWaiting(now)
		if !strings.Contains(why, want) || (want == "") != (why == "") || can != canContinue {
			t.Errorf("%q, %v, want %q, %v", why, can, want, canContinue)
		}
	}
	dir := memoryDisk{}
	f(dir, &fakePeers{leads: true}, false, "", true)
	f(nil, &fakePeers{leads: true}, false, "state_dir", false)
	f(dir, &fakePeers{}, false, otherOrders, false)
	f(dir, &fakePeers{leads: true, isolated: now.Add(-isolationWait)}, false, "", true)
	f(dir, &fakePeers{leads: true, isolated: now.Add(-time.Minute)}, false, "waiting until", false)
	f(dir, &fakePeers{leads: true, isolated: now.Add(-time.Minute)}, true, "waiting until", true)
	f(memoryDisk{errors.New("full")}, &fakePeers{leads: true}, true, "cannot be saved", false)
}

// TestDue: renewals come first, then configured hosts, then those of tenants, and then
// certificates of another authority; failed orders wait. There is a limit for new orders, but not for renewals.
func TestDue(t *testing.T) {
	m := newManager(memoryDisk{}, nil, func(string, netip.Addr) (string, tenant.Who, bool) { return "acme.com", tenant.Who{}, true })
	cfg := &Config{Directory: "https://ca/dir", Hosts: []string{"a.de", "new.de", "failed.de", "good.de", "old.de"}}
	commit, err := m.Prepare(cfg)
	if err != nil {
		t.Fatal(err)
	}
	commit()
	now := time.Now()
	for host, days := range map[string]int{"good.de": 90, "old.de": 90, "a.de": 90} {
		i := issue(t, host, days)
		if i.Directory = cfg.Directory; host == "a.de" {
			i.Directory = "https://other/dir"
		}
		if host == "old.de" {
			i.RenewAt = now.Add(-time.Hour)
		}
		m.store.update(host, func(r *record) { r.Issued = i })
	}
	m.store.update("failed.de", func(r *record) { r.RetryAt, r.RetryFrom = now.Add(time.Minute), cfg.Directory })
	m.store.update("tenant.de", func(r *record) { r.RetryAt, r.RetryFrom = now.Add(time.Minute), "https://other/dir" })
	m.store.update("tenant.de", func(r *record) { r.OnDemand, r.Tenant = true, "acme.com" })
	m.agenda.Add("new.de", now.Add(-time.Second))
	list := m.due(m.settings.Load(), now, nil)
	var hosts []string
	for _, task := range list {
		hosts = append(hosts, task.host)
	}
	if got := strings.Join(hosts, " "); got != "old.de new.de tenant.de a.de" {
		t.Errorf("due are %s", got)
	}
	f := func(orders int, tenant string, after time.Duration, want string) {
		t.Helper()
		m.newOrders = nil
		for range orders {
			m.newOrders = append(m.newOrders, newOrder{now, tenant})
		}
		var hosts []string
		for _, task := range list {
			if why, _ := m.whyLimited(m.settings.Load(), task, now.Add(after), nil); why == "" {
				hosts = append(hosts, task.host)
			}
		}
		if got := strings.Join(hosts, " "); got != want {
			t.Errorf("after %d orders of %q, these can begin: %s", orders, tenant, got)
		}
	}
	f(newOrdersPerHour, "", 0, "old.de")
	f(newOrdersPerHour, "", time.Hour, "old.de new.de tenant.de a.de")
	f(newOrdersPerHour/2, "other.com", 0, "old.de new.de tenant.de a.de")
	f(newOrdersPerHour/2, "acme.com", 0, "old.de new.de a.de")
}

// TestNoWait: a client waits for the certificate of a tenant's host only if it can come soon.
func TestNoWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(nil, nil, func(string, netip.Addr) (string, tenant.Who, bool) { return "acme.com", tenant.Who{}, true })
		commit, err := m.Prepare(&Config{Directory: "https://ca/dir"})
		if err != nil {
			t.Fatal(err)
		}
		commit()
		f := func(host string, want time.Duration) {
			t.Helper()
			began := time.Now()
			if c, issued := m.Certificate(host, netip.IPv6Loopback(), true); c == nil || issued {
				t.Errorf("%s: %v, %v", host, c, issued)
			}
			if took := time.Since(began); took != want {
				t.Errorf("a client waits %v for %s, want %v", took, host, want)
			}
		}
		f("new.de", waitMax)
		m.waiting.Store(otherOrders)
		f("new.de", waitMax)
		m.store.update("late.de", func(r *record) { r.LastError = "too many" })
		f("late.de", 0)
		m.waiting.Store("no other load balancer is connected")
		f("new.de", 0)
	})
}

// TestWildcard: if many hosts under one domain are new, the next one shares a wildcard with
// others, although the authority has not issued any of their certificates yet.
func TestWildcard(t *testing.T) {
	m := newManager(nil, nil, func(string, netip.Addr) (string, tenant.Who, bool) { return "acme.com", tenant.Who{}, true })
	commit, err := m.Prepare(&Config{Challenge: challengeDNS, Command: []string{"dns.sh"}})
	if err != nil {
		t.Fatal(err)
	}
	commit()
	f := func(host, want string) {
		t.Helper()
		m.Certificate(host, netip.IPv6Loopback(), false)
		if !m.store.get(want).OnDemand {
			t.Errorf("for %s, Jetway orders no certificate of %s, but those of %v", host, want, m.store.onDemand())
		}
	}
	for i := range siblingsMax {
		host := fmt.Sprintf("h%d.acme.com", i)
		f(host, host)
		m.newOrders = append(m.newOrders, newOrder{time.Now(), "acme.com"})
	}
	f("new.acme.com", "*.acme.com")
	if why, _ := m.whyLimited(m.settings.Load(), task{kind: orderOnDemand, tenant: "acme.com"}, time.Now(), nil); why != "" {
		t.Errorf("the wildcard must wait: %s", why)
	}
	f("new.shop.acme.com", "*.shop.acme.com")
	f("acme.com", "acme.com") // there is no *.com
	f("new.other.com", "new.other.com")
	m.store.update("*.acme.com", func(r *record) { r.Issued = issue(t, "*.acme.com", 90) })
	m.due(m.settings.Load(), time.Now(), nil)
	if left := m.store.onDemand(); len(left) != 4 {
		t.Errorf("the wildcard is there; Jetway still orders %v", left)
	}
	m.store.update("*.shop.acme.com", func(r *record) { r.Failures = wildcardFailuresMax })
	m.attempt(t.Context(), m.settings.Load(), "*.shop.acme.com")
	if m.store.get("*.shop.acme.com").OnDemand {
		t.Error("Jetway orders for ever a wildcard that the authority refuses")
	}
}

// TestRemoveOfDeleted: the certificate of a deleted tenant is gone after a restart too, unless its host may have another owner now.
func TestRemoveOfDeleted(t *testing.T) {
	dir, gone, later := t.TempDir(), tenant.Who{ID: 7}, tenant.Who{ID: 8}
	owners := map[string]tenant.Who{"moved.de": later}
	start := func() *Manager {
		disk := &store.Folder{Path: dir}
		t.Cleanup(disk.Close)
		return newManager(disk, nil, func(host string, _ netip.Addr) (string, tenant.Who, bool) {
			return "acme", owners[host], host != "unknown.de"
		})
	}
	m := start()
	for host, who := range map[string]tenant.Who{"gone.de": gone, "unknown.de": gone, "moved.de": gone, "missing.de": later} {
		m.store.update(host, func(r *record) { r.OnDemand, r.Tenant, r.Who, r.Issued = true, "acme", who, issue(t, host, 90) })
	}
	m.save()
	m = start()
	m.IsDeleted = func(_ string, who tenant.Who) bool { return who == gone }
	m.RemoveOfDeleted()
	m.save()
	m = start()
	if m.store.certificate("gone.de") != nil || m.store.certificate("missing.de") == nil || m.store.certificate("unknown.de") == nil || m.store.get("moved.de").Who != later {
		t.Errorf("left are %v", m.store.onDemand())
	}
}

// TestChallenges: which ones a host gets, and in which order.
func TestChallenges(t *testing.T) {
	f := func(written string, change func(*Config), p progress, want string) {
		t.Helper()
		c := Config{Challenge: cmp.Or(written, challengeHTTP), IsChallengeWritten: written != "", HasPort80: true, HasPort443: true, Wildcards: []string{"*.app.ours.com"}}
		change(&c)
		if got := strings.Join(c.challenges(&p), " "); got != want {
			t.Errorf("%q, %+v: %s, want %s", written, p, got, want)
		}
	}
	plain, provider, script := func(*Config) {}, func(c *Config) { c.DNS.Route53 = &zones.Route53{} }, func(c *Config) { c.Command = []string{"dns.sh"} }
	ours, theirs := progress{Host: "www.ours.com"}, progress{Host: "shop.theirs.com"}
	f("", plain, ours, "http-01 tls-alpn-01")
	f("", func(c *Config) { c.HasPort80 = false }, ours, "tls-alpn-01 http-01")
	f("", provider, ours, "dns-01 http-01 tls-alpn-01")
	f("", provider, theirs, "http-01 tls-alpn-01")
	f("", script, theirs, "http-01 tls-alpn-01")
	f("http-01", provider, ours, "http-01 dns-01 tls-alpn-01")
	f("http-01", provider, progress{Host: "*.app.ours.com"}, "dns-01")
	f("tls-alpn-01", plain, theirs, "tls-alpn-01 http-01")
	f("dns-01", provider, theirs, "http-01 tls-alpn-01")
	f("dns-01", script, theirs, "dns-01 http-01 tls-alpn-01")
	f("dns-01", func(c *Config) { script(c); c.DNS.Zones = []string{"ours.com"} }, theirs, "http-01 tls-alpn-01")
	f("http-01", provider, progress{Host: theirs.Host, Delegation: "x.ours.com"}, "http-01 dns-01 tls-alpn-01")
	f("http-01", provider, progress{Host: theirs.Host, Delegation: "x.ours.com", IsElsewhere: true}, "dns-01 http-01 tls-alpn-01")
}

// TestZoneOfPublicSuffix: the list of public suffixes has the domains of operators, and those in which operators have a name.
func TestZoneOfPublicSuffix(t *testing.T) {
	for scene, want := range map[string]string{"*.herokuapp.com _acme-challenge.herokuapp.com": "herokuapp.com", "*.herokuapp.com acme.herokuapp.com": "herokuapp.com",
		"*.s3.amazonaws.com _acme-challenge.s3.amazonaws.com": "amazonaws.com", "*.herokuapp.com shop.acme.com": "",
		"*.ours.eu.org _acme-challenge.ours.eu.org": "ours.eu.org", "*.ours.eu.org theirs.eu.org": "", "*.co.uk acme.co.uk": ""} {
		pattern, name, _ := strings.Cut(scene, " ")
		if got := (&Config{Wildcards: []string{pattern}}).zoneOf(name); got != want {
			t.Errorf("%s: %q, want %q", scene, got, want)
		}
	}
}

func TestRefusalNamesWildcard(t *testing.T) {
	m := newManager(memoryDisk{}, nil, nil)
	m.settings.Store(&settings{Config: &Config{}, hosts: map[string]bool{"*.app.de": true}})
	for host, want := range map[string]bool{"acme.app.de": true, "a.b.app.de": false} {
		for _, err := range []error{m.Renew(host), m.Revoke(t.Context(), host)} {
			if !errors.Is(err, ErrNotOrdered) || strings.Contains(err.Error(), "*.") != want {
				t.Errorf("%s: %v", host, err)
			}
		}
	}
}

// TestRemovedHost: the list does not call a certificate overdue that nobody needs.
func TestRemovedHost(t *testing.T) {
	m := newManager(memoryDisk{}, nil, func(string, netip.Addr) (string, tenant.Who, bool) { return "", tenant.Who{}, true })
	commit, err := m.Prepare(&Config{Directory: "https://ca/dir"})
	if err != nil {
		t.Fatal(err)
	}
	commit()
	m.store.update("gone.de", func(r *record) { r.OnDemand, r.Issued = true, issue(t, "gone.de", 90) })
	m.isStillNeeded(t.Context(), m.store.get("gone.de"))
	if list := m.List(); len(list) != 1 || list[0].State != Removed || list[0].RenewAt != nil || list[0].RetryAt != nil {
		t.Errorf("%+v", list)
	}
}

// TestDelegatedChallenge: the record belongs where a CNAME record of its name leads, but not where that of a wildcard does.
func TestDelegatedChallenge(t *testing.T) {
	resolver, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer resolver.Close()
	aliases := map[string]string{"_acme-challenge.a.shop.test.": "a.acme.shop.test.", "_acme-challenge.b.shop.test.": "b.all.shop.test.", "_acme-challenge.c.shop.test.": "c.other.test."}
	go dns.ActivateAndServe(nil, resolver, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		name, reply := query.Question[0].Name, new(dns.Msg).SetReply(query)
		target := aliases[name]
		if strings.HasSuffix(name, ".all.shop.test.") {
			target = "lb.cloud.test."
		}
		if target != "" {
			reply.Answer = []dns.RR{&dns.CNAME{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeCNAME, Class: dns.ClassINET}, Target: target}}
		}
		w.WriteMsg(reply)
	}))
	cfg := &Config{Hosts: []string{"shop.test"}, Resolvers: []string{resolver.LocalAddr().String()}}
	f := func(host, want string) {
		t.Helper()
		if got, err := cfg.delegationOf(t.Context(), "_acme-challenge."+host); got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %q, %v", host, got, err)
		}
	}
	f("shop.test", "_acme-challenge.shop.test")
	f("a.shop.test", "a.acme.shop.test")
	f("all.shop.test", "_acme-challenge.all.shop.test")
	f("b.shop.test", "b.all.shop.test")
	f("c.shop.test", "c.other.test, which is in none of your DNS zones")
}

// TestHostOfWildcardRecord: dns-01 comes last for a host whose address its record would hide.
func TestHostOfWildcardRecord(t *testing.T) {
	resolver, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer resolver.Close()
	go dns.ActivateAndServe(nil, resolver, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		name, reply := query.Question[0].Name, new(dns.Msg).SetReply(query)
		for zone, address := range map[string]string{".public.shop.com.": "192.0.2.1", ".private.shop.com.": "10.0.0.1"} {
			if strings.HasSuffix(name, zone) && !strings.HasSuffix(name, ".own"+zone) && query.Question[0].Qtype == dns.TypeA {
				reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.ParseIP(address)}}
			}
		}
		w.WriteMsg(reply)
	}))
	f := func(host, written, want string) {
		t.Helper()
		cfg := &Config{Hosts: []string{host}, Command: []string{"true"}, Challenge: cmp.Or(written, challengeHTTP), IsChallengeWritten: written != "", HasPort80: true,
			Resolvers: []string{resolver.LocalAddr().String()}}
		offered := []acme.Challenge{{Type: challengeDNS}, {Type: challengeHTTP}}
		if c, _, _, err := newManager(memoryDisk{}, nil, nil).presentBest(t.Context(), cfg, host, offered); c.Type != want || err != nil {
			t.Errorf("%s: %q, %v", host, c.Type, err)
		}
	}
	f("www.public.shop.com", "", challengeHTTP)
	f("www.public.shop.com", challengeDNS, challengeDNS)
	f("own.public.shop.com", "", challengeDNS)
	f("www.private.shop.com", "", challengeDNS)
}
