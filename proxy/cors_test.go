package proxy

import (
	"testing"
	"time"

	"jetway/balancer"
	"jetway/proxy/filter"
	"jetway/tenant"
)

const preflight = "\nAccess-Control-Request-Method: PUT\nAccess-Control-Request-Headers: authorization,x-a"

func corsFor(origins ...string) *filter.CORS {
	return &filter.CORS{AllowOrigins: origins, AllowMethods: []string{"GET", "put"}, AllowHeaders: []string{"*"}, MaxAge: time.Minute}
}

func TestCORS(t *testing.T) {
	t.Parallel()
	c := corsFor("https://app.test", "https://*.shop.test")
	c.AllowCredentials, c.ExposeHeaders = true, []string{"X-Total"}
	p := startFiltered(t, balancer.ClusterConfig{}, mirrorMember("Access-Control-Allow-Origin: *\r\nVary: Cookie\r\n"), c)
	for _, origin := range []string{"https://app.test", "https://a.b.shop.test"} {
		allowed := "\nAccess-Control-Allow-Origin: " + origin + "\n"
		p.expect(t, "GET /\nOrigin: "+origin, allowed, "Allow-Origin", "Allow-Credentials: true\n", "Expose-Headers: X-Total\n", "Vary:", "Vary: Cookie, Origin\n", "!Allow-Methods")
		p.expect(t, "OPTIONS /\nOrigin: "+origin+preflight, " 204 ", allowed, "Allow-Methods: GET, PUT\n", "Allow-Headers: authorization, x-a\n", "Max-Age: 60\n", "Vary: Origin, Access-Control-Request-Headers\n")
		p.expect(t, "OPTIONS /\nOrigin: "+origin, " 200 ", allowed) // it is no preflight
	}
	for _, origin := range []string{"http://app.test", "https://app.test:8443", "https://app.test.other.test", "https://shop.test", "https://.shop.test", "https://myshop.test", "https://x/.shop.test", "null", ""} {
		p.expect(t, "GET /\nOrigin: "+origin, " 200 ", "!Access-Control-Allow", "Vary: Cookie, Origin\n")
		p.expect(t, "OPTIONS /\nOrigin: "+origin+preflight, " 403 ", "origin_not_allowed", "!Access-Control-Allow")
	}
	p.expect(t, "GET /", "!Access-Control-Allow", "Vary: Cookie, Origin\n")
	p.expect(t, "OPTIONS /admin\nOrigin: https://app.test"+preflight, " 404 ", "!Access-Control") // the client may not use this host
}

// TestCORSOnRefusals: a script can read why Jetway refuses it, so the preflight must succeed.
func TestCORSOnRefusals(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{TenantLimits: tenant.Limits{Rate: 0.001, Burst: 1}}, nil, corsFor("*"), compressAll())
	for _, status := range []string{" 503 ", " 429 ", " 503 "} {
		p.expect(t, "OPTIONS /t/beta/\nOrigin: null"+preflight, "HTTP/1.1 204 ")
		p.expect(t, "GET /t/beta/\nOrigin: null", status, "Allow-Origin: *\n", "!Credentials", "Expose-Headers: Retry-After, ")
		if status == " 429 " {
			p.router.SetMaintenance(balancer.Maintenance{Service: p.router.Table().Clusters()[0].Config.Service, On: true})
		}
	}
}

// TestCORSShowsRateLimit: a script learns what is left before it is refused.
func TestCORSShowsRateLimit(t *testing.T) {
	t.Parallel()
	p := startFiltered(t, balancer.ClusterConfig{TenantLimits: tenant.Limits{Rate: 0.001, Burst: 5}, LimitHeaders: true}, mirrorMember(""), corsFor("*"))
	p.expect(t, "GET /t/beta/\nOrigin: null", " 200 ", "Expose-Headers: Retry-After, RateLimit, RateLimit-Policy")
}

func TestCORSOwnHosts(t *testing.T) {
	t.Parallel()
	file, err := tenant.ReadCSV("name,id,hosts\nacme,42,acme.test=a.test\nbeta,7,beta.test=a.test\n", nil)
	if err != nil {
		t.Fatal(err)
	}
	list, err := tenant.NewList(file.Entries, nil)
	if err != nil {
		t.Fatal(err)
	}
	setHosts := func(r *tenant.Resolver) { r.SetOwnHosts(list.Hosts(nil), new(tenant.OwnHosts)) }
	p := startFilteredTenants(t, balancer.ClusterConfig{}, mirrorMember(""), setHosts, corsFor("own_hosts"))
	p.expect(t, "GET /t/acme/\nOrigin: https://acme.test", "Allow-Origin: https://acme.test\n")
	p.expect(t, "OPTIONS /t/beta/\nOrigin: https://beta.test"+preflight, " 204 ", "Allow-Origin: https://beta.test\n")
	for _, request := range []string{"/t/acme/\nOrigin: https://beta.test", "/\nOrigin: https://acme.test", "/t/acme/\nOrigin: https://acme.test:8443",
		"/t/acme/\nOrigin: https://x@acme.test", "/t/acme/\nOrigin: own_hosts", "/t/acme/\nOrigin: https://a.test"} {
		p.expect(t, "GET "+request, " 200 ", "!Allow-Origin")
	}
}
