package credentials

import (
	"fmt"
	"strings"
	"testing"

	"jetway/test/harness"
)

// TestPause: strangers take no place of a request with proof, and a held request is checked again.
func TestPause(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	const open = "rules: [{path: /open, credential: optional}]"
	s := startWithKeys(t, "  pause: {requests: 2}", "credential: required, "+open)
	s.run(t, "tenants", "pause", "acme")
	var responses []chan string
	hold := func(request string) {
		got := make(chan string, 1)
		responses = append(responses, got)
		go func() { got <- s.say(t, request) }()
		harness.Eventually(t, "it is held", func() bool {
			return strings.Contains(s.run(t, "tenants", "show", "acme", "-o", "json"), fmt.Sprintf(`"held": %d`, len(responses)))
		})
	}
	s.expect(t, "POST acme.app.test/", 401, "credential_required")
	s.expect(t, "POST acme.app.test/open"+apiKey+"wrong", 401, "invalid_credential")
	hold("POST acme.app.test/open")
	hold("POST acme.app.test/open")
	s.expect(t, "POST acme.app.test/open", 503, "tenant_paused")
	hold("POST api.test/" + apiKey + "a1")
	hold("POST api.test/new" + apiKey + "a2")
	s.expect(t, "POST api.test/"+apiKey+"a2", 503, "tenant_paused")
	s.run(t, "tenants", "key", "revoke", hash("a1"))
	s.write(t, "loadbalancer.conf", strings.Replace(s.config, open, "rules: [{path: /new, request_headers: {X-Rule: new}}]", 1))
	s.run(t, "reload")
	s.run(t, "tenants", "resume", "acme")
	for i, want := range []string{"credential_required", "credential_required", "invalid_credential", "X-Rule: new\n"} {
		if got := <-responses[i]; !strings.Contains(got, want) {
			t.Errorf("request %d: want %q, got\n%s", i, want, got)
		}
	}
	if n := s.reached.Load(); n != 1 {
		t.Errorf("%d requests have reached the member", n)
	}
}
