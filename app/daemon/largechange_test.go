package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/stored"
	"jetway/test/harness"
)

func TestDryRunNamesStoredTenants(t *testing.T) {
	harness.Thorough(t)
	file := filepath.Join(t.TempDir(), "lb.conf")
	service, amount := "app", "tokens"
	write := func(plans, domains string) {
		os.WriteFile(file, []byte(`{loadbalancer: {state_dir: state}, tenants: {identify: [{host: "{tenant}.app.test"}], directory: {store: true}, plans: {`+plans+`},
amounts: [`+amount+`]}, services: {`+service+`: {hosts: ["*.app.test"], domains: {d: {}, `+domains+`}}}}`), 0o600)
	}
	const private = "private: {tenant_range: none}"
	write("gold: {}", private)
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	lb, err := newOffline(cfg)
	if err != nil {
		t.Fatal(err)
	}
	folder := &store.Folder{Path: t.TempDir()}
	defer folder.Close()
	lb.orders.Store.Read(folder)
	if _, err := lb.tenants.stored.Change(t.Context(), stored.Change{Edit: func(d *stored.Draft) error {
		acme, err := d.Create("acme", 1, "")
		if err == nil {
			acme.SetDomain("private")
			acme.SetPlan("gold")
			acme.SetHost("www.acme.test", "acme.app.test")
			acme.SetSettings("daily_quota.amounts=tokens:8 daily_quota.service=app")
		}
		return err
	}}); err != nil {
		t.Fatal(err)
	}
	for next, want := range map[[2]string]string{{"Gold: {}", private}: "", {"", private}: "1 stored tenants lose the limits and quotas of plan gold",
		{"gold: {}", ""}: "domain private is removed; 1 stored tenants get 503, because they are placed in private, unless they have another domain too"} {
		write(next[0], next[1])
		if got, err := lb.reloader.dryRun(); got != want || err != nil {
			t.Errorf("%q: %q, %v", next, got, err)
		}
	}
	write("gold: {}", private+"}}, site: {hosts: [acme.app.test, www.app.test], domains: {site: {}")
	if got, err := lb.reloader.dryRun(); got != "acme.app.test has the name of a stored tenant, and goes from service app to site" || err != nil {
		t.Errorf("a new service: %q, %v", got, err)
	}
	for pattern, takes := range map[string]bool{"www.acme.test": true, "www.acme.test/shop": true, `"*.acme.test"`: true, "acme.test": false, `"*"`: false} {
		write("gold: {}", private+"}}, site: {hosts: ["+pattern+"], domains: {site: {}")
		got, _ := lb.reloader.dryRun()
		if n := strings.Count(got, "may not count there: www.acme.test"); n > 1 || n == 1 != takes {
			t.Errorf("%s: %q", pattern, got)
		}
		if takes && lb.reloader.reloadLocked(admin.Requester{}, causeFileChanged) == nil {
			t.Fatalf("%s has not waited for an operator", pattern)
		}
	}
	withAdminHost := *cfg
	withAdminHost.Admin.Host = "acme.app.test"
	if got := lb.tenants.takenHosts(cfg, &withAdminHost); len(got) != 1 || !strings.HasSuffix(got[0], "to the admin API") {
		t.Errorf("admin.host: %q", got)
	}
	service, amount = "shop", "words"
	write("gold: {}", private)
	const want = "1 stored tenants lose their own quota for amount tokens; 1 stored tenants lose their own quota for service app"
	if got, err := lb.reloader.dryRun(); got != want || err != nil {
		t.Errorf("other names: %q, %v", got, err)
	}
	var log strings.Builder
	lb.reloader.log = zerolog.New(&log)
	if err := lb.reloader.reloadLocked(admin.Requester{}, causeFileChanged); !strings.Contains(log.String(), want) {
		t.Errorf("a saved file: %v\n%s", err, &log)
	}
	if got := fmt.Sprint(lb.orders.Env.Warnings()); !strings.Contains(got, "no service app, so the own quota of 1") || !strings.Contains(got, "no amount tokens") {
		t.Errorf("the status: %s", got)
	}
}

// TestLostPlacesWait: the tenants of a directory without places leave their domains, although nobody has asked it for them yet.
func TestLostPlacesWait(t *testing.T) {
	f := func(directory, want string) {
		t.Helper()
		load := func(directory string) *config.Config {
			file := filepath.Join(t.TempDir(), "lb.conf")
			os.WriteFile(filepath.Join(filepath.Dir(file), "t.csv"), []byte("name,id,cell\nacme,1,private\nbolt,2,private\ncore,3,\n"), 0o600)
			os.WriteFile(file, []byte(`{tenants: {identify: [{host: "{tenant}.app.test"}], directory: {`+directory+`}},
services: {app: {hosts: ["*.app.test"], domains: {d: {}, private: {tenant_range: none}}}}}`), 0o600)
			cfg, err := config.Load(file)
			if err != nil {
				t.Fatal(err)
			}
			return cfg
		}
		old, next := load("file: t.csv, domain_column: cell"), load(directory)
		list, err := old.ReadTenantList(new(tenant.PlanNumbers))
		if err == nil {
			err = checkLargeChange(old, next, directoryOfFile(old, list), directoryOfFile(next, nil))
		}
		if fmt.Sprint(err) != want {
			t.Errorf("%s: %v, want %s", directory, err, want)
		}
	}
	const service = `http: {url: "http://127.0.0.1:1/{tenant}"}`
	f(service, "2 of 3 tenants move to another domain")
	f(service+", domain_column: cell", "<nil>")
	f("store: true", "<nil>")
}

// TestLostGuardWaits: tenants keep the name of their plan when it is renamed, and would then serve all clients.
func TestLostGuardWaits(t *testing.T) {
	f := func(directory, before, after, planInFile string, waits bool) {
		t.Helper()
		text := func(plans string) string {
			return `tenants: {directory: {` + directory + `}, plans: {` + plans + `}}, services: {app: {hosts: [app.test], members: ["192.0.2.2:80"]}}`
		}
		if got := changeOf(t, text(before), "name,id,plan\nacme,1,gold\n", text(after), "name,id,plan\nacme,1,"+planInFile+"\n"); (got != "") != waits {
			t.Errorf("%s, %s to %s: %q", directory, before, after, got)
		}
	}
	const office = ": {allow_from: [192.0.2.0/24]}"
	for _, directory := range []string{"file: t.csv", "store: true", `http: {url: "http://127.0.0.1:1/{tenant}"}`} {
		f(directory, "gold"+office, "office"+office, "gold", true)
		f(directory, "Gold"+office, "", "gold", true)
		f(directory, "gold"+office, "Gold"+office, "gold", false)
		f(directory, "gold: {}", "", "gold", false)
	}
	f("file: t.csv", "gold"+office, "office"+office, "office", false)
}

// changeOf returns what checkLargeChange says of two configurations, each with the tenants file t.csv.
func changeOf(t *testing.T, before, tenantsBefore, after, tenantsAfter string) string {
	t.Helper()
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "site.key"), []byte(strings.Repeat("A", 43)+"=\n"), 0o600)
	load := func(text, tenants string) (*config.Config, *tenantDirectory) {
		os.WriteFile(filepath.Join(dir, "t.csv"), []byte(tenants), 0o600)
		os.WriteFile(filepath.Join(dir, "lb.conf"), []byte(`{loadbalancer: {site: eu, sites: {eu: {balancers: ["192.0.2.1:4700"]}},
site_link: {listen: ":4700", key_file: site.key}}, `+text+"}"), 0o600)
		cfg, err := config.Load(filepath.Join(dir, "lb.conf"))
		if err != nil {
			t.Fatal(err)
		}
		list, err := cfg.ReadTenantList(new(tenant.PlanNumbers))
		if err != nil {
			t.Fatal(err)
		}
		return cfg, directoryOfFile(cfg, list)
	}
	old, oldTenants := load(before, tenantsBefore)
	next, nextTenants := load(after, tenantsAfter)
	if err := checkLargeChange(old, next, oldTenants, nextTenants); err != nil {
		return err.Error()
	}
	return ""
}

// TestRenamedPlanWaits: the file is valid if all its keys have the new name, but none of them counts for the tenants.
func TestRenamedPlanWaits(t *testing.T) {
	harness.Thorough(t)
	f := func(inTenants, inService, lost string) {
		t.Helper()
		const tenants = "name,id,plan\nacme,1,gold\n"
		for _, directory := range []string{"file: t.csv", "store: true"} {
			before := `tenants: {directory: {` + directory + `}, plans: {gold: {}}, ` + inTenants + `},
services: {app: {hosts: [app.test], members: ["192.0.2.2:80"], ` + inService + `}}`
			after := strings.ReplaceAll(before, "gold", "pro")
			if got := changeOf(t, before, tenants, after, tenants); got != "plan gold is removed, so its tenants lose its "+lost {
				t.Errorf("%s: %q", directory, got)
			}
			if got := changeOf(t, before, tenants, after, "name,id,plan\nacme,1,pro\n"); got != "" && directory == "file: t.csv" {
				t.Errorf("renamed in both files: %q", got)
			}
		}
	}
	f("residency: [{sites: [eu], plans: [gold]}]", "", "residency")
	f("", "rules: [{path_prefix: /export, plans: [gold], respond: 402}]", "rules")
	f("", `domains: {private: {members: ["192.0.2.3:80"], plans: [gold]}}`, "domain")
}

func TestOlderCopyWithReusedNameWaits(t *testing.T) {
	const text = `tenants: {directory: {file: t.csv}}, services: {app: {hosts: [app.test], members: ["192.0.2.2:80"]}}`
	older := "name,id,active\nacme,1,\nmega,5,\n"
	f := func(now string, waits bool) {
		t.Helper()
		file, err := tenant.ParseCSVFile(older, new(tenant.Columns))
		if err != nil {
			t.Fatal(err)
		}
		file.Delete("mega", time.Now())
		after, _ := file.Text()
		if got := changeOf(t, text, after+now, text, older); strings.Contains(got, "older copy") != waits {
			t.Errorf("with %q: %q", now, got)
		}
	}
	f("mega,6,\n", true)
	f("mega,5,\n", false)
	f("", false)
	older = "name,id,active\nacme,1,\nmega,5,no\n"
	f("mega,6,\n", true)
}

// TestRenameOfListedTenantWaits: the lists of the configuration go by name, so they do not follow the ID.
func TestRenameOfListedTenantWaits(t *testing.T) {
	harness.Thorough(t)
	f := func(inTenants, inService, where string) {
		t.Helper()
		text := `tenants: {directory: {file: t.csv}, ` + inTenants + `},
services: {app: {hosts: [app.test], members: ["192.0.2.2:80"], ` + inService + `}}`
		check := func(listed, lines, want string) {
			t.Helper()
			if got := changeOf(t, text, "name,id,active\nacme,1,\nbolt,2,\n", strings.ReplaceAll(text, "acme", listed), "name,id,active\n"+lines); got != want {
				t.Errorf("%s lists %s, and the file has %q: %q, want %q", where, listed, lines, got, want)
			}
		}
		waits := "tenant acme is renamed to apex, which " + where + " does not list"
		check("acme", "apex,1,\nbolt,2,\n", waits)
		check("acme, apex", "apex,1,\nbolt,2,\n", "")
		check("apex", "apex,1,\nbolt,2,\n", "")
		check("acme", "apex,1,no\nbolt,2,\n", "")
		check("acme", "acme,1,\napex,2,\n", "")
		check("acme", "bolt,2,\n", "")
		if got := changeOf(t, text, "name,id,active\nacme,1,no\n", text, "name,id,active\napex,1,no\n"); got != waits {
			t.Errorf("%s lists an inactive tenant: %q", where, got)
		}
	}
	f("plans: {office: {tenants: [acme], allow_from: [192.0.2.0/24]}}", "", "plan office")
	f("residency: [{sites: [eu], tenants: [acme]}]", "", "tenants.residency")
	f("", `domains: {private: {members: ["192.0.2.3:80"], tenants: [acme]}}`, "domain private")
}

func TestRenameOfGuardedTenantWaits(t *testing.T) {
	harness.Thorough(t)
	f := func(identify, rules string, waits bool) {
		t.Helper()
		text := `tenants: {directory: {file: t.csv}, identify: [{path: "` + identify + `"}]}, services: {app: {hosts: [app.test], members: ["192.0.2.2:80"], rules: [` + rules + `]}}`
		for _, rest := range []string{",1,yes\nbolt,2,\n", ",1,no\nbolt,2,\n"} {
			if got := changeOf(t, text, "name,id,active\nacme"+rest, text, "name,id,active\napex"+rest); strings.Contains(got, "its guard in service app") != waits {
				t.Errorf("%s with %s, and acme%s: %q", identify, rules, rest, got)
			}
		}
	}
	f("/t/{tenant}/", "{path_prefix: /t/Acme, respond: 403}", true)
	f("/t/{tenant}/", "{path_regex: '/t/(acme|bolt)/.*', respond: 403}", true)
	f("**/t/{tenant}/", "{path: /x/t/acme/admin, respond: 403}", true)
	f("/t/{tenant}/", "{path: /x/t/acme/admin, respond: 403}", false)
	f("/t/{tenant}/", "{path_prefix: /t/acme, respond: 200}", false)
	f("/t/{tenant}/", "{path_prefix: /t/acme, respond: 403}, {path_prefix: /t/apex, respond: 403}", false)
	f("/t/{tenant}/", "{path: /t/acme/a, respond: 403}, {path: /t/acme/b, respond: 403}, {path: /t/apex/a, respond: 403}", true)
	f("/t/{tenant}/", "{path_prefix: /t/acme/ab, respond: 403}, {path_prefix: /t/apex/a, respond: 403}", true)
	f("/t/{tenant}/", "{path_prefix: /t/acme/a, respond: 403}, {path: /t/apex/a, respond: 403}", true)
	f("/t/{tenant}/", "{path: /t/acme/a/b, respond: 403}, {path_prefix: /t/acme/a/c, respond: 403}, {path_prefix: /t/apex/a/, respond: 403}", false)
}

// TestRenamedFieldWaits: to an HTTP directory, a misspelt name is like a field that no tenant has.
func TestRenamedFieldWaits(t *testing.T) {
	harness.Thorough(t)
	text := func(field string) string {
		return `tenants: {directory: {http: {url: "http://192.0.2.4/{tenant}"}, ` + field + `}}, services: {app: {hosts: [app.test], members: ["192.0.2.2:80"]}}`
	}
	f := func(before, after string, waits bool) {
		t.Helper()
		if got := changeOf(t, text(before), "", text(after), ""); (got != "") != waits {
			t.Errorf("%q to %q: %q", before, after, got)
		}
	}
	for _, key := range []string{"domain_column: ", "state_column: ", "settings_column: "} {
		f(key+"extra", key+"extar", true)
		f(key+"extra", key+"Extra", false)
		f("", key+"extra", false)
	}
}

// TestNewPlanOfGuardedTenantWaits: a plan is renamed in two files, and the tenants file can be saved first.
func TestNewPlanOfGuardedTenantWaits(t *testing.T) {
	harness.Thorough(t)
	f := func(lines string, waits bool) {
		t.Helper()
		r := newReloadFixture(t)
		r.write("lb.conf", strings.Replace(reloadConf, "tenants: {", "tenants: {plans: {gold: {allow_from: [192.0.2.0/24]}, pro: {}}, ", 1))
		r.write("tenants.csv", "name,id,plan\nacme.com,7,gold\nbolt.com,8,free\n")
		if err := r.reload("SIGHUP"); err != nil {
			t.Fatal(err)
		}
		r.write("tenants.csv", "name,id,plan\n"+lines)
		if err := r.reload(causeFileChanged); (err != nil) != waits {
			t.Errorf("%q: %v", lines, err)
		}
	}
	f("acme.com,7,office\nbolt.com,8,free\n", true)
	f("acme.com,7,Gold\nbolt.com,8,other\n", false)
	f("acme.com,7,pro\nbolt.com,8,free\n", false)
	f("acme.com,7,free\nbolt.com,8,free\n", false) // the file had this name, so it is meant to have no settings
	f("acme.com,7,\nbolt.com,8,free\n", false)
}
