package proof

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"sync/atomic"

	"jetway/internal/problem"
)

// key is a key that checks signatures.
type key struct {
	jwk        jwk              // zero if it is from PEM
	public     crypto.PublicKey // or the bytes of a secret
	algorithms []string         // the kind of the key decides, never the token
	removed    atomic.Bool      // the issuer no longer has it
}

// jwk is what counts of a key in JSON (RFC 7517, 7518 and 8037).
type jwk struct {
	Kty string `json:"kty"`
	Kid string `json:"kid,omitempty"`
	Use string `json:"use,omitempty"`
	Alg string `json:"alg,omitempty"`
	Crv string `json:"crv,omitempty"`
	N   string `json:"n,omitempty"`
	E   string `json:"e,omitempty"`
	X   string `json:"x,omitempty"`
	Y   string `json:"y,omitempty"`
	K   string `json:"k,omitempty"`
}

const (
	keysMax     = 100 // of one issuer
	usableKeys  = "RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519"
	secretBytes = 32 // at least (RFC 7518, 3.2)
)

// newKey returns nil for a key that Jetway does not use.
func newKey(j jwk, public crypto.PublicKey) *key {
	k := &key{jwk: j, public: public}
	switch p := public.(type) {
	case *rsa.PublicKey:
		if bits := p.N.BitLen(); bits >= 2048 && bits <= 8192 {
			k.algorithms = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}
		}
	case *ecdsa.PublicKey:
		k.algorithms = map[int][]string{256: {"ES256"}, 384: {"ES384"}, 521: {"ES512"}}[p.Params().BitSize]
	case ed25519.PublicKey:
		if len(p) == ed25519.PublicKeySize {
			k.algorithms = []string{"EdDSA"}
		}
	case []byte:
		if len(p) >= secretBytes {
			k.algorithms = []string{"HS256", "HS384", "HS512"}
		}
	}
	k.algorithms = slices.DeleteFunc(k.algorithms, func(a string) bool {
		return j.Alg != "" && j.Alg != a && (j.Alg != "Ed25519" || a != "EdDSA")
	})
	if len(k.algorithms) == 0 || j.Use != "" && j.Use != "sig" {
		return nil
	}
	return k
}

// decode returns nil for a key that is invalid or of an unknown kind.
func (j *jwk) decode() crypto.PublicKey {
	field := func(s string) []byte {
		b, err := base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(s)) // some issuers use plain base64
		if err != nil {
			return nil
		}
		return b
	}
	curve := map[string]elliptic.Curve{"P-256": elliptic.P256(), "P-384": elliptic.P384(), "P-521": elliptic.P521()}[j.Crv]
	switch {
	case j.Kty == "RSA" && len(field(j.E)) <= 4:
		return &rsa.PublicKey{N: new(big.Int).SetBytes(field(j.N)), E: int(new(big.Int).SetBytes(field(j.E)).Int64())}
	case j.Kty == "EC" && curve != nil:
		point, size := []byte{4}, (curve.Params().BitSize+7)/8
		for _, b := range [][]byte{field(j.X), field(j.Y)} { // some issuers leave zeros at the beginning out
			point = append(append(point, make([]byte, max(size-len(b), 0))...), b...)
		}
		if p, err := ecdsa.ParseUncompressedPublicKey(curve, point); err == nil {
			return p
		}
	case j.Kty == "OKP" && j.Crv == "Ed25519":
		return ed25519.PublicKey(field(j.X))
	case j.Kty == "oct":
		return field(j.K)
	}
	return nil
}

// keysOf returns the keys that Jetway can use. A secret that is published is none.
func keysOf(list []jwk, withSecrets bool) (keys []*key) {
	for _, j := range list {
		if k := newKey(j, j.decode()); k != nil && (withSecrets || j.Kty != "oct") {
			keys = append(keys, k)
		}
	}
	return keys
}

// flaw says why Jetway does not use a key.
func (j *jwk) flaw() string {
	public := j.decode()
	switch p, isRSA := public.(*rsa.PublicKey); {
	case j.Use != "" && j.Use != "sig":
		return fmt.Sprintf("has the use %.40q", j.Use)
	case newKey(jwk{}, public) != nil:
		return fmt.Sprintf("has the alg %.40q, which is not for its kty", j.Alg)
	case isRSA && p.N.Sign() > 0 && p.E > 0:
		return fmt.Sprintf("has %d bits", p.N.BitLen())
	case !slices.Contains([]string{"RSA", "EC", "OKP", "oct"}, j.Kty):
		return fmt.Sprintf("has the kty %.40q", j.Kty)
	}
	return "has a value that is missing, too short, unknown or not in base64url"
}

// parseKeySet parses a JWKS, or one JWK. Its error continues a sentence that begins with the file or address.
func parseKeySet(data []byte, withSecrets bool) ([]*key, error) {
	const expected = `JSON such as {"keys": [...]}, with at most 100 keys`
	var set struct {
		Keys []json.RawMessage
		Kty  string
	}
	err := json.Unmarshal(data, &set)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return nil, problem.New(fmt.Sprintf("is no set of keys: its JSON has a mistake in line %d", 1+bytes.Count(data[:syntax.Offset], []byte("\n"))), expected)
	} else if err != nil || len(set.Keys) > keysMax {
		return nil, problem.New("is no set of keys", expected)
	} else if set.Kty != "" {
		set.Keys = append(set.Keys, data)
	}
	var list []jwk
	for _, raw := range set.Keys {
		var j jwk
		if json.Unmarshal(raw, &j) == nil { // one odd key must not hide the others
			list = append(list, j)
		}
	}
	if keys := keysOf(list, withSecrets); len(keys) > 0 {
		return keys, nil
	}
	what, want := "has no key for signatures", usableKeys
	if withSecrets {
		want += ", or a secret of at least 32 bytes"
	}
	if len(list) > 0 && (withSecrets || list[0].Kty != "oct") {
		what += ": the first one " + list[0].flaw()
	}
	return nil, problem.New(what, want)
}

// parseKeysFile parses a JWKS, or PEM with public keys and certificates.
func parseKeysFile(data []byte) (keys []*key, err error) {
	if len(bytes.TrimSpace(data)) == 0 {
		return nil, problem.New("is empty", "JWKS, or PEM with public keys or certificates")
	} else if bytes.Contains(data, []byte("{")) && !bytes.Contains(data, []byte("-----BEGIN")) {
		return parseKeySet(data, true)
	}
	for block, rest := pem.Decode(data); block != nil || len(keys) == 0; block, rest = pem.Decode(rest) {
		k := newKey(jwk{}, publicKeyIn(block))
		if k == nil && block != nil && strings.Contains(block.Type, "PRIVATE") {
			return nil, problem.New("has a private key", `its public key, as "openssl pkey -pubout" writes it`)
		} else if k == nil {
			return nil, problem.New("has something that is no usable public key", "JWKS, or PEM with public keys or certificates: "+usableKeys)
		}
		keys = append(keys, k)
	}
	return keys, nil
}

func publicKeyIn(block *pem.Block) crypto.PublicKey {
	if block == nil {
		return nil
	}
	if c, err := x509.ParseCertificate(block.Bytes); err == nil {
		return c.PublicKey
	}
	if p, err := x509.ParsePKCS1PublicKey(block.Bytes); err == nil {
		return p
	}
	if p, err := x509.ParsePKIXPublicKey(block.Bytes); err == nil {
		return p
	}
	return nil
}
