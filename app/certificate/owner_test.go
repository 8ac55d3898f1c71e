package certificate

import (
	"context"
	"crypto/x509"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"jetway/internal/store"
	"jetway/tenant"
)

// withoutAdvice is an authority of which nothing can be ordered.
type withoutAdvice struct{ client }

func (withoutAdvice) GetRenewalInfo(context.Context, *x509.Certificate) (acme.RenewalInfo, error) {
	return acme.RenewalInfo{}, acme.ErrUnsupported
}

// startLeader runs a Manager with a certificate of acme for shop.de. The tenant with the ID 5 is deleted.
func startLeader(t *testing.T, who tenant.Who, ownHost OwnHost) *Manager {
	m := newManager(memoryDisk{}, nil, ownHost)
	m.IsDeleted = func(_ string, who tenant.Who) bool { return who.ID == 5 }
	m.settings.Store(&settings{Config: &Config{}, authority: &authority{client: withoutAdvice{}}})
	m.store.update("shop.de", func(r *record) { r.OnDemand, r.Tenant, r.Who, r.Issued = true, "acme", who, issue(t, "shop.de", 90) })
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { m.Run(t.Context()) })
	return m
}

// TestDeletionLasts: a deleted tenant's certificate ends also if the directory is down at first.
func TestDeletionLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isUp atomic.Bool
		m := startLeader(t, tenant.Who{ID: 5}, func(string, netip.Addr) (string, tenant.Who, bool) { return "", tenant.Who{}, isUp.Load() })
		m.RemoveOfDeleted()
		if time.Sleep(time.Minute); !m.store.has("shop.de") {
			t.Fatal("it has ended, although another tenant could have the host")
		}
		isUp.Store(true)
		if time.Sleep(time.Minute); m.store.has("shop.de") {
			t.Error("it stays when the directory is back")
		}
	})
}

// TestPeerForgetsOldCertificate: a peer with an old folder forgets a host whose certificate seems to have expired. The newer
// one is still listed and renewed.
func TestPeerForgetsOldCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		who := tenant.Who{ID: 7}
		ownHost := func(string, netip.Addr) (string, tenant.Who, bool) { return "acme", who, true }
		peer := startLeader(t, who, ownHost)
		time.Sleep(time.Minute)
		m := startLeader(t, who, ownHost)
		time.Sleep(time.Minute)
		peer.store.remove("shop.de")
		m.store.progress.Take(store.Elsewhere, peer.store.progress.Get(keyOf("shop.de")))
		m.store.certificates.Take(store.Elsewhere, peer.store.certificates.Get(keyOf("shop.de")))
		if time.Sleep(time.Minute); len(m.List()) != 1 || !m.WasIssuedFor("shop.de", "acme", who, m.IsDeleted) {
			t.Errorf("the list is %v, the record %+v", m.List(), m.store.get("shop.de").progress)
		}
	})
}

// TestCertificateGetsID: one that was ordered without an ID stays with its tenant through a rename, long before its renewal.
func TestCertificateGetsID(t *testing.T) {
	for _, before := range []tenant.ID{0, tenant.KeyOf("acme", 0)} {
		for owner, want := range map[string]bool{"acme": true, "rival": false} {
			synctest.Test(t, func(t *testing.T) {
				who := tenant.Who{ID: 7}
				m := startLeader(t, tenant.Who{ID: before}, func(string, netip.Addr) (string, tenant.Who, bool) { return owner, who, true })
				if time.Sleep(adviceEvery + time.Minute); m.WasIssuedFor("shop.de", "renamed", who, m.IsDeleted) != want {
					t.Errorf("ordered for the ID %d, it is that of %s: %t", before, owner, !want)
				}
			})
		}
	}
}

// TestCertificateEndsWithNamesake: acme was renamed, and the next tenant with its name has used the certificate until its deletion.
func TestCertificateEndsWithNamesake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(memoryDisk{}, nil, func(string, netip.Addr) (string, tenant.Who, bool) { return "", tenant.Who{}, true })
		m.settings.Store(&settings{Config: &Config{PerTenant: true, Wildcards: []string{"*.app.de"}}})
		deletedAt := time.Now().UnixMilli()
		m.IsDeleted = func(_ string, who tenant.Who) bool { return who.ID == 0 && deletedAt > who.Since }
		time.Sleep(time.Second)
		for _, host := range []string{"acme.app.de", "*.app.de", "shop.de"} {
			m.store.update(host, func(r *record) { r.giveTo("acme", tenant.Who{ID: 7}); r.Issued = issue(t, host, 90) })
		}
		if m.RemoveOfDeleted(); !m.store.has("acme.app.de") {
			t.Error("it ends with an earlier tenant")
		}
		time.Sleep(time.Second)
		deletedAt = time.Now().UnixMilli()
		if m.RemoveOfDeleted(); m.store.has("acme.app.de") || !m.store.has("*.app.de") || !m.store.has("shop.de") {
			t.Errorf("left are %v", m.store.onDemand())
		}
	})
}

// TestNamesakeEndsDuringOutage: the directory does not answer at the deletion of the next tenant with the name.
func TestNamesakeEndsDuringOutage(t *testing.T) {
	const host = "acme.app.de"
	for _, owner := range []tenant.ID{0, 7, 9} {
		synctest.Test(t, func(t *testing.T) {
			var who tenant.Who
			isUp := false
			m := newManager(memoryDisk{}, nil, func(string, netip.Addr) (string, tenant.Who, bool) { return "acme", who, isUp })
			m.settings.Store(&settings{Config: &Config{PerTenant: true, Wildcards: []string{"*.app.de"}}})
			m.store.update(host, func(r *record) { r.giveTo("acme", tenant.Who{ID: 7}); r.Issued = issue(t, host, 90) })
			time.Sleep(time.Second)
			m.IsDeleted = func(_ string, who tenant.Who) bool { return who.ID == 0 && time.Now().UnixMilli() > who.Since }
			m.RemoveOfDeleted()
			if task, isDue := m.look(m.settings.Load(), host, time.Now()); !isDue || task.kind != findOwner {
				t.Errorf("the leader does not ask again: %+v", task)
			}
			who.ID, isUp = owner, true
			if m.findOwner(host); m.store.has(host) != (owner != 0) || m.lacksOwner(new(m.store.get(host))) {
				t.Errorf("with tenant %d, the record is %+v", owner, m.store.get(host).progress)
			}
		})
	}
}
