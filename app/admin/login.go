package admin

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"jetway/app/order"
)

// A browser can neither use the admin socket nor send a token with each request.
// So an operator logs in to the dashboard once: with a token, or with a link that
// "jetway dashboard" gets over the admin socket. The browser then sends a cookie
// with a random value. Logins at Config.Host are in the store, see order.Env.LogIn.
//
// The cookie only allows reading. Browsers also send it to servers on other
// ports of the same host, so another user of this machine could receive it.

const (
	whoamiPath = order.APIPath + "/whoami"
	loginPath  = order.APIPath + "/login"

	loginLinkAge  = 5 * time.Minute
	loginLinksMax = 16
	loginAge      = order.LoginAge
	loginsMax     = order.LoginsMax
)

// issuedSecrets are random values that prove who an operator is for a time. It is
// safe for concurrent use.
type issuedSecrets struct {
	age time.Duration
	max int

	mu   sync.Mutex // guards list
	list []issuedSecret
}

type issuedSecret struct {
	hash        [sha256.Size]byte
	who         operator
	socketGroup int // admin.group when it was issued
}

// issue returns a new secret for an operator. It replaces the oldest one if there
// are too many.
func (s *issuedSecrets) issue(who operator, a *auth) (secret string, end time.Time) {
	secret, now := rand.Text(), time.Now()
	who = operator{name: who.String(), token: who.token, stored: who.stored, scope: order.ScopeRead, loginEnd: now.Add(s.age)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeExpiredLocked(now)
	s.list = append(s.list[max(0, len(s.list)-s.max+1):], issuedSecret{sha256.Sum256([]byte(secret)), who, a.socketGroup})
	return secret, who.loginEnd
}

// find returns the operator to whom a secret belongs. The current credentials
// decide: if a reload has removed the token, the secret is worth nothing.
func (s *issuedSecrets) find(secret string, a *auth) (operator, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeExpiredLocked(time.Now())
	i := s.indexLocked(secret)
	if i < 0 || !a.trusts(&s.list[i]) {
		return operator{}, false
	}
	return s.list[i].who, true
}

// remove makes a secret invalid. It reports whether it was valid.
func (s *issuedSecrets) remove(secret string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.indexLocked(secret)
	if i >= 0 {
		s.list = slices.Delete(s.list, i, i+1)
	}
	return i >= 0
}

// indexLocked returns the index of a secret. It compares hashes, so that its
// duration reveals nothing about the secrets.
func (s *issuedSecrets) indexLocked(secret string) int {
	hash := sha256.Sum256([]byte(secret))
	return slices.IndexFunc(s.list, func(i issuedSecret) bool { return i.hash == hash })
}

func (s *issuedSecrets) removeExpiredLocked(now time.Time) {
	s.list = slices.DeleteFunc(s.list, func(i issuedSecret) bool { return !now.Before(i.who.loginEnd) })
}

// trusts reports whether the operator could still log in.
func (a *auth) trusts(s *issuedSecret) bool {
	if s.who.stored != nil {
		return true // identifyBrowser asks the store
	}
	if s.who.token == [sha256.Size]byte{} {
		return s.socketGroup == a.socketGroup
	}
	return slices.ContainsFunc(a.tokens, func(t operator) bool { return t.token == s.who.token })
}

// identifyBrowser returns the operator who has logged in with a browser, or is
// about to do so with a link.
func (s *Server) identifyBrowser(r *http.Request) (operator, bool) {
	if r.URL.Path == loginPath {
		if isOnHost(r) {
			return operator{}, false
		}
		secret, _ := bearerToken(r)
		return s.loginLinks.find(secret, s.auth.Load())
	}
	cookie, err := r.Cookie(loginCookieName(r))
	site := r.Header.Get("Sec-Fetch-Site") // empty: not a browser; none: the user has typed the address
	if err != nil || !s.changesNothing(r) || site != "" && site != "none" && site != "same-origin" {
		return operator{}, false
	}
	if isOnHost(r) {
		return s.findHostLogin(cookie.Value)
	}
	who, ok := s.browserLogins.find(cookie.Value, s.auth.Load())
	if ok && who.stored != nil {
		_, ok = s.storedToken(who.token)
	}
	if !ok {
		return operator{}, false
	}
	return who, true
}

// findHostLogin returns the operator who has logged in at Config.Host, through any load balancer. The token must count here.
func (s *Server) findHostLogin(secret string) (operator, bool) {
	token, end, ok := s.deps.Orders.FindLogin(secret)
	if !ok {
		return operator{}, false
	}
	who, ok := s.storedToken(token)
	for _, t := range s.auth.Load().tokens {
		if t.token == token {
			who, ok = t, true
		}
	}
	if !ok || who.scope != order.ScopeAll && who.scope != order.ScopeRead {
		return operator{}, false
	}
	who.scope, who.loginEnd = order.ScopeRead, end
	return who, true
}

// loginCookieName contains the port that the browser uses, because a host has the
// same cookies on all ports. So one browser can log in to several load balancers.
func loginCookieName(r *http.Request) string {
	_, port, _ := net.SplitHostPort(r.Host) // without a port, there is only one
	if isOnHost(r) {
		return "__Host-jetway-" + port // the hosts of tenants in the same domain cannot set a cookie with this name
	}
	return "jetway-" + port
}

func setLoginCookie(call *order.Call, value string) {
	r := call.Request
	c := &http.Cookie{Name: loginCookieName(r), Value: value, Path: "/api/", HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteStrictMode}
	if isOnHost(r) {
		c.Path, c.Secure = "/", true
	}
	if value == "" {
		c.MaxAge = -1 // removes it
	}
	call.SetHeader("Set-Cookie", c.String())
}

// Whoami says what the sender of a request may do.
type Whoami struct {
	SchemaVersion int         `json:"schema_version"`
	Operator      string      `json:"operator,omitempty"` // empty: not an operator
	Scope         order.Scope `json:"scope,omitempty"`
	LoginEnd      *time.Time  `json:"login_end,omitempty"`   // when the login of this browser ends
	PublicAccess  bool        `json:"public_access"`         // everybody who can connect may read what is harmless
	AcceptsTokens bool        `json:"accepts_tokens"`        // there are tokens
	OnlyTokens    bool        `json:"only_tokens,omitempty"` // neither a login link nor /api/v1/health works here without one
}

// LoginLink is an address that logs a browser in to the dashboard, once.
type LoginLink struct {
	SchemaVersion int       `json:"schema_version"`
	URL           string    `json:"url"`
	Expires       time.Time `json:"expires"`
	HostURL       string    `json:"host_url,omitempty"` // the dashboard at admin.host, which needs a token
}

// loginOps returns the routes for the login to the dashboard. They use POST because browsers may repeat a GET.
func (s *Server) loginOps() []*order.Op {
	return []*order.Op{
		order.Get("/whoami", "who sends this request, and whether there is more to see with a login", s.whoami).
			For(order.Everybody | order.ThisMachine | order.AnyToken),
		order.Post("/login", "log a browser in with a token, or with the secret of a login link; "+
			"the cookie only allows reading", s.login).Does(order.Read),
		order.Post("/login/link", "make a link that logs a browser in to the dashboard once; only on the admin socket",
			s.createLoginLink).Does(order.Read),
		order.Post("/logout", "end the login of this browser", s.logout).Does(order.Read),
	}
}

func (s *Server) whoami(c *order.Call, _ *none) (*Whoami, error) {
	who, known := s.identify(c.Request)
	return s.describe(c.Request, who, known), nil
}

func (s *Server) describe(r *http.Request, who operator, known bool) *Whoami {
	v := &Whoami{LoginEnd: optionalTime(who.loginEnd), PublicAccess: s.letsEverybodyRead(r), OnlyTokens: isOnHost(r),
		AcceptsTokens: isOnHost(r) || len(s.auth.Load().tokens) > 0 || s.deps.Orders.HasTokens()}
	if known {
		v.Operator, v.Scope = who.String(), who.scope
	}
	return v
}

func (s *Server) login(c *order.Call, _ *none) (*Whoami, error) {
	r, who := c.Request, operatorOf(c.Request)
	secret, _ := bearerToken(r)
	switch isLink := !who.loginEnd.IsZero(); {
	case isLink && !s.loginLinks.remove(secret):
		return nil, refusal(http.StatusUnauthorized, errors.New("this link has been used"))
	case !isLink && who.token == [sha256.Size]byte{}:
		return nil, refusal(http.StatusConflict, errors.New("this operator needs no login"))
	}
	var value string
	var end time.Time
	if isOnHost(r) {
		value, end = s.deps.Orders.LogIn(r.Context(), who.token)
	} else {
		value, end = s.browserLogins.issue(who, s.auth.Load())
	}
	setLoginCookie(c, value)
	s.log.Info().Stringer("operator", who).Str("from", origin(r)).Time("until", end).Msg("operator logged in to the dashboard")
	who.loginEnd, who.scope = end, order.ScopeRead
	return s.describe(r, who, true), nil
}

func (s *Server) logout(c *order.Call, _ *none) (*Whoami, error) {
	r := c.Request
	if cookie, err := r.Cookie(loginCookieName(r)); err == nil && isOnHost(r) {
		if err := c.LogOut(c, cookie.Value); err != nil {
			return nil, err // the browser keeps its cookie, with which it can try again
		}
	} else if err == nil {
		s.browserLogins.remove(cookie.Value)
	}
	setLoginCookie(c, "")
	return s.describe(r, operator{}, false), nil
}

// createLoginLink puts the secret into the fragment of the URL. Browsers do not
// send that part, so it is in no log and in no Referer header.
func (s *Server) createLoginLink(c *order.Call, _ *none) (*LoginLink, error) {
	who, ok := s.auth.Load().socketUser(c.Request)
	address := s.Address()
	switch {
	case !ok:
		return nil, refusal(http.StatusForbidden,
			errors.New("login links are made over the admin socket; log in with your token instead"))
	case address == nil:
		return nil, refusal(http.StatusConflict,
			errors.New("there is no dashboard, because admin.address was in use when Jetway started; "+
				"set it to a free address"))
	}
	host, scheme, a := s.allowedHost, "http", s.auth.Load()
	if ip, err := netip.ParseAddr(host); host == "" || err == nil && ip.IsUnspecified() {
		host = "127.0.0.1" // it listens on all addresses, including this one
	}
	if a.tls != nil {
		scheme = "https"
	}
	_, port, _ := net.SplitHostPort(address.String()) // the configuration can have port 0
	secret, end := s.loginLinks.issue(who, a)
	v := LoginLink{URL: scheme + "://" + net.JoinHostPort(host, port) + "/#login=" + secret, Expires: end.UTC()}
	if s.deps.HostURL != nil {
		v.HostURL = s.deps.HostURL()
	}
	return &v, nil
}
