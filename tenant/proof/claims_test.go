package proof

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/tenant"
)

func TestRequiredClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, j := newSigner("1"), usual()
		f := func(claims fields, want string) {
			t.Helper()
			newScene(t, j, nil, k).want(t, k.sign(claims), want)
		}
		j.Audiences = []string{"web", "api"}
		f(nil, "acme")
		f(fields{"aud": "web api"}, "another audience")
		j.Required = map[string][]string{"azp": {"web"}}
		f(fields{"aud": nil, "azp": "web"}, "another audience") // both count
		j.Audiences = nil
		j.Required = map[string][]string{"scope": {"read write", "admin"}}
		for _, good := range []any{"write openid read", []string{"read", "write"}, "admin"} {
			f(fields{"scope": good}, "acme")
		}
		f(fields{"scope": "read"}, "required claim")
		for _, c := range []struct {
			name, values string
			good, bad    []any
		}{
			{"client_id", "web cli", []any{"web", "cli", []string{"x", "web"}}, []any{nil, "", "Web", "web x", "*", true, fields{"web": "web"}, []string{}}},
			{"scope", "read", []any{"read", "openid read"}, []any{nil, "reader", "read,write"}},
			{"verified", "true", []any{true, "true"}, []any{nil, false, 1}},
			{"v", "2", []any{2, "2"}, []any{20, true}},
			{"sub", "*", []any{"ann", 7, []string{"", "ann"}}, []any{nil, "", []string{}, []string{""}, []any{nil}}},
		} {
			j.Required = map[string][]string{"azp": {"web"}, c.name: strings.Fields(c.values)}
			for _, claim := range c.good {
				f(fields{"aud": nil, "azp": "web", c.name: claim}, "acme")
				f(fields{"azp": "other", c.name: claim}, "required claim")
			}
			for _, claim := range c.bad {
				f(fields{"azp": "web", c.name: claim}, "required claim")
			}
		}
	})
	for _, required := range []map[string][]string{nil, {"sub": {"*"}}, {"azp": {"web", "*"}}, {"iss": {issuerURL}}} {
		if _, err := NewTokenRule(&tenant.JWT{Issuer: issuerURL, Claim: "org", Required: required}, nil, nil); !strings.Contains(fmt.Sprint(err), "any application") {
			t.Errorf("%v without audience: %v", required, err)
		}
	}
}

func TestSeveralTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, j := newSigner("1"), usual()
		f := func(claim any, named, want string) {
			t.Helper()
			s := newScene(t, j, nil, k)
			s.named = named
			s.want(t, k.sign(fields{"org": claim}), want)
		}
		for _, both := range []any{[]string{"acme", "Beta"}, []string{"/beta", "/acme", "Sales Team"}, fields{"acme": fields{}, "beta": fields{"id": "1"}}, []any{"acme", fields{"beta": fields{}}}} {
			f(both, "acme", "acme")
			f(both, "beta", "beta")
			f(both, "core", "other tenants")
			f(both, "", "several tenants")
		}
		f([]string{"Everyone", "acme"}, "", "acme")
		f([]string{"Everyone", "admins"}, "", "no tenant")
		f([]string{"acme", "/ACME"}, "", "acme")
		for _, none := range []any{"/acme/guests", "/x/acme", "//acme", fields{"acme": true}, fields{"name": "acme", "acme": fields{}}} {
			f(none, "acme", "no tenant")
		}
		j.IsIssuerID = true
		f(fields{"acme": fields{"id": "org_B2"}}, "", "beta") // the alias of an organization can change
		f([]string{"org_A1", "77"}, "", "acme")
		f([]string{"org_A1", "org_B2", "org_C3"}, "beta", "beta")
		f([]string{"org_A1", "beta"}, "beta", "other tenants")
		f([]string{"org_A1", "org_B2"}, "", "several tenants")
		var many []int
		for i := range lookupsMax + 1 {
			many = append(many, i)
		}
		f(many, "acme", "too many")

		// A realm speaks only for its own tenant.
		s := newScene(t, tenant.JWT{Issuer: issuerURL + "/{tenant}", Claim: "org"}, nil, k)
		s.named = "beta"
		s.want(t, k.sign(fields{"iss": issuerURL + "/acme", "org": []string{"acme", "beta"}}), "acme")
	})
}

func TestTokenWithoutClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, j := newSigner("1"), usual()
		j.ClaimIsOptional = true
		s := newScene(t, j, nil, k)
		for _, claim := range []any{nil, "", []string{}, fields{}, []string{"/Sales Team", "/acme/guests"}, []string{"Everyone", "staff"}} {
			s.want(t, k.sign(fields{"org": claim}), "without a tenant")
		}
		s.want(t, k.sign(fields{"org": "a b"}), "no tenant")
		s.want(t, k.sign(fields{"org": fields{"name": "acme"}}), "no tenant")
		s.want(t, k.sign(fields{"org": nil, "aud": "web"}), "another audience")
		s.want(t, newSigner("1").sign(fields{"org": nil}), "signature")
		s.rules = append(s.rules, newScene(t, tenant.JWT{Issuer: issuerURL, Claim: "team"}, nil, k).rules...)
		s.want(t, k.sign(fields{"org": nil, "team": "beta"}), "beta")
		s.want(t, k.sign(fields{"org": nil}), "without a tenant")
	})
}

// TestLastKeyIsWithdrawn: neither an outage, a restart nor a peer that has missed it brings it back.
func TestLastKeyIsWithdrawn(t *testing.T) {
	forEncryption := newSigner("1")
	forEncryption.jwk.Use = "enc"
	for _, left := range [][]signer{nil, {forEncryption}} {
		synctest.Test(t, func(t *testing.T) {
			k := newSigner("1")
			peer, s, known := newScene(t, usual(), nil, k), newScene(t, usual(), nil, k), k.sign(nil)
			peer.want(t, known, "acme")
			s.run(t)
			s.want(t, known, "acme")
			s.issuer.set(false, left...)
			time.Sleep(refreshAfter + 2*retryAfter)
			s.want(t, known, "signature")
			if w := fmt.Sprint(s.issuers.Warnings()); !strings.Contains(w, "has no key") {
				t.Errorf("warnings: %s", w)
			}
			var saved []SavedKeys
			text, _ := json.Marshal(s.issuers.Saved())
			json.Unmarshal(text, &saved)
			s = newScene(t, usual(), nil)
			s.issuers.Restore(saved)
			s.issuers.AskPeers = func(_ context.Context, question []byte) [][]byte {
				answer, _ := peer.issuers.Answer(question)
				return [][]byte{answer}
			}
			s.issuer.set(true)
			s.want(t, known, "undecided")
			s.issuer.set(false, k)
			s.want(t, known, "acme")
		})
	}
	for _, empty := range []string{"{}", "{ }\n", `{"keys": null}`} {
		if list, err := parseKeySet([]byte(empty), false); err != nil || list.none == nil {
			t.Errorf("%q withdraws no key: %v", empty, err)
		}
	}
	for _, page := range []string{`{"error": "try again"}`, "null", "<html>", "", `{"keys": {}}`} {
		if _, err := parseKeySet([]byte(page), false); err == nil {
			t.Errorf("%q withdraws all keys", page)
		}
	}
}

func TestKeysOverPlainHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newSigner("1")
		s := newScene(t, tenant.JWT{Issuer: "http://keycloak:8080", Claim: "org", AllowHTTP: true}, nil, k)
		s.want(t, k.sign(fields{"iss": "http://keycloak:8080"}), "acme")
	})
}

// TestNoKeyIsDroppedSilently: a second key counts, or there is a warning or an error.
func TestNoKeyIsDroppedSilently(t *testing.T) {
	asPEM := func(s signer) string {
		der, _ := x509.MarshalPKIXPublicKey(s.private.(ed25519.PrivateKey).Public())
		return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
	}
	asJWK := func(s signer) string { text, _ := json.Marshal(s.jwk); return string(text) }
	a, b := signerOf(1), signerOf(2)
	first, second, lines := asPEM(a), asPEM(b), strings.SplitAfter(asPEM(b), "\n")
	set := func(old, new string) string {
		return `{"keys": [` + asJWK(a) + "," + strings.Replace(asJWK(b), old, new, 1) + "]}"
	}
	for _, c := range [][2]string{
		{first + "  " + strings.ReplaceAll(second, "\n", "\n\t"), "2 keys"}, {strings.TrimSpace(first) + second, "2 keys"},
		{first + strings.ReplaceAll(second, "\n", `\n`), "in line 4 is not valid PEM"},
		{first + lines[0] + lines[1], "in line 4 has no end"}, {first + lines[1] + lines[2], "has no beginning"}, {first + lines[1], "in line 4 has no beginning"},
		{first + strings.ReplaceAll(second, "-----", "—–"), "in line 5 has no beginning"}, {first + asJWK(b), "in line 4, outside"}, {first + lines[0] + lines[1][8:] + lines[2], "no usable public key in line 4"},
		{first + "# " + strings.ReplaceAll(second, "\n", "\n# "), "1 keys []"}, {"From https://login.example.com/realms/acme/protocol/openid-connect/certs\n" + first, "1 keys []"},
		{set(b.jwk.X[:9], b.jwk.X[:9]+" "), "2 keys"}, {`{"keys": [` + asJWK(a) + `], "keys": [` + asJWK(b) + "]}", "2 keys"},
		{set(`"kid":"2"`, `"kid":2`), "number 2 has a kid that is no text"}, {set(b.jwk.X, b.jwk.X[4:]), "number 2 has a value that is missing"},
		{set("{", `{"use":"signature",`), `number 2 has the use "signature"`}, {set("{", `{"use":"enc",`), "1 keys []"},
		{set("{", `{"key_ops":["encrypt"],`), "1 keys []"}, {set("{", `{"key_ops":["Verify"],`), "number 2 has key_ops without verify"}, {set("{", `{"key_ops":["verify"],"cert":"-----BEGIN CERTIFICATE-----",`), "2 keys []"},
	} {
		list, err := parseKeysFile([]byte(c[0]))
		if got := fmt.Sprint(len(list.keys), " keys ", list.ignored, err); !strings.Contains(got, c[1]) {
			t.Errorf("%s\ngot %s, want %s", c[0], got, c[1])
		}
	}
}

// signerOf returns the same key in each run.
func signerOf(seed byte) signer {
	private := ed25519.NewKeyFromSeed(append(make([]byte, ed25519.SeedSize-1), seed))
	return signer{jwk: jwk{Kty: "OKP", Crv: "Ed25519", Kid: fmt.Sprint(seed), X: b64(private.Public().(ed25519.PublicKey))}, private: private}
}

// A database finds a UUID in thousands of spellings. Tokens without a signature must not make each of them an issuer.
func TestSpellingsOfUUIDAreNoIssuers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "abcdefab-cdef-abcd-efab-0123456789ab"
		key := newSigner("k")
		s := newScene(t, tenant.JWT{Issuer: issuerURL + "/{tenant}", IsIssuerID: true}, nil, key)
		cfg := tenant.CacheConfig{TTL: time.Hour, NegativeTTL: time.Hour, Timeout: time.Second, Entries: 1000, Concurrency: 1}
		anySpelling := func(context.Context, string) (string, error) { return "acme", nil }
		s.tenants.SetCredentials(tenant.Credentials{IssuerIDs: tenant.NewAliasCache(cfg, anySpelling, nil)})
		usual := []string{id, strings.ToUpper(id), strings.ReplaceAll(id, "-", ""), "Org_aB2"}
		for _, text := range usual {
			s.want(t, key.sign(fields{"iss": issuerURL + "/" + text}), "acme")
		}
		for i := 1; i < 20; i++ {
			for _, text := range []string{strings.ToUpper(id[:i]) + id[i:], id[:i] + "-" + id[i:]} {
				s.checkFrom(1, newSigner("k").sign(fields{"iss": issuerURL + "/" + text}))
			}
		}
		if n := len(s.issuers.list()); n != len(usual) {
			t.Errorf("%d issuers are kept, want %d", n, len(usual))
		}
	})
}

// TestClaimsInOtherEncodings: encoding/json makes the same user of "müller" and "möller" in Latin-1.
func TestClaimsInOtherEncodings(t *testing.T) {
	key, rule := newSigner("a"), usual()
	rule.ClaimHeaders = map[string]string{"X-User": "sub"}
	s, latin1 := newScene(t, rule, nil, key), json.RawMessage("\"m\xfcller\"")
	s.want(t, key.sign(fields{"sub": latin1}), "not UTF-8")
	s.want(t, key.sign(fields{"sub": "7", "name": latin1}), "acme")
	s.want(t, key.sign(fields{"sub": "m\ufffdller"}), "acme")
	s.want(t, key.sign(fields{"sub": json.RawMessage(`"m\udcfcller"`)}), "not UTF-8")
	s.want(t, key.sign(fields{"sub": json.RawMessage(`"\\udcfc \ud83d\ude00 \ud83d"`)}), "acme")
	s.want(t, key.sign(fields{"sub": json.RawMessage(`"\ud83d\ud83d\ude00"`)}), "acme")
}

func TestKeysURLKeepsItsQuerySecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, j := newSigner("a"), usual()
		j.KeysURL = issuerURL + "/keys?code=hunter2"
		s := newScene(t, j, nil)
		var log strings.Builder
		s.issuers.log = zerolog.New(&log)
		for _, isDown := range []bool{true, false} {
			s.issuer.set(isDown)
			said := s.checkFrom(1, key.sign(nil)) + fmt.Sprint(s.issuers.Warnings()) + log.String()
			if strings.Contains(said, "hunter2") || !strings.Contains(said, "/keys") || !s.issuer.asked[j.KeysURL] {
				t.Errorf("it has asked %v, and says %s", s.issuer.asked, said)
			}
		}
	})
}

// TestTwoRulesOfOneIssuer: a good token of one rule is no failure at the other one, and does not wait for its issuer.
func TestTwoRulesOfOneIssuer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fromFile := func(name string, k signer) *TokenRule {
			j := usual()
			j.KeysFile = name
			file, _ := json.Marshal(k.jwk)
			return newScene(t, j, file).rules[0]
		}
		first, published, last := newSigner("first"), newSigner("published"), newSigner("")
		s := newScene(t, usual(), nil, published)
		s.gate = NewGate(20, 5)
		s.rules = []*TokenRule{fromFile("first", first), s.rules[0], fromFile("last", last)}
		s.want(t, published.sign(nil), "acme")
		for _, k := range []signer{first, published, last} {
			for i := range 10 {
				if got := s.checkFrom(99, k.sign(nil)); got != "acme" || s.issuer.fetches != 1 {
					t.Fatalf("token %d of the key %q: %s, after %d fetches", i, k.jwk.Kid, got, s.issuer.fetches)
				}
			}
		}
		next := newSigner("next")
		s.issuer.set(false, next)
		s.want(t, next.sign(nil), "acme")
		s.want(t, published.sign(nil), "signature")

		s.rules[2].Audiences = []string{"other"}
		s.want(t, last.sign(nil), "audience")
		if s.gate.ahead(s.clients.Load()*0x9e3779b97f4a7c15) < -int64(suspectFor) {
			t.Error("a key of a rule that refuses the token has kept it from counting as a failure")
		}
	})
}

func TestDiscoveryWithoutKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newSigner("1")
		s := newScene(t, usual(), nil, k)
		s.issuer.hasNoURI = true
		s.want(t, k.sign(nil), "has no jwks_uri")
	})
}

// TestOrderOfRulesAfterNewKey: a token that fits two rules belongs to the first, also if the second knows its key earlier.
func TestOrderOfRulesAfterNewKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := newSigner("old"), newSigner("next")
		s := newScene(t, tenant.JWT{Issuer: issuerURL, Claim: "acts_for"}, nil, old)
		s.rules = append(s.rules, newScene(t, tenant.JWT{Issuer: issuerURL, Claim: "org", KeysURL: issuerURL + "/keys"}, nil).rules[0])
		s.rules[1].client.Transport = s.issuer
		for _, k := range []signer{old, next} {
			s.issuer.set(false, old, k)
			s.want(t, k.sign(nil), "acme")
			s.want(t, k.sign(fields{"acts_for": "beta"}), "beta")
		}
	})
}

// TestNewKeyBesideSecret: a token with a new key is no failure because a later rule has a secret.
func TestNewKeyBesideSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next, j := newSigner("old"), newSigner("next"), usual()
		j.KeysFile = "secret"
		file, _ := json.Marshal(jwk{Kty: "oct", K: b64(make([]byte, 32))})
		s := newScene(t, usual(), nil, old)
		s.gate, s.rules = NewGate(20, 1), append(s.rules, newScene(t, j, file).rules[0])
		s.want(t, old.sign(nil), "acme")
		s.issuer.set(false, next)
		s.want(t, next.sign(nil), "acme")
		if s.gate.ahead(s.clients.Load()*0x9e3779b97f4a7c15) > -int64(suspectFor) {
			t.Error("it has counted as a failure")
		}
	})
}

// countedDirectory counts its lookups.
type countedDirectory struct {
	tenant.Directory
	lookups int
}

func (d *countedDirectory) Lookup(name []byte, now int64) (tenant.Facts, tenant.Outcome) {
	d.lookups++
	return d.Directory.Lookup(name, now)
}

// TestLaterRuleAsksNobody: a token that the first rule accepts does not depend on the directory of a later one.
func TestLaterRuleAsksNobody(t *testing.T) {
	k := newSigner("k")
	file, _ := json.Marshal(k.jwk)
	s := newScene(t, tenant.JWT{Issuer: issuerURL + "/staff", Claim: "org", KeysFile: "staff"}, file)
	s.rules = append(s.rules, newScene(t, tenant.JWT{Issuer: issuerURL + "/" + placeholder}, nil).rules[0])
	list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1}}, nil)
	directory := &countedDirectory{Directory: list}
	s.tenants, _ = tenant.NewResolver(tenant.Config{}, directory)
	s.want(t, k.sign(fields{"iss": issuerURL + "/staff"}), "acme")
	if directory.lookups > 0 {
		t.Errorf("%d lookups", directory.lookups)
	}
}
