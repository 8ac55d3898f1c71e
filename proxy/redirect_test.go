package proxy_test

import "testing"

func TestRedirectsAreASCII(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `app: {hosts: [app.test], domains: {web: {}}, rules: [
		{path: /all, redirect_to: "https://Bücher.test:8443/über?q=é|%26#ä%2F"},
		{path: /slash, redirect_to: "/a%2Fb/(é)|"},
		{path: /self, redirect_to: "/self?q=é"},
		{path: /login, forward_auth: {url: LOGIN, sign_in: "/für?rd={url}"}}]}`})
	s.want("GET /all", "Location: https://xn--bcher-kva.test:8443/%C3%BCber?q=%C3%A9|%26#%C3%A4%2F\n")
	s.want("GET /slash", "Location: http://app.test/a%2Fb/(%C3%A9)%7C\n")
	s.want("GET /self?q=%C3%A9", "status 200")
	s.want("GET /login", "Location: /f%C3%BCr?rd=http%3A%2F%2Fapp.test%2Flogin\n")
}
