package proxy_test

import (
	"net/http"
	"strings"
	"testing"
)

// TestLoginGetsCookiesWithoutRoute: the application can be the login service, also for another service.
func TestLoginGetsCookiesWithoutRoute(t *testing.T) {
	t.Parallel()
	s := start(t, plan{members: 2, services: `app: {hosts: [app.test], domains: {web: {}}, affinity: {mode: route, cookies: [sid]}},
		files: {hosts: [app.test/files], domains: {files: {}}, forward_auth: {url: LOGIN}}`,
		app: func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Set-Cookie", "sid=ann") },
		login: func(w http.ResponseWriter, r *http.Request) {
			http.Error(w, "<"+r.Header.Get("Cookie")+">", http.StatusForbidden)
		}})
	cookie := s.want("GET /", "Set-Cookie: sid=ann.r").cookies()
	s.want("GET /files"+cookie+"; other=b.r1234567", "<sid=ann; other=b.r1234567>")
	_, value, _ := strings.Cut(cookie, "=")
	s.want("GET /files"+cookie+"; back=/"+value+`; sid="`+value+`"`, "<sid=ann; back=/"+value+`; sid="ann">`)
}

// A server whose clock is late sends these.
const lateDate, endsAfterLateDate = "Wed, 01 Jan 2020 10:00:00 GMT", "Expires=Wed, 01 Jan 2020 10:30:00 GMT"

// TestLoginKeepsRouteOfCookie: the service gets the cookie without its route, so it also renews it without.
func TestLoginKeepsRouteOfCookie(t *testing.T) {
	t.Parallel()
	s := start(t, plan{members: 2, services: `app: {hosts: [app.test], domains: {web: {}}, affinity: {mode: route, cookies: [sid]}, forward_auth: {url: LOGIN}}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/in" {
				w.Header().Set("Set-Cookie", "sid=ann")
			}
		},
		login: func(w http.ResponseWriter, r *http.Request) {
			w.Header()["Set-Cookie"], w.Header()["Date"] = r.Header["X-Set"], []string{lateDate}
			if r.Header.Get("X-Refuse") != "" {
				w.WriteHeader(http.StatusForbidden)
			}
		}})
	cookie := s.want("GET /in", "Set-Cookie: sid=ann.r").cookies()
	_, route, _ := strings.Cut(cookie, "=ann")
	f := func(ofService, want string) {
		t.Helper()
		s.want("GET /"+cookie+"\nX-Set: "+ofService, "status 200", "Set-Cookie: "+want+"\n")
		s.want("GET /"+cookie+"\nX-Refuse: 1\nX-Set: "+ofService, "status 403", "Set-Cookie: "+want+"\n")
	}
	f("sid=ann; Max-Age=600", "sid=ann"+route+"; Max-Age=600")
	f("sid=ann; "+endsAfterLateDate, "sid=ann"+route+"; "+endsAfterLateDate)
	f(`sid="next"`, `sid="next`+route+`"`)
	f("sid=ann"+route, "sid=ann"+route)
	f("sid=; Max-Age=0", "sid=; Max-Age=0")
	f("other=1", "other=1")
	f("sid=own; Path=/auth", "sid=own; Path=/auth") // it is not the one that the client has sent
}

// TestLoginDoesNotUndoCookieOfMember: browsers keep the last cookie of a name, and the member has responded after the service.
func TestLoginDoesNotUndoCookieOfMember(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, forward_auth: {url: LOGIN}}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			w.Header()["Set-Cookie"], w.Header()["Date"] = r.Header["X-Set"], []string{lateDate}
		},
		login: func(w http.ResponseWriter, _ *http.Request) {
			w.Header()["Set-Cookie"] = []string{"sid=renewed", "seen=1"}
		}})
	f := func(ofMember, want string) {
		t.Helper()
		s.want("GET /\nCookie: a=b; sid=ann\nX-Set: "+ofMember, "status 200", "Set-Cookie: "+ofMember, "Set-Cookie: seen=1", want)
	}
	f("sid=; Max-Age=0", "!renewed")
	f("sid=ann; Max-Age=0", "!renewed")
	f("sid=bob", "!renewed")
	f("sid=ann; Max-Age=600", "sid=renewed") // the member only repeats the one that the service has replaced
	f("sid=ann; "+endsAfterLateDate, "sid=renewed")
	f("sid2=bob", "sid=renewed")
}

// TestCookieForParentOfNewHost: it loses its Domain only if the client would reject it.
func TestCookieForParentOfNewHost(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /in, url_rewrite: {hostname: www.in.test}}]},
			sibling: {hosts: [shop.in.test], domains: [app], url_rewrite: {hostname: www.in.test}},
			known: {hosts: [origin.test], domains: [app], url_rewrite: {hostname: www.in.test}, rewrite: {location: false}}`,
		app: func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Set-Cookie", r.Header.Get("X-Set")) }})
	f := func(url, domain string, stays bool) {
		t.Helper()
		cookie, want := "a=1; Domain="+domain+"; Path=/", "a=1; Path=/"
		if stays {
			want = cookie
		}
		s.want("GET "+url+"\nX-Set: "+cookie, want)
	}
	f("app.test/in", ".In.test", false)
	f("app.test/in", "n.test", true)
	f("app.test/in", "app.test", true)
	f("shop.in.test/", "in.test", true)
	f("app.test/", "in.test", true)
	f("origin.test/", "in.test", true) // the browser uses the new host, through a CDN
}

// TestLoginCookieWithOtherScopeStays: for a browser, a cookie with another path or domain is another one.
func TestLoginCookieWithOtherScopeStays(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [www.app.test], domains: {web: {}}, affinity: {mode: route, cookies: [sid]}, forward_auth: {url: LOGIN},
			rules: [{path_prefix: /shop, url_rewrite: {replace_prefix_match: /inner}}]}`,
		app:   func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Set-Cookie", r.Header.Get("X-Set")) },
		login: func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Set-Cookie", r.Header.Get("X-Login")) }})
	f := func(path, ofMember, scope, want string) {
		t.Helper()
		s.want("GET www.app.test"+path+"\nCookie: sid=ann\nX-Set: "+ofMember+"\nX-Login: sid=renewed"+scope, "status 200", want)
	}
	const stays, goes = "sid=renewed", "!renewed"
	f("/", "sid=; Path=/old; Max-Age=0", "; Path=/", stays)
	f("/", "sid=bob; Path=/", "; Path=/; Domain=app.test", stays)
	f("/a/b", "sid=bob", "; Path=/", stays)
	f("/", "sid=ann; Path=/", "; Path=/", stays) // it only gets its route
	f("/a/b", "sid=bob", "; path=/a", goes)
	f("/out", "sid=; Path=/", "", goes)
	f("/", "sid=bob; Domain=.App.test", "; domain=app.test", goes)
	f("/", "sid=bob; Domain=www.app.test", "", goes)
	f("/shop/out", "sid=; Path=/inner", "; Path=/shop", goes) // as the client gets it
}
