package certificate

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"jetway/tenant"
	"jetway/test/harness"
)

// TestPauses: however long an outage has lasted, the next attempt comes before the certificate
// ends. Refusals near the end of an ordinary certificate stay within 5 in an hour.
func TestPauses(t *testing.T) {
	harness.Thorough(t)
	refusal, outage := acme.Problem{Status: 403}, acme.Problem{Status: 503, Type: acme.ProblemTypeServerInternal}
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		life := time.Duration(300*math.Pow(100_000, random.Float64())) * time.Second // up to a year
		end := time.Unix(2e9, 0)
		for _, err := range []error{refusal, outage, errors.New("network")} {
			r := record{Issued: &issued{notBefore: end.Add(-life), notAfter: end}}
			for now := r.Issued.renewAt(); now.Before(end.Add(-life / 100)); r.Failures++ {
				pause := r.pauseAfter(err, now)
				tooOften := isProblem(err) && life > 24*time.Hour && r.Failures > 3 && pause < checkPauseMin
				if now = now.Add(pause); now.After(end) || tooOften || !isProblem(err) && pause > networkPauseMax {
					t.Fatalf("life %v, %v: pause %d is %v, until %v before the end", life, err, r.Failures, pause, end.Sub(now))
				}
			}
		}
	}
	if isProblem(outage) {
		t.Error("a failure of the server counts as a refusal")
	}
}

// fakeAuthority returns a Manager whose authority is respond. It gets the payload of each request.
// Directory and nonces are there.
func fakeAuthority(t *testing.T, cfg Config, respond func(w http.ResponseWriter, path, payload string)) (*Manager, *settings) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Replay-Nonce", "n")
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Location", "http://"+r.Host+"/location")
		var signed struct{ Payload string }
		json.NewDecoder(r.Body).Decode(&signed)
		payload, _ := base64.RawURLEncoding.DecodeString(signed.Payload)
		if strings.HasPrefix(r.URL.Path, "/dir") {
			fmt.Fprintf(w, `{"newNonce": "%[1]s/nonce", "newAccount": "%[1]s/account", "newOrder": "%[1]s/order", "renewalInfo": "%[1]s/advice", "revokeCert": "%[1]s/revoke",
				"meta": {"profiles": {"short": ""}}}`, "http://"+r.Host)
		} else if r.URL.Path != "/nonce" {
			respond(w, r.URL.Path, string(payload))
		}
	}))
	t.Cleanup(server.Close)
	m := newManager(memoryDisk{}, nil, nil)
	cfg.Directory = server.URL + "/dir" + t.Name() // the library keeps directories by their URL
	commit, err := m.Prepare(&cfg)
	if err = cmp.Or(err, m.ensureAccount(time.Now())); err != nil {
		t.Fatal(err)
	}
	commit()
	i := issue(t, "a.de", 90)
	i.Directory = cfg.Directory
	m.store.update("a.de", func(r *record) { r.Issued = i })
	return m, m.settings.Load()
}

func refuse(w http.ResponseWriter, status int, kind string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"type": %q}`, acme.ProblemTypeNamespace+kind)
}

// TestAdviceAgain: Jetway asks for advice again when the authority wants that.
func TestAdviceAgain(t *testing.T) {
	for header, want := range map[string]time.Duration{"": adviceEvery, "1": time.Minute, "600": 10 * time.Minute, "9999999": 24 * time.Hour} {
		m, s := fakeAuthority(t, Config{}, func(w http.ResponseWriter, _, _ string) {
			w.Header().Set("Retry-After", header)
			io.WriteString(w, `{"suggestedWindow": {"start": "2100-01-01T00:00:00Z", "end": "2100-01-02T00:00:00Z"}}`)
		})
		m.updateAdvice(t.Context(), s, "a.de")
		if pause := time.Until(m.nextAdvice["a.de"]); pause > want || pause < want*3/4 {
			t.Errorf("Retry-After %q: asks again in %v, want %v", header, pause, want)
		}
	}
}

// TestRefusedAdvice: a refusal is not repeated soon (RFC 9773, 4.3.3).
func TestRefusedAdvice(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusTooManyRequests} {
		var asked atomic.Int32
		m, s := fakeAuthority(t, Config{}, func(w http.ResponseWriter, _, _ string) {
			asked.Add(1)
			refuse(w, status, "malformed")
		})
		m.begin(task{kind: askAdvice, host: "a.de"}, time.Now())
		m.updateAdvice(t.Context(), s, "a.de")
		if pause := time.Until(m.nextAdvice["a.de"]); asked.Load() != 1 || pause < adviceEvery*3/4 {
			t.Errorf("status %d: %d requests, and the next one in %v", status, asked.Load(), pause)
		}
	}
}

// TestBindingOnce: the key of an external account is sent only to create the account.
func TestBindingOnce(t *testing.T) {
	var bindings atomic.Int32
	m, s := fakeAuthority(t, Config{EABKeyID: "id", EABKey: "a2V5"}, func(w http.ResponseWriter, _, payload string) {
		if strings.Contains(payload, "externalAccountBinding") {
			bindings.Add(1)
		}
		if bindings.Load() == 0 {
			refuse(w, http.StatusBadRequest, "accountDoesNotExist")
			return
		}
		io.WriteString(w, `{"status": "valid"}`)
	})
	for range 3 {
		s.authority.forgetAccount() // as after a restart
		if a, err := s.authority.register(t.Context(), m.store.currentAccount()); err != nil || a.Location == "" || bindings.Load() != 1 {
			t.Fatalf("%+v, %v after %d bindings", a, err, bindings.Load())
		}
	}
}

// TestOrderReplaces: an order says which certificate it replaces, unless the authority refuses that.
func TestOrderReplaces(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	for status, wantWithout := range map[int]bool{http.StatusConflict: true, http.StatusInternalServerError: false} {
		var without atomic.Bool
		m, s := fakeAuthority(t, Config{Profile: "short"}, func(w http.ResponseWriter, path, payload string) {
			switch {
			case path == "/account":
				io.WriteString(w, `{"status": "valid"}`)
				return
			case !strings.Contains(payload, `"profile":"short"`):
				t.Errorf("no profile in %s", payload)
			case !strings.Contains(payload, `"replaces"`):
				without.Store(true)
			}
			refuse(w, status, "any")
		})
		if err := m.obtain(t.Context(), s.authority, "a.de"); err == nil || without.Load() != wantWithout {
			t.Errorf("status %d: %v; ordered without replaces: %v", status, err, without.Load())
		}
	}
}

// TestStuckOrder: Jetway begins a new order if the authority refuses the key of one, or never finishes it.
func TestStuckOrder(t *testing.T) {
	f := func(finalize func(http.ResponseWriter), attempts int) {
		t.Helper()
		var orders atomic.Int32
		m, s := fakeAuthority(t, Config{}, func(w http.ResponseWriter, path, _ string) {
			if path == "/finalize" {
				finalize(w)
				return
			} else if path == "/order" {
				orders.Add(1)
			}
			fmt.Fprintf(w, `{"status": "ready", "finalize": %q}`, strings.TrimSuffix(w.Header().Get("Location"), "location")+"finalize")
		})
		s.authority.client.(realClient).PollTimeout = -1
		for i := range attempts + 1 {
			if m.attempt(t.Context(), s, "a.de"); int(orders.Load()) != 1+i/attempts {
				t.Fatalf("%d orders after %d attempts: %s", orders.Load(), i+1, m.store.get("a.de").LastError)
			}
		}
	}
	f(func(w http.ResponseWriter) { refuse(w, http.StatusBadRequest, "badCSR") }, 1)
	f(func(w http.ResponseWriter) { io.WriteString(w, `{"status": "processing"}`) }, orderFailuresMax)
}

// TestTwoLeaders: if the leader changes while the authority is slow, both have an order. Only the one in the record is completed.
func TestTwoLeaders(t *testing.T) {
	f := func(during string, peer func(*record)) {
		t.Helper()
		var m *Manager
		m, s := fakeAuthority(t, Config{}, func(w http.ResponseWriter, path, _ string) {
			switch path {
			case "/finalize":
				t.Errorf("a second order is completed, although a peer was faster during %s", during)
				refuse(w, http.StatusForbidden, "rateLimited")
				return
			case during:
				m.store.update("a.de", peer)
			}
			base := strings.TrimSuffix(w.Header().Get("Location"), "/location")
			status := map[string]string{"/order": "pending", "/check": "valid", "/account": "valid"}[path]
			fmt.Fprintf(w, `{"status": %q, "authorizations": ["%s/check"], "finalize": "%[2]s/finalize"}`, status, base)
		})
		m.attempt(t.Context(), s, "a.de")
		if r := m.store.get("a.de"); r.Failures != 0 || r.Order != nil && r.Order.URL != "theirs" {
			t.Errorf("during %s: %+v", during, r.progress)
		}
	}
	key, _ := newKey(false)
	newer := issue(t, "a.de", 91)
	for _, during := range []string{"/order", "/check"} {
		f(during, func(r *record) { r.Order = &order{URL: "theirs", Key: key} })
		f(during, func(r *record) { r.Order, r.Issued = nil, newer })
	}
}

// TestSpentOrder: a peer that was cut off can bring back an order that is complete. Its certificate must not replace a revoked one.
func TestSpentOrder(t *testing.T) {
	f := func(what string, change func(current *issued), isUsed bool) {
		t.Helper()
		old := issue(t, "a.de", 90)
		m, s := fakeAuthority(t, Config{}, func(w http.ResponseWriter, path, _ string) {
			switch {
			case path == "/certificate":
				w.Header().Set("Content-Type", "application/pem-certificate-chain")
				pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: []byte(old.der)})
			case strings.HasPrefix(path, "/advice"):
				io.WriteString(w, `{"suggestedWindow": {"start": "2100-01-01T00:00:00Z", "end": "2100-01-02T00:00:00Z"}}`)
			default:
				fmt.Fprintf(w, `{"status": "valid", "certificate": "%s/certificate"}`, strings.TrimSuffix(w.Header().Get("Location"), "/location"))
			}
		})
		base, _, _ := strings.Cut(s.Directory, "/dir")
		m.store.update("a.de", func(r *record) {
			r.Order = &order{Directory: s.Directory, URL: base + "/spent", Key: []byte(old.key)}
			r.changeIssued(func(i *issued) {
				*i = *old
				i.Directory, i.Revoked = s.Directory, true
				change(i)
			})
			r.Order.AfterRevocation = r.revocation()
		})
		m.attempt(t.Context(), s, "a.de")
		if r := m.store.get("a.de"); r.Issued.Revoked == isUsed || r.Order != nil || r.Failures != 0 {
			t.Errorf("%s: revoked is %v, %+v", what, r.Issued.Revoked, r.progress)
		}
	}
	other := issue(t, "a.de", 90)
	f("the same certificate", func(*issued) {}, false)
	f("an earlier one", func(i *issued) { i.der, i.notBefore = other.der, i.notBefore.Add(time.Hour) }, false)
	f("one that begins at the same time", func(i *issued) { i.der = other.der }, false)
	f("a later one", func(i *issued) { i.der, i.notBefore = other.der, i.notBefore.Add(-time.Hour) }, true)
}

// TestRevocationEndsEarlierOrder: its key was in the same folder as the revoked one.
func TestRevocationEndsEarlierOrder(t *testing.T) {
	for _, during := range []string{"/account", "/earlier", "/certificate"} {
		next := issue(t, "a.de", 91)
		var m *Manager
		var revocations atomic.Int32
		m, s := fakeAuthority(t, Config{}, func(w http.ResponseWriter, path, _ string) {
			if path == "/revoke" {
				revocations.Add(1)
			} else if path == during {
				m.store.update("a.de", func(r *record) { r.changeIssued(func(i *issued) { i.Revoked = true }) })
			}
			switch {
			case path == "/certificate":
				w.Header().Set("Content-Type", "application/pem-certificate-chain")
				pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: []byte(next.der)})
			case strings.HasPrefix(path, "/advice"):
				io.WriteString(w, `{"suggestedWindow": {"start": "2100-01-01T00:00:00Z", "end": "2100-01-02T00:00:00Z"}}`)
			default:
				fmt.Fprintf(w, `{"status": "valid", "certificate": "%s/certificate"}`, strings.TrimSuffix(w.Header().Get("Location"), "/location"))
			}
		})
		base, _, _ := strings.Cut(s.Directory, "/dir")
		m.store.update("a.de", func(r *record) {
			r.Order = &order{Directory: s.Directory, URL: base + "/earlier", Key: []byte(next.key)}
			r.changeIssued(func(i *issued) { i.notBefore = i.notBefore.Add(-100 * 24 * time.Hour) })
		})
		for range 3 {
			m.attempt(t.Context(), s, "a.de")
		}
		if r := m.store.get("a.de"); revocations.Load() != 1 || r.Issued.key == next.key || r.Order == nil || string(r.Order.Key) == next.key || r.distrusts(r.Order) {
			t.Errorf("revoked during %s: %+v", during, r.progress)
		}
	}
}

// TestLateCertificateOfOrder: while this leader was paused, another one has finished its order, and has replaced that certificate.
func TestLateCertificateOfOrder(t *testing.T) {
	late, next := issue(t, "a.de", 91), issue(t, "a.de", 92)
	var m *Manager
	m, s := fakeAuthority(t, Config{}, func(w http.ResponseWriter, path, _ string) {
		switch {
		case path == "/certificate":
			m.store.update("a.de", func(r *record) { r.Issued, r.Order = next, nil })
			w.Header().Set("Content-Type", "application/pem-certificate-chain")
			pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: []byte(late.der)})
		case strings.HasPrefix(path, "/advice"):
			io.WriteString(w, `{"suggestedWindow": {"start": "2100-01-01T00:00:00Z", "end": "2100-01-02T00:00:00Z"}}`)
		default:
			fmt.Fprintf(w, `{"status": "valid", "certificate": "%s/certificate"}`, strings.TrimSuffix(w.Header().Get("Location"), "/location"))
		}
	})
	base, _, _ := strings.Cut(s.Directory, "/dir")
	m.store.update("a.de", func(r *record) {
		r.Order = &order{Directory: s.Directory, URL: base + "/earlier", Key: []byte(late.key)}
		r.changeIssued(func(i *issued) { i.notBefore = i.notBefore.Add(-100 * 24 * time.Hour) })
	})
	m.attempt(t.Context(), s, "a.de")
	if r := m.store.get("a.de"); r.Issued.der != next.der || r.Failures != 0 {
		t.Errorf("the late certificate is in use: %t; %+v", r.Issued.der == late.der, r.progress)
	}
}

func TestStuckEarlierOrderGetsTwoTries(t *testing.T) {
	m, s := fakeAuthority(t, Config{}, func(w http.ResponseWriter, path, _ string) {
		if path == "/earlier" {
			refuse(w, http.StatusTooManyRequests, "rateLimited")
		} else {
			io.WriteString(w, `{"status": "valid"}`)
		}
	})
	base, _, _ := strings.Cut(s.Directory, "/dir")
	m.store.update("a.de", func(r *record) {
		r.Order = &order{Directory: s.Directory, URL: base + "/earlier"}
		r.changeIssued(func(i *issued) { i.Revoked = true })
	})
	for _, stays := range []bool{true, false} {
		m.attempt(t.Context(), s, "a.de")
		if r := m.store.get("a.de"); (r.Order != nil) != stays || time.Until(r.RetryAt) > retryPauseMin {
			t.Errorf("%+v", r.progress)
		}
	}
}

// TestUselessCertificate must not replace one that works.
func TestUselessCertificate(t *testing.T) {
	f := func(from, to time.Duration, more, wantError string, keepsOrder bool) {
		t.Helper()
		key, _ := newKey(false)
		signer, _ := parseKey(key)
		leaf := &x509.Certificate{DNSNames: []string{"a.de"}, NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(to)}
		der, err := x509.CreateCertificate(cryptorand.Reader, leaf, leaf, signer.Public(), signer)
		if err != nil {
			t.Fatal(err)
		}
		m, s := fakeAuthority(t, Config{}, func(w http.ResponseWriter, path, _ string) {
			switch base := strings.TrimSuffix(w.Header().Get("Location"), "/location"); {
			case path == "/certificate":
				w.Header().Set("Content-Type", "application/pem-certificate-chain")
				pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: der})
				io.WriteString(w, more)
			case strings.HasPrefix(path, "/advice"):
				io.WriteString(w, `{"suggestedWindow": {"start": "2100-01-01T00:00:00Z", "end": "2100-01-02T00:00:00Z"}}`)
			default:
				fmt.Fprintf(w, `{"status": "valid", "certificate": "%s/certificate"}`, base)
			}
		})
		base, _, _ := strings.Cut(s.Directory, "/dir")
		m.store.update("a.de", func(r *record) {
			r.Order = &order{Directory: s.Directory, URL: base + "/order", Key: key}
			r.changeIssued(func(i *issued) { i.notBefore = time.Now().Add(-9 * time.Hour) })
		})
		m.attempt(t.Context(), s, "a.de")
		r := m.store.get("a.de")
		if (r.Issued.der == string(der)) != (wantError == "") || !strings.Contains(r.LastError, wantError) || (r.Order != nil) != keepsOrder {
			t.Errorf("from %v to %v: %+v", from, to, r.progress)
		}
	}
	f(time.Second, time.Hour, "", "", false)
	f(time.Hour, 2*time.Hour, "", "the old one stays", true)
	f(9000*time.Hour, 9001*time.Hour, "", "the old one stays", false)
	f(-2*time.Hour, -time.Hour, "", "the old one stays", false)
	f(0, time.Hour, "-----BEGIN EC PRIVATE KEY-----\nAAAA\n-----END EC PRIVATE KEY-----\n", "is no certificate", true)
	f(0, time.Hour, "-----BEGIN CERTIFICATE-----\nAAAA\n", "is damaged", true)
	f(0, time.Hour, "AAAA\n-----END CERTIFICATE-----\n", "is damaged", true)
	f(0, time.Hour, "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "is no certificate", true)
}

// slowPeers send their records only when somebody waits for them.
type slowPeers struct{ send func() }

func (slowPeers) Leader() bool                    { return true }
func (slowPeers) IsolatedSince() time.Time        { return time.Time{} }
func (p slowPeers) Exchange(context.Context) bool { p.send(); return true }

// TestHalfCopiedHostStays: its certificate is on its way, and its tenant can be too.
func TestHalfCopiedHostStays(t *testing.T) {
	var m *Manager
	peers := slowPeers{func() { m.store.update("a.de", func(r *record) { r.Issued = issue(t, "a.de", 90) }) }}
	m = newManager(memoryDisk{}, peers, func(string, netip.Addr) (string, tenant.Who, bool) { return "", tenant.Who{}, true })
	for _, host := range []string{"a.de", "b.de"} {
		m.store.update(host, func(r *record) { r.OnDemand = true })
		m.isStillNeeded(t.Context(), m.store.get(host))
	}
	if !m.store.get("a.de").OnDemand || m.store.has("b.de") {
		t.Errorf("%+v, %+v", m.store.get("a.de"), m.store.get("b.de"))
	}
}
