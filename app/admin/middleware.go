package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	stdlog "log"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"runtime/debug"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/order"
	"jetway/internal/problem"
)

// protect wraps all handlers. It recovers their panics, limits the size of
// bodies, checks authentication and rate limits, and logs changes.
func (s *Server) protect(next http.Handler) http.Handler {
	crossSite := http.NewCrossOriginProtection() // checks Sec-Fetch-Site and Origin; accepts all safe methods
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer s.recoverPanic(w, r)
		h := w.Header()
		h.Set("Cache-Control", "no-store")
		h.Set("X-Content-Type-Options", "nosniff")
		op := s.opOf(r)
		most := cmp.Or(op.BodyMax, bodySizeMax)
		if r.ContentLength > most {
			s.paceStranger(r)
			s.stats.refusedForOtherReasons.Add(1)
			respondError(w, http.StatusRequestEntityTooLarge, fmt.Sprintf("the body is larger than %d bytes", most))
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, most)
		if op.IsFor(order.Everybody) && (!isOnHost(r) || r.URL.Path == whoamiPath) {
			s.paceStranger(r)
			next.ServeHTTP(w, r)
			return
		}
		who, known := s.identify(r)
		if known {
			r = r.WithContext(context.WithValue(r.Context(), operatorKey{}, who))
		} else if isOnSocket(r) { // the kernel decides about its next connection
			h.Set("Connection", "close")
		} else {
			s.paceStranger(r)
		}
		if status, why := s.authorize(r, who, known, crossSite); status != http.StatusOK {
			if known {
				s.paceStranger(r)
			}
			s.deny(w, r, who, status, why)
			return
		}
		if isOperator(r) {
			trustConn(r)
			r.Body = provenBody{r.Body, s, r}
		}
		if !wantsEventStream(r) { // streams have their own limit
			leave, ok := s.quotaOf(r).takePlace(r.Context(), op.Work)
			if !ok {
				s.stats.rateLimited.Add(1)
				respondRefusal(w, order.Busy("too many requests at the same time;"))
				return
			}
			defer leave()
			r = r.WithContext(context.WithValue(r.Context(), placeKey{}, leave))
		}
		if !known && op.OnlyReads() && !wantsEventStream(r) {
			s.servePublic(next, w, r)
			return
		}
		if who.scope == order.ScopeOneTenant && op.OnlyReads() {
			s.tenantReaders.pay(&who, serveMeasured(next, w, r))
			return
		}
		if op.OnlyReads() {
			next.ServeHTTP(w, r)
			return
		}
		recorder, name := &statusWriter{w, http.StatusInternalServerError}, who.String()
		s.runningChanges.Add(1)
		defer func() { // also after a panic, because the handler may have changed something
			defer s.runningChanges.Add(-1)
			s.stats.changesAccepted.Add(1)
			s.log.Info().Str("operator", name).Str("from", origin(r)).Str("method", r.Method).Str("path", withoutTokens(r.URL.RequestURI())).
				Int("status", recorder.status).Msg("change requested through the admin API")
		}()
		next.ServeHTTP(recorder, withRequester(r, name))
	})
}

// LongRequestTimeout limits the requests whose work grows with the configuration. With thousands of
// services on a busy machine, they can take minutes.
const LongRequestTimeout = 15 * time.Minute

// authorize decides whether a request is allowed. If not, it returns the status
// and the text of the response. known says that who is an operator.
func (s *Server) authorize(r *http.Request, who operator, known bool, crossSite *http.CrossOriginProtection) (status int, why string) {
	now, op := time.Now(), s.opOf(r)
	onLoopback := s.letsEverybodyRead(r)
	anonymous := !known && onLoopback && r.Header.Get("Authorization") == ""
	hasLogin := !who.loginEnd.IsZero()
	switch {
	case !known && s.awaitsTokens(r):
		return http.StatusServiceUnavailable, "Jetway is starting; try again in a moment"
	case !known && !anonymous:
		return s.requireOperator(r, now)
	case (anonymous || who.onSocket && !isOfNoWebsite(r.Host) || hasLogin && onLoopback) && !s.isOwnHost(r.Host): // all others send a token or certificate, which a website does not have
		return http.StatusForbidden, "the Host header does not name this machine; expected localhost, a loopback address or the configured admin.address"
	case crossSite.Check(r) != nil: // also for POST requests that change nothing, because they may query the tenant directory
		return http.StatusForbidden, "requests from other websites are not allowed"
	case anonymous && !op.IsFor(order.ThisMachine):
		return s.requireOperator(r, now)
	case known && !who.allows(op):
		return http.StatusForbidden, who.refusal(op)
	case who.scope == order.ScopeOneTenant && op.OnlyReads() && hasBody(r):
		// a slow one would keep a place that all tenants share
		return http.StatusBadRequest, "the request has a body; expected its parameters in the query"
	case who.scope == order.ScopeOneTenant && s.tenantReaders.isInDebt(&who):
		return http.StatusTooManyRequests, "the last responses have taken too much work; slow down, or ask for a shorter time"
	case op.OnlyReads() || who.scope == order.ScopeOneTenant:
		// this scope gets here with a change only if there is no such endpoint
		if !s.quotaOf(r).allowsRead(now) {
			return http.StatusTooManyRequests, "too many requests; slow down"
		}
	case !s.quotaOf(r).changes.allow(now):
		return http.StatusTooManyRequests, "too many changes; slow down"
	}
	return http.StatusOK, ""
}

// hasBody waits for the first byte, because the length can be unknown.
func hasBody(r *http.Request) bool {
	_, err := io.ReadFull(r.Body, make([]byte, 1))
	return err != io.EOF
}

// requireOperator refuses a request without valid proof of an operator.
func (s *Server) requireOperator(r *http.Request, now time.Time) (status int, why string) {
	failures := s.authFailureLimiter
	if isOnHost(r) {
		failures = s.hostFailureLimiter
	}
	if !failures.allow(now) {
		return http.StatusTooManyRequests, "too many attempts without a valid token or certificate"
	}
	if _, has := bearerToken(r); has { // its sender can be a former tenant, who has no use for the socket
		return http.StatusUnauthorized, "the token is not valid; it can be mistyped, expired, revoked or of a deleted tenant"
	}
	if isOnHost(r) {
		return http.StatusUnauthorized, "only operators may do this; send a valid token"
	}
	socket := ""
	if path := s.SocketPath(); path != "" {
		socket = "use the admin socket " + path + ", or "
	}
	return http.StatusUnauthorized, "only operators may do this; " + socket + "send a valid token or client certificate"
}

// origin returns where a request comes from, for logs.
func origin(r *http.Request) string {
	if isOnSocket(r) {
		return "admin socket"
	}
	return r.RemoteAddr
}

// deny sends the response for a refused request. It logs at most one per
// second, because attackers could fill the log.
func (s *Server) deny(w http.ResponseWriter, r *http.Request, who operator, status int, why string) {
	switch status {
	case http.StatusUnauthorized:
		s.stats.unauthorized.Add(1)
		w.Header().Set("WWW-Authenticate", `Bearer realm="jetway"`)
	case http.StatusTooManyRequests:
		s.stats.rateLimited.Add(1)
		w.Header().Set("Retry-After", "1")
	default:
		s.stats.refusedForOtherReasons.Add(1)
	}
	if s.logLimiter.allow(time.Now()) {
		s.log.Warn().Stringer("operator", who).Str("from", origin(r)).Str("method", r.Method).Str("path", withoutTokens(r.URL.Path)).
			Int("status", status).Str("reason", why).Msg("admin request refused")
	}
	err := errors.New(why)
	if status == http.StatusServiceUnavailable { // the tokens are not there yet
		err = problem.Busy.Mark(err)
	}
	respondFailure(w, status, err)
}

// statusWriter records the status of a response.
type statusWriter struct {
	http.ResponseWriter
	status int
}

// Unwrap lets http.ResponseController set the deadlines of the connection.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *statusWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// recoverPanic limits a panic to the request that caused it.
func (s *Server) recoverPanic(w http.ResponseWriter, r *http.Request) {
	p := recover()
	if p == nil {
		return
	}
	if p == http.ErrAbortHandler { // net/http uses this panic to close the connection
		panic(p)
	}
	s.stats.panics.Add(1)
	s.log.Error().Str("path", r.URL.Path).Interface("panic", p).Bytes("stack", debug.Stack()).Msg("internal error (panic) in an admin request; Jetway continues; report this bug")
	respondError(w, http.StatusInternalServerError, "internal error, see the log")
}

// isOwnHost reports whether the Host header names this machine. This stops DNS
// rebinding, where an attacker's name resolves to 127.0.0.1.
func (s *Server) isOwnHost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	if host == "localhost" || host != "" && host == strings.ToLower(s.allowedHost) {
		return true
	}
	addr, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil && (addr.Unmap().IsLoopback() || addr.Unmap() == s.boundIP())
}

// isOfNoWebsite reports whether a Host header is an IP address or a single word, as tools send to a Unix socket.
// Other names do not pass even there, because a browser reaches a socket that ssh forwards to a port.
func isOfNoWebsite(host string) bool {
	if host != "" && !strings.ContainsAny(host, ".:") {
		return true
	}
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil
}

// boundIP returns the IP address of the listener, if it is bound to exactly
// one.
func (s *Server) boundIP() netip.Addr {
	addr, err := netip.ParseAddr(s.allowedHost)
	if err != nil || addr.IsUnspecified() {
		return netip.Addr{}
	}
	return addr.Unmap()
}

// connectionLog logs the errors of net/http with level debug, because any
// client can cause them.
func connectionLog(log zerolog.Logger) *stdlog.Logger {
	return stdlog.New(debugWriter{log}, "", 0)
}

type debugWriter struct{ log zerolog.Logger }

func (w debugWriter) Write(p []byte) (int, error) {
	w.log.Debug().Str("detail", strings.TrimSpace(string(p))).Msg("admin connection error")
	return len(p), nil
}

// withoutTokens hides the admin tokens and API keys of Jetway that somebody has put into a URL by mistake.
func withoutTokens(url string) string {
	if !strings.Contains(url, order.TokenPrefix) && !strings.Contains(url, "jw_") {
		return url
	}
	return regexp.MustCompile(`(`+order.TokenPrefix+`|jw_)[A-Za-z0-9_-]{26,}`).ReplaceAllString(url, "${1}...")
}
