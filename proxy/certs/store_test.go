package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net/netip"
	"strings"
	"testing"
	"time"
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
}
