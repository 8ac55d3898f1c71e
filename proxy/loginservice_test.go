package proxy_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/proxy/filter"
	"jetway/test/harness"
)

// TestConsentCountsForOneHost: "http" and "staff" are the same letters as "https" and "taff".
func TestConsentCountsForOneHost(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: ["*.site.test"], domains: {web: {}}, forward_auth: {url: LOGIN, cache: 1h}}`,
		login: func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("X-Forwarded-Host") != "taff.site.test" {
				w.WriteHeader(403)
			}
		}})
	s.want("GET taff.site.test/\nX-Forwarded-Proto: https", "status 200")
	s.want("GET staff.site.test/\nX-Forwarded-Proto: http", "status 403")
}

// TestLoginResponseWithoutQuestion: what a service sends on an idle connection decides about nobody.
func TestLoginResponseWithoutQuestion(t *testing.T) {
	t.Parallel()
	const yes, no = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", "HTTP/1.1 403 No\r\nContent-Length: 0\r\n\r\n"
	_, cert, key := harness.Certificate(t, "localhost")
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, []byte(cert), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, scheme := range []string{"http", "https"} {
		l := must(net.Listen("tcp", "127.0.0.1:0"))
		defer l.Close()
		login := fmt.Sprintf(`url: "%s://localhost:%d/"`, scheme, l.Addr().(*net.TCPAddr).Port)
		if scheme == "https" {
			l = tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{must(tls.X509KeyPair([]byte(cert), []byte(key)))}})
			login += fmt.Sprintf(", ca_file: %q", file)
		}
		var last atomic.Pointer[net.Conn]
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				last.Store(&c)
				go func(c net.Conn) {
					defer c.Close()
					for in := bufio.NewReader(c); ; {
						r, err := http.ReadRequest(in)
						if err != nil {
							return
						}
						io.WriteString(c, map[bool]string{true: yes, false: no}[r.Header.Get("Cookie") != ""])
					}
				}(c)
			}
		}()
		s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: {` + login + `}}`})
		for _, stray := range []string{yes, "HTTP/1.1 408 Timeout\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"} {
			s.want("GET /\nCookie: sid=ann", "status 200")
			kept := last.Load()
			if s.want("GET /\nCookie: sid=ann", "status 200"); last.Load() != kept {
				t.Errorf("%s: a silent connection is not used again", scheme)
			}
			io.WriteString(*kept, stray)
			s.want("GET /", "status 403")
		}
	}
}

// windowsLogin logs in connections and not requests, as IIS does.
func windowsLogin() http.HandlerFunc {
	var loggedIn sync.Map
	return func(w http.ResponseWriter, r *http.Request) {
		if len(r.Header["Authorization"])+len(r.Header["Proxy-Authorization"]) > 0 {
			loggedIn.Store(r.RemoteAddr, true)
		}
		if _, ok := loggedIn.Load(r.RemoteAddr); !ok {
			w.Header().Set("WWW-Authenticate", "Negotiate")
			w.WriteHeader(401)
		}
	}
}

// TestEveryLoginOfMemberConnection: no challenge comes first, so only the request shows that its connection is logged in.
func TestEveryLoginOfMemberConnection(t *testing.T) {
	t.Parallel()
	for _, request := range []string{"GET /\nAuthorization: Kerberos ann", "GET /\nAuthorization: CredSSP ann", "GET /\nAuthorization: NTLM\tann",
		"GET /\nAuthorization: Bearer x\nAuthorization: Negotiate ann", "GET /login", "GET /header\nX-Ticket: ann"} {
		s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /login, forward_auth: {url: LOGIN, headers: [Authorization]}},
			{path: /header, request_headers: {Authorization: "Negotiate {header_X_Ticket}"}}]}`,
			app: windowsLogin(), login: func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Authorization", "Negotiate ann") }})
		user := s.dial()
		for _, text := range []string{request, "GET /"} { // the second one waits until the first has given up its connection
			if r := user.ask(text); r.StatusCode != 200 {
				t.Errorf("%q after %q: status %d", text, request, r.StatusCode)
			}
		}
		if r := s.dial().ask("GET /"); r.StatusCode != 401 {
			t.Errorf("after %q, a stranger gets status %d", request, r.StatusCode)
		}
	}
}

// TestLoginOfServiceConnection: a stranger's question must not follow on a connection that the service has logged in.
func TestLoginOfServiceConnection(t *testing.T) {
	t.Parallel()
	for _, login := range []string{"authorization: Negotiate ann", "Proxy-Authorization: NTLM ann"} {
		s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: {url: LOGIN}}`, login: windowsLogin()})
		s.want("GET /", "status 401")
		s.want("GET /\n"+login, "status 200")
		s.want("GET /", "status 401")
	}
}

// TestLoginOfHTTP2Connection: clients share the connections to such a member, but none that a login has used.
func TestLoginOfHTTP2Connection(t *testing.T) {
	t.Parallel()
	var conns sync.Map
	app := windowsLogin()
	s := start(t, plan{services: `app: {hosts: [app.test], member_protocol: h2, domains: {web: {}},
		rules: [{path: /header, request_headers: {Authorization: "Negotiate {header_X_Ticket}"}}]}`, app: func(w http.ResponseWriter, r *http.Request) {
		conns.Store(r.RemoteAddr, true)
		app(w, r)
	}})
	s.want("GET /", "status 401")
	for _, request := range []string{"GET /\nAuthorization: Negotiate ann", "GET /\nAuthorization: NTLM bob", "GET /header\nX-Ticket: ann"} {
		s.want(request, "status 200")
		s.want("GET /", "status 401")
	}
	count := 0
	for range conns.Range {
		count++
	}
	if count != 4 {
		t.Errorf("%d connections, want one for each login, and one for all others", count)
	}
}

// TestQuestionKeepsItsPath: a service can have open pages beside the one that decides. No request chooses one of them.
func TestQuestionKeepsItsPath(t *testing.T) {
	t.Parallel()
	refuse := func(w http.ResponseWriter, r *http.Request) {
		if r.RequestURI != "/" {
			http.Error(w, "asked for "+r.RequestURI+" by "+r.Header.Get("Authorization")+".", http.StatusForbidden)
		}
	}
	s := start(t, plan{app: refuse, services: `app: {hosts: ["*"], domains: {web: {}}, forward_auth: {domain: auth, path: "/check?a"}}, login: {domains: {auth: {}}}`})
	for _, host := range []string{"[::1]", "[:]", "[1::2::3]"} {
		s.want("GET "+host+"/", "asked for /check?a by .")
	}
	login := fmt.Sprint("http://127.0.0.1:", serve(t, "login", refuse))
	s.addHost(s.config.Proxy.Listeners[0].Name, map[string]filter.Rule{
		"/": {Filters: filter.Config{ForwardAuth: &filter.ForwardAuth{URL: login, Timeout: time.Minute, Target: "/{query}"}}}})
	s.want("GET added.test/?/ann:secret@admin/open?to=http://a", "asked for //ann:secret@admin/open?to=http://a by .")
}
