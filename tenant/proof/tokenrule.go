package proof

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"jetway/internal/problem"
	"jetway/tenant"
)

// placeholder stands for the tenant in the address of an issuer or of its keys.
const placeholder = "{tenant}"

// TokenRule is a rule for tokens that is ready for use.
type TokenRule struct {
	*tenant.JWT
	file   *keySet // nil: the keys are fetched
	client *http.Client
}

// NewTokenRule checks a rule. keys is the content of its KeysFile, and roots that of its CAFile.
func NewTokenRule(j *tenant.JWT, keys []byte, roots *x509.CertPool) (*TokenRule, error) {
	r := &TokenRule{JWT: j, client: newClient(roots)}
	n := strings.Count(j.Issuer, placeholder)
	switch {
	case j.Issuer == "" || j.Audience == "":
		return nil, problem.New("the issuer or the audience is empty", "the iss and the aud of the tokens")
	case n > 1 || strings.ContainsAny(strings.ReplaceAll(j.Issuer+j.KeysURL, placeholder, ""), "{}"):
		return nil, problem.New("the issuer or keys_url has a wrong placeholder", "at most one "+placeholder)
	case n == 0 && j.Claim == "":
		return nil, problem.New("nothing in the token names the tenant", "claim, or "+placeholder+" in the issuer")
	case n == 0 && strings.Contains(j.KeysURL, placeholder):
		return nil, problem.New("only keys_url has "+placeholder, "it in the issuer as well")
	case j.KeysURL != "" && j.KeysFile != "":
		return nil, problem.New("it has keys_url and keys_file", "one of them")
	case j.KeysFile != "":
		list, err := parseKeysFile(keys)
		if err != nil {
			return nil, fmt.Errorf("%q %w", j.KeysFile, err)
		}
		r.file = &keySet{}
		r.file.keys.Store(&list)
		return r, nil
	}
	address := r.sourceFor(placeholder).String()
	if err := checkAddress(r.sourceFor("t").String()); err != nil {
		return nil, fmt.Errorf("%q %w", address, err)
	}
	if host := strings.SplitN(address, "/", 4)[2]; strings.Contains(host, placeholder) && !regexp.MustCompile(`\{tenant\}[\w-]*(\.[\w-]+)+(:\d+)?$`).MatchString(host) {
		return nil, problem.New(fmt.Sprintf("in %q, the tenant could choose any host", address), "your domain after "+placeholder)
	}
	return r, nil
}

// sourceFor returns where the keys are. inIssuer is the text in place of the placeholder.
func (r *TokenRule) sourceFor(inIssuer string) source {
	if r.KeysURL != "" {
		return source{URL: strings.ReplaceAll(r.KeysURL, placeholder, inIssuer)}
	}
	return source{Issuer: strings.Replace(r.Issuer, placeholder, inIssuer, 1)}
}

// matchIssuer returns the text in place of the placeholder; empty: the rule has none. A name must be in lower case
// there, because the issuer "Acme" can belong to someone else than "acme".
func (r *TokenRule) matchIssuer(issuer string) (inIssuer string, ok bool) {
	before, after, found := strings.Cut(r.Issuer, placeholder)
	if !found {
		return "", issuer == r.Issuer
	}
	rest, begins := strings.CutPrefix(issuer, before)
	inIssuer, ends := strings.CutSuffix(rest, after)
	name, ok := tenant.CleanName(inIssuer)
	return inIssuer, begins && ends && ok && (r.IsIssuerID || name == inIssuer)
}

// claimOf returns the tenant of a token: its name in lower case, or the issuer's ID.
func (r *TokenRule) claimOf(claims map[string]any, inIssuer string, q *Request) (string, error) {
	if r.Claim == "" {
		return strings.Clone(inIssuer), nil
	}
	value := find(claims, r.Claim)
	if list, _ := value.([]any); len(list) == 1 {
		value = list[0]
	}
	claim, _ := value.(string)
	if n, ok := value.(json.Number); ok {
		claim = n.String()
	}
	name, ok := tenant.CleanName(claim)
	if !r.IsIssuerID {
		claim = name
	}
	switch {
	case value == nil:
		q.note("claim: %q is missing; the token has %.300q", r.Claim, strings.Join(slices.Sorted(maps.Keys(claims)), " "))
	case !ok:
		q.note("claim: %q is not the name or ID of one tenant", r.Claim)
	case inIssuer != "" && claim != inIssuer:
		q.note("claim: %q is %s, but the issuer is that of %s", r.Claim, claim, inIssuer)
	default:
		q.note("claim: %q is %s", r.Claim, claim)
		return claim, nil
	}
	return "", errNoTenant
}

// tenantOf returns the name of the tenant for a claim. missing is the error if the directory must have it, but does not.
func (r *TokenRule) tenantOf(claim string, q *Request, missing Invalid) (name string, err error) {
	if name = claim; r.IsIssuerID {
		name, err = q.Tenants.TenantOfIssuerID(claim, q.Client, q.Now.UnixNano())
	} else if strings.Contains(r.Issuer, placeholder) {
		err = q.Tenants.RequireTenant(name, q.Client, q.Now.UnixNano())
	}
	if errors.Is(err, tenant.ErrNotFound) {
		q.note("tenant: the directory does not have %s", claim)
		return "", missing
	}
	return name, err
}

// find returns a claim; nil: there is none. A name that begins with a slash is a JSON pointer (RFC 6901). Others can
// have dots and slashes, as the claims of Auth0 do.
func find(claims map[string]any, name string) (value any) {
	if !strings.HasPrefix(name, "/") {
		return claims[name]
	}
	for part := range strings.SplitSeq(name[1:], "/") {
		value = claims[strings.ReplaceAll(strings.ReplaceAll(part, "~1", "/"), "~0", "~")]
		claims, _ = value.(map[string]any)
	}
	return value
}

// headersOf returns the headers for members. A list of plain texts has commas between them, and other values are JSON.
func (r *TokenRule) headersOf(claims map[string]any) (headers [][2]string) {
	for _, name := range slices.Sorted(maps.Keys(r.ClaimHeaders)) {
		value := find(claims, r.ClaimHeaders[name])
		list, isList := value.([]any)
		if !isList {
			list = []any{value}
		}
		var texts []string
		for _, element := range list {
			if s, ok := element.(string); ok && isPlain(s) && !(isList && strings.Contains(s, ",")) {
				texts = append(texts, s)
			}
		}
		if len(texts) < len(list) && value != nil {
			text, _ := json.Marshal(value) // it is from JSON
			texts = []string{string(text)}
		}
		if text := strings.Join(texts, ","); text != "" {
			headers = append(headers, [2]string{name, text})
		}
	}
	return headers
}

// isPlain reports whether a member reads this text from a header as it is. Otherwise "admin " would become "admin".
func isPlain(s string) bool {
	return strings.Trim(s, " ") == s && !strings.ContainsFunc(s, func(c rune) bool { return c < ' ' || c == 0x7f })
}
