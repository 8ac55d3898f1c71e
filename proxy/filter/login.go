package filter

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/proxy/http1"
	"jetway/tenant"
	"jetway/tenant/proof"
)

// This file has what all filters share that check who the client is.
//
// They refuse in the step Routed, below CORS. So a preflight is answered if the request has that filter, and is
// checked like any other request if not.

// The reasons of their refusals.
const (
	credentialRequired = "credential_required"
	invalidCredential  = "invalid_credential"
	loginRefused       = "login_refused"
	authUnavailable    = "auth_unavailable"
)

// LoginReasons returns the reason codes of the filters that check who the client is.
func LoginReasons() []string {
	return []string{credentialRequired, invalidCredential, loginRefused, authUnavailable}
}

// login is what the filters of a request know about its client.
type login struct {
	refusal *Reply // from the step Early; it ends the request in Routed
	missing *Reply // for a request without a credential of identify, if it needs one
	proof   string // how it has proved its tenant; empty: it has not

	parameters []string // of the query, that can have a token
	cookiesAt  int      // where the cookies of an auth service begin in the headers of the response; 0: it has none

	ignored  bool // credentials of identify are not checked
	carries  bool // it has one of them
	verified bool // one of them is good
	passed   bool // a password or an auth service has let it in

	// These tell users apart: the credential that was checked, or the name that a login has found.
	credential []byte
	user       string

	key tenant.KeyHash // the API key that was checked; zero: none

	lacksTenant bool // it has a good token without a tenant, so it cannot prove one

	tokens  goodTokens
	checked *identify // it has checked all credentials in its places; nil: none has
	waiting *identify // its refusal ends if forward_auth chooses among the tenants of a token; nil: none
}

// HasCredential reports whether the response can be meant for this client alone: the request has a credential, even one
// that Jetway does not check, or it or its connection has passed a login. It is complete from the step Request on.
func (x *Exchange) HasCredential() bool {
	_, next := x.Request.Field("authorization", 0)
	return next >= 0 || x.login.carries || x.login.passed || x.CertSubject != "" || x.LoggedIn
}

// User returns what tells a client that has proved who it is from the others; nil: it has not. It is complete from the step Request on.
func (x *Exchange) User() []byte {
	l := &x.login
	named := slices.IndexFunc(l.tokens.list[:l.tokens.count], func(t goodToken) bool { return t.User != nil })
	switch {
	case l.user != "":
		return []byte(l.user)
	case l.verified && named >= 0: // one user can get any number of tokens
		return l.tokens.list[named].User
	case l.verified && l.credential != nil:
		return l.credential
	case x.CertSubject != "":
		return []byte(x.CertSubject)
	}
	return nil
}

// Proof returns how the request has proved its tenant, such as "jwt"; empty: it has not.
func (x *Exchange) Proof() string { return x.login.proof }

// Key returns the hash of the API key that has proved the tenant; zero: none has.
func (x *Exchange) Key() tenant.KeyHash { return x.login.key }

// prove names the tenant of a credential. If there are several, the first kind counts.
func (x *Exchange) prove(name, kind string) {
	x.conflict = x.conflict || x.login.lacksTenant
	if x.SetTenant(name); x.login.proof == "" {
		x.login.proof = kind
	}
}

// CanProve reports whether the request could have proved its tenant, after the step Early. The login of another rule does
// not count.
func (r *Runner) CanProve() bool { return r.ofHost.proves || r.override != nil && r.override.proves }

// HasLogin reports whether the request may have a login.
func (r *Runner) HasLogin() bool { return r.chain.hasLogin || r.override != nil && r.override.hasLogin }

// HasLoginsOf implements balancer.Guards.
func (r *Runner) HasLoginsOf(filters balancer.Filters) bool {
	return r.hasLoginsOf(filters, !r.liftsRefusal && !r.rule.names("respond"))
}

// HasLoginsOfNeighbour implements balancer.Guards.
func (r *Runner) HasLoginsOfNeighbour(filters balancer.Filters) bool {
	return r.hasLoginsOf(filters, false)
}

func (r *Runner) hasLoginsOf(filters balancer.Filters, refusalCounts bool) bool {
	other, _ := filters.(*Chain)
	for i := 0; other != nil && i < len(other.filters); i++ {
		if f := other.filters[i]; f != nil && (f.isLogin && f != r.at(i) || refusalCounts && f.refuses()) {
			return false
		}
	}
	return true
}

// Logins returns the entries that keep out unknown clients.
func (c *Config) Logins() (list []Entry) {
	if c.Credential == CredentialRequired {
		list = append(list, Entry{Key: "credential", Settings: c.Credential})
	}
	if c.BasicAuth != nil {
		list = append(list, Entry{Key: "basic_auth", Settings: c.BasicAuth})
	}
	if c.ForwardAuth != nil {
		list = append(list, Entry{Key: "forward_auth", Settings: c.ForwardAuth})
	}
	return list
}

// LoginHeaders returns the headers that its logins and those of its rules set, so that no client may send them.
func (c *Config) LoginHeaders() (names []string) {
	if c.BasicAuth != nil {
		names = append(names, c.BasicAuth.UserHeader)
	}
	if c.ForwardAuth != nil {
		names = append(append(names, c.ForwardAuth.Headers...), c.ForwardAuth.TenantHeader)
	}
	for _, r := range c.Identify {
		if r.JWT != nil {
			names = slices.AppendSeq(names, maps.Keys(r.JWT.ClaimHeaders))
		}
	}
	for i := range c.Rules {
		names = addNames(names, c.Rules[i].Filters.LoginHeaders())
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" || isClientsOwn(name) })
}

// Refuses reports whether all clients get an error.
func (c *Config) Refuses() bool { return c.Respond != nil && c.Respond.Status >= 400 }

// Proves reports whether requests can prove their tenant. Then only those that do are billed.
func (c *Config) Proves() bool {
	return c.Identify != nil || c.ForwardAuth != nil && c.ForwardAuth.isPerHost()
}

// removeForged removes the client's own headers among those that the logins of this request set. Package proxy removes those
// of all others, see balancer.ServiceFilters.
func (r *Runner) removeForged() {
	for i := range r.chain.filters {
		f := r.at(i)
		for k := 0; f != nil && k < len(f.identity); k++ {
			if name := f.identity[k]; !isClientsOwn(name) {
				r.Request.DropAllSpellings(name)
			} else if !slices.ContainsFunc(r.edits, func(e edit) bool { return strings.EqualFold(e.name, name) }) {
				r.edits = append(r.edits, edit{name: name}) // the login of another site needs it
			}
		}
	}
}

// isClientsOwn reports whether clients need a header for their own credentials. Members get it as it was sent, unless a login
// of this very request sets it.
func isClientsOwn(name string) bool {
	return strings.EqualFold(name, "authorization") || strings.EqualFold(name, "cookie")
}

// isSetByLogin reports whether a login of the service tells members who the client is in this header.
func (x *Exchange) isSetByLogin(name []byte) bool {
	return x.Route.Host != nil && isOneOf(name, x.Route.Host.OfService.LoginHeaders...)
}

// addNames adds those names to a list that it does not have.
func addNames(list, names []string) []string {
	for _, name := range names {
		if !slices.Contains(list, name) {
			list = append(list, name)
		}
	}
	return list
}

// checkIdentityHeaders returns an error unless a login may set these headers for members.
func checkIdentityHeaders(names []string) error {
	for _, name := range names {
		if err := RequestHeaders(nil).Check(Header{Name: name}); err != nil {
			return err
		}
	}
	return nil
}

// challenge returns a response with status 401.
func challenge(reason, text string, challenges ...string) *Reply {
	r := &Reply{Status: 401, Reason: reason, Text: text}
	for _, c := range challenges {
		r.Header = append(r.Header, [2]string{"WWW-Authenticate", c})
	}
	return r
}

// undecided returns the response if a check had no result.
func undecided(err error) *Reply {
	switch {
	case errors.Is(err, proof.ErrTooManyFailures):
		return &Reply{Status: 429, Reason: "limited", Text: "Too many wrong credentials came from your address. Try again in a moment.", Header: [][2]string{{"Retry-After", "1"}}}
	case errors.Is(err, tenant.ErrLookupFailed):
		return &Reply{Status: 503, Reason: "directory_unavailable", Text: "The tenant directory is unavailable. Try again in a moment."}
	}
	return LoginUnavailable()
}

// LoginUnavailable returns the response if a login has failed or taken too long.
func LoginUnavailable() *Reply {
	return &Reply{Status: 503, Reason: authUnavailable, Text: "Credentials cannot be checked now. Try again in a moment."}
}

// afterScheme returns what follows a scheme, in lower case, in the value of Authorization.
func afterScheme(value []byte, scheme string) (rest []byte, ok bool) {
	if len(value) < len(scheme) || !http1.EqualFold(value[:len(scheme)], scheme) {
		return nil, false
	}
	return http1.Trim(value[len(scheme):]), true
}

// quoted returns a text as the value of a parameter (RFC 9110, 5.6.4).
func quoted(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
}
