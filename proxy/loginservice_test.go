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
	"sync/atomic"
	"testing"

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
