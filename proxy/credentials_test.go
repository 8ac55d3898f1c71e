package proxy

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// credentialRunner returns a function that runs the filters for a request, and returns the tenant or the reason of a refusal.
func credentialRunner(t testing.TB, rules filter.Identify, headers, subject string) func() string {
	return credentialRunnerWith(t, rules, headers, subject, func(*filter.Runner) {})
}

// credentialRunnerWith calls passed for a request that is not refused.
func credentialRunnerWith(t testing.TB, rules filter.Identify, headers, subject string, passed func(*filter.Runner)) func() string {
	chains := filter.NewSet(testLog()).Prepare(func(string) ([]byte, error) {
		return []byte(`{"keys": [{"kty": "oct", "k": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"}]}`), nil
	})
	return credentialRunnerIn(t, chains, rules, headers, subject, passed)
}

func credentialRunnerIn(t testing.TB, chains *filter.Chains, rules filter.Identify, headers, subject string, passed func(*filter.Runner)) func() string {
	if err := chains.Add(balancer.ClusterID{}, filter.Config{Identify: rules}.Entries()); err != nil {
		t.Fatal(err)
	}
	var routing balancer.Config
	chains.Fill(&routing)
	list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 42}}, nil)
	tenants, _ := tenant.NewResolver(tenant.Config{}, list)
	keys, _ := tenant.ReadKeys(fmt.Sprintf("acme,%x\n", sha256.Sum256([]byte("k"))))
	tenants.SetCredentials(tenant.Credentials{Keys: keys, Revoked: &tenant.RevokedKeys{}})
	var r request
	if err := r.head.Parse([]byte("GET / HTTP/1.1\r\nHost: a.test\r\n"+headers+"\r\n"), &http1.Rules{FieldsMax: 10}); err != 0 {
		t.Fatal(err)
	}
	f := new(filter.Runner)
	return func() string {
		defer f.End()
		f.Request, f.Tenants, f.CertSubject, f.Now = &r.head, tenants, subject, time.Now()
		f.Begin(routing.Filters.(*filter.Chain), nil)
		_, name, _ := f.RunEarly()
		if refusal := f.RunRouted(); refusal != nil {
			return refusal.Reason
		}
		if f.RunRequest(); f.HasCredential() != (name != "") {
			t.Errorf("%q: HasCredential is wrong", headers)
		}
		passed(f)
		return name
	}
}

// TestTokenKeysEndWithoutAReload: also for a token that is remembered. New keys wait for the reload.
func TestTokenKeysEndWithoutAReload(t *testing.T) {
	secret := func(name rune) []byte { return []byte(strings.Repeat(string(name), 32)) }
	var file string
	write := func(names string) {
		var keys []string
		for _, name := range names {
			keys = append(keys, fmt.Sprintf(`{"kty": "oct", "k": %q}`, base64.RawURLEncoding.EncodeToString(secret(name))))
		}
		file = `{"keys": [` + strings.Join(keys, ",") + "]}"
	}
	write("ab")
	set := filter.NewSet(testLog())
	chains := set.Prepare(func(string) ([]byte, error) { return []byte(file), nil })
	rules := filter.Identify{{JWT: &tenant.JWT{Issuer: "app", Audiences: []string{"api"}, Claim: "org", Header: "Authorization", KeysFile: "keys"}}}
	runs := map[rune]func() string{}
	for _, name := range "abc" {
		token, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"iss": "app", "aud": "api", "org": "acme", "exp": time.Now().Add(time.Hour).Unix()}).SignedString(secret(name))
		runs[name] = credentialRunnerIn(t, chains, rules, "Authorization: Bearer "+token+"\r\n", "", func(*filter.Runner) {})
	}
	set.Commit(chains)
	f := func(good string) {
		t.Helper()
		set.FollowUsers()
		for name, run := range runs {
			if got := run(); (got == "acme") != strings.ContainsRune(good, name) {
				t.Errorf("%s: the key %c gives %q", file, name, got)
			}
		}
	}
	f("ab")
	write("bc")
	f("b")
	file = file[:20] // while it is written
	f("b")
	file = ""
	f("b")
	write("")
	f("")
	write("ab")
	f("ab")
}

func TestKnownCredentialsAllocateNothing(t *testing.T) {
	token, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"iss": "app", "aud": "api", "org": "acme", "sub": "ann", "exp": time.Now().Add(time.Hour).Unix()}).SignedString(make([]byte, 32))
	rules := filter.Identify{{APIKey: &tenant.APIKey{Header: "X-Api-Key"}},
		{JWT: &tenant.JWT{Issuer: "app", Audiences: []string{"api"}, Claim: "org", Header: "Authorization", Cookie: "s", KeysFile: "keys", ClaimHeaders: map[string]string{"X-User": "sub"}}}}
	for headers, want := range map[string]string{"": "", "X-Api-Key: k\r\n": "acme", "Authorization: Bearer " + token + "\r\n": "acme", "Cookie: s=" + token + "\r\n": "acme"} {
		run := credentialRunner(t, rules, headers, "")
		if got, n := run(), testing.AllocsPerRun(10, func() { run() }); got != want || n > 0 && !raceEnabled {
			t.Errorf("%.20q: %q with %g allocations", headers, got, n)
		}
	}
}

// TestBearerInCookie: applications that keep the value of Authorization in a cookie quote or escape it.
func TestBearerInCookie(t *testing.T) {
	token, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"iss": "app", "aud": "api", "org": "acme", "exp": time.Now().Add(time.Hour).Unix()}).SignedString(make([]byte, 32))
	rules := filter.Identify{{JWT: &tenant.JWT{Issuer: "app", Audiences: []string{"api"}, Claim: "org", Header: "Authorization", Cookie: "s", KeysFile: "keys"}}}
	f := func(value, want string) {
		t.Helper()
		if got := credentialRunner(t, rules, "Cookie: s="+value+"\r\n", "")(); got != want {
			t.Errorf("%.20q: %q, want %q", value, got, want)
		}
	}
	f("Bearer "+token, "acme")
	f(`"Bearer `+token+`"`, "acme")
	f("Bearer%20"+token, "acme")
	f("bearer+"+token, "acme")
	f("Bearer%20", "invalid_credential")
	f("Bearer "+token+"A", "invalid_credential")
	f("Bearer "+token+" s=a.b.c", "invalid_credential")
	f("Bearer a.b.c "+token, "invalid_credential")
}

// TestUserOfAToken: fresh tokens get no more turns.
func TestUserOfAToken(t *testing.T) {
	userOf := func(issuer, subject string, id int) (user string) {
		token, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"iss": issuer, "aud": "api", "org": "acme", "sub": subject, "jti": id, "exp": time.Now().Add(time.Hour).Unix()}).SignedString(make([]byte, 32))
		rules := filter.Identify{{JWT: &tenant.JWT{Issuer: issuer, Audiences: []string{"api"}, Claim: "org", Header: "Authorization", KeysFile: "keys"}}}
		credentialRunnerWith(t, rules, "Authorization: Bearer "+token+"\r\n", "", func(f *filter.Runner) { user = string(f.User()) })()
		return user
	}
	ann := userOf("app", "ann", 1)
	if ann != userOf("app", "ann", 2) || ann == userOf("app", "bob", 1) || ann == userOf("other", "ann", 1) {
		t.Error("the user is not the subject with its issuer")
	}
	if userOf("app", "", 1) == userOf("app", "", 2) {
		t.Error("tokens without a subject are one user")
	}
}

// TestCredentialWithoutScheme: a member could take it for a checked one.
func TestCredentialWithoutScheme(t *testing.T) {
	tokens := filter.Identify{{JWT: &tenant.JWT{Issuer: "app", Audiences: []string{"api"}, Claim: "org", Header: "Authorization", KeysFile: "keys"}}}
	keys := filter.Identify{{APIKey: &tenant.APIKey{Header: "Authorization"}}}
	for _, c := range []struct {
		rules       filter.Identify
		value, want string
	}{{tokens, "eyJ.e30.x", "invalid_credential"}, {keys, "k", "acme"}, {keys, "other", "invalid_credential"}} {
		if got := credentialRunner(t, c.rules, "Authorization: "+c.value+"\r\n", "")(); got != c.want {
			t.Errorf("%s: got %q, want %q", c.value, got, c.want)
		}
	}
}

func TestTenantOfCertificate(t *testing.T) {
	for subject, want := range map[string]string{"": "", "CN=ann,O=Acme,C=DE": "acme", "CN=ann+O=acme": "acme", `CN=a\\,O=acme`: "acme",
		`CN=ann\,O=acme`: "invalid_credential", "O=acme,O=beta": "invalid_credential", "O=Acme Inc": "invalid_credential", "OU=acme": "invalid_credential"} {
		if got := credentialRunner(t, filter.Identify{{ClientCert: &tenant.ClientCert{Attribute: "O"}}}, "", subject)(); got != want {
			t.Errorf("%s: got %q, want %q", subject, got, want)
		}
	}
}

func BenchmarkKnownCredential(b *testing.B) {
	token, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"iss": "app", "aud": "api", "org": "acme", "pad": make([]byte, 320), "exp": time.Now().Add(time.Hour).Unix()}).SignedString(make([]byte, 32))
	rules := filter.Identify{{APIKey: &tenant.APIKey{Header: "X-Api-Key"}}, {JWT: &tenant.JWT{Issuer: "app", Audiences: []string{"api"}, Claim: "org", Header: "Authorization", KeysFile: "keys"}}}
	for name, headers := range map[string]string{"none": "", "key": "X-Api-Key: k\r\n", "token": "Authorization: Bearer " + token + "\r\n"} {
		b.Run(name, func(b *testing.B) {
			for run := credentialRunner(b, rules, headers, ""); b.Loop(); {
				run()
			}
		})
	}
}
