package credentials

import (
	"fmt"
	"net/http"
	"testing"

	"jetway/test/harness"
)

// TestVaryOnCredential: nginx reads only the last line of Vary, and Varnish replaces its whole list by that of a 304,
// to which cors and compress add their names.
func TestVaryOnCredential(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	i := startIssuer(t)
	member, _ := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/unchanged" {
			w.WriteHeader(http.StatusNotModified)
		}
		w.Header()["Vary"] = []string{"X-Token", "Origin"}
	}))
	s := start(t, fmt.Sprint("shared:", member), fmt.Sprintf(`
  identify: [{jwt: {issuer: %q, audience: api, claim: org, header: X-Token}}]
services:
  api: {hosts: [api.test], affinity: {mode: none}, domains: {shared: {}}}
`, i.URL))
	token := "\nX-Token: " + i.token("acme")
	s.expect(t, "GET api.test/"+token, 200, "Vary: X-Token, Origin")
	s.expect(t, "GET api.test/unchanged"+token, 304, "Vary: X-Token")
}
