package standby

import (
	"bufio"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

// TestSiteBadLink: requests that this site can serve do not depend on the link. Without members here, a link that is
// cut or very slow gives errors, but no wrong response.
func TestSiteBadLink(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	var relays []*harness.Relay
	sites := startSites(t, options{relay: func(t *testing.T, to string) string {
		relays = append(relays, harness.StartRelay(t, to))
		return relays[len(relays)-1].Addr
	}})
	eu, link := sites[0], relays[1]
	link.Delay.Store(int64(40 * time.Millisecond))
	eu.close()
	if a := eu.exchange(t, get); a.Status != 200 || !strings.HasPrefix(string(a.Body), "us") {
		t.Errorf("over a slow link: %d %q", a.Status, a.Body)
	}
	for _, cut := range []int64{1, 300, 1500, 2000} {
		link.CutAfter.Store(cut)
		for range 5 {
			if a := eu.exchange(t, get); a.Status == 200 && !strings.HasPrefix(string(a.Body), "us") || a.Status != 200 && a.Status < 500 {
				t.Errorf("cut after %d bytes: %d %q", cut, a.Status, a.Body)
			}
		}
	}
	link.CutAfter.Store(0)
	harness.Eventually(t, "the link works again", func() bool { return eu.exchange(t, get).Status == 200 })
}

// TestSiteNamesItself: by mistake, the address of the other site is that of this one. No circle forms.
func TestSiteNamesItself(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	own := ""
	eu := startSites(t, options{relay: func(t *testing.T, to string) string {
		if own != "" {
			return harness.StartRelay(t, own).Addr
		}
		own = to
		return own
	}})[0]
	if a := eu.exchange(t, get); a.Status != 200 {
		t.Errorf("with members: %d %q", a.Status, a.Body)
	}
	eu.close()
	if a := eu.exchange(t, get); a.Status != 502 && a.Status != 503 {
		t.Errorf("without members: %d %q", a.Status, a.Body)
	}
}

// TestSiteTenantFilesDiffer: a tenant belongs where the files of the serving site say.
func TestSiteTenantFilesDiffer(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	sites := startSites(t, options{service: "    affinity: {mode: none}\n", tenants: [2]string{"acme.com,1\nbeta.com,2\ngamma.com,3\n", "acme.com,20\nbeta.com,5\n"},
		domains: "      d: {tenant_range: 1-9}\n      e: {tenant_range: 20-29}\n"})
	eu, us := sites[0], sites[1]
	eu.close()
	f := func(tenant string, status int) {
		t.Helper()
		a := eu.exchange(t, "GET /t/"+tenant+"/x HTTP/1.1\r\nHost: app.test\r\n\r\n")
		if a.Status != status {
			t.Errorf("%s: %d %q, want %d", tenant, a.Status, a.Body, status)
		}
	}
	f("beta.com", 200)
	f("gamma.com", 502) // us does not know it
	f("acme.com", 502)  // us has it in e, which has no member
	for _, m := range us.members {
		for _, r := range withoutChecks(m.Take()) {
			if !strings.Contains(r.Line, "beta.com") || harness.Values(r.Fields, "x-tenant-id")[0] != "5" {
				t.Errorf("a member of d at us got %s", r.Head)
			}
		}
	}
}

// TestOwnHostElsewhere: the host of a tenant works at the other site, and its redirects and cookies lose its path.
// A URL that has this twice stays, because a request for the rest would get another page.
func TestOwnHostElsewhere(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	const tenants = "name,id,hosts\nacme.com,1,shop.acme.com=app.test/t/acme.com\n"
	sites := startSites(t, options{tenants: [2]string{tenants, tenants}})
	for _, m := range sites[1].members {
		m.SetScript(func(c *harness.MemberConn, r *harness.Request) {
			c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\nLocation: /t/acme.com/t/acme.com/x\r\nContent-Location: /t/acme.com/z\r\nSet-Cookie: a=b; Path=/t/acme.com/y\r\nContent-Length: %d\r\n\r\n%s", len(r.Line), r.Line))
		})
	}
	sites[0].close()
	for range 10 { // at first, the members of eu fail; later, they are not tried
		a := sites[0].exchange(t, "GET /cart?x=1 HTTP/1.1\r\nHost: shop.acme.com\r\n\r\n")
		location, cookies := append(harness.Values(a.Fields, "location"), harness.Values(a.Fields, "content-location")...), harness.Values(a.Fields, "set-cookie")
		if string(a.Body) != "GET /t/acme.com/cart?x=1 HTTP/1.1" || fmt.Sprint(location) != "[/t/acme.com/t/acme.com/x /z]" || cookies[0] != "a=b; Path=/y" {
			t.Fatalf("%d %q, Location %q, cookies %q", a.Status, a.Body, location, cookies)
		}
	}
}

// linkTLS returns the configuration that proves the key of the sites.
func linkTLS(t *testing.T) *tls.Config {
	t.Helper()
	secret, _ := base64.StdEncoding.DecodeString(harness.SiteKey)
	seed, err := hkdf.Key(sha256.New, secret, nil, "jetway site 1: ed25519", ed25519.SeedSize)
	if err != nil {
		t.Fatal(err)
	}
	key := ed25519.NewKeyFromSeed(seed)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, InsecureSkipVerify: true,
		ClientAuth: tls.RequireAnyClientCert, NextProtos: []string{"jetway-site/1"}}
}

// TestLyingSite: the other site has the key, but sends nonsense. Requests that this site can serve are served.
func TestLyingSite(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	const full = "HTTP/1.1 503 X\r\nJetway-Site: full\r\nContent-Length: 0\r\n\r\n"
	refusal := strings.Replace(full, "full", "refuses", 1)
	var answer atomic.Pointer[string]
	answer.Store(&refusal)
	l, err := tls.Listen("tcp", "127.0.0.1:0", linkTLS(t))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	asked := atomic.Int64{}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				in := bufio.NewReader(c)
				for {
					r, err := http.ReadRequest(in)
					if err != nil {
						return
					}
					if text := answer.Load(); r.Header.Get("Jetway-Site") != "" {
						asked.Add(1)
						io.WriteString(c, *text)
						return
					}
					io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
				}
			}()
		}
	}()
	script, release := hanging(t)
	eu := startSites(t, options{service: "    member_capacity: 1\n", relay: func(t *testing.T, to string) string { return harness.StartRelay(t, l.Addr().String()).Addr }})[0]
	for _, m := range eu.members {
		m.SetScript(script)
	}
	eu.hang(t, 3) // so that it asks the other site
	for _, text := range []string{"HTTP/1.1 200 X\r\nJetway-Site: up\r\nContent-Length: 5\r\n\r\nhello", "HTTP/1.1 100 X\r\n\r\nHTTP/1.1 503 X\r\nJetway-Site: refuses\r\n\r\n", full} {
		answer.Store(&text)
		before := asked.Load()
		for _, request := range []string{get, "POST /p HTTP/1.1\r\nHost: app.test\r\nContent-Length: 5\r\n\r\nhello"} {
			if a := eu.exchange(t, request); a.Status != 200 || !strings.HasPrefix(string(a.Body), "eu") {
				t.Errorf("%q: %d %q, want a member of eu", text, a.Status, a.Body)
			}
		}
		if text != full && asked.Load() == before {
			t.Errorf("%q: the other site was not asked", text)
		}
	}
	release()
}

// TestLinkNeedsKey: without the key, nobody can use the link. With it, a management host is not served.
func TestLinkNeedsKey(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	eu := startSites(t, options{domains: "      d: {}\n  mgt:\n    hosts: [mgt.test]\n    allow_from: [127.0.0.0/8]\n    domains: {m: {}}\n"})[0]
	wrong := linkTLS(t)
	_, wrong.Certificates[0].PrivateKey, _ = ed25519.GenerateKey(nil)
	ask := func(c *tls.Config, host, more string) string {
		conn, err := tls.Dial("tcp", eu.Link, c)
		if err != nil {
			return err.Error()
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(harness.ClientTimeout))
		fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: %s\r\n%sConnection: close\r\n\r\n", host, more)
		answer, _ := io.ReadAll(conn)
		return string(answer)
	}
	const arrival = "Jetway-Site: 1 us 127.0.0.1 80 http client new \r\n"
	f := func(c *tls.Config, host, more, want string) {
		t.Helper()
		if got := ask(c, host, more); !strings.Contains(got, want) || (want == "") != !strings.HasPrefix(got, "HTTP/1.1 ") {
			t.Errorf("%s %s: %q, want %q", host, more, got, want)
		}
	}
	good := linkTLS(t)
	f(wrong, "app.test", arrival, "")
	f(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"jetway-site/1"}}, "app.test", arrival, "")
	f(good, "app.test", arrival, "eu")
	f(good, "app.test", "", "Jetway-Site: up")
	f(good, "app.test", "Jetway-Site: nonsense\r\n", "Jetway-Site: up")
	f(good, "mgt.test", arrival, "Jetway-Site: refuses")

	// The body of a request that only a later release understands is a client's text, and no request of that site.
	const head = "GET / HTTP/1.1\r\nHost: app.test\r\n"
	body := head + arrival + "\r\n"
	got := ask(good, "app.test", fmt.Sprintf("%s\r\n%sJetway-Site: 99\r\nContent-Length: %d\r\n\r\n%s%s", arrival, head, len(body), body, head))
	if strings.Count(got, "HTTP/1.1 ") != 3 || strings.Count(got, "Jetway-Site: up") != 2 {
		t.Errorf("three requests got %q", got)
	}
}
