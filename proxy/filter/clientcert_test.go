package filter

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"slices"
	"testing"
)

// Both are from openssl ca -gencrl without a crlnumber, for the authority CN=ca. The second has the serial number 0x1234.
const (
	emptyListOfVersion1 = `-----BEGIN X509 CRL-----
MIGRMDkwCgYIKoZIzj0EAwIwDTELMAkGA1UEAwwCY2EXDTI2MTIzMTAxNDkxNVoX
DTI3MDEzMDAxNDkxNVowCgYIKoZIzj0EAwIDSAAwRQIhAM8QBMncMGuMxCQcbwi7
gCq0Cw8Y2nNAi4oM2a7xlluqAiBCE8qrREZhCljA+L0auHLUNGOLUur919pQNnlz
jEhduQ==
-----END X509 CRL-----
`
	listOfVersion1 = `-----BEGIN X509 CRL-----
MIGoMFAwCgYIKoZIzj0EAwIwDTELMAkGA1UEAwwCY2EXDTI2MTIzMTAxNDkxNVoX
DTI3MDEzMDAxNDkxNVowFTATAgISNBcNMjYxMjAxMDAwMDAwWjAKBggqhkjOPQQD
AgNIADBFAiByG/KrMVYprCe6RWR63Pe5UHQO6ekdwo2IQ+V2tJ+z0AIhAJwvSLHr
Qb3rvAUodtn3NRNgNIo3cUdTcM11KKuHUhZL
-----END X509 CRL-----
`
)

func TestRevocationListOfVersion1(t *testing.T) {
	f := func(text string, want ...int64) {
		t.Helper()
		block, _ := pem.Decode([]byte(text))
		list, err := parseRevocationList(block.Bytes)
		if err != nil {
			t.Fatal(err)
		}
		var got []int64
		for _, entry := range list.RevokedCertificateEntries {
			got = append(got, entry.SerialNumber.Int64())
		}
		var issuer pkix.RDNSequence
		if _, err := asn1.Unmarshal(list.RawIssuer, &issuer); err != nil || issuer.String() != "CN=ca" || !slices.Equal(got, want) {
			t.Errorf("%s has revoked %x, want %x; %v", issuer, got, want, err)
		}
		for n := range block.Bytes {
			if _, err := parseRevocationList(block.Bytes[:n]); err == nil {
				t.Errorf("its first %d bytes count as a list", n)
			}
		}
	}
	f(emptyListOfVersion1)
	f(listOfVersion1, 0x1234)
}
