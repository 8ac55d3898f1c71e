package certificate

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"iter"
	"math/big"
	"net/netip"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/store"
	"jetway/internal/store/storetest"
	"jetway/tenant"
	"jetway/test/harness"
)

// issue returns a certificate for a host that ends after some days.
func issue(t *testing.T, host string, days int, parents ...[]byte) *issued {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), DNSNames: []string{host}, NotBefore: time.Now(), NotAfter: time.Now().AddDate(0, 0, days),
		ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 2, 3}, Value: make([]byte, 500)}}} // as large as a real one
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	i, err := newIssued(host, append([][]byte{der}, parents...), private)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// memoryDisk keeps nothing. With an error, it is full.
type memoryDisk struct{ err error }

func (memoryDisk) Read(func([]byte) error) bool                        { return true }
func (d memoryDisk) Append([]byte) error                               { return d.err }
func (memoryDisk) Rewrite(int64, func(func()), iter.Seq[[]byte]) error { return nil }
func (memoryDisk) Problems() []string                                  { return nil }

// newManager returns one whose store has this disk; nil: there is no folder.
func newManager(disk store.Disk, peers Coordinator, ownHost OwnHost) *Manager {
	in := store.New(store.Options{})
	m := New(in, disk != nil, peers, ownHost, zerolog.Nop())
	in.Load(disk)
	return m
}

// newPair returns a world with two load balancers.
func newPair(t *testing.T) (w *storetest.World, a, b *storetest.Host) {
	w = storetest.New(t, 1, func(p *storetest.Process) { p.Value = newRecords(p.Store, zerolog.Nop()) })
	a, b = w.Add("a", "", "b"), w.Add("b", "", "a")
	w.Start(a)
	w.Start(b)
	time.Sleep(5 * time.Second)
	return w, a, b
}

func (s *records) onDemand() []string { return s.find(func(r *record) bool { return r.OnDemand }) }

func recordsOf(h *storetest.Host) *records { return h.Process.Value.(*records) }

func newAccount(t *testing.T, created time.Time) *account {
	a := &account{Created: created}
	a.Key, _ = newKey(false)
	if err := a.load(); err != nil {
		t.Fatal(err)
	}
	return a
}

// TestMerge: after a network failure, both load balancers have the certificate that
// ends last and the oldest account, whoever changed something last. This includes a
// load balancer that starts with old files, or with none.
func TestMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const host = "shop.example.com"
		w, a, b := newPair(t)
		w.Isolate(a)
		older, long := newAccount(t, time.Now().Add(-time.Hour)), issue(t, host, 90, []byte("authority"), []byte("root"))
		recordsOf(b).addAccount(older)
		recordsOf(b).update(host, func(r *record) { r.Issued = long })
		time.Sleep(time.Second)
		recordsOf(a).addAccount(newAccount(t, time.Now()))
		recordsOf(a).update(host, func(r *record) { r.Issued, r.LastError = issue(t, host, 30), "from a" })
		check := func(when string, want *issued, parents int) {
			t.Helper()
			w.Heal()
			time.Sleep(5 * time.Second)
			for _, h := range w.Hosts {
				if got := recordsOf(h).certificate(host); got == nil || string(got.Certificate[0]) != want.der || len(got.Certificate) != 1+parents {
					t.Errorf("%s: %s has another certificate: %v", when, h.Name, got)
				}
				if got := recordsOf(h).currentAccount().thumbprint; got != older.thumbprint {
					t.Errorf("%s: %s has not the oldest account", when, h.Name)
				}
			}
		}
		check("connected", long, 2)

		w.Crash(a)
		next := issue(t, host, 180, []byte("next authority"))
		recordsOf(b).update(host, func(r *record) { r.Issued = next })
		if w.Isolate(a); w.Start(a).Value.(*records).certificate(host) == nil {
			t.Fatal("the certificate is not restored")
		}
		check("restarted with old files", next, 1)
		w.Crash(a)
		a.Folder = storetest.NewFolder()
		w.Start(a)
		check("started with an empty folder", next, 1)

		w.Isolate(a)
		recordsOf(a).update(host, func(r *record) { r.changeIssued(func(i *issued) { i.Revoked = true }) })
		for range 3 {
			recordsOf(b).update(host, func(r *record) { r.changeIssued(func(i *issued) { i.RenewAt = time.Now() }) })
		}
		if check("revoked", next, 1); !recordsOf(b).get(host).Issued.Revoked {
			t.Error("advice has undone a revocation")
		}
		replacement := issue(t, host, 10) // for example, of another authority
		recordsOf(a).update(host, func(r *record) { r.Issued = replacement })
		check("replaced on purpose", replacement, 0)
		if recordsOf(a).certificate("other.example.com") != nil || recordsOf(a).certificate("") != nil {
			t.Error("there is a certificate for another host")
		}
	})
}

func TestRenewAt(t *testing.T) {
	i := issue(t, "a.example.com", 90)
	end := i.notAfter
	f := func(advice time.Time, daysBeforeEnd int) {
		t.Helper()
		i.RenewAt = advice
		if got := end.Sub(i.renewAt()).Round(24 * time.Hour); got != time.Duration(daysBeforeEnd)*24*time.Hour {
			t.Errorf("advice %v: renewed %v before the end, want %d days", advice, got, daysBeforeEnd)
		}
	}
	f(time.Time{}, 30)
	f(end.AddDate(0, 0, -60), 60)
	f(end.AddDate(1, 0, 0), 9) // this advice would be too late
}

func TestWhyNever(t *testing.T) {
	f := func(host string, c Config, possible bool) {
		t.Helper()
		if why := c.WhyNever(host); (why == "") != possible {
			t.Errorf("%s: %q", host, why)
		}
	}
	f("shop.example.org", Config{}, false)
	f("shop.jetway.org", Config{}, true)
	f("localhost", Config{}, false)
	f("db.internal", Config{}, false)
	f("db.internal", Config{CAFile: "own.pem"}, true)
	f("192.0.2.1", Config{CAFile: "own.pem"}, false)
	f("*", Config{Challenge: challengeDNS}, false)
	f("*.jetway.org", Config{Challenge: challengeHTTP}, false)
	f("*.jetway.org", Config{Command: []string{"dns.sh"}}, true)
	f("*.jetway.org", Config{Command: []string{"dns.sh"}, DNS: DNS{Zones: []string{"way.org"}}}, false)
}

// TestMemory: thousands of certificates need little memory. The process can need twice as
// much, until the next garbage collection.
func TestMemory(t *testing.T) {
	harness.Thorough(t)
	n := 300
	if harness.Long() {
		n = 10_000
	}
	parent, saved := make([]byte, 1100), map[string]*Imported{}
	for i := range n {
		host := fmt.Sprintf("host%d.example.com", i)
		leaf := issue(t, host, 90)
		saved[host] = &Imported{Key: []byte(leaf.key), Chain: [][]byte{[]byte(leaf.der)}}
	}
	heap := func() uint64 {
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	m := newManager(memoryDisk{}, nil, nil)
	s, before, began := m.store, heap(), time.Now()
	for host, c := range saved {
		c := Imported{Key: bytes.Clone(c.Key), Chain: [][]byte{bytes.Clone(c.Chain[0]), bytes.Clone(parent)}}
		if err := m.ImportHost([]byte(toJSON(progress{Host: host})), &c, began); err != nil {
			t.Fatal(err)
		}
	}
	took := time.Since(began)
	for host := range s.hosts {
		s.certificate(host)
	}
	if each := (heap() - before) / uint64(n); len(s.hosts) != n || each > 5<<10 {
		t.Errorf("%d certificates need %d bytes each", len(s.hosts), each)
	} else {
		t.Logf("%d certificates, %d bytes each, loaded in %v", n, each, took)
	}
	runtime.KeepAlive(s)
	runtime.KeepAlive(saved)
}

// TestChangeOfPeerDuringUpdate: what arrives after a record was read is not replaced by the old certificate.
func TestChangeOfPeerDuringUpdate(t *testing.T) {
	const host = "shop.example.com"
	first, next := issue(t, host, 30), issue(t, host, 90)
	for name, change := range map[string]func(*records){
		"revocation": func(s *records) {
			s.update(host, func(r *record) { r.changeIssued(func(i *issued) { i.Revoked = true }) })
		},
		"renewal": func(s *records) { s.update(host, func(r *record) { r.Issued = next }) },
		"removal": func(s *records) { s.remove(host) },
	} {
		ours, theirs := newManager(nil, nil, nil).store, newManager(nil, nil, nil).store
		for _, s := range []*records{ours, theirs} {
			s.update(host, func(r *record) { r.OnDemand, r.Issued = true, first })
		}
		change(theirs)
		want, arrived := theirs.certificates.Get(keyOf(host)), make(chan struct{})
		ours.update(host, func(r *record) {
			go func() {
				defer close(arrived)
				ours.certificates.Take(store.Elsewhere, want)
			}()
			for i := 0; i < 10_000 && ours.certificates.Get(want.Key) != want; i++ { // unless it has to wait for us
				runtime.Gosched()
			}
			r.changeIssued(func(i *issued) { i.RenewAt = time.Now() })
		})
		if <-arrived; ours.certificates.Get(want.Key) != want {
			t.Errorf("advice has undone the %s", name)
		}
	}
}

// TestRemovalMeetsRenewal: a peer has deleted the tenant while it lacked the newest certificate.
func TestRemovalMeetsRenewal(t *testing.T) {
	ownHost := func(host string, _ netip.Addr) (string, tenant.Who, bool) {
		return map[string]string{"taken.de": "bolt"}[host], map[string]tenant.Who{"taken.de": {ID: 8}}[host], true
	}
	for host, stays := range map[string]bool{"gone.de": false, "taken.de": true} {
		m, peer := newManager(nil, nil, ownHost), newManager(nil, nil, ownHost).store
		m.store.update(host, func(r *record) { r.OnDemand, r.Tenant, r.Issued = true, "acme", issue(t, host, 90) })
		peer.update(host, func(r *record) { r.Issued = issue(t, host, 30) })
		peer.remove(host)
		m.store.progress.Take(store.Elsewhere, peer.progress.Get(keyOf(host)))
		m.store.certificates.Take(store.Elsewhere, peer.certificates.Get(keyOf(host)))
		if m.RemoveOfDeleted(); m.store.certificate(host) != nil != stays {
			t.Errorf("%s has its certificate: %t", host, !stays)
		}
	}
}

// TestImportKeepsLaterChanges: a load balancer that starts with old files does not undo what the others have done.
func TestImportKeepsLaterChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const host, gone = "shop.example.com", "old.example.com"
		w, a, b := newPair(t)
		saved := map[string]*Imported{}
		for _, h := range []string{host, gone} {
			leaf := issue(t, h, 90)
			saved[h] = &Imported{Key: []byte(leaf.key), Chain: [][]byte{[]byte(leaf.der)}}
			recordsOf(a).update(h, func(r *record) { r.OnDemand, r.Issued = true, leaf })
		}
		written := time.Now()
		time.Sleep(time.Second)
		w.Crash(a)
		recordsOf(b).update(host, func(r *record) { r.Order = &order{URL: "https://ca.test/1"} })
		recordsOf(b).remove(gone)
		w.Start(a)
		for range 2 { // before and after it has met the other one
			for h, c := range saved {
				state := toJSON(progress{Host: h, OnDemand: true})
				if err := (&Manager{store: recordsOf(a)}).ImportHost([]byte(state), c, written); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(5 * time.Second)
			for _, h := range w.Hosts {
				if s := recordsOf(h); s.get(host).Order == nil || len(s.onDemand()) != 1 || s.certificate(gone) != nil {
					t.Errorf("%s has the hosts %v and the order %v", h.Name, s.onDemand(), s.get(host).Order)
				}
			}
		}
	})
}
