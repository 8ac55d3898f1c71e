package proxy_test

import (
	"net/http"
	"testing"
)

// TestFormOfOtherWebsiteKeepsSession: a user returns from a payment, and the browser holds its cookies back.
func TestFormOfOtherWebsiteKeepsSession(t *testing.T) {
	t.Parallel()
	s := start(t, plan{members: 2, services: `app: {hosts: [app.test], domains: {web: {}}},
			strict: {hosts: [strict.test], affinity: {cookie: {same_site: strict}}, domains: {strict: {}}},
			part: {hosts: [part.test], affinity: {cookie: {path: /app}}, domains: {part: {}}},
			folder: {hosts: ["*.app.test"], affinity: {cookie: {path: /app/}}, domains: {folder: {}}},
			open: {hosts: [open.test], affinity: {cookie: {same_site: none}}, domains: {open: {}}}`,
		app: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/login" {
				w.Header().Set("Set-Cookie", "sid=1")
			}
		}})
	const crossSite = "\nSec-Fetch-Site: cross-site"
	s.want("POST /paid"+crossSite, "status 200", "!JETWAY")
	s.want("POST /login"+crossSite, "JETWAY") // the application begins a session on this member
	s.want("GET /"+crossSite, "JETWAY")
	s.want("POST /paid\nSec-Fetch-Site: same-site", "JETWAY")
	s.want("POST /paid", "JETWAY")
	s.want("POST /paid"+crossSite+s.ask("GET /").cookies()+"x", "JETWAY")
	s.want("GET strict.test/paid"+crossSite, "status 200", "!JETWAY")
	s.want("GET strict.test/login"+crossSite, "JETWAY")
	s.want("GET strict.test/\nSec-Fetch-Site: none", "JETWAY")
	s.want("POST open.test/paid"+crossSite, "JETWAY")
	s.want("GET part.test/apple", "status 200", "!JETWAY")
	s.want("GET part.test/app", "JETWAY")
	s.want("GET part.test/login", "JETWAY")
	s.want("GET acme.app.test/app", "status 200", "!JETWAY")
	s.want("GET www.acme.test/app/a", "JETWAY")
	s.want("GET shop.acme.test/app/a", "JETWAY")
}
