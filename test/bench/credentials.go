//go:build linux

package main

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"
	"sync"
)

// benchIssuer returns the public key of an issuer, and a token of tenant0 of a usual size.
var benchIssuer = sync.OnceValues(func() (public, token string) {
	private, _ := rsa.GenerateKey(rand.Reader, 2048) // none of these fails
	der, _ := x509.MarshalPKIXPublicKey(&private.PublicKey)
	b64 := base64.RawURLEncoding.EncodeToString
	signed := b64([]byte(`{"alg":"RS256","typ":"JWT","kid":"1"}`)) + "." +
		b64(fmt.Appendf(nil, `{"iss":"https://id.test","aud":"api","org":"tenant0","exp":4102444800,"sub":%q,"scope":%q}`, rand.Text(), strings.Repeat("read:items ", 15)))
	sum := sha256.Sum256([]byte(signed))
	signature, _ := rsa.SignPKCS1v15(nil, private, crypto.SHA256, sum[:])
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})), signed + "." + b64(signature)
})

// credentialPoints compares requests that are the same, and name their tenant in the path. In the first one of each
// group, nobody checks the credential.
func credentialPoints() []point {
	const haproxy = `http-request set-var(txn.token) http_auth_bearer
  http-request deny unless { var(txn.token),jwt_verify("RS256","issuer.pem") -m int 1 }
  http-request deny unless { var(txn.token),jwt_payload_query('$.iss') -m str https://id.test } { var(txn.token),jwt_payload_query('$.aud') -m str api }
  http-request set-var(txn.now) date
  http-request deny unless { var(txn.token),jwt_payload_query('$.exp','int'),sub(txn.now) -m int gt 0 }`
	with := func(group, name, fields, rule, haproxy string) point {
		p := newPoint("q", name)
		p.Group, p.Anew, p.Tenants, p.Load.Path, p.Load.Fields = group, true, 1000, "/t/tenant0/b100", fields+"\r\n"
		p.Feature = feature{Service: "identify: [" + rule + `{path: "/t/{tenant}/"}]`, HAProxy: haproxy, Credentials: true}
		if rule != "" {
			p.Feature.Service += "\n    credential: optional"
		}
		return p
	}
	_, token := benchIssuer()
	bearer, key := "Authorization: Bearer "+token, "X-Api-Key: "+benchKey(0)
	return []point{with("token", "a token that is not checked", bearer, "", "# no check"),
		with("token", "a known token", bearer, `{jwt: {issuer: "https://id.test", audience: api, claim: org, keys_file: issuer.pem}}, `, haproxy),
		with("key", "a key that is not checked", key, "", ""), with("key", "a known key", key, "{api_key: {}}, ", "")}
}

func benchKey(i int) string { return fmt.Sprintf("jw_%040d", i) }

// writeCredentials writes the key of the issuer, and an API key for each tenant.
func (s *setup) writeCredentials() error {
	public, _ := benchIssuer()
	s.HAProxy = strings.ReplaceAll(s.HAProxy, "issuer.pem", s.Dir+"/issuer.pem")
	if err := s.writeList("issuer.pem", 1, func(int) string { return public }); err != nil {
		return err
	}
	return s.writeList("api-keys.csv", s.Tenants, func(i int) string { return fmt.Sprintf("tenant%d,%x", i, sha256.Sum256([]byte(benchKey(i)))) })
}
