package proxy_test

import (
	"fmt"
	"testing"
)

// TestRulesReadAsMembersDo: no other spelling of what a member gets leads past a rule.
func TestRulesReadAsMembersDo(t *testing.T) {
	t.Parallel()
	others := ""
	for i := range 10 { // so many have an index
		others += fmt.Sprintf(`{headers: {X-V: "%d"}, respond: 404}, `, i)
	}
	s := start(t, plan{balancer: "trusted_proxies: [127.0.0.1],", services: `app: {hosts: ["*.app.test"], domains: {web: {}}, identify: [], rules: [` + others + `
    {headers: {Host: a.app.test}, respond: 403}, {headers_regex: {Host: '^b\.app\.test$'}, respond: 403}, {headers: {Connection: Upgrade}, respond: 403},
    {headers: {X-Debug: "1"}, respond: 403}, {headers: {X-Plain: "1"}, respond: {status: 202}}, {query_params_regex: {export: "^a b"}, respond: 403},
    {headers: {X-Forwarded-Proto: http}, respond: 403}, {headers: {X-Forwarded-Host: inside.test}, respond: {status: 202}}]}`})
	for _, host := range []string{"a.app.test", "A.app.test", "a.app.test:8280", "a.app.test.", "B.app.test.:80"} {
		s.want("GET "+host+"/", "status 403")
	}
	for request, status := range map[string]string{"": "200", "\nConnection: Upgrade, Connection": "403", "\nX_Debug: 1": "403", "\nX_Plain: 1": "200", "?export=%61+b100%": "403",
		"\nX-Forwarded-Proto: https, HTTP": "403", "\nX-Forwarded-Proto: http\nX-Forwarded-Proto: https": "200",
		"\nX-Forwarded-Host: inside.test": "202", "\nX-Forwarded-Host: inside.test\nX-Forwarded-Host: c.app.test": "200"} {
		s.want("GET c.app.test/"+request, "status "+status)
	}
}

func TestConditionsWithHTTP3(t *testing.T) {
	t.Parallel()
	s := start(t, plan{http3: true, services: `app: {hosts: [app.test], domains: {web: {}}, rules: [{path: /a, headers: {Host: app.test}, respond: 403},
    {headers_regex: {Cookie: "^a=b; beta=1$"}, respond: 403}]}`})
	s.want("GET /", "status 200")
	s.want("GET app.test:8443/a", "status 403")
	s.want("GET /\nCookie: a=b\nCookie: beta=1", "status 403")
}
