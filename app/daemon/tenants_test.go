package daemon

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/test/harness"
)

// TestReloadKeepsCachedTenants: a reload keeps the cache if the directory is
// the same.
func TestReloadKeepsCachedTenants(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
		w.WriteHeader(status)
		fmt.Fprint(w, `{"id": 7, "active": false, "tenant": "acme.com", "target": "a.test"}`)
	}))
	defer s.Close()
	tenants, token := newTenants(zerolog.Nop()), "200"
	reload := func(limits, path string) *tenantDirectory {
		t.Helper()
		file := filepath.Join(t.TempDir(), "lb.conf")
		text := fmt.Sprintf("loadbalancer: {listeners: [{name: http, address: '127.0.0.1:0'}]}\ntenants: {directory: {%s, http: {url: '%s/%s/{tenant}', hosts_url: '%[2]s/{host}', token: %[4]s}}}\nservices: {s: {hosts: [a.test], domains: {d: {}}}}\n", limits, s.URL, path, token)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := config.Load(file)
		if err != nil {
			t.Fatal(err)
		}
		next, err := tenants.prepare(cfg)
		if err != nil {
			t.Fatal(err)
		}
		tenants.commit(next)
		return next
	}
	first := reload("timeout: 10s", "a")
	first.cache.Fetch([]byte("acme.com"), 0)
	first.hostCache.Fetch([]byte("shop.acme.com"), 0)
	if second := reload("rate: 2000", "a"); second.cache == first.cache || second.cache.Len() != 1 || second.hostCache.Len() != 1 {
		t.Error("another rate: the tenant or its host is no longer cached")
	}
	for _, c := range []struct {
		token     string
		isRefused bool
	}{{"401", true}, {"503", true}, {"404", false}, {"401", false}} {
		token = c.token
		d := reload("timeout: 10s", "a")
		for range 2 {
			if f, got := d.cache.Fetch([]byte("acme.com"), 0); f.Inactive != c.isRefused || f.ID != 0 {
				t.Errorf("a new token that gets %s: the tenant is %v, with the ID %d", token, got, f.ID)
			}
		}
	}
	token = "200"
	reload("timeout: 10s", "a").cache.Fetch([]byte("acme.com"), 0)
	if reload("rate: 2000", "b").cache.Len() != 0 {
		t.Error("another directory: the tenant is still cached")
	}
}

// TestCopyKeepsTheAgeOfTenants: only another text is newer than the file of the last process.
func TestCopyKeepsTheAgeOfTenants(t *testing.T) {
	dir := t.TempDir()
	file, table := filepath.Join(dir, "lb.conf"), filepath.Join(dir, "tenants.csv")
	os.WriteFile(file, fmt.Appendf(nil, "loadbalancer: {state_dir: %q, listeners: [{address: '127.0.0.1:0'}]}\ntenants: {directory: {file: tenants.csv}}\nservices: {s: {hosts: [a.test], domains: {d: {}}}}\n", dir), 0o600)
	start := func(text string, year, wantYear int) {
		t.Helper()
		os.WriteFile(table, []byte(text), 0o600)
		os.Chtimes(table, time.Time{}, time.Date(year, 6, 1, 0, 0, 0, 0, time.UTC))
		cfg, err := config.Load(file)
		if err != nil {
			t.Fatal(err)
		}
		r := &reloader{saveFilesAge: func(string) error { return nil }, tenants: newTenants(zerolog.Nop())}
		if r.tenants.inUse, err = r.tenants.prepare(cfg); err != nil {
			t.Fatal(err)
		}
		if got := time.UnixMilli(r.tenants.inUse.writtenAt).Year(); got != wantYear {
			t.Errorf("the file of %d counts as one of %d, want %d", year, got, wantYear)
		}
		os.MkdirAll(cfg.StateDir, 0o700)
		r.current.Store(cfg)
		r.save(true)
	}
	start("acme,1\n", 2020, 2020)
	start("acme,1\n", 2021, 2020)
	start("acme,1\n", 2022, 2020)
	start("acme,1\nbolt,2\n", 2023, 2023)
}

// TestReloadRefusesPlanWithoutNumber: such a plan would not count, and neither would its allow_from.
func TestReloadRefusesPlanWithoutNumber(t *testing.T) {
	dir, tenants := t.TempDir(), newTenants(zerolog.Nop())
	table := "name,id,plan\n"
	for i := 1; i < 300; i++ {
		table += fmt.Sprintf("t%d,%[1]d,deal%[1]d\n", i)
	}
	os.WriteFile(filepath.Join(dir, "tenants.csv"), []byte(table+"acme,300,gold\n"), 0o600)
	load := func(plans string) *config.Config {
		file := filepath.Join(dir, "lb.conf")
		os.WriteFile(file, fmt.Appendf(nil, "loadbalancer: {state_dir: %q, listeners: [{address: '127.0.0.1:0'}]}\ntenants: {directory: {file: tenants.csv}, plans: {%s}}\nservices: {s: {hosts: [a.test], domains: {d: {}}}}\n", dir, plans), 0o600)
		cfg, err := config.Load(file)
		if err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	first := load("free: {}")
	var err error
	if tenants.inUse, err = tenants.prepare(first); err != nil {
		t.Fatal(err)
	}
	if err := tenants.checkNewPlans(first, load("free: {}, deal1: {}")); err != nil {
		t.Errorf("a plan that has a number: %v", err)
	}
	_, _, err = tenants.prepareChange(&change{old: first, next: load("free: {}, gold: {allow_from: [10.0.0.0/8]}")})
	if !strings.Contains(fmt.Sprint(err), `cannot add plan "gold"`) {
		t.Errorf("a plan without a number: %v", err)
	}
}

// TestLostColumnWaits: an export without it would enable tenants, or end the limits and networks of their plans.
func TestLostColumnWaits(t *testing.T) {
	harness.Thorough(t)
	conf := strings.Replace(reloadConf, "tenants: {", "tenants: {plans: {gold: {allow_from: [10.0.0.0/8]}}, ", 1)
	r := newReloadFixture(t)
	f := func(nextConf, tenants, want string) {
		t.Helper()
		r.write("lb.conf", conf)
		r.write("tenants.csv", "name,id,active,plan\nacme.com,7,yes,gold\nbolt,8,no,\ncask,9,yes,other\n")
		if err := r.reload("test"); err != nil {
			t.Fatal(err)
		}
		r.write("lb.conf", nextConf)
		r.write("tenants.csv", tenants)
		if err := r.reload(causeFileChanged); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", tenants, err, want)
		}
		if err := r.reload("SIGHUP"); err != nil {
			t.Errorf("%q, at the request of an operator: %v", tenants, err)
		}
	}
	const active = `column "active", which restricts 1 of 3 tenants, such as "bolt"`
	f(conf, "name,id,plan\nacme.com,7,gold\nbolt,8,\ncask,9,\n", active)
	f(conf, "name,id,enabled,plan\nacme.com,7,yes,gold\nrenamed,8,no,\ncask,9,yes,\n", active)
	f(conf, "name,id,active\nacme.com,7,yes\nbolt,8,no\ncask,9,yes\n", `column "plan", which restricts 1 of 3 tenants, such as "acme.com"`)
	f(conf, "name,id,active,plan\nacme.com,7\nbolt,8\ncask,9\n", "")
	f(conf, "name,id,plan\nacme.com,7,gold\ncask,9,\n", "")                      // the disabled tenant goes too
	f(reloadConf, "name,id,active\nacme.com,7,yes\nbolt,8,no\ncask,9,yes\n", "") // the plan goes too
}

// TestCutLineWaits: a program that writes the file in place can stall or die within a line.
func TestCutLineWaits(t *testing.T) {
	harness.Thorough(t)
	r := newReloadFixture(t)
	const start, whole = "name,id,active\nacme.com,7,yes\ncask,9,yes\n", "bolt,1045,no\nother,10,yes\n"
	f := func(before, after, want string) {
		t.Helper()
		r.write("tenants.csv", start+before)
		if err := r.reload("test"); err != nil {
			t.Fatal(err)
		}
		r.write("tenants.csv", start+after)
		r.reload(causeFileChanged)
		if got := r.lastResult.Load(); !got.OK || (got.PendingChange == "") != (want == "") || !strings.Contains(got.PendingChange, want) {
			t.Errorf("%q: %+v, want %q", after, got, want)
		}
	}
	f(whole, "bolt,1045", "tenant bolt changes") // it would be enabled
	f(whole, "bolt,10", "tenant bolt changes")   // it would be the other one
	f(whole, "bolt,1045,no\nnew,10", "tenant new changes")
	f(whole, "bolt,1045,no", "")
	f(whole, whole+"new,11", "")
	f(whole, "bolt,1045,no\nother,10,no", "")
	f(whole, "other,10,yes\nbolt,1045\n", "")
	f("bolt,1045,no", "bolt,1045", "")
}
