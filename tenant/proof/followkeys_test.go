package proof

import (
	"strings"
	"testing"

	"jetway/tenant"
)

// TestMistakeBesideKey: the reload of such a file is refused, and the key must go on working until that is mended.
func TestMistakeBesideKey(t *testing.T) {
	f := func(fields, secret string, stays bool) {
		t.Helper()
		file := func(fields, secret string) []byte {
			return []byte(`{"keys": [{` + fields + `"kty": "oct", "k": "` + secret + `"}]}`)
		}
		r, err := NewTokenRule(&tenant.JWT{Issuer: "app", Audiences: []string{"api"}, Claim: "org", KeysFile: "keys"}, file("", strings.Repeat("A", 44)), nil)
		if err != nil {
			t.Fatal(err)
		}
		if r.FollowKeys(file(fields, secret)); r.first[0].removed.Load() == stays {
			t.Errorf("%s: stays is not %v", file(fields, secret), stays)
		}
	}
	same := strings.Repeat("A", 44)
	f(`"kid": 1, `, same, true)
	f(`"alg": "HS265", `, same, true)
	f(`"use": "enc", `, same, false)
	f(`"kid": 1, `, strings.Repeat("B", 44), false)
	f("", "short", false)
}
