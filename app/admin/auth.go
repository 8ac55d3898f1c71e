package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"jetway/app/order"
	"jetway/internal/loop"
	"jetway/internal/pemfile"
	"jetway/internal/subject"
	"jetway/internal/text"
)

const (
	// tokenSizeMin is the length of the shortest token, in bytes.
	tokenSizeMin = 16
	// tokensMax is the largest number of tokens in a file.
	tokensMax = 100
)

// operator is a user of the API who has proved who it is. The zero value is any
// other client.
type operator struct {
	name     string // empty: the user uid
	onSocket bool   // uses the admin socket
	uid      int    // on the admin socket; -1: unknown
	scope    order.Scope
	stored   *order.Token      // nil: its token is not in the store
	token    [sha256.Size]byte // hash of the token; zero: has none
	loginEnd time.Time         // end of the login or of the login link; zero: sends the proof with each request
}

// String returns the name for logs.
func (o operator) String() string {
	switch {
	case o.onSocket:
		return userName(o.uid)
	case o.name == "":
		return "unknown"
	}
	return o.name
}

// auth has the credentials of operators. It is immutable; a reload replaces it.
type auth struct {
	tokenFile          string      // empty: none
	loaded             []operator  // one for each line of the token file, as of the last reload that succeeded
	tokens             []operator  // those of them that count; see FollowTokens
	tls                *tls.Config // nil: plain HTTP
	acceptsClientCerts bool        // client certificates are accepted
	socketGroup        int         // group that may use the admin socket; -1: none
	omitZeroCounters   bool        // see Config; it is here because a reload can change it
}

// required reports whether there are tokens or client certificates.
func (a *auth) required() bool { return len(a.tokens) > 0 || a.acceptsClientCerts }

// newAuth reads the files that cfg names.
func newAuth(cfg Config) (*auth, error) {
	a := &auth{tokenFile: cfg.TokenFile, socketGroup: -1, omitZeroCounters: cfg.OmitZeroCounters}
	var err error
	if cfg.SocketGroup != "" {
		if a.socketGroup, err = LookupGroup(cfg.SocketGroup); err != nil {
			return nil, fmt.Errorf("cannot use admin.group %q: %w; create the group, or name another one", cfg.SocketGroup, err)
		}
	}
	if cfg.TokenFile != "" {
		if a.tokens, err = readTokens(cfg.TokenFile); err != nil {
			return nil, fmt.Errorf("cannot use admin.token_file %q: %w", cfg.TokenFile, err)
		}
		a.loaded = a.tokens
	}
	if cfg.CertFile != "" {
		pair, _, err := pemfile.ReadPair(cfg.CertFile, cfg.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("cannot use admin.tls.cert_file and key_file: %w", err)
		}
		a.tls = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{*pair}, NextProtos: []string{"http/1.1"}}
	}
	if cfg.ClientCAFile != "" {
		if a.tls == nil {
			return nil, errors.New("cannot use admin.tls.client_ca_file without HTTPS; set admin.tls.cert_file and admin.tls.key_file")
		}
		pool, _, err := pemfile.ReadAuthorities(cfg.ClientCAFile)
		if err != nil {
			return nil, fmt.Errorf("cannot use admin.tls.client_ca_file: %w", err)
		}
		a.tls.ClientCAs, a.tls.ClientAuth, a.acceptsClientCerts = pool, tls.VerifyClientCertIfGiven, true
		a.tls.SessionTicketsDisabled = true // a session from before a reload could not show its certificate
	}
	return a, nil
}

// FollowTokens ends the tokens and rights that the token file in use no longer has, so that a reload that is refused keeps
// nobody in. It adds none, because the file can be the reason for the refusal. If the file cannot be read, nothing changes,
// and the reload reports that. It must not run at the same time as the commit of Prepare.
func (s *Server) FollowTokens() {
	a := *s.auth.Load()
	if info, err := os.Stat(a.tokenFile); err != nil || !info.Mode().IsRegular() { // a named pipe would block all reloads
		return
	}
	data, err := text.Read(a.tokenFile, text.SmallFile)
	if err != nil {
		return
	}
	scopes := map[[sha256.Size]byte]order.Scope{}
	for line := range strings.Lines(string(data)) { // one by one, because a mistake in another line must keep nobody in
		if found, err := ParseTokens(line); err == nil {
			scopes[found[0].token] = found[0].scope
		}
	}
	a.tokens = nil
	for _, t := range a.loaded {
		scope, remains := scopes[t.token]
		if scope == order.ScopeRead {
			t.scope = scope
		}
		if remains {
			a.tokens = append(a.tokens, t)
		}
	}
	s.auth.Store(&a)
}

// readTokens reads a token file.
func readTokens(file string) ([]operator, error) {
	data, err := text.Read(file, text.SmallFile)
	if err != nil {
		return nil, err
	}
	return ParseTokens(string(data))
}

// identify returns the operator who sent a request, false if there is no proof.
// This is the only place that knows how operators prove who they are.
func (s *Server) identify(r *http.Request) (operator, bool) {
	if who, ok := s.auth.Load().socketUser(r); ok {
		return who, true
	}
	if who, ok := s.auth.Load().identify(r); ok {
		return who, true
	}
	if secret, ok := bearerToken(r); ok {
		if who, ok := s.storedToken(sha256.Sum256([]byte(secret))); ok {
			return who, true
		}
	}
	return s.identifyBrowser(r)
}

// storedToken returns the operator who has the token with a hash. None counts while a load balancer that starts gets the
// records of the others, because they can have revoked it.
func (s *Server) storedToken(hash [sha256.Size]byte) (operator, bool) {
	t, ok := s.deps.Orders.FindToken(hash)
	if !ok || s.deps.Orders.Store.Waiting() {
		return operator{}, false
	}
	return operator{name: t.Name, scope: t.Scope, stored: &t, token: hash}, true
}

// awaitsTokens reports whether it is too early to say if the token of a request is valid.
func (s *Server) awaitsTokens(r *http.Request) bool {
	secret, _ := bearerToken(r)
	return strings.HasPrefix(secret, order.TokenPrefix) && s.deps.Orders.Store.Waiting()
}

// stillCounts reports whether the proof of an accepted request would be accepted now.
func (s *Server) stillCounts(r *http.Request) bool {
	who, known := s.identify(r)
	return known && who.allows(s.opOf(r))
}

// provenBody is the body of an operator's request. It fails when the proof has ended, because a client can hold it back until
// after a revocation.
type provenBody struct {
	io.ReadCloser
	s *Server
	r *http.Request
}

var errProofEnded = errors.New("the token, login or certificate of this request has ended meanwhile")

func (b provenBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if !b.s.stillCounts(b.r) {
		return 0, errProofEnded
	}
	if b.s.replaced.Err() != nil && !b.s.changesNothing(b.r) {
		return 0, order.NotBegun(loop.ErrReplaced)
	}
	if b.s.mayBeOutdated(b.r) {
		return 0, stoppingError()
	}
	return n, err
}

type operatorKey struct{}

// isOperator reports whether an operator sent the request. All others get no
// secrets.
func isOperator(r *http.Request) bool {
	scope := operatorOf(r).scope
	return scope != "" && scope != order.ScopeOneTenant
}

func operatorOf(r *http.Request) operator {
	who, _ := r.Context().Value(operatorKey{}).(operator)
	return who
}

// identify returns the operator who has a valid token or certificate. It compares
// all tokens in constant time.
func (a *auth) identify(r *http.Request) (operator, bool) {
	if a.acceptsClientCerts && r.TLS != nil && slices.ContainsFunc(r.TLS.VerifiedChains, a.hasAuthorityOf) {
		return operator{name: subject.Of(r.TLS.PeerCertificates[0]), scope: order.ScopeAll}, true
	}
	secret, ok := bearerToken(r)
	if !ok {
		return operator{}, false
	}
	sum := sha256.Sum256([]byte(secret))
	var who operator
	found := false
	for i := range a.tokens {
		if t := &a.tokens[i]; subtle.ConstantTimeCompare(t.token[:], sum[:]) == 1 {
			who, found = *t, true
		}
	}
	return who, found
}

// hasAuthorityOf reports whether the chain of a handshake has not expired, and ends in a CA that still counts. The connection can be
// older than a reload, and last for any time.
func (a *auth) hasAuthorityOf(chain []*x509.Certificate) bool {
	_, err := chain[len(chain)-1].Verify(x509.VerifyOptions{Roots: a.tls.ClientCAs, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err == nil && !time.Now().After(subject.EndOf(chain))
}

// bearerToken returns the secret in the Authorization header.
func bearerToken(r *http.Request) (string, bool) {
	header := r.Header.Get("Authorization")
	if scheme, secret, hasBoth := strings.Cut(header, " "); hasBoth && strings.EqualFold(scheme, "Bearer") {
		return secret, true
	}
	return header, false
}
