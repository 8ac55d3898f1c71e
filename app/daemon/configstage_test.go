package daemon

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/internal/files"
	"jetway/test/harness"
)

// TestApplyTenants: the tenants file arrives with the configuration, only in the
// file in use, and a rollback restores both.
func TestApplyTenants(t *testing.T) {
	harness.Thorough(t)
	r := newReloadFixture(t)
	dir := filepath.Dir(r.path)
	content := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(dir, name))
		return string(text)
	}
	refused := func(o admin.ConfigFile, want string) {
		t.Helper()
		if _, err := r.prepareConfig(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	refused(admin.ConfigFile{Text: reloadConf, TenantsText: "acme.com,seven\n"}, filepath.Join(dir, "tenants.csv")+":1")
	refused(admin.ConfigFile{Text: reloadConf, TenantsText: "other.com,8\n"}, "lost 1 of 1 tenants")
	r.write("users.csv", "acme.com,7\n")
	other := strings.Replace(reloadConf, "tenants.csv", "users.csv", 1)
	refused(admin.ConfigFile{Text: other, TenantsText: "acme.com,8\n"}, "copy the new file to this host first")
	if content("users.csv") != "acme.com,7\n" {
		t.Fatal("apply has written into a file that is not in use")
	}
	if _, err := r.prepareConfig(admin.ConfigFile{Text: other, TenantsText: "acme.com,7\n"}); err != nil {
		t.Errorf("a file that is there already: %v", err)
	}

	p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: "acme.com,8\n"})
	if err != nil || !p.Changed || p.NewVersion == p.CurrentVersion {
		t.Fatalf("%+v, %v", p, err)
	}
	done, err := r.commitConfig(admin.ApplyStepRequest{ID: p.ID, Epoch: p.CurrentEpoch + 5000})
	if err != nil || done.NewVersion != p.NewVersion || done.CurrentEpoch != p.CurrentEpoch+5000 || content("tenants.csv") != "acme.com,8\n" {
		t.Fatalf("%+v, %v, %q", done, err, content("tenants.csv"))
	}
	if err := r.rollbackConfig(p.ID); err != nil || content("tenants.csv") != "acme.com,7\n" || configVersion(r.current.Load()) != p.CurrentVersion {
		t.Fatalf("%v, %q", err, content("tenants.csv"))
	}
	if configEpoch(r.current.Load()) != p.CurrentEpoch {
		t.Error("the rollback makes the configuration look newer")
	}
	if left, _ := filepath.Glob(filepath.Join(dir, ".jetway-apply-*")); len(left) > 0 {
		t.Errorf("temporary files are left: %q", left)
	}
}

// TestOldTenantsStayOld: a file that counts as new brings deleted tenants back. Neither a copy nor a rollback makes it new.
func TestOldTenantsStayOld(t *testing.T) {
	r := newReloadFixture(t)
	const old = 1234
	r.tenants.current().writtenAt = old
	expect := func(after string, isOld bool, err error) {
		t.Helper()
		if at := r.tenants.current().writtenAt; err != nil || (at == old) != isOld {
			t.Fatalf("after %s, the file is from %d: %v", after, at, err)
		}
	}
	os.Chtimes(filepath.Join(filepath.Dir(r.path), "tenants.csv"), time.Time{}, time.Now().Add(time.Minute))
	expect("a copy", true, r.reload(causeFileChanged))
	p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: "acme.com,7\nb.com,8\n"})
	if err == nil {
		_, err = r.commitConfig(admin.ApplyStepRequest{ID: p.ID})
	}
	expect("a commit", false, err)
	expect("the rollback", true, r.rollbackConfig(p.ID))
}

// TestAllWaysAgree: apply and a dry run accept exactly the files that a reload accepts, and what was applied can be
// rolled back.
func TestAllWaysAgree(t *testing.T) {
	harness.Thorough(t)
	key := func(tenant string) string { return strings.Repeat("a", 64) + "," + tenant + "\n" }
	const hosts, header = "name,id,org,hosts\nacme.com,7,o1,shop.acme.com=a.example.com\n", "sha256,tenant\n"
	conf := strings.Replace(reloadConf, "tenants.csv}", "tenants.csv, issuer_id_column: org}, identify: [{api_key: {header: X-Key}}]", 1)
	f := func(want string, o admin.ConfigFile, serverErr error) {
		t.Helper()
		r := newReloadFixture(t)
		write := func(o admin.ConfigFile) {
			for name, text := range map[string]string{"lb.conf": o.Text, "tenants.csv": o.TenantsText, "api-keys.csv": o.KeysText} {
				if text != "" {
					r.write(name, text)
				}
			}
		}
		expect := func(way string, err error) {
			t.Helper()
			if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), ".jetway-apply")) {
				t.Fatalf("%s: %v, want %q", way, err, want)
			}
		}
		write(admin.ConfigFile{Text: conf, TenantsText: hosts, KeysText: header + key("gone.com")})
		if err := r.reload("test"); err != nil {
			t.Fatal(err)
		}
		r.server.err, o.Text = serverErr, cmp.Or(o.Text, conf)
		left := r.tenants.revoked.Left()
		p, err := r.prepareConfig(o)
		if expect("apply", err); err == nil {
			done, err := r.commitConfig(admin.ApplyStepRequest{ID: p.ID})
			if expect("commit", err); done.NewVersion != p.NewVersion {
				t.Errorf("version %s, announced was %s", done.NewVersion, p.NewVersion)
			}
			expect("rollback", r.rollbackConfig(p.ID))
			if now := r.tenants.revoked.Left(); !maps.Equal(now, left) {
				t.Errorf("left keys after the rollback: %v, before the commit: %v", now, left)
			}
		}
		write(o)
		before := r.server.committed
		_, err = r.dryRun()
		if expect("dry run", err); r.server.committed != before {
			t.Error("a dry run has changed something")
		}
		expect("reload", r.reload("test"))
	}
	f("", admin.ConfigFile{TenantsText: hosts}, nil)
	f("", admin.ConfigFile{TenantsText: hosts + "b.com,8,o2,\nc.com,9,o3,\n"}, nil)
	f("", admin.ConfigFile{TenantsText: hosts + "gone.com,8,o2,\n", KeysText: header + key("acme.com")}, nil)
	f("lost 1 of 1 hosts", admin.ConfigFile{TenantsText: "name,id,org,hosts\nacme.com,7,o1,\n"}, nil)
	f("tenants.csv:3", admin.ConfigFile{TenantsText: hosts + "b.com,8,o1,\n"}, nil)
	f("still has key", admin.ConfigFile{TenantsText: hosts + "gone.com,8,o2,\n"}, nil)
	f("api-keys.csv:2", admin.ConfigFile{KeysText: header + "short,acme.com\n"}, nil)
	f(`no column "cell"`, admin.ConfigFile{Text: strings.Replace(conf, "org}", "org, domain_column: cell}", 1)}, nil)
	f("port in use", admin.ConfigFile{}, errors.New("port in use"))
}

// TestNewKeyIsNewer: the peer that has got a key has the newer configuration.
func TestNewKeyIsNewer(t *testing.T) {
	r := newReloadFixture(t)
	r.write("lb.conf", strings.Replace(reloadConf, "tenants.csv}", "tenants.csv}, identify: [{api_key: {header: X-Key}}]", 1))
	r.write("api-keys.csv", "sha256,tenant\n")
	later := time.Now().Add(time.Hour).Truncate(time.Second)
	if err := errors.Join(os.Chtimes(filepath.Join(filepath.Dir(r.path), "api-keys.csv"), later, later), r.reload("test")); err != nil {
		t.Fatal(err)
	}
	if got := configEpoch(r.current.Load()); got != uint64(later.UnixMilli()) {
		t.Errorf("epoch %d, want %d", got, later.UnixMilli())
	}
}

// TestRefusals: a comparison of two files says what a reload would refuse.
func TestRefusals(t *testing.T) {
	old, next := newReloadFixture(t), newReloadFixture(t)
	refusals := func() string {
		cfg, err := config.Load(next.path)
		if err != nil {
			t.Fatal(err)
		}
		list, _ := cfg.ReadTenantList(nil)
		return strings.Join(Refusals(old.current.Load(), cfg, old.tenants.current().list, list), "\n")
	}
	if got := refusals(); got != "" {
		t.Errorf("the same files in another directory: %s", got)
	}
	next.write("lb.conf", strings.Replace(reloadConf, "lb1", "lb2", 1))
	next.write("tenants.csv", "other.com,8\n")
	if got := refusals(); !strings.Contains(got, "cannot change loadbalancer.name") || !strings.Contains(got, "lost 1 of 1 tenants") {
		t.Error(got)
	}
}

// TestConfigEpoch: the epoch of a configuration is stored with its file, so it
// survives a restart. A received epoch has a limit.
func TestConfigEpoch(t *testing.T) {
	file := filepath.Join(t.TempDir(), "loadbalancer.conf")
	const text = "loadbalancer:\n  listeners: [{address: \"127.0.0.1:8280\"}]\nservices:\n  app:\n    domains:\n      d: {hosts: [a.example.com]}\n"
	ordered := uint64(time.Now().Add(time.Hour).UnixMilli()) // a host whose clock is ahead has set it
	at, err := epochTime(ordered)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := files.ReplaceText(file, 0o600, at, text); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	if got := configEpoch(c); got != ordered {
		t.Errorf("epoch %d, want %d", got, ordered)
	}
	if _, err := epochTime(uint64(time.Now().Add(epochAheadMax + time.Hour).UnixMilli())); err == nil {
		t.Error("an epoch of the far future is taken")
	}
	if now, err := epochTime(0); err != nil || time.Since(now) > time.Minute {
		t.Errorf("no epoch is %v, %v", now, err)
	}
}

// TestHashOfRouteDefaults: they are a part of the version.
func TestHashOfRouteDefaults(t *testing.T) {
	hash := func(address, defaults string) *configHash {
		c, err := config.Parse("f", []byte(`{ingress: {}, loadbalancer: {listeners: [{address: "`+address+`"}]}, services: {defaults: {listeners: ["`+address+`"], `+defaults+`}}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		return hashConfig(c, time.Now())
	}
	a, b, open := hash("10.0.0.1:80", "allow_from: [10.0.0.0/8]"), hash("10.0.0.2:80", "allow_from: [10.0.0.0/8]"), hash("10.0.0.1:80", "")
	if !maps.Equal(a.parts, b.parts) || maps.Equal(a.parts, open.parts) || a.version() == open.version() {
		t.Errorf("%v\n%v\n%v", a, b, open)
	}
}

// TestDryRunBesideApply: a dry run prepares its file and discards it. That must not end an apply, but a commit ends all others.
func TestDryRunBesideApply(t *testing.T) {
	harness.Thorough(t)
	r := newReloadFixture(t)
	prepare := func(comment string) admin.ApplyStepRequest {
		t.Helper()
		p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf + "# " + comment + "\n"})
		if err != nil {
			t.Fatal(err)
		}
		return admin.ApplyStepRequest{ID: p.ID}
	}
	commit := func(step admin.ApplyStepRequest, want error) {
		t.Helper()
		if _, err := r.commitConfig(step); err != want {
			t.Fatalf("%v, want %v", err, want)
		}
	}
	applied, ended, running := prepare("applied"), prepare("ended"), prepare("running")
	if err := r.rollbackConfig(ended.ID); err != nil {
		t.Fatal(err)
	}
	commit(ended, admin.ErrNotPrepared)
	commit(applied, nil)
	commit(running, admin.ErrNotPrepared)
	if text, _ := os.ReadFile(r.path); !strings.HasSuffix(string(text), "# applied\n") {
		t.Errorf("the file has %s", text)
	}
	oldest := prepare("oldest")
	for range stagedConfigsMax {
		prepare("later")
	}
	commit(oldest, admin.ErrNotPrepared)
}

// TestApplyKeepsVariables: nobody sees the file "environment" of a peer when applying a configuration.
func TestApplyKeepsVariables(t *testing.T) {
	harness.Thorough(t)
	r := newReloadFixture(t)
	const values = "TEST_HOST=a.example.com\n"
	text := strings.Replace(reloadConf, "a.example.com", `"${TEST_HOST:-a.example.com}"`, 1)
	r.write("lb.conf", text)
	r.write("environment", values)
	if err := r.reload("SIGHUP"); err != nil {
		t.Fatal(err)
	}
	o := admin.ConfigFile{Text: text + "# new\n"}
	p, err := r.prepareConfig(o)
	if err != nil {
		t.Fatal(err)
	}
	r.write("environment", "")
	_, atPrepare := r.prepareConfig(o)
	_, atCommit := r.commitConfig(admin.ApplyStepRequest{ID: p.ID})
	for _, err := range []error{atPrepare, atCommit} {
		if err == nil || !strings.Contains(err.Error(), "lost the value of TEST_HOST") {
			t.Errorf("error: %v", err)
		}
	}
	if err := r.reload("SIGHUP"); err != nil {
		t.Fatal(err)
	}
	if _, err := r.prepareConfig(o); err != nil {
		t.Errorf("after a reload: %v", err)
	}
}
