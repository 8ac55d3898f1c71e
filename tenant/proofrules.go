package tenant

import (
	"bytes"
	"cmp"
	"slices"
)

// This file has the rules with which requests prove their tenant. Package filter applies them, before an Identifier
// looks for a name.

// JWT is a rule for signed tokens (RFC 7519).
type JWT struct {
	// exactly the `iss` of the tokens; Jetway finds its keys by OpenID discovery; with `{tenant}`, each tenant has its own. Each request to it has 3 s and follows no redirect, and
	// 16 run at once for all issuers, so many silent ones delay the others. A 404 counts as an outage. A new `jwks_uri` can take 5 minutes, and a new key under an
	// old name a second. A token waits 5 s for all this. While discovery fails, the keys are not renewed. Keys with only `x5c` are ignored, and so
	// are those whose field `issuer` names another one of the same host
	Issuer string `key:"issuer,required"`
	// one text or a list; the `aud` of a token must have one of them
	Audiences []string `key:"audience,optional" is:"texts" missing:"require must name a value"`
	// `CLAIM: value`, such as `client_id: web`; a token must have each claim with this value, or one of a list; `"*"` is any value. It does not tie an issuer to a tenant, because the claim can list others too: **each issuer can name any tenant**, so a customer's own one needs `{tenant}` in `issuer`
	Required map[string][]string `key:"require,optional" is:"claims"`
	// the claim with the tenant, or with [several](credentials.md#users-of-several-tenants); a nested one is written like `/org/name`
	Claim string `key:"claim,optional" missing:"only {tenant} in the issuer counts"`
	// no_tenant: a good token without the claim is a request without a tenant
	ClaimIsOptional bool `key:"without_claim" words:"refuse,no_tenant"`
	// issuer_id: the claim and `{tenant}` have the issuer's ID of the tenant, which Jetway looks up in the directory; it has only the characters of a name, and a column of UUIDs also finds other spellings
	IsIssuerID bool `key:"claim_is" words:"name,issuer_id"`
	// header with the token, with or without `Bearer`
	Header string `key:"header" is:"name" default:"Authorization"`
	// a cookie that can have the token too
	Cookie string `key:"cookie,optional" is:"cookie name"`
	// a query parameter that can have the token too, for WebSockets; the access log hides its value
	Query string `key:"query,optional" is:"parameter name"`
	// `HEADER: claim`; members get these claims, and no client can send these headers. Those of a service's own rule are
	// removed only in it and in services that share its domains.
	// A list of texts without commas arrives as `a,b`, and other lists and objects as JSON. A path cannot lead into a list
	ClaimHeaders map[string]string `key:"claim_headers,optional" is:"query conditions"`
	// address of the keys (JWKS), in place of discovery; it can have `{tenant}`. With this key or discovery, **the saved keys count after a start until a fetch succeeds**, and a crash within 250 ms
	// of a rotation has saved the former ones. While the issuer is down, a new key without a new `kid` gets 401, and many tokens of one with a new `kid` get their address 429
	KeysURL string `key:"keys_url,optional" is:"URL" query:"named"`
	// keys can come over plain HTTP from any address; whoever can change them on their way can make tokens
	AllowHTTP bool `key:"allow_http"`
	// the keys as JWKS or PEM, in place of discovery; only here can they be secrets for HS256. Each certificate counts as a key, also the issuer in a chain.
	// Only `#` makes a comment of a PEM line. A PEM key of the type RSA-PSS is not usable
	KeysFile string `key:"keys_file,optional" is:"file" check:"token keys"`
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

// ChecksKeys reports whether the credential of the rule is an API key.
func (r Rule) ChecksKeys() bool { return r.APIKey != nil }

// ProofRules returns the rules of a service that check a credential.
func (c *Config) ProofRules(service string) []Rule {
	return slices.DeleteFunc(slices.Clone(c.RulesOf(service)), func(r Rule) bool { return !r.Proves() })
}

// RulesOf returns the rules that find the tenant in a service. Without any, only an own host can name one.
func (c *Config) RulesOf(service string) []Rule {
	if rules, hasOwn := c.Services[service]; hasOwn {
		return rules
	}
	return c.Identify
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

// NextParameter returns the first value in a query that a member could read for a parameter, as it was sent, and the
// rest of the query. The value is nil if there is none, and never empty.
func NextParameter(query []byte, name string) (value, rest []byte) {
	for len(query) > 0 {
		end := endOfParameter(query, name)
		if sent, value, hasValue := bytes.Cut(query[:end], []byte("=")); hasValue && SimilarName(sent, name) {
			if len(value) > 0 {
				return value, query[end:]
			}
			if value, _, _ = bytes.Cut(query[end:], []byte("&")); CanHideToken(value) { // for most members, ";" is a part of it
				return value, query[end+len(value):]
			}
		}
		query = query[min(end+1, len(query)):]
	}
	return nil, nil
}

// HideParameters returns a URL or the target of a request without the values of these parameters. If there are any
// names, it also applies HideTokens, because a redirect can put the whole URL into another parameter. It does not change target.
func HideParameters(target []byte, names []string) []byte {
	if len(names) > 0 {
		target = HideTokens(target)
	}
	for _, name := range names {
		_, query, _ := bytes.Cut(target, []byte("?"))
		var hidden []byte
		for value, rest := NextParameter(query, name); value != nil; value, rest = NextParameter(rest, name) {
			hidden = append(append(hidden, target[:len(target)-len(rest)-len(value)]...), "******"...)
			target = rest
		}
		if hidden != nil {
			target = append(hidden, target...)
		}
	}
	return target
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
