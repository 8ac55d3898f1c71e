package proxy_test

import (
	"net/http"
	"net/netip"
	"testing"

	"jetway/balancer"
)

// TestGuardedResponsesArePrivate: a cache in front would give them to clients that Jetway refuses.
func TestGuardedResponsesArePrivate(t *testing.T) {
	t.Parallel()
	app := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", r.Header.Get("X-Control"))
		w.Header().Set("Cdn-Cache-Control", "max-age=600")
	}
	f := func(keys, tenants, headers string, isGuarded bool) *site {
		t.Helper()
		s := start(t, plan{app: app, tenants: tenants,
			services: `s: {hosts: ["*.app.test"], affinity: {mode: none}, domains: {d: {}}, ` + keys + "}"})
		get := "GET acme.app.test/a" + headers + "\nX-Control: "
		s.want(get+"public, max-age=9", "status 200", "Cache-Control: public, max-age=9\n", "Cdn-", "!private")
		for range 2 { // the second can come from the cache
			if request := "GET acme.app.test/b" + headers + "\nX-Control: max-age=9, s-maxage=9"; isGuarded {
				s.want(request, "status 200", "private", "max-age=9", "!s-maxage", "!Cdn-")
			} else {
				s.want(request, "status 200", "!private", "s-maxage", "Cdn-")
			}
		}
		return s
	}
	const office = "directory: {file: tenants.csv}, plans: {office: {tenants: [acme], allow_from: [127.0.0.0/8]}}"
	f("basic_auth: {file: users}", "", password("ann", "secret"), true)
	f("forward_auth: {url: LOGIN}", "", "\nCookie: sid=ann", true)
	f("allow_from: [127.0.0.0/8], cache: 1m", "", "", true)
	f("cache: 1m", office, "", true)
	f("basic_auth: {file: users}, rules: [{path_prefix: /, basic_auth: off}]", "", "", false)
	f("rules: [{path: /b, respond: {status: 403}}, {path: /b, headers: {X-Pass: a}, respond: off}]",
		"", "\nX-Pass: a", true)

	s := f("", "", "", false)
	s.router.SetMaintenance(balancer.Maintenance{Service: "s", On: true,
		AllowFrom: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	s.want("GET acme.app.test/\nX-Control: max-age=9", "status 200", "private")
}

func TestOnlyTrustedProxiesDescribeTheClient(t *testing.T) {
	t.Parallel()
	const service, trusts = "s: {hosts: [app.test], domains: {d: {}}", "trusted_proxies: [127.0.0.1],"
	stranger, proxy := start(t, plan{services: service + "}"}), start(t, plan{services: service + "}", balancer: trusts})
	for _, name := range []string{"Client-IP", "Client-Cert", "Client-Cert-Chain", "X-WSO2-Client-Certificate",
		"X-Proxied-Https", "Proxy-ssl-id", "Proxy-auth-cert"} {
		stranger.want("GET /\n"+name+": claim\nClient_IP: claim", "status 200", "!claim")
		proxy.want("GET /\n"+name+": claim\nClient_IP: misspelled", "claim", "!misspelled")
	}
	start(t, plan{services: service + ", client_cert_header: rfc9440}", balancer: trusts}).
		want("GET /\nClient-Cert: claim", "status 200", "!claim")
}

// TestBackupLetsNobodyIn: it is often a page that gives everybody 200.
func TestBackupLetsNobodyIn(t *testing.T) {
	t.Parallel()
	s := start(t, plan{services: `s: {hosts: [app.test], domains: {d: {}}, forward_auth: {domain: login}},
		login: {hosts: [login.test], domains: {login: {}}}`})
	s.want("GET /", "status 200")
	var members []balancer.Member
	for _, u := range s.router.Table().Upstreams() {
		members = append(members, *u.Member())
		members[len(members)-1].Backup = u.Member().Domain == "login"
	}
	s.router.SetMembers(members)
	s.want("GET /", "status 503", "auth_unavailable")
}
