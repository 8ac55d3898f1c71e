package proof

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"jetway/internal/pemfile"
	"jetway/internal/problem"
	"jetway/internal/text"
)

// key is a key that checks signatures.
type key struct {
	jwk        jwk              // zero if it is from PEM
	public     crypto.PublicKey // or the bytes of a secret
	algorithms []string         // the kind of the key decides, never the token
	removed    atomic.Bool      // the issuer or the file no longer has it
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

	Issuer boundIssuer `json:"issuer,omitempty"`
}

// boundIssuer is the one for which Entra means a key. It lists that of its personal accounts for all tenants.
type boundIssuer string

// UnmarshalJSON ignores what is no text, because no standard has this field.
func (b *boundIssuer) UnmarshalJSON(data []byte) error {
	json.Unmarshal(data, (*string)(b))
	return nil
}

// excludes reports whether issuer is another one of the same host. A placeholder stands for each of them.
func (b boundIssuer) excludes(issuer string) bool {
	if b == "" || strings.Contains(string(b), "{") {
		return false
	}
	bound, err1 := url.Parse(string(b))
	other, err2 := url.Parse(issuer)
	return err1 == nil && err2 == nil && bound.Host != "" && bound.Host == other.Host &&
		!strings.EqualFold(strings.TrimSuffix(bound.Path, "/"), strings.TrimSuffix(other.Path, "/"))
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
		if bits := p.N.BitLen(); bits >= 2048 && bits <= 8192 && p.N.Bit(0) == 1 && p.E > 1 && p.E%2 == 1 {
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

// isSameKey reports whether two keys are equal, whatever their names and formats are.
func (k *key) isSameKey(other *key) bool {
	if public, ok := k.public.(interface{ Equal(crypto.PublicKey) bool }); ok {
		return public.Equal(other.public)
	}
	secret, ok := other.public.([]byte)
	return ok && bytes.Equal(k.public.([]byte), secret)
}

// decode returns nil for a key that is invalid or of an unknown kind.
func (j *jwk) decode() crypto.PublicKey {
	field := func(s string) []byte {
		b, err := base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_", "=", "", " ", "", "\t", "").Replace(s)) // some issuers use plain base64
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
		for _, b := range [][]byte{field(j.X), field(j.Y)} {
			b = bytes.TrimLeft(b, "\x00") // some issuers leave zeros at the beginning out, and some add one as a sign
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
	case isRSA && p.N.Sign() > 0 && p.E > 0 && (p.N.BitLen() < 2048 || p.N.BitLen() > 8192):
		return fmt.Sprintf("has %d bits", p.N.BitLen())
	case !slices.Contains([]string{"RSA", "EC", "OKP", "oct"}, j.Kty):
		return fmt.Sprintf("has the kty %.40q", j.Kty)
	}
	return "has a value that is missing, too short, unknown or not in base64url"
}

// isForEncryption reports whether a key is not meant for signatures. Issuers publish such keys beside the others.
func (j *jwk) isForEncryption() bool {
	return j.Use == "enc" || strings.HasPrefix(j.Alg, "RSA-OAEP") || strings.HasPrefix(j.Alg, "ECDH-ES")
}

// keyList is the keys of a file or an issuer. Its errors continue a sentence that begins with the file or address.
type keyList struct {
	keys    []*key
	flawed  []*key  // ignored ones that are meant for signatures; only good for isSameKey
	ignored []error // the parts that are probably meant as keys, but do not count
	none    error   // why it has no keys
}

// parseKeySet parses a JWKS, or one JWK. A set without keys is no error.
func parseKeySet(data []byte, withSecrets bool) (list keyList, err error) {
	raws, err := splitKeySet(data)
	if err != nil {
		return list, err
	}
	what, want := "has no key for signatures", usableKeys
	if withSecrets {
		want += ", or a secret of at least 32 bytes"
	}
	for i, raw := range raws {
		var j jwk
		var more struct { // a key with these is not kept, or does not need them
			D   string
			Ops []string `json:"key_ops"`
		}
		_ = json.Unmarshal(raw, &more) // then it has none
		flaw := "is no JSON object"
		err := json.Unmarshal(raw, &j) // one odd key must not hide the others
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
			flaw = fmt.Sprintf("has a %s that is no text in quotes", wrong.Field)
		} else if more.D != "" && !withSecrets {
			flaw = "is published with its private part"
		} else if len(more.Ops) > 0 && !slices.Contains(more.Ops, "verify") && !slices.Contains(more.Ops, "sign") {
			if flaw = "has key_ops without verify"; slices.Contains(more.Ops, "encrypt") || slices.Contains(more.Ops, "wrapKey") {
				j.Use = "enc"
			}
		} else if usable := keysOf([]jwk{j}, withSecrets); usable != nil {
			list.keys = append(list.keys, usable...)
			continue
		} else if j.Kty == "oct" && !withSecrets {
			flaw = "is a secret"
		} else if err == nil {
			flaw = j.flaw()
		}
		if i == 0 {
			what += ": the first one " + flaw
		}
		if j.Use == "" || j.Use == "sig" {
			list.flawed = append(list.flawed, &key{public: j.decode()})
		}
		if !j.isForEncryption() {
			list.ignored = append(list.ignored, problem.New(fmt.Sprintf("has a key that is ignored: number %d %s", i+1, flaw), want))
		}
	}
	if list.keys == nil {
		list.none = problem.New(what, want)
	}
	return list, nil
}

// splitKeySet returns the JSON of each key.
func splitKeySet(data []byte) ([]json.RawMessage, error) {
	const expected = `JSON such as {"keys": [...]}, with at most 100 keys`
	var set struct {
		Keys keyTexts
		Kty  string
	}
	if string(bytes.Join(bytes.Fields(data), nil)) == "{}" { // some encoders leave out an empty list
		return nil, nil
	}
	err := json.Unmarshal(data, &set)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return nil, problem.New(fmt.Sprintf("is no set of keys: its JSON has a mistake in line %d", 1+bytes.Count(data[:text.JSONMistake(data, syntax)], []byte("\n"))), expected)
	} else if err != nil || len(set.Keys) > keysMax || set.Keys == nil && set.Kty == "" {
		return nil, problem.New("is no set of keys", expected)
	} else if set.Kty != "" {
		return append(set.Keys, data), nil
	}
	return set.Keys, nil
}

// keyTexts is the member "keys". It is nil only if that is missing, and has all keys if that is there twice.
type keyTexts []json.RawMessage

// UnmarshalJSON implements json.Unmarshaler.
func (k *keyTexts) UnmarshalJSON(data []byte) error {
	var list []json.RawMessage
	err := json.Unmarshal(data, &list)
	*k = append(append(keyTexts{}, *k...), list...)
	return err
}

// CheckKeysFile returns the parts of a keys_file that do not count, or why all of it does not.
func CheckKeysFile(data []byte) (ignored []error, err error) {
	list, err := parseKeysFile(data)
	return list.ignored, err
}

// parseKeysFile parses a JWKS, or PEM with public keys and certificates. It has at least one key.
func parseKeysFile(data []byte) (list keyList, err error) {
	const expected = "JWKS, or PEM with public keys or certificates"
	if len(bytes.TrimSpace(data)) == 0 {
		return list, problem.New("is empty", expected)
	} else if json.Valid(data) || bytes.Contains(data, []byte("{")) && !bytes.Contains(data, []byte("-----BEGIN")) { // JSON can have PEM in a text
		list, err = parseKeySet(data, true)
		return list, cmp.Or(err, list.none)
	}
	var blocks []pemfile.Block
	blocks, list.ignored = pemfile.Parse(data)
	if before, _, hasJWK := bytes.Cut(data, []byte(`"kty"`)); hasJWK {
		what := fmt.Sprintf("has a JWK in line %d, outside of all blocks", 1+bytes.Count(before, []byte("\n")))
		list.ignored = append(list.ignored, problem.New(what, "either JWKS or PEM"))
	}
	for _, b := range blocks {
		k := newKey(jwk{}, publicKeyIn(b.DER))
		if k == nil && strings.Contains(b.Kind, "PRIVATE") {
			return list, problem.New(fmt.Sprintf("has a private key in line %d", b.Line), `its public key, as "openssl pkey -pubout" writes it`)
		} else if k == nil {
			return list, problem.New(fmt.Sprintf("has something that is no usable public key in line %d", b.Line), expected+": "+usableKeys)
		}
		list.keys = append(list.keys, k)
	}
	switch {
	case list.keys != nil:
		return list, nil
	case list.ignored != nil:
		return list, list.ignored[0]
	}
	return list, problem.New("has something that is no usable public key", expected+": "+usableKeys)
}

func publicKeyIn(der []byte) crypto.PublicKey {
	if c, err := x509.ParseCertificate(der); err == nil {
		return c.PublicKey
	}
	if p, err := x509.ParsePKCS1PublicKey(der); err == nil {
		return p
	}
	if p, err := x509.ParsePKIXPublicKey(der); err == nil {
		return p
	}
	return nil
}
