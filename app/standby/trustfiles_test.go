package standby

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"jetway/balancer/session"
	"jetway/internal/sharedkey"
	"jetway/test/harness"
)

// authority signs certificates of peers.
type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pem  []byte
}

func newAuthority(t testing.TB) *authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "peers"}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &authority{cert, key, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}
}

// issue writes a certificate, its key, and the certificate of the authority
// into a directory.
func (a *authority) issue(t testing.TB, dir string, until time.Time, usage ...x509.ExtKeyUsage) TLSFiles {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: "lb"},
		NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: until, ExtKeyUsage: usage}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key.Public(), a.key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	f := TLSFiles{filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"), filepath.Join(dir, "ca.pem")}
	write := func(path string, data []byte) {
		t.Helper()
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(f.CertFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	write(f.KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}))
	write(f.CAFile, a.pem)
	return f
}

// shake does a handshake between two configurations and returns both results.
func shake(t testing.TB, server, client *tls.Config) (atServer, atClient error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	done := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			done <- err
			return
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(20 * time.Second))
		s := tls.Server(c, server)
		if err = s.Handshake(); err == nil {
			_, err = s.Write([]byte("x"))
		}
		done <- err
	}()
	raw, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	raw.SetDeadline(time.Now().Add(20 * time.Second))
	c := tls.Client(raw, client)
	if err = c.Handshake(); err == nil { // with TLS 1.3, only a read shows whether the other side has accepted our certificate
		_, err = c.Read(make([]byte, 1))
	}
	raw.Close()
	return <-done, err
}

// TestCertificates: both sides need a valid certificate of the current
// authority. Each side refuses one that has expired, comes from another
// authority or is only for servers, and a missing one.
func TestCertificates(t *testing.T) {
	t.Parallel()
	ours, theirs := newAuthority(t), newAuthority(t)
	later := time.Now().Add(time.Hour)
	both := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	open := func(a *authority, until time.Time, usage ...x509.ExtKeyUsage) *tls.Config {
		t.Helper()
		tr, err := newPeerTLS(&Config{TLS: a.issue(t, t.TempDir(), until, usage...)})
		if err != nil {
			t.Fatal(err)
		}
		return tr
	}
	good := open(ours, later, both...)
	if s, c := shake(t, good, open(ours, later, both...)); s != nil || c != nil {
		t.Fatalf("two good ones: %v, %v", s, c)
	}
	f := func(what string, bad *tls.Config) {
		t.Helper()
		refused := func(s, c error) bool { // the side that checks first can refuse
			all := errors.Join(s, c)
			return s != nil && c != nil && (errors.Is(all, errUntrusted) || errors.Is(all, sharedkey.ErrUntrusted))
		}
		if s, c := shake(t, good, bad); !refused(s, c) {
			t.Errorf("%s, dialling: %v, %v", what, s, c)
		}
		if s, c := shake(t, bad, good); !refused(s, c) {
			t.Errorf("%s, accepting: %v, %v", what, s, c)
		}
	}
	f("expired", open(ours, time.Now().Add(-time.Hour), both...))
	f("of another authority", open(theirs, later, both...))
	f("for signing code", open(ours, later, x509.ExtKeyUsageCodeSigning))
	secret, err := newPeerTLS(&Config{KeyFile: keyFile(t, session.NewSecret())})
	if err != nil {
		t.Fatal(err)
	}
	f("of a shared key", secret)
	none := &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{sharedkey.Peers.Protocol()}, InsecureSkipVerify: true}
	if s, c := shake(t, good, none); s == nil || c == nil {
		t.Errorf("without any: %v, %v", s, c)
	}
}

// TestCertificateRenewal: changed files count from the next handshake on.
// Invalid ones are ignored.
func TestCertificateRenewal(t *testing.T) {
	t.Parallel()
	old, fresh := newAuthority(t), newAuthority(t)
	later := time.Now().Add(time.Hour)
	both := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	dirs := [2]string{t.TempDir(), t.TempDir()}
	var all [2]*tls.Config
	for i, dir := range dirs {
		var err error
		if all[i], err = newPeerTLS(&Config{TLS: old.issue(t, dir, later, both...)}); err != nil {
			t.Fatal(err)
		}
	}
	f := func(what string, good bool) {
		t.Helper()
		if s, c := shake(t, all[0], all[1]); (s == nil && c == nil) != good {
			t.Fatalf("%s: %v, %v", what, s, c)
		}
	}
	f("at first", true)
	files := fresh.issue(t, dirs[0], later, both...)
	f("one has moved on", false)
	fresh.issue(t, dirs[1], later, both...)
	f("both have", true)
	if err := os.WriteFile(files.KeyFile, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	f("with a key that is still being written", true)
	fresh.issue(t, dirs[0], time.Now().Add(-time.Minute), both...)
	f("with one that has expired", false)
	fresh.issue(t, dirs[0], later, both...)
	f("with one that is renewed", true)
}

// TestLinkEndsWithItsAuthority: a peer that is connected loses its link too.
func TestLinkEndsWithItsAuthority(t *testing.T) {
	t.Parallel()
	old, later, dir := newAuthority(t), time.Now().Add(time.Hour), t.TempDir()
	a := newPeerWith(t, Config{TLS: old.issue(t, dir, later)}, "i", "a-1", nil)
	newPeerWith(t, Config{TLS: old.issue(t, t.TempDir(), later)}, "i", "b-1", func() []string { return []string{a.address()} })
	harness.Eventually(t, "they connect", func() bool { return a.connected() == 1 })
	a.mu.Lock()
	c := a.peers["b-1"].conn
	a.mu.Unlock()
	if a.endUntrusted(); c.endReason() != nil {
		t.Fatalf("a good link ends: %v", c.endReason())
	}
	newAuthority(t).issue(t, dir, later)
	if a.endUntrusted(); !errors.Is(c.endReason(), errUntrusted) {
		t.Fatalf("the link goes on: %v", c.endReason())
	}
	harness.Eventually(t, "the link ends", func() bool { return a.connected() == 0 })
}

func TestSilenceDoesNotBlameTheKey(t *testing.T) {
	for err, want := range map[error]bool{os.ErrDeadlineExceeded: false, context.DeadlineExceeded: false, context.Canceled: false, io.EOF: true} {
		if got := handshakeError(err); errors.Is(got, errUntrusted) != want {
			t.Error(got)
		}
	}
}
