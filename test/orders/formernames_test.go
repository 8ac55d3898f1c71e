package orders

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// renamed is a pair whose directory is a service. Both have cached the tenant acme with its key and its own host,
// and then the service has renamed it to apex.
type renamed struct {
	*fleet
	rows atomic.Pointer[map[string]string]
}

func startRenamed(t *testing.T) *renamed { return startRenamedAt(t, "eu", "eu") }

func startRenamedAt(t *testing.T, sites ...string) *renamed {
	harness.Thorough(t)
	t.Parallel()
	r := &renamed{fleet: newFleet(t, sites...)}
	r.set("acme", `{"id": 7}`)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if rows := r.rows.Load(); rows == nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else if row := (*rows)[req.URL.Path]; row != "" {
			fmt.Fprint(w, row)
		} else {
			http.NotFound(w, req)
		}
	}))
	t.Cleanup(s.Close)
	r.start()
	for _, b := range r.all {
		b.edit(t, "loadbalancer.conf", "{file: tenants.csv}", fmt.Sprintf(`{timeout: 5s, domain_column: cell,
    http: {url: "%s/tenants/{tenant}", keys_url: "%[1]s/keys/{sha256}", hosts_url: "%[1]s/hosts/{host}"}}
  unknown: refuse`, s.URL))
		b.edit(t, "loadbalancer.conf", `["*.app.test"]`, `["*.app.test", api.test]`)
	}
	for _, b := range r.all {
		b.expect(t, "other", "a")
	}
	r.expect(t, "a a a")
	r.set("apex", `{"id": 7}`)
	return r
}

// set gives the tenant a name and a row. Without a row, it is gone with its key and host.
func (r *renamed) set(name, row string) {
	rows := map[string]string{"/tenants/other": `{"id": 1}`}
	if row != "" {
		rows["/tenants/"+name] = row
		rows["/keys/"+hashOf("secret")] = fmt.Sprintf(`{"tenant": %q}`, name)
		rows["/hosts/shop.acme.test"] = fmt.Sprintf(`{"tenant": %q, "target": "%[1]s.app.test"}`, name)
	}
	r.rows.Store(&rows)
}

// expect checks the responses for the key, the own host and the former name.
func (r *renamed) expect(t *testing.T, want string) {
	t.Helper()
	for _, b := range r.all {
		got := strings.Join([]string{b.request("GET", "api.test", "/", "secret"), b.get("shop.acme.test"), b.get("acme.app.test")}, " ")
		if got != want {
			t.Errorf("the key, the own host and the former name get %q at %s, want %q", got, b.Name, want)
		}
	}
}

// TestRefreshAfterRename: keys and hosts follow, whichever name is refreshed.
func TestRefreshAfterRename(t *testing.T) {
	for _, name := range []string{"apex", "acme"} {
		t.Run(name, func(t *testing.T) {
			r := startRenamed(t)
			r.all[0].expect(t, "apex", "a")
			r.set("apex", `{"id": 7, "cell": "b"}`)
			r.all[0].must(t, "tenants refresh "+name)
			r.expect(t, "b b 403")
		})
	}
}

// TestResumeAfterRename: the place that was changed during a pause counts for all requests.
func TestResumeAfterRename(t *testing.T) {
	r := startRenamed(t)
	r.all[0].must(t, "tenants pause apex")
	r.set("apex", `{"id": 7, "cell": "b"}`)
	r.all[0].must(t, "tenants resume apex")
	r.expect(t, "b b 403")
}

// TestDeletionAfterRename: a former name in the cache is no tenant that has the ID.
func TestDeletionAfterRename(t *testing.T) {
	r := startRenamed(t)
	r.all[0].must(t, "tenants state apex read-only")
	r.set("apex", "")
	if out := r.all[0].must(t, "tenants remove apex"); strings.Contains(out, "loses nothing") {
		t.Error(out)
	}
	r.expect(t, "401 404 403")
	if out := r.all[1].must(t, "orders"); strings.Contains(out, "apex") {
		t.Errorf("orders are left:\n%s", out)
	}
}

// TestRefreshFindsNewName: the cache has just noted that the name is missing.
func TestRefreshFindsNewName(t *testing.T) {
	r := startRenamed(t)
	r.all[0].expect(t, "axis", "403")
	r.set("axis", `{"id": 7}`)
	for name, wantsWarning := range map[string]bool{"axis": false, "nobody": true} {
		if out := r.all[0].must(t, "tenants refresh "+name); strings.Contains(out, "neither the directory") != wantsWarning {
			t.Error(out)
		}
	}
}

// TestOrdersAfterNameChangedHands: they are for the tenant that has the name now, although both load balancers have cached the former one.
func TestOrdersAfterNameChangedHands(t *testing.T) {
	r := startRenamed(t)
	a, b := r.all[0], r.all[1]
	giveName := func(id int) {
		r.rows.Store(&map[string]string{"/tenants/other": `{"id": 1}`, "/tenants/apex": `{"id": 7}`, "/tenants/acme": fmt.Sprintf(`{"id": %d}`, id)})
	}
	giveName(8)
	a.must(t, "tenants state acme suspended")
	for _, at := range r.all {
		at.expect(t, "apex", "a")
		at.expect(t, "acme", "403")
	}
	a.must(t, "tenants state acme active")
	b.expect(t, "acme", "a")
	giveName(9)
	if lines := a.bill(t, "--tenant acme"); len(lines) > 0 {
		t.Errorf("the bill of a new tenant has %q", lines)
	}
	giveName(10)
	b.must(t, "tokens create usage --tenant acme")
	if out := a.must(t, "tokens list"); !strings.Contains(out, "acme (ID 10)") {
		t.Errorf("the token is for another tenant:\n%s", out)
	}
}

// TestOrderAfterNameChangedHandsInFile: the file is not loaded yet, or is held back.
func TestOrderAfterNameChangedHandsInFile(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	a := newFleet(t, "eu").start().all[0]
	path := filepath.Join(a.Dir, "tenants.csv")
	before, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	a.WriteFile(t, "tenants.csv", "name,id\nacme,1\nrenamed,2\nstate,20\npaused,3\nmoved,4\ntraced,5\ncut0,6\ncut1,7\ncut2,8\n")
	os.Chtimes(path, before.ModTime(), before.ModTime()) // some packages give all files one time
	a.must(t, "tenants state state suspended")
	a.expect(t, "state", "403")
	a.expect(t, "renamed", "a")

	a.must(t, "tenants pause paused")
	a.WriteFile(t, "tenants.csv", "name,id\nacme,1\nrenamed,2\nstate,20\npaused,30\n") // it loses more than max_shrink allows
	wantRefusal := func(name, id string) {
		t.Helper()
		if said, err := a.command(t, "tenants", "state", name, "suspended"); err == nil || !strings.Contains(said+err.Error(), "to the ID "+id) {
			t.Errorf("%s, %v", said, err)
		}
	}
	wantRefusal("paused", "30")
	a.must(t, "tenants resume paused --force")
	harness.Eventually(t, "the file in use is saved", func() bool {
		saved, _ := os.ReadFile(filepath.Join(a.state(), "last-tenants.csv"))
		return strings.Contains(string(saved), "renamed")
	})
	a.Kill()
	a.restart(t)
	wantRefusal("paused", "30")
	a.expect(t, "paused", "a")
	a.must(t, "tenants state renamed suspended")
	a.expect(t, "renamed", "403")

	a.WriteFile(t, "tenants.csv", "name,id\nacme,1\nacme,2\n")
	if said := a.must(t, "tenants state acme suspended"); !strings.Contains(said, "has a mistake") {
		t.Error(said)
	}

	a.WriteFile(t, "other.csv", "name,id\nacme,40\n")
	conf, _ := os.ReadFile(filepath.Join(a.Dir, "loadbalancer.conf"))
	a.WriteFile(t, "loadbalancer.conf", strings.Replace(string(conf), "tenants.csv", "other.csv", 1)+"mistake: true\n")
	wantRefusal("acme", "40")

	a.WriteFile(t, "tenants.csv", "name,id\nacme,50\n")
	for _, typo := range []string{"{fiel: tenants.csv}", "{file: tenant.csv}"} {
		a.WriteFile(t, "loadbalancer.conf", strings.Replace(string(conf), "{file: tenants.csv}", typo, 1))
		wantRefusal("acme", "50")
	}
}

// TestSuspensionInFileWaits: the next change could be held back, and the suspension with it.
func TestSuspensionInFileWaits(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	a := newFleet(t, "eu").start().all[0]
	a.edit(t, "tenants.csv", "name,id,plan\n", "name,id,plan,state\n")
	a.edit(t, "loadbalancer.conf", "{file: tenants.csv}", "{file: tenants.csv, state_column: state}")
	a.must(t, "tenants set acme --state suspended")
	a.expect(t, "acme", "403")
}

// TestOrderReachesPeerWithFormerTenant: only the load balancer that gets the order knows who has the name now.
func TestOrderReachesPeerWithFormerTenant(t *testing.T) {
	r := startRenamed(t)
	a := r.all[0]
	r.rows.Store(&map[string]string{"/tenants/other": `{"id": 1}`, "/tenants/apex": `{"id": 7}`, "/tenants/acme": `{"id": 8}`,
		"/keys/" + hashOf("secret"): `{"tenant": "apex"}`, "/hosts/shop.acme.test": `{"tenant": "apex", "target": "apex.app.test"}`})
	a.Stop()
	a.restart(t)
	a.must(t, "tenants state acme suspended")
	for _, at := range r.all {
		at.expect(t, "acme", "403")
		at.expect(t, "apex", "a")
	}
	r.expect(t, "a a 403") // the key and the host of the former tenant
}

// TestCutoverEndsAfterNameChangedHands: its ID says which tenant is meant, also if the cache has the next one.
func TestCutoverEndsAfterNameChangedHands(t *testing.T) {
	for _, name := range []string{"finish", "abort", "finish refreshed", "abort refreshed"} {
		t.Run(name, func(t *testing.T) {
			verb, _, isRefreshed := strings.Cut(name, " ")
			want := map[string]string{"finish": "b", "abort": "a"}[verb]
			r := startRenamed(t)
			a := r.all[0]
			r.set("acme", `{"id": 7}`)
			if err := a.post("/tenants/acme/cutover?to=b&id=the-cutover").err(); err != nil {
				t.Fatal(err)
			}
			r.rows.Store(&map[string]string{"/tenants/other": `{"id": 1}`, "/tenants/apex": `{"id": 7}`, "/tenants/acme": `{"id": 8}`})
			if isRefreshed {
				a.must(t, "tenants refresh acme")
			}
			for range 2 { // the first response can get lost
				if err := a.post("/tenants/acme/cutover/" + verb + "?id=the-cutover").err(); err != nil {
					t.Fatal(err)
				}
			}
			if out := a.must(t, "orders"); strings.Contains(out, "paused") {
				t.Fatalf("the tenant is still paused:\n%s", out)
			}
			a.expect(t, "apex", want)
		})
	}
}

// TestCutoverEndsAfterTenantHasGone: the next tenant with its name gets neither its place nor its state.
func TestCutoverEndsAfterTenantHasGone(t *testing.T) {
	for _, verb := range []string{"finish", "abort"} {
		t.Run(verb, func(t *testing.T) {
			r := startRenamed(t)
			a := r.all[0]
			r.set("acme", `{"id": 7}`)
			a.must(t, "tenants state acme suspended")
			if err := a.post("/tenants/acme/cutover?to=b&id=the-cutover").err(); err != nil {
				t.Fatal(err)
			}
			r.set("acme", "")
			a.must(t, "tenants refresh acme")
			if err := a.post("/tenants/acme/cutover/" + verb + "?id=the-cutover").err(); err != nil {
				t.Fatal(err)
			}
			r.set("acme", `{"id": 8}`)
			a.must(t, "tenants refresh acme")
			a.expect(t, "acme", "a")
		})
	}
}

// TestTokenNeedsDirectory: a token lasts, so the cache alone does not say whose it is.
func TestTokenNeedsDirectory(t *testing.T) {
	r := startRenamed(t)
	f := func(want int) {
		t.Helper()
		if got := r.all[0].post(fmt.Sprint("/tokens?tenant=acme&name=t", want)); got.status != want {
			t.Errorf("status %d, want %d", got.status, want)
		}
	}
	f(422) // the name is free
	r.set("acme", "no JSON")
	f(503)
	r.set("acme", `{"id": 8}`)
	f(201)
}

// TestDeletionOfEarlierID: the refusal does not advise to delete the next tenant with the name.
func TestDeletionOfEarlierID(t *testing.T) {
	r := startRenamed(t)
	r.set("acme", `{"id": 8}`)
	r.all[0].must(t, "tenants refresh acme")
	for id, want := range map[string]string{"7": "but tenant acme has the ID 8; nothing is deleted", "8": "the directory still has tenant acme"} {
		if got := r.all[0].api("DELETE", "/tenants/acme?id="+id); got.status != 409 || !strings.Contains(got.text, want) {
			t.Errorf("ID %s: %d %s", id, got.status, got.text)
		}
	}
}

// TestDeletionSparesEarlierTenantOfName: it is renamed, and Jetway has not seen its new name.
func TestDeletionSparesEarlierTenantOfName(t *testing.T) {
	for _, refreshes := range []bool{false, true} {
		t.Run(fmt.Sprint(refreshes), func(t *testing.T) {
			r := startRenamed(t)
			a, rows := r.all[0], map[string]string{"/tenants/other": `{"id": 1}`, "/tenants/apex": `{"id": 7}`}
			r.set("acme", `{"id": 7}`)
			a.must(t, "tenants state acme suspended")
			withNext := maps.Clone(rows)
			withNext["/tenants/acme"] = `{"id": 8}`
			r.rows.Store(&withNext)
			a.must(t, "tenants refresh acme")
			a.get("acme.app.test")
			if r.rows.Store(&rows); refreshes {
				a.must(t, "tenants refresh acme")
				if got := a.api("DELETE", "/tenants/acme"); got.status != 409 || !strings.Contains(got.text, "[7 8]") {
					t.Errorf("without a cached tenant: %d %s", got.status, got.text)
				}
			} else if out := a.must(t, "tenants remove acme -o json"); !strings.Contains(out, `"id": 8`) || !strings.Contains(out, "acme?id=7") {
				t.Error(out)
			}
			if refreshes {
				a.must(t, "tenants remove acme --id 8")
			}
			for _, b := range r.all {
				if out := b.must(t, "tenants remove acme -o json"); strings.Contains(out, `"id"`) || !strings.Contains(out, "acme --id 7") {
					t.Errorf("a repeat at %s: %s", b.Name, out)
				}
			}
			a.expect(t, "apex", "403")
		})
	}
}

// TestDeletionSparesRenamedTenantAtAllSites: they share a directory, and each has cached other parts of it.
func TestDeletionSparesRenamedTenantAtAllSites(t *testing.T) {
	for _, scene := range []string{"the other site knows the new name", "the other site has missed the next tenant", "a repeat without the ID"} {
		t.Run(scene, func(t *testing.T) {
			r := startRenamedAt(t, "eu", "us")
			near, far, rows := r.all[0], r.all[1], *r.rows.Load()
			r.set("acme", `{"id": 7}`)
			near.must(t, "tenants state acme suspended")
			switch r.rows.Store(&rows); scene {
			case "the other site knows the new name":
				far.expect(t, "apex", "403")
			case "a repeat without the ID":
				near.must(t, "tenants remove acme --id 8")
			default:
				r.set("acme", `{"id": 8}`)
				r.cut(harness.Closed, near, far)
				near.command(t, "tenants", "refresh", "acme")
				r.rows.Store(&rows)
				r.heal()
			}
			near.must(t, "tenants remove acme")
			near.must(t, "tenants state other suspended")
			r.rows.Store(&map[string]string{"/tenants/apex": `{"id": 7}`})
			near.must(t, "tenants remove other")
			harness.Eventually(t, "the other site has followed both", func() bool { return !strings.Contains(far.api("GET", "/orders").text, `"other"`) })
			r.settle()
			for _, b := range r.all {
				b.expect(t, "apex", "403")
			}
		})
	}
}

// TestDeletionSaysWhomItFound: a typo must not look like a success.
func TestDeletionSaysWhomItFound(t *testing.T) {
	r := startRenamed(t)
	r.set("acme", "")
	if out := r.all[0].must(t, "tenants remove acmee"); !strings.Contains(out, "knows no tenant with this name") {
		t.Errorf("a typo gets %q", out)
	}
	if out := r.all[0].must(t, "tenants remove acme -o json"); !strings.Contains(out, `"id": 7`) || strings.Contains(out, "notes") {
		t.Errorf("the right name gets %q", out)
	}
}

// TestUpgradeKeepsKeysAndHosts: the new process serves them without the directory.
func TestUpgradeKeepsKeysAndHosts(t *testing.T) {
	r := startRenamed(t)
	r.rows.Store(nil)
	r.all[0].upgrade(t)
	r.expect(t, "a a a")
}

// TestNewLoginServesNoInactiveTenant: it empties the cache, and tenants that cannot be looked up are served here.
func TestNewLoginServesNoInactiveTenant(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer good" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, `{"id": 7, "active": false}`)
	}))
	t.Cleanup(s.Close)
	b := newFleet(t, "").start().all[0]
	b.edit(t, "loadbalancer.conf", "{file: tenants.csv}", fmt.Sprintf(`{timeout: 5s, http: {url: "%s/{tenant}", keys_url: "%[1]s/{sha256}", token: good}}`, s.URL))
	b.expect(t, "acme", "403")
	b.edit(t, "loadbalancer.conf", "token: good", "token: bad")
	b.upgrade(t)
	b.expect(t, "acme", "503")
	b.expect(t, "other", "a")
}
