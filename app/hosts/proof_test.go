package hosts

import (
	"context"
	"crypto/x509"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/certificate"
	"jetway/app/webhook"
	"jetway/internal/store"
	"jetway/tenant"
)

const testHost = "shop.acme.test"

// peer is a load balancer with its own cache of a database that has one host. The cache changes only by Refresh.
type peer struct {
	*Watcher
	pair   *pair
	cached atomic.Pointer[Claim]
}

type pair struct {
	leader, follower *peer
	row              atomic.Pointer[Claim]
	provedID         atomic.Int64 // by the DNS
}

func (p *peer) Claim(string) (*Claim, bool)           { return p.cached.Load(), true }
func (p *peer) Find(context.Context, *Claim) Presence { return Present }
func (p *peer) IsCached(string) bool                  { return true }
func (p *peer) HostsOf(string) (tenant.Who, []string) { return tenant.Who{}, nil }
func (p *peer) Hosts() iter.Seq[string]               { return nil }
func (p *peer) Refresh(context.Context, string) error {
	if row := p.pair.row.Load(); p.cached.Swap(row) != row {
		p.Changed(testHost)
	}
	return nil
}

func newPair(t *testing.T) *pair {
	both := &pair{}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, at := range []**peer{&both.leader, &both.follower} {
		p, s := &peer{pair: both}, store.New(store.Options{})
		p.Watcher = New(Options{Store: s, Directory: p, Certificates: certificate.New(s, true, nil, nil, zerolog.Nop()), Log: zerolog.Nop(),
			NeedsCertificate: func(string) bool { return false }, Leads: func() bool { return at == &both.leader }, Announce: func(webhook.Event) {},
			Inspect: func(context.Context, *Config, Question) Finding {
				c := p.cached.Load()
				return Finding{IsProof: c != nil && int64(c.Who.ID) == both.provedID.Load()}
			}}, Config{Check: true, Proof: true})
		*at = p
		running.Go(func() { p.Run(t.Context()) })
	}
	return both
}

// see gives the host to a tenant, and lets only one load balancer know.
func (b *pair) see(t *testing.T, p *peer, c *Claim) {
	b.row.Store(c)
	p.Refresh(t.Context(), testHost)
	time.Sleep(time.Second)
}

// exchange merges the records of both for some seconds.
func (b *pair) exchange() {
	for range 4 {
		for from, to := range map[*peer]*peer{b.leader: b.follower, b.follower: b.leader} {
			to.ProofTable.Take(store.Elsewhere, from.ProofTable.Select(func(store.Record) bool { return true })...)
			to.Table.Take(store.Elsewhere, from.Table.Select(func(store.Record) bool { return true })...)
		}
		time.Sleep(time.Second / 2)
	}
}

// TestProofWithTwoCaches: a proof ends with its claim, whichever load balancer sees that, and never by an old entry of a cache.
func TestProofWithTwoCaches(t *testing.T) {
	acme, rival := &Claim{Host: testHost, Tenant: "acme", Who: tenant.Who{ID: 1}}, &Claim{Host: testHost, Tenant: "rival", Who: tenant.Who{ID: 2}}
	f := func(name string, want *Claim, change func(*testing.T, *pair)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newPair(t)
				b.provedID.Store(1)
				b.see(t, b.leader, acme)
				if b.exchange(); !b.follower.isProved(testHost, acme.Tenant, acme.Who) {
					t.Fatal("the follower has not known the host, and has ended its proof")
				}
				change(t, b)
				b.exchange()
				for _, c := range []*Claim{acme, rival} {
					for _, p := range []*peer{b.leader, b.follower} {
						if p.isProved(testHost, c.Tenant, c.Who) != (c == want) {
							t.Errorf("%s has a proof: %v (leader: %v)", c.Tenant, c != want, p.Leads())
						}
					}
				}
			})
		})
	}
	f("the follower sees a removal", nil, func(t *testing.T, b *pair) { b.see(t, b.follower, nil) })
	f("it is claimed again", nil, func(t *testing.T, b *pair) {
		b.provedID.Store(0)
		b.see(t, b.follower, nil)
		b.see(t, b.follower, acme)
	})
	f("the leader has not seen a move", rival, func(t *testing.T, b *pair) {
		b.provedID.Store(2)
		b.see(t, b.follower, rival)
		b.follower.CheckNow(t.Context(), rival)
	})
	f("an end meets a newer proof", rival, func(t *testing.T, b *pair) {
		b.provedID.Store(2)
		b.see(t, b.leader, rival)
		b.provedID.Store(0)
		b.see(t, b.follower, rival)
	})
}

// giveCertificate gives the host one that was ordered for acme.
func (p *peer) giveCertificate(t *testing.T) {
	issued, _ := certificate.SelfSigned(&x509.Certificate{DNSNames: []string{testHost}})
	key, _ := x509.MarshalPKCS8PrivateKey(issued.PrivateKey)
	state := fmt.Appendf(nil, `{"Host": %q, "OnDemand": true, "Tenant": "acme", "Who": %s}`,
		testHost, webhook.Fields(tenant.Who{ID: tenant.KeyOf("acme", 0)}))
	if err := p.Certificates.ImportHost(state, &certificate.Imported{Key: key, Chain: issued.Certificate}, time.Now()); err != nil {
		t.Fatal(err)
	}
}

// TestCertificateProvesOnlyItsTenant: the host can change hands after proofs were switched on, and before a leader looks at it.
func TestCertificateProvesOnlyItsTenant(t *testing.T) {
	for c, want := range map[Claim]bool{{Tenant: "acme", Who: tenant.Who{ID: 1}}: true, {Tenant: "rival", Who: tenant.Who{ID: 2}}: false} {
		synctest.Test(t, func(t *testing.T) {
			b := newPair(t)
			time.Sleep(time.Second)
			b.leader.giveCertificate(t)
			c.Host = testHost
			if b.see(t, b.leader, &c); b.leader.isProved(testHost, c.Tenant, c.Who) != want {
				t.Errorf("%s has a proof: %t", c.Tenant, !want)
			}
		})
	}
}

// TestProofAtSites: a site that has not seen a tenant give its host up ends the proof too, until it sees the record again.
func TestProofAtSites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		acme, sites := &Claim{Host: testHost, Tenant: "acme", Who: tenant.Who{ID: 1}}, map[string]*pair{"eu": newPair(t), "us": newPair(t)}
		for name, b := range sites {
			b.leader.Configure(Config{Check: true, Proof: true, Site: name, IsStored: true})
			b.provedID.Store(1)
			b.see(t, b.leader, acme)
			b.provedID.Store(0)
		}
		eu, us := sites["eu"], sites["us"]
		eu.see(t, eu.leader, nil)
		if eu.see(t, eu.leader, acme); !us.leader.isProved(testHost, acme.Tenant, acme.Who) {
			t.Fatal("the site that is away has no proof")
		}
		us.leader.givenUp.Take(store.OtherSite, eu.leader.givenUp.Select(func(store.Record) bool { return true })...)
		if time.Sleep(time.Second); us.leader.isProved(testHost, acme.Tenant, acme.Who) {
			t.Error("it keeps the proof")
		}
		us.provedID.Store(1)
		if time.Sleep(time.Minute); !us.leader.isProved(testHost, acme.Tenant, acme.Who) {
			t.Error("the tenant cannot prove the host again")
		}
	})
}

// TestCertificateAtPeerThatIsBehind: one that has missed all since proofs were switched on, and leads alone, undoes none of it.
func TestCertificateAtPeerThatIsBehind(t *testing.T) {
	acme, rival := &Claim{Host: testHost, Tenant: "acme", Who: tenant.Who{ID: 1}}, &Claim{Host: testHost, Tenant: "rival", Who: tenant.Who{ID: 2}}
	f := func(name string, seen, last *Claim, want bool) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, away := newPair(t), newPair(t)
				time.Sleep(time.Second)
				b.leader.giveCertificate(t)
				b.provedID.Store(2)
				for _, c := range []*Claim{acme, nil, last} {
					b.see(t, b.leader, c)
				}
				away.leader.giveCertificate(t)
				away.see(t, away.leader, seen)
				b.provedID.Store(0)
				b.leader.ProofTable.Take(store.Elsewhere, away.leader.ProofTable.Get(keyOf(testHost)))
				if time.Sleep(time.Minute); b.leader.isProved(testHost, last.Tenant, last.Who) != want {
					t.Errorf("%s has a proof: %t", last.Tenant, !want)
				}
			})
		})
	}
	f("given up and claimed again", acme, acme, false)
	f("proved by another", acme, rival, true)
	f("proved by another, whom the peer sees", rival, rival, true)
}
