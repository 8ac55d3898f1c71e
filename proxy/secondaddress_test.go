package proxy_test

import "testing"

// TestGuardsAtSecondAddress: rules guard the paths of members also below a prefix at another host.
func TestGuardsAtSecondAddress(t *testing.T) {
	t.Parallel()
	login := "basic_auth: {users: ['ann:" + secretHash() + "']"
	f := func(rule, request, want string) {
		t.Helper()
		s := start(t, plan{app: lasting(), services: `app: {hosts: [app.test, main.test/app], url_rewrite: {replace_prefix_match: /}, domains: {web: {}},
rules: [{path_regex: '^/admin', ` + login + `}}, {path: /.env, respond: 403}, ` + rule + "]}"})
		s.want("GET main.test/app/page", "status 200")
		s.want("GET main.test/app/.env", "status 404")
		s.want("GET main.test/app"+request, want)
	}
	const toAdmin = "{path_prefix: /app/admin, url_rewrite: {replace_prefix_match: /admin}, "
	f("", "/Admin/x", "status 404")
	f("{path_prefix: /app/open, basic_auth: off}", "/open/admin", "status 404")
	f(toAdmin+login+", realm: other}}", "/admin/x", "status 401")
	f(toAdmin+login+", realm: other}}", "/admin/x"+password("ann", "secret"), "status 200")
	f(toAdmin+"basic_auth: off}", "/admin/x", "status 200")
}
