// Package certificates tests how Jetway gets certificates from an authority.
package certificates

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// site is a load balancer that gets its certificates from pebble.
type site struct {
	name             string
	http, tls, admin int
	member           *harness.TestMember
	hosts            string
	acme             string // more keys of the section acme
	files            string // keys of tls
	more             string // more sections
	stateDir         string
}

func newSite(t testing.TB, name string) *site {
	return &site{name: name, http: harness.FreePort(t), tls: harness.FreePort(t), admin: harness.FreePort(t),
		member: harness.StartMember(t, name, nil), hosts: "shop.test", stateDir: filepath.Join(t.TempDir(), "state")}
}

// newPair returns two load balancers that are peers. The first one orders.
func newPair(t testing.TB) (a, b *site, key harness.Option) {
	a, b = newSite(t, "a"), newSite(t, "b")
	peers := harness.NewPeers(t, 2).Nodes
	a.more, b.more = peers[0].Standby(), peers[1].Standby()
	return a, b, harness.WithKeys()
}

func (s *site) start(t testing.TB, p *harness.Pebble, opts ...harness.Option) *harness.Jetway {
	t.Helper()
	return harness.Start(t, s.config(p), append(opts, harness.WithFile("pebble.pem", p.CA))...)
}

func (s *site) config(p *harness.Pebble) string {
	return fmt.Sprintf(`loadbalancer:
  name: %s
  state_dir: %s
  listeners:
    - {address: "127.0.0.1:%d", public_port: 80, redirect: https}
    - {address: "127.0.0.1:%d", public_port: 443, tls: {%s}}
  acme: {directory: %q, ca_file: pebble.pem%s}
  admin: {address: "127.0.0.1:%d"}
  timeouts: {drain: 1s}
membership:
  static: [{domain: shop, host: 127.0.0.1, http: %d}]
services:
  shop: {hosts: [%s], hsts: 1d, domains: {shop: {}}}
%s`, s.name, s.stateDir, s.http, s.tls, s.files, p.Directory, s.acme, s.admin, s.member.Port, s.hosts, s.more)
}

// certificate returns the certificate that a client gets. It returns an error if the
// client does not trust it.
func (s *site) certificate(host string, roots *x509.CertPool) (*x509.Certificate, error) {
	c, err := tls.DialWithDialer(&net.Dialer{Timeout: harness.ClientTimeout}, "tcp", harness.Loopback(s.tls), &tls.Config{ServerName: host, RootCAs: roots})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.ConnectionState().PeerCertificates[0], nil
}

// resumes sends a request, and reports whether it continued an earlier TLS session.
func (s *site) resumes(client *tls.Config) bool {
	c, err := tls.DialWithDialer(&net.Dialer{Timeout: harness.ClientTimeout}, "tcp", harness.Loopback(s.tls), client)
	if err != nil {
		return false
	}
	defer c.Close()
	fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", client.ServerName)
	io.Copy(io.Discard, c) // also reads the ticket for the next session
	return c.ConnectionState().DidResume
}

func (s *site) awaitCertificate(t testing.TB, host string, p *harness.Pebble) (cert *x509.Certificate) {
	t.Helper()
	roots := p.Roots()
	harness.EventuallyNil(t, s.name+" has a certificate for "+host, func() (err error) {
		cert, err = s.certificate(host, roots)
		return err
	})
	return cert
}

// get sends a request for a host, with HTTPS if secure.
func (s *site) get(t testing.TB, secure bool, host string) *http.Response {
	t.Helper()
	url, transport := "http://"+harness.Loopback(s.http), &http.Transport{DisableKeepAlives: true}
	if secure {
		url = "https://" + harness.Loopback(s.tls)
		transport.TLSClientConfig = &tls.Config{ServerName: host, InsecureSkipVerify: true}
	}
	request, err := http.NewRequest("GET", url+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Host = host
	response, err := transport.RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	return response
}

// command runs a command for operators of a load balancer and returns its output.
func command(t testing.TB, j *harness.Jetway, args ...string) string {
	t.Helper()
	out, err := harness.Output(exec.Command(harness.Binary(t), append(args, "--admin", "unix:"+j.Socket())...))
	if err != nil {
		t.Errorf("%q: %v: %s", args, err, out)
	}
	return string(out)
}

// TestFirstCertificate: until a host has a certificate, clients can use plain HTTP, and
// the status says why. After a restart, nothing is ordered again.
func TestFirstCertificate(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := newSite(t, "lb1")
	s.hosts = "shop.test, blocked.test" // pebble refuses the second one
	p := harness.StartPebble(t, s.http, s.tls)
	j := s.start(t, p)
	first := s.awaitCertificate(t, "shop.test", p)
	f := func(secure bool, host string, status int, hsts string) {
		t.Helper()
		if r := s.get(t, secure, host); r.StatusCode != status || r.Header.Get("Strict-Transport-Security") != hsts {
			t.Errorf("TLS %v, %s: status %d, HSTS %q", secure, host, r.StatusCode, r.Header.Get("Strict-Transport-Security"))
		}
	}
	f(false, "shop.test", 308, "")
	f(true, "shop.test", 200, "max-age=86400")
	f(false, "blocked.test", 200, "")
	f(true, "blocked.test", 200, "")
	harness.Eventually(t, "the status says why there is no certificate", func() bool {
		_, text := j.Get("/api/v1/overview")
		return strings.Contains(text, "blocked.test has no certificate yet, clients get a self-signed one: the authority says: ")
	})
	if out := command(t, j, "certificates"); !strings.Contains(out, "shop.test     valid    89") || !strings.Contains(out, "blocked.test  missing  -") {
		t.Errorf("certificates:\n%s", out)
	}
	j.Stop()
	j = s.start(t, p)
	if again, err := s.certificate("shop.test", p.Roots()); err != nil || !again.Equal(first) {
		t.Errorf("another certificate after the restart: %v", err)
	}
	if strings.Contains(j.Log(), "cannot get a certificate") {
		t.Error("the restart repeats the order that has just failed")
	}
}

// TestNewCertificate: an operator can renew and revoke certificates, and another
// authority replaces them. No handshake fails meanwhile, although there are many.
func TestNewCertificate(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	s := newSite(t, "lb1")
	p, next := harness.StartPebble(t, s.http, s.tls), harness.StartPebble(t, s.http, s.tls)
	j := s.start(t, p, harness.WithFile("next.pem", next.CA))
	first := s.awaitCertificate(t, "shop.test", p)
	roots := p.Roots()
	roots.AddCert(next.Root())
	var clients sync.WaitGroup
	defer clients.Wait()
	stop := make(chan struct{})
	defer close(stop)
	var handshakes atomic.Int64
	for range 4 {
		clients.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(20 * time.Millisecond):
				}
				if _, err := s.certificate("shop.test", roots); err != nil {
					t.Errorf("a handshake failed: %v", err)
					return
				}
				handshakes.Add(1)
			}
		})
	}
	f := func(what string, change func()) {
		t.Helper()
		before := first
		change()
		harness.Eventually(t, "there is another certificate after "+what, func() bool {
			var err error
			first, err = s.certificate("shop.test", roots)
			return err == nil && !first.Equal(before)
		})
	}
	openssl := harness.RequireTool(t, "openssl") // it checks more strictly than Go
	file := filepath.Join(t.TempDir(), "root.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Root().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(openssl, "s_client", "-connect", harness.Loopback(s.tls), "-servername", "shop.test", "-verify_hostname", "shop.test",
		"-verify_return_error", "-x509_strict", "-CAfile", file).CombinedOutput()
	if err != nil {
		t.Errorf("openssl: %v: %s", err, out)
	}
	f("renew", func() { command(t, j, "certificates", "renew", "shop.test") })
	f("revoke", func() { command(t, j, "certificates", "revoke", "shop.test") })
	f("a change of the directory", func() {
		j.Reload(t, strings.NewReplacer(p.Directory, next.Directory, "pebble.pem", "next.pem").Replace(s.config(p)))
	})
	if first.CheckSignatureFrom(next.Intermediate()) != nil {
		t.Error("the certificate is not from the new authority")
	}
	t.Logf("%d handshakes", handshakes.Load())
}

// dnsScript returns the command for dns-01.
func dnsScript(t testing.TB, p *harness.Pebble) harness.Option {
	return harness.WithFile("dns.sh", fmt.Sprintf(`
case $1 in
present) %s -sf -d "{\"host\": \"$2.\", \"value\": \"$3\"}" %s/set-txt ;;
cleanup) %[1]s -sf -d "{\"host\": \"$2.\"}" %[2]s/clear-txt ;;
esac
`, harness.RequireTool(t, "curl"), p.DNS))
}

// TestChallenges: the authority can check hosts in all three ways, also wildcards.
func TestChallenges(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	f := func(challenge, hosts, host string, env ...string) {
		t.Run(challenge, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "lb1")
			p := harness.StartPebble(t, s.http, s.tls, env...)
			s.acme, s.hosts = ", key_type: rsa, challenge: "+challenge, hosts
			if challenge == "dns-01" {
				s.acme += ", command: [sh, dns.sh]"
			}
			s.start(t, p, dnsScript(t, p))
			if c := s.awaitCertificate(t, host, p); c.PublicKeyAlgorithm != x509.RSA {
				t.Errorf("the key is %v", c.PublicKeyAlgorithm)
			}
		})
	}
	f("tls-alpn-01", "shop.test", "shop.test")
	f("dns-01", `"*.shop.test"`, "a.shop.test")
	f("http-01", `shop.test], domains: {x: {}}}
  other: {hosts: [other.test`, "other.test",
		"PEBBLE_WFE_NONCEREJECT=40", "PEBBLE_CHAIN_LENGTH=3", "PEBBLE_ALTERNATE_ROOTS=2")
}

// TestRateLimit: if the authority asks for a pause, Jetway waits that long, also when it
// restarts, and then gets the certificate.
func TestRateLimit(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	const pause = 62 * time.Second // longer than without the wish of the authority
	if !harness.Long() {
		t.Skip("takes more than a minute")
	}
	s := newSite(t, "lb1")
	p := harness.StartPebble(t, s.http, s.tls)
	var mu sync.Mutex
	var orders []time.Time
	putInFront(t, p, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/order-plz" {
			mu.Lock()
			orders = append(orders, time.Now())
			first := len(orders) == 1
			mu.Unlock()
			if first {
				w.Header().Set("Retry-After", fmt.Sprint(int(pause/time.Second)))
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusTooManyRequests)
				io.WriteString(w, `{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many certificates"}`)
				return true
			}
		}
		return false
	})
	j := s.start(t, p)
	harness.Eventually(t, "the list shows the reason", func() bool {
		return strings.Contains(command(t, j, "certificates"), "too many certificates; next attempt at")
	})
	j.Stop()
	s.start(t, p)
	time.Sleep(pause - 5*time.Second)
	s.awaitCertificate(t, "shop.test", p)
	if len(orders) < 2 || orders[1].Sub(orders[0]) < pause {
		t.Errorf("orders at %v", orders)
	}
}

// TestPair: one load balancer orders, while the authority checks the host at the other
// one. Both have the certificate within 10 seconds, and order nothing after a restart.
func TestPair(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	a, b, key := newPair(t)
	p := harness.StartPebble(t, b.http, b.tls)
	began := time.Now()
	ja, jb := a.start(t, p, key), b.start(t, p, key)
	first := a.awaitCertificate(t, "shop.test", p)
	if !b.awaitCertificate(t, "shop.test", p).Equal(first) {
		t.Error("the load balancers have different certificates")
	}
	t.Logf("both have a certificate after %v", time.Since(began))
	client := &tls.Config{ServerName: "shop.test", RootCAs: p.Roots()}
	harness.Eventually(t, "a TLS session of one load balancer continues at the other", func() bool {
		client.ClientSessionCache = tls.NewLRUClientSessionCache(1)
		return !a.resumes(client) && b.resumes(client)
	})
	t.Run("browser", func(t *testing.T) { testBrowser(t, a, b, p) })
	logs := ja.Log() + jb.Log()
	ja.Stop()
	jb.Stop()
	ja, jb = a.start(t, p, key), b.start(t, p, key)
	harness.Eventually(t, "both are warm", func() bool {
		return strings.Contains(ja.Log(), "warm: ready") && strings.Contains(jb.Log(), "warm: ready")
	})
	if !a.awaitCertificate(t, "shop.test", p).Equal(first) || !b.awaitCertificate(t, "shop.test", p).Equal(first) {
		t.Error("another certificate after the restart")
	}
	if n := strings.Count(logs+ja.Log()+jb.Log(), "new certificate in use"); n != 1 {
		t.Errorf("%d certificates were ordered", n)
	}
	jb.KillAll()
	if out := command(t, ja, "certificates", "revoke", "shop.test"); !strings.Contains(out, "follows when it can") {
		t.Errorf("the revocation does not name the peer that lacks it:\n%s", out)
	}
}

// gate accepts the connections with which the authority checks hosts, and leads them to a
// port. It calls first before the first one.
func gate(t testing.TB, to int, first func()) (port int) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		var once sync.Once
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			once.Do(first)
			go func() {
				defer c.Close()
				target, err := net.Dial("tcp", harness.Loopback(to))
				if err != nil {
					return
				}
				defer target.Close()
				go io.Copy(target, c)
				io.Copy(c, target)
			}()
		}
	}()
	return l.Addr().(*net.TCPAddr).Port
}

// TestOrderContinues: if the load balancer that orders dies, or is upgraded, while the
// authority checks the host, the other one or the next process finishes the same order.
func TestOrderContinues(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	check := func(t *testing.T, s *site, p *harness.Pebble) {
		t.Helper()
		s.awaitCertificate(t, "shop.test", p)
		if log := p.Log(); !strings.Contains(log, "There are now 1 orders in the db") || strings.Contains(log, "There are now 2 orders") {
			t.Errorf("the order was not continued:\n%s", log)
		}
	}
	t.Run("crash", func(t *testing.T) {
		t.Parallel()
		a, b, key := newPair(t)
		var ja *harness.Jetway
		started := make(chan struct{})
		p := harness.StartPebble(t, gate(t, b.http, func() { <-started; ja.Kill() }), a.tls)
		ja = a.start(t, p, key)
		b.start(t, p, key)
		harness.Eventually(t, "b knows the order", func() bool {
			return b.storeHas(`"Order":`)
		})
		close(started)
		check(t, b, p)
	})
	t.Run("upgrade", func(t *testing.T) {
		t.Parallel()
		s := newSite(t, "lb1")
		var j *harness.Jetway
		started := make(chan struct{})
		p := harness.StartPebble(t, gate(t, s.http, func() {
			<-started
			if out, err := j.Upgrade(t); err != nil {
				t.Errorf("%v: %s", err, out)
			}
		}), s.tls)
		j = s.start(t, p)
		close(started)
		check(t, s, p)
	})
}

// TestHostsOfTenants: the first client of a tenant's own host gets a new certificate. Nothing
// is ordered for names that the directory does not have.
func TestHostsOfTenants(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	s := newSite(t, "lb1")
	s.more = "tenants: {directory: {file: tenants.csv}}\n"
	s.files = "certificates: [{cert_file: own.pem, key_file: own.key}]"
	_, ownCert, ownKey := harness.Certificate(t, "file.acme.com")
	p := harness.StartPebble(t, s.http, s.tls)
	j := s.start(t, p, harness.WithFile("tenants.csv", "name,id,hosts\nacme.com,1,www.acme.com=shop.test blocked.test=shop.test plain.acme.com=shop.test file.acme.com=shop.test\n"),
		harness.WithFile("own.pem", ownCert), harness.WithFile("own.key", ownKey))
	s.awaitCertificate(t, "shop.test", p)
	for i := range 200 {
		if c, err := s.certificate(fmt.Sprintf("w%d.unknown.test", i), p.Roots()); err == nil {
			t.Fatalf("an unknown host has the certificate of %v", c.DNSNames)
		}
	}
	if r := s.get(t, false, "plain.acme.com"); r.StatusCode != 200 {
		t.Errorf("without a certificate, plain HTTP has status %d", r.StatusCode)
	}
	if r := s.get(t, false, "file.acme.com"); r.StatusCode != 308 {
		t.Errorf("with a certificate from a file, plain HTTP has status %d", r.StatusCode)
	}
	if r := s.get(t, true, "file.acme.com"); r.StatusCode != 200 || r.Header.Get("Strict-Transport-Security") == "" {
		t.Errorf("with a certificate from a file: status %d, no HSTS", r.StatusCode)
	}
	harness.Eventually(t, "a client with plain HTTP is redirected when there is a certificate", func() bool { return s.get(t, false, "plain.acme.com").StatusCode == 308 })
	began := time.Now()
	if _, err := s.certificate("www.acme.com", p.Roots()); err != nil && time.Since(began) < 9*time.Second { // Jetway lets it wait for so long
		t.Errorf("the first client gets no certificate: %v", err)
	}
	s.awaitCertificate(t, "www.acme.com", p)
	if r := s.get(t, true, "www.acme.com"); r.StatusCode != 200 {
		t.Errorf("status %d", r.StatusCode)
	}
	if c, err := s.certificate("blocked.test", p.Roots()); err == nil {
		t.Errorf("certificate of %v", c.DNSNames)
	}
	list := command(t, j, "certificates")
	if strings.Contains(list, "unknown") || strings.Count(list, "file.acme.com") != 1 || !strings.Contains(list, "www.acme.com    valid") || !strings.Contains(list, "blocked.test    missing") {
		t.Errorf("certificates:\n%s", list)
	}
}

// TestSharedWildcard: if there are already many new certificates under one domain, the next
// hosts of tenants share a wildcard.
func TestSharedWildcard(t *testing.T) {
	t.Parallel()
	harness.Thorough(t)
	s := newSite(t, "lb1")
	p := harness.StartPebble(t, s.http, s.tls)
	s.readyMade(t, p, 30)
	s.acme, s.more = ", challenge: dns-01, command: [sh, dns.sh]", "tenants: {directory: {file: tenants.csv}}\n"
	j := s.start(t, p, dnsScript(t, p), harness.WithFile("tenants.csv", "name,id,hosts\nacme.com,1,new.acme.com=shop.test next.acme.com=shop.test\n"))
	first := s.awaitCertificate(t, "new.acme.com", p)
	if next, err := s.certificate("next.acme.com", p.Roots()); err != nil || !next.Equal(first) {
		t.Errorf("the next host has another certificate: %v", err)
	}
	if list := command(t, j, "certificates"); !strings.Contains(list, "\n*.acme.com ") || strings.Contains(list, "new.acme.com") {
		t.Errorf("certificates:\n%s", list)
	}
}
