package demo

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// This file has the API of the demo, whose tenants come from keys and tokens.

const (
	apiHost, apiDomain, apiMember = "api.example.com", "api.domain", "api1"
	apiRate                       = 5
)

// apiConf is a service in confText.
const apiConf = `  api:
    hosts: [` + apiHost + `]
    identify:
      - api_key: {header: X-Api-Key}
      - jwt: {issuer: "https://login.example.com", audience: api, claim: org, keys_file: issuer.json, claim_headers: {X-User: sub}}
    credential: required
    limits: {tenant_rate: {{.APIRate}}}
    domains:
      ` + apiDomain + `: {}
`

// api is the member and the clients of the API.
type api struct {
	port       int
	key, token string // of sharedTenant and of jetTenant
}

// writeFiles writes what the load balancers need, and the headers of the two clients.
func (a *api) writeFiles(dir string) (err error) {
	public, private, _ := ed25519.GenerateKey(nil) // never fails
	a.key = "jw_" + rand.Text()
	a.token, err = jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{"iss": "https://login.example.com", "aud": "api", "org": jetTenant, "sub": "ann",
		"exp": time.Now().AddDate(0, 1, 0).Unix()}).SignedString(private)
	for name, text := range map[string]string{
		"issuer.json":  fmt.Sprintf(`{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "demo", "x": %q}]}`, base64.RawURLEncoding.EncodeToString(public)),
		"api-keys.csv": fmt.Sprintf("tenant,sha256,name,created\n%s,%s,demo,", sharedTenant, a.keyHash()),
		"key.txt":      "X-Api-Key: " + a.key,
		"token.txt":    "Authorization: Bearer " + a.token,
	} {
		err = cmp.Or(err, os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600))
	}
	return err
}

func (a *api) keyHash() string { return fmt.Sprintf("%x", sha256.Sum256([]byte(a.key))) }

// startAPI starts the member of the API. It is a static one, so it has no agent.
func (t *topology) startAPI(ps *processes) error {
	t.ports.release(t.api.port)
	_, err := ps.start(apiMember, "demo", "app", "--name", apiMember, "--domain", apiDomain, "--port", strconv.Itoa(t.api.port))
	return err
}

func (t *topology) printAPI(out io.Writer, ps *processes) {
	fmt.Fprintf(out, "domain %s, whose tenants come from keys and tokens:\n  %-8s pid %-7d static member %s:%d\n", apiDomain, apiMember, ps.pid(apiMember), loopback, t.api.port)
}

func (t *topology) printAPICommands(out io.Writer) {
	b, key, token := &t.balancers[0], filepath.Join(t.dir, "key.txt"), filepath.Join(t.dir, "token.txt")
	curl := fmt.Sprintf("curl -H 'Host: %s' 'http://%s:%d/", apiHost, loopback, b.HTTP)
	fmt.Fprintf(out, "  %s'   # the API without a credential: 401\n", curl)
	fmt.Fprintf(out, "  %s' -H @%s   # with a token of %s\n", curl, token, jetTenant)
	fmt.Fprintf(out, "  %s[1-9]' -H @%s   # with a key of %s, which may send %d requests per second\n", curl, key, sharedTenant, apiRate)
	fmt.Fprintf(out, "  %s explain GET http://%s/ -H @%s -c %s   # each check of the token\n",
		t.command(), apiHost, token, t.confPath(b))
	fmt.Fprintf(out, "  %s tenants key revoke %.12s -c %s   # the key ends on both load balancers\n", t.command(), t.api.keyHash(), t.confPath(b))
}

// checkAPI checks keys and tokens, and revokes the key at one load balancer.
func (k *checks) checkAPI(context.Context) error {
	a, first, second := &k.topology.api, &k.topology.balancers[0], &k.topology.balancers[1]
	f := func(what string, b *balancer, header [2]string, expected string) {
		r, err := k.client.ask(request{port: b.HTTP, host: apiHost, path: "/", header: header})
		seen := responderText(r)
		if err != nil {
			seen = err.Error()
		} else if r.status == 200 {
			seen = r.Headers["X-Tenant-Name"] + " by " + r.Headers["X-Tenant-Proof"]
		}
		k.printResult(what, expected, seen)
	}
	key := [2]string{"X-Api-Key", a.key}
	f("API without a credential", first, [2]string{}, "401 credential_required")
	f("API with a token", first, [2]string{"Authorization", "Bearer " + a.token}, jetTenant+" by jwt")
	f("API with a wrong signature", first, [2]string{"Authorization", "Bearer " + a.token[:len(a.token)-8] + "AAAAAAAA"}, "401 invalid_credential")
	f("API with a key", second, key, sharedTenant+" by api_key")
	if _, err := k.client.runCommand(first, "tenants", "key", "revoke", a.keyHash(), "-c", k.topology.confPath(first)); err != nil {
		return err
	}
	f("key revoked at the other load balancer", second, key, "401 invalid_credential")
	return nil
}
