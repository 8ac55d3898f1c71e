package proxy_test

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/internal/store"
	"jetway/proxy"
	"jetway/proxy/filter"
	"jetway/proxy/trace"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
	"jetway/test/harness"
	"jetway/test/harness/framed"
)

// The tests of this package run a proxy as an operator configures it, to see how its features work together.

// plan describes a site.
type plan struct {
	services             string // YAML; LOGIN stands for the URL of the login service
	balancer             string // more keys of loadbalancer, each with a comma after it
	tenants, tenantsFile string // keys of tenants beside identify, and their file; empty: see site
	identify             string // more of its rules, each with a comma before it
	members              int    // of each cluster; 0: one
	app                  http.HandlerFunc
	login                http.HandlerFunc // nil: see sessionLogin
	tracer               *trace.Tracer
	http3                bool // ask uses HTTP/3; the listener has TLS
	tlsInFront           bool
	deletedAt            tenant.DeletedAt
}

// site is a running proxy. The users ann and bob have the password "secret" in the file users. The tenants acme, bolt and core are
// named by TENANT.app.test, and acme has the own hosts shop.acme.test and www.acme.test.
type site struct {
	numbers tenant.PlanNumbers
	*proxy.Server
	t       *testing.T
	config  *config.Config
	filters *filter.Set
	router  *balancer.Router
	orders  *orders.Book
	address string
	quic    *framed.HTTP3Client // nil: see plan.http3
	stop    func()
}

const tenantsFile = "name,id,hosts\nacme,1,shop.acme.test=acme.app.test www.acme.test=acme.app.test/site\nbolt,2,\ncore,3,\n"

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// serve starts a server whose handler finds its name in the header X-Member, and returns its port.
func serve(t *testing.T, name string, h http.HandlerFunc) uint16 {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("X-Member", name)
		h(w, r)
	})}
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
	return uint16(l.Addr().(*net.TCPAddr).Port)
}

// mirror responds with the request.
func mirror(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, "%s %s\nHost: %s\n", r.Method, r.RequestURI, r.Host)
	var text strings.Builder
	r.Header.Write(&text)
	io.WriteString(w, strings.ReplaceAll(text.String(), "\r", ""))
}

// sessionLogin lets in the user of the cookie sid, as one of the tenant acme.
func sessionLogin(w http.ResponseWriter, r *http.Request) {
	if c, err := r.Cookie("sid"); err == nil {
		w.Header().Set("X-Auth-User", c.Value)
		w.Header().Set("X-Org", "acme")
		return
	}
	http.Error(w, "who?", http.StatusUnauthorized)
}

func secretHash() string {
	sum := sha1.Sum([]byte("secret"))
	return "{SHA}" + base64.StdEncoding.EncodeToString(sum[:])
}

func password(user, text string) string {
	return "\nAuthorization: Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+text))
}

func (p *plan) load(t *testing.T) *config.Config {
	t.Helper()
	if p.login == nil {
		p.login = sessionLogin
	}
	services := p.services
	if strings.Contains(services, "LOGIN") {
		services = strings.ReplaceAll(services, "LOGIN", fmt.Sprintf(`"http://127.0.0.1:%d/check"`, serve(t, "login", p.login)))
	}
	dir, hash := t.TempDir(), ":"+secretHash()+"\n"
	listener, pair := "http2: always", ""
	if p.tlsInFront {
		listener += ", tls_in_front: true"
	}
	if p.http3 {
		_, cert, key := harness.Certificate(t, "unchecked.test")
		listener, pair = "http3: true, tls: {certificates: [{cert_file: pair.pem, key_file: pair.pem}]}", cert+key
	}
	for name, text := range map[string]string{"pair.pem": pair, "users": "ann" + hash + "bob" + hash, "tenants.csv": cmp.Or(p.tenantsFile, tenantsFile), "error.html": "<p>{status} {reason}", "lb.conf": `
loadbalancer: {` + p.balancer + ` listeners: [{address: "127.0.0.1:8280", ` + listener + `}], state_dir: state}
membership: {exec: [{command: ["true"]}]}
tenants: {identify: [{host: "{tenant}.app.test"}` + p.identify + `], ` + cmp.Or(p.tenants, "directory: {file: tenants.csv}") + `}
services: {` + services + "}\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := config.Load(filepath.Join(dir, "lb.conf"))
	if err != nil {
		t.Fatalf("%v\n%s", err, services)
	}
	return c
}

func start(t *testing.T, p plan) *site {
	t.Helper()
	s, filters := &site{t: t, config: p.load(t)}, filter.NewSet(zerolog.Nop())
	list := must(s.config.ReadTenantList(&s.numbers))
	routing, chains, ring := must(s.config.RoutingConfig(list, list.Numbers())), must(s.config.NewFilters(filters)), must(session.ParseKeyring([]byte(session.NewSecret())))
	if hosts := list.Hosts(nil); hosts != nil {
		routing.Tenants.SetOwnHosts(hosts, nil)
	}
	routing.Tenants.SetDeletions(p.deletedAt)
	chains.Fill(&routing)
	filters.Commit(chains)
	s.filters = filters
	if p.app == nil {
		p.app = mirror
	}
	members := s.config.AllStaticMembers()
	for i := range routing.Clusters {
		c := &routing.Clusters[i]
		c.Affinity.Keyring, c.Health.Type = ring.ForCluster(c.Key.String()), balancer.CheckNone
		for k := 0; k < max(p.members, 1) && c.Site == ""; k++ {
			id := fmt.Sprint(c.Key, "/", k)
			members = append(members, balancer.Member{ID: id, Domain: c.Key.Domain, SubDomains: []string{c.Key.SubDomain}, Host: "127.0.0.1", HTTP: serve(t, id, p.app), Weight: 1})
		}
	}
	s.orders = orders.NewBook(store.New(store.Options{}))
	s.router = must(balancer.NewRouter(routing, balancer.Options{Orders: s.orders, NewConnPool: proxy.NewPools(zerolog.Nop()).NewEndpointPool}))
	s.router.SetMembers(members)
	settings := s.config.Proxy
	settings.Listeners[0].Address, settings.Timeouts.Drain = "127.0.0.1:0", time.Millisecond
	if p.http3 { // the port that TCP chooses can be taken for UDP
		settings.Listeners[0].Address = harness.Loopback(harness.FreePort(t))
	}
	if settings.SiteLink != nil {
		settings.SiteLink.Listen = "127.0.0.1:0"
	}
	s.Server = must(proxy.New(settings, s.router, zerolog.Nop()))
	if p.tracer != nil {
		s.UseTracer(p.tracer)
	}
	filters.UseMembers(filter.Members{Dial: proxy.DialMemberTCP, TLS: proxy.ServiceTLSConfig})
	if err := s.Listen(); err != nil {
		t.Fatal(err)
	}
	s.address = s.Addresses()[0].String()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	running.Go(func() { filters.Run(ctx) })
	s.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(func() {
		s.stop()
		s.router.SetMembers(nil) // closes their connections
		if n := s.Panics(); n > 0 {
			t.Errorf("%d panics", n)
		}
		if s.HasChangedNoFilters() {
			t.Error("a request without filters has changed their Runner")
		}
	})
	if p.http3 {
		s.quic = framed.DialHTTP3(t, s.address, "app.test")
	}
	return s
}

// reply is a response with its whole body, without compression.
type reply struct {
	*http.Response
	body string
}

// String returns the status, the sorted headers and the body.
func (r reply) String() string {
	var text strings.Builder
	r.Header.Write(&text)
	return fmt.Sprintf("status %d\n%s\n%s", r.StatusCode, strings.ReplaceAll(text.String(), "\r", ""), r.body)
}

// cookies returns the header that a browser sends afterwards; empty: none.
func (r reply) cookies() (line string) {
	for _, c := range r.Cookies() {
		line += "\nCookie: " + c.Name + "=" + c.Value
	}
	return line
}

// parts returns the parts of a request like "GET app.test/path\nName: value\n\nbody". Without a host, it is for app.test.
func parts(request string) (q proxy.ExplainRequest, body string) {
	head, body, _ := strings.Cut(request, "\n\n")
	lines := strings.Split(head, "\n")
	method, url, _ := strings.Cut(lines[0], " ")
	host, path, _ := strings.Cut(url, "/")
	if host == "" {
		host = "app.test"
	}
	q = proxy.ExplainRequest{Method: method, Target: "/" + path, Headers: [][2]string{{"Host", host}}, Client: netip.MustParseAddr("127.0.0.1")}
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ": ")
		q.Headers = append(q.Headers, [2]string{name, value})
	}
	if body != "" {
		q.Headers = append(q.Headers, [2]string{"Content-Length", fmt.Sprint(len(body))})
	}
	return q, body
}

// client is one connection.
type client struct {
	*net.TCPConn
	in *bufio.Reader
}

func (s *site) dial() client {
	c := must(net.Dial("tcp", s.address)).(*net.TCPConn)
	c.SetDeadline(time.Now().Add(harness.ClientTimeout))
	s.t.Cleanup(func() { c.Close() })
	return client{c, bufio.NewReader(c)}
}

func (c client) send(request string) {
	q, body := parts(request)
	text := q.Method + " " + q.Target + " HTTP/1.1\r\n"
	for _, f := range q.Headers {
		text += f[0] + ": " + f[1] + "\r\n"
	}
	io.WriteString(c, text+"\r\n"+body)
}

// receive returns a reply with status 0 if there is no complete one.
func (c client) receive(method string) reply {
	r, err := http.ReadResponse(c.in, &http.Request{Method: method})
	var body []byte
	if err == nil {
		body, err = io.ReadAll(r.Body)
	}
	if err != nil {
		return reply{&http.Response{}, err.Error()}
	}
	return unpacked(r, body)
}

func unpacked(r *http.Response, body []byte) reply {
	if len(body) > 0 && r.Header.Get("Content-Encoding") == "gzip" {
		body = must(io.ReadAll(must(gzip.NewReader(strings.NewReader(string(body))))))
	}
	return reply{r, string(body)}
}

func (c client) ask(request string) reply {
	c.send(request)
	return c.receive(strings.Fields(request)[0])
}

// ask sends a request on a new connection, see parts.
func (s *site) ask(request string) reply {
	if s.quic != nil {
		return askHTTP3(s.quic, request)
	}
	c := s.dial()
	defer c.Close()
	return c.ask(request)
}

// want is ask. The reply must have each text, or not have it after a "!".
func (s *site) want(request string, texts ...string) reply {
	s.t.Helper()
	r := s.ask(request)
	for _, text := range texts {
		if text, never := strings.CutPrefix(text, "!"); strings.Contains(r.String(), text) == never {
			s.t.Errorf("%q: is %q there? It must be %v in\n%s", request, text, !never, r)
		}
	}
	return r
}

func (s *site) explain(request string) *proxy.Explanation {
	q, _ := parts(request)
	q.TLS = s.quic != nil || s.config.Proxy.Listeners[0].TLSInFront
	return must(s.Explain(q))
}

func (s *site) awaitIdle() {
	s.t.Helper()
	for begin := time.Now(); !s.IsIdle(); time.Sleep(20 * time.Microsecond) {
		if time.Since(begin) > harness.ClientTimeout {
			s.t.Fatal("a request does not end")
		}
	}
}

// bills returns what was billed since the last call, by tenant.
func (s *site) bills() map[string]meter.Counts {
	s.awaitIdle()
	all := map[string]meter.Counts{}
	s.Meter().TakeUsage(func(of *meter.Tenant, _ string, c *meter.Counts, _ meter.Amounts) {
		sum := all[of.Name]
		for i := range sum {
			sum[i] += c[i]
		}
		all[of.Name] = sum
	})
	return all
}

// release starts a release of the service app.
func (s *site) release(from, to string, percent float64, tenants ...string) {
	s.router.SetReleases([]balancer.Release{{Service: "app", Name: "r", From: from, To: to, State: balancer.Running,
		Stages: []balancer.Stage{{Percent: percent, Tenants: slices.Clone(tenants), StayTill: time.Now().Add(time.Hour)}}}})
}
