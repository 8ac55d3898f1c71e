package certificate_test

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"iter"
	"math/big"
	"net/netip"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"github.com/rs/zerolog"

	"jetway/app/certificate"
	"jetway/app/hosts"
	"jetway/app/webhook"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/test/harness"
)

const day = 24 * time.Hour

// customer has one host.
type customer struct {
	claim hosts.Claim
	// These say whether Jetway's lookups, and the authority's, lead here.
	looksRight, isRight atomic.Bool
	hasProof            atomic.Bool

	mu           sync.Mutex // guards all below
	rightSince   time.Time  // zero: it has its certificate, or is broken
	ends         time.Time
	failed       bucket
	sameNames    bucket
	first, last  time.Time // of its failed checks
	isAuthorized bool
}

// bucket is a limit of Let's Encrypt, which gives back one use at a time.
type bucket struct{ full time.Time }

func (b *bucket) take(most int, in time.Duration) bool {
	if b.full.Before(time.Now()) {
		b.full = time.Now()
	}
	b.full = b.full.Add(in / time.Duration(most))
	return time.Until(b.full) <= in
}

// world is a directory, the DNS, and an authority with the limits of Let's Encrypt, around a real Manager and Watcher.
type world struct {
	*acme.Client // for the methods that it must not need
	t            *testing.T
	manager      *certificate.Manager
	watcher      *hosts.Watcher
	customers    sync.Map // by host
	missing      sync.Map // names of tenants that the directory lacks
	signer       ed25519.PrivateKey
	checks       atomic.Int64

	mu        sync.Mutex // guards all below
	newOrders bucket
	domains   map[string]*bucket
	issued    int
	slowest   time.Duration // from the right DNS records to the first certificate
	leastLeft time.Duration // of a certificate at its renewal
	requests  map[string][]byte
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, domains: map[string]*bucket{}, leastLeft: 90 * day, requests: map[string][]byte{}}
	_, w.signer, _ = ed25519.GenerateKey(rand.Reader)
	in := store.New(store.Options{})
	w.manager = certificate.New(in, true, nil, func(host string, _ netip.Addr) (string, tenant.Who, bool) {
		if c, _ := w.Claim(host); c != nil {
			return c.Tenant, c.Who, true
		}
		return "", tenant.Who{}, true
	}, zerolog.Nop())
	w.watcher = hosts.New(hosts.Options{Store: in, Directory: w, Certificates: w.manager, NeedsCertificate: func(string) bool { return true }, Leads: func() bool { return true },
		Announce: func(webhook.Event) {}, Log: zerolog.Nop(), Inspect: func(_ context.Context, _ *hosts.Config, q hosts.Question) hosts.Finding {
			if w.checks.Add(1); w.customer(q.Host).looksRight.Load() {
				return hosts.Finding{IsProof: w.customer(q.Host).hasProof.Load() && q.CNAMEProves}
			}
			return hosts.Finding{Problem: hosts.PointsElsewhere}
		}}, hosts.Config{Check: true})
	in.Load(certificate.MemoryDisk{})
	commit, err := w.manager.Prepare(&certificate.Config{Directory: "https://acme-v02.api.letsencrypt.org/directory", Challenge: "http-01", HasPort80: true, HasPort443: true})
	if err != nil {
		t.Fatal(err)
	}
	commit()
	w.manager.UseClient(w)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { w.manager.Run(t.Context()) })
	running.Go(func() { w.watcher.Run(t.Context()) })
	return w
}

func (w *world) add(id int, host string, looksRight, isRight bool) *customer {
	c := &customer{claim: hosts.Claim{Host: host, Tenant: fmt.Sprint("t", id), Who: tenant.Who{ID: tenant.ID(id + 1)}, Target: "app.jetway.org", NamesTenant: true}}
	c.set(looksRight, isRight)
	w.customers.Store(host, c)
	w.watcher.Changed(host)
	return c
}

func (c *customer) set(looksRight, isRight bool) {
	c.looksRight.Store(looksRight)
	c.isRight.Store(isRight)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rightSince = time.Now()
}

func (w *world) customer(host string) *customer {
	found, _ := w.customers.Load(host)
	c, _ := found.(*customer)
	return c
}

func (w *world) state(c *customer) hosts.State { return w.watcher.Status(&c.claim).State }

// These implement hosts.Directory.

func (w *world) Claim(host string) (*hosts.Claim, bool) {
	if c := w.customer(host); c != nil {
		return &c.claim, true
	}
	return nil, true
}
func (w *world) Find(_ context.Context, had *hosts.Claim) hosts.Presence {
	if _, isMissing := w.missing.Load(had.Tenant); isMissing {
		return hosts.MissingOrRenamed
	}
	return hosts.Present
}
func (w *world) IsCached(string) bool                  { return true }
func (w *world) Refresh(context.Context, string) error { return nil }
func (w *world) HostsOf(string) (tenant.Who, []string) { return tenant.Who{}, nil }
func (w *world) Hosts() iter.Seq[string]               { return func(func(string) bool) {} }

// These are the authority. All its URLs are the name of the host.

func (w *world) GetDirectory(context.Context) (acme.Directory, error) {
	return acme.Directory{RenewalInfo: "yes"}, nil
}

func (w *world) NewAccount(_ context.Context, a acme.Account) (acme.Account, error) {
	a.Location = "account"
	return a, nil
}

func (w *world) NewOrder(_ context.Context, _ acme.Account, o acme.Order) (acme.Order, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	host := o.Identifiers[0].Value
	if strings.HasPrefix(host, "forbidden.") {
		return o, acme.Problem{Status: 400, Type: acme.ProblemTypeRejectedIdentifier}
	}
	if o.Replaces == "" && !w.newOrders.take(300, 3*time.Hour) {
		w.t.Errorf("%s: more than 300 new orders in 3 hours", host)
	}
	o.Location, o.Status, o.Authorizations = host, acme.StatusPending, []string{host}
	return o, nil
}

func (w *world) GetOrder(context.Context, acme.Account, acme.Order) (acme.Order, error) {
	return acme.Order{Status: acme.StatusInvalid}, nil
}

func (w *world) GetAuthorization(_ context.Context, _ acme.Account, host string) (acme.Authorization, error) {
	return acme.Authorization{Location: host, Status: acme.StatusPending, Challenges: []acme.Challenge{{Type: "http-01"}, {Type: "tls-alpn-01"}, {Type: "dns-01"}}}, nil
}

func (w *world) PollAuthorization(_ context.Context, _ acme.Account, a acme.Authorization) (acme.Authorization, error) {
	time.Sleep(5 * time.Second)
	c := w.customer(a.Location)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isAuthorized = c.isRight.Load(); c.isAuthorized {
		return a, nil
	}
	if c.last = time.Now(); c.first.IsZero() {
		c.first = c.last
	}
	if !c.failed.take(5, time.Hour) {
		w.t.Errorf("%s: more than 5 failed checks in an hour", a.Location)
	}
	return a, acme.Problem{Status: 400, Type: acme.ProblemTypeConnection, Detail: "no connection"}
}

func (w *world) FinalizeOrder(_ context.Context, _ acme.Account, o acme.Order, request []byte) (acme.Order, error) {
	c, now := w.customer(o.Location), time.Now()
	parsed, err := x509.ParseCertificateRequest(request)
	if err != nil {
		return o, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	_, domain, _ := strings.Cut(o.Location, ".")
	if w.domains[domain] == nil {
		w.domains[domain] = &bucket{}
	}
	if !c.isAuthorized || o.Replaces == "" && (!c.sameNames.take(5, 7*day) || !w.domains[domain].take(50, 7*day)) {
		w.t.Errorf("%s: not authorized, or too many certificates for it or its domain", o.Location)
	}
	if c.ends.IsZero() {
		w.slowest = max(w.slowest, now.Sub(c.rightSince))
	} else {
		w.leastLeft = min(w.leastLeft, c.ends.Sub(now))
	}
	w.issued++
	c.ends, c.first, o.Certificate = now.Add(90*day), time.Time{}, o.Location
	template := &x509.Certificate{SerialNumber: big.NewInt(int64(w.issued)), DNSNames: parsed.DNSNames, NotBefore: now, NotAfter: c.ends, AuthorityKeyId: []byte{1}}
	w.requests[o.Location], err = x509.CreateCertificate(rand.Reader, template, template, parsed.PublicKey, crypto.Signer(w.signer))
	return o, err
}

func (w *world) GetCertificateChain(_ context.Context, _ acme.Account, host string) ([]acme.Certificate, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer delete(w.requests, host)
	return []acme.Certificate{{ChainPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: w.requests[host]})}}, nil
}

// GetRenewalInfo wants to be asked once a day, which keeps the simulation short. Let's Encrypt says 6 hours.
func (w *world) GetRenewalInfo(_ context.Context, leaf *x509.Certificate) (advice acme.RenewalInfo, err error) {
	window := &advice.SuggestedWindow
	window.Start, window.End = leaf.NotAfter.Add(-31*day), leaf.NotAfter.Add(-29*day)
	advice.SelectedTime, advice.RetryAfter = window.Start.Add(time.Duration(leaf.SerialNumber.Int64()%48)*time.Hour), new(time.Now().Add(day))
	return advice, nil
}

func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestMonths: 50 hosts arrive each hour, 5 % of them broken, and 90 days follow. Each working host has its certificate within an hour,
// none expires, and no limit of Let's Encrypt is passed. In its long form there are 100,000; JETWAY_HOSTS names another number.
func TestMonths(t *testing.T) {
	harness.LargeOnly(t)
	n := harness.Scale(120, 100_000)
	if given, err := strconv.Atoi(os.Getenv("JETWAY_HOSTS")); err == nil {
		n = given
	}
	synctest.Test(t, func(t *testing.T) {
		w, before, working := newWorld(t), heap(), 0
		var all []*customer
		for i := range n {
			isBroken := i%20 == 7
			all = append(all, w.add(i, fmt.Sprintf("shop.customer%d.com", i), !isBroken || i%100 == 7, !isBroken)) // only the authority sees some mistakes
			time.Sleep(time.Hour / 50)
			if (i+1)%(n/4) == 0 {
				t.Logf("%d hosts after %.0f days: %d bytes each, %d checks", i+1, float64(i+1)/50/24, (heap()-before)/int64(i+1), w.checks.Load())
			}
		}
		time.Sleep(89 * day)
		checks := w.checks.Load()
		time.Sleep(day)
		for _, c := range all {
			cert, issued := w.manager.Certificate(c.claim.Host, netip.Addr{}, false)
			if state := w.state(c); !c.isRight.Load() && (issued || state != hosts.PointsElsewhere) {
				t.Fatalf("%s is broken, but %s", c.claim.Host, state)
			} else if !c.isRight.Load() {
				continue
			}
			working++
			if !issued || w.state(c) != hosts.Active {
				t.Fatalf("%s is %s", c.claim.Host, w.state(c))
			} else if leaf, err := x509.ParseCertificate(cert.Certificate[0]); err != nil || time.Until(leaf.NotAfter) < 28*day {
				t.Fatalf("%s has an old certificate: %v", c.claim.Host, err)
			}
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		each, daily := (heap()-before)/int64(n), float64(w.checks.Load()-checks)/float64(n)
		t.Logf("%d working hosts, %d certificates; the slowest first one after %v; at least %.1f days left at a renewal; %d bytes for each host, %.2f checks on the last day",
			working, w.issued, w.slowest, w.leastLeft.Hours()/24, each, daily)
		if w.slowest > time.Hour || w.leastLeft < 28*day || daily > 1.5 || n >= 100_000 && each > 8<<10 {
			t.Error("that is too slow, too late or too much")
		}
	})
}

// TestHostLeaves: wrong lookups of Jetway never end a working host. Renewal stops only when the authority's own check has failed for 7 days,
// and begins again when the host is back.
func TestHostLeaves(t *testing.T) {
	harness.LargeOnly(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		misjudged, left, removed := w.add(1, "shop.misjudged.com", true, true), w.add(2, "shop.left.com", true, true), w.add(3, "shop.removed.com", true, true)
		time.Sleep(time.Hour)
		misjudged.set(false, true)
		left.set(false, false)
		w.customers.Delete(removed.claim.Host)
		w.watcher.Changed(removed.claim.Host)
		time.Sleep(80 * day)
		if said := strings.Join(w.manager.Warnings(), "\n"); strings.Contains(said, removed.claim.Host) || !strings.Contains(said, left.claim.Host) {
			t.Errorf("the warnings must name the host that has left, but not the removed one: %s", said)
		}
		left.mu.Lock()
		if tried := left.last.Sub(left.first); tried < 7*day || tried > 8*day || w.state(left) != hosts.MovedAway {
			t.Errorf("a host that has left is %s, and was tried for %v", w.state(left), tried)
		}
		left.mu.Unlock()
		left.set(true, true)
		time.Sleep(7 * time.Hour)
		if w.state(left) != hosts.Active || !w.watcher.Status(&left.claim).CertificateUntil.After(time.Now().Add(80*day)) {
			t.Errorf("a host that is back: %+v", w.watcher.Status(&left.claim))
		}
		time.Sleep(100 * day)
		if until := w.watcher.Status(&misjudged.claim).CertificateUntil; until == nil {
			t.Error("a host that only Jetway does not find has lost its certificate")
		}
		if list := w.manager.List(); len(list) != 2 {
			t.Errorf("a removed host is still there: %+v", list)
		}
	})
}

// TestRepairs: a repaired host is active within a minute, whoever has seen the mistake. A customer who checks again and again, and one with
// many hosts under one domain, stay within the limits.
func TestRepairs(t *testing.T) {
	harness.LargeOnly(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for i, after := range []time.Duration{time.Second, 16 * time.Minute, 5 * time.Hour, 23 * time.Hour} {
			c := w.add(i, fmt.Sprintf("shop.late%d.com", i), false, false)
			w.manager.Certificate(c.claim.Host, netip.IPv6Loopback(), false) // a visitor, so that orders fail
			time.Sleep(after)
			c.set(true, true)
			if time.Sleep(time.Minute); w.state(c) != hosts.Active {
				t.Errorf("a minute after a repair after %v: %+v", after, w.watcher.Status(&c.claim))
			}
		}
		impatient := w.add(10, "shop.impatient.com", true, false)
		for range 500 {
			time.Sleep(10 * time.Second)
			if err := w.watcher.CheckNow(t.Context(), &impatient.claim); err != nil {
				t.Fatal(err)
			}
		}
		var many []*customer
		for i := range 120 {
			many = append(many, w.add(100+i, fmt.Sprintf("h%d.agency.com", i), true, true))
		}
		for week, want := range []int{45, 90, 120} {
			time.Sleep(6 * day)
			active := 0
			for _, c := range many {
				if w.state(c) == hosts.Active {
					active++
				}
			}
			if time.Sleep(day + time.Hour); active != want {
				t.Errorf("week %d: %d hosts of one domain are active, want %d", week, active, want)
			}
		}
	})
}

// TestRateOfChecks: there are at most 10 checks a second, and a new host does not wait for a large import.
func TestRateOfChecks(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for i := range 5000 {
			w.add(i, fmt.Sprintf("shop.imported%d.com", i), false, false)
		}
		time.Sleep(time.Minute)
		c := w.add(5000, "shop.new.com", true, true)
		if time.Sleep(time.Minute); w.checks.Load() > 1201 || w.checks.Load() < 1100 || w.state(c) != hosts.Active {
			t.Errorf("%d checks in 2 minutes, and the new host is %s", w.checks.Load(), w.state(c))
		}
	})
}

// TestProofs: a proof lasts while its tenant has the host or is missing, and no longer, although the certificate stays.
func TestProofs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		set := func(c *customer, isThere bool) {
			synctest.Wait() // a review must not see half of a change
			if w.customers.Delete(c.claim.Host); isThere {
				w.customers.Store(c.claim.Host, c)
			}
			w.watcher.Changed(c.claim.Host)
			time.Sleep(time.Minute)
		}
		expect := func(when string, c *customer, serves bool) {
			t.Helper()
			if w.watcher.Admits(&tenant.OwnHost{Host: c.claim.Host, Tenant: c.claim.Tenant}, c.claim.Who, true) != serves {
				t.Errorf("%s, %s serves %s: %v", when, c.claim.Host, c.claim.Tenant, !serves)
			}
		}
		old, removed := w.add(1, "shop.old.com", true, true), w.add(2, "shop.removed.com", true, true)
		time.Sleep(time.Minute)
		set(removed, false)
		w.watcher.Configure(hosts.Config{Check: true, Proof: true})
		expect("when proofs become necessary", old, true)
		time.Sleep(time.Minute)
		expect("afterwards", old, true)
		set(removed, true)
		expect("when it is claimed again", removed, false)

		c := w.add(3, "shop.new.com", true, true)
		time.Sleep(time.Minute)
		expect("without a proof", c, false)
		c.hasProof.Store(true)
		time.Sleep(time.Minute)
		c.hasProof.Store(false)
		w.missing.Store(c.claim.Tenant, true)
		set(c, false)
		expect("while its tenant is missing", w.add(4, c.claim.Host, true, true), false)
		synctest.Sleep(time.Minute)
		w.missing.Clear()
		set(c, true)
		expect("when its tenant is back", c, true)
		set(c, false)
		set(c, true)
		expect("after it was removed", c, false)

		namesake := &customer{claim: c.claim}
		namesake.claim.Who.ID = 100
		namesake.set(true, true)
		namesake.hasProof.Store(true)
		set(namesake, true)
		expect("with the CNAME record of an earlier tenant", namesake, false)

		c.hasProof.Store(true)
		set(c, true)
		expect("after a new proof", c, true)
		renamed := &customer{claim: c.claim}
		renamed.claim.Tenant = "renamed"
		w.missing.Store(c.claim.Tenant, true)
		set(c, false)
		set(renamed, true)
		expect("after it was removed with a rename", renamed, false)

		w.missing.Store(old.claim.Tenant, true)
		set(old, false)
		w.customers.Clear() // so that the days pass quickly
		time.Sleep(8 * day)
		expect("after a week without its tenant", old, false)
	})
}

// TestRejectedName: the customer learns that waiting does not help.
func TestRejectedName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.add(1, "forbidden.shop.com", true, true)
		time.Sleep(time.Minute)
		if reason := w.watcher.Status(&c.claim).Reason; !strings.Contains(reason, "does not accept its name") {
			t.Error(reason)
		}
	})
}
