package proof

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/golang-jwt/jwt/v5"

	"jetway/internal/loop"
	"jetway/tenant"
)

// Invalid says why a token is bad, for its client. It has nothing of the token.
type Invalid string

// Error implements error.
func (i Invalid) Error() string { return string(i) }

const (
	errMalformed     Invalid = "The token is malformed"
	errPadded        Invalid = "The token is malformed: a JWT must have no padding (=)" // RFC 7515, 2
	errOtherIssuer   Invalid = "The token is from another issuer"
	errSignature     Invalid = "The signature of the token is wrong, or its key is retired"
	errNoTenant      Invalid = "The token names no tenant that is known here"
	errEarlierTenant Invalid = "The token was issued for an earlier tenant with this name"
)

const (
	tokenBytesMax = 16 << 10
	tokensKept    = 1 << 18
	// earlyBy is by how much the clock of an issuer can be ahead.
	earlyBy = 10 * time.Second
	// newKeyWait is how long a token with an unknown key waits for the issuer. staleKeysWait is the same for keys
	// that nobody has used for a while.
	newKeyWait, staleKeysWait = 5 * time.Second, time.Second
)

// Tokens checks the tokens that are in one place of requests. It is safe for concurrent use.
type Tokens struct {
	rules   []*TokenRule
	issuers *Issuers
	gate    *Gate
	parser  *jwt.Parser
	known   *Memo[Token]
	heavy   atomic.Int64 // memory of the heavy tokens that are being checked, see weigh
}

// Token is a good token.
type Token struct {
	Headers [][2]string // for members, from its claims
	User    []byte      // its issuer and subject; nil: it has no subject
	claims  []string    // see claimsOf
	issued  time.Time   // zero: it does not say
	rule    *TokenRule
	set     *keySet
	key     *key

	hasOptionalGroups bool // claims are names from a list, and the rule needs none of them
}

// Rule returns the rule that has accepted the token.
func (t *Token) Rule() *TokenRule { return t.rule }

// Request is what a check needs to know of a request.
type Request struct {
	Tenants *tenant.Resolver
	Client  uint64 // see Gate.Client
	Now     time.Time
	Notes   *[]string // gets a line for each check; nil: nobody asks
}

func (q *Request) note(format string, args ...any) {
	if q.Notes != nil {
		*q.Notes = append(*q.Notes, fmt.Sprintf(format, args...))
	}
}

// NewTokens returns a check for tokens that fit one of these rules.
func NewTokens(rules []*TokenRule, issuers *Issuers, gate *Gate) *Tokens {
	return &Tokens{rules: rules, issuers: issuers, gate: gate, known: NewMemo[Token](tokensKept), parser: jwt.NewParser(jwt.WithJSONNumber(), jwt.WithStrictDecoding())}
}

// Run keeps the keys of issuers ready that do not depend on the tenant, until ctx ends.
func (t *Tokens) Run(ctx context.Context) {
	for running := true; running; running = loop.Pause(ctx, inUseFor/4) {
		for _, r := range t.rules {
			if from := r.sourceFor(placeholder); r.file == nil && !strings.Contains(from.address(), placeholder) {
				if s := t.issuers.use(from, r.client, time.Now()); s.age() >= refreshAfter {
					s.refresh()
				}
			}
		}
	}
}

// Check returns the name of a token's tenant; empty: it has none or several. The error is an Invalid if the token is bad. For a token that it has seen,
// it takes no lock and allocates nothing. For another one, it can wait for the issuer and the directory.
func (t *Tokens) Check(text []byte, q *Request) (name string, _ *Token, err error) {
	if len(text) > tokenBytesMax {
		return "", nil, Invalid("The token is too long")
	}
	digest := t.known.Digest(text)
	token := t.known.Get(digest, q.Now.UnixNano())
	if token == nil || token.key.removed.Load() || q.Notes != nil || token.set.isStale(q.Now) {
		if token, err = t.checkNew(string(text), digest, q); err != nil {
			return "", nil, err
		}
	}
	token.set.touch(q.Now)
	if len(token.claims) == 1 && !token.NeedsChoice(q.Tenants) {
		if err := token.refuseEarlierTenant(token.claims[0], q); err != nil {
			return "", nil, err
		}
		name, err = token.rule.tenantOf(token.claims[0], q, errNoTenant)
	}
	return name, token, err
}

// isStale reports whether keys were not refreshed, because nobody has used them.
func (s *keySet) isStale(now time.Time) bool {
	return s.all != nil && now.UnixNano()-s.triedAt.Load() > int64(3*refreshAfter)
}

// checkNew does the cheap checks first. Until the signature is checked, claims only lead to refusals.
func (t *Tokens) checkNew(text string, digest Digest, q *Request) (*Token, error) {
	if memory, ok := weigh(text); !ok {
		return nil, Invalid("The token is nested too deeply")
	} else if memory > lightMemory {
		defer t.heavy.Add(-memory)
		if t.heavy.Add(memory) > heavyMemoryMax {
			return nil, ErrBusy
		}
	}
	if strings.HasSuffix(text, "=") || strings.Contains(text, "=.") {
		return nil, errPadded
	}
	claims := jwt.MapClaims{}
	parsed, parts, err := t.parser.ParseUnverified(text, claims)
	if errors.Is(err, jwt.ErrTokenUnverifiable) && parsed.Header["alg"] == "Ed25519" { // the newer name (RFC 9864), which the library lacks
		parsed.Method, err = jwt.SigningMethodEdDSA, nil
	}
	if errors.Is(err, jwt.ErrTokenUnverifiable) || err == nil && parsed.Method == jwt.SigningMethodNone {
		return nil, Invalid("The algorithm of the token is not accepted")
	} else if err != nil {
		return nil, errMalformed
	}
	s := signature{method: parsed.Method, text: text[:len(text)-len(parts[2])-1]}
	s.kid, _ = parsed.Header["kid"].(string)
	if s.bytes, err = t.parser.DecodeSegment(parts[2]); err != nil || len(s.bytes) == 0 || parsed.Header["crit"] != nil {
		return nil, errMalformed
	}
	q.note("form: a token with the algorithm %s", s.method.Alg())
	until, err := checkTimes(claims, q)
	if err != nil {
		return nil, err
	}
	var token *Token
	err = errOtherIssuer
	for _, r := range t.rules {
		got, why := t.checkWith(r, claims, &s, q)
		if why == nil && (token == nil || got.claims != nil) {
			token = got
		}
		if token != nil && token.claims != nil { // otherwise a later rule can still find its tenant
			break
		} else if _, isInvalid := err.(Invalid); isInvalid && why != nil && why != errOtherIssuer {
			err = why
		}
	}
	if _, isInvalid := err.(Invalid); token == nil || token.claims == nil && !isInvalid {
		return nil, err
	}
	if t.hasDamagedHeader(token, parts[1]) {
		return nil, Invalid("A claim of the token is not UTF-8")
	}
	size := len(token.User)
	for _, claim := range token.claims {
		size += len(claim) + 16
	}
	for _, h := range token.Headers {
		size += len(h[1]) + 32
	}
	t.known.Put(digest, *token, size, q.Now, until)
	return token, nil
}

// hasDamagedHeader reports whether encoding/json has replaced invalid bytes in a claim that members get. It could
// then be that of another user.
func (t *Tokens) hasDamagedHeader(token *Token, encodedClaims string) bool {
	if !slices.ContainsFunc(token.Headers, func(h [2]string) bool { return strings.ContainsRune(h[1], utf8.RuneError) }) {
		return false
	}
	claims, _ := t.parser.DecodeSegment(encodedClaims) // it has worked before
	// Python escapes invalid bytes as second halves of surrogate pairs. A first half alone is only the end of a text that was cut.
	escapes := regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|\\ud[c-f]..|\\.`).FindAll(claims, -1)
	return !utf8.Valid(claims) || slices.ContainsFunc(escapes, func(e []byte) bool { return len(e) == len(`\udc00`) })
}

// checkTimes returns until when the result can be remembered.
func checkTimes(claims jwt.MapClaims, q *Request) (until time.Time, err error) {
	seconds := func(name string) (float64, bool) {
		n, _ := claims[name].(json.Number)
		f, err := n.Float64()
		return f, err == nil
	}
	now := float64(q.Now.UnixMilli()) / 1000
	end, hasEnd := seconds("exp")
	begin, hasBegin := seconds("nbf")
	switch {
	case !hasEnd:
		return until, Invalid("The token has no time at which it expires")
	case end <= now:
		q.note("time: it expired %.0f s ago", now-end)
		return until, Invalid("The token has expired")
	case !hasBegin && claims["nbf"] != nil:
		return until, errMalformed
	case begin > now+earlyBy.Seconds():
		q.note("time: it begins in %.0f s", begin-now)
		return until, Invalid("The token is not valid yet")
	}
	q.note("time: valid for %s more", time.Duration(min(end-now, 1e9))*time.Second)
	return q.Now.Add(time.Duration(min(end-now, 24*3600) * float64(time.Second))), nil
}

// issuedAt returns the time in iat; zero: there is none.
func issuedAt(claims jwt.MapClaims) time.Time {
	seconds, err := json.Number(textOf(claims["iat"])).Float64()
	if err != nil {
		return time.Time{}
	}
	return time.Unix(int64(min(max(seconds, 0), 1<<40)), 0)
}

func (t *Tokens) checkWith(r *TokenRule, claims jwt.MapClaims, s *signature, q *Request) (*Token, error) {
	token, inIssuer, err := r.checkClaims(claims, q)
	if err != nil {
		return nil, err
	}
	if inIssuer != "" { // only the directory can make Jetway ask an issuer
		if _, err := r.tenantOf(inIssuer, q, errOtherIssuer); err != nil {
			return nil, err
		}
	}
	if r.file == nil {
		token.set = t.issuers.use(r.sourceFor(inIssuer), r.client, q.Now)
	}
	s.issuer = textOf(claims["iss"])
	if token.key, err = t.verify(s, token.set, t.keysOfOtherRules(token, claims, *q), q); err != nil {
		return nil, err
	}
	q.note("signature: right, with the key %s", cmp.Or(token.key.jwk.Kid, "that has no name"))
	token.Headers = r.headersOf(claims, q)
	if subject := textOf(claims["sub"]); subject != "" {
		token.User = []byte(textOf(claims["iss"]) + "\n" + subject)
	}
	return token, nil
}

// checkClaims returns what a rule makes of a token, if its signature turns out to be right. It asks nobody.
func (r *TokenRule) checkClaims(claims jwt.MapClaims, q *Request) (_ *Token, inIssuer string, _ error) {
	issuer, _ := claims["iss"].(string)
	inIssuer, ok := r.matchIssuer(issuer)
	if !ok {
		q.note("issuer: %.200q is not %q", issuer, r.Issuer)
		return nil, "", errOtherIssuer
	}
	q.note("issuer: %s", issuer)
	if err := r.checkRequired(claims, q); err != nil {
		return nil, "", err
	}
	tenants, err := r.claimsOf(claims, inIssuer, q)
	if err != nil {
		return nil, "", err
	}
	token := &Token{claims: tenants, issued: issuedAt(claims), rule: r, set: r.file}
	if r.ClaimIsOptional && !r.IsIssuerID && inIssuer == "" && tenants != nil {
		_, token.hasOptionalGroups = find(claims, r.Claim).([]any)
	}
	return token, inIssuer, nil
}

// keysOfOtherRules returns the known keys with which other rules would accept a token, also with a tenant if it has one.
// An issuer has two rules while it changes from a secret to published keys, for example.
func (t *Tokens) keysOfOtherRules(token *Token, claims jwt.MapClaims, q Request) (keys []*key) {
	q.Notes = nil
	for _, r := range t.rules {
		if r.KeysFile == token.rule.KeysFile && r.KeysURL == token.rule.KeysURL {
			continue
		}
		other, inIssuer, err := r.checkClaims(claims, &q)
		if err != nil || other.claims == nil && token.claims != nil {
			continue
		}
		if r.file == nil {
			other.set = t.issuers.find(r.sourceFor(inIssuer))
		}
		if other.set != nil {
			keys = append(keys, other.set.keysNotNewFor(token.set)...)
		}
	}
	return keys
}

// signature is what is needed to verify a token. Keys and addresses in its header do not count.
type signature struct {
	method    jwt.SigningMethod
	kid, text string
	issuer    string
	bytes     []byte
}

// isNameOf reports whether the token can mean this key.
func (s *signature) isNameOf(k *key) bool {
	return s.kid == "" || k.jwk.Kid == "" || k.jwk.Kid == s.kid
}

// fits reports whether the key has the name and the algorithm of the signature.
func (s *signature) fits(k *key) bool {
	return s.isNameOf(k) && slices.Contains(k.algorithms, s.method.Alg())
}

// signer returns the key that has made the signature; nil: none of these.
func (s *signature) signer(keys []*key) *key {
	for _, k := range keys {
		if s.fits(k) && !k.jwk.Issuer.excludes(s.issuer) && s.method.Verify(s.text, s.bytes, k.public) == nil {
			return k
		}
	}
	return nil
}

// verify returns the key that has made a signature. It asks the issuer if there can be a new one. A signature by one
// of others is wrong here, but it is no failure of the client, and no sign of a new key.
func (t *Tokens) verify(s *signature, set *keySet, others []*key, q *Request) (signer *key, err error) {
	check := t.gate.Check
	if q.Notes != nil {
		check = t.gate.Predict
	}
	try := func() (bool, error) {
		return check(q.Client, func() bool {
			signer = s.signer(set.current())
			return signer != nil || s.signer(others) != nil
		})
	}
	isFetched, asked := set.all != nil, false
	switch isKnown := slices.ContainsFunc(set.current(), s.isNameOf); {
	case isFetched && strings.HasPrefix(s.method.Alg(), "HS"):
		q.note("signature: the keys of an issuer are public, so they cannot be a secret for %s", s.method.Alg())
		return nil, errSignature
	case isFetched && !isKnown:
		if !set.isStale(q.Now) && slices.ContainsFunc(others, s.fits) {
			if ok, err := try(); ok || err != nil {
				return signer, s.refusal(signer, set, err, q)
			}
		}
		if t.gate.ahead(q.Client) >= t.gate.window {
			return nil, ErrTooManyFailures
		}
		if asked, err = true, set.await(newKeyWait); err != nil && !slices.ContainsFunc(set.current(), s.isNameOf) {
			q.note("signature: the key is not known, and the keys cannot be fetched: %v", err)
			_, over := try() // it counts as a failure
			return nil, errors.Join(over, err)
		}
	case set.isStale(q.Now):
		set.await(staleKeysWait) // after a failure, the old keys count
	}
	tried := set.current()
	ok, err := try()
	// Some issuers give a new key no name, or that of the old one.
	if !ok && err == nil && isFetched && !asked && (s.kid == "" || set.age() >= fetchInterval) && set.await(newKeyWait) == nil && !slices.Equal(tried, set.current()) {
		_, err = try()
	}
	return signer, s.refusal(signer, set, err, q)
}

// refusal returns the error of a check that has found signer in set; err is that of the Gate.
func (s *signature) refusal(signer *key, set *keySet, err error, q *Request) error {
	if signer != nil || err != nil {
		return err
	}
	if q.Notes != nil && slices.ContainsFunc(set.current(), func(k *key) bool { return s.fits(k) && k.jwk.Issuer.excludes(s.issuer) }) {
		q.note("signature: a key with this name does not count, because its field issuer names another one")
	}
	q.note("signature: none of the %d keys has made it; the token names the key %.100q", len(set.current()), s.kid)
	return errSignature
}
