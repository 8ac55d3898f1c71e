package proxy

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/internal/metrics"
	"jetway/proxy/accesslog"
	"jetway/proxy/filter"
	"jetway/tenant"
	"jetway/test/harness"
)

// madeFilter is the settings of a filter that a test has made.
type madeFilter struct{ filter filter.Filter }

func (m *madeFilter) New(*filter.Env) (filter.Filter, error) { return m.filter, nil }

func made(f filter.Filter) filter.Settings { return &madeFilter{f} }

// chainOf returns these filters, with the keys f0, f1 and so on.
func chainOf(t testing.TB, list ...filter.Settings) balancer.Filters {
	t.Helper()
	var routing balancer.Config
	chainsOf(t, balancer.ClusterID{}, list...).Fill(&routing)
	return routing.Filters
}

// chainsOf is chainOf for a cluster.
func chainsOf(t testing.TB, id balancer.ClusterID, list ...filter.Settings) *filter.Chains {
	t.Helper()
	var entries []filter.Entry
	for i, s := range list {
		entries = append(entries, filter.Entry{Key: fmt.Sprint("f", i), Settings: s, PerHost: true})
	}
	chains := filter.NewSet(testLog()).Prepare(nil)
	if err := chains.Add(id, entries); err != nil {
		t.Fatal(err)
	}
	return chains
}

// startFiltered starts a proxy with the tenants acme (plan gold) and beta, and one member; none if serve is nil.
func startFiltered(t *testing.T, c balancer.ClusterConfig, serve func(net.Conn), list ...filter.Settings) *testProxy {
	t.Helper()
	return startFilteredTenants(t, c, serve, func(*tenant.Resolver) {}, list...)
}

// startFilteredTenants is startFiltered with a change to the tenants, before the proxy uses them.
func startFilteredTenants(t *testing.T, c balancer.ClusterConfig, serve func(net.Conn), change func(*tenant.Resolver), list ...filter.Settings) *testProxy {
	t.Helper()
	var members []balancer.Member
	if serve != nil {
		members = []balancer.Member{{ID: "m", Domain: "d", Host: "127.0.0.1", HTTP: portOf(t, startMember(t, serve)), Weight: 1}}
	}
	p := startCluster(t, func(cfg *Config) { cfg.TenantHeaders.Name = "X-Tenant-Name" }, balancer.ClusterConfig{}, members)
	routing := testRouting(t, c)
	chainsOf(t, routing.Clusters[0].Key, list...).Fill(&routing)
	tenants, err := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 42}, {Name: "beta", ID: 7}}, nil)
	if err == nil {
		routing.Tenants, err = tenant.NewResolver(tenant.Config{Identify: []tenant.Rule{{Path: "**/t/{tenant}/"}}}, tenants)
	}
	if err != nil {
		t.Fatal(err)
	}
	routing.Tenants.SetPlans([]tenant.Plan{{Name: "gold", Tenants: []string{"acme"}, Weight: 1, Limits: tenant.Limits{Rate: tenant.Inherit, Burst: tenant.Inherit}}}, nil)
	change(routing.Tenants)
	private := routing.Clusters[0]
	private.Key.Domain, private.Hosts, private.AllowFrom = "private", []string{"a.test/admin"}, []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	routing.Clusters = append(routing.Clusters, private)
	p.router.Configure(routing)
	return p
}

// mirrorMember responds with the headers that it gets as the body, and with these headers.
func mirrorMember(headers string) func(net.Conn) {
	return func(c net.Conn) {
		buf := make([]byte, 4096)
		for n, err := c.Read(buf); err == nil; n, err = c.Read(buf) {
			fmt.Fprintf(c, "HTTP/1.1 200 OK\r\n%sContent-Length: %d\r\n\r\n%s", headers, n, buf[:n])
		}
	}
}

// expect sends a request with these lines. The response must have each text once, or not at all after a "!".
func (p *testProxy) expect(t *testing.T, request string, texts ...string) {
	t.Helper()
	line, headers, _ := strings.Cut(request+"\n", "\n")
	got := say(t, p.address, strings.ReplaceAll(line+" HTTP/1.1\nHost: a.test\nConnection: close\n"+headers+"\n", "\n", "\r\n"))
	for _, text := range texts {
		text, never := strings.CutPrefix(strings.ReplaceAll(text, "\n", "\r\n"), "!")
		if n := strings.Count(got, text); never && n > 0 || !never && n != 1 {
			t.Errorf("%q: %q stands %d times in\n%s", request, text, n, got)
		}
	}
}

func TestRequestHeaders(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{}, mirrorMember(""), filter.RequestHeaders{{Name: "X-User", Value: "ann"}, {Name: "X-Forwarded-Proto", Value: "https"},
		{Name: "X-Debug"}, {Name: "X-Tags", Value: "lb", Add: true}, {Name: "X-Who", Value: `{tenant}/{tenant_id}/{plan}@{client} {{plan}} {"a":1}`},
		{Name: "X-Plan", Value: "{plan}"}, {Name: "X-Trace", Value: "{request_id}"}, {Name: "Authorization", Value: "s3cret", Shown: "${KEY}"}})
	p.expect(t, "GET /\nX_User: eve\nx-user: eve\nX.USER: eve\nConnection: X-User", "\nX-User: ann\n", "!eve")
	p.expect(t, "GET /\nX-Forwarded-Proto: ftp", "X-Forwarded-Proto", "\nX-Forwarded-Proto: https\n")
	p.expect(t, "GET /\nX_Debug: 1\nX-Tags: a\nx-tags: b\nX_Tags: c", "!Debug", "\nX-Tags: a,b,lb\n", "!: c\n", "s3cret")
	p.expect(t, "GET /t/acme/", "\nX-Who: acme/42/gold@127.0.0.1 {plan} {\"a\":1}\n", "\nX-Plan: gold\n")
	p.expect(t, "GET /t/nobody/\nX-Plan: gold", "\nX-Who: //@127.0.0.1 ", "!X-Plan")
	e, err := p.Explain(ExplainRequest{Method: "GET", Target: "/", Headers: [][2]string{{"Host", "a.test"}}, Client: netip.MustParseAddr("127.0.0.1")})
	if err != nil {
		t.Fatal(err)
	}
	head := string(e.MemberHeaders)
	_, id, _ := strings.Cut(head, "X-Request-Id: ")
	if !strings.Contains(head, "X-Trace: "+id[:34]) || !strings.Contains(head, "Authorization: ${KEY}\r\n") || len(e.Filters) != 1 || strings.Contains(fmt.Sprint(head, e.Filters), "s3cret") {
		t.Errorf("explain: %v\n%s", e.Filters, head)
	}
}

// compressing is a filter that changes every body.
func compressing() filter.Settings {
	return made(filter.Filter{Response: func(x *filter.Exchange) {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed)
		x.SetResponseHeader("Content-Encoding", "gzip")
		x.ChangeBody(w)
	}})
}

// bodyCopy sends a complete body to a channel.
type bodyCopy struct {
	bytes.Buffer
	to chan<- []byte
}

func (c *bodyCopy) Close() error { c.to <- c.Bytes(); return nil }

// TestBodiesPassFilters: bodies of any size and framing arrive whole, also those that would be spliced.
func TestBodiesPassFilters(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const seed = 1
	random := rand.New(rand.NewPCG(seed, 0))
	for round, size := range []int{5 << 20, 0, 1, bufferSize, random.IntN(1 << 18), random.IntN(1 << 18), random.IntN(1 << 18), random.IntN(1 << 18), random.IntN(1 << 18)} {
		body, copies := pattern(size), make(chan []byte, 1)
		answer := [...]string{fmt.Sprintf("Content-Length: %d\r\n\r\n%s", size, body), "Connection: close\r\n\r\n" + string(body),
			fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", size, body)}[round%3]
		list := []filter.Settings{compressing(), made(filter.Filter{Response: func(x *filter.Exchange) { x.CopyBody(&bodyCopy{to: copies}) }})}
		changes, version := round%4 != 3, round/2%2^1
		if !changes {
			list = list[1:]
		}
		p := startFiltered(t, balancer.ClusterConfig{}, func(c net.Conn) {
			c.Read(make([]byte, 4096))
			io.WriteString(c, "HTTP/1.1 200 OK\r\n"+answer)
		}, list...)
		c := dial(t, p.address)
		fmt.Fprintf(c, "GET / HTTP/1.%d\r\nHost: a.test\r\n\r\n", version)
		response, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(response.Body)
		if changes && err == nil {
			got, err = gunzip(got)
		}
		if err != nil || !bytes.Equal(got, body) || !bytes.Equal(<-copies, body) {
			t.Errorf("round %d: %d of %d bytes, or other ones: %v", round, len(got), size, err)
		}
		c.Close()
	}
}

func gunzip(b []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// TestFilteredStream: a filter holds nothing back while the member is silent, and a body that breaks off does not look whole.
func TestFilteredStream(t *testing.T) {
	t.Parallel()
	seen, copies := make(chan struct{}), make(chan []byte, 1)
	p := startFiltered(t, balancer.ClusterConfig{}, func(c net.Conn) {
		c.Read(make([]byte, 4096))
		io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nevent")
		<-seen
	}, compressing(), made(filter.Filter{Response: func(x *filter.Exchange) { x.CopyBody(&bodyCopy{to: copies}) }}))
	c := dial(t, p.address)
	io.WriteString(c, plainRequest)
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	r, err := gzip.NewReader(response.Body)
	if err == nil {
		_, err = io.ReadFull(r, make([]byte, len("event")))
	}
	if close(seen); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(response.Body); !errors.Is(err, io.ErrUnexpectedEOF) || len(copies) > 0 {
		t.Errorf("the end is %v, with %d complete copies", err, len(copies))
	}
}

// marking is a filter that names the responses that it sees.
func marking(name string, f filter.Filter) filter.Settings {
	f.Response = func(x *filter.Exchange) {
		x.AddResponseHeader(name, fmt.Sprint(x.Own, " ", x.Reason, "\r\nX-Split: 1"))
	}
	return made(f)
}

func pass(*filter.Exchange) *filter.Reply { return nil }

// login lets the header Login name the tenant, and refuses requests without it.
func login(x *filter.Exchange) *filter.Reply {
	name, _ := x.Request.Field("login", 0)
	if x.SetTenant(string(name)); name == nil {
		return &filter.Reply{Status: 401, Reason: "no_login", Text: `Log in, "please".`, Header: [][2]string{{"WWW-Authenticate", "Basic"}, {"Content-Length", "1"}}}
	}
	return nil
}

// TestEarlyFilters: a login decides about the tenant and its limits. Only the filters that have let a request pass see its
// response.
func TestEarlyFilters(t *testing.T) {
	t.Parallel()
	list := []filter.Settings{marking("Before", filter.Filter{Early: pass}), made(filter.Filter{Early: login}), marking("Behind", filter.Filter{Request: pass}),
		marking("Always", filter.Filter{}), filter.ResponseHeaders{{Name: "Of-Member", Value: "1"}}}
	p := startFiltered(t, balancer.ClusterConfig{TenantLimits: tenant.Limits{Rate: 0.001, Burst: 1}}, mirrorMember(""), list...)
	p.expect(t, "GET /\nAccept: application/json", "HTTP/1.1 401 ", "\nWWW-Authenticate: Basic\n", "Content-Length", `"reason":"no_login","message":"Log in, \"please\"."`,
		"\nBefore: true no_login ", "\nAlways: true no_login ", "!Behind", "!Of-Member", "!\nX-Split")
	p.expect(t, "GET /\nLogin: ACME", "HTTP/1.1 200 ", "\nX-Tenant-Name: acme\n", "\nBefore: false", "\nBehind: false", "Of-Member")
	p.expect(t, "GET /\nLogin: acme", "HTTP/1.1 429 ", "Retry-After", "\nBefore: true limited", "!Behind", "!Of-Member")
	p.expect(t, "GET /t/acme/\nLogin: beta", "HTTP/1.1 400 ", "(ambiguous_tenant,")
	p.expect(t, "GET /admin", "HTTP/1.1 404 ", "!Always") // as if there were no such host
	if text := string(p.Metrics().AppendTo(nil, metrics.Filter{})); !strings.Contains(text, `jetway_requests_refused_total{reason="no_login"} 1`) {
		t.Errorf("the refusal is not counted:\n%s", text)
	}
	e, err := p.Explain(ExplainRequest{Method: "GET", Target: "/", Headers: [][2]string{{"Host", "a.test"}}, Client: netip.MustParseAddr("127.0.0.1")})
	if err != nil || e.Status != 401 || e.Reason != "no_login" || len(e.Filters) != len(list) || len(e.Filters[1].Notes) != 1 {
		t.Errorf("explain: %+v, %v", e, err)
	}
	startFiltered(t, balancer.ClusterConfig{RedirectPort: 443}, nil, list...).expect(t, "GET /", "HTTP/1.1 308 ")
}

// TestReplies: a filter responds without a member. Its response, and those of Jetway, pass the other filters.
func TestReplies(t *testing.T) {
	t.Parallel()
	large := pattern(3 * bufferSize)
	replies := map[string]*filter.Reply{"/large": {Status: 200, Body: large}, "/empty": {Status: 204, Body: large}, "/away": {Status: 301, Header: [][2]string{{"Location", "/x"}}}}
	respond := made(filter.Filter{Request: func(x *filter.Exchange) *filter.Reply { return replies[string(x.Path)] }})
	p := startFiltered(t, balancer.ClusterConfig{}, nil, respond)
	length := fmt.Sprintf("\nContent-Length: %d\n", len(large))
	p.expect(t, "HEAD /large", length, "\nDate: ", "!"+string(large[:20]))
	p.expect(t, "GET /empty", "HTTP/1.1 204 ", "!Content-Length", "!"+string(large[:20]))
	p.expect(t, "GET /away", "HTTP/1.1 301 Moved Permanently\n", "\nLocation: /x\n", "\nContent-Length: 0\n")
	p.expect(t, "GET /other", "HTTP/1.1 503 ", "(no_member,")
	c := dial(t, startFiltered(t, balancer.ClusterConfig{}, nil, compressing(), respond).address)
	in := bufio.NewReader(c)
	for path, want := range map[string]string{"/large": string(large), "/other": noMember.info().text} { // on one connection
		fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1\r\n\r\nx", path)
		response, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		if body, err = gunzip(body); err != nil || !strings.HasPrefix(string(body), want) {
			t.Errorf("%s: %.80q, %v", path, body, err)
		}
	}
}

func TestReplyToGRPC(t *testing.T) {
	t.Parallel()
	p := startCluster(t, func(c *Config) { c.Listeners[0].HTTP2 = HTTP2Always }, balancer.ClusterConfig{Filters: chainOf(t, made(filter.Filter{Early: login}))}, nil)
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	request, _ := http.NewRequest("POST", "http://"+p.address+"/a.B/C", nil)
	request.Host, request.Header = "a.test", http.Header{"Content-Type": {"application/grpc"}}
	response, err := transport.RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if h := response.Header; response.StatusCode != 200 || h.Get("Grpc-Status") != "16" || !strings.Contains(h.Get("Grpc-Message"), "(no_login,") || h.Get("Content-Type") != "application/grpc" {
		t.Errorf("%d %v", response.StatusCode, h)
	}
}

func TestNewPath(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{RewriteLocation: true}, mirrorMember("Location: /login?a\r\nSet-Cookie: a=b; Path=/\r\nSet-Cookie: c=d; Path=/x; Secure\r\n"),
		made(filter.Filter{Request: func(x *filter.Exchange) *filter.Reply {
			if path, _ := x.Request.Field("path", 0); path != nil {
				x.SetPath(string(path))
			} else if tenant.IsBelow(x.Path, []byte("/api"), false) {
				x.ReplacePrefix("/api/", "")
			}
			return nil
		}}))
	p.expect(t, "GET /api/x?y", "\nGET /x?y HTTP", "\nLocation: /api/login?a\n", "a=b; Path=/api\n", "c=d; Path=/api/x; Secure\n")
	p.expect(t, "GET /api?y", "\nGET /?y HTTP")
	p.expect(t, "GET /apix", "\nGET /apix HTTP", "\nLocation: /login?a\n")
	p.expect(t, "GET /api/t/acme/", "\nGET /t/acme/ HTTP")
	p.expect(t, "GET /a?q\nPath: /b", "\nGET /b?q HTTP", "\nLocation: /login?a\n")
	p.expect(t, "GET /api/t/%C3%A9/", "\nGET /t/%C3%A9/ HTTP") // nobody's name, before and after
	p.expect(t, "GET /api/admin", "HTTP/1.1 404 ")
	p.expect(t, "GET /api//other.test/", "\nGET /other.test/ HTTP")
	p.expect(t, "GET /api//admin", "HTTP/1.1 404 ")
	p.expect(t, "GET /\nPath: /a/../admin", "(bad_path,")
	p.expect(t, "GET /\nPath: /a b", "(bad_path,")
	p.expect(t, "GET /t/acme/\nPath: /t/beta/", "(ambiguous_tenant,")
	p.expect(t, "GET /\nPath: /t/beta/", "(ambiguous_tenant,")
}

// TestDoneAndMemory: Done runs and the memory comes back, however a request ends.
func TestDoneAndMemory(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const reserved = 1 << 20
	done := make(chan string, 1)
	p := startFiltered(t, balancer.ClusterConfig{}, mirrorMember(""), made(filter.Filter{
		Request: func(x *filter.Exchange) *filter.Reply {
			if x.State = fmt.Sprint(x.Reserve(reserved), x.Reserve(1<<60)); string(x.Path) == "/panic" {
				panic("of a filter")
			}
			return nil
		},
		Done: func(x *filter.Exchange, o *accesslog.Outcome) {
			done <- fmt.Sprint(x.State, " ", o.Status, " ", o.Reason)
		}}))
	for _, c := range [][3]string{{"/", "200", "true false 200 "}, {"/panic", "500", "true false 500 internal_error"}, {"/t/a%2fb/", "400", "<nil> 400 bad_path"}} {
		p.expect(t, "GET "+c[0], "HTTP/1.1 "+c[1])
		if got := <-done; got != c[2] {
			t.Errorf("%s: %q, want %q", c[0], got, c[2])
		}
	}
	harness.Eventually(t, "the memory is back", func() bool { return p.memory.estimate.Load() == 0 && p.stats.panics.Load() == 1 })
	p.stats.panics.Store(0)
}

// TestFiltersOfTwoSites: a request that goes to another site is changed once, and so is its response.
func TestFiltersOfTwoSites(t *testing.T) {
	t.Parallel()
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	change := func(c *balancer.Config) {
		c.Clusters[0].Filters = chainOf(t, made(filter.Filter{
			Request: func(x *filter.Exchange) *filter.Reply {
				_, next := x.Request.Field("x-tags", 0)
				x.AddHeader("X-Tags", "lb")
				x.State = fmt.Sprint(x.FromSite, next)
				return nil
			},
			Response: func(x *filter.Exchange) { x.AddResponseHeader("X-Seen", x.State.(string)) }}))
	}
	us := startSite(t, "us", key, ring, change)
	eu := startSite(t, "eu", key, ring, change, us.Addresses()[1].String())
	eu.router.SetMembers(balancer.SiteMembers("us", []string{us.Addresses()[1].String()}))
	passChecks(eu)
	eu.expect(t, "GET /", "X-Site: us", "X-Seen", "\nX-Seen: true -1\n")
}

// headerFilters are all filters for headers.
func headerFilters() []filter.Settings {
	return []filter.Settings{filter.HSTS(1e12), filter.ResponseHeaders{{Name: "X-Frame-Options", Value: "DENY"}, {Name: "Server"}},
		filter.RequestHeaders{{Name: "X-Who", Value: "{tenant} {plan} {client} {request_id}"}, {Name: "Accept", Value: "text/x", Add: true}, {Name: "User-Agent"}}}
}
