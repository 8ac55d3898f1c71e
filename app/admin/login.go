package admin

import (
	"crypto/rand"
	"crypto/sha256"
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
	whoamiPath    = "/api/v1/whoami"
	loginPath     = "/api/v1/login"
	loginLinkPath = "/api/v1/login/link"
	logoutPath    = "/api/v1/logout"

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
	if err != nil || !changesNothing(r) || site != "" && site != "none" && site != "same-origin" {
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

func (s *Server) setLoginCookie(w http.ResponseWriter, r *http.Request, value string) {
	c := &http.Cookie{Name: loginCookieName(r), Value: value, Path: "/api/", HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteStrictMode}
	if isOnHost(r) {
		c.Path, c.Secure = "/", true
	}
	if value == "" {
		c.MaxAge = -1 // removes it
	}
	http.SetCookie(w, c)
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

// loginRoutes lists the endpoints for the login to the dashboard.
func (s *Server) loginRoutes() []route {
	return []route{
		{method: "GET", path: whoamiPath, public: true, forAnyToken: true, summary: "who sends this request, and whether there is more to see with a login", handle: s.whoami, response: Whoami{}},
		{method: "POST", path: loginPath, summary: "log a browser in with a token, or with the secret of a login link; the cookie only allows reading", handle: s.login, response: Whoami{}},
		{method: "POST", path: loginLinkPath, summary: "make a link that logs a browser in to the dashboard once; only on the admin socket", handle: s.createLoginLink, response: LoginLink{}},
		{method: "POST", path: logoutPath, summary: "end the login of this browser", handle: s.logout, response: Whoami{}},
	}
}

func (s *Server) whoami(w http.ResponseWriter, r *http.Request) {
	who, known := s.identify(r)
	s.respondWhoami(w, r, who, known)
}

func (s *Server) respondWhoami(w http.ResponseWriter, r *http.Request, who operator, known bool) {
	v := Whoami{SchemaVersion: SchemaVersion, LoginEnd: optionalTime(who.loginEnd), PublicAccess: s.letsEverybodyRead(r),
		AcceptsTokens: isOnHost(r) || len(s.auth.Load().tokens) > 0 || s.deps.Orders.HasTokens(), OnlyTokens: isOnHost(r)}
	if known {
		v.Operator, v.Scope = who.String(), who.scope
	}
	respondJSON(w, http.StatusOK, v)
}

func (s *Server) login(w http.ResponseWriter, r *http.Request) {
	who := operatorOf(r)
	secret, _ := bearerToken(r)
	switch isLink := !who.loginEnd.IsZero(); {
	case isLink && !s.loginLinks.remove(secret):
		respondError(w, http.StatusUnauthorized, "this link has been used")
		return
	case !isLink && who.token == [sha256.Size]byte{}:
		respondError(w, http.StatusConflict, "this operator needs no login")
		return
	}
	var value string
	var end time.Time
	if isOnHost(r) {
		value, end = s.deps.Orders.LogIn(r.Context(), who.token)
	} else {
		value, end = s.browserLogins.issue(who, s.auth.Load())
	}
	s.setLoginCookie(w, r, value)
	s.log.Info().Stringer("operator", who).Str("from", origin(r)).Time("until", end).Msg("operator logged in to the dashboard")
	who.loginEnd, who.scope = end, order.ScopeRead
	s.respondWhoami(w, r, who, true)
}

func (s *Server) logout(w http.ResponseWriter, r *http.Request) {
	if c, err := r.Cookie(loginCookieName(r)); err == nil && isOnHost(r) {
		if err := s.deps.Orders.LogOut(r.Context(), c.Value); err != nil {
			respondRefusal(w, err) // the browser keeps its cookie, with which it can try again
			return
		}
	} else if err == nil {
		s.browserLogins.remove(c.Value)
	}
	s.setLoginCookie(w, r, "")
	s.respondWhoami(w, r, operator{}, false)
}

// createLoginLink puts the secret into the fragment of the URL. Browsers do not
// send that part, so it is in no log and in no Referer header.
func (s *Server) createLoginLink(w http.ResponseWriter, r *http.Request) {
	who, ok := s.auth.Load().socketUser(r)
	address := s.Address()
	switch {
	case !ok:
		respondError(w, http.StatusForbidden, "login links are made over the admin socket; log in with your token instead")
		return
	case address == nil:
		respondError(w, http.StatusConflict, "there is no dashboard, because admin.address was in use when Jetway started; set it to a free address")
		return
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
	v := LoginLink{SchemaVersion: SchemaVersion, URL: scheme + "://" + net.JoinHostPort(host, port) + "/#login=" + secret, Expires: end.UTC()}
	if s.deps.HostURL != nil {
		v.HostURL = s.deps.HostURL()
	}
	respondJSON(w, http.StatusOK, v)
}
