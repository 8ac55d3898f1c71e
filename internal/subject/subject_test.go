package subject

import (
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode"
)

// certificate returns one with these parts, each of which is "TYPE=value", or several of them with " & ".
// A value that begins with "bytes " is no string.
func certificate(t *testing.T, parts ...string) *x509.Certificate {
	t.Helper()
	oids := map[string]asn1.ObjectIdentifier{"CN": {2, 5, 4, 3}, "O": {2, 5, 4, 10}, "OU": {2, 5, 4, 11}, "C": {2, 5, 4, 6}, "serial": {2, 5, 4, 5},
		"DC": {0, 9, 2342, 19200300, 100, 1, 25}, "mail": {1, 2, 840, 113549, 1, 9, 1}, "own": {1, 2, 3}}
	var name pkix.RDNSequence
	for _, part := range parts {
		var set pkix.RelativeDistinguishedNameSET
		for a := range strings.SplitSeq(part, " & ") {
			kind, value, _ := strings.Cut(a, "=")
			attribute := pkix.AttributeTypeAndValue{Type: oids[kind], Value: value}
			if bytes, ok := strings.CutPrefix(value, "bytes "); ok {
				attribute.Value = []byte(bytes)
			}
			set = append(set, attribute)
		}
		name = append(name, set)
	}
	raw, err := asn1.Marshal(name)
	if err != nil {
		t.Fatal(err)
	}
	key, template := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), &x509.Certificate{SerialNumber: big.NewInt(1), RawSubject: raw}
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestText(t *testing.T) {
	const same = ""
	f := func(want, sorted string, parts ...string) {
		t.Helper()
		if sorted == same {
			sorted = want
		}
		if c := certificate(t, parts...); Of(c) != want || Sorted(c) != sorted {
			t.Errorf("%q is %q, and sorted %q", parts, Of(c), Sorted(c))
		}
	}
	f("SERIALNUMBER=7,CN=Zoë,OU=a,O=Org,C=DE", same, "C=DE", "O=Org", "OU=a", "CN=Zoë", "serial=7")
	f("CN=alice,CN=Users,DC=corp,DC=com", same, "DC=com", "DC=corp", "CN=Users", "CN=alice")
	f("O=Org,CN=bob", "CN=bob,O=Org", "CN=bob", "O=Org")
	f("CN=x,OU=b,OU=a", "CN=x,OU=a+OU=b", "OU=a", "OU=b", "CN=x")
	f("CN=x,OU=a+OU=b", same, "OU=a & OU=b", "CN=x")
	f("emailAddress=b@x,CN=b", "CN=b,1.2.840.113549.1.9.1=#0c03624078", "CN=b", "mail=b@x")
	f("CN=x,1.2.3=#130179", same, "own=y", "CN=x")
	f(`CN=a\,O=b\+\"\\\<\>\;#`, same, `CN=a,O=b+"\<>;#`)
	f(`CN=\#a\ ,O=\ b\20`, same, "O= b ", "CN=#a ")
	f(`CN=a\00\0D\0Ab`, same, "CN=a\x00\r\nb")
	f("CN=x,2.5.4.11=#040161", same, "OU=bytes a", "CN=x")
	f("2.5.4.3=#040161,O=Org", same, "O=Org", "CN=bytes a")
	f("", same)
}

// TestDifferentSubjects: no two subjects have the same text.
func TestDifferentSubjects(t *testing.T) {
	r, seen := rand.New(rand.NewPCG(1, 2)), map[string]string{}
	kinds, values := []string{"CN", "OU", "DC"}, []string{"a", "a ", `a\`, `a\20`, "a,CN=a", "a+OU=a", "\n", `\0A`}
	for range 500 {
		var parts []string
		for range 1 + r.IntN(3) {
			parts = append(parts, kinds[r.IntN(len(kinds))]+"="+values[r.IntN(len(values))])
		}
		text, name := Of(certificate(t, parts...)), fmt.Sprintf("%q", parts)
		if other, ok := seen[text]; ok && other != name || strings.ContainsFunc(text, unicode.IsControl) || strings.TrimSpace(text) != text {
			t.Fatalf("%s is %q, like %s", name, text, other)
		}
		seen[text] = name
	}
}

// TestValueThatIsNoText: it counts as a second one, because a member can read it.
func TestValueThatIsNoText(t *testing.T) {
	for other, want := range map[string]string{"OU=bytes b": "a", "CN=bytes b": "", "CN=b": ""} {
		if c := certificate(t, "CN=a", other); Value(Of(c), "CN") != want || Value(Sorted(c), "CN") != want {
			t.Errorf("%q has the value %q, want %q", Of(c), Value(Of(c), "CN"), want)
		}
	}
}
