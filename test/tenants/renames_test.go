package tenants

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// renamed is the service web with another name.
const renamed = "shop: {hosts: web.test, members: $web, domains: {next: {members: $next}, cell: {members: $cell}}}"

func (s changingServices) refuses(t *testing.T, services, want string) {
	t.Helper()
	if ok, reason := s.ReloadAndWait(t, s.file(services)); ok || !strings.Contains(reason, want) {
		t.Fatalf("%s: got %q, want %q", services, reason, want)
	}
}

// TestRenameEndsNoOrder: each kind of order stops the rename of its service, and the advice helps.
func TestRenameEndsNoOrder(t *testing.T) {
	harness.Thorough(t)
	s := startChangingServices(t)
	f := func(give, refusal, end string) {
		t.Helper()
		s.order(give, "schema_version")
		s.refuses(t, renamed, refusal)
		s.refuses(t, strings.Replace(renamed, "web.test", "shop.test", 1), refusal)
		s.reload("$WEB")
		s.order(end, "schema_version")
		s.reload(renamed)
		s.reload("$WEB")
	}
	f("tenants/acme/state?state=suspended&service=web", "tenant acme is suspended in service web", "tenants/acme/state?state=active")
	f("tenants/acme/pause?service=web", "tenant acme is paused in service web", "tenants/acme/resume")
	f("tenants/acme/cutover?to=cell&id=cutover-1", "tenant acme is in a cutover", "tenants/acme/cutover/abort?id=cutover-1")
	f("services/web/maintenance/on", "service web is in maintenance", "services/web/maintenance/off")
	f("services/web/release/start?to=next&percent=100&stay=0s", "service web has a release to next", "services/web/release/abort")

	s.order("services/web/release/start?to=next&percent=100&stay=0s", `"running"`)
	s.order("services/web/release/finish", `"finished"`)
	s.refuses(t, renamed, "a release has replaced domain web of service web by next")
	const both = "{hosts: web.test, members: $next, domains: {cell: {members: $cell}}}, api: {hosts: api.test, members: $own, domains: {cell: {}}}"
	s.reload("shop: " + both)
	s.want("web.test", "next")

	s.order("tenants/acme/move?to=cell&service=shop&stay=1h", `"cell"`)
	s.order("tenants/acme/state?state=read-only&service=shop", `"read-only"`)
	s.refuses(t, "store: "+both, "a move has put tenant acme in domain cell of service shop")
	s.reload("api: {hosts: api.test, members: $own}") // a service can still be removed
	harness.Eventually(t, "the status tells of both orders", func() bool {
		text := s.get("overview")
		return strings.Contains(text, "the move of tenant acme to cell does not count") && strings.Contains(text, "service shop, which does not exist")
	})
}

// TestRenameKeepsCutover: no way to load a file sends a tenant back to its old members.
func TestRenameKeepsCutover(t *testing.T) {
	harness.Thorough(t)
	s := startChangingServices(t)
	const refusal = "a cutover has put tenant acme in domain cell of service web"
	s.order("tenants/acme/cutover?to=cell&id=cutover-1", `"cell"`)
	s.order("tenants/acme/cutover/finish?id=cutover-1", `"acme"`)
	s.refuses(t, renamed, refusal)
	s.order("upgrade", refusal)
	s.Stop()

	check := exec.CommandContext(t.Context(), harness.Binary(t), "check", "-W", "-c", filepath.Join(s.Dir, "loadbalancer.conf"))
	check.Env = append(os.Environ(), "RUNTIME_DIRECTORY="+s.RuntimeDir)
	if out, err := check.CombinedOutput(); err == nil || !strings.Contains(string(out), refusal) {
		t.Errorf("check: %v: %s", err, out)
	}
	s.StartAgain(t)
	s.want("web.test", "cell")
	harness.Eventually(t, "the status has the refusal", func() bool { _, _, reason := s.LastReload(t); return strings.Contains(reason, refusal) })

	s.reload(strings.Replace(renamed, "$cell", "$cell, tenants: [acme]", 1))
	s.want("web.test", "cell")
}

// TestOtherChangesEndNoOrder: a service also loses its orders if its name gets another job, a host leaves it, or it is removed.
func TestOtherChangesEndNoOrder(t *testing.T) {
	harness.Thorough(t)
	s := startChangingServices(t)
	const (
		domains = "members: $web, domains: {next: {members: $next}, cell: {members: $cell}}"
		shared  = "$WEB, api: {hosts: api.test, domains: [web]}"
		onlyAPI = "api: {hosts: api.test, " + domains + "}"
	)
	s.reload("web: {hosts: [web.test, api.test], " + domains + "}")
	s.order("tenants/acme/state?state=suspended&service=web", "schema_version")
	s.refuses(t, shared, "tenant acme is suspended in service web")
	s.reload("$WEB")
	s.order("tenants/acme/state?state=active", "schema_version")

	s.order("services/web/release/start?to=next&percent=100&stay=0s", `"running"`)
	s.order("services/web/release/finish", `"finished"`)
	s.reload(shared)
	s.refuses(t, onlyAPI, "a release has replaced domain web")
	s.reload("$WEB")

	s.order("tenants/acme/cutover?to=cell&id=cutover-1", `"cell"`)
	s.order("tenants/acme/cutover/finish?id=cutover-1", `"acme"`)
	s.refuses(t, renamed+", web: {hosts: www.test, members: $own}", "a cutover has put tenant acme in domain cell")
	s.reload(shared)
	s.refuses(t, onlyAPI, "a cutover has put tenant acme in domain cell")
	s.reload("api: {hosts: api.test, members: $next, domains: {cell: {members: $cell, tenants: [acme]}}}")
	s.want("api.test", "cell")
}

// TestPathsKeepCutover: a path gets a service on the same servers, or goes back to the wider one.
func TestPathsKeepCutover(t *testing.T) {
	harness.Thorough(t)
	s := startChangingServices(t)
	const refusal = "a cutover has put tenant acme in domain "
	s.order("tenants/acme/cutover?to=cell&id=cutover-1", `"cell"`)
	s.order("tenants/acme/cutover/finish?id=cutover-1", `"acme"`)
	s.refuses(t, "$WEB, api: {hosts: web.test/api, members: $web}", refusal+"cell")
	for _, harmless := range []string{"members: $own", "domains: [web]", "members: $web, domains: {same: {members: $cell, tenants: [acme]}}"} {
		s.reload("$WEB, api: {hosts: web.test/api, " + harmless + "}")
		s.reload("$WEB")
	}
	s.reload("$WEB, api: {hosts: web.test/api, domains: {web: {}, cell: {}, new: {members: $own, tenant_range: none}}}")
	s.order("tenants/acme/cutover?to=new&service=api&force=1&id=cutover-2", `"new"`)
	s.order("tenants/acme/cutover/finish?id=cutover-2", `"acme"`)
	s.refuses(t, "$WEB", refusal+"new")
}

// TestDomainsKeepOrders: a service that keeps its name can still lose an order with a domain, or with some of its requests.
func TestDomainsKeepOrders(t *testing.T) {
	harness.Thorough(t)
	s := startChangingServices(t)
	renaming := func(domain string) string {
		return strings.Replace("web: {hosts: web.test, members: $web, domains: {next: {members: $next}, cell: {members: $cell}}}", domain+":", "other:", 1)
	}
	s.order("tenants/acme/state?state=suspended&service=web", "schema_version")
	s.refuses(t, "$WEB, api: {hosts: web.test/api, domains: [web]}", "tenant acme is suspended in service web")
	s.reload("web: {hosts: '*.test', members: $web}")
	s.refuses(t, "web: {hosts: '*.test', members: $web}, api: {hosts: api.test/v1, domains: [web]}", "tenant acme is suspended in service web")
	s.order("tenants/acme/state?state=active", "schema_version")

	s.reload(withAPI)
	s.order("services/web/release/start?to=next&percent=100&stay=0s", `"running"`)
	s.refuses(t, renaming("next"), "service web has a release to next")
	s.refuses(t, "web: {hosts: web.test, members: $web}", "service web has a release to next")
	s.refuses(t, "web: {hosts: web.test, members: $next}", "service web has a release to next")
	s.order("services/web/release/finish", `"finished"`)
	s.refuses(t, withAPI+", upload: {hosts: web.test/upload, domains: {web: {}}}", "a release has replaced domain web")
	for _, services := range []string{renaming("next"), "$WEB, api: {hosts: api.test, domains: {web: {}}}",
		"web: {hosts: web.test, domains: {base: {members: $web}, next: {members: $next, tenants: [bolt]}}}"} {
		s.refuses(t, services, "a release has replaced domain web")
	}
	s.reload(strings.Replace(renaming("next"), "members: $web", "members: $own", 1)) // the old members are gone
	s.reload(withAPI)

	s.order("tenants/acme/cutover?to=cell&id=cutover-1", `"cell"`)
	s.order("tenants/acme/cutover/finish?id=cutover-1", `"acme"`)
	s.refuses(t, "$WEB, api: {hosts: api.test, domains: {web: {timeouts: {total: 5m}}}}", "keep this domain for api.test")
	s.refuses(t, "$WEB, api: {hosts: api.test, members: $own}", "keep this domain for api.test")
	s.refuses(t, withAPI+", upload: {hosts: web.test/upload, domains: {web: {}}}", "keep this domain for web.test/upload")
	s.refuses(t, renaming("cell"), "keep this domain for web.test")
	s.reload("$WEB, api: {hosts: api.test, domains: {web: {}, next: {}, cell: {timeouts: {total: 5m}}}}")
	s.want("api.test", "cell")
}

// TestHarmlessChanges: these files lose no order, although they take a host or a domain from a service.
func TestHarmlessChanges(t *testing.T) {
	harness.Thorough(t)
	s := startChangingServices(t)
	const web = "web: {hosts: ['*.test', web.test], identify: [{path: '/t/{tenant}/'}, {host: '{tenant}.test'}], members: "
	s.reload(web + "$web, domains: {next: {members: $next}}}")
	s.order("tenants/acme/move?to=next&stay=1h", `"next"`)
	s.reload(web + "$next}")
	s.want("web.test", "next")

	s.order("tenants/acme/state?state=suspended&service=web", "schema_version")
	s.reload(web + "$next}, www: {hosts: www.test, domains: [web]}")
	s.refuses(t, web+"$next}, own: {hosts: acme.test, domains: [web]}", "tenant acme is suspended in service web")
}
