package proxy_test

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/proxy"
	"jetway/proxy/cache"
	"jetway/proxy/certs"
	"jetway/proxy/filter"
	"jetway/tenant"
	"jetway/test/harness"
)

// TestAddedRules: each has its own access, login and way, as the routes of Kubernetes do.
func TestAddedRules(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}, other: {hosts: [app.test/other], domains: {other: {}}}`})
	chains := filter.NewSet(zerolog.Nop()).Beside().Prepare(nil)
	rule := func(prefix string, added balancer.AddedRule, filters filter.Config, methods ...string) *filter.AddedRule {
		r := &filter.AddedRule{Rule: filter.Rule{Match: filter.Match{Prefix: prefix, Methods: methods}, Route: balancer.Rule{Added: &added, Domain: "web"}, Filters: filters}}
		if err := chains.Use(r); err != nil {
			t.Fatal(err)
		}
		return r
	}
	loopback, none := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}, filter.Config{}
	host := func(pattern, next string, rules ...*filter.AddedRule) balancer.AddedHost {
		return balancer.AddedHost{Listener: s.config.Proxy.Listeners[0].Name, Pattern: pattern, Next: next, Filters: filter.WithRules(must(chains.New(none)), rules)}
	}
	s.router.ChangeAdded(balancer.Added{Hosts: []balancer.AddedHost{
		host("added.test", "*",
			rule("/inside", balancer.AddedRule{Allow: loopback}, none), rule("/outside", balancer.AddedRule{Deny: loopback}, none), rule("/secure", balancer.AddedRule{RedirectPort: 443}, none),
			rule("/login", balancer.AddedRule{}, filter.Config{BasicAuth: &filter.BasicAuth{Users: []string{"ann:" + secretHash()}, UserHeader: "X-User"}}),
			rule("/cors", balancer.AddedRule{}, filter.Config{CORS: &filter.CORS{AllowOrigins: []string{"*"}}}, "PUT"),
			rule("/as", balancer.AddedRule{As: "app.test", Service: "app"}, none), rule("/other", balancer.AddedRule{As: "app.test", Service: "app"}, none)),
		host("*", "", rule("/rest", balancer.AddedRule{}, none)),
	}})
	for _, path := range []string{"/inside", "/as", "/rest"} {
		s.want("GET added.test"+path, "X-Member: web/")
	}
	for _, path := range []string{"/outside", "/other", "/missing"} {
		s.want("GET added.test"+path, "no_host")
	}
	s.want("GET added.test/inside%2F..%2Foutside", "bad_path")
	s.want("GET added.test/secure", "Location: https://added.test/secure")
	s.want("GET added.test/LOGIN", "status 401")
	s.want("GET added.test/login\nX_User: eve"+password("ann", "secret"), "X-User: ann", "!eve")
	s.want("OPTIONS added.test/cors\nOrigin: https://a.test\nAccess-Control-Request-Method: PUT", "status 204")
}

// TestDotsInAddedRuleForService: such a service can have no filters, and the configuration no reason to read paths at this host.
func TestDotsInAddedRuleForService(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}, rest: {hosts: ["*"], respond: 404}`, tenantsFile: "name,id\nacme,1\n"})
	s.addHost(s.config.Proxy.Listeners[0].Name, map[string]filter.Rule{"/public": {Route: balancer.Rule{Added: &balancer.AddedRule{As: "app.test", Service: "app"}}}})
	s.want("GET added.test/public/x", "X-Member: web/")
	s.want("GET added.test/admin", "no_host")
	for _, dots := range []string{"..", "%2e%2e", "..;"} {
		s.want("GET added.test/public/"+dots+"/admin", "bad_path")
	}
}

// addHost gives added.test on a listener one rule for each path.
func (s *site) addHost(listener string, rules map[string]filter.Rule) {
	set := filter.NewSet(zerolog.Nop())
	set.UseMembers(filter.Members{Dial: proxy.DialMemberTCP, TLS: proxy.ServiceTLSConfig})
	chains := set.Beside().Prepare(nil)
	var list []*filter.AddedRule
	for prefix, r := range rules {
		r.Match.Prefix, r.Route.Domain, r.Route.Added = prefix, cmp.Or(r.Route.Domain, "web"), cmp.Or(r.Route.Added, new(balancer.AddedRule))
		list = append(list, &filter.AddedRule{Rule: r})
		if err := chains.Use(list[len(list)-1]); err != nil {
			s.t.Fatal(err)
		}
	}
	s.router.ChangeAdded(balancer.Added{Listeners: []balancer.Listener{{Name: "added", PublicPort: 443, TLS: true}}, Hosts: []balancer.AddedHost{{Listener: listener, Pattern: "added.test", Filters: filter.WithRules(nil, list)}}})
}

// TestAddedFilters has the settings that only routes of Kubernetes use.
func TestAddedFilters(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}, other: {hosts: [other.test], domains: {other: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/missing") {
			w.WriteHeader(http.StatusNotFound)
		} else if r.Header.Get("X-Code") != "" {
			w.Header().Set("Content-Type", "text/x-page")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		r.Write(w)
	}})
	login := fmt.Sprint("http://127.0.0.1:", serve(t, "login", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Asked", r.RequestURI+" "+strings.Join(r.Header["X-Forwarded-Host"], ","))
	}))
	limit := &balancer.AddedRule{Limit: &balancer.SourceLimit{Counts: new(balancer.SourceCounts), Rates: []balancer.SourceRate{{PerSecond: 1000, AtOnce: 5000}, {PerSecond: 0.001, AtOnce: 3}}}}
	exempt := *limit.Limit
	exempt.Exempt = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	s.addHost(s.config.Proxy.Listeners[0].Name, map[string]filter.Rule{
		"/nginx": {Route: balancer.Rule{Added: &balancer.AddedRule{NginxHeaders: true}}},
		"/one":   {Route: balancer.Rule{Added: limit}}, "/two": {Route: balancer.Rule{Added: limit, Domain: "other"}}, "/exempt": {Route: balancer.Rule{Added: &balancer.AddedRule{Limit: &exempt}}},
		"/moved": {Filters: filter.Config{Redirect: &filter.Redirect{Template: "https://www.{host}/v2{path}{search}#{escaped_uri}", Status: "301"}}},
		"/login": {Filters: filter.Config{ForwardAuth: &filter.ForwardAuth{URL: login, Timeout: time.Minute, Headers: []string{"X-Asked"}, Target: "/ask?for={escaped_uri}",
			Sent: filter.RequestHeaders{{Name: "X-Forwarded-Host", Value: "{method}.{port}"}}}}},
		"/headers": {Filters: filter.Config{ResponseHeaders: filter.ResponseHeaders{{Name: "X-Echo", Value: "{header_x_in}{query}", HasPlaceholders: true}, {Name: "Expires", DateIn: new(time.Hour), NotInErrors: true}}}},
		"/pages":   {Filters: filter.Config{Pages: &filter.Pages{From: &filter.PageService{Domain: "other", Statuses: []int{404}, Sent: [][2]string{{"X-Namespace", "ns"}}}}}},
		"/lost":    {Filters: filter.Config{Pages: &filter.Pages{From: &filter.PageService{Domain: "none", Statuses: []int{404}}}}},
	})
	s.want("GET added.test/nginx\nX-Scheme: forged\nX-Forwarded-Host: theirs\nX-Original-Forwarded-For: forged\nX-Request-Id: mine", "X-Scheme: http", "X-Original-Forwarded-Host: theirs", "X-Request-Id: mine", "!forged")
	for _, path := range []string{"/one", "/two", "/one", "/exempt"} {
		s.want("GET added.test"+path, "status 200")
	}
	s.want("GET added.test/two", "status 429")
	s.want("GET added.test/moved/$1?{host}", "Location: https://www.added.test/v2/moved/$1?{host}#%2Fmoved%2F%241%3F%7Bhost%7D")
	s.want("GET added.test/login?a&b", "X-Asked: /ask?for=%2Flogin%3Fa%26b GET.")
	s.want("GET added.test/headers?q\nX-In: a\nX-In: b", "X-Echo: a,bq", "Expires: ")
	s.want("GET added.test/headers/missing", "!X-Echo", "!Expires")
	s.want("GET added.test/pages/missing\nCookie: secret\nAccept: text/html", "status 404", "text/x-page", "GET / ", "X-Code: 404", "X-Format: text/html", "X-Original-Uri: /pages/missing", "X-Namespace: ns", "!secret")
	s.want("GET added.test/pages", "status 200", "!X-Code")
	s.want("GET added.test/lost/missing", "status 404", "GET /lost/missing")
}

func TestAddedRequestsInFlight(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}), make(chan struct{})
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			close(arrived)
			<-release
		}
	}})
	limit := &balancer.SourceLimit{Counts: new(balancer.SourceCounts), InFlight: 1}
	s.addHost(s.config.Proxy.Listeners[0].Name, map[string]filter.Rule{"/": {Route: balancer.Rule{Added: &balancer.AddedRule{Limit: limit}}}})
	var slow sync.WaitGroup
	slow.Go(func() { s.want("GET added.test/slow", "status 200") })
	<-arrived
	s.want("GET added.test/", "status 429")
	close(release)
	slow.Wait()
	for range 3 {
		s.awaitIdle()
		s.want("GET added.test/", "status 200")
	}
}

func TestAddedCookieFlags(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], affinity: {mode: cookie, cookie: {same_site: none}}, domains: {web: {}}}`, members: 2})
	flags := balancer.CookieFlags{AlwaysSecure: true, SparesOldBrowsers: true}
	s.addHost(s.config.Proxy.Listeners[0].Name, map[string]filter.Rule{"/": {}, "/flags": {Route: balancer.Rule{Added: &balancer.AddedRule{Cookie: flags}}}})
	s.want("GET added.test/", "HttpOnly", "!Secure", "!SameSite")
	s.want("GET added.test/flags", "SameSite=None; Secure")
	s.want("GET added.test/flags\nUser-Agent: Chrome/55", "HttpOnly; Secure")
}

// issue returns a certificate from an authority, or else its own authority.
func issue(by *tls.Certificate, serial int64, name string) *tls.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	own := &x509.Certificate{SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotAfter: time.Now().Add(time.Hour),
		IsCA: by == nil, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature}
	by = cmp.Or(by, &tls.Certificate{Leaf: own, PrivateKey: key})
	der := must(x509.CreateCertificate(rand.Reader, own, by.Leaf, &key.PublicKey, by.PrivateKey))
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: must(x509.ParseCertificate(der))}
}

// TestAddedListeners: they open and close beside those of the configuration, with their certificates and those of clients.
func TestAddedListeners(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`})
	list := []proxy.ListenerConfig{{Name: "added", Address: "127.0.0.1:0", PublicPort: 443, TLS: new(proxy.TLSConfig)}, {Name: "taken", Address: s.address}}
	s.want("GET app.test/", "status 200") // it accepts connections
	for range 2 {
		if failed := s.SetAddedListeners(list); len(failed) != 1 || failed[s.address] == nil || len(s.Addresses()) != 2 {
			t.Fatal(failed, s.Addresses())
		}
	}
	authority, address := issue(nil, 1, "ca"), s.Addresses()[1].String()
	own, other, ann, revoked := issue(nil, 1, "added.test"), issue(nil, 1, "other.test"), issue(authority, 2, "ann"), issue(authority, 3, "ann")
	const suite = tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384
	pool := x509.NewCertPool()
	pool.AddCert(authority.Leaf)
	s.SetAddedCertificates(proxy.AddedCertificates{ByListener: map[string]certs.Added{"added": {"added.test": {own}, "*": {other}}}, Sources: map[*tls.Certificate]string{own: "Secret own"},
		Clients: map[string]*x509.CertPool{"*.test": pool, "other.test": nil}, Ciphers: map[string][]uint16{"narrow.test": {suite}}})
	strict := filter.ClientCert{Authorities: authority.Certificate, SendWhole: true, Revoked: [][]byte{must(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: revoked.Leaf.SerialNumber, RevocationTime: time.Now()}}}, authority.Leaf, authority.PrivateKey.(crypto.Signer)))}}
	rules := map[string]filter.Rule{}
	for path, settings := range map[string]filter.ClientCert{"/": strict, "/optional": {Optional: true}, "/any": {Optional: true, AnyIssuer: true}, "/bob": {Subject: "^CN=bob$"}, "/page": {ErrorPage: "https://help.test/"}} {
		settings.Authorities = authority.Certificate
		rules[path] = filter.Rule{Filters: filter.Config{ClientCert: &settings}}
	}
	s.addHost("added", rules)
	f := func(name, path string, shown *tls.Certificate, want string) {
		t.Helper()
		c := must(tls.Dial("tcp", address, &tls.Config{ServerName: name, InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if name == "other.test" {
				t.Error("it asks for a certificate")
			}
			return cmp.Or(shown, new(tls.Certificate)), nil
		}}))
		defer c.Close()
		fmt.Fprintf(c, "GET %s HTTP/1.0\r\nHost: added.test\r\nssl_client_verify: forged\r\nSsl-Client-Cert: forged\r\n\r\n", path)
		got, _ := io.ReadAll(c)
		if !regexp.MustCompile("(?s)^HTTP/1.1 "+want).Match(got) || strings.Contains(string(got), "forged") || c.ConnectionState().PeerCertificates[0].DNSNames[0] != name {
			t.Errorf("%s%s: want %q in\n%s", name, path, want, got)
		}
	}
	for range 2 {
		f("added.test", "/", ann, "200.*Ssl-Client-Cert: -----BEGIN%20.*Issuer-Dn: CN=ca.*Subject-Dn: CN=ann.*Verify: SUCCESS")
	}
	for _, wrong := range []*tls.Certificate{nil, revoked, issue(issue(nil, 1, "ca"), 2, "ann")} {
		f("added.test", "/", wrong, "400")
	}
	f("added.test", "/optional", nil, "200.*Verify: NONE")
	for name, want := range map[string]bool{"narrow.test": true, "wide.test": false} {
		c := must(tls.Dial("tcp", address, &tls.Config{ServerName: name, InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}))
		if c.Close(); (c.ConnectionState().CipherSuite == suite) != want {
			t.Errorf("%s has %s", name, tls.CipherSuiteName(c.ConnectionState().CipherSuite))
		}
	}
	f("added.test", "/optional", other, "400")
	f("added.test", "/any", other, "200.*Verify: FAILED")
	f("added.test", "/bob", ann, "403")
	f("added.test", "/page", nil, "302.*Location: https://help.test/")
	f("other.test", "/", nil, "421")
	if s.SetAddedListeners(nil); len(s.Addresses()) != 1 {
		t.Errorf("it still listens on %v", s.Addresses())
	}
}

// TestOptionalCertOnSharedConnection: a browser uses its connection to one host for others too, and was not asked for its certificate there.
func TestOptionalCertOnSharedConnection(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`})
	s.want("GET app.test/", "status 200") // it accepts connections
	s.SetAddedListeners([]proxy.ListenerConfig{{Name: "added", Address: "127.0.0.1:0", PublicPort: 443, TLS: new(proxy.TLSConfig)}})
	s.SetAddedCertificates(proxy.AddedCertificates{ByListener: map[string]certs.Added{"added": {"*": {issue(nil, 1, "*.test")}}}})
	s.addHost("added", map[string]filter.Rule{"/": {Filters: filter.Config{ClientCert: &filter.ClientCert{Authorities: issue(nil, 1, "ca").Certificate, Optional: true}}}})
	f := func(name string, http2 bool, contentType string, want int) {
		t.Helper()
		client := &http.Transport{ForceAttemptHTTP2: http2, TLSClientConfig: &tls.Config{ServerName: name, InsecureSkipVerify: true}}
		defer client.CloseIdleConnections()
		request := must(http.NewRequest("GET", "https://"+s.Addresses()[1].String(), nil))
		request.Host = "added.test"
		request.Header.Set("Content-Type", contentType)
		r := must(client.RoundTrip(request))
		if r.Body.Close(); r.StatusCode != want || strings.Contains(r.Header.Get("Grpc-Message"), "misdirected") {
			t.Errorf("on a connection for %s: %s %s %v", name, r.Proto, r.Status, r.Header)
		}
	}
	f("added.test", true, "text/plain", 200)
	f("other.test", true, "text/plain", 421)
	f("other.test", false, "text/plain", 200) // these clients have chosen the name, and would try no other
	f("other.test", true, "application/grpc", 200)
}

// TestAddedClientCertInBackground: the cache can refresh a response that only clients with a certificate get.
func TestAddedClientCertInBackground(t *testing.T) {
	t.Parallel()
	var verified atomic.Int64
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Ssl-Client-Verify") == "SUCCESS" {
			verified.Add(1)
		}
		w.Header().Set("Cache-Control", "public, max-age=1, stale-while-revalidate=6000")
		w.Header().Set("Age", "700")
	}})
	s.want("GET app.test/", "status 200") // it accepts connections
	s.SetAddedListeners([]proxy.ListenerConfig{{Name: "added", Address: "127.0.0.1:0", PublicPort: 443, TLS: new(proxy.TLSConfig)}})
	authority := issue(nil, 1, "ca")
	s.SetAddedCertificates(proxy.AddedCertificates{ByListener: map[string]certs.Added{"added": {"*": {issue(nil, 1, "added.test")}}}, Clients: map[string]*x509.CertPool{"*": x509.NewCertPool()}})
	s.addHost("added", map[string]filter.Rule{"/": {Filters: filter.Config{ClientCert: &filter.ClientCert{Authorities: authority.Certificate},
		Cache: &filter.Cache{Options: cache.Options{MaxBody: 1 << 10}}}}})
	ann := &tls.Config{ServerName: "added.test", InsecureSkipVerify: true, Certificates: []tls.Certificate{*issue(authority, 2, "ann")}}
	c := harness.NewClient(must(tls.Dial("tcp", s.Addresses()[1].String(), ann)))
	defer c.Close()
	hits := int64(0)
	harness.Eventually(t, "the member gets a request that no client waits for", func() bool {
		c.Send("GET / HTTP/1.1\r\nHost: added.test\r\n\r\n")
		if r := must(c.Await("GET", harness.ClientTimeout)); strings.Contains(string(r.Head), "; hit") {
			hits++
		} else {
			verified.Add(-1)
		}
		return hits > 0 && verified.Load() > 0
	})
}

// TestVerdictIsForOneCertificate: the login service learns of it, and two users can have one address.
func TestVerdictIsForOneCertificate(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`})
	login := fmt.Sprint("http://127.0.0.1:", serve(t, "login", func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		w.Header().Set("X-User", r.Header.Get("Ssl-Client-Subject-Dn"))
	}))
	s.want("GET app.test/", "status 200") // it accepts connections
	s.SetAddedListeners([]proxy.ListenerConfig{{Name: "added", Address: "127.0.0.1:0", PublicPort: 443, TLS: new(proxy.TLSConfig)}})
	authority := issue(nil, 1, "ca")
	s.SetAddedCertificates(proxy.AddedCertificates{ByListener: map[string]certs.Added{"added": {"*": {issue(nil, 1, "added.test")}}}, Clients: map[string]*x509.CertPool{"*": x509.NewCertPool()}})
	s.addHost("added", map[string]filter.Rule{"/": {Filters: filter.Config{ClientCert: &filter.ClientCert{Authorities: authority.Certificate},
		ForwardAuth: &filter.ForwardAuth{URL: login, Timeout: time.Minute, Headers: []string{"X-User"}, Cache: time.Hour}}}})
	for _, user := range []string{"ann", "bob", "ann"} {
		c := must(tls.Dial("tcp", s.Addresses()[1].String(), &tls.Config{ServerName: "added.test", InsecureSkipVerify: true, Certificates: []tls.Certificate{*issue(authority, 2, user)}}))
		io.WriteString(c, "GET / HTTP/1.0\r\nHost: added.test\r\n\r\n")
		got, _ := io.ReadAll(c)
		if c.Close(); !strings.Contains(string(got), "X-User: CN="+user) {
			t.Errorf("%s has got\n%s", user, got)
		}
	}
	if n := asked.Load(); n != 2 {
		t.Errorf("%d questions, want 2", n)
	}
}

// TestAuthorityOfAddedListener: the owner of a Gateway chooses it, so only the pods of its routes learn of its certificates.
func TestAuthorityOfAddedListener(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, client_cert_header: rfc9440}`})
	s.want("GET app.test/", "status 200") // it accepts connections
	authority := issue(nil, 1, "ca")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Leaf.Raw})
	s.SetAddedListeners([]proxy.ListenerConfig{{Name: "added", Address: "127.0.0.1:0", PublicPort: 443, TLS: &proxy.TLSConfig{ClientCAText: string(text), RequireClientCert: true}}})
	s.SetAddedCertificates(proxy.AddedCertificates{ByListener: map[string]certs.Added{"added": {"*": {issue(nil, 1, "added.test")}}}})
	s.addHost("added", map[string]filter.Rule{"/pods": {Filters: filter.Config{Identify: filter.Identify{{ClientCert: &tenant.ClientCert{Attribute: "CN"}}}}},
		"/as": {Route: balancer.Rule{Added: &balancer.AddedRule{As: "app.test", Service: "app"}}}})
	f := func(path, want, unwanted string) {
		t.Helper()
		c := must(tls.Dial("tcp", s.Addresses()[1].String(), &tls.Config{ServerName: "added.test", InsecureSkipVerify: true, Certificates: []tls.Certificate{*issue(authority, 2, "acme")}}))
		defer c.Close()
		fmt.Fprintf(c, "GET %s HTTP/1.0\r\nHost: added.test\r\n\r\n", path)
		if got, _ := io.ReadAll(c); !strings.Contains(string(got), want) || strings.Contains(string(got), unwanted) {
			t.Errorf("%s: want %q and no %q in\n%s", path, want, unwanted, got)
		}
	}
	f("/pods", "X-Client-Cert-Subject: CN=acme", "X-Tenant")
	f("/as", "X-Member: web/", "Client-Cert")
}

// addDomains gives added.test these rules, and each of their domains a cluster like the only one of the configuration. All
// have the filters of services.defaults.
func (s *site) addDomains(defaults filter.Config, app http.HandlerFunc, rules ...filter.Rule) {
	set := filter.NewSet(zerolog.Nop())
	set.UseMembers(filter.Members{Dial: proxy.DialMemberTCP, TLS: proxy.ServiceTLSConfig})
	chains, change := set.Beside().Prepare(nil), balancer.Added{Domains: map[string]*balancer.AddedCluster{}}
	filters := must(chains.New(defaults))
	var list []*filter.AddedRule
	for i, r := range rules {
		c, domain := *s.router.Table().Clusters()[0].Config, r.Route.Domain
		c.IsAdded, c.Service, c.Key.Domain, c.Hosts, c.Filters, c.MemberScheme = true, domain, domain, nil, filters, balancer.SchemeHTTP
		change.Domains[domain] = &balancer.AddedCluster{Config: c, Members: []balancer.Member{{ID: "pod", Domain: domain, Host: "127.0.0.1", HTTP: serve(s.t, domain, app)}}}
		r.Route.Added = new(balancer.AddedRule)
		list = append(list, &filter.AddedRule{Rule: r})
		if err := chains.Use(list[i]); err != nil {
			s.t.Fatal(err)
		}
	}
	change.Hosts = []balancer.AddedHost{{Listener: s.config.Proxy.Listeners[0].Name, Pattern: "added.test", Filters: filter.WithRules(filters, list)}}
	s.router.ChangeAdded(change)
}

func TestWriteAtAddedRoute(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`})
	s.addDomains(filter.Config{Cache: &filter.Cache{Options: cache.Options{MaxBody: 1 << 20}, SharedPaths: []string{"/static"}}}, lasting(), filter.Rule{Route: balancer.Rule{Domain: "shop"}})
	for _, page := range []string{"added.test/page", "added.test/static/file"} {
		s.want("GET " + page)
		s.awaitIdle()
		s.want("GET "+page, hit)
		s.want("PUT "+page, "status 200")
		s.want("GET "+page, miss)
	}
}

func TestLoginHeadersAtAddedRoutes(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`})
	login := func(headers ...string) *filter.ForwardAuth {
		port := serve(t, "login", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Role", "guest") })
		return &filter.ForwardAuth{URL: fmt.Sprint("http://127.0.0.1:", port), Timeout: time.Minute, Headers: headers}
	}
	s.addDomains(filter.Config{ForwardAuth: login("X-Role")}, mirror,
		filter.Rule{Route: balancer.Rule{Domain: "shop"}},
		filter.Rule{Route: balancer.Rule{Domain: "canary"}, Match: filter.Match{Headers: map[string]string{"X-Canary": "yes"}}},
		filter.Rule{Route: balancer.Rule{Domain: "admin"}, Match: filter.Match{Headers: map[string]string{"X-Role": "admin"}}},
		filter.Rule{Route: balancer.Rule{Domain: "wiki"}, Match: filter.Match{Prefix: "/wiki"}, Filters: filter.Config{ForwardAuth: login()}})
	s.want("GET added.test/\nX-Canary: yes", "X-Member: canary")
	s.want("GET added.test/\nX-Role: admin", "X-Member: shop", "X-Role: guest")
	s.want("GET added.test/wiki\nX-Role: admin", "X-Member: wiki", "!X-Role")
}

// TestLoginGetsNoClaimedCertificate: a service that names the tenant is asked before the certificate is checked.
func TestLoginGetsNoClaimedCertificate(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, tenantsFile: "name,id\nacme,1\n"})
	login := fmt.Sprint("http://127.0.0.1:", serve(t, "login", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Org", r.Header.Get("Ssl-Client-Subject-Dn")+r.Header.Get("Ssl_client_subject_dn"))
	}))
	s.addDomains(filter.Config{ForwardAuth: &filter.ForwardAuth{URL: login, Timeout: time.Minute, TenantHeader: "X-Org"}}, mirror,
		filter.Rule{Route: balancer.Rule{Domain: "open"}, Match: filter.Match{Prefix: "/open"}},
		filter.Rule{Route: balancer.Rule{Domain: "shop"}, Filters: filter.Config{ClientCert: &filter.ClientCert{Authorities: issue(nil, 1, "ca").Certificate, Optional: true}}})
	s.want("GET added.test/\nSsl-Client-Subject-Dn: acme", "status 200", "!acme")
	s.want("GET added.test/\nSsl_Client_Subject_Dn: acme", "status 200", "!acme")
	s.want("GET added.test/open\nSsl-Client-Subject-Dn: acme", "status 200", "!X-Tenant-Proof")
}

// TestTicketOfRemovedAuthority: a listener that only asks for a certificate resumes a session without a look at its chains.
func TestTicketOfRemovedAuthority(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`})
	s.want("GET app.test/", "status 200") // it accepts connections
	removed := issue(nil, 1, "removed")
	trust := func(authority *tls.Certificate, isRequired bool) {
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Leaf.Raw})
		s.SetAddedListeners([]proxy.ListenerConfig{{Name: "added", Address: "127.0.0.1:0", PublicPort: 443, TLS: &proxy.TLSConfig{ClientCAText: string(text), RequireClientCert: isRequired}}})
	}
	s.SetAddedCertificates(proxy.AddedCertificates{ByListener: map[string]certs.Added{"added": {"*": {issue(nil, 1, "added.test")}}}})
	s.addHost("added", map[string]filter.Rule{"/": {}})
	client := &tls.Config{ServerName: "added.test", InsecureSkipVerify: true, Certificates: []tls.Certificate{*issue(removed, 2, "acme")}, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
	f := func(resumes, counts bool) {
		t.Helper()
		c := must(tls.Dial("tcp", s.Addresses()[1].String(), client))
		defer c.Close()
		io.WriteString(c, "GET / HTTP/1.0\r\nHost: added.test\r\n\r\n")
		got, _ := io.ReadAll(c)
		if !strings.Contains(string(got), "X-Member") || strings.Contains(string(got), "CN=acme") != counts || c.ConnectionState().DidResume != resumes {
			t.Errorf("resumed: %v, want %v; the certificate must count: %v\n%s", c.ConnectionState().DidResume, resumes, counts, got)
		}
	}
	trust(removed, true)
	f(false, true)
	f(true, true)
	trust(issue(nil, 1, "removed"), false) // with another key
	f(true, false)
}

// TestTicketFromBeforeAuthority: a resumed session cannot show a certificate, and its client gets ever new tickets.
func TestTicketFromBeforeAuthority(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`})
	s.want("GET app.test/", "status 200") // it accepts connections
	trust := func(text string) {
		s.SetAddedListeners([]proxy.ListenerConfig{{Name: "added", Address: "127.0.0.1:0", PublicPort: 443, TLS: &proxy.TLSConfig{ClientCAText: text}}})
	}
	authority, own := issue(nil, 1, "authority"), map[string]certs.Added{"added": {"*": {issue(nil, 1, "added.test")}}}
	s.addHost("added", map[string]filter.Rule{"/": {}})
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		client := &tls.Config{ServerName: "added.test", InsecureSkipVerify: true, MaxVersion: version, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
		f := func(asked string) {
			t.Helper()
			for _, resumes := range []bool{false, true} {
				c := must(tls.Dial("tcp", s.Addresses()[1].String(), client))
				io.WriteString(c, "GET / HTTP/1.0\r\nHost: added.test\r\n\r\n")
				io.ReadAll(c)
				if c.Close(); c.ConnectionState().DidResume != resumes {
					t.Errorf("%s, %s: resumed: %v", tls.VersionName(version), asked, !resumes)
				}
			}
		}
		trust("")
		s.SetAddedCertificates(proxy.AddedCertificates{ByListener: own})
		f("no authority")
		pool := x509.NewCertPool()
		pool.AddCert(authority.Leaf)
		s.SetAddedCertificates(proxy.AddedCertificates{ByListener: own, Clients: map[string]*x509.CertPool{"added.test": pool}})
		f("an authority of the host")
		trust(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issue(nil, 1, "other").Leaf.Raw})))
		f("another one of the listener")
	}
}

// TestAddedRuleReadsHeadersOfProxy: the rule that decides about access is the one that the request gets.
func TestAddedRuleReadsHeadersOfProxy(t *testing.T) {
	t.Parallel()
	for trusted, want := range map[string]string{"trusted_proxies: [127.0.0.1],": "X-Member: web/", "": "no_host"} {
		s := start(t, plan{balancer: trusted, services: `app: {hosts: [app.test], domains: {web: {}}}`})
		s.addHost(s.config.Proxy.Listeners[0].Name, map[string]filter.Rule{
			"/a": {Match: filter.Match{Headers: map[string]string{"x-forwarded-proto": "https"}}, Route: balancer.Rule{Added: &balancer.AddedRule{}, Domain: "web"}}})
		s.want("GET added.test/a\nX-Forwarded-Proto: https", want)
		s.want("GET added.test/a", "no_host")
	}
}

// TestUnknownClientIsNotItsProxy: all lists have the network of the proxy, which says that it forwards for somebody else.
func TestUnknownClientIsNotItsProxy(t *testing.T) {
	loopback := netip.MustParsePrefix("127.0.0.0/8")
	s := start(t, plan{balancer: behindProxy, tenants: withSettings, tenantsFile: "name,id,state,settings\nacme,1,,allow_from=127.0.0.0/8\n",
		login: func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("X-Forwarded-For") != "127.0.0.1" && r.Header.Get("X-Real-IP") != "127.0.0.1" {
				w.WriteHeader(http.StatusForbidden)
			}
		},
		services: `app: {hosts: ["*.app.test"], domains: {web: {}}}, inside: {hosts: [inside.test], domains: {inside: {}}, allow_from: [127.0.0.0/8]},
all: {hosts: [all.test], domains: {all: {}}, allow_from: [0.0.0.0/0]}, nobody: {hosts: [nobody.test], domains: {nobody: {}}, allow_from: [0.0.0.0/32]},
closed: {hosts: [closed.test], domains: {closed: {}}}, asks: {hosts: [asks.test], domains: {asks: {}}, forward_auth: {url: LOGIN, cache: 1m}}`})
	s.router.SetMaintenance(balancer.Maintenance{Service: "closed", On: true, AllowFrom: []netip.Prefix{loopback}})
	added := func(a balancer.AddedRule, filters filter.Config) filter.Rule {
		return filter.Rule{Route: balancer.Rule{Added: &a}, Filters: filters}
	}
	s.addHost(s.config.Proxy.Listeners[0].Name, map[string]filter.Rule{
		"/allow": added(balancer.AddedRule{Allow: []netip.Prefix{loopback}}, filter.Config{}),
		"/deny":  added(balancer.AddedRule{Deny: []netip.Prefix{loopback}}, filter.Config{}),
		"/login": added(balancer.AddedRule{NoLogin: []balancer.Access{{Clients: loopback, Allow: true}}}, filter.Config{BasicAuth: &filter.BasicAuth{Users: []string{"ann:" + secretHash()}}})})
	for url, want := range map[string][2]int{"inside.test/": {200, 404}, "all.test/": {200, 200}, "nobody.test/": {404, 404}, "acme.app.test/": {200, 403}, "closed.test/": {200, 503},
		"asks.test/": {200, 403}, "added.test/allow": {200, 404}, "added.test/deny": {404, 404}, "added.test/login": {200, 401}} {
		for i, headers := range [][]string{{"", from(""), from("127.0.0.1"), "\nForwarded: proto=http"}, {from("unknown"), from("127.0.0.1, unix:, 127.0.0.1"), "\nForwarded: for=_a"}} {
			for _, header := range headers {
				if got := s.ask("GET " + url + header).StatusCode; got != want[i] {
					t.Errorf("%s %q: %d, want %d", url, header, got, want[i])
				}
			}
		}
	}
	if !s.explain("GET acme.app.test/" + from("unknown")).NotAllowed {
		t.Error("explain lets the client in")
	}
}
