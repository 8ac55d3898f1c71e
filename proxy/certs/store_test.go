package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// TestAllowsHost: an HTTP/2 client may use a connection for all hosts of an ordered
// certificate, but not for others.
func TestAllowsHost(t *testing.T) {
	wildcard, first := &tls.Certificate{}, &tls.Certificate{}
	cs := &Store{Ordered: &Ordered{Certificate: func(name string, _ netip.Addr, _ bool) (*tls.Certificate, bool) {
		switch {
		case strings.HasSuffix(name, ".a.de"):
			return wildcard, true
		case name == "" || name == "first.de":
			return first, true
		}
		return nil, false
	}}}
	f := func(serverName, host string, want bool) {
		t.Helper()
		if cs.AllowsHost(serverName, host) != want {
			t.Errorf("%s on a connection for %s: want %v", host, serverName, want)
		}
	}
	f("x.a.de", "y.a.de", true)
	f("x.a.de", "first.de", false)
	f("first.de", "x.a.de", false)
	f("first.de", "unknown.de", false)
	f("unknown.de", "x.a.de", true) // the client does not check certificates
}

// TestChoose: each client gets a certificate that it can use, if possible one that is valid now.
func TestChoose(t *testing.T) {
	ec, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	rsaKey := &rsa.PrivateKey{PublicKey: rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), 2047), E: 3}} // only its size counts
	cs := &Store{byName: map[string][]*tls.Certificate{}, Ordered: &Ordered{}}
	add := func(name string, key crypto.Signer, valid time.Duration) *tls.Certificate {
		c := &tls.Certificate{Certificate: [][]byte{nil}, PrivateKey: key, Leaf: &x509.Certificate{DNSNames: []string{name}, NotAfter: time.Now().Add(valid)}}
		cs.add(Pair{Loaded: c})
		return c
	}
	aEC, aRSA, bEC, wildRSA := add("a.de", ec, time.Hour), add("a.de", rsaKey, time.Hour), add("b.x.de", ec, time.Hour), add("*.x.de", rsaKey, time.Hour)
	add("c.de", ec, -time.Hour)
	renewed, onlyEC := add("c.de", ec, time.Hour), add("d.de", ec, time.Hour)
	f := func(name string, forEC, forRSA *tls.Certificate) {
		t.Helper()
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			hello := tls.ClientHelloInfo{ServerName: name, SupportedVersions: []uint16{version}, SupportedCurves: []tls.CurveID{tls.CurveP256},
				CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}, SignatureSchemes: []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256}}
			if c, _ := cs.Choose(&hello); c != forEC {
				t.Errorf("%q: an ECDSA client gets %v with a %T", name, c.Leaf.DNSNames, c.PrivateKey)
			}
			hello.CipherSuites[0], hello.SignatureSchemes[0] = tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.PSSWithSHA256
			if c, _ := cs.Choose(&hello); c != forRSA {
				t.Errorf("%q: an RSA client gets %v with a %T", name, c.Leaf.DNSNames, c.PrivateKey)
			}
		}
	}
	f("A.de", aEC, aRSA)
	f("", aEC, aRSA)
	f("unknown.de", aEC, aRSA)
	f("b.x.de", bEC, wildRSA)
	f("c.de", renewed, cs.Pairs[4].Loaded)
	f("d.de", onlyEC, onlyEC)

	early, current := add("e.de", ec, 2*time.Hour), add("e.de", ec, time.Hour)
	early.Leaf.NotBefore = time.Now().Add(time.Hour)
	f("e.de", current, early)
	if w := (&Pair{Loaded: early}).Warning(time.Now()); !strings.Contains(w, "is not valid before") {
		t.Errorf("the warning is %q", w)
	}
	expired, next := add("f.de", ec, -time.Hour), add("f.de", ec, time.Hour)
	next.Leaf.NotBefore = time.Now().Add(time.Minute)
	f("f.de", next, expired)
}

// TestRenewalBeforeItsTime: clients get the old certificate until the new one is valid, without another reload.
func TestRenewalBeforeItsTime(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.pem")
	synctest.Test(t, func(t *testing.T) {
		var cs *Store
		load := func() {
			var err error
			if cs, err = NewStore("l", []Certificate{{file, file}}, cs, zerolog.Nop()); err != nil {
				t.Fatal(err)
			}
			cs.Ordered = &Ordered{}
		}
		write := func(serial int64, begin time.Duration) {
			public, key, _ := ed25519.GenerateKey(nil)
			c := &x509.Certificate{SerialNumber: big.NewInt(serial), DNSNames: []string{"a.de", "*.a.de"}, NotBefore: time.Now().Add(begin), NotAfter: time.Now().AddDate(0, 1, 0)}
			der, _ := x509.CreateCertificate(rand.Reader, c, c, public, key)
			private, _ := x509.MarshalPKCS8PrivateKey(key)
			os.WriteFile(file, append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...), 0o600)
			load()
		}
		want := func(serial int64, warning string) {
			t.Helper()
			for _, name := range []string{"a.de", "x.a.de", ""} {
				c, _ := cs.Choose(&tls.ClientHelloInfo{ServerName: name, SupportedVersions: []uint16{tls.VersionTLS13}, SignatureSchemes: []tls.SignatureScheme{tls.Ed25519}})
				if got := c.Leaf.SerialNumber.Int64(); got != serial {
					t.Errorf("%q gets number %d, want %d", name, got, serial)
				}
			}
			if w := cs.Pairs[0].Warning(time.Now()); !strings.Contains(w, warning) || warning == "" && w != "" {
				t.Errorf("the warning is %q", w)
			}
			if why := cs.Pairs[0].WhyOld(time.Now()); (why == "") != (warning == "") {
				t.Errorf("it is old, because: %q", why)
			}
		}
		write(1, 0)
		write(2, time.Hour)
		want(1, "still using the old one")
		load()
		want(1, "is not valid before")
		os.Remove(file)
		load()
		want(1, "cannot load")
		write(3, time.Hour)
		time.Sleep(time.Hour)
		want(3, "")
	})
}
