package proxy_test

import (
	"net/http"
	"testing"
)

// TestDeletedNamesakeKeepsLearnedSession: applications clear the cookies that they once had for another path or domain.
func TestDeletedNamesakeKeepsLearnedSession(t *testing.T) {
	t.Parallel()
	s := start(t, plan{members: 2, services: `app: {hosts: [app.test, "*.app.test"], affinity: {mode: learn}, domains: {web: {}},
			rules: [{path_prefix: /shop, url_rewrite: {replace_prefix_match: /v2}}]}`,
		app: func(w http.ResponseWriter, r *http.Request) { w.Header()["Set-Cookie"] = r.Header["X-Set"] }})
	const set, clear = "\nX-Set: JSESSIONID=a; ", "\nX-Set: JSESSIONID=; Max-Age=0; "
	f := func(url, cookies string, want int) {
		t.Helper()
		s.want("GET "+url+set, "status 200")
		s.want("GET "+url+"\nCookie: JSESSIONID=a"+cookies, "status 200")
		if got := int(s.router.Sessions().Stats().Sessions); got != want {
			t.Errorf("%s with %q leaves %d sessions, want %d", url, cookies, got, want)
		}
	}
	f("/a/b", clear+"Path=/old", 1)
	f("/a/b", set+"Path=/"+clear+"Path=/a", 1)
	f("/a/b", set+"Path=/"+clear+"Path=/; Domain=app.test", 1)
	f("/a/b", clear+"Path=/; Domain=app.test"+set+"Path=/", 1)
	f("/a/b", set+"Path=/"+clear+"Path=/", 0)
	f("/a/b", set+"Path=/"+clear+"Path=/"+clear+"Path=/a", 0)
	f("/a/b", clear+"Path=/a/", 0)
	f("/a/b", clear, 0)
	f("/shop/out", set+"Path=/v2"+clear+"Path=/v2", 0)
	f("www.acme.test/out", clear+"Path=/site", 0)
}
