package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/balancer/session"
	"jetway/proxy/cache"
	"jetway/proxy/filter"
	"jetway/test/harness"
)

func cacheAll() *filter.Cache {
	return &filter.Cache{Options: cache.Options{MaxBody: 16 << 20, Wait: far}}
}

// origin is a member that counts its requests.
type origin struct {
	requests atomic.Int64
	respond  atomic.Pointer[func(r *http.Request, n int64) string]
}

// send makes the member respond with a status, these lines, and a body that has the number of the request.
func (o *origin) send(head string) {
	o.set(func(_ *http.Request, n int64) string { return withBody(head, fmt.Sprint("<", n, ">0123456789")) })
}

func (o *origin) set(f func(r *http.Request, n int64) string) { o.respond.Store(&f) }

func withBody(head, body string) string {
	if head = "HTTP/1.1 " + strings.ReplaceAll(head, "\n", "\r\n"); strings.HasPrefix(head, "HTTP/1.1 304") {
		return head + "\r\n\r\n"
	}
	return fmt.Sprintf("%s\r\nContent-Length: %d\r\n\r\n%s", head, len(body), body)
}

func (o *origin) serve(c net.Conn) {
	in := bufio.NewReader(c)
	for r, err := http.ReadRequest(in); err == nil; r, err = http.ReadRequest(in) {
		text := (*o.respond.Load())(r, o.requests.Add(1))
		if io.WriteString(c, text); text == "" || strings.Contains(text, "Connection: close") {
			return
		}
	}
}

const lasts = "200 OK\nCache-Control: max-age=600"

func TestCacheStoresOnlyWhatIsAllowed(t *testing.T) {
	t.Parallel()
	var o origin
	settings := cacheAll()
	settings.TTL, settings.MaxBody = time.Hour, 100
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, settings, filter.ResponseHeaders{{Name: "Cache-Control", Value: "public, max-age=999"}})
	n := 0
	f := func(head, request, detail string) {
		t.Helper()
		o.send(head)
		n++
		get := fmt.Sprint("GET /", n, request)
		if detail == "" {
			p.expect(t, get, "Cache-Status: Jetway; fwd=miss; stored\n")
			p.expect(t, get, "Cache-Status: Jetway; hit; ttl=", fmt.Sprint("<", o.requests.Load(), ">"), "\nAge: ", "\nDate: ", "Content-Length", "max-age=999")
			return
		}
		for range 2 {
			p.expect(t, get, "; detail="+detail+"\n", fmt.Sprint("<", o.requests.Load()+1, ">"))
		}
	}
	f("200 OK", "", "")
	f("404 Not Found\nCache-Control: s-maxage=60", "", "")
	f("200 OK\nExpires: Fri, 01 Jan 2100 00:00:00 GMT", "", "")
	f("200 OK\nCache-Control: public", "\nCookie: a=b", "")
	f(lasts+", Public", "\nAuthorization: Bearer x", "")
	for head, detail := range map[string]string{lasts + "\nCache-Control: PRIVATE": "private", lasts + `, private="x"`: "private", "200 OK\nCache-Control: no-store": "no-store",
		"200 OK\nCache-Control: private; max-age=0": "private", "200 OK\nCache-Control: must-revalidate No-Store": "no-store", lasts + ", post-check=0;no-cache": "no-store",
		"200 OK\nX-Accel-Expires: 0": "no-store", lasts + "\nX-Accel-Expires: off": "no-store",
		lasts + ", no-cache": "no-store", lasts + `, a="b, private`: "no-store", lasts + "\nCDN-Cache-Control: private": "private", lasts + ", public\nSet-Cookie: a=b": "set-cookie",
		lasts + "\nVary: a, *": "vary", lasts + "\nVary: X-Forwarded-For": "vary", "404 Not Found": "no-lifetime", "200 OK\nExpires: 0": "no-lifetime", "200 OK\nPragma: no-cache": "no-lifetime",
		"200 OK\nCache-Control: max-age=x": "no-lifetime", "429 Busy\nCache-Control: max-age=60": "status", "599 Odd\nCache-Control: max-age=60, must-understand": "status", lasts + "\nContent-Type: text/event-stream": "stream"} {
		f(head, "", detail)
	}
	for _, credential := range []string{"\nCookie: a=b", "\nAuthorization: x"} {
		f("200 OK", credential, "not-public")
		f(lasts+", s-maxage=60", credential, "not-public")
		p.expect(t, "GET /1"+credential, "fwd=miss")
	}
	f(lasts, "\nCache-Control: no-store", "request-no-store")
	f(lasts, "\nIf-Match: *", "request")

	for i, text := range []string{withBody(lasts, strings.Repeat("x", 101)), "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nabc", "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 9\r\n\r\nabc",
		"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n65\r\n" + strings.Repeat("x", 101) + "\r\n0\r\n\r\n"} {
		o.set(func(*http.Request, int64) string { return text })
		for range 2 {
			p.expect(t, fmt.Sprint("GET /body", i), "fwd=miss")
		}
	}
	e, err := p.Explain(ExplainRequest{Method: "GET", Target: "/body0", Headers: [][2]string{{"Host", "a.test"}}, Client: netip.MustParseAddr("127.0.0.1")})
	if err != nil || !strings.Contains(fmt.Sprint(e.Filters), "not stored: it is larger than max_body") {
		t.Errorf("explain: %+v, %v", e, err)
	}
	p.Cache().Purge(cache.Purge{})
	harness.Eventually(t, "all memory is given back", func() bool { return p.Cache().Stats().Bytes == 0 })
}

// TestCacheCannotBePoisoned: the member repeats a header, and forgets Vary.
func TestCacheCannotBePoisoned(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll(), compressAll())
	for i, name := range []string{"X-Host", "X-Scheme", "Origin", "X-HTTP-Method-Override", "Accept", "Accept-Language", "User-Agent", "Referer", "Cookie", "Authorization", "X-Correlation-Id", "Accept_Language"} {
		o.set(func(r *http.Request, _ int64) string {
			return withBody(lasts+", public\nContent-Type: text/html\nX-Seen: ["+r.Header.Get(name)[:i%2*len(r.Header.Get(name))]+"]", "the page has "+r.Header.Get(name)[:(1-i%2)*len(r.Header.Get(name))])
		})
		get := fmt.Sprint("GET /", i, "\nAccept-Encoding: gzip")
		p.expect(t, get+"\n"+name+": a=<script>evil", "stored")
		p.expect(t, get+"\n"+name+": a=<script>evil", "; hit")
		p.expect(t, get+"\n"+name+": a=<another one>", "fwd=miss")
		p.expect(t, get, "fwd=miss")
	}
	o.set(func(r *http.Request, _ int64) string {
		return withBody(lasts+"\nX-Echo: "+r.Header.Get("X-Request-Id")+"\nX-Request-Id: own", r.Header.Get(r.URL.RawQuery))
	})
	p.expect(t, "GET /id\nUser-Agent: one browser\nX-Trace-Id: 1", "X-Echo")
	p.expect(t, "GET /id\nUser-Agent: another browser\nX-Trace-Id: 2", "; hit", "!X-Echo", "!X-Request-Id")
	for range 2 {
		p.expect(t, "GET /id?X-Request-Id", "fwd=miss")
	}
}

// TestCacheUnreadableBody: what cannot be searched counts as made for this client.
func TestCacheUnreadableBody(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	for _, coding := range []string{"deflate", "gzip", "compress", "gzip, br"} {
		o.send(lasts + "\nContent-Encoding: " + coding)
		get := fmt.Sprint("GET /", len(coding), coding[:1], "\nAccept-Encoding: ", coding, "\nUser-Agent: ")
		p.expect(t, get+"the first one", "stored")
		p.expect(t, get+"the first one", "; hit")
		p.expect(t, get+"the second one", "fwd=miss")
	}
}

// TestCacheEncodingOfOneClient: a member compresses whenever it finds the word, and others cannot read that.
func TestCacheEncodingOfOneClient(t *testing.T) {
	t.Parallel()
	var o origin
	o.set(func(r *http.Request, _ int64) string {
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			return withBody(lasts+"\nContent-Encoding: gzip\nVary: Accept-Encoding", "")
		}
		return withBody(lasts+"\nVary: Accept-Encoding", "")
	})
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	for i, c := range [][2]string{{"gzip;q=0", ""}, {"gzip;q=0, br", "br"}, {"identity;gzip", "identity"}, {"no-gzip", "compress"}} {
		p.expect(t, fmt.Sprint("GET /", i, "\nAccept-Encoding: ", c[0]), "Content-Encoding")
		p.expect(t, fmt.Sprint("GET /", i, "\nAccept-Encoding: ", c[1]), "!Content-Encoding")
	}
}

// TestCacheSharedPaths: a file is shared unless it shows that it is for one tenant.
func TestCacheSharedPaths(t *testing.T) {
	t.Parallel()
	var o origin
	settings := cacheAll()
	settings.SharedPaths = []string{"/static"}
	p := startRuled(t, filter.Config{Cache: settings}, o.serve)
	get := func(tenant, path string) string {
		return say(t, p.address, "GET "+path+" HTTP/1.1\r\nHost: "+tenant+".apps.test\r\nConnection: close\r\n\r\n")
	}
	for i, c := range []struct {
		path, head, body string
		shared           bool
	}{{"/static/", "", "all", true}, {"/statics/", "", "all", false}, {"/static/..;/", "", "all", false}, {"/static/a%2Fb", "", "all", false},
		{"/static/", "", "for ACME", false}, {"/static/", "\nLink: <//Acme.apps.test/>", "", false}, {"/static/", "\nVary: X-Customer", "", false}, {"/static/", "\nVary: Host", "", false}} {
		o.set(func(*http.Request, int64) string { return withBody(lasts+c.head, c.body) })
		path := fmt.Sprint(c.path, i)
		if get("acme", path); strings.Contains(get("beta", path), "; hit") != c.shared {
			t.Errorf("%+v", c)
		}
		if p.Cache().Purge(cache.Purge{Tenant: "acme"}); strings.Contains(get("acme", path), "; hit") != c.shared && i != 4 && i != 5 { // there, beta's copy does not name beta
			t.Errorf("after a purge: %+v", c)
		}
	}
}

// TestCacheVariesByWhatMembersGet: a filter, such as a login, tells the member who the client is.
func TestCacheVariesByWhatMembersGet(t *testing.T) {
	t.Parallel()
	var o origin
	o.send(lasts + ", public\nVary: X-User")
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll(), made(filter.Filter{Request: func(x *filter.Exchange) *filter.Reply {
		user, _ := x.Request.Field("authorization", 0)
		x.SetHeader("X-User", string(user))
		return nil
	}}))
	for _, step := range [][2]string{{"ann", "<1>"}, {"bob", "<2>"}, {"ann", "<1>"}} {
		p.expect(t, "GET /\nAuthorization: "+step[0], step[1])
	}
}

// TestCacheRangeWithoutChecksums: a client that checks a part against the checksum of the whole body would refuse it.
func TestCacheRangeWithoutChecksums(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	o.send(lasts + "\nContent-Digest: sha-256=:AA==:\nContent-MD5: AA==\nRepr-Digest: sha-256=:AA==:")
	p.expect(t, "GET /", "stored")
	p.expect(t, "GET /", "; hit", "Content-Digest", "Content-MD5")
	p.expect(t, "GET /\nRange: bytes=0-1", "HTTP/1.1 206 ", "; hit", "Repr-Digest", "!Content-Digest", "!Content-MD5")
}

func TestCacheConditionsAndRanges(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll(), compressAll())
	o.send(lasts + "\nContent-Type: text/css\nETag: \"v\"\nLast-Modified: Wed, 01 Jan 2020 00:00:00 GMT")
	p.expect(t, "GET /", "<1>")
	for _, known := range []string{`If-None-Match: "a", W/"v"`, "If-None-Match: *", "If-Modified-Since: Wed, 01 Jan 2020 00:00:00 GMT"} {
		p.expect(t, "GET /\n"+known, "HTTP/1.1 304 ", "ETag", "!Content-", "!<1>")
	}
	for _, other := range []string{"If-None-Match: \"a\"\nIf-Modified-Since: Wed, 01 Jan 2020 00:00:00 GMT", "If-Modified-Since: Tue, 31 Dec 2019 00:00:00 GMT", "Range: bytes=0-1,3-4",
		"Range: bytes=3-1", "Range: bytes=0-1\nIf-Range: \"a\""} {
		p.expect(t, "GET /\n"+other, "HTTP/1.1 200 ", "<1>0123456789")
	}
	for wanted, want := range map[string]string{"3-4": "3-4/13\nContent-Length: 2\n", "-2": "11-12/13\n", "-99": "0-12/13\n", "12-": "12-12/13\n", "5-999\nIf-Range: \"v\"": "5-12/13\n", "13-": "*/13\n"} {
		p.expect(t, "GET /\nRange: bytes="+wanted, "Content-Range: bytes "+want)
	}
	p.expect(t, "GET /\nRange: bytes=3-4", "HTTP/1.1 206 ", "\n\n01", "!\n\n012")
	p.expect(t, "HEAD /", "; hit", "Content-Length: 13\n", "!<1>")

	p.expect(t, "GET /\nAccept-Encoding: gzip", "stored", "Content-Encoding: gzip")
	p.expect(t, "GET /\nAccept-Encoding: br, gzip", "HTTP/1.1 200 ", "; hit", "Content-Encoding: gzip", "Content-Length", "\nETag: \"v-jetway-gzip\"\n", "\nVary: Accept-Encoding\n")
	p.expect(t, "GET /\nAccept-Encoding: gzip\nRange: bytes=0-1", "HTTP/1.1 206 ", "; hit", "!Content-Encoding")
	p.expect(t, "GET /any\nAccept-Encoding: *", "stored", "Content-Encoding")
	p.expect(t, "GET /any\nAccept-Encoding: compress", "stored", "!Content-Encoding")
	p.expect(t, "GET /\nAccept-Encoding: gzip\nIf-None-Match: \"v-jetway-gzip\"", "HTTP/1.1 304 ", "; hit")
	p.expect(t, "GET /\nAccept-Encoding: br, gzip;q=0", "stored", "Content-Encoding: br")
	p.expect(t, "GET /", "<1>")
	p.expect(t, "PROPFIND /", "fwd=method")
	p.expect(t, "GET /", "; hit")
	p.expect(t, "DELETE /", "fwd=method")
	p.expect(t, "GET /", "fwd=miss")
	p.expect(t, "GET /\nAccept-Encoding: gzip", "fwd=miss")
}

// TestCacheKeepsRowsApart: PostgREST and others take Range for the rows of a table, and send each page with status 200.
func TestCacheKeepsRowsApart(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	sendRows := func(control string) {
		o.set(func(r *http.Request, _ int64) string {
			return withBody("200 OK\nCache-Control: "+control, "<"+r.Header.Get("Range")+">")
		})
	}
	sendRows("max-age=600")
	for _, status := range []string{"stored", "; hit"} {
		p.expect(t, "GET /\nRange: 0-2", status, "<0-2>")
		p.expect(t, "GET /", status, "<>")
		p.expect(t, "GET /\nRange: items=3-5", status, "HTTP/1.1 200 ", "<items=3-5>")
	}
	sendRows("max-age=0, stale-while-revalidate=600")
	p.expect(t, "GET /old\nRange: 3-5", "stored")
	sendRows("max-age=600")
	p.expect(t, "GET /old\nRange: 3-5", "ttl=-")
	harness.Eventually(t, "nothing runs in the background", func() bool { return p.refreshes.Load() == 0 })
	p.expect(t, "GET /old\nRange: 3-5", "; hit", "!ttl=-", "<3-5>")
}

// TestCacheKnowsPartsWithStatus200: a part is not taken for the whole body, and no response has two Content-Range.
func TestCacheKnowsPartsWithStatus200(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	o.set(func(r *http.Request, _ int64) string {
		if r.Header.Get("Range") != "" {
			return withBody(lasts+"\nContent-Range: bytes 0-1/10", "01")
		}
		return withBody(lasts+"\nContent-Range: bytes 0-9/10", "0123456789")
	})
	p.expect(t, "GET /\nRange: bytes=0-1", "\n\n01", "!stored")
	harness.Eventually(t, "nothing runs in the background", func() bool { return p.refreshes.Load() == 0 })
	p.expect(t, "GET /", "0123456789")
	p.expect(t, "GET /\nRange: bytes=3-4", "HTTP/1.1 206 ", "; hit", "Content-Range: bytes 3-4/10", "!bytes 0-", "\n\n34")
}

// TestCacheKeepsSignedRange: clients of S3 sign Accept-Encoding, so the member must get it. They still get no compressed entry.
func TestCacheKeepsSignedRange(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll(), compressAll())
	o.set(func(r *http.Request, _ int64) string {
		if r.Header.Get("Range") != "" {
			return withBody("206 Part\nContent-Range: bytes 0-1/10\nX-Got: "+r.Header.Get("Accept-Encoding"), "01")
		}
		return withBody("200 OK\nContent-Type: text/css\nCache-Control: public, max-age=600", "0123456789")
	})
	const signed = "GET /\nAuthorization: signature\nAccept-Encoding: gzip"
	p.expect(t, signed, "stored", "Content-Encoding: gzip")
	p.expect(t, signed+"\nRange: bytes=0-1", "HTTP/1.1 206 ", "X-Got: gzip", "!Content-Encoding")
}

// TestCacheFillsForParts: ranges and conditions fill the cache too, if the whole response may be stored.
func TestCacheFillsForParts(t *testing.T) {
	t.Parallel()
	var o origin
	settings := cacheAll()
	settings.MaxBody = 10
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, settings)
	const part, known = "\nRange: bytes=1-2", "\nIf-None-Match: \"v\""
	for i, c := range []struct {
		request, control, body, want string
		atMember                     int64 // after three requests
	}{{part, "max-age=600", "0123456789", "\n\n12", 2}, {known, "max-age=600", "0123456789", "HTTP/1.1 304 ", 2}, {part, "max-age=600", "0123456789+", "\n\n12", 3},
		{known, "max-age=600", "0123456789+", "HTTP/1.1 304 ", 4}, {part, "private", "012", "\n\n12", 3}, {known + "\nCookie: a=b", "max-age=600", "012", "HTTP/1.1 304 ", 3}} {
		o.requests.Store(0)
		o.set(func(r *http.Request, _ int64) string {
			switch head := "\nETag: \"v\"\nCache-Control: " + c.control; {
			case r.Header.Get("Range") != "":
				return withBody(fmt.Sprint("206 Part\nContent-Range: bytes 1-2/", len(c.body), head), c.body[1:3])
			case r.Header.Get("If-None-Match") != "":
				return withBody("304 Same"+head, "")
			default:
				return withBody("200 OK"+head, c.body)
			}
		})
		for range 3 {
			p.expect(t, fmt.Sprint("GET /", i, c.request), c.want)
			harness.Eventually(t, "nothing runs in the background", func() bool { return p.refreshes.Load() == 0 })
		}
		if got := o.requests.Load(); got != c.atMember {
			t.Errorf("%+v: %d requests at the member", c, got)
		}
	}
}

// TestCacheWithOtherSite: requests do not wait for a response that this site will never store.
func TestCacheWithOtherSite(t *testing.T) {
	t.Parallel()
	key, ring := siteKey(t), session.KeyringOf([]byte("secret"))
	change := func(c *balancer.Config) { c.Clusters[0].Filters = chainOf(t, cacheAll()) }
	us := startSite(t, "us", key, ring, change)
	eu := startSite(t, "eu", key, ring, change, us.Addresses()[1].String())
	eu.router.SetMembers(balancer.SiteMembers("us", []string{us.Addresses()[1].String()}))
	passChecks(eu)
	eu.expect(t, "GET /", "X-Site: us")
	e, err := eu.Explain(ExplainRequest{Method: "GET", Target: "/", Headers: [][2]string{{"Host", "a.test"}}, Client: netip.MustParseAddr("127.0.0.1")})
	if err != nil || !strings.Contains(fmt.Sprint(e.Filters), "not stored: it came from another site") {
		t.Errorf("explain: %+v, %v", e, err)
	}
}

// TestCacheStale has entries that are stale at once, by their Age.
func TestCacheStale(t *testing.T) {
	t.Parallel()
	var o origin
	ring, err := session.ParseKeyring([]byte(session.NewSecret()))
	if err != nil {
		t.Fatal(err)
	}
	sticky := balancer.Affinity{Mode: balancer.AffinityCookie, Timeout: time.Hour, Keyring: ring.ForCluster("d/worker")}
	sticky.Cookie.Name, sticky.Cookie.Path = "JETWAY", "/"
	p := startFiltered(t, balancer.ClusterConfig{Affinity: sticky}, o.serve, cacheAll())
	const old = "\nAge: 700\nETag: \"v\""
	confirm := func(head string) {
		o.set(func(r *http.Request, _ int64) string {
			if r.Header.Get("If-None-Match") != `"v"` {
				return withBody("400 No condition", "")
			}
			return withBody("304 Same\n"+head, "")
		})
	}
	o.send(lasts + old + "\nX-A: 1\nX-B: 1")
	p.expect(t, "GET /a", "<1>", "Set-Cookie: JETWAY-")
	p.expect(t, "GET /b", "<2>")
	confirm("X-A: 2")
	p.expect(t, "GET /a\nIf-None-Match: \"other\"", "HTTP/1.1 200 ", "<1>", "fwd-status=304", "X-A: 2", "!X-A: 1", "X-B: 1")
	p.expect(t, "GET /a\nCookie: JETWAY-"+strings.Repeat("a", session.CookieNameSuffixSize)+"=x", "<1>", "; hit", "X-A: 2", "Set-Cookie: JETWAY-", "private")
	confirm("Set-Cookie: id=1")
	p.expect(t, "GET /b", "<2>", "Set-Cookie: id=1\n", "Set-Cookie: JETWAY-", "private")
	p.expect(t, "GET /b", "HTTP/1.1 400 ")

	o.send(lasts + ", stale-while-revalidate=600" + old)
	p.expect(t, "GET /c", "stored")
	first, release := fmt.Sprint("<", o.requests.Load(), ">"), make(chan struct{})
	o.set(func(*http.Request, int64) string { <-release; return withBody(lasts, "<new>") })
	for range 3 {
		p.expect(t, "GET /c", first, "; hit; ttl=-10")
	}
	close(release)
	harness.Eventually(t, "the entry is new", func() bool {
		return strings.Contains(say(t, p.address, "GET /c HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"), "<new>")
	})

	for path, directives := range map[string]string{"/d": ", stale-if-error=600", "/e": ", stale-if-error=50", "/f": ", stale-if-error=600, must-revalidate"} {
		o.send(lasts + directives + old)
		p.expect(t, "GET "+path, "stored")
	}
	for _, failure := range []string{withBody("503 Down", "sorry"), "", "no HTTP\r\n\r\n"} {
		o.set(func(*http.Request, int64) string { return failure })
		p.expect(t, "GET /d", "HTTP/1.1 200 ", "fwd=stale", "!sorry")
		p.expect(t, "GET /e", "HTTP/1.1 50")
		p.expect(t, "GET /f", "HTTP/1.1 50")
	}
	p.router.SetMembers(nil)
	p.expect(t, "GET /d", "HTTP/1.1 200 ")
	p.expect(t, "GET /a", "; hit")
}

// crowd sends n equal requests at once, and returns a function that waits for their bodies.
func crowd(t *testing.T, p *testProxy, n int, path string) func() map[string]int {
	var all sync.WaitGroup
	var mu sync.Mutex
	bodies := map[string]int{}
	for i := range n {
		c := dial(t, p.address)
		fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: a.test\r\nUser-Agent: browser number %d\r\n\r\n", path, i)
		all.Go(func() {
			defer c.Close()
			var body []byte
			res, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err == nil {
				body, err = io.ReadAll(res.Body)
			}
			mu.Lock()
			defer mu.Unlock()
			bodies[fmt.Sprintf("%.10s %d %v", body, len(body), err)]++
		})
	}
	return func() map[string]int { all.Wait(); return bodies }
}

func TestCacheCrowd(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var o origin
	n := int64(harness.Scale(100, 1000))
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	f := func(path, head string, want int64) {
		t.Helper()
		harness.Eventually(t, "earlier requests have ended", func() bool { return p.stats.inFlight.Load() == 0 })
		o.requests.Store(0)
		arrived, together := make(chan struct{}), make(chan struct{})
		o.set(func(_ *http.Request, number int64) string {
			if number == n {
				close(together)
			}
			if <-arrived; number > 1 {
				<-together // so they cannot stand in line
			}
			return withBody(head, "page")
		})
		await := crowd(t, p, int(n), path)
		harness.Eventually(t, "all have arrived", func() bool { return p.stats.inFlight.Load() == n })
		close(arrived)
		if got := await(); got["page 4 <nil>"] != int(n) || o.requests.Load() != want {
			t.Errorf("%s: %d at the member, %v", path, o.requests.Load(), got)
		}
	}
	f("/cold", lasts, 1)
	f("/private", lasts+", private", n)
	f("/failing", "500 Sorry", n)
}

// TestCacheSlowFirstClient: the others do not wait for a client that reads nothing.
func TestCacheSlowFirstClient(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	var o origin
	page := withBody(lasts, strings.Repeat("x", 12<<20))
	o.set(func(*http.Request, int64) string { return page })
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	slow := dial(t, p.address)
	io.WriteString(slow, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
	harness.Eventually(t, "the member has the first request", func() bool { return o.requests.Load() == 1 })
	if got := crowd(t, p, 2, "/")(); got[fmt.Sprint("xxxxxxxxxx ", 12<<20, " <nil>")] != 2 {
		t.Error(got)
	}
	slow.Close()
	p.Cache().Purge(cache.Purge{})
}

// TestCacheChangeOnTheWay: a response that was made before a purge or a change is not stored after it.
func TestCacheChangeOnTheWay(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	for i, change := range []func(){func() { p.Cache().Purge(cache.Purge{Prefix: "/0"}) }, func() { p.expect(t, "PUT /1", "fwd=method") }, func() { p.Cache().Purge(cache.Purge{Host: "b.test"}) },
		func() {
			for other := range 16_000 {
				p.Cache().Invalidate(fmt.Append(nil, other))
			}
		}} {
		var once sync.Once
		o.set(func(r *http.Request, _ int64) string {
			if r.Method == "GET" {
				once.Do(change)
			}
			return withBody(lasts, "page")
		})
		p.expect(t, fmt.Sprint("GET /", i), "fwd=miss")
		p.expect(t, fmt.Sprint("GET /", i), []string{"fwd=miss", "fwd=miss", "; hit", "; hit"}[i])
	}
}

// TestCacheChangeWithLocation: the page to which a form leads is not an old one.
func TestCacheChangeWithLocation(t *testing.T) {
	t.Parallel()
	var o origin
	p := startRuled(t, filter.Config{Cache: cacheAll(), Rules: filter.Rules{rewriting("/app", filter.URLRewrite{Path: filter.NewPath{Prefix: "/"}})}}, o.serve)
	for line, want := range map[string]string{"Location: /list?a": "fwd=miss", "Location: http://a.test/list?a#top": "fwd=miss", "Content-Location: list?a": "fwd=miss",
		"Location: /list": "; hit", "Location: http://b.test/app/list?a": "; hit"} {
		o.send(lasts)
		p.expect(t, "GET /app/list?a")
		o.send("303 Done\n" + line)
		p.expect(t, "POST /app/form\nContent-Length: 0", "fwd=method")
		p.expect(t, "GET /app/list?a", want)
	}
}

// TestCacheKeepsGuards: a rewritten path that only some clients may use is not served to the others.
func TestCacheKeepsGuards(t *testing.T) {
	t.Parallel()
	var o origin
	o.send(lasts)
	p := startRuled(t, filter.Config{Cache: cacheAll(), Rules: filter.Rules{rewriting("/app", filter.URLRewrite{Path: filter.NewPath{Prefix: "/"}})}}, o.serve)
	cfg := *p.activeConfig.Load()
	cfg.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	p.activeConfig.Store(&cfg)
	p.expect(t, "GET /app/private\nX-Forwarded-For: 10.0.0.1", "stored")
	p.expect(t, "GET /app/private\nX-Forwarded-For: 10.0.0.2", "; hit")
	p.expect(t, "GET /app/private\nX-Forwarded-For: 192.0.2.1", "(no_host,")
	p.expect(t, "GET /app/private\nX-Forwarded-For: 10.0.0.2\nX-Forwarded-Host: b.test", "fwd=miss")
}

func TestCacheHitAllocatesNothing(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector allocates")
	}
	var o origin
	o.send(lasts)
	requireNoAllocations(t, startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll()))
}

func TestCacheKeepsNonceOfItsBody(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	for path, want := range map[string]string{"nonce": "'nonce-1'", "sha256": "'sha256-2'"} {
		policy := "\nContent-Security-Policy: script-src '" + path
		o.send(lasts + "\nAge: 700\nETag: \"v\"" + policy + "-1'")
		p.expect(t, "GET /"+path, "stored")
		o.send("304 Same" + policy + "-2'")
		p.expect(t, "GET /"+path, "fwd-status=304", want)
	}
}

func TestCacheWaitEndsWithItsClient(t *testing.T) {
	t.Parallel()
	var o origin
	ready := make(chan struct{})
	defer close(ready)
	o.set(func(*http.Request, int64) string { <-ready; return withBody(lasts, "page") })
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll())
	first, second := dial(t, p.address), dial(t, p.address)
	io.WriteString(first, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
	harness.Eventually(t, "the member has the first request", func() bool { return o.requests.Load() == 1 })
	io.WriteString(second, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
	harness.Eventually(t, "the second one waits", func() bool { return p.stats.inFlight.Load() == 2 })
	second.Close()
	harness.Eventually(t, "it has ended", func() bool { return p.stats.inFlight.Load() == 1 })
	if first.Close(); o.requests.Load() != 1 {
		t.Error("it has reached the member")
	}
}

func TestCompressedHitOffersNoRanges(t *testing.T) {
	t.Parallel()
	var o origin
	p := startFiltered(t, balancer.ClusterConfig{}, o.serve, cacheAll(), compressAll(), filter.ResponseHeaders{{Name: "Accept-Ranges", Value: "bytes"}})
	o.send(lasts + "\nContent-Type: text/css")
	p.expect(t, "GET /\nAccept-Encoding: gzip", "stored", "!Accept-Ranges")
	p.expect(t, "GET /\nAccept-Encoding: gzip", "; hit", "!Accept-Ranges")
	p.expect(t, "GET /", "Accept-Ranges: bytes")
}
