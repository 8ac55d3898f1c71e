package signup

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// startBound starts a load balancer at the site eu, to which two of its plans are bound.
func startBound(t *testing.T, directory string, opts ...harness.Option) *balancer {
	member := harness.StartMember(t, "eu", func(c *harness.MemberConn, _ *harness.Request) {
		c.Send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
	})
	text := fmt.Sprintf(`
tenants:
  directory: {%s}
  identify: [{host: "{tenant}.app.test"}]
  plans: {free: {}, eu-small: {}, eu-large: {}, closed: {allow_from: [127.0.0.1]}}
  residency: [{sites: [eu], plans: [eu-small, eu-large]}]
services:
  app: {hosts: ["*.app.test"], health: {type: none}, members: ["127.0.0.1:%d"]}
`, directory, member.Port)
	n := harness.NewFleet(t).Add("eu").Start(text, opts...)
	return &balancer{Node: n, conf: n.Config(text), client: http.DefaultClient}
}

// TestCallsLiftNoGuard: the API refuses what lacks a plan, and what would open a tenant in passing.
func TestCallsLiftNoGuard(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := startBound(t, "store: true")
	f := func(call, body string, status int, texts ...string) {
		t.Helper()
		method, path, _ := strings.Cut(call, " ")
		r := b.call(method, path, body)
		ok, compact := r.status == status, strings.Join(strings.Fields(r.text), "")
		for _, text := range texts {
			text, never := strings.CutPrefix(text, "!")
			ok = ok && strings.Contains(compact, text) != never
		}
		if !ok {
			t.Errorf("%s %s: want %d with %q, got %d %s", call, body, status, texts, r.status, r.text)
		}
	}
	const acme, imports, state = "PATCH /tenants/acme", "POST /stored-tenants", "POST /tenants/acme/state"
	expect(t, []*balancer{b}, "acme.app.test", "", "403")
	f("POST /tenants", `{"name": "acme"}`, 422, `"field":"plan"`)
	f("POST /tenants", `{"name": "acme", "plan": ""}`, 422, `"field":"plan"`)
	f(imports, `{"tenants": [{"name": "acme"}]}`, 422)
	f(imports, `{"tenants": [{"name": "acme", "plan": "fre"}]}`, 422)
	f("POST /tenants",
		`{"name": "acme", "plan": "eu-small", "settings": {"allow_from": ["127.0.0.1"], "weight": 2}}`, 201)

	f(acme, `{"plan": null}`, 422, `"field":"plan"`)
	f(acme, `{"plan": "free"}`, 409, `"field":"plan"`)
	f(imports, `{"tenants": [{"name": "acme", "plan": "free"}]}`, 409)
	f(acme, `{"plan": "eu-large"}`, 200)
	f("POST /tenants/acme/pause", "", 200)
	f(acme, `{"plan": "free"}`, 200)
	f("POST /tenants/acme/resume", "", 200)

	f(acme, `{"settings": {"tenant_rate": 0.5, "daily_quota": {"requests": 9}}}`, 200, "127.0.0.1", `"weight":2`)
	f(acme, `{"settings": {"weight": null, "daily_quota": {"bytes": "1MiB"}}}`, 200,
		"127.0.0.1", `"requests":9`, "!weight")
	f(acme, `{"settings": {}}`, 200, "127.0.0.1", `"tenant_rate":0.5`)
	f(imports, `{"tenants": [{"name": "acme", "settings": "tenant_rate=70"}]}`, 200)
	f(acme, `{}`, 200, "127.0.0.1", `"tenant_rate":70`, "!daily_quota")
	f("PUT /tenants/acme", `{"plan": "free"}`, 200, "127.0.0.1", "!tenant_rate")
	f("PUT /tenants/acme", `{"plan": "free", "settings": {"tenant_rate": 70}}`, 200, "127.0.0.1", `"tenant_rate":70`)
	f("PUT /tenants/acme", `{"plan": "free", "settings": null}`, 200, "127.0.0.1", "!tenant_rate")
	f(acme, `{"set": ["tenant_rate=70"]}`, 200)
	f("PUT /tenants/acme", `{}`, 422, `"field":"plan"`)
	f(acme, `{"settings": {"allow_from": []}}`, 200, "!127.0.0.1", `"tenant_rate":70`)
	f(acme, `{"settings": null}`, 200, "!tenant_rate")

	f(acme, `{"plan": "closed"}`, 200)
	f(acme, `{"plan": "free"}`, 409, `"field":"plan"`)
	f(imports, `{"tenants": [{"name": "acme", "plan": "free"}]}`, 409)
	f(acme, `{"plan": "free", "set": ["allow_from=0.0.0.0/0,::/0"]}`, 200)

	f(acme, `{"state": "suspended"}`, 200)
	for _, milder := range []string{`"read-only"`, `"maintenance"`, `""`, `null`} {
		f(acme, `{"state": `+milder+`}`, 409, `"field":"state"`)
	}
	f(state, `{"state": "read-only"}`, 409)
	f(state, `{"state": "maintenance", "service": "app"}`, 409)
	f(imports, `{"tenants": [{"name": "acme", "state": "read-only"}]}`, 200)
	expect(t, []*balancer{b}, "acme.app.test", "", "403")
	f(state, `{"state": "active"}`, 200)
	f(state, `{"state": "suspended", "service": "app"}`, 200)
	f(acme, `{"state": "read-only"}`, 409)
	f(state, `{"state": "active", "service": "app"}`, 200)
	expect(t, []*balancer{b}, "acme.app.test", "", "ok")

	b.ReloadAndWait(t, strings.Replace(b.conf, "  plans:", "  default_plan: free\n  plans:", 1))
	f("POST /tenants", `{"name": "bolt"}`, 201, `"plan":"free"`)
	f(imports, `{"tenants": [{"name": "cask"}]}`, 200)
	f("PATCH /tenants/cask", `{}`, 200, `"plan":"free"`)
}

// TestEditsLiftNoGuard: the commands hold a tenants file to the same rules, and so does a running Jetway.
func TestEditsLiftNoGuard(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	const header = "name,id,plan,state,settings\n"
	b := startBound(t, "file: tenants.csv, state_column: state, settings_column: settings",
		harness.WithFile("tenants.csv", header+"acme,1,eu-small,suspended,allow_from=10.0.0.0/8\nold,2,,,\n"))
	content := func() string {
		data, _ := os.ReadFile(filepath.Join(b.Dir, "tenants.csv"))
		return string(data)
	}
	f := func(command, row, want string) {
		t.Helper()
		b.WriteFile(t, "more.csv", header+row+"\n")
		before := content()
		_, err := b.run(t, strings.Fields("tenants "+command)...)
		if want == "" && (err == nil || content() != before) ||
			want != "" && (err != nil || !strings.Contains(content(), want)) {
			t.Errorf("%s %s: %v; want %q in\n%s", command, row, err, want, content())
		}
	}
	for _, refused := range []string{"add bolt", "add bolt --plan fre", "set acme --plan free", "set acme --plan=",
		"set old --plan fre", "set acme --state read-only", "set acme --state="} {
		f(refused, "", "")
	}
	for _, refused := range []string{"bolt,3,,,", "acme,1,free,suspended,", "acme,1,eu-small,maintenance,"} {
		f("import more.csv", refused, "")
	}
	f("set old --state read-only", "", "old,2,,read-only")
	f("import more.csv", "acme,1,eu-large,suspended,tenant_rate=5",
		"acme,1,eu-large,suspended,tenant_rate=5 allow_from=10.0.0.0/8")

	bound := content()
	b.WriteFile(t, "tenants.csv", strings.Replace(bound, "eu-large", "free", 1))
	harness.Eventually(t, "the file waits", func() bool { return strings.Contains(b.Log(), "tenants.residency") })
	b.WriteFile(t, "tenants.csv", bound)
	b.mustRun(t, "reload")
	b.mustRun(t, "tenants", "pause", "acme")
	f("set acme --plan free", "", "acme,1,free")
}

// TestStartNeedsState: with the store, keys or quotas, no start goes on without its folder, also if it has peers.
func TestStartNeedsState(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	first := startBound(t, "store: true")
	folders, _ := filepath.Glob(filepath.Join(first.Dir, "state", "*"))
	address := func() string { return harness.Loopback(harness.FreePort(t)) }
	conf := func(folder, tenants string) string {
		return fmt.Sprintf(`loadbalancer:
  state_dir: %q
  listeners: [{address: %q}]
  admin: {address: %q}
standby: {listen: %q, key_file: peer.key}
tenants: {%s}
services: {app: {hosts: [app.test], members: ["127.0.0.1:1"]}}
`, folder, address(), address(), address(), tenants)
	}
	const tenants = "name\nacme\n"
	first.WriteFile(t, "peer.key", harness.SiteKey)
	first.WriteFile(t, "tenants.csv", tenants)
	needs := []string{"directory: {store: true}", "directory: {file: tenants.csv}, identify: [{api_key: {}}]",
		"directory: {file: tenants.csv}, plans: {free: {daily_quota: {requests: 5}}}"}
	noFolder := filepath.Join(first.Dir, "site.key", "state")
	for _, section := range needs {
		for _, folder := range []string{folders[0], noFolder} {
			first.WriteFile(t, "second.conf", conf(folder, section))
			_, err := first.run(t, "run", "-c", "second.conf")
			if err == nil || !strings.Contains(err.Error(), "loadbalancer.state_dir") {
				t.Errorf("%s in %s: %v", section, folder, err)
			}
		}
	}
	plain := conf(noFolder, "directory: {file: tenants.csv}")
	j := harness.Start(t, plain, harness.WithFile("peer.key", harness.SiteKey), harness.WithFile("tenants.csv", tenants))
	withQuota := strings.Replace(plain, "directory: {file: tenants.csv}", needs[2], 1)
	if ok, reason := j.ReloadAndWait(t, withQuota); ok || !strings.Contains(reason, "loadbalancer.state_dir") {
		t.Errorf("a reload adds a quota without a folder: %t %s", ok, reason)
	}
}
