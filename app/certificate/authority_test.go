package certificate

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"jetway/test/harness"
)

// TestSilentConnection: a connection that has not responded is not used again, also if the authority offers HTTP/2.
func TestSilentConnection(t *testing.T) {
	server, failOver := harness.NewFailoverServer(t, func(http.ResponseWriter, *http.Request) {})
	server.EnableHTTP2 = true
	server.StartTLS()
	cfg := &Config{CAFile: filepath.Join(t.TempDir(), "ca.pem")}
	if err := os.WriteFile(cfg.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	a, err := newAuthority(cfg)
	if err != nil {
		t.Fatal(err)
	}
	f := func(limit time.Duration, works bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, server.URL, nil)
		res, err := a.client.(realClient).HTTPClient.Do(req)
		if err == nil {
			res.Body.Close()
		}
		if (err == nil) != works {
			t.Fatalf("the error is %v", err)
		}
	}
	f(harness.ClientTimeout, true)
	failOver()
	f(20*time.Millisecond, false)
	f(harness.ClientTimeout, true)
}

// TestSilentProxy: the error and the hosts that wait name a proxy that never responds to CONNECT.
func TestSilentProxy(t *testing.T) {
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	a, _ := newAuthority(&Config{})
	a.network.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: proxy.Addr().String()})
	client := a.client.(realClient).HTTPClient
	client.Timeout = 20 * time.Millisecond
	_, err = client.Get("https://ca.test")
	if want := "the proxy " + proxy.Addr().String(); err == nil || !strings.Contains(describe(err), want) || !strings.Contains(a.lastFailure.get(), want) {
		t.Errorf("error: %v; for other hosts: %q", err, a.lastFailure.get())
	}
}

// TestRevokeAtPeerThatIsBehind: the certificate that clients get is revoked, also if it arrives only during the command.
func TestRevokeAtPeerThatIsBehind(t *testing.T) {
	const host = "shop.example.com"
	m, old, next := newManager(nil, nil, nil), issue(t, host, 30), issue(t, host, 90)
	var revocations atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Replay-Nonce", "n")
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path != "/revoke" {
			fmt.Fprintf(w, `{"newNonce": "http://%s/n", "newOrder": "http://%[1]s/o", "revokeCert": "http://%[1]s/revoke"}`, r.Host)
		} else if revocations.Add(1) == 1 {
			m.store.update(host, func(r *record) { r.Issued = next })
		}
	}))
	defer server.Close()
	old.Directory, next.Directory = server.URL, server.URL
	m.settings.Store(&settings{Config: &Config{}})
	m.store.update(host, func(r *record) { r.OnDemand, r.Issued = true, old })
	err := m.Revoke(t.Context(), host)
	if i := m.store.get(host).Issued; err != nil || revocations.Load() != 2 || i.der != next.der || !i.Revoked {
		t.Errorf("%d revocations, the one in use is revoked: %t, error: %v", revocations.Load(), i.Revoked, err)
	}
}

// mockAuthority returns the client of an authority that has a directory and nonces. respond gets all other requests.
func mockAuthority(t *testing.T, respond http.HandlerFunc) (_ *authority, _ acme.Account, url string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Replay-Nonce", "n")
		w.Header().Set("Content-Type", "application/json")
		if r.Method == http.MethodPost {
			respond(w, r)
		} else {
			fmt.Fprintf(w, `{"newNonce": "http://%s/n", "newOrder": "http://%[1]s/o"}`, r.Host)
		}
	}))
	t.Cleanup(server.Close)
	a, err := newAuthority(&Config{Directory: server.URL + "/" + rand.Text()}) // the library remembers directories
	if err != nil {
		t.Fatal(err)
	}
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	return a, acme.Account{PrivateKey: key, Location: server.URL}, server.URL
}

// TestLinksOfChain: a download follows only the links that its chain needs, and always ends.
func TestLinksOfChain(t *testing.T) {
	const one = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n"
	f := func(body string, up func(path string) string, want int) {
		t.Helper()
		var asked atomic.Int32
		a, account, url := mockAuthority(t, func(w http.ResponseWriter, r *http.Request) {
			if asked.Add(1) < 20 {
				w.Header().Set("Link", fmt.Sprintf(`<http://%s/other>;rel="alternate", <http://%[1]s%s>;rel="up"`, r.Host, up(r.URL.Path)))
			}
			w.Header().Set("Content-Type", "application/pem-certificate-chain")
			fmt.Fprint(w, body)
		})
		got, err := a.client.GetCertificateChain(t.Context(), account, url+"/leaf")
		if err != nil || int(asked.Load()) != want || string(got[0].ChainPEM) != strings.Repeat(body, want) {
			t.Errorf("%d requests, want %d; error: %v", asked.Load(), want, err)
		}
	}
	f(one+one, func(string) string { return "/issuer" }, 1)
	f(one, func(string) string { return "/issuer" }, 2)
	f(one, func(path string) string { return path + "/up" }, 1+issuersMax)
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestChainWithoutAdvice: a new certificate does not wait long for advice when to renew it.
func TestChainWithoutAdvice(t *testing.T) {
	i := issue(t, "a.de", 90)
	key, _ := parseKey([]byte(i.key))
	chain := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte(i.der)}))
	synctest.Test(t, func(t *testing.T) {
		a, _ := newAuthority(&Config{Directory: "http://ca.test/" + rand.Text()})
		a.client.(realClient).HTTPClient.Transport = transport{roundTripFunc(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			w.Header().Set("Replay-Nonce", "n")
			switch {
			case strings.HasPrefix(r.URL.Path, "/advice/"):
				<-r.Context().Done()
				return nil, r.Context().Err()
			case r.Method == http.MethodPost:
				time.Sleep(20 * time.Second)
				w.Header().Set("Content-Type", "application/pem-certificate-chain")
				fmt.Fprint(w, chain)
			default:
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprint(w, `{"newNonce": "http://ca.test/n", "newOrder": "http://ca.test/o", "renewalInfo": "http://ca.test/advice"}`)
			}
			return w.Result(), r.Context().Err()
		}), a}
		began := time.Now()
		got, err := a.client.GetCertificateChain(t.Context(), acme.Account{PrivateKey: key, Location: "http://ca.test/a"}, "http://ca.test/leaf")
		if err != nil || string(got[0].ChainPEM) != chain || time.Since(began) > 25*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// TestPausesOfPolling: the library gets no Retry-After that it would take as no pause, or as an error.
func TestPausesOfPolling(t *testing.T) {
	a, _, url := mockAuthority(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", "Sat, 01 Jan 2000 00:00:00 GMT")
		w.Header().Set("Retry-After", r.Header.Get("Wanted"))
	})
	for sent, want := range map[string]string{"3": "3", "0": "", "0.5": "", "Sat, 01 Jan 2000 00:00:05 GMT": "5", "Sat, 01 Jan 2000 00:00:00 GMT": ""} {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, url, nil)
		req.Header.Set("Wanted", sent)
		res, err := a.client.(realClient).HTTPClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if res.Body.Close(); res.Header.Get("Retry-After") != want {
			t.Errorf("%q became %q, want %q", sent, res.Header.Get("Retry-After"), want)
		}
	}
}

// TestRevokeBehindProxy: a page that a proxy sends in place of the authority revokes nothing.
func TestRevokeBehindProxy(t *testing.T) {
	f := func(revoke http.HandlerFunc, want bool) {
		t.Helper()
		const host = "shop.example.com"
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/revoke":
				revoke(w, r)
			case "/blocked":
				fmt.Fprint(w, "<html>Blocked</html>")
			default:
				w.Header().Set("Replay-Nonce", "n")
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"newNonce": "http://%s/n", "newOrder": "http://%[1]s/o", "revokeCert": "http://%[1]s/revoke"}`, r.Host)
			}
		}))
		defer server.Close()
		m, i := newManager(nil, nil, nil), issue(t, host, 30)
		i.Directory = server.URL + "/" + rand.Text()
		m.settings.Store(&settings{Config: &Config{}})
		m.store.update(host, func(r *record) { r.OnDemand, r.Issued = true, i })
		err := m.Revoke(t.Context(), host)
		if revoked := m.store.get(host).Issued.Revoked; revoked != want || (err == nil) != want {
			t.Errorf("revoked: %t, error: %v", revoked, err)
		}
	}
	f(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Replay-Nonce", "n") }, true)
	f(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>Blocked</html>") }, false)
	f(http.RedirectHandler("/blocked", http.StatusFound).ServeHTTP, false)
	f(http.RedirectHandler("/n", http.StatusFound).ServeHTTP, false) // net/http makes a GET of it
	// An authority that sends no nonce says at the second try that it has done it.
	f(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, `{"type": %q}`, acme.ProblemTypeAlreadyRevoked)
	}, true)
}
