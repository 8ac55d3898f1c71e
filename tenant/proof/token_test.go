package proof

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/rs/zerolog"

	"jetway/tenant"
)

const issuerURL = "https://id.test"

func b64(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// signer is a key of an issuer.
type signer struct {
	jwk     jwk
	method  jwt.SigningMethod
	private any
}

func newSigner(kid string) signer {
	public, private, _ := ed25519.GenerateKey(nil)
	return signer{jwk{Kty: "OKP", Crv: "Ed25519", Kid: kid, X: b64(public)}, jwt.SigningMethodEdDSA, private}
}

type fields = map[string]any

// sign returns a good token with these changes; nil removes a claim.
func (s signer) sign(changes fields, header ...fields) string {
	claims := jwt.MapClaims{"iss": issuerURL, "aud": "api", "org": "acme", "exp": time.Now().Add(time.Hour).Unix(), "jti": rand.Text()}
	maps.Copy(claims, changes)
	maps.DeleteFunc(claims, func(_ string, v any) bool { return v == nil })
	token := jwt.NewWithClaims(s.method, claims)
	if s.jwk.Kid != "" {
		token.Header["kid"] = s.jwk.Kid
	}
	for _, h := range header {
		maps.Copy(token.Header, h)
	}
	text, err := token.SignedString(s.private)
	if err != nil {
		panic(err)
	}
	return text
}

// issuer is all issuers in the world.
type issuer struct {
	mu       sync.Mutex
	keys     []jwk
	isDown   bool
	delay    time.Duration
	hasNoURI bool // its configuration does not say where the keys are
	fetches  int
	asked    map[string]bool
}

func (i *issuer) set(isDown bool, keys ...signer) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.isDown, i.keys = isDown, nil
	for _, k := range keys {
		i.keys = append(i.keys, k.jwk)
	}
}

func (i *issuer) RoundTrip(r *http.Request) (*http.Response, error) {
	if time.Sleep(i.delay); r.Context().Err() != nil {
		return nil, r.Context().Err()
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.asked[r.URL.String()] = true; i.isDown {
		i.mu.Unlock()
		<-r.Context().Done()
		i.mu.Lock()
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	if name, ok := strings.CutSuffix(r.URL.String(), "/.well-known/openid-configuration"); ok && i.hasNoURI {
		json.NewEncoder(w).Encode(fields{"issuer": name})
	} else if ok {
		json.NewEncoder(w).Encode(fields{"issuer": name, "jwks_uri": name + "/keys"})
	} else {
		i.fetches++
		json.NewEncoder(w).Encode(fields{"keys": i.keys})
	}
	return w.Result(), nil
}

// scene is a load balancer with one rule.
type scene struct {
	*Tokens
	issuer  *issuer
	tenants *tenant.Resolver
	clients atomic.Uint64
	named   string // the tenant in the host or path of its requests
}

func newScene(t *testing.T, j tenant.JWT, file []byte, keys ...signer) *scene {
	t.Helper()
	s := &scene{issuer: &issuer{asked: map[string]bool{}}}
	s.issuer.set(false, keys...)
	if j.Audiences == nil && j.Required == nil {
		j.Audiences = []string{"api"}
	}
	rule, err := NewTokenRule(&j, file, nil)
	if err != nil {
		t.Fatal(err)
	}
	rule.client.Transport = s.issuer
	s.Tokens = NewTokens([]*TokenRule{rule}, NewIssuers(zerolog.Nop()), NewGate(20, 200))
	list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1}, {Name: "beta", ID: 2}}, nil)
	s.tenants, _ = tenant.NewResolver(tenant.Config{}, list)
	ids, err := tenant.ReadIssuerIDs("name,org\nacme,org_A1 77\nbeta,org_B2\n", "org", nil)
	if err != nil {
		t.Fatal(err)
	}
	s.tenants.SetCredentials(tenant.Credentials{IssuerIDs: ids})
	return s
}

// run starts the work in the background, within synctest.
func (s *scene) run(t *testing.T) {
	go s.Run(t.Context())
	go s.issuers.Run(t.Context())
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for the last fetch
}

// checkFrom returns the tenant of a token, or the error.
func (s *scene) checkFrom(client uint64, token string) string {
	q := &Request{Tenants: s.tenants, Client: client * 0x9e3779b97f4a7c15, Now: time.Now()}
	name, good, err := s.Check([]byte(token), q)
	if err == nil && good.NeedsChoice(s.tenants) {
		name, err = good.Choose([]byte(s.named), q)
	}
	if err == nil && name == "" {
		return "without a tenant"
	}
	if _, isInvalid := err.(Invalid); err != nil && !isInvalid {
		return "undecided: " + err.Error()
	} else if err != nil {
		return err.Error()
	}
	return name
}

func (s *scene) want(t *testing.T, token, want string) {
	t.Helper()
	if got := s.checkFrom(s.clients.Add(1), token); !strings.Contains(got, want) || tenant.ValidName(got) && got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func usual() tenant.JWT { return tenant.JWT{Issuer: issuerURL, Claim: "org"} }

func TestBadTokens(t *testing.T) {
	private, _ := rsa.GenerateKey(rand.Reader, 2048)
	good := signer{jwk{Kty: "RSA", Kid: "r", N: b64(private.N.Bytes()), E: "AQAB"}, jwt.SigningMethodRS256, private}
	der, _ := x509.MarshalPKIXPublicKey(&private.PublicKey)
	public := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	published := signer{jwk{Kty: "oct", Kid: "s", K: b64(der)}, jwt.SigningMethodHS256, der}
	synctest.Test(t, func(t *testing.T) {
		fromFile, other := usual(), newSigner("r")
		fromFile.KeysFile = "keys.pem"
		for _, s := range []*scene{newScene(t, usual(), nil, good, published), newScene(t, fromFile, public)} {
			token, now := good.sign(nil), time.Now().Unix()
			s.want(t, token, "acme")
			parts, forBeta := strings.Split(token, "."), strings.Split(good.sign(fields{"org": "beta"}), ".")
			for _, c := range [][2]string{
				{parts[0] + "." + parts[1] + ".", "malformed"}, {parts[0] + "." + parts[1], "malformed"}, {"", "malformed"}, {token + ".x", "malformed"},
				{token + "==", "padding"}, {parts[0] + "=." + parts[1] + "." + parts[2], "padding"},
				{parts[0] + "." + forBeta[1] + "." + parts[2], "signature"}, {other.sign(nil), "signature"},
				{b64([]byte(`{"alg":"none"}`)) + "." + parts[1] + ".", "algorithm"}, {b64([]byte(`{"alg":"NoNe"}`)) + "." + parts[1] + "." + parts[2], "algorithm"},
				{signer{good.jwk, jwt.SigningMethodHS256, public}.sign(nil), "signature"}, {signer{good.jwk, jwt.SigningMethodHS256, der}.sign(nil), "signature"},
				{published.sign(nil), "signature"},
				{good.sign(fields{"exp": now}), "expired"}, {good.sign(fields{"exp": nil}), "no time"}, {good.sign(fields{"exp": "never"}), "no time"},
				{good.sign(fields{"nbf": now + 600}), "not valid yet"}, {good.sign(fields{"nbf": "now"}), "malformed"},
				{good.sign(fields{"iss": issuerURL + "/"}), "another issuer"}, {good.sign(fields{"iss": nil}), "another issuer"},
				{good.sign(fields{"aud": []string{"apis", "web"}}), "another audience"}, {good.sign(fields{"aud": nil}), "another audience"},
				{other.sign(nil, fields{"kid": "../x", "jwk": other.jwk, "jku": "https://other.test/keys", "x5u": "https://other.test/cert"}), "signature"},
				{good.sign(nil, fields{"crit": []string{"x"}}), "malformed"},
				{good.sign(fields{"pad": strings.Repeat("x", tokenBytesMax)}), "too long"},
			} {
				s.want(t, c[0], c[1])
			}
			for _, claim := range []any{nil, "", "a b", "../acme", "acme\r\nX: y", "\u212aelvin", true, []string{"acme", "beta"}, fields{}, strings.Repeat("a", 254)} {
				s.want(t, good.sign(fields{"org": claim}), "no tenant")
			}
			for address := range s.issuer.asked {
				if !strings.HasPrefix(address, issuerURL+"/") {
					t.Errorf("it asked %s", address)
				}
			}
			time.Sleep(time.Hour)
			s.want(t, token, "expired")
		}
	})
}

func TestAlgorithms(t *testing.T) {
	secret := []byte(strings.Repeat("s", 32))
	all := []signer{newSigner("e"), {jwk{Kty: "oct", K: b64(secret)}, jwt.SigningMethodHS256, secret}}
	for method, curve := range map[jwt.SigningMethod]elliptic.Curve{jwt.SigningMethodES256: elliptic.P256(), jwt.SigningMethodES384: elliptic.P384(), jwt.SigningMethodES512: elliptic.P521()} {
		private, _ := ecdsa.GenerateKey(curve, rand.Reader)
		point, _ := private.PublicKey.Bytes()
		all = append(all, signer{jwk{Kty: "EC", Crv: curve.Params().Name, X: b64(point[1 : len(point)/2+1]), Y: b64(point[len(point)/2+1:])}, method, private})
	}
	j := usual()
	j.KeysFile = "keys.json"
	for _, k := range all {
		file, _ := json.Marshal(fields{"keys": []any{fields{"kty": 5}, k.jwk}})
		newScene(t, j, file).want(t, k.sign(nil), "acme")
	}
	for _, k := range []jwk{{Kty: "oct", K: b64(secret[1:])}, {Kty: "RSA", N: b64(secret), E: "AQAB"}, {Kty: "oct", K: b64(secret), Use: "enc"}, {Kty: "oct", K: b64(secret), Alg: "RS256"}, {Kty: "EC", Crv: "P-256"}} {
		if keysOf([]jwk{k}, true) != nil {
			t.Errorf("%+v counts", k)
		}
	}
}

// TestNewerNameOfEdDSA: RFC 9864 calls it Ed25519, in keys and in tokens.
func TestNewerNameOfEdDSA(t *testing.T) {
	k, other, j := newSigner("e"), newSigner("e"), usual()
	k.jwk.Alg, j.KeysFile = "Ed25519", "keys.json"
	file, _ := json.Marshal(k.jwk)
	s := newScene(t, j, file)
	s.want(t, k.sign(nil, fields{"alg": "Ed25519"}), "acme")
	s.want(t, other.sign(nil, fields{"alg": "Ed25519"}), string(errSignature))
}

// TestSignOfCoordinate: a key counts if its numbers begin with a zero as their sign, as Java writes them.
func TestSignOfCoordinate(t *testing.T) {
	private, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	point, _ := private.PublicKey.Bytes()
	j := jwk{Kty: "EC", Crv: "P-256", X: b64(append([]byte{0}, point[1:33]...)), Y: b64(point[33:])}
	if !private.PublicKey.Equal(j.decode()) {
		t.Errorf("%+v %s", j, j.flaw())
	}
}

func TestClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newSigner("1")
		f := func(j tenant.JWT, claims fields, want string) *scene {
			t.Helper()
			s := newScene(t, j, nil, k)
			s.want(t, k.sign(claims), want)
			return s
		}
		f(usual(), fields{"org": []string{"ACME"}, "aud": []string{"web", "api"}, "nbf": time.Now().Unix() + 5}, "acme")
		f(tenant.JWT{Issuer: issuerURL, Claim: "https://app.example.com/org"}, fields{"https://app.example.com/org": "beta"}, "beta")
		f(tenant.JWT{Issuer: issuerURL, Claim: "/a~1b/name"}, fields{"a/b": fields{"name": "beta"}}, "beta")
		byID := tenant.JWT{Issuer: issuerURL, Claim: "org", IsIssuerID: true}
		f(byID, fields{"org": "org_B2"}, "beta")
		f(byID, fields{"org": 77}, "acme")
		f(byID, fields{"org": "org_b2"}, "no tenant")
		f(byID, nil, "no tenant")

		realms, entra := tenant.JWT{Issuer: issuerURL + "/realms/{tenant}"}, tenant.JWT{Issuer: issuerURL + "/{tenant}/v2.0", Claim: "tid", IsIssuerID: true}
		f(realms, fields{"iss": issuerURL + "/realms/beta"}, "beta")
		f(entra, fields{"iss": issuerURL + "/org_B2/v2.0", "tid": "org_B2"}, "beta")
		f(entra, fields{"iss": issuerURL + "/org_B2/v2.0", "tid": "org_A1"}, "no tenant")
		for _, realm := range []string{"nobody", "Acme", "acme/../x", "acme?", ""} {
			if s := f(realms, fields{"iss": issuerURL + "/realms/" + realm}, "another issuer"); len(s.issuer.asked) > 0 {
				t.Errorf("%q: it asked %v", realm, s.issuer.asked)
			}
		}
		// The key of one realm does not count for another.
		s, other := f(realms, fields{"iss": issuerURL + "/realms/acme"}, "acme"), newSigner("1")
		s.issuer.set(false, other)
		s.want(t, k.sign(fields{"iss": issuerURL + "/realms/beta"}), "signature")
	})
	r := TokenRule{JWT: &tenant.JWT{ClaimHeaders: map[string]string{"A": "text", "B": "list", "C": "comma", "D": "space", "E": "number", "F": "missing"}}}
	got := fmt.Sprint(r.headersOf(fields{"text": "a,b", "list": []any{"a", "b"}, "comma": []any{"a,admin"}, "space": "admin\n", "number": json.Number("12345678901234567890")}, &Request{}))
	if want := `[[A a,b] [B a,b] [C ["a,admin"]] [D "admin\n"] [E 12345678901234567890]]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRuleMistakes(t *testing.T) {
	for issuer, want := range map[string]string{"http://id.test": "plain HTTP", "http://127.0.0.1.id.test": "plain HTTP", "id.test": "no address", "https://{tenant}": "any host",
		"https://id.{tenant}/x": "any host", "https://id.test/{tenantid}": "placeholder", "http://127.0.0.1:1/x": "<nil>", "https://{tenant}.id.test": "<nil>"} {
		if _, err := NewTokenRule(&tenant.JWT{Issuer: issuer, Audiences: []string{"a"}, Claim: "c"}, nil, nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", issuer, err, want)
		}
	}
}

// TestRotation: a new key counts for its first token, although a flood of unknown keys causes fetches all the time.
func TestRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := newSigner("0")
		s := newScene(t, usual(), nil, old)
		s.run(t)
		first, begin, bad := old.sign(nil), time.Now(), newSigner("other").sign(nil)
		s.want(t, first, "acme")
		var flood sync.WaitGroup
		for i := range 300 {
			flood.Go(func() {
				time.Sleep(time.Duration(i) * 50 * time.Millisecond)
				s.want(t, bad, "signature")
			})
		}
		for i := range 10 {
			time.Sleep(333 * time.Millisecond)
			next := newSigner(fmt.Sprint(i + 1))
			s.issuer.set(false, old, next)
			s.want(t, next.sign(nil), "acme")
			s.want(t, old.sign(nil), "acme")
			old = next
		}
		flood.Wait()
		if s.issuer.fetches > int(time.Since(begin)/fetchInterval)+1 {
			t.Errorf("%d fetches in %s", s.issuer.fetches, time.Since(begin))
		}
		s.want(t, first, "signature") // it was remembered, but its key has gone
		for _, kid := range []string{old.jwk.Kid, "", ""} {
			time.Sleep(fetchInterval)
			old = newSigner(kid)
			s.issuer.set(false, old)
			s.want(t, old.sign(nil), "acme")
		}
		last := old.sign(nil)
		s.want(t, last, "acme")
		s.issuer.set(false, newSigner("new"))
		time.Sleep(refreshAfter + 2*retryAfter)
		s.want(t, last, "signature") // also if no token has the new key
	})
}

// TestIssuerDown: for ten minutes, and through a restart.
func TestIssuerDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, next := newSigner("1"), newSigner("2")
		s := newScene(t, usual(), nil, k)
		s.run(t)
		synctest.Wait()
		s.issuer.set(true)
		for i := range 120 {
			if i == 80 {
				var saved []SavedKeys
				text, _ := json.Marshal(s.issuers.Saved())
				json.Unmarshal(text, &saved)
				s = newScene(t, usual(), nil)
				s.issuer.set(true)
				s.issuers.Restore(saved)
				s.run(t)
				synctest.Wait()
			}
			begin := time.Now()
			if s.want(t, k.sign(nil), "acme"); time.Since(begin) > 0 {
				t.Errorf("request %d waited %s", i, time.Since(begin))
			}
			time.Sleep(5 * time.Second)
		}
		s.want(t, next.sign(nil), "undecided")
		s.want(t, newSigner("1").sign(nil), "signature")
		if w := s.issuers.Warnings(); len(w) != 1 {
			t.Errorf("warnings: %q", w)
		}
		s.issuer.set(false, k, next)
		s.want(t, next.sign(nil), "acme")
		if w := s.issuers.Warnings(); len(w) != 0 {
			t.Errorf("warnings: %q", w)
		}
	})
}

// TestKeysOfPeers: a load balancer that starts while the issuer is down has the keys of a peer.
func TestKeysOfPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newSigner("1")
		peer, s := newScene(t, usual(), nil, k), newScene(t, usual(), nil)
		s.issuer.set(true)
		s.issuers.AskPeers = func(_ context.Context, question []byte) [][]byte {
			answer, _ := peer.issuers.Answer(question)
			return [][]byte{nil, answer}
		}
		s.want(t, k.sign(nil), "undecided")
		peer.want(t, k.sign(nil), "acme")
		s.want(t, k.sign(nil), "acme")
		s.want(t, newSigner("1").sign(nil), "signature")
		time.Sleep(time.Minute) // for the last fetch
	})
}

func TestKeysFiles(t *testing.T) {
	const key = `{"kty": "OKP", "crv": "Ed25519", "x": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA+/A="}`
	for text, want := range map[string]string{key: "<nil>", `{"keys": [` + key + `]}`: "<nil>", "\n": "is empty", "{\"keys\": [\n" + key + ",\n]}": "mistake in line 3",
		"// ours\n" + key: "mistake in line 1", "{\"kty\": \"\\u1\"\n\n\n}": "mistake in line 1", `{"use": "enc", ` + key[1:]: `the use "enc"`, `{"alg": "RS256", ` + key[1:]: `the alg "RS256"`, `{"kty": "rsa"}`: `the kty "rsa"`,
		`{"kty": "RSA", "n": "AQAB", "e": "AQAB"}`: "17 bits", `{"kty": "oct", "k": "AQAB"}`: "too short", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY"})): "a private key"} {
		if _, err := parseKeysFile([]byte(text)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
	if list, _ := parseKeySet([]byte(`{"d": "AAAA", `+key[1:]), false); list.keys != nil || !strings.Contains(fmt.Sprint(list.ignored), "private part") {
		t.Errorf("a published private key: %+v", list)
	}
}

// TestFailuresAreLimited: neither other clients nor known tokens notice.
func TestFailuresAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newSigner("1")
		s := newScene(t, usual(), nil, k)
		known, bad, checked := k.sign(nil), newSigner("1").sign(nil), 0
		s.want(t, known, "acme")
		for range 300 {
			if s.checkFrom(99, bad) == errSignature.Error() {
				checked++
			}
		}
		if checked != 200 || s.checkFrom(99, known) != "acme" || !strings.Contains(s.checkFrom(99, k.sign(nil)), "too many") {
			t.Errorf("%d were checked", checked)
		}
		s.want(t, k.sign(nil), "acme")
		time.Sleep(time.Second)
		if got := s.checkFrom(99, k.sign(nil)); got != "acme" {
			t.Error(got)
		}
	})
}

// TestGateLanes: clients that have failed do not keep others waiting.
func TestGateLanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, busy := NewGate(100, 1000), atomic.Int64{}
		var flood sync.WaitGroup
		for client := range uint64(100) {
			g.Check(client<<32|client, func() bool { return false })
			flood.Go(func() {
				if _, err := g.Check(client<<32|client, func() bool { time.Sleep(time.Second); return false }); errors.Is(err, ErrBusy) {
					busy.Add(1)
				}
			})
		}
		synctest.Wait()
		begin := time.Now()
		if ok, err := g.Check(999<<32|999, func() bool { return true }); !ok || time.Since(begin) > 0 {
			t.Errorf("%v after %s", err, time.Since(begin))
		}
		if flood.Wait(); busy.Load() < 90 {
			t.Errorf("only %d were refused", busy.Load())
		}
	})
}

func TestMemoIsBounded(t *testing.T) {
	for _, size := range []int{0, 4000} {
		m, kept := NewMemo[int](256), 0
		for i := range 5000 {
			m.Put(m.Digest(fmt.Append(nil, i)), i, size, time.Unix(0, 0), time.Unix(0, int64(10+i)))
		}
		for i := range 5000 {
			if v := m.Get(m.Digest(fmt.Append(nil, i)), 5); v != nil {
				if kept++; *v != i || m.Get(m.Digest(fmt.Append(nil, i)), int64(10+i)) != nil {
					t.Errorf("%d: got %d, or it has not ended", i, *v)
				}
			}
		}
		if kept < 10 || kept > 256 || kept*(size+memoEntryBytes) > 256*memoSlotBytes {
			t.Errorf("%d of size %d are kept", kept, size)
		}
	}
}

// A refusal of a certificate that had expired by a wrong clock must not last, nor a token that began by it.
func TestMemoForgetsAfterClockWasSetBack(t *testing.T) {
	m, now := NewMemo[int](4), time.Now()
	m.Put(Digest{}, 1, 0, now, now.Add(time.Minute))
	for earlier, want := range map[time.Duration]bool{gateWait: true, time.Hour: false} {
		if has := m.Get(Digest{}, now.Add(-earlier).UnixNano()) != nil; has != want {
			t.Errorf("%s earlier, it has the result: %v", earlier, has)
		}
	}
}

// TestMissingClaims: explain says why a header gets no value.
func TestMissingClaims(t *testing.T) {
	r := TokenRule{JWT: &tenant.JWT{ClaimHeaders: map[string]string{"X-Mail": "email", "X-Roles": "realm.roles", "X-User": "sub"}}}
	var notes []string
	r.headersOf(map[string]any{"sub": "ann", "realm": map[string]any{"roles": "admin"}}, &Request{Notes: &notes})
	const want = `X-Mail: "email" is missing; the token has "realm sub"` + "\n" + `X-Roles: "realm.roles" is missing; write the nested claim as "/realm/roles"`
	if got := strings.Join(notes, "\n"); got != want {
		t.Error(got)
	}
}

// TestHeavyTokens: tokens that anybody can write take little memory while they wait for their check.
func TestHeavyTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newSigner("1")
		s := newScene(t, usual(), nil, k)
		nested := func(n int) json.RawMessage { return []byte(strings.Repeat("[", n) + strings.Repeat("]", n)) }
		s.want(t, k.sign(fields{"x": nested(31), "text": `"` + strings.Repeat("[", 99) + `\`}), "acme")
		s.want(t, k.sign(fields{"x": nested(32)}), "too deeply")
		s.want(t, k.sign(nil, fields{"x": nested(32)}), "too deeply")

		objects := fields{"x": make([]struct{}, 3000)}
		unknown := newSigner("2").sign(objects)
		var all sync.WaitGroup
		var refused atomic.Int32
		for range 20 { // they wait for the next fetch of the keys
			all.Go(func() {
				if strings.Contains(s.checkFrom(s.clients.Add(1), unknown), ErrBusy.Error()) {
					refused.Add(1)
				}
			})
			synctest.Wait()
		}
		s.want(t, k.sign(nil), "acme")
		if all.Wait(); refused.Load() == 0 {
			t.Error("all have waited")
		}
		s.want(t, k.sign(objects), "acme")
	})
}
