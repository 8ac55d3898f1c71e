package tenant

import (
	"cmp"
	"slices"
)

// This file has the rules with which requests prove their tenant. Package filter applies them, before an Identifier
// looks for a name.

// JWT is a rule for signed tokens (RFC 7519).
type JWT struct {
	// exactly the `iss` of the tokens; Jetway finds its keys by OpenID discovery; with `{tenant}`, each tenant has its own
	Issuer string `key:"issuer,required"`
	// one of the `aud` of the tokens
	Audience string `key:"audience,required"`
	// the claim with the tenant; a nested one is written like `/org/name`
	Claim string `key:"claim,optional" missing:"only {tenant} in the issuer counts"`
	// issuer_id: the claim and `{tenant}` have the issuer's ID of the tenant, which Jetway looks up in the directory
	IsIssuerID bool `key:"claim_is" words:"name,issuer_id"`
	// header with the token, with or without `Bearer`
	Header string `key:"header" is:"name" default:"Authorization"`
	// a cookie that can have the token too
	Cookie string `key:"cookie,optional" is:"cookie name"`
	// `HEADER: claim`; members get these claims, and no client can send these headers
	ClaimHeaders map[string]string `key:"claim_headers,optional" is:"query conditions"`
	// address of the keys (JWKS), in place of discovery; it can have `{tenant}`
	KeysURL string `key:"keys_url,optional" is:"URL"`
	// the keys as JWKS or PEM, in place of discovery; only here can they be secrets for HS256
	KeysFile string `key:"keys_file,optional" is:"file" check:"any"`
	// PEM, the CAs of the issuer
	CAFile string `key:"ca_file,optional" is:"file" check:"certificates" missing:"the system's CAs"`
}

// APIKey is a rule for keys that the directory knows.
type APIKey struct {
	// header with the key; in `Authorization` it follows `Bearer`
	Header string `key:"header" is:"name" default:"X-Api-Key"`
}

// ClientCert is a rule for the verified certificates of clients.
type ClientCert struct {
	// the part of the subject with the tenant's name
	Attribute string `key:"attribute" words:"CN,O,OU" default:"cn"`
}

// Proves reports whether the rule checks a credential.
func (r Rule) Proves() bool { return r.JWT != nil || r.APIKey != nil || r.ClientCert != nil }

// ProofRules returns the rules of a service that check a credential.
func (c *Config) ProofRules(service string) []Rule {
	rules, hasOwn := c.Services[service]
	if !hasOwn {
		rules = c.Identify
	}
	return slices.DeleteFunc(slices.Clone(rules), func(r Rule) bool { return !r.Proves() })
}

// CredentialPlaces returns the headers and cookies in which any service expects a credential.
func (c *Config) CredentialPlaces() (headers, cookies []string) {
	all := slices.Clone(c.Identify)
	for _, rules := range c.Services {
		all = append(all, rules...)
	}
	for _, r := range all {
		token, key := cmp.Or(r.JWT, &JWT{}), cmp.Or(r.APIKey, &APIKey{})
		headers, cookies = append(headers, token.Header, key.Header), append(cookies, token.Cookie)
	}
	isEmpty := func(s string) bool { return s == "" }
	return slices.DeleteFunc(headers, isEmpty), slices.DeleteFunc(cookies, isEmpty)
}

// NamesOther reports whether any rule, and not only the first that finds a name, finds another tenant than the one that
// a request has proved. It overwrites f.
func (id *Identifier) NamesOther(f *Found, req *Request, proven string) bool {
	for i := range id.rules {
		f.nameLength, f.rule, f.ambiguous = 0, uint8(i+1), false
		if id.rules[i].find(f, req) && (f.ambiguous || string(f.Name()) != proven) {
			return true
		}
	}
	return false
}
