package proxy_test

import (
	"net/http"
	"testing"
)

func TestRedirectsAreASCII(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [
		{path: /all, redirect_to: "https://Bücher.test:8443/über?q=é|%26#ä%2F"},
		{path: /slash, redirect_to: "/a%2Fb/(é)|"},
		{path: /self, redirect_to: "/self?q=é'"},
		{path: /login, forward_auth: {url: LOGIN, sign_in: "/für?rd={url}"}}]}`})
	s.want("GET /all", "Location: https://xn--bcher-kva.test:8443/%C3%BCber?q=%C3%A9|%26#%C3%A4%2F\n")
	s.want("GET /slash", "Location: http://app.test/a%2Fb/(%C3%A9)%7C\n")
	s.want("GET /self?q=%C3%A9%27", "status 200")
	s.want("GET /login", "Location: /f%C3%BCr?rd=http%3A%2F%2Fapp.test%2Flogin\n")
}

func TestRedirectsOfRewrittenHost(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, url_rewrite: {hostname: "localhost:81"}}`, app: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", r.Header.Get("To"))
		w.WriteHeader(302)
	}})
	s.want("GET /\nTo: http://localhost:81/a", "Location: http://app.test/a\n")
	s.want("GET /\nTo: http://localhost:80/a", "Location: http://app.test/a\n")
	s.want("GET /\nTo: http://localhost:82/callback", "Location: http://localhost:82/callback\n")
	s.want("GET /?a\nTo: http://localhost:81?a", "Location: http://localhost:81?a\n") // it would loop
}
