package harness

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// Pebble is the certificate authority for tests of Let's Encrypt, with a DNS server that
// returns 127.0.0.1 for all names.
type Pebble struct {
	*Process
	Directory string // URL of its ACME directory
	CA        string // PEM, signs the certificate of Directory
	DNS       string // URL of the management interface of the DNS server

	t          testing.TB
	client     *http.Client
	management string
}

// StartPebble starts an authority that checks hosts at these ports. env has variables
// that change its behaviour, as NAME=value.
func StartPebble(t testing.TB, httpPort, tlsPort int, env ...string) *Pebble {
	t.Helper()
	return StartPebbleWithLife(t, 90*24*time.Hour, httpPort, tlsPort, env...)
}

// StartPebbleWithLife is like StartPebble, for certificates that are valid this long.
func StartPebbleWithLife(t testing.TB, life time.Duration, httpPort, tlsPort int, env ...string) *Pebble {
	t.Helper()
	return startPebble(t, life, httpPort, tlsPort, "", env)
}

// StartPebbleWithResolver starts an authority that checks hosts at the ports 80 and 443, and asks this DNS server.
func StartPebbleWithResolver(t testing.TB, resolver string) *Pebble {
	t.Helper()
	return startPebble(t, 90*24*time.Hour, 80, 443, resolver, nil)
}

func startPebble(t testing.TB, life time.Duration, httpPort, tlsPort int, resolver string, env []string) *Pebble {
	t.Helper()
	authority, dnsServer := GoTool(t, "pebble"), GoTool(t, "pebble-challtestsrv")
	dir, port, management, dnsPort, dnsManagement := t.TempDir(), FreePort(t), FreePort(t), FreePort(t), FreePort(t)
	_, cert, key := Certificate(t, "localhost")
	for name, text := range map[string]string{"ca.pem": cert, "key.pem": key, "pebble.json": fmt.Sprintf(`{"pebble": {"listenAddress": "127.0.0.1:%d",
		"managementListenAddress": "127.0.0.1:%d", "certificate": "ca.pem", "privateKey": "key.pem", "httpPort": %d, "tlsPort": %d,
		"domainBlocklist": ["blocked.test"], "retryAfter": {"authz": 0, "order": 0}, "keyAlgorithm": "ecdsa",
		"profiles": {"default": {"description": "for tests", "validityPeriod": %d}}}}`, port, management, httpPort, tlsPort, life/time.Second)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if resolver == "" {
		resolver = Loopback(dnsPort)
		StartTool(t, dnsServer, "-dnsserver", Loopback(dnsPort), "-management", Loopback(dnsManagement), "-defaultIPv6", "", "-http01", "", "-https01", "", "-tlsalpn01", "", "-doh", "").AwaitTCP(Loopback(dnsManagement))
	}
	cmd := exec.Command(authority, "-strict", "-config", "pebble.json", "-dnsserver", resolver)
	cmd.Dir, cmd.Env = dir, append(append(os.Environ(), "PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0"), env...)
	p := &Pebble{t: t, Process: startProcess(t, cmd), Directory: fmt.Sprintf("https://localhost:%d/dir", port), CA: cert, DNS: "http://" + Loopback(dnsManagement),
		management: fmt.Sprintf("https://localhost:%d", management)}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(cert))
	p.client = &http.Client{Timeout: ClientTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	p.AwaitTCP(Loopback(management))
	return p
}

// Roots returns what clients must trust.
func (p *Pebble) Roots() *x509.CertPool {
	roots := x509.NewCertPool()
	roots.AddCert(p.Root())
	return roots
}

// Root returns the root certificate of the authority.
func (p *Pebble) Root() *x509.Certificate { return p.certificate("/roots/0") }

// Intermediate returns the certificate that signs those of hosts.
func (p *Pebble) Intermediate() *x509.Certificate { return p.certificate("/intermediates/0") }

func (p *Pebble) certificate(path string) *x509.Certificate {
	p.t.Helper()
	res, err := p.client.Get(p.management + path)
	if err != nil {
		p.t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	block, _ := pem.Decode(text)
	if err != nil || block == nil {
		p.t.Fatalf("%s: %v %.200q", path, err, text)
	}
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		p.t.Fatal(err)
	}
	return c
}
