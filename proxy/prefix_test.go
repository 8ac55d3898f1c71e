package proxy_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"jetway/test/harness"
)

// startPrefixed starts applications below prefixes. They respond with the request, and with the header in the parameter h.
func startPrefixed(t *testing.T) *site {
	const strip = "url_rewrite: {replace_prefix_match: /}"
	return start(t, plan{services: `root: {hosts: [app.test, "*.app.test"], domains: {root: {}, ruled: {hosts: []}, wiki: {hosts: []}},
			rules: [{path_prefix: /ruled, domain: ruled, ` + strip + `}, {path_prefix: /wiki, domain: wiki}, {path: /login, limits: {body: 1KiB}}]},
		dex: {hosts: [app.test/dex, app.test/shop/admin], domains: {dex: {}}},
		shop: {hosts: [app.test/shop], ` + strip + `, domains: {shop: {}}, rules: [{path_prefix: /shop/up, url_rewrite: {replace_prefix_match: /up}},
			{path_prefix: /shop/blog, url_rewrite: {replace_prefix_match: /blog, hostname: blog.test}, request_headers: {remove: [X-Forwarded-Prefix]}},
			{path_prefix: /shop/café, url_rewrite: {replace_prefix_match: /bar}, request_headers: {X-Forwarded-Prefix: /outer}}]},
		gated: {hosts: [app.test/gated], ` + strip + `, forward_auth: LOGIN, domains: {gated: {}}},
		kept: {hosts: [app.test/kept], ` + strip + `, rewrite: {location: false}, domains: {kept: {}}},
		inner: {hosts: [app.test/in], url_rewrite: {replace_prefix_match: /v2, hostname: "inner.test:81"}, domains: {inner: {}}}`,
		login: func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Set-Cookie", "sid=new; Path=/") },
		app: func(w http.ResponseWriter, r *http.Request) {
			if name, value, ok := strings.Cut(r.URL.Query().Get("h"), ": "); ok {
				w.Header().Set(name, value)
				return
			}
			mirror(w, r)
		}})
}

func TestPathsInResponses(t *testing.T) {
	t.Parallel()
	s := startPrefixed(t)
	f := func(below, name, value, want string) {
		t.Helper()
		if got := s.ask("GET " + below + "/?h=" + url.QueryEscape(name+": "+value)).Header.Get(name); got != want {
			t.Errorf("below %s, %s: %s becomes %s, want %s", below, name, value, got, want)
		}
	}
	stays := func(below, name, value string) { t.Helper(); f(below, name, value, value) }
	f("/shop", "Location", "/cart?next=/dex", "/shop/cart?next=/dex")
	stays("/shop", "Location", "myapp://app.test/callback")
	f("/shop", "Location", "WS://app.test/feed", "WS://app.test/shop/feed")
	f("/shop", "Location", "http://app.test", "http://app.test/shop/")
	f("/shop", "Link", `</a.css>; title="</b>", <b.js>, <https://app.test/c>; rel=next, <https://cdn.test/d>`, `</shop/a.css>; title="</b>", <b.js>, <https://app.test/shop/c>; rel=next, <https://cdn.test/d>`)
	f("/shop", "Refresh", "5; URL='/next'", "5; URL='/shop/next'")
	f("/shop", "Refresh", "0;/next", "0;/shop/next")
	f("/shop", "Service-Worker-Allowed", "/", "/shop/")
	f("/shop", "Set-Cookie", "a=b; Path=/; Secure", "a=b; Path=/shop; Secure")
	f("/shop", "Set-Cookie", "a=b; Path=/a; Path=; path=/b; Secure", "a=b; Path=/shop/a; Path=; path=/shop/b; Secure")
	f("/in", "Link", "<http://inner.test:81/v2/a>", "<http://app.test/in/a>")
	f("www.acme.test", "Refresh", "1; url=/site/a", "1; url=/a")
	f("/shop/up", "Location", "/cart", "/shop/cart")
	f("/shop/up", "Location", "/up/a", "/shop/up/a")
	f("/shop/up", "Set-Cookie", "a=b; Path=/", "a=b; Path=/shop")
	f("/ruled", "Location", "/login", "/ruled/login")
	f("/kept", "Location", "/cart", "/kept/cart")
	stays("/kept", "Location", "http://app.test/cart")
	stays("/shop", "Refresh", "5")
	stays("/shop", "Set-Cookie", "__Host-a=b; Path=/; Secure")
	f("/shop", "Set-Cookie", "a=b; Path=/dex", "a=b; Path=/shop/dex")
	stays("/shop", "Location", "https://app.test/dex/auth?a")
	f("/shop/dex", "Set-Cookie", "a=b; Path=/dex", "a=b; Path=/shop/dex")
	f("/shop/dex", "Location", "/dex/login?a", "/shop/dex/login?a")
	stays("/shop/dex", "Location", "/dex/?a")
	stays("/shop", "Location", "https://app.test:8443/auth")
	stays("/ruled", "Location", "/wiki/page")
	s.want("GET /gated/", "Set-Cookie: sid=new; Path=/\n")
}

func TestPathsInRequests(t *testing.T) {
	t.Parallel()
	s := startPrefixed(t)
	f := func(below, sent, want string) {
		t.Helper()
		s.want("MOVE "+below+"/a\n"+sent, "\n"+want+"\n")
	}
	f("/shop", "Destination: http://app.test/shop/b%20c?d", "Destination: http://app.test/b%20c?d")
	f("/shop/up", "Destination: /shop/b", "Destination: /b")
	f("/shop", "Destination: /shop/up/b", "Destination: /up/b")
	f("/shop", "Destination: /shop/caf%C3%A9/b", "Destination: /shop/caf%C3%A9/b")
	f("/shop/caf%c3%a9", "Destination: /shop/caf%c3%a9/b", "Destination: /bar/b")
	f("/shop/caf%C3%A9", "X-Forwarded-Prefix: /told", "X-Forwarded-Prefix: /outer")
	f("/shop/up", "X-Forwarded-Prefix: /told", "X-Forwarded-Prefix: /shop")
	f("/shop/blog", "X-Forwarded-Prefix: /told", "X-Forwarded-Prefix: /shop/blog")
	f("/shop", "If: </shop/a> (<urn:uuid:1>)", "If: </a> (<urn:uuid:1>)")
	f("/in", "Destination: http://app.test/in/b", "Destination: http://inner.test:81/v2/b")
	f("www.acme.test", "Destination: /b", "Destination: /site/b")
	for _, dots := range []string{"/other/./b", "/%2e%2e/b", "../../b", "../b", "http://www.acme.test/../b"} {
		s.want("MOVE www.acme.test/a\nDestination: "+dots, "status 400")
	}
	for _, dots := range []string{"/in/./b", "/in/%2e%2e/b", "../b", "http://app.test/in/../b"} {
		s.want("MOVE /in/a\nDestination: "+dots, "status 400")
	}
	f("/dex", "Destination: /dex/./b", "Destination: /dex/./b")
	for _, stays := range []string{"Destination: /dex/b", "Destination: /shop/admin/b", "Destination: http://other.test/shop/b", "Referer: http://app.test/shop/b"} {
		f("/shop", stays, stays)
	}
	s.want("GET /shop//v1", "GET /v1\n")
	s.want("GET /in//v1", "GET /v2//v1\n")
}

func TestRuleOfOtherServiceIsNeighbour(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: lasting(), services: `app: {hosts: [app.test/app], url_rewrite: {replace_prefix_match: /}, domains: {web: {}}},
		root: {hosts: [app.test], rules: [{path_prefix: /search, domain: search}], domains: {root: {}, search: {hosts: []}}}`})
	s.want("GET /app/?Location=/search/a", "Location: /search/a")
	s.want("GET /app/?Location=/other", "Location: /app/other")
}

// TestNeighbourByConditions: a URL counts with its own query, and with the headers of the request. So many URLs beside a long query or
// header cost no more than their sum; their product would take minutes, and the client would give up.
func TestNeighbourByConditions(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	rules := "{path_prefix: /wiki, query_params: {v: '2'}, domain: other}, {path_prefix: /beta, headers_regex: {X-Beta: ^y}, domain: other}"
	for i := range 100 {
		rules += fmt.Sprintf(", {path: /a, query_params_regex: {q: ^x%d}, respond: 403}, {path: /a, headers_regex: {X-Long: '[x-z]{%d}'}, respond: 403}", i, i+1)
	}
	s := start(t, plan{app: mirror, services: `app: {hosts: [app.test], url_rewrite: {replace_prefix_match: /v1}, rules: [` + rules + `],
		domains: {web: {}, other: {hosts: []}}}`})
	s.want("GET /?v=2\nLink: </wiki?v=2>, </wiki>, </beta>", "Link: </wiki?v=2>, </v1/wiki>, </v1/beta>")
	s.want("GET /\nX-Beta: yes\nLink: </beta>, </beta/a>", "Link: </beta>, </beta/a>")
	for _, name := range []string{"Link", "If"} {
		s.want("GET /?"+strings.Repeat("q=a&", 2000)+"\nX-Long: "+strings.Repeat("a", 8000)+"\n"+name+": "+strings.Repeat("</a>,", 3000), "</v1/a>,</v1/a>")
	}
}

// TestPrefixWithOtherEscapes: Apache writes escapes in lower case.
func TestPrefixWithOtherEscapes(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path_prefix: /office, url_rewrite: {replace_prefix_match: /b%C3%BCro}},
			{path_prefix: /café, url_rewrite: {replace_prefix_match: /}}, {path_prefix: /é(1), url_rewrite: {replace_prefix_match: /}}]},
		books: {hosts: [app.test/bücher], url_rewrite: {replace_prefix_match: /}, domains: {books: {}}}`,
		app: func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Location", r.Header.Get("X-To")) }})
	s.want("GET /office/a\nX-To: /b%c3%bcro/a/%c3%a9", "Location: /office/a/%c3%a9\n")
	s.want("GET /office/a\nX-To: /B%c3%bcro/a", "Location: /B%c3%bcro/a\n")
	s.want("GET /office/a\nX-To: /b%c3%bcros", "Location: /b%c3%bcros\n")
	s.want("GET /caf%C3%A9/a\nX-To: /caf%c3%a9/b", "Location: /caf%c3%a9/b\n")
	s.want("GET /caf%c3%a9/office/a\nX-To: /office/b", "Location: /caf%C3%A9/office/b\n")
	s.want("GET /%C3%A9(1)/a\nX-To: /b", "Location: /%C3%A9(1)/b\n")
	s.want("GET /b%C3%BCcher/a\nX-To: /b", "Location: /b%C3%BCcher/b\n")
	s.want("GET /b%C3%BCcher/a\nX-To: /b%C3%BCcher/b", "Location: /b%C3%BCcher/b\n")
}

// TestSamePageBelowPrefix: only a redirect without a cookie can loop.
func TestSamePageBelowPrefix(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tlsInFront: true, services: `app: {hosts: [app.test/app], url_rewrite: {replace_prefix_match: /}, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("Location", "http://app.test"+r.URL.Path); r.URL.Path == "/cookie" {
			w.Header().Set("Set-Cookie", "a=b")
			w.WriteHeader(http.StatusFound)
		}
	}})
	s.want("GET /app/cookie", "https://app.test/app/cookie")
	s.want("GET /app/page", "https://app.test/app/page")
}

func TestPrefixBehindProxyOnOtherPort(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: [app.test/shop], url_rewrite: {replace_prefix_match: /}, domains: {web: {}}}`,
		app: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "https://app.test:9443/login")
		}})
	s.want("GET /shop/\nX-Forwarded-Port: 9443", "Location: https://app.test:9443/shop/login\n")
	s.want("GET /shop/\nX-Forwarded-Host: app.test:9443", "Location: https://app.test:9443/shop/login\n")
	s.want("GET /shop/\nX-Forwarded-Port: 8443", "Location: https://app.test:9443/login\n")
}

// TestOptionsLeadPastNoLogin: many members ignore the method. Only a rule that names it opens it.
func TestOptionsLeadPastNoLogin(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test/app], domains: {web: {}}, url_rewrite: {replace_prefix_match: /}, basic_auth: users,
		rules: [{path_prefix: /app/welcome, basic_auth: off}, {path_prefix: /app/api, methods: [OPTIONS], basic_auth: off}]}`})
	const preflight = "\nOrigin: https://a.test\nAccess-Control-Request-Method: PUT"
	s.want("OPTIONS /app/welcome/admin", "status 404")
	s.want("OPTIONS /app/welcome/admin"+preflight, "status 404")
	s.want("OPTIONS /app/api/items"+preflight, "status 200")
}

func TestConditionOfWebDAVBesideCompression(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test/dav], domains: {web: {}}, url_rewrite: {replace_prefix_match: /}, compress: true}`})
	s.want("MOVE /dav/a\nIf: </dav/dav/a> ([\"v1-jetway-gzip\"])", `If: </dav/a> (["v1"])`)
	s.want("MOVE /dav/a\nIf: </dav/dav/a> ([\"v1\"])", `If: </dav/a> (["v1"])`)
}
