package filter

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"

	"jetway/internal/problem"
	"jetway/internal/subject"
	"jetway/proxy/http1"
	"jetway/tenant"
	"jetway/tenant/proof"
)

// Credential says whether requests need a credential of Identify.
type Credential string

// Its values.
const (
	CredentialOptional Credential = "optional"
	CredentialRequired Credential = "required"
	CredentialIgnored  Credential = "ignored"
)

func (c Credential) isPerHost() bool { return c == CredentialIgnored }

// New implements Settings.
func (c Credential) New(*Env) (Filter, error) {
	switch c {
	case CredentialIgnored:
		return Filter{About: "credentials are not checked", Early: func(x *Exchange) *Reply {
			x.login.ignored = true
			return nil
		}}, nil
	case CredentialRequired:
		other := challenge(credentialRequired, "This needs a credential.", bearerChallenge)
		return Filter{About: "a credential is required", isLogin: true, Routed: func(x *Exchange) *Reply {
			switch {
			case x.login.verified:
				return nil
			case x.login.missing == nil: // a rule of a host without Identify has led here
				return other
			}
			return x.login.missing
		}}, nil
	}
	return Filter{About: "a credential is optional"}, nil
}

// Identify is the rules of a service with which requests prove their tenant.
type Identify []tenant.Rule

type identify struct {
	places  []*place
	ofFiles []*proof.TokenRule // those with a KeysFile
	certs   []string           // attributes of the subject
	gate    *proof.Gate
	missing *Reply
}

// placeKind says which part of a request a place is.
type placeKind int

const (
	inHeader placeKind = iota
	inCookie
	inQuery
)

// place is a header, cookie or query parameter that can have a credential.
type place struct {
	name      string
	kind      placeKind
	hasKeys   bool
	rules     []*proof.TokenRule
	tokens    *proof.Tokens // nil: it has none
	challenge string
}

// credentialsMax is the largest number of credentials in one request.
const credentialsMax = 4

// New implements Settings.
func (list Identify) New(env *Env) (Filter, error) {
	id, f := &identify{gate: env.set.tokenGate}, Filter{proves: true}
	var about, challenges, parameters []string
	for _, r := range list {
		switch {
		case r.JWT != nil:
			if err := id.addTokenRule(r.JWT, env); err != nil {
				return f, err
			}
			about, f.identity = append(about, "tokens of "+r.JWT.Issuer), addNames(f.identity, slices.Sorted(maps.Keys(r.JWT.ClaimHeaders)))
		case r.APIKey != nil:
			id.place(r.APIKey.Header, inHeader).hasKeys = true
			about = append(about, "API keys in "+r.APIKey.Header)
		default:
			id.certs, about = append(id.certs, r.ClientCert.Attribute), append(about, r.ClientCert.Attribute+" of client certificates")
		}
	}
	for _, p := range id.places {
		if p.kind == inHeader && (!http1.MaySet(p.name) || isOneOf([]byte(p.name), "host", "cookie") || beginsWithOneOf([]byte(p.name), "x-forwarded-", "x-original-")) {
			return f, problem.New(fmt.Sprintf("the header %q cannot have a credential", p.name), "Authorization, or a header such as X-Api-Key")
		}
		if p.challenge = bearerChallenge; p.rules != nil {
			p.tokens = proof.NewTokens(p.rules, env.set.Issuers, id.gate)
		} else if !p.isAuthorization() {
			p.challenge = `ApiKey realm="api", header=` + quoted(p.name)
		}
		challenges = addNames(challenges, []string{p.challenge})
		if p.kind == inQuery {
			parameters = append(parameters, p.name)
		}
	}
	if id.certs != nil {
		challenges = append(challenges, certChallenge)
	}
	id.missing = challenge(credentialRequired, "This needs a credential.", challenges...)
	f.About, f.Run, f.followUsers = "checks "+strings.Join(about, ", "), id.run, id.followKeys
	f.Response = id.varyOnCredentials
	f.Early = func(x *Exchange) *Reply {
		x.login.missing, x.login.parameters, x.login.refusal = id.missing, parameters, id.check(x)
		if !x.login.ignored {
			x.login.checked = id
		}
		return nil
	}
	return f, checkIdentityHeaders(f.identity)
}

const certChallenge = `ClientCertificate realm="api"`

func (id *identify) addTokenRule(j *tenant.JWT, env *Env) (err error) {
	var keys []byte
	if j.KeysFile != "" {
		if keys, err = env.ReadFile(j.KeysFile); err != nil {
			return err
		}
	}
	roots, err := env.readAuthorities(j.CAFile)
	if err != nil {
		return err
	}
	rule, err := proof.NewTokenRule(j, keys, roots)
	if j.KeysFile != "" {
		id.ofFiles = append(id.ofFiles, rule)
	}
	for kind, name := range []string{inHeader: j.Header, inCookie: j.Cookie, inQuery: j.Query} {
		if name != "" {
			p := id.place(name, placeKind(kind))
			p.rules = append(p.rules, rule)
		}
	}
	return err
}

// followKeys changes nothing for a file that is missing. The reload reports that.
func (id *identify) followKeys(readFile func(path string) ([]byte, error)) {
	for _, rule := range id.ofFiles {
		if data, err := readFile(rule.KeysFile); err == nil {
			rule.FollowKeys(data)
		}
	}
}

// place returns the place with this name. It adds it if it is new.
func (id *identify) place(name string, kind placeKind) *place {
	for _, p := range id.places {
		if p.kind == kind && (p.name == name || kind == inHeader && isOneOf([]byte(name), p.name)) {
			return p
		}
	}
	id.places = append(id.places, &place{name: name, kind: kind})
	return id.places[len(id.places)-1]
}

func (p *place) isAuthorization() bool {
	return p.kind == inHeader && strings.EqualFold(p.name, "authorization")
}

// isBare reports whether a value is a credential without a scheme. Many members accept that in Authorization.
func (p *place) isBare(value []byte) bool {
	return !bytes.ContainsAny(value, " \t") && (p.hasKeys || IsToken(value))
}

func (id *identify) run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	for _, p := range id.places {
		if p.tokens != nil {
			work.Go(func() { p.tokens.Run(ctx) })
		}
	}
}

// check checks all credentials that a member could read, because a member can take any of them for a checked one.
func (id *identify) check(x *Exchange) (refusal *Reply) {
	count, tokens := 0, &x.login.tokens
	tokens.count = 0
	found := func(p *place, value []byte) {
		x.login.carries = true
		switch count++; {
		case refusal != nil, x.login.ignored:
		case count > credentialsMax:
			refusal = p.refuse(x, "The request has too many credentials")
		default:
			refusal, x.login.credential = id.checkOne(x, p, value, tokens), value
		}
	}
	for _, p := range id.places {
		if p.kind == inQuery {
			for _, query := range [...][]byte{x.Request.Query, tenant.QueryInPath(x.Request.Path)} {
				for value, rest := tenant.NextParameter(query, p.name); value != nil; value, rest = tenant.NextParameter(rest, p.name) {
					found(p, tokenInQuery(value))
				}
			}
			continue
		}
		if p.kind == inCookie {
			cookieReadings(x.Request, p.name, func(value []byte) { found(p, tokenInCookie(value)) })
			continue
		}
		for i := range x.Request.Fields {
			if f := &x.Request.Fields[i]; !f.Drop && len(f.Value) > 0 && http1.SameHeader(f.Name, p.name) {
				if rest, isBearer := afterScheme(f.Value, "bearer"); isBearer && (len(rest) < len(f.Value)-len("bearer") || p.isAuthorization()) {
					found(p, rest)
				} else if !p.isAuthorization() || p.isBare(f.Value) {
					found(p, f.Value)
				} else if p.tokens != nil {
					tokensAfterOtherScheme(f.Value, func(value []byte) { found(p, value) })
				}
			}
		}
	}
	if id.certs != nil && x.CertSubject != "" && refusal == nil && !x.login.ignored {
		refusal = id.checkCert(x)
	} else if count == 0 {
		x.Note("the request has no credential")
	}
	if refusal != nil || tokens.count == 0 {
		return refusal
	}
	return id.accept(x)
}

// tokenInQuery returns the token in the value of a parameter, with or without Bearer.
func tokenInQuery(sent []byte) []byte {
	value := sent
	if bytes.ContainsAny(sent, "%+") {
		text, _ := url.QueryUnescape(string(sent)) // an invalid one is empty, so it is refused
		value = []byte(text)
	}
	if rest, isBearer := afterScheme(value, "bearer "); isBearer {
		return rest
	}
	return value
}

// tokenInCookie returns the token in the value of a cookie, with or without Bearer. Most frameworks escape the blank.
func tokenInCookie(value []byte) []byte {
	for _, scheme := range [...]string{"bearer ", "bearer%20", "bearer+"} {
		if rest, isBearer := afterScheme(value, scheme); isBearer {
			return rest
		}
	}
	return value
}

// checkOne checks a credential, and adds a good token to tokens.
func (id *identify) checkOne(x *Exchange, p *place, value []byte, tokens *goodTokens) *Reply {
	if p.tokens == nil || p.hasKeys && !IsToken(value) {
		return p.checkKey(x, value, id.gate.Client(x.Client))
	}
	if x.DryRun {
		x.Note("a token is in " + p.name)
	}
	q := id.request(x)
	name, token, err := p.tokens.Check(value, &q)
	if err != nil {
		return p.refuseToken(x, err)
	}
	if name != "" {
		x.verified(name, "jwt")
	}
	tokens.list[tokens.count] = goodToken{Token: token, place: p, tenant: name}
	tokens.count++
	return nil
}

func (id *identify) request(x *Exchange) proof.Request {
	q := proof.Request{Tenants: x.Tenants, Client: id.gate.Client(x.Client), Now: x.Now}
	if x.DryRun {
		q.Notes = &x.notes
	}
	return q
}

// refuseToken returns the response for an error of package proof.
func (p *place) refuseToken(x *Exchange, err error) *Reply {
	if why, ok := err.(proof.Invalid); ok {
		return p.refuse(x, string(why))
	} else if err == proof.ErrOtherTenant {
		x.Note("refused: " + err.Error())
		return &Reply{Status: 400, Reason: "ambiguous_tenant", Text: "The token is of other tenants than the request."}
	}
	return undecided(err)
}

// IsToken reports whether a text looks like a JWT.
func IsToken(b []byte) bool {
	return bytes.HasPrefix(b, []byte("ey")) && bytes.Count(b, []byte(".")) == 2
}

func (p *place) checkKey(x *Exchange, key []byte, client uint64) *Reply {
	hash := tenant.KeyHash(sha256.Sum256(key))
	name, err := x.Tenants.TenantOfKey(hash, client, x.Now.UnixNano())
	if x.DryRun {
		x.Note(fmt.Sprintf("an API key is in %s; its SHA-256 begins with %.12s", p.name, hash.String()))
		if errors.Is(err, tenant.ErrRevoked) {
			x.Note("the key was revoked")
		} else if errors.Is(err, tenant.ErrLeftKey) {
			x.Note("the key is of an earlier tenant " + name)
		} else if errors.Is(err, tenant.ErrNotFound) && name != "" {
			x.Note("the directory does not have its tenant " + name)
		}
	}
	switch {
	case errors.Is(err, tenant.ErrLookupFailed):
		return undecided(err)
	case err != nil:
		return p.refuse(x, "The API key is not valid")
	}
	x.login.key = hash
	x.verified(name, "api_key")
	return nil
}

// DropUncheckedKeys removes the API keys in a header of the request, unless its service has checked them. It needs no
// filters. In Authorization, passwords and signed tokens stay, because no member takes them for a key.
func (r *Runner) DropUncheckedKeys(request *http1.Header, name string) {
	checksIt := func(p *place) bool {
		return p.kind == inHeader && strings.EqualFold(p.name, name) && (p.hasKeys || !p.isAuthorization())
	}
	if id := r.login.checked; id != nil && slices.ContainsFunc(id.places, checksIt) {
		return
	}
	if !strings.EqualFold(name, "authorization") {
		request.DropAllSpellings(name)
		return
	}
	for i := range request.Fields {
		if f := &request.Fields[i]; http1.SameHeader(f.Name, name) {
			value, isBearer := afterScheme(f.Value, "bearer")
			if !isBearer {
				value = f.Value
			}
			f.Drop = f.Drop || (isBearer || !bytes.ContainsAny(value, " \t")) && !IsToken(value)
		}
	}
}

func (id *identify) checkCert(x *Exchange) *Reply {
	for _, attribute := range id.certs {
		if name, ok := tenant.CleanName(subject.Value(x.CertSubject, attribute)); ok {
			// Of a request from another site, only that one has the certificate.
			if !x.FromSite && len(x.Certificates) > 0 {
				if was, err := x.Tenants.WasOfEarlierTenant(name, x.Certificates[0].NotBefore, id.gate.Client(x.Client)); err != nil {
					return undecided(err)
				} else if was {
					x.Note("refused: the certificate is of an earlier tenant " + name)
					return challenge(invalidCredential, "The client certificate was issued for an earlier tenant with this name.", certChallenge)
				}
			}
			x.verified(name, "client_cert")
			return nil
		}
	}
	x.Note("refused: the certificate names no tenant")
	return challenge(invalidCredential, "The client certificate names no tenant.", certChallenge)
}

func (x *Exchange) verified(name, kind string) {
	x.login.verified = true
	if x.prove(name, kind); x.DryRun {
		x.Note("it proves the tenant " + name)
	}
}

// refuse returns the response for a bad credential (RFC 6750, 3).
func (p *place) refuse(x *Exchange, why string) *Reply {
	x.Note("refused: " + why)
	return challenge(invalidCredential, why+".", p.challenge+`, error="invalid_token", error_description="`+why+`"`)
}
