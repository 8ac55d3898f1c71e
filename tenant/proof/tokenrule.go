package proof

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/golang-jwt/jwt/v5"

	"jetway/internal/problem"
	"jetway/internal/value"
	"jetway/tenant"
)

// placeholder stands for the tenant in the address of an issuer or of its keys.
const placeholder = "{tenant}"

// TokenRule is a rule for tokens that is ready for use.
type TokenRule struct {
	*tenant.JWT
	file   *keySet // nil: the keys are fetched
	first  []*key  // those of the file, as NewTokenRule got it
	client *http.Client
}

// NewTokenRule checks a rule. keys is the content of its KeysFile, and roots that of its CAFile.
func NewTokenRule(j *tenant.JWT, keys []byte, roots *x509.CertPool) (*TokenRule, error) {
	r := &TokenRule{JWT: j, client: newClient(roots)}
	n := strings.Count(j.Issuer, placeholder)
	switch {
	case j.Issuer == "" || slices.Contains(j.Audiences, ""):
		return nil, problem.New("the issuer or the audience is empty", "the iss and the aud of the tokens")
	case len(j.Audiences) == 0 && !r.requiresValue():
		return nil, problem.New("tokens for any application would count", "audience, or another claim with its value, such as require: {client_id: ID} or require: {azp: ID}")
	case n > 0 && j.ClaimIsOptional:
		return nil, problem.New("without_claim is no_tenant, but the issuer names the tenant", "an issuer without "+placeholder)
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
		r.file, r.first = &keySet{}, list.keys
		r.file.keys.Store(&list.keys)
		return r, nil
	}
	address := r.sourceFor(placeholder).String()
	if err := checkAddress(r.sourceFor("t").address(), j.AllowHTTP); err != nil {
		return nil, fmt.Errorf("%q %w", address, err)
	}
	if host := strings.SplitN(address, "/", 4)[2]; strings.Contains(host, placeholder) && !regexp.MustCompile(`\{tenant\}[\w-]*(\.[\w-]+)+(:\d+)?$`).MatchString(host) {
		return nil, problem.New(fmt.Sprintf("in %q, the tenant could choose any host", address), "your domain after "+placeholder)
	}
	return r, nil
}

// FollowKeys ends the keys that the KeysFile no longer has, and takes them back if they return. It adds no other key, and changes
// nothing if the file is blank or damaged. Only one call can run at a time.
func (r *TokenRule) FollowKeys(file []byte) {
	list, err := parseKeysFile(file)
	if err != nil && list.none == nil {
		return
	}
	inFile := slices.Concat(list.keys, list.flawed) // a mistake beside a key, as in its kid, does not remove it
	kept := slices.DeleteFunc(slices.Clone(r.first), func(k *key) bool { return !slices.ContainsFunc(inFile, k.isSameKey) })
	r.file.keys.Store(&kept)
	for _, k := range r.first {
		k.removed.Store(!slices.Contains(kept, k))
	}
}

// sourceFor returns where the keys are. inIssuer is the text in place of the placeholder.
func (r *TokenRule) sourceFor(inIssuer string) source {
	if r.KeysURL != "" {
		return source{URL: strings.ReplaceAll(r.KeysURL, placeholder, inIssuer), AllowHTTP: r.AllowHTTP}
	}
	return source{Issuer: strings.Replace(r.Issuer, placeholder, inIssuer, 1), AllowHTTP: r.AllowHTTP}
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
	return inIssuer, begins && ends && ok && (r.IsIssuerID && !isOddUUID(inIssuer) || name == inIssuer && !r.IsIssuerID)
}

// isOddUUID reports whether a UUID has mixed case or misplaced hyphens. A database finds thousands of such spellings, and
// each would be an issuer whose keys Jetway fetches and keeps.
func isOddUUID(id string) bool {
	digits := strings.ReplaceAll(id, "-", "")
	if len(digits) != 32 || strings.Trim(digits, "0123456789abcdefABCDEF") != "" {
		return false
	}
	isUsual := id == digits || id == strings.Join([]string{digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]}, "-")
	return !isUsual || id != strings.ToLower(id) && id != strings.ToUpper(id)
}

// anyValue stands for all values of a required claim.
const anyValue = "*"

// requiresValue reports whether a required claim can say for which application a token is. All tokens have the iss.
func (r *TokenRule) requiresValue() bool {
	for name, values := range r.Required {
		if name != "iss" && !slices.ContainsFunc(values, func(v string) bool { return strings.Trim(v, anyValue+" \t\n") == "" }) {
			return true
		}
	}
	return false
}

// checkRequired checks the audience and the required claims.
func (r *TokenRule) checkRequired(claims jwt.MapClaims, q *Request) error {
	if len(r.Audiences) > 0 {
		audiences, _ := claims.GetAudience()
		at := slices.IndexFunc(r.Audiences, func(a string) bool { return slices.Contains(audiences, a) })
		if at < 0 {
			q.note("audience: %.200q does not have %q", strings.Join(audiences, " "), strings.Join(r.Audiences, " or "))
			return Invalid("The token is for another audience")
		}
		q.note("audience: %s", r.Audiences[at])
	}
	for _, name := range slices.Sorted(maps.Keys(r.Required)) {
		claim, wanted := find(claims, name), r.Required[name]
		has := hasValue
		if name == "scope" || name == "scp" {
			has = hasScopes
		}
		if !slices.ContainsFunc(wanted, func(w string) bool { return has(claim, w) }) {
			q.note("require: %q is %.200q, not %q", name, fmt.Sprint(claim), strings.Join(wanted, " or "))
			return Invalid("The token lacks a required claim")
		}
		q.note("require: %q is right", name)
	}
	return nil
}

// hasScopes reports whether a claim has all words of want, in any order (RFC 8693, 4.2).
func hasScopes(claim any, want string) bool {
	if text, ok := claim.(string); ok {
		claim = strings.Fields(text)
	}
	words := strings.Fields(want)
	return len(words) > 0 && !slices.ContainsFunc(words, func(word string) bool { return !hasValue(claim, word) })
}

// hasValue reports whether a claim is a value, or a list with it.
func hasValue(claim any, want string) bool {
	if _, isList := claim.([]any); want == anyValue && !isList {
		return !isEmpty(claim)
	}
	switch c := claim.(type) {
	case []string:
		return slices.Contains(c, want)
	case []any:
		return slices.ContainsFunc(c, func(element any) bool { return hasValue(element, want) })
	case bool:
		b, err := value.Bool(want)
		return err == nil && b == c
	}
	return textOf(claim) == want
}

// textOf returns a text or a number of JSON; empty: it is something else.
func textOf(claim any) string {
	if n, ok := claim.(json.Number); ok {
		return n.String()
	}
	text, _ := claim.(string)
	return text
}

func isEmpty(claim any) bool {
	switch c := claim.(type) {
	case []string:
		return len(c) == 0
	case []any:
		return len(c) == 0
	case map[string]any:
		return len(c) == 0
	}
	return claim == nil || claim == ""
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

// noteMissing says that a token lacks a claim. Other programs write a nested one with dots.
func (q *Request) noteMissing(purpose, name string, claims map[string]any) {
	if q.Notes == nil {
		return
	}
	if nested := "/" + strings.ReplaceAll(name, ".", "/"); strings.Contains(name, ".") && find(claims, nested) != nil {
		q.note("%s: %q is missing; write the nested claim as %q", purpose, name, nested)
		return
	}
	q.note("%s: %q is missing; the token has %.300q", purpose, name, strings.Join(slices.Sorted(maps.Keys(claims)), " "))
}

// headersOf returns the headers for members. A list of plain texts has commas between them, and other values are JSON.
func (r *TokenRule) headersOf(claims map[string]any, q *Request) (headers [][2]string) {
	for _, name := range slices.Sorted(maps.Keys(r.ClaimHeaders)) {
		value := find(claims, r.ClaimHeaders[name])
		if value == nil {
			q.noteMissing(name, r.ClaimHeaders[name], claims)
		}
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
