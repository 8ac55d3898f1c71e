package daemon

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/discovery/announce"
	"jetway/internal/files"
	"jetway/test/harness"
)

// TestLoadStart: whether a new process uses a changed file depends on how the last
// process ended.
func TestLoadStart(t *testing.T) {
	harness.Thorough(t)
	const jet = `, jet: {tenant_range: "1-9", hosts: [a.example.com]}`
	conf := strings.Replace(reloadConf, "hosts: [a.example.com]}", "hosts: [a.example.com]}"+jet, 1)
	f := func(text, tenants, record, want string) {
		t.Helper()
		state, dir := t.TempDir(), t.TempDir()
		t.Setenv("STATE_DIRECTORY", state)
		path := filepath.Join(dir, "lb.conf")
		write := func(path, text string) {
			t.Helper()
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(path, conf)
		write(filepath.Join(dir, "tenants.csv"), "acme.com,7\nb.com,2\nc.com,3\n")
		if err := os.Mkdir(filepath.Join(state, "lb1"), 0o700); err != nil {
			t.Fatal(err)
		}
		cfg, err := config.Load(path)
		if err != nil {
			t.Fatal(err)
		}
		r := newReloader(cfg, files.NewWatcher(), zerolog.Nop())
		r.save(strings.HasPrefix(record, "stopped"))
		containerFile := filepath.Join(dir, "container")
		if boot, ok := map[string]time.Duration{"stopped in a container": -time.Hour, "stopped before the container's boot": time.Hour}[record]; ok {
			write(containerFile, "lxc")
			if err := os.Chtimes(containerFile, time.Time{}, time.Now().Add(boot)); err != nil {
				t.Fatal(err)
			}
		}
		if record == "other boot" {
			write(filepath.Join(state, "lb1", lastStart), path+"\nstopped in boot 1\n")
		}
		if record == "other file" {
			write(filepath.Join(state, "lb1", lastStart), path+".old\nruns\n")
		}
		write(path, text)
		write(filepath.Join(dir, "tenants.csv"), tenants)

		got, problem, err := loadConfigOrSaved(path, containerFile)
		switch {
		case err != nil:
			if !strings.Contains(err.Error(), want) || want == "" {
				t.Errorf("%s: %v, want %q", record, err, want)
			}
		case want == "":
			if problem != nil || configVersion(got) == configVersion(cfg) && text != conf {
				t.Errorf("%s: the file is not used: %v", record, problem)
			}
		case problem == nil || !strings.Contains(problem.Error(), want):
			t.Errorf("%s: problem %v, want %q", record, problem, want)
		default:
			list, err := got.ReadTenantList(nil)
			if err != nil || list.Len() != 3 || configVersion(got) != configVersion(cfg) || configEpoch(got) != configEpoch(cfg) || got.File != path {
				t.Errorf("%s: not the last configuration: %v, %d tenants", record, err, list.Len())
			}
		}
	}
	const tenants = "acme.com,7\nb.com,2\nc.com,3\n"
	smaller, broken := strings.Replace(conf, jet, "", 1), conf[:strings.Index(conf, "hosts")]
	f(conf, tenants, "runs", "")
	f(strings.Replace(conf, "hosts: [", "hosts: [n.example.com, ", 1), tenants, "runs", "")
	f(smaller, tenants, "runs", "domain jet is removed")
	f(smaller, tenants, "other boot", "domain jet is removed")
	f(smaller, tenants, "stopped", "")
	f(smaller, tenants, "stopped in a container", "")
	f(smaller, tenants, "stopped before the container's boot", "domain jet is removed")
	f(smaller, tenants, "other file", "")
	f(conf, "acme.com,7\nb.com,20\nc.com,30\n", "runs", "2 of 3 tenants move")
	f(conf, "acme.com,7\n", "runs", "lost 2 of 3 tenants")
	f(broken, tenants, "runs", "lb.conf:9")
	f(broken, tenants, "stopped", "lb.conf:9")
	f("", tenants, "other boot", "the file is empty")
	f("\x00\x00\x00", tenants, "runs", "zero byte") // as after a power failure

	conf = strings.Replace(conf, "  name: lb1\n", "  name: lb1\n  apply_large_changes: true\n", 1)
	f(smaller, tenants, "runs", "")
	f(broken, tenants, "runs", "lb.conf:9")
}

// TestStartKeepsGuardOfPlan: also after a normal stop or in an upgrade, a plan that is renamed in only one file must not open its tenants.
func TestStartKeepsGuardOfPlan(t *testing.T) {
	harness.Thorough(t)
	f := func(setting, plan, planInFile string, isHeld bool) {
		t.Helper()
		t.Setenv("STATE_DIRECTORY", t.TempDir())
		dir := t.TempDir()
		path := filepath.Join(dir, "lb.conf")
		write := func(plan, planInFile string) {
			os.WriteFile(filepath.Join(dir, "t.csv"), []byte("name,id,plan\nacme,1,"+planInFile+"\n"), 0o600)
			plans := `plans: {` + plan + `: {` + setting + `}}`
			inService := ""
			if action, isRule := strings.CutPrefix(setting, "rule "); isRule {
				plans, inService = `plans: {`+plan+`: {}}`, `rules: [{plans: [`+plan+`], `+action+`}], `
			} else if guard, isDomain := strings.CutPrefix(setting, "domain "); isDomain {
				plans, inService = `plans: {`+plan+`: {}}`, `domains: {vip: {plans: [`+plan+`], `+guard+`}}, `
			} else if setting == "residency" {
				plans = `plans: {` + plan + `: {}}, residency: [{sites: [eu], plans: [` + plan + `]}]}, loadbalancer: {site: eu, sites: {eu: {balancers: ["192.0.2.1:4700"]}}, site_link: {listen: ":4700", key_file: site.key}`
				os.WriteFile(filepath.Join(dir, "site.key"), []byte(strings.Repeat("A", 43)+"=\n"), 0o600)
			}
			os.WriteFile(path, []byte(`{tenants: {directory: {file: t.csv}, `+plans+`}, services: {app: {`+inService+`hosts: [app.test], members: ["192.0.2.2:80"]}}}`), 0o600)
		}
		write("gold", "gold")
		cfg, err := config.Load(path)
		if err = errors.Join(err, os.MkdirAll(cfg.StateDir, 0o700)); err != nil {
			t.Fatal(err)
		}
		lb, err := newOffline(cfg)
		if err != nil {
			t.Fatal(err)
		}
		lb.reloader.save(true)
		write(plan, planInFile)
		lb.reloader.files.SetOutdated(path)
		if err := lb.reloader.checkFilesForUpgrade(); errors.Is(err, errOpensTenants) != isHeld {
			t.Errorf("%s, %s, %s: an upgrade gets %v", setting, plan, planInFile, err)
		}
		next, _ := config.Load(path)
		if err := lb.reloader.changeLocked(&change{old: cfg, next: next, isOfStart: true}, false); errors.Is(err, errOpensTenants) != isHeld {
			t.Errorf("%s, %s, %s: the second try of a start gets %v", setting, plan, planInFile, err)
		}
		got, problem, err := LoadConfigOrSaved(path)
		if err != nil || errors.Is(problem, errOpensTenants) != isHeld || (got.Tenants.Plans[0].Name == "gold") != (isHeld || plan == "gold") {
			t.Errorf("%s, %s, %s: problem %v, error %v", setting, plan, planInFile, problem, err)
		}
	}
	f("allow_from: [192.0.2.0/24]", "pro", "Gold", true)
	f("allow_from: [192.0.2.0/24]", "gold", "pro", true)
	f("allow_from: [192.0.2.0/24]", "pro", "por", true)
	f("allow_from: [192.0.2.0/24]", "pro", "pro", false)
	f("residency", "pro", "gold", true)
	f("residency", "pro", "pro", false)
	f("domain allow_from: [192.0.2.0/24]", "pro", "gold", true)
	f("domain compress: true", "pro", "gold", false)
	f("rule respond: 403", "pro", "gold", true)
	f("rule compress: true", "pro", "gold", false)
	f("allow_from: [192.0.2.0/24]", "gold", "", false)
	f("weight: 2", "pro", "gold", false)
	f("weight: 2", "gold", "pro", false)
}

// TestCrashAfterReload: a large change that an operator has confirmed stays, however soon the process ends.
func TestCrashAfterReload(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	r := newReloadFixture(t)
	if err := os.MkdirAll(r.current.Load().StateDir, 0o700); err != nil {
		t.Fatal(err)
	}
	r.save(false)
	r.write("lb.conf", strings.NewReplacer("domain: d", "domain: e", "{d: {", "{e: {").Replace(reloadConf))
	if err := r.reload("test"); err != nil {
		t.Fatal(err)
	}
	if got, problem, err := LoadConfigOrSaved(r.path); problem != nil || err != nil || configVersion(got) != configVersion(r.current.Load()) {
		t.Errorf("the next start has another configuration: %v, %v", problem, err)
	}
}

// TestStartKeepsVariables: no default replaces a value whose file is there, but can no longer be read.
func TestStartKeepsVariables(t *testing.T) {
	harness.Thorough(t)
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	t.Setenv("INVOCATION_ID", "")
	r := newReloadFixture(t)
	file := filepath.Join(filepath.Dir(r.path), "environment")
	r.write("lb.conf", strings.Replace(reloadConf, "a.example.com", `"${TEST_HOST:-a.example.com}"`, 1))
	f := func(create func() error, wantError, wantWarning string) {
		t.Helper()
		if err := errors.Join(os.MkdirAll(r.current.Load().StateDir, 0o700), os.RemoveAll(file), create()); err != nil {
			t.Fatal(err)
		}
		cfg, _, err := LoadConfigOrSaved(r.path)
		if err != nil || wantError != "" {
			if err == nil || wantError == "" || !strings.Contains(err.Error(), wantError) {
				t.Errorf("error %v, want %q", err, wantError)
			}
			return
		}
		if got := fmt.Sprint(cfg.Warnings); strings.Contains(got, "environment") != (wantWarning != "") || !strings.Contains(got, wantWarning) {
			t.Errorf("warnings %s, want %q", got, wantWarning)
		}
		r.current.Store(cfg)
		r.save(false)
	}
	folder := func() error { return os.Mkdir(file, 0o700) }
	values := func() error { return os.WriteFile(file, []byte("TEST_HOST=a.example.com\n"), 0o600) }
	f(folder, "", "default counts for TEST_HOST") // it has never given a value
	f(values, "", "")
	f(folder, "default of TEST_HOST", "")
	f(func() error { return os.Symlink("gone", file) }, "default of TEST_HOST", "")
	none := func() error { return nil }
	empty := func() error { return os.WriteFile(file, nil, 0o600) }
	afterStop := func() error { r.save(true); r.stopping = false; return nil }
	f(none, "before Jetway crashed", "")
	f(empty, "before Jetway crashed", "")
	f(func() error { return os.WriteFile(file, []byte("TEST_HOST="), 0o600) }, "before Jetway crashed", "")
	f(afterStop, "", "")
	f(empty, "", "")
	t.Setenv("INVOCATION_ID", "1")
	f(folder, "", "")
	f(values, "", "")
	for _, passedOn := range []func() error{values, folder} { // the second is only for root
		t.Setenv("TEST_HOST", "a.example.com")
		f(passedOn, "", "")
		os.Unsetenv("TEST_HOST")
		f(empty, "before Jetway crashed", "")
		f(folder, "before Jetway crashed", "")
		f(func() error { return errors.Join(afterStop(), folder()) }, "", "")
	}
	t.Setenv("TEST_HOST", "a.example.com")
	f(values, "", "")
	f(empty, "", "") // a reload or an upgrade, in which the process keeps the value
	os.Unsetenv("TEST_HOST")
	f(empty, "before Jetway crashed", "")
	f(afterStop, "", "")
	t.Setenv("TEST_HOST", "a.example.com") // of a container
	f(none, "", "")
	os.Unsetenv("TEST_HOST")
	f(none, "", "")
}

// TestStartKeepsName: the default of the name leads to another folder for state, which does not know of the crash.
func TestStartKeepsName(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	r := newReloadFixture(t)
	r.write("lb.conf", strings.Replace(reloadConf, "lb1", "${TEST_NAME:-lb1}", 1))
	now := time.Now().Add(-time.Hour)
	f := func(variables string, stops bool, wantError string) {
		t.Helper()
		r.write("environment", variables)
		cfg, _, err := LoadConfigOrSaved(r.path)
		if err != nil || wantError != "" {
			if err == nil || wantError == "" || !strings.Contains(err.Error(), wantError) {
				t.Errorf("error %v, want %q", err, wantError)
			}
			return
		}
		if err := os.MkdirAll(cfg.StateDir, 0o700); err != nil {
			t.Fatal(err)
		}
		r.current.Store(cfg)
		r.stopping, now = false, now.Add(time.Second)
		r.save(stops)
		if err := os.Chtimes(filepath.Join(cfg.StateDir, lastStart), now, now); err != nil {
			t.Fatal(err)
		}
	}
	f("TEST_NAME=lb2", false, "")
	f("", false, "lb2/last-variables")
	f("TEST_NAME=lb3", true, "")
	f("", false, "") // only the last process counts
	f("TEST_NAME=lb2", false, "")
	f("", false, "lb2/last-variables") // although lb1 has a record now
}

// TestCopyAfterFullDisk: without the copy, a start would accept a file that ends orders, and fail with an invalid one.
func TestCopyAfterFullDisk(t *testing.T) {
	f := func(stopping, isUpgrading bool) {
		t.Helper()
		t.Setenv("STATE_DIRECTORY", t.TempDir())
		r := newReloadFixture(t)
		cfg := r.current.Load()
		synctest.Test(t, func(t *testing.T) {
			err := os.WriteFile(cfg.StateDir, nil, 0o600) // nothing can be written there
			r.save(false)
			if err := errors.Join(err, os.Remove(cfg.StateDir), os.Mkdir(cfg.StateDir, 0o700)); err != nil {
				t.Fatal(err)
			}
			if r.isUpgrading = func() bool { return isUpgrading }; !stopping {
				time.Sleep(time.Minute)
			}
			r.save(stopping)
		})
		if cfg.IsSaved() == isUpgrading {
			t.Errorf("stopping %v, upgrading %v: saved %v", stopping, isUpgrading, cfg.IsSaved())
		}
	}
	f(false, false)
	f(true, false)
	f(false, true)
}

// TestNoOlderTenantsAfterFullDisk: a later attempt cannot copy a tenants file that has changed again.
func TestNoOlderTenantsAfterFullDisk(t *testing.T) {
	f := func(spoil func(path string) error) {
		t.Helper()
		t.Setenv("STATE_DIRECTORY", t.TempDir())
		r := newReloadFixture(t)
		r.save(false)
		dir := r.current.Load().StateDir
		r.write("tenants.csv", "acme.com,7,false\n")
		cfg, err := config.Load(r.path)
		if err := errors.Join(err, spoil(filepath.Join(filepath.Dir(r.path), "tenants.csv"))); err != nil {
			t.Fatal(err)
		}
		config.RemoveSaved(dir) // as the first attempt does
		r.current.Store(cfg)
		r.save(false)
		if _, err := config.LoadSaved(dir, r.path); err == nil {
			t.Error("a start after a crash would use the earlier tenants")
		}
	}
	f(os.Remove)
	f(func(path string) error { return os.WriteFile(path, []byte(`"acme`), 0o600) })
}

// TestCopyHasTheTenantsInUse: their file can change again while Jetway loads it.
func TestCopyHasTheTenantsInUse(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	r := newReloadFixture(t)
	r.save(false)
	r.write("tenants.csv", "acme.com,7,false\n")
	if err := r.reload(causeFileChanged); err != nil {
		t.Fatal(err)
	}
	r.write("tenants.csv", `"acme`)
	if r.save(false); !r.current.Load().HasCopy() {
		t.Error("a start after a crash would use the earlier tenants")
	}
}

// TestCurrentCopyStays: a start on a full disk must not remove the copy of the configuration that it uses.
func TestCurrentCopyStays(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	r := newReloadFixture(t)
	r.save(false)
	cfg := r.current.Load()
	blocker := filepath.Join(cfg.StateDir, tenantsWritten)
	if err := errors.Join(os.Remove(blocker), os.Mkdir(blocker, 0o700)); err != nil {
		t.Fatal(err)
	}
	r.saved = nil // as in the next process
	if r.save(false); r.saveAgainAt.IsZero() || !cfg.IsSaved() {
		t.Errorf("next attempt at %v, saved: %v", r.saveAgainAt, cfg.IsSaved())
	}
	if r.save(true); cfg.IsSaved() {
		t.Error("the next start would take the stop for a crash")
	}
}

// TestKeysLostSinceLastStart: a start takes a keys file that a reload would refuse, and must say so.
func TestKeysLostSinceLastStart(t *testing.T) {
	keys := func(n int) string {
		text := "tenant,sha256\n"
		for i := range n {
			text += fmt.Sprintf("acme,%064x\n", i+1)
		}
		return text
	}
	dir, lb := loadWithFiles(t, map[string]string{"loadbalancer.conf": withKeys, "api-keys.csv": keys(300)})
	if err := os.MkdirAll(lb.reloader.current.Load().StateDir, 0o700); err != nil {
		t.Fatal(err)
	}
	lb.reloader.save(false)
	f := func(text, want string) {
		t.Helper()
		path := filepath.Join(dir, "api-keys.csv")
		err := os.Remove(path)
		if text != "" {
			err = os.WriteFile(path, []byte(text), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		cfg, _ := loadOffline(t, dir)
		if got := fmt.Sprint(checkKeysSinceLastStart(cfg)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(keys(299), "<nil>")
	f(keys(10), "lost 290 of 300 keys")
	f("", "is missing")
}

// TestUpgradeLeavesWaitingTenantsFile: who installs a new version has not checked a file that another program writes.
func TestUpgradeLeavesWaitingTenantsFile(t *testing.T) {
	harness.Thorough(t)
	const tenants = "name,id,plan,active\nacme,1,gold,yes\nbolt,2,,yes\ncore,3,,no\n"
	f := func(setting string, isHeld bool, edits ...string) {
		t.Helper()
		dir := t.TempDir()
		path := filepath.Join(dir, "lb.conf")
		write := func(r *strings.Replacer) {
			os.WriteFile(filepath.Join(dir, "t.csv"), []byte(r.Replace(tenants)), 0o600)
			os.WriteFile(path, []byte(r.Replace(`{loadbalancer: {name: lb1, `+setting+`}, tenants: {directory: {file: t.csv}, plans: {gold: {allow_from: [192.0.2.0/24]}}},
services: {app: {hosts: [app.test], domains: {shared: {}, private: {tenants: [bolt]}}}}}`)), 0o600)
		}
		write(strings.NewReplacer())
		cfg, err := config.Load(path)
		if err != nil {
			t.Fatal(err)
		}
		lb, err := newOffline(cfg)
		if err != nil {
			t.Fatal(err)
		}
		write(strings.NewReplacer(edits...))
		lb.reloader.files.SetOutdated(path)
		if err := lb.reloader.checkFilesForUpgrade(); (err != nil) != isHeld {
			t.Errorf("%q: %v", edits, err)
		}
	}
	f("", true, ",plan,", ",tier,")
	f("", true, "active", "is_on")
	f("", true, "acme,1,gold", "apex,1,glod")
	f("", true, "active", "is_on", "lb1", "lb2")
	f("", true, "no\n", "")
	f("", true, "bolt,2", "apex,2")
	f("", false, "bolt", "apex")
	f("", false, "gold", "pro")
	f("", false, "private", "own", "no\n", "no\ndent,4,,yes\n")
	f("apply_large_changes: true", false, "active", "is_on")
}

// TestCrashKeepsSignatures: only a file beside the configuration has switched them on.
func TestCrashKeepsSignatures(t *testing.T) {
	harness.Thorough(t)
	testCrashKeepsKey(t, "d.pub", "other.pub")
	testCrashKeepsKey(t, "d@worker.pub", "d.pub")
}

func testCrashKeepsKey(t *testing.T, lost, kept string) {
	dir := t.TempDir()
	t.Setenv("STATE_DIRECTORY", dir)
	path, key := filepath.Join(dir, "lb.conf"), filepath.Join(dir, lost)
	_, public, _ := announce.NewDomainKey("default")
	_, other, _ := announce.NewDomainKey("default")
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "lb1"), 0o700), os.WriteFile(path, []byte(reloadConf), 0o600), os.WriteFile(filepath.Join(dir, kept), []byte(other), 0o600),
		os.WriteFile(filepath.Join(dir, "tenants.csv"), []byte("a,1\n"), 0o600), os.WriteFile(key, []byte(public), 0o600)); err != nil {
		t.Fatal(err)
	}
	crashWith := func(cfg *config.Config, err error) (*config.Config, bool) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		newReloader(cfg, files.NewWatcher(), zerolog.Nop()).save(false)
		os.Remove(key)
		next, problem, err := LoadConfigOrSaved(path)
		if err != nil {
			t.Fatal(err)
		}
		inUse, _ := os.ReadFile(next.SignatureKeyFiles[next.Clusters[0].Key])
		if (problem != nil) != (string(inUse) == public) {
			t.Fatalf("without %s: %v, %s", lost, problem, inUse)
		}
		return next, problem != nil
	}
	held, first := crashWith(config.Load(path))
	if !slices.Contains(held.AllFiles(), key) {
		t.Error("the return of the key is not noticed")
	}
	_, second := crashWith(held, nil)
	if _, afterReload := crashWith(config.Load(path)); !first || !second || afterReload {
		t.Errorf("signatures after a crash: %t, another one: %t, a reload and a crash: %t", first, second, afterReload)
	}
}

func TestUnusableCopyIsReported(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("STATE_DIRECTORY", dir)
	path, page := filepath.Join(dir, "lb.conf"), filepath.Join(dir, "page.html")
	const text = `services: {app: {hosts: [a.test], members: ["10.0.0.1:80"]%s}}`
	os.Mkdir(filepath.Join(dir, "lb1"), 0o700)
	os.WriteFile(page, []byte("sorry"), 0o600)
	os.WriteFile(path, fmt.Appendf(nil, text, ", pages: page.html"), 0o600)
	cfg, err := config.Load(path)
	if err != nil {
		t.Fatal(err)
	}
	newReloader(cfg, files.NewWatcher(), zerolog.Nop()).save(false)
	os.Remove(page)
	os.WriteFile(path, fmt.Appendf(nil, text, ""), 0o600)
	if cfg, _, err = LoadConfigOrSaved(path); err != nil || !strings.Contains(fmt.Sprint(cfg.Warnings), "page.html") {
		t.Error(cfg, err)
	}
}
