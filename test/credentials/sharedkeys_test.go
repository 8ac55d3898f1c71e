package credentials

import (
	"crypto/sha256"
	"fmt"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// TestUncheckedKeys: members that get checked keys from one service get no others, however they are shared.
func TestUncheckedKeys(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	port, _ := serve(t, mirror("shared", new(atomic.Int64)))
	const key = "a-long-random-key-of-acme"
	s := start(t, fmt.Sprintf("api:%d twin:%[1]d other", port), `
  identify: [{host: "{tenant}.web.test"}]
services:
  api:
    hosts: [api.test]
    domains: {api: {}}
    identify: [{api_key: {header: X-Api-Key}}, {api_key: {header: Authorization}}]
  web: {hosts: ["*.web.test"], domains: [api]}
  twin: {hosts: [twin.test], domains: {twin: {}}}
  other: {hosts: [other.test], domains: {other: {}}}
  both:
    hosts: [both.test]
    domains: [api]
    identify: [{api_key: {header: X-Api-Key}}]
    rules: [{path: /login, credential: ignored}]
`, harness.WithFile("api-keys.csv", fmt.Sprintf("tenant,sha256\nacme,%x\n", sha256.Sum256([]byte(key)))))
	s.expect(t, "GET api.test/", 401)
	for _, checks := range []string{"api.test/", "both.test/", "other.test/"} {
		s.expect(t, "GET "+checks+"\nX-Api-Key: "+key, 200, key)
	}
	for _, url := range []string{"beta.web.test/", "twin.test/", "both.test/login"} {
		for _, header := range []string{"X-Api-Key: ", "Authorization: Bearer ", "Authorization: "} {
			s.expect(t, "GET "+url+"\n"+header+key, 200, "!"+key)
		}
		s.expect(t, "GET "+url+"\nAuthorization: Basic YTpi", 200, "Basic YTpi")
		s.expect(t, "GET "+url+"\nAuthorization: Bearer eyJh.eyJi.c2ln", 200, "eyJh.eyJi.c2ln")
	}
}
