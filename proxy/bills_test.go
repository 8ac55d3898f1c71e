package proxy_test

import "testing"

// TestNoBillWithoutDomain: the guards of a domain see no request of a tenant that has none.
func TestNoBillWithoutDomain(t *testing.T) {
	t.Parallel()
	f := func(keys, request, payer string) {
		t.Helper()
		s := start(t, plan{tenants: "directory: {file: tenants.csv, domain_column: cell}",
			tenantsFile: "name,id,active,cell\nacme,1,false,\nbolt,2,,gone\ncore,300,,\n", services: `app: {hosts: ["*.app.test"], ` + keys + `}`})
		for host, reason := range map[string]string{"acme": "inactive_tenant", "bolt": "unknown_domain", "core": "no_domain"} {
			s.want("GET "+host+".app.test"+request, reason)
			want := ""
			if payer == "tenant" {
				want = host
			}
			if bill := s.bills()[want]; bill.Requests() != 1 {
				t.Errorf("%s: %q does not pay for a request to %s", keys, want, host)
			}
		}
	}
	const open = "open: {tenant_range: 11-20}"
	f("domains: {"+open+"}", "/", "tenant")
	f("domains: {web: {tenant_range: 1-10, basic_auth: users}, "+open+"}", "/", "nobody")
	f("domains: {web: {tenant_range: 1-10, allow_from: [10.0.0.0/8]}, "+open+"}", "/", "nobody")
	f("rules: [{path: /admin, sub_domain: mgt}], domains: {web: {tenant_range: 1-10, sub_domains: {worker: {}, mgt: {hosts: [], basic_auth: users}}}}", "/admin", "nobody")
	f("forward_auth: LOGIN, domains: {"+open+"}", "/\nCookie: sid=ann", "tenant")
}

// TestLoginOfSubDomainProves: it runs only after a rule has led there, so later than the credentials of the host.
func TestLoginOfSubDomainProves(t *testing.T) {
	t.Parallel()
	s := start(t, plan{identify: `, {jwt: {issuer: "http://127.0.0.1:1", audience: api, claim: org}}`,
		tenants: "directory: {file: tenants.csv}, plans: {free: {daily_quota: {requests: 2}}}", tenantsFile: "name,id,plan\nacme,1,free\nbolt,2,free\n",
		services: `app: {hosts: ["*.app.test"], credential: optional, rules: [{path_prefix: /admin, sub_domain: mgt}],
			domains: {web: {sub_domains: {worker: {}, mgt: {hosts: [], forward_auth: {url: LOGIN, tenant_header: X-Org}}}}}}`})
	s.countQuotas()
	s.want("GET acme.app.test/", "status 200")
	s.want("GET acme.app.test/admin", "status 401")
	s.want("GET bolt.app.test/admin\nCookie: sid=ann", "ambiguous_tenant")
	s.want("GET acme.app.test/admin\nCookie: sid=ann", "status 200")
	s.want("GET acme.app.test/admin\nCookie: sid=ann", "status 200")
	if bills := s.bills(); new(bills["acme"]).Requests() != 2 || new(bills["bolt"]).Requests() != 0 {
		t.Errorf("billed: %v", bills)
	}
	s.want("GET acme.app.test/admin\nCookie: sid=ann", "over_quota")
}
