package config

import (
	"strings"
	"testing"

	"jetway/test/harness"
)

func TestWarnings(t *testing.T) {
	harness.Thorough(t)
	harness.SingleGoroutine(t)
	f := func(text string, want ...string) {
		t.Helper()
		c := mustParse(t, text, nil)
		if len(c.Warnings) != len(want) {
			t.Fatalf("got warnings %v, want %d", c.Warnings, len(want))
		}
		for i, w := range c.Warnings {
			if !strings.Contains(w.String(), want[i]) {
				t.Errorf("got warning %q, want %q in it", w, want[i])
			}
		}
	}
	f(base, `domain "a" gets no requests by tenant ID`, "b/worker will have no members")
	f(smallest+`tenants: {identify: [{query: a}]}`, "no tenant can be known, because there is no tenant directory")
	f(strings.Replace(smallest, "loadbalancer: {", "loadbalancer: {zone: a, ", 1), "zone has no effect, because there are no other load balancers")
	f(smallest+`tenants: {unknown: refuse}`, "will refuse every request that names a tenant")
	f(strings.Replace(smallest, "host:", "sub_domain: mgt, host:", 1), `member "127.0.0.1:9763" serves d/mgt, which is in no service`, "d/worker will have no members")
	const peers = "standby: {listen: \"10.0.0.1:2\", key_file: peer.key}\n"
	const unsigned = "d/worker accepts unsigned members"
	f(peers+strings.Replace(smallest, "{static:", `{gossip: {bind: "10.0.0.1:1", insecure: true, join: ["a:1"]}, static:`, 1), "join has fewer than two addresses: 1", unsigned)
	f(strings.Replace(smallest, "{static:", `{gossip: {bind: "[::]:1", insecure: true}, static:`, 1), `gossip announces "[::]:1"`, unsigned)
	f(strings.Replace(smallest, "{static:", `{gossip: {bind: "10.0.0.1:1", insecure: true}, static:`, 1), unsigned)                                           // the only load balancer
	f(peers+strings.Replace(smallest, "{static:", `{gossip: {bind: "10.0.0.1:1", insecure: true, join: ["10.0.0.1:1", "10.0.0.2:1"]}, static:`, 1), unsigned) // both load balancers
	f(peers+strings.Replace(smallest, "{static:", `{gossip: {bind: "0.0.0.0:1", advertise: "10.0.0.1:1", insecure: true, join: ["10.0.0.1:1", "10.0.0.2:1", "a:1"]}, static:`, 1), unsigned)
	f(strings.Replace(smallest, "{static:", `{gossip: {bind: "127.0.0.1:1", discover: shop}, static:`, 1), "discover cannot find nodes on other machines")
	plain := strings.Replace(smallest, "{listeners: [", `{listeners: [{address: ":443", tls: {certificates: [{cert_file: a, key_file: b}]}}, `, 1)
	f(plain) // TLS in front of plain members
	for _, block := range []string{"member_scheme: same", "member_scheme: https", "member_tls: {insecure: true}"} {
		c := mustParse(t, strings.Replace(plain, "services: {", "services: {defaults: {"+block+"}, ", 1), nil)
		if len(c.Warnings) == 0 || !strings.Contains(c.Warnings[0].String(), `gets no requests from listener ":443": it has no https port`) {
			t.Errorf("%s: warnings %v", block, c.Warnings)
		}
	}
	redirect := strings.NewReplacer("services: {", `services: {defaults: {redirect: https}, `, "domains: {d: {}}", `domains: {d: {listeners: [":8280"]}}`)
	if _, err := Parse("lb", []byte(redirect.Replace(plain)), nil); err == nil || !strings.Contains(err.Error(), "d/worker redirects to HTTPS, but none of its listeners has tls") {
		t.Errorf("a redirect to nowhere: %v", err)
	}
	f(strings.Replace(plain, "{address: \":443\"", "{redirect: https, address: \":443\"", 1), "redirects nothing, because it has tls")
	const app = "services: {app: {hosts: [app.test], members: [10.0.0.1:80], "
	f(app+"response_headers: {remove: Server}}}", "counts as the name of a header")
	f(app+"cors: [https://b.test], response_headers: {Access-Control-Allow-Credentials: true}}}", "cors removes the header")
	f(app+"domains: {app: {sub_domains: {mgt: {hosts: [admin.test], members: [10.0.0.2:80]}}}}}}", "gets no requests")
	f(app+"domains: {app: {members: [10.0.0.1:80, 10.0.0.2:80], sub_domains: {mgt: {members: [10.0.0.1:80]}}}}}}", `"10.0.0.2:80" gets no requests`)
	f(app+"domains: {app: {members: [10.0.0.2:80]}}}}", "gets no requests")
	f(app+"cors: [https://b.test], response_headers: {Access-Control-Allow-Credentials: true}, domains: {app: {members: [10.0.0.1:80]}}}}", "cors removes") // and no other
	f(app+"response_headers: {Link: a, link: b}}}", "only this last value")
	f(app+"request_headers: {add: {X-Roles: a}}}, defaults: {request_headers: {remove: [X-Roles]}}}", "the client's value too")
	f(app+"request_headers: {X-Client: $remote_addr, X-Price: $5}}}", "$remote_addr as this text")
	f(app+`request_headers: {X-Stage: "${A:-{host}}", X-Other: "{host}${A:-b}{host}"}}}`, "ends at the first }")
	f(app+`request_headers: {X-Client: "{header_X-In}"}}}`, "{header_X-In} as this text")
	f(app+`request_headers: {X-Id: "{request-id}"}}}`, "{request-id} as this text")
	f(app+`request_headers: {X-Client: "%[src]"}}}`, "expression of HAProxy")
	f(app+`response_headers: {X-Id: "{request_id}", Link: "</{tenant}>"}}}`, "has no placeholders")
	f(app+`response_headers: {X-Host: $host}}}`, "has no placeholders")
	f(app+`rules: [{path_regex: '~* \.php$', respond: 403}]}}`, "begins with the ~ of nginx")
	f(app+`rules: [{path_regex: '^/doc/[^a-z]', respond: 403}]}}`, "does not match A")
	f(app+"}}\nloadbalancer: {listeners: [{address: ':443'}]}", "plain HTTP on the port of HTTPS")
	// One machine alone has nobody else to restart for.
	f(strings.Replace(smallest, "{static:", `{gossip: {bind: "127.0.0.1:1"}, static:`, 1))
}
