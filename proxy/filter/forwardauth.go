package filter

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"jetway/internal/problem"
	"jetway/internal/text"
	"jetway/proxy/http1"
	"jetway/tenant"
	"jetway/tenant/proof"
)

// ForwardAuth lets a service decide about each request.
type ForwardAuth struct {
	// the address that Jetway asks with GET; 2xx lets the request pass. Unlike those of members, malformed responses are not corrected, and a second one can pass for the next. The system resolves its name, so `timeout` must be longer
	// than that of resolv.conf, or a silent first name server fails new connections. Four headers repeat the client's URL, so a service that allows 16 KiB refuses one of 4 KiB
	URL string `key:"url,optional" is:"URL" query:"named"`
	// in place of `url`: a domain of which Jetway asks up to three members. Its health checks, weights and keys for connections count, but not its `affinity`, `retry`, `timeouts`, limits, guards or filters,
	// and only a failed connection counts against a member. Jetway never asks a backup member.
	// A port in `port_mapping` that responds with 200 to everything lets all clients in, unless all members have their
	// own ports for some listener; otherwise Jetway asks at those of the client's listener.
	// They get the client's `Host`, which can be any own host or name below a wildcard.
	// They must not answer an unknown one with 2xx, as Caddy does if its site has a name
	Domain string `key:"domain,optional" is:"name"`
	// with `domain`: its sub-domain
	SubDomain string `key:"sub_domain,optional" is:"name" missing:"worker"`
	// with `domain`: the path and query that Jetway asks for
	Path string `key:"path,optional" is:"URL path" query:"named" missing:"/"`
	// with `url`: PEM, the CAs of the service
	CAFile string `key:"ca_file,optional" is:"file" check:"certificates" missing:"the system's CAs"`
	// headers of its response that members get; Jetway always removes the client's headers with these names. Several lines of one header become one, with commas
	Headers []string `key:"headers,optional" is:"name"`
	// header of its response that names the tenant; unlike in a token, the group `/acme` is not `acme`. If a rule leads to the sub-domain with this login, the request must name
	// that tenant too, unless the login is set on the rule
	TenantHeader string `key:"tenant_header,optional" is:"header field"`
	// where browsers are sent after a 401, such as `/oauth2/start?rd={url}`; `{url}` is the address that they wanted. At an own host whose target has a path, the login service must be below that path too.
	// A page that a service worker fetches with options of its own counts as the call of a script, and gets 401
	SignIn string `key:"sign_in,optional" query:"named"`
	// longest wait for the service; then the client gets 503
	Timeout time.Duration `key:"timeout" default:"5s" min:"1ms" max:"1m"`
	// how long a 2xx counts for requests with the same credentials, client address, host, tenant, method and path, whatever its `Cache-Control` says; 0s: no cache
	Cache time.Duration `key:"cache" max:"1h"`
	// with `cache`: the headers with credentials; the service also gets `Accept`, `X-Requested-With` and `Sec-Fetch-Mode`, but must use them only for the form of a refusal
	CacheHeaders []string `key:"cache_headers" is:"name" default:"Authorization, Cookie"`
	// with `cache`: true if the service decides alike for all methods, paths and queries
	CacheAllPaths bool `key:"cache_all_paths"`

	// Only without Cache.
	Target string         // in place of the path and query of URL, see parseURL
	Sent   RequestHeaders // for the service, in place of the usual ones with these names
}

const verdictsKept = 1 << 16

// isPerHost is true if the service names the tenant, because then the domain depends on it.
func (s *ForwardAuth) isPerHost() bool { return s.TenantHeader != "" }

type forwardAuth struct {
	*ForwardAuth
	service *authService
	known   *proof.Memo[verdict]
	target  []part
	sent    [][]part
}

// verdict is a response that lets a request pass.
type verdict struct {
	by      *forwardAuth
	tenant  string    // empty: it names none
	values  []string  // for Headers
	cookies []string  // for the client
	date    time.Time // by the clock of the service, for the Expires of cookies
	holders [2]holder // in the cache: see holdersNow
}

// holder tells the tenant that has a name from the others that have had it.
type holder struct {
	since int64     // see tenant.Resolver.NameLostAt
	id    tenant.ID // see tenant.Resolver.StoredID
}

// holdersNow returns those of the name in the request, and of that in the verdict. A verdict in the cache counts only while these
// stay the same.
func (v *verdict) holdersNow(x *Exchange, named string) (now [2]holder) {
	for i, name := range [...]string{named, v.tenant} {
		now[i] = holder{x.Tenants.NameLostAt(name), x.Tenants.StoredID(name)}
	}
	return now
}

// bindToTenants prepares a new verdict for the cache. It fails if a name is between two tenants, or may have been while the service decided.
func (v *verdict) bindToTenants(x *Exchange, named string) (ok bool) {
	v.holders = v.holdersNow(x, named)
	for i, name := range [...]string{named, v.tenant} {
		if at := v.holders[i].since; at != 0 && (at >= x.Now.UnixMilli() || x.Tenants.WhoHas(name).ID == 0) {
			return false
		}
	}
	return true
}

// Consent is what a login service has said about a request. Its repetition in the background does not ask again. If it begins
// again itself, as after a pause, it asks with the cookies of that consent.
type Consent struct{ verdict *verdict }

// GivenConsent returns that of the request; it is empty if there is none.
func (r *Runner) GivenConsent() Consent {
	for i := range r.slots {
		if v, ok := r.slots[i].state.(*verdict); ok {
			return Consent{v}
		}
	}
	return Consent{}
}

// New implements Settings.
func (s *ForwardAuth) New(env *Env) (f Filter, err error) {
	switch {
	case (s.URL == "") == (s.Domain == ""):
		return f, problem.New("it needs one of url and domain", `one of them; to change from one to the other on a lower level, set forward_auth only there`)
	case s.URL != "" && s.Path+s.SubDomain != "", s.Domain != "" && s.CAFile != "":
		return f, problem.New("path and sub_domain are for domain, and ca_file is for url", "the path in url, or member_tls on the domain")
	case s.SignIn != "" && !strings.HasPrefix(s.SignIn, "/") && !strings.HasPrefix(s.SignIn, "https://") && !strings.HasPrefix(s.SignIn, "http://"),
		strings.ContainsAny(strings.ReplaceAll(s.SignIn, "{url}", ""), "{} "):
		return f, problem.New("sign_in is no address", "a path or URL, whose only placeholder is {url}")
	}
	a := &forwardAuth{ForwardAuth: s, known: proof.NewMemo[verdict](verdictsKept)}
	if a.service, err = newAuthService(s, env); err != nil {
		return f, err
	}
	if a.target, err = parseURL(s.Target); err != nil {
		return f, err
	}
	if a.sent, err = s.Sent.parse(); err != nil {
		return f, err
	}
	f = Filter{About: "asks " + a.service.name, Routed: a.routed, Response: a.addCookies, Run: a.service.closeUnused, isLogin: true, identity: s.Headers}
	if s.TenantHeader != "" {
		f.proves, f.identity = true, append(slices.Clone(s.Headers), s.TenantHeader)
		f.Early = func(x *Exchange) *Reply {
			if x.login.refusal == nil || x.login.waiting != nil {
				refusal := a.check(x, true) // it can end the earlier refusal
				x.login.refusal = cmp.Or(refusal, x.login.refusal)
			}
			return nil
		}
	}
	return f, checkIdentityHeaders(f.identity)
}

// routed checks a request unless Early has. A rule can lead to a sub-domain with other filters than its host.
func (a *forwardAuth) routed(x *Exchange) *Reply {
	if v, _ := x.State.(*verdict); v != nil && v.by == a {
		return nil
	}
	return a.check(x, false)
}

func (a *forwardAuth) check(x *Exchange, early bool) *Reply {
	if tenant.PathAmbiguity(x.Request.Path) != "" { // the service could read another path than the member
		return &Reply{Status: 400, Reason: "bad_path", Text: "The request path is ambiguous: it contains dot segments, encoded slashes or backslashes, or invalid escapes."}
	}
	named := string(x.Route.Tenant.Name())
	if early {
		named = x.namedTenant()
	} else if x.Route.Tenant.Outcome == tenant.None {
		named = ""
	}
	v, refusal := a.verdictFor(x, named)
	if v == nil {
		for _, line := range slices.Backward(x.renewedCookies()) {
			refusal.Header = slices.Insert(refusal.Header, 0, [2]string{"Set-Cookie", line})
		}
		return refusal
	}
	x.State = v // also a client that Jetway refuses needs its cookies
	switch {
	case refusal != nil:
		return refusal
	case v.tenant == "" && a.TenantHeader != "" && x.login.proof == "" && cmp.Or(v.values...) != "" && (named != "" || x.hasName()): // without a user, the page is public
		x.Note(a.TenantHeader + " is missing, and the request names a tenant")
		return &Reply{Status: 403, Reason: loginRefused, Text: "The login does not belong to a tenant."}
	case v.tenant == "":
	case early:
		x.prove(v.tenant, "forward_auth")
		if refusal := x.acceptWaitingTokens(); refusal != nil {
			return refusal
		}
	case v.tenant != named:
		return &Reply{Status: 400, Reason: "ambiguous_tenant", Text: "The login is of another tenant than the request."}
	default:
		x.Route.ConfirmTenant()
	}
	if x.login.passed = true; len(v.values) > 0 && x.login.user == "" {
		x.login.user = v.values[0]
	}
	for i, name := range a.Headers {
		x.dropOtherClaims(name, v.values[i])
	}
	for i, name := range a.Headers {
		value := v.values[i]
		if x.DryRun && value != "" && HasCredential(name) {
			value = Hidden
		}
		x.SetHeader(name, value)
	}
	return nil
}

// HasCredential reports whether the name of a header says that it has a secret, and not only who the client is.
func HasCredential(header string) bool {
	name := strings.ToLower(header)
	return strings.Contains(name, "token") || slices.ContainsFunc([]string{"authorization", "cookie", "key", "secret", "password"},
		func(word string) bool { return strings.HasSuffix(name, word) })
}

// Hidden stands for a secret in what explain says.
const Hidden = "******"

// namedTenant returns the tenant of a request before routing has found it; empty: none.
func (x *Exchange) namedTenant() string {
	var f tenant.Found
	x.Tenants.Identifier(x.Route.Host.Service).Find(&f, &tenant.Request{Host: x.Request.Host, Path: x.Path, Query: x.Request.Query, Fields: x.Request, Trusted: x.FromProxy})
	return cmp.Or(x.tenant, x.Owner, string(f.Name()))
}

// hasName reports whether a request names a tenant, even in a way that only its member may understand.
func (x *Exchange) hasName() bool {
	var f tenant.Found
	_, isNamed := x.findName(&f)
	return isNamed
}

// verdictFor returns the verdict from the cache or from the service, or else the refusal. It returns both if the verdict
// names several tenants.
func (a *forwardAuth) verdictFor(x *Exchange, named string) (*verdict, *Reply) {
	if x.Background { // the service may have replaced the session, and take the old one for a stolen one
		if v := x.Consent.verdict; v != nil && v.by == a {
			return v, nil
		}
		return nil, LoginUnavailable()
	}
	var digest proof.Digest
	if a.Cache > 0 && x.renewedCookies() == nil {
		digest = a.digest(x, named)
		if v := a.known.Get(digest, x.Now.UnixNano()); v != nil && v.holders == v.holdersNow(x, named) {
			x.Note("the cache has its consent")
			return v, nil
		}
	}
	req, res := fasthttp.AcquireRequest(), fasthttp.AcquireResponse()
	defer fasthttp.ReleaseRequest(req)
	defer fasthttp.ReleaseResponse(res)
	a.describe(req, x, named)
	if !x.Proxy.Hold(2 * len(req.Header.Header())) { // as fields, and as text
		return nil, LoginUnavailable()
	}
	if err := a.service.ask(x, req, res); err != nil {
		x.Note("it has failed: " + err.Error())
		return nil, undecided(err)
	}
	if !x.Proxy.Hold(len(res.Header.Header()) + len(res.Body())) { // for the verdict or the refusal
		return nil, LoginUnavailable()
	}
	if x.DryRun {
		x.Note(fmt.Sprintf("the service responds with status %d", res.StatusCode()))
	}
	if res.StatusCode()/100 != 2 {
		return nil, a.refusal(x, res)
	}
	v, size := a.readVerdict(x, &res.Header)
	if v.tenant != "" {
		name, ok := tenant.CleanName(v.tenant)
		if v.tenant = name; !ok {
			x.Note(a.TenantHeader + " is not the name of one tenant")
			return v, &Reply{Status: 403, Reason: loginRefused, Text: "The login does not belong to one tenant."}
		}
		x.Note("it names the tenant " + name)
	}
	if a.Cache > 0 && len(v.cookies) == 0 && !x.DryRun && v.bindToTenants(x, named) {
		a.known.Put(digest, *v, size, x.Now, x.Now.Add(a.Cache))
	}
	return v, nil
}

// digest returns the key for the cache. Each part ends with a line break, and none can contain one.
func (a *forwardAuth) digest(x *Exchange, named string) proof.Digest {
	begin, r := len(x.text), x.Request
	b := append(append(append(x.Forwarding.Known().AppendTo(x.text), '\n'), x.scheme()...), '\n')
	b = append(append(append(append(append(append(b, r.RawHost...), '\n'), named...), '\n'), x.CertSubject...), '\n')
	if !a.CacheAllPaths {
		b = append(append(append(append(b, r.Method...), ' '), r.Target...), '\n')
		b = append(append(b, x.Path...), '\n') // an own host can get another target
	}
	for i := range r.Fields {
		if f := &r.Fields[i]; !f.Drop && isOneOf(f.Name, a.CacheHeaders...) || f.IsProxyLogin() {
			b = append(append(append(append(b, f.Name...), ':'), f.Value...), '\n')
		}
	}
	for _, e := range x.edits {
		if strings.HasPrefix(e.name, certHeaders) { // see describe
			b = append(append(append(append(b, e.name...), ' '), e.value...), '\n')
		}
	}
	x.text = b[:begin]
	return a.known.Digest(b[begin:])
}

// url returns the address that the client has asked for.
func (x *Exchange) url() string {
	return x.scheme() + "://" + x.routedHost() + string(x.Request.Target)
}

// urlWithoutTokens returns the URL to which a login returns. It would otherwise be in the logs of each page on the way.
func (x *Exchange) urlWithoutTokens() string {
	page, query, _ := strings.Cut(x.url(), "?")
	all := strings.Split(query, "&")
	kept := slices.DeleteFunc(all, func(parameter string) bool {
		return slices.ContainsFunc(x.login.parameters, func(name string) bool {
			value, _ := tenant.NextParameter([]byte(parameter), name)
			return value != nil
		})
	})
	if len(kept) == len(all) {
		return x.url()
	}
	return strings.TrimSuffix(page+"?"+strings.Join(kept, "&"), "?")
}

func isOneOf(name []byte, names ...string) bool {
	return slices.ContainsFunc(names, func(other string) bool { return http1.SameHeader(name, other) })
}

func beginsWithOneOf(name []byte, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return len(name) > len(p) && http1.SameHeader(name[:len(p)], p) })
}

// readVerdict returns what a response with status 2xx says, and the size of that.
func (a *forwardAuth) readVerdict(x *Exchange, h *fasthttp.ResponseHeader) (v *verdict, size int) {
	v = &verdict{by: a, values: make([]string, len(a.Headers)), cookies: slices.Clip(x.renewedCookies()), date: http1.DateOr(h.Peek("Date"), x.Now)}
	for name, value := range h.All() {
		if http1.EqualFold(name, "set-cookie") {
			v.cookies = append(v.cookies, x.withRoute(value, v.date))
		}
		if http1.EqualFold(name, a.TenantHeader) {
			v.tenant = string(appendItem([]byte(v.tenant), 0, a.TenantHeader, value))
		}
		for i, want := range a.Headers {
			if http1.EqualFold(name, want) {
				v.values[i], size = string(appendItem([]byte(v.values[i]), 0, want, value)), size+len(value)
			}
		}
	}
	return v, size + len(v.tenant) + 16*len(v.values)
}

// refusal returns the response of the service for the client, or a redirect to SignIn.
func (a *forwardAuth) refusal(x *Exchange, res *fasthttp.Response) *Reply {
	reply := &Reply{Status: res.StatusCode(), Reason: loginRefused, Text: "The login was refused."}
	contentType, _ := x.Request.Field("content-type", 0)
	isGRPC := bytes.HasPrefix(contentType, []byte("application/grpc"))
	switch {
	case reply.Status == 401 && a.SignIn != "" && !isGRPC && canSignIn(x.Request, res.Header.PeekAll("WWW-Authenticate")):
		reply.Status, reply.Header = 302, [][2]string{{"Location", strings.ReplaceAll(text.EscapeURL(a.SignIn, ""), "{url}", url.QueryEscape(x.urlWithoutTokens()))}}
	case reply.Status/100 == 3 && isGRPC:
		reply.Status = 401
	case len(res.Body()) > 0:
		reply.Body = bytes.Clone(res.Body())
	}
	res.Header.SetNoDefaultContentType(true)
	ofConnection := strings.FieldsFunc(string(bytes.Join(res.Header.PeekAll("Connection"), []byte(","))), func(c rune) bool { return c == ',' || c == ' ' || c == '\t' })
	for name, value := range res.Header.All() {
		isOfBody := beginsWithOneOf(name, "content-")
		if isOneOf(name, "set-cookie") {
			reply.Header = append(reply.Header, [2]string{string(name), x.withRoute(value, http1.DateOr(res.Header.Peek("Date"), x.Now))})
		} else if reply.Status == res.StatusCode() && !isOneOf(name, "date", "server", "alt-svc") && !isOneOf(name, ofConnection...) && (reply.Body != nil || !isOfBody) {
			reply.Header = append(reply.Header, [2]string{string(name), string(value)})
		}
	}
	if reply.Status == 401 && len(res.Header.Peek("WWW-Authenticate")) == 0 {
		reply.Header = append(reply.Header, [2]string{"WWW-Authenticate", bearerChallenge})
	}
	return reply
}

// canSignIn reports whether a request can be for a page, whose user can log in. The parts of an open page must not begin logins of
// their own: each would replace the cookie of the one in progress. Browsers send Sec-Fetch-Mode only over HTTPS.
//
// A client that takes anything, as curl does, sees the redirect too. But git waits for the challenge of the service, and
// wget would take the login page for the success of its POST.
func canSignIn(r *http1.Request, challenges [][]byte) bool {
	mode, hasMode := r.Field("sec-fetch-mode", 0)
	accept, _ := r.Field("accept", 0)
	purpose, _ := r.Field("sec-purpose", 0)
	isPlain := (len(accept) == 0 || string(accept) == "*/*") && (string(r.Method) == "GET" || string(r.Method) == "HEAD") && !slices.ContainsFunc(challenges, asksForPassword)
	return (r.WantsPage() || isPlain) && (hasMode < 0 || string(mode) == "navigate") && !bytes.HasPrefix(purpose, []byte("prefetch")) && !r.AsksForWebSocket() && !hasItem(&r.Header, "x-requested-with", "XMLHttpRequest") &&
		!slices.ContainsFunc(r.Fields, func(f http1.Field) bool { return f.IsProxyLogin() || http1.EqualFold(f.Name, "authorization") })
}

// asksForPassword reports whether a line of WWW-Authenticate has a scheme to which programs respond by themselves.
func asksForPassword(line []byte) bool {
	for i, from, isQuoted := 0, 0, false; i <= len(line); i++ {
		switch {
		case i >= len(line), line[i] == ',' && !isQuoted:
			if scheme, _, _ := bytes.Cut(http1.Trim(line[from:i]), []byte(" ")); isOneOf(scheme, "basic", "digest", "negotiate", "ntlm") {
				return true
			}
			from = i + 1
		case line[i] == '"':
			isQuoted = !isQuoted
		case line[i] == '\\' && isQuoted && i+1 < len(line):
			i++
		}
	}
	return false
}

const bearerChallenge = `Bearer realm="api"`
