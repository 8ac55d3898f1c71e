package pemfile

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

type issued struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
	pem, keyPEM string
}

func encode(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func issue(t testing.TB, name string, by *issued) *issued {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	c := &issued{&x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: name != "host", BasicConstraintsValid: true, NotAfter: time.Now().Add(time.Hour)}, key, "", ""}
	if by == nil {
		by = c
	}
	der, err := x509.CreateCertificate(rand.Reader, c.certificate, by.certificate, key.Public(), by.key)
	if err != nil {
		t.Fatal(err)
	}
	c.certificate, _ = x509.ParseCertificate(der)
	keyDER, _ := x509.MarshalPKCS8PrivateKey(key)
	c.pem, c.keyPEM = encode("CERTIFICATE", der), encode("PRIVATE KEY", keyDER)
	return c
}

func write(t testing.TB, path, content string) string {
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestReadPair(t *testing.T) {
	root := issue(t, "root", nil)
	middle := issue(t, "middle", root)
	host, other := issue(t, "host", middle), issue(t, "other", nil)
	t.Chdir(t.TempDir())
	f := func(chain, key, want string) {
		t.Helper()
		pair, notes, err := ReadPair(write(t, "c.crt", chain), write(t, "k.key", key))
		got := fmt.Sprint(err)
		if err == nil {
			got = ""
			for _, der := range pair.Certificate {
				c, _ := x509.ParseCertificate(der)
				got += c.Subject.CommonName + " "
			}
			got += fmt.Sprint(notes)
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
	const whole = "host middle root []"
	h, m, r, key := host.pem, middle.pem, root.pem, host.keyPEM
	all := h + m + r
	for _, chain := range []string{all, r + m + h, m + h + r + m, h + strings.TrimSpace(m) + r, h + "\ufeff" + m + r, "\ufeff" + all, key + all,
		strings.ReplaceAll(all, "\n", "\r"), strings.ReplaceAll(all, "\n", " \r\n  "),
		strings.TrimSpace(h) + "\ufeff" + m + r, "Bag Attributes\n  name: x\n" + h + "------ issuers ------\n" + m + r, all + "# " + strings.ReplaceAll(other.pem, "\n", "\n# ")} {
		f(chain, "\ufeff"+key, whole)
		if leaves, err := ReadLeaves("c.crt"); err != nil || len(leaves) != 1 || !leaves[0].Equal(host.certificate) {
			t.Errorf("%d leaves, %v", len(leaves), err)
		}
	}
	f(all, encode("EC PARAMETERS", []byte{1})+key+h, whole)
	f(h+r, key, `host root ["c.crt" has a certificate for "root" in line`)
	f(all+encode("DH PARAMETERS", []byte{1}), key, `has a block "DH PARAMETERS" in line`)
	f(h, key+m, `host ["k.key" has a block "CERTIFICATE" in line 6 that is ignored`)

	lines := strings.SplitAfter(m, "\n")
	line := fmt.Sprintf(`"c.crt" is damaged: the block "CERTIFICATE" in line %d `, strings.Count(h, "\n")+1)
	f(h+strings.Join(lines[:3], "")+r, key, line+"has no end")
	f(h+strings.Join(lines[:3], ""), key, line+"has no end")
	f(h+lines[0]+strings.Join(lines[2:], ""), key, line+"has lost or gained lines")
	f(h+lines[0]+"?"+strings.Join(lines[1:], ""), key, line+"is not valid PEM")
	f(h+strings.Join(lines[1:], ""), key, "has no beginning")
	f(h+strings.ReplaceAll(m, "\n", " "), key, line+"is not valid PEM")
	f(m+strings.ReplaceAll(h, "CERTIFICATE", "TRUSTED CERTIFICATE"), key, `the block "TRUSTED CERTIFICATE" in line`)
	f(encode("CERTIFICATE", []byte{0x30, 0})+m, key, `the block "CERTIFICATE" in line 1 cannot be read: x509:`)
	short, _ := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	ofShort, _ := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, root.certificate, short.Public(), root.key)
	shortDER, _ := x509.MarshalPKCS8PrivateKey(short)
	f(encode("CERTIFICATE", ofShort), encode("PRIVATE KEY", shortDER), "too short for TLS")
	f(all, other.keyPEM, "the private key does not match")
	f(key, all, `"c.crt" contains no certificate that can be used, but a block "PRIVATE KEY" in line 1`)
	f(all, all, `"k.key" contains no private key`)

	const decrypt = `"k.key" is encrypted with a password; expected PEM without a password`
	f(all, encode("ENCRYPTED PRIVATE KEY", []byte{1}), decrypt)
	f(all, string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-128-CBC,00"}, Bytes: []byte{1}})), decrypt)
	f(string(host.certificate.Raw), key, "contains no certificate and no key; expected PEM")
	f(encode("PKCS7", []byte{1}), key, "pkcs7 -print_certs")
	f("", key, "contains no certificate and no key")
}

// TestRenewedCertificates: people append a renewal to the file that has the old certificate.
func TestRenewedCertificates(t *testing.T) {
	root, otherRoot := issue(t, "root", nil), issue(t, "other root", nil)
	middle := issue(t, "middle", root)
	host := issue(t, "host", middle)
	today := time.Now().Truncate(time.Second)
	again := func(c, by *issued, from, until int, names ...string) string {
		template := *c.certificate
		template.NotBefore, template.NotAfter, template.DNSNames = today.AddDate(0, 0, from), today.AddDate(0, 0, until), names
		der, err := x509.CreateCertificate(rand.Reader, &template, by.certificate, c.key.Public(), by.key)
		if err != nil {
			t.Fatal(err)
		}
		return encode("CERTIFICATE", der)
	}
	t.Chdir(t.TempDir())
	f := func(chain, want string) {
		t.Helper()
		pair, notes, err := ReadPair(write(t, "c.crt", chain), write(t, "k.key", host.keyPEM))
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, der := range pair.Certificate {
			c, _ := x509.ParseCertificate(der)
			got += fmt.Sprintf("%s:%.0f ", c.Subject.CommonName, c.NotAfter.Sub(today).Hours()/24)
		}
		if got += fmt.Sprint(notes); !strings.HasPrefix(got, want) {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
	h, m, expired := again(host, middle, -1, 90), again(middle, root, -1, 900), again(middle, root, -900, -1)
	f(again(host, middle, -90, -1)+m+h+m, "host:90 middle:900 []")
	f(again(host, middle, -80, 10)+h+m, "host:90 middle:900 []")
	f(again(host, otherRoot, -90, -1)+h+m, "host:90 middle:900 []")
	f(h+again(host, middle, 5, 95)+m, "host:90 middle:900 host:95 ")
	f(h+again(host, middle, -1, 95, "other.test")+m, "host:90 middle:900 host:95 ")
	f(again(host, host, -1, 365)+h+m, "host:90 middle:900 []")
	f(again(host, host, -1, 365, "other.test")+again(host, middle, 5, 95)+m, "host:95 middle:900 []")
	f(again(host, middle, -90, -1, "other.test")+h+m, "host:90 middle:900 ")
	f(h+again(middle, otherRoot, -900, -1)+m, "host:90 middle:900 ")
	f(again(host, middle, 5, 95)+h+m, "host:90 middle:900 host:95 ")
	f(h+expired+m, "host:90 middle:900 []")
	f(h+m+again(middle, otherRoot, -1, 999), "host:90 middle:900 middle:999 []")
	f(h+m+again(root, otherRoot, -900, -1), "host:90 middle:900 root:-1 []")
	f(h+expired, `host:90 middle:-1 ["c.crt" has the issuer "middle" in line`)
	f(h+m+again(middle, issue(t, "root", nil), -1, 999), "host:90 middle:900 middle:999 []") // a root has got a new key
	f(h+expired+again(middle, issue(t, "root", nil), -1, 999), "host:90 middle:999 []")

	// A process has the old one until its reload. Peers compare the first.
	leaves, err := ReadLeaves(write(t, "c.crt", again(host, middle, -80, 10)+otherRoot.pem+m+h))
	if err != nil || len(leaves) != 3 || encode("CERTIFICATE", leaves[0].Raw) != h {
		t.Errorf("%d leaves, %v", len(leaves), err)
	}
}

func TestSubjectWithoutCommonName(t *testing.T) {
	if got := subject(certificate{parsed: &x509.Certificate{Subject: pkix.Name{Organization: []string{"Acme"}}}}); got != `"O=Acme"` {
		t.Error(got)
	}
}

func TestReadAuthorities(t *testing.T) {
	a, b := issue(t, "a", nil), issue(t, "b", nil)
	f := func(content string, notes int, want ...*issued) {
		t.Helper()
		pool := x509.NewCertPool()
		for _, c := range want {
			pool.AddCert(c.certificate)
		}
		got, gotNotes, err := ReadAuthorities(write(t, filepath.Join(t.TempDir(), "ca"), content))
		if err != nil || !got.Equal(pool) || len(gotNotes) != notes {
			t.Errorf("%q: %v, %v", content, gotNotes, err)
		}
	}
	f("\ufeff"+strings.TrimSpace(a.pem)+b.pem, 0, a, b)
	f(a.pem[:200]+"\n"+b.pem+b.keyPEM, 2, b)
	f(a.pem+"#"+b.pem, 1, a) // an authority that was switched off stays so
	f(a.pem+"old: "+b.pem, 1, a)
	f(a.pem+strings.ReplaceAll(b.pem, "-----", "—–"), 1, a)
}

func TestExpiredAuthority(t *testing.T) {
	valid := issue(t, "new", nil)
	ca := &x509.Certificate{IsCA: true, BasicConstraintsValid: true, NotAfter: time.Date(2020, 2, 3, 0, 0, 0, 0, time.UTC)}
	der, _ := x509.CreateCertificate(rand.Reader, ca, ca, valid.key.Public(), valid.key)
	path := filepath.Join(t.TempDir(), "ca.pem")
	if _, notes, err := ReadAuthorities(write(t, path, encode(certificateKind, der))); err != nil || len(notes) != 1 || !strings.Contains(notes[0].Error(), "2020-02-03") {
		t.Errorf("alone: %v, %v", notes, err)
	}
	if _, notes, err := ReadAuthorities(write(t, path, valid.pem+encode(certificateKind, der))); err != nil || len(notes) > 0 {
		t.Errorf("in a bundle: %v, %v", notes, err)
	}
}

func TestAuthorityThatVerifiesNothing(t *testing.T) {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	ca := &x509.Certificate{IsCA: true, BasicConstraintsValid: true, ExtraExtensions: []pkix.Extension{{Id: []int{1, 2, 3}, Critical: true}}}
	der, _ := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	path := filepath.Join(t.TempDir(), "ca.pem")
	if _, notes, err := ReadAuthorities(write(t, path, encode(certificateKind, der))); err != nil || len(notes) != 1 || !strings.Contains(notes[0].Error(), "can verify nothing") {
		t.Errorf("%v, %v", notes, err)
	}
}

func TestWhyGoRefusesCertificate(t *testing.T) {
	_, err := ReadLeaves(write(t, filepath.Join(t.TempDir(), "cert"), encode("CERTIFICATE", []byte{0x30, 0})))
	if err == nil || !strings.Contains(err.Error(), "x509: malformed") {
		t.Error(err)
	}
}

// FuzzBlocks: there is no panic, and no certificate that package pem finds is left out without a word.
func FuzzBlocks(f *testing.F) {
	f.Add("x\n" + encode("CERTIFICATE", []byte{0x30, 0}) + "-----BEGIN A-----\nk: v\n\nAA==\n-----END A-----")
	f.Fuzz(func(t *testing.T, content string) {
		blocks := parseBlocks(content)
		if b, _ := pem.Decode([]byte(content)); b != nil && b.Type == certificateKind && strings.HasPrefix(content, "-----BEGIN CERTIFICATE-----\n") && len(blocks) == 0 {
			t.Fatal("a block is lost")
		}
	})
}

// asVersion1 signs a certificate anew, without its version and extensions.
func asVersion1(t *testing.T, c, by *issued) *issued {
	var whole struct {
		Signed    []asn1.RawValue
		Algorithm asn1.RawValue
		Signature asn1.BitString
	}
	if _, err := asn1.Unmarshal(c.certificate.Raw, &whole); err != nil {
		t.Fatal(err)
	}
	whole.Signed = whole.Signed[1:7]
	signed, _ := asn1.Marshal(whole.Signed)
	sum := sha256.Sum256(signed)
	signature, _ := ecdsa.SignASN1(rand.Reader, by.key, sum[:])
	whole.Signature = asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}
	der, _ := asn1.Marshal(whole)
	old, err := x509.ParseCertificate(der)
	if err != nil || old.Version != 1 {
		t.Fatal(old, err)
	}
	return &issued{certificate: old, key: c.key}
}

// TestOldLeafSignsNothing: an operator lists it to admit one client. An old root still is an authority.
func TestOldLeafSignsNothing(t *testing.T) {
	root := issue(t, "root", nil)
	root = asVersion1(t, root, root)
	leaf := asVersion1(t, issue(t, "leaf", root), root)
	forged := issue(t, "admin", leaf)
	for _, trusted := range []*issued{root, leaf} {
		path := write(t, filepath.Join(t.TempDir(), "ca.pem"), encode("CERTIFICATE", trusted.certificate.Raw))
		ofFile, notes, err := ReadAuthorities(path)
		if err != nil || (len(notes) > 0) != (trusted == leaf) {
			t.Fatal(notes, err)
		}
		for _, pool := range []*x509.CertPool{ofFile, PoolOf([]byte(AuthoritiesText(path)))} {
			_, ofLeaf := leaf.certificate.Verify(x509.VerifyOptions{Roots: pool})
			if _, ofForged := forged.certificate.Verify(x509.VerifyOptions{Roots: pool}); ofLeaf != nil || ofForged == nil {
				t.Errorf("with %s, the leaf gives %v, and what it has signed %v", trusted.certificate.Subject, ofLeaf, ofForged)
			}
		}
	}
}
