// Package credentials has the black-box tests of logins, tokens and keys.
package credentials

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"jetway/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// site is a running Jetway with a member that responds with what it gets.
type site struct {
	*harness.Jetway
	address, config string
	reached         *atomic.Int64 // requests that members have got
}

// mirror responds with the request, and with its name in a first line.
func mirror(name string, reached *atomic.Int64) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		reached.Add(1)
		fmt.Fprintf(w, "member %s\r\n%s %s\r\nHost: %s\r\n", name, r.Method, r.RequestURI, r.Host)
		r.Header.Write(w)
	}
}

// serve starts a server, and returns its port.
func serve(t *testing.T, h http.Handler) (port int, s *httptest.Server) {
	s = httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.Listener.Addr().(*net.TCPAddr).Port, s
}

const tenants = "name,id,active,org_id\nacme,1,,\nbeta,2,,org_B2\nbig,3,,\noff,4,false,\n"

// start starts Jetway with these tenants. Each of domains gets a member; an element can also
// be DOMAIN:PORT. text is the rest of the file, and can continue the section tenants.
func start(t *testing.T, domains, text string, opts ...harness.Option) *site {
	t.Helper()
	s := &site{address: harness.Loopback(harness.FreePort(t)), reached: new(atomic.Int64)}
	s.config = fmt.Sprintf("loadbalancer:\n  admin: {address: %q}\n  listeners: [{address: %q, http2: always}]\nmembership:\n  static:\n", harness.Loopback(harness.FreePort(t)), s.address)
	for i, domain := range strings.Fields(domains) {
		domain, port, _ := strings.Cut(domain, ":")
		if port == "" {
			n, _ := serve(t, mirror(domain, s.reached))
			port = fmt.Sprint(n)
		}
		domain, sub, _ := strings.Cut(domain+"/worker", "/")
		s.config += fmt.Sprintf("    - {id: m%d, domain: %s, sub_domain: %s, host: 127.0.0.1, http: %s}\n", i, domain, strings.TrimSuffix(sub, "/worker"), port)
	}
	if s.config += "tenants:\n"; !strings.Contains(text, "  directory:") {
		s.config += "  directory: {file: tenants.csv}\n"
	}
	s.config += strings.TrimPrefix(text, "\n")
	s.Jetway = harness.Start(t, s.config, append([]harness.Option{harness.WithFile("tenants.csv", tenants)}, opts...)...)
	return s
}

// say sends a request such as "GET a.test/path\nName: value", and returns the whole response.
func (s *site) say(t *testing.T, request string) string {
	t.Helper()
	line, headers, _ := strings.Cut(request+"\n", "\n")
	method, url, _ := strings.Cut(line, " ")
	host, path, _ := strings.Cut(url, "/")
	c, err := net.Dial("tcp", s.address)
	if err != nil {
		t.Error(err)
		return ""
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(30 * time.Second))
	go io.WriteString(c, strings.ReplaceAll(fmt.Sprintf("%s /%s HTTP/1.1\nHost: %s\nConnection: close\n%s\n", method, path, host, headers), "\n", "\r\n"))
	got, _ := io.ReadAll(c) // Jetway can refuse before it has read all
	return strings.ReplaceAll(string(got), "\r\n", "\n")
}

// expect requires a status, and each of the texts, or not after a "!". Only with status 200 may a member be reached.
func (s *site) expect(t *testing.T, request string, status int, texts ...string) {
	t.Helper()
	before := s.reached.Load()
	got := s.say(t, request)
	ok := strings.HasPrefix(got, fmt.Sprint("HTTP/1.1 ", status)) && (status == 200 || s.reached.Load() == before)
	for _, text := range texts {
		text, never := strings.CutPrefix(text, "!")
		ok = ok && strings.Contains(strings.ToLower(got), strings.ToLower(text)) != never
	}
	if !ok {
		t.Errorf("%.300q: want %d with %q, got\n%.2000s", request, status, texts, got)
	}
}

const preflight = "\nOrigin: https://app.test\nAccess-Control-Request-Method: PUT"
