package daemon

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/test/harness"
)

// TestHostOwners follows a host through tenants files. A step is the owner, a colon and the lines of the file, in which a star stands for the
// host. Each file comes by a reload, or while Jetway is stopped. A new peer must agree after each.
func TestHostOwners(t *testing.T) {
	harness.Thorough(t)
	f := func(name string, steps ...string) {
		t.Run(name, func(t *testing.T) {
			for _, restarts := range []bool{false, true} {
				synctest.Test(t, func(t *testing.T) { followOwners(t, steps, restarts) })
			}
		})
	}
	const alone, twice = "zed: rival,1, zed,2,*", "zed: rival,1,* zed,2,*"
	const missing, taken = "rival: rival,1,*", "rival: zed,2,* rival,1,*"
	f("rename", alone, twice, "zed2: rival,1,* zed2,2,*", "zed3: zed,3,* rival,1,* zed3,2,*")
	f("rename with the claim", alone, "zed2: rival,1,* zed2,2,*")
	f("names swapped", alone, twice, "rival: zed,1,* rival,2,*")
	f("missing", alone, twice, missing, missing, "zed2: rival,1,* zed2,2,*", "week", twice)
	f("first line", "zed: zed,2,* rival,1,*", missing, twice)
	f("three", alone, twice, "rival: third,3, rival,1,*", "rival: third,3,* rival,1,*", "zed: third,3,* rival,1,* zed,2,*")
	f("missing for long", alone, twice, missing, "week", taken)
	f("given up", alone, twice, "rival: rival,1,* zed,2,", missing, taken)
	f("back without it", alone, twice, missing, "rival: rival,1,* zed,2,", taken)
	f("deleted", alone, twice, missing+" #deleted_zed/2/NOW", taken+" #deleted_zed/2/NOW")
	f("made again at once", alone, twice, "rival: rival,1,* zed,2,* #deleted_zed/2/NOW")
	f("without IDs", "zed: rival,, zed,,*", "zed: rival,,* zed,,*", "rival: rival,,*", "zed: rival,,* zed,,*", twice, missing, twice)
	f("other IDs", alone, twice, "zed: rival,11,* zed,12,*", "week", "zed: rival,11,* zed,12,*")
}

func followOwners(t *testing.T, steps []string, restarts bool) {
	const host = "shop.acme.test"
	time.Sleep(20 * 365 * 24 * time.Hour) // earlier times of files do not count
	dir, deletedAt := t.TempDir(), ""
	file := filepath.Join(dir, "tenants.csv")
	os.WriteFile(file, nil, 0o600)
	cfg := hostsConfig(t, dir, "directory: {file: tenants.csv}")
	var lb *tenantComponent
	start := func(stateDir string) *tenantComponent {
		next := startTenants(t, cfg, "")
		if lb != nil {
			next.copyOwners(lb)
		}
		next.restoreOwners(next.current().list, cfg, stateDir)()
		return next
	}
	for _, step := range steps {
		if time.Sleep(time.Minute); step == "week" {
			time.Sleep(7 * 24 * time.Hour)
			continue
		}
		if deletedAt == "" && strings.Contains(step, "NOW") {
			deletedAt = time.Now().UTC().Format(time.RFC3339)
		}
		want, lines, _ := strings.Cut(step, ": ")
		if lines = "name,id,hosts " + lines; strings.Contains(lines, ",,") {
			lines = strings.NewReplacer(",id", "", ",,", ",").Replace(lines)
		}
		os.Rename(file, filepath.Join(dir, "last-tenants.csv"))
		os.WriteFile(file, []byte(strings.NewReplacer(" ", "\n", "_", " ", "*", host+"=app.test", "NOW", deletedAt).Replace(lines)+"\n"), 0o600)
		os.Chtimes(file, time.Now(), time.Now())
		if lb == nil || restarts {
			lb = start(dir)
		} else if commit, _, err := lb.prepareChange(&change{old: cfg, next: cfg, undoes: true}); err != nil {
			t.Fatal(err)
		} else {
			commit()
		}
		for where, lb := range map[string]*tenantComponent{"here": lb, "at a new peer": start("")} {
			if got := lb.current().hostList.Find(host).Tenant; got != want {
				t.Fatalf("%s (restarts: %v): the owner is %s %s", step, restarts, got, where)
			}
		}
	}
}

func startTenants(t *testing.T, cfg *config.Config, site string) *tenantComponent {
	lb := newTenants(zerolog.Nop())
	lb.deletedAt = func([]byte, tenant.ID) int64 { return 0 }
	lb.newHostOwners(store.New(store.Options{}), func() string { return site })
	u, err := lb.prepare(cfg)
	if err != nil {
		t.Fatal(err)
	}
	lb.commit(u)
	return lb
}

func (t *tenantComponent) copyOwners(from *tenantComponent) {
	t.hostOwners.Take(store.Elsewhere, slices.Collect(from.hostOwners.All())...)
}

// TestHostOwnerAtNewSite: a new site takes the owner by its name, because its ID is that of another tenant there.
func TestHostOwnerAtNewSite(t *testing.T) {
	start := func(site, last, lines string) *tenantComponent {
		dir := t.TempDir()
		for name, text := range map[string]string{"last-tenants.csv": last, "tenants.csv": lines} {
			os.WriteFile(filepath.Join(dir, name), []byte("name,id,hosts\n"+strings.ReplaceAll(text, "*", "shop.acme.test=app.test")), 0o600)
		}
		cfg := hostsConfig(t, dir, "directory: {file: tenants.csv}")
		lb := startTenants(t, cfg, site)
		lb.restoreOwners(lb.current().list, cfg, dir)()
		return lb
	}
	eu, us := start("eu", "zed,2,*\n", "rival,1,*\nzed,2,*\n"), start("us", "", "rival,2,*\nzed,1,*\n")
	for range 2 {
		eu.copyOwners(us)
		us.copyOwners(eu)
		for _, lb := range []*tenantComponent{eu, us} {
			u := lb.current()
			if got := u.hostList.Find("shop.acme.test").Tenant; got != "zed" {
				t.Errorf("at %s the owner is %s", lb.site(), got)
			}
			lb.settleOwners(u.list, u.list, u.modified, true)
		}
	}
}
