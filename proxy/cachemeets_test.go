package proxy_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"jetway/balancer"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
	"jetway/test/harness"
)

// This file tests the cache beside other features.

const hit, miss = "Jetway; hit", "Jetway; fwd=miss"

// lasting responds with the domain of the member and the number of the request. The parameters of the query become headers.
func lasting() http.HandlerFunc {
	var n atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Content-Type", "text/html")
		for name, values := range r.URL.Query() {
			w.Header()[name] = values
		}
		domain, _, _ := strings.Cut(r.Header.Get("X-Member"), "/")
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(fmt.Sprint(domain, " <", n.Add(1), ">")))
	}
}

// TestCacheAndLoginOfConnection: with NTLM, later requests have no Authorization.
func TestCacheAndLoginOfConnection(t *testing.T) {
	t.Parallel()
	var loggedIn sync.Map
	s := start(t, plan{services: `app: {hosts: [app.test], cache: 10m, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "NTLM x" {
			loggedIn.Store(r.RemoteAddr, true)
		}
		if _, ok := loggedIn.Load(r.RemoteAddr); !ok {
			w.Header().Set("WWW-Authenticate", "NTLM")
			w.WriteHeader(401)
		}
	}})
	user := s.dial()
	user.ask("GET /\nAuthorization: NTLM x")
	if r := user.ask("GET /salaries"); r.StatusCode != 200 {
		t.Fatal(r)
	}
	s.want("GET /salaries", "status 401")
}

func TestPublicPathsAndIgnoredCookies(t *testing.T) {
	t.Parallel()
	page := lasting()
	s := start(t, plan{services: `app: {hosts: [app.test], cache: {public_paths: [/static], ignore_cookies: [_ga*, theme]}, domains: {web: {}}},
		old: {hosts: [old.test], cache: {public_paths: [/static], ignore_private: true}, domains: {old: {}}},
		other: {hosts: [app.test/other], affinity: {cookie: {name: OTHER}}, domains: {other: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/echo") {
			w.Header().Set("X-Seen", r.Header.Get("Cookie"))
		}
		page(w, r)
	}})
	const ann, bob = "\nCookie: sid=ann-12345678", "\nCookie: sid=bob-12345678"
	s.want("GET /static/a"+ann, "stored")
	s.want("GET /static/a"+bob, hit)
	for _, target := range []string{"/statics", "/static/..;/a", "/static/a?Cache-Control=private", "/static/a?Set-Cookie=a", "/static/a?Vary=Cookie", "/static/echo"} {
		s.ask("GET " + target + ann)
		s.want("GET "+target+bob, "!"+hit)
	}
	s.want("GET old.test/static/a?Cache-Control=private,max-age=600"+ann, "stored")
	s.want("GET old.test/static/a?Cache-Control=private,max-age=600"+bob, hit)
	s.want("GET old.test/static/a?Cache-Control=private,no-store,max-age=600", "detail=no-store")
	s.want("GET old.test/a?Cache-Control=private,max-age=600", "detail=private")
	s.want("GET /?Vary=Cookie\nCookie: _ga=GA1.1.11111111; _ga_X=1", "stored")
	s.want("GET /?Vary=Cookie\nCookie: _ga=GA1.1.22222222; theme=dark; jetway_version_1234=old.1; OTHER-abcd=1"+strings.Repeat("x", 44), hit)
	s.want("GET /?Vary=Cookie\nCookie: OTHER-user=1", "not-public")
	s.want("GET /?Vary=Cookie\nCookie: _ga=1; themes=dark", "not-public")
	s.want("GET /echo\nCookie: _ga=GA1.1.11111111", "stored")
	s.want("GET /echo\nCookie: _ga=GA1.1.22222222", miss, "!11111111")
}

// TestVaryOnAddedHeader: the cache sees what the member gets from Jetway.
func TestVaryOnAddedHeader(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1], via: true,", services: `app: {hosts: ["*.app.test"], cache: {shared_paths: [/]}, domains: {web: {}}}`, app: lasting()})
	s.want("GET acme.app.test/?Vary=X-Tenant-Id", "stored", "Via: 1.1 jetway")
	s.want("GET acme.app.test/?Vary=X-Tenant-Id", hit, "Via: 1.1 jetway")
	s.want("GET bolt.app.test/?Vary=X-Tenant-Id", miss)
	s.want("GET acme.app.test/?Vary=X-Real-IP", "detail=vary")
}

// TestHitKeepsVersion: a page from the cache leads to the same domain as one from a member.
func TestHitKeepsVersion(t *testing.T) {
	t.Parallel()
	for _, rules := range []string{"rules: [{split: {web: 1, new: 1}}]", ""} {
		s := start(t, plan{services: `app: {hosts: [app.test], cache: true, domains: {web: {}, new: {tenant_range: none}}, ` + rules + "}", app: lasting()})
		if rules == "" {
			s.release("web", "new", 50)
		}
		for range 30 {
			page := s.want("GET /\nAccept: text/html", "Set-Cookie: JETWAY-", "Cache-Control: private")
			s.want("GET /app.js"+page.cookies(), page.body[:4], "!Set-Cookie", "!private")
		}
		if stats := s.Cache().Stats(); stats.Entries > 4 {
			t.Errorf("%d entries", stats.Entries)
		}
	}
}

// TestReleasesUseDomainsAgain: the cache has no response of the version that a domain had before.
func TestReleasesUseDomainsAgain(t *testing.T) {
	t.Parallel()
	with := func(domains string) plan {
		return plan{services: `app: {hosts: ["*.app.test"], cache: true, domains: {web: {}, ` + domains + `}}`, app: lasting()}
	}
	const request, both = "GET acme.app.test/", "next: {tenant_range: none}"
	s := start(t, with(both))
	release := func(state balancer.ReleaseState, since int64, replaced map[string]string) {
		s.router.SetReleases([]balancer.Release{{Service: "app", Name: "r", From: "web", To: "next", State: state, Replaced: replaced,
			Stages: []balancer.Stage{{Percent: 100, Since: time.Unix(since, 0)}}}})
	}
	s.want(request, "web <1>")
	release(balancer.Running, 1, nil)
	s.want(request, "next <2>")
	release(balancer.Aborted, 1, nil)
	s.want(request, "web <1>")

	release(balancer.Running, 2, nil)
	s.want(request, "next <3>")
	release(balancer.Running, 3, nil) // this load balancer has missed the abort
	s.want(request, "next <4>")
	release(balancer.Finished, 3, map[string]string{"web": "next"})
	s.reload(with(both))
	s.want(request, "next <4>")

	// A reload adds members, changes the domains, and then removes members.
	var members []balancer.Member
	for _, u := range s.router.Table().Upstreams() {
		m := *u.Member()
		m.Domain = "web"
		members = append(members, m)
	}
	s.router.SetMembers(members)
	s.reload(with(""))
	s.want(request, "<5>")
	s.router.SetMembers(members[:1])
	s.want(request, "next <6>")
	s.router.SetReleases(nil)
	s.router.SetMembers(members[1:]) // other changes of members keep the responses
	s.want(request, "next <6>")
}

// TestCookiesKeepCDNsOut: whichever feature has added them, also to a response from the cache.
func TestCookiesKeepCDNsOut(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{"", "affinity: {mode: none}, forward_auth: LOGIN", "affinity: {mode: none}"} {
		s := start(t, plan{services: `app: {hosts: [app.test], cache: true, domains: {web: {}, new: {tenant_range: none}}, ` + keys + "}", app: lasting(),
			login: func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Set-Cookie", "sid=new") }})
		if strings.HasSuffix(keys, "}") {
			s.release("web", "new", 100)
		}
		for _, result := range []string{miss, hit} {
			s.want("GET /?Cache-Control=public,s-maxage=60,max-age=9&Cdn-Cache-Control=max-age=60\nAccept: text/html", result, "Set-Cookie", "private", "max-age=9", "!public", "!max-age=60", "!s-maxage")
		}
	}
}

func TestOwnFetchesUseNoLimit(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], cache: true, limits: {tenant_rate: 0.001, tenant_burst: 4, source_rate: 0.4}, domains: {web: {}}}`, app: lasting()})
	for i := range 4 {
		s.want(fmt.Sprint("GET acme.app.test/", i, "\nRange: bytes=0-1"), "status 206")
		harness.Eventually(t, "the whole response is stored", func() bool { return s.Cache().Stats().Entries == i+1 })
	}
	s.want("GET acme.app.test/0", "status 429")
}

func TestWriteInvalidates(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	for _, keys := range []string{
		"rules: [{methods: [GET], cache: true}], domains: {web: {}}",
		"rules: [{methods: [PUT, MOVE, POST], domain: primary}], domains: {web: {cache: true}, primary: {hosts: []}}",
		"cache: {shared_paths: [/a]}, domains: {web: {}}",
		"cache: true, url_rewrite: {replace_prefix_match: /v2}, domains: {web: {}}",
	} {
		s := start(t, plan{services: `forms: {hosts: ["*.app.test/form"], domains: {forms: {}}}, app: {hosts: ["*.app.test"], ` + keys + "}", app: lasting()})
		for _, c := range [][2]string{{"acme.app.test/a", "PUT acme.app.test/a\n\nx"}, {"acme.app.test/a/%C3%A4%7e%2F", "PUT acme.app.test/a/%c3%a4~%2f\n\nx"},
			{"www.acme.test/a", "PUT www.acme.test/a\n\nx"},
			{"acme.app.test/a", "MOVE acme.app.test/b\nDestination: http://acme.app.test/a"}, {"acme.app.test/a", "POST acme.app.test/form?Location=/a\n\nx"}} {
			s.ask("GET " + c[0])
			s.want("PUT acme.app.test/elsewhere\n\nx", "status 200")
			s.want("GET "+c[0], hit)
			s.want(c[1], "status 200")
			s.want("GET "+c[0], miss)
		}
	}
}

// TestOwnPathIsNotShared: its responses have lost the path in their headers, also if the client has sent it.
func TestOwnPathIsNotShared(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: ["*.app.test"], cache: {shared_paths: [/site]}, domains: {web: {}}}`, app: lasting()})
	s.want("GET www.acme.test/site/a", miss)
	s.want("GET www.acme.test/site/a", hit)
	s.want("GET acme.app.test/site/a", miss)
	s.want("GET shop.acme.test/site/a", hit)
}

// TestEchoInCompressedBody: it is found across the pieces in which the body is unpacked.
func TestEchoInCompressedBody(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], cache: true, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Content-Encoding", "gzip")
		var at int
		fmt.Sscan(r.URL.Path[1:], &at)
		packed := gzip.NewWriter(w)
		packed.Write(bytes.Repeat([]byte("."), at))
		io.WriteString(packed, r.UserAgent())
		packed.Close()
	}})
	for at := 32<<10 - 30; at < 32<<10+60; at += 7 {
		get := fmt.Sprint("GET /", at, "\nAccept-Encoding: gzip\nUser-Agent: ")
		s.want(get+"Browser/1.0.0", "stored")
		s.want(get+"Browser/2.0.0", miss)
	}
}

// TestResponseThatStillArrives: a second client gets its beginning while the member keeps the rest back.
func TestResponseThatStillArrives(t *testing.T) {
	t.Parallel()
	rest := make(chan bool)
	defer close(rest)
	s := start(t, plan{services: `app: {hosts: [app.test], cache: {wait: 1h}, domains: {web: {}}}`, app: func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		io.WriteString(w, "begin")
		w.(http.Flusher).Flush()
		<-rest
	}})
	for range 3 {
		c := s.dial()
		c.send("GET /live")
		if _, err := io.ReadFull(must(http.ReadResponse(c.in, nil)).Body, make([]byte, len("begin"))); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSeekAwaitsNoSlowBody(t *testing.T) {
	t.Parallel()
	rest := make(chan bool)
	defer close(rest)
	s := start(t, plan{services: `app: {hosts: [app.test], cache: {wait: 1h}, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		if r.Header.Get("Range") != "" {
			http.ServeContent(w, r, "film.mp4", time.Time{}, strings.NewReader("0123456789"))
			return
		}
		w.Header().Set("Content-Length", "10")
		io.WriteString(w, "01234")
		w.(http.Flusher).Flush()
		<-rest
	}})
	whole := s.dial()
	whole.send("GET /film")
	must(http.ReadResponse(whole.in, nil))
	s.want("GET /film\nRange: bytes=8-", "status 206", "bytes 8-9/10")
}

// TestCookieKeepsNoCache: the headers of a 304 replace those of the browser's copy.
func TestCookieKeepsNoCache(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}}`, members: 2, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Cache-Control"] = r.URL.Query()["control"]
		w.WriteHeader(304)
	}})
	s.want("GET /", "Set-Cookie", "private, no-cache")
	s.want("GET /?control=max-age=9", "Set-Cookie", "private", "max-age=9", "!no-cache")
}

// TestTrailersAreNotLost: a hit would lack them, also if the member has not announced them.
func TestTrailersAreNotLost(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], cache: 1h, domains: {web: {}}}`, app: func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "page")
		w.(http.Flusher).Flush()
		w.Header().Set(http.TrailerPrefix+"Server-Timing", "db;dur=1")
	}})
	for range 2 {
		if r := s.ask("GET /"); r.Trailer.Get("Server-Timing") == "" {
			t.Error(r)
		}
	}
}

// TestSecondClientGetsOneResponse: headers and body are from its own fetch, whatever the end of the first response turns out to be.
func TestSecondClientGetsOneResponse(t *testing.T) {
	t.Parallel()
	rest := make(chan bool)
	s := start(t, plan{services: `app: {hosts: [app.test], cache: true, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=600")
		if r.Header.Get("Cookie") == "user=bob" {
			w.Header().Set("Cache-Control", "private")
		}
		io.WriteString(w, "begin ")
		w.(http.Flusher).Flush()
		<-rest
		io.WriteString(w, r.Header.Get("Cookie")+" "+r.Header.Get("X-Request-Id"))
	}})
	var got []*http.Response
	for _, user := range []string{"ann", "bob"} {
		c := s.dial()
		c.send("GET /\nCookie: user=" + user)
		got = append(got, must(http.ReadResponse(c.in, nil)))
	}
	close(rest)
	if body := must(io.ReadAll(got[1].Body)); got[1].Header.Get("Cache-Control") != "private" || !bytes.HasPrefix(body, []byte("begin user=bob ")) {
		t.Errorf("bob got %v and %q", got[1].Header, body)
	}
}

// TestShortUserName: it keeps a page apart wherever it stands, and a script unless that has it by chance.
func TestShortUserName(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], basic_auth: users, cache: {public_paths: [/static]}, domains: {web: {}}}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Cache-Control", "public, max-age=600")
			w.Header().Set("Content-Type", "text/"+r.URL.Query().Get("type"))
			io.WriteString(w, r.URL.Query().Get("body"))
		}})
	for target, want := range map[string]string{"/?type=html&body=cannot": miss, "/static?type=html&body=ann": miss, "/?type=css&body=cannot": hit,
		"/?type=javascript&body=cannot,%2520ann.": miss, "/?type=javascript&body=ann": miss, "/static?type=css&body=ann": hit} {
		get := "GET " + target + "\nAuthorization: Basic "
		s.want(get+"YW5uOnNlY3JldA==", "stored")
		s.want(get+"Ym9iOnNlY3JldA==", want)
	}
}

// TestExplainNamesStaleIfError: it cannot know whether the member will fail, but it knows what the client gets then.
func TestExplainNamesStaleIfError(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], cache: true, domains: {web: {}}}`, app: lasting()})
	for query, want := range map[string]bool{"stale-if-error=600": true, "stale-if-error=1": false} {
		request := "GET /?Age=60&Cache-Control=max-age=1," + query
		s.want(request, "status 200")
		s.awaitIdle()
		if notes := fmt.Sprint(s.explain(request).Filters); strings.Contains(notes, "in place of an error") != want {
			t.Errorf("%s: %s", query, notes)
		}
	}
}

// TestCookieWithoutName: browsers send such cookies, and some members read a quoted semicolon as a part of the value.
func TestCookieWithoutName(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], cache: {public_paths: [/]}, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Vary", r.URL.Query().Get("vary"))
		fmt.Fprint(w, r.Header.Get("Cookie"))
	}})
	for _, c := range [][2]string{{"/1?vary=Cookie", "NAME"}, {"/2?vary=Cookie", `user="1;NAME"`}, {"/3", "a=1; NAME-12345678"}} {
		get := func(name string) string { return "GET " + c[0] + "\nCookie: " + strings.Replace(c[1], "NAME", name, 1) }
		s.want(get("ann"), "stored")
		s.want(get("ann"), hit)
		s.want(get("bob"), miss, "!ann")
	}
}

// TestEchoOfForwardedAddress: many applications take the first address for the client's. The client chooses it.
func TestEchoOfForwardedAddress(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: [app.test], cache: 10m, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if first, _, _ := strings.Cut(r.Header.Get("X-Forwarded-For"), ","); r.URL.Path == "/echo" {
			fmt.Fprint(w, "you are ", first)
		} else {
			fmt.Fprint(w, "127.0.0.1")
		}
	}})
	const ann, bob = "\nX-Forwarded-For: <script>evil, 192.0.2.1", "\nX-Forwarded-For: 192.0.2.2"
	s.want("GET /echo"+ann, "stored")
	s.want("GET /echo"+ann, hit)
	s.want("GET /echo"+bob, miss, "!evil")
	s.want("GET /"+ann, "stored")
	s.want("GET /"+bob, hit)
}

func TestRequestIDOfProxyInPlaceholder(t *testing.T) {
	t.Parallel()
	for proxies, want := range map[string]string{"127.0.0.1": "<mine>", "10.0.0.1": "<>"} {
		s := start(t, plan{balancer: "trusted_proxies: [" + proxies + "],", services: `app: {hosts: [app.test], request_headers: {X-First: "<{header_X_Request_Id}>"}, domains: {web: {}}}`,
			app: func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("X-First")) }})
		s.want("GET /\nX-Request-Id: mine", want)
	}
}

// TestChosenRequestIDRemovesNoHeader: many proxies pass on the X-Request-Id of their client, and it can be a part of any header.
func TestChosenRequestIDRemovesNoHeader(t *testing.T) {
	t.Parallel()
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: [app.test], cache: true, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("ETag", `"1"`)
		w.Header().Set("X-Transaction-Id", r.Header.Get("X-Request-Id"))
		if r.Header.Get("If-None-Match") != "" {
			w.WriteHeader(304)
			return
		}
		w.Header().Set("Content-Disposition", "attachment")
		w.Header().Set("Age", r.URL.RawQuery)
		io.WriteString(w, "<script>")
	}})
	for _, id := range []string{"attachment", "Disposition"} {
		s.ask("GET /" + id + "?0\nX-Request-Id: " + id)
		s.want("GET /"+id+"?0", "Content-Disposition: attachment")
		s.want("GET /"+id+"?900", "stored")
		s.want("GET /"+id+"?900\nX-Request-Id: "+id, "fwd-status=304")
		s.want("GET /"+id+"?900", "Content-Disposition: attachment")
	}
	s.want("GET /?0\nX-Request-Id: 12345678", "stored")
	s.want("GET /?0", hit, "!12345678")
}

// TestCompressedCopyIsConfirmed: compress changes If-None-Match for the member, which must not give the request a key of its own.
func TestCompressedCopyIsConfirmed(t *testing.T) {
	t.Parallel()
	s := start(t, plan{tenants: "directory: {file: tenants.csv}, plans: {gold: {tenants: [acme]}}", app: lasting(),
		services: `app: {hosts: ["*.app.test"], cache: true, compress: {min_size: 1B}, domains: {web: {}}}`})
	const get = "GET acme.app.test/?Etag=%22a%22\nAccept-Encoding: gzip"
	tag := s.want(get, "stored", "-jetway-gzip").Header.Get("ETag")
	s.awaitIdle()
	s.want(get+"\nIf-None-Match: "+tag, "status 304", hit)
	s.want("GET acme.app.test/?Etag=%22a%22", "stored") // a request with a range gets the plain form
	s.want(get+"\nRange: bytes=1-\nIf-Range: "+tag, "status 200", hit)
}

func TestCompressedCopyKeepsVary(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: lasting(), services: `app: {hosts: [app.test], cache: true, compress: {min_size: 1B}, response_headers: {Vary: Origin}, domains: {web: {}}}`})
	for _, result := range []string{"stored", hit} {
		s.want("GET /\nAccept-Encoding: gzip", result, "Vary: Origin, Accept-Encoding")
		s.want("GET /?Content-Encoding=br&Vary=Accept-Encoding\nAccept-Encoding: br", result, "Vary: Origin, Accept-Encoding", map[string]string{hit: "!"}[result]+"Accept-Ranges")
		s.want("GET /plain", result, "Vary: Origin, Accept-Encoding")
		s.awaitIdle()
	}
}

// TestVaryOnHeadersOfLogin: a cache in front never sees these headers, so it would take all users for one.
func TestVaryOnHeadersOfLogin(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: lasting(), services: `open: {hosts: ["*.app.test"], domains: {open: {}}, affinity: {mode: none}},
		app: {hosts: [app.test], domains: {web: {}}, affinity: {mode: none}, cache: true, forward_auth: {url: LOGIN, headers: [X-Auth-User], tenant_header: X-Org}}`})
	for name, want := range map[string]string{"x-auth-user": "private", "Origin,+X-Tenant-Id": "private", "Origin": "!private"} {
		for _, result := range []string{"stored", hit} {
			s.want("GET /?Cache-Control=public,max-age=600&Vary="+name+"\nCookie: sid=ann", result, want)
			s.awaitIdle()
		}
	}
	s.want("GET acme.app.test/?Vary=X-Tenant-Id", "status 200", "!private") // its host tells the tenant
}

func TestVaryOnTenantOfHeader(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: lasting(), balancer: "trusted_proxies: [127.0.0.1],", tenants: "directory: {file: tenants.csv}, headers: {id: X-Org-Id}",
		services: `app: {hosts: [app.test], identify: [{path: "/t/{tenant}"}, {header: X-Tenant-Slug}, {cookie: org}], domains: {web: {}}, affinity: {mode: none},
			request_headers: {Accept-Encoding: gzip, X-Database: main}}`})
	const header, cookie = "\nX-Tenant-Slug: acme", "\nCookie: org=acme"
	for _, vary := range []string{"X-Org-Id" + header, "X-Org-Id" + cookie, "X-Org-Id", "X-Database" + header, "X-Org-Id,Cookie" + cookie,
		"X-Tenant-Slug&Vary=X-Org-Id" + header} {
		s.want("GET /?Vary="+vary, "status 200", "private")
	}
	for _, vary := range []string{"X-Tenant-Slug" + header, "X-Org-Id,X-Tenant-Slug" + header, "Accept-Encoding" + cookie} {
		s.want("GET /?Vary="+vary, "status 200", "!private")
	}
	s.want("GET /t/acme/?Vary=X-Org-Id", "status 200", "!private")
}

func TestHitKeepsItsEncoding(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], cache: true, compress: true, response_headers: {Content-Encoding: ""}, domains: {web: {}}}`,
		app: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			io.WriteString(w, strings.Repeat("text ", 400))
		}})
	s.want("GET /\nAccept-Encoding: br", "Content-Encoding: br")
	s.want("GET /\nAccept-Encoding: br", "Age: ", "Content-Encoding: br")
}

// TestReleaseSeesWhatCacheHides: clients get old pages, so only an amount can show that a version is broken.
func TestReleaseSeesWhatCacheHides(t *testing.T) {
	t.Parallel()
	f := func(directive string, later http.HandlerFunc, amount string) {
		t.Helper()
		var isLater atomic.Bool
		s := start(t, plan{services: `app: {hosts: ["*.app.test"], cache: true, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
			if isLater.Load() {
				later(w, r)
			} else {
				lasting()(w, r)
			}
		}})
		request := "GET acme.app.test/?Age=60&Cache-Control=max-age=1," + directive + "=600"
		s.want(request, "status 200")
		s.awaitIdle()
		isLater.Store(true)
		s.want(request, "status 200")
		s.awaitAmount(amount)
		bills := s.bills()
		if own, nobody := bills["acme"], bills[""]; own.Requests() != 2 || own[meter.Status5xx] != 0 || nobody.Requests() != 0 {
			t.Errorf("%s: billed %v", directive, bills)
		}
	}
	fails := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) }
	f("stale-if-error", fails, meter.UnseenFailed)
	f("stale-while-revalidate", fails, meter.UnseenFailed)
	f("stale-while-revalidate", lasting(), meter.UnseenServed)
	f("stale-while-revalidate", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1000")
		w.Header().Set("Cache-Control", "max-age=600")
		io.WriteString(w, "cut")
	}, meter.UnseenFailed)
}

// awaitAmount waits until the figures of the domain web have 1 of an amount, and no other one.
func (s *site) awaitAmount(name string) {
	s.t.Helper()
	harness.Eventually(s.t, "the figures have "+name, func() bool {
		var all meter.Amounts
		meter.Rows(s.Meter().Report(meter.Query{}), func(r *meter.Row) {
			if r.Domain == "web" {
				all.AddAll(r.Amounts)
			}
		})
		return len(all) == 1 && all.Get(name) == 1
	})
}

func TestReleaseLearnsOfOtherStatus(t *testing.T) {
	t.Parallel()
	for amount, state := range map[string]orders.State{meter.OrderedAs4xx: {Number: 1, State: tenant.ReadOnly, Status: 423}, meter.OrderedAs5xx: {Number: 1, State: tenant.Suspended, Status: 503}} {
		s := start(t, plan{services: `app: {hosts: ["*.app.test"], domains: {web: {}}}`})
		s.order(orders.Record{ChangedAt: 1, States: map[string]orders.State{"": state}})
		s.want("POST acme.app.test/", fmt.Sprint("status ", state.Status))
		s.awaitAmount(amount)
	}
}

func TestErrorWithoutPageVaries(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], pages: {member_errors: "404"}, domains: {web: {}}}`, app: func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" {
			http.NotFound(w, r)
		}
	}})
	s.want("GET /missing", "status 404", "Vary: Accept")
	s.want("GET /", "status 200", "!Vary")
}

func TestCachedErrorWithoutPageVaries(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], cache: true, pages: {member_errors: "404"}, response_headers: {Vary: Origin}, domains: {web: {}}}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600")
			http.NotFound(w, r)
		}})
	for _, result := range []string{"stored", hit} {
		s.want("GET /", result, "status 404", "Vary: Origin, Accept")
		s.awaitIdle()
	}
}

// TestPrivateForCachesInFront: some prefer their own header to Cache-Control.
func TestPrivateForCachesInFront(t *testing.T) {
	t.Parallel()
	s := start(t, plan{app: lasting(), services: `app: {hosts: [app.test], cache: true, response_headers: {Cache-Control: "max-age=5, Private"}, domains: {web: {}}},
		cdn: {hosts: [cdn.test], affinity: {mode: none}, response_headers: {Cache-Control: no-store}, domains: {cdn: {}}}`})
	for range 2 {
		s.want("GET /?X-Accel-Expires=60&Cdn-Cache-Control=max-age=60", "!X-Accel-Expires: ", "!Cdn-Cache-Control: ", "Private")
		s.want("GET /?X-Accel-Expires=0", "!; hit")
	}
	s.want("GET cdn.test/?Surrogate-Control=max-age=60", "Surrogate-Control: max-age=60")
}
