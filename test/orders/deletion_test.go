package orders

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// directory is a kind of tenant directory. It has the tenant other, and at first acme with the ID 7, a key and an own host.
type directory struct {
	config string
	files  map[string]string
	// remove takes acme out; nil: "tenants remove" does. add adds a new acme, with the key "new".
	remove, add func(b *balancer)
	fill        func(b *balancer) // only for the store
	ids         [2]string         // in the bill
}

func hashOf(key string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(key))) }

func directories() map[string]func(t *testing.T) directory {
	const host, keys = "shop.acme.test=acme.app.test", "tenant,sha256\n"
	appendKey := func(t *testing.T, b *balancer) {
		old, _ := os.ReadFile(filepath.Join(b.Dir, "api-keys.csv"))
		b.WriteFile(t, "api-keys.csv", string(old)+"acme,"+hashOf("new")+"\n")
		b.must(t, "reload")
	}
	csv := func(content, flags string, ids ...string) func(*testing.T) directory {
		return func(t *testing.T) directory {
			return directory{config: "file: tenants.csv", files: map[string]string{"tenants.csv": content, "api-keys.csv": keys + "acme," + hashOf("old") + "\n"}, ids: [2]string(ids),
				add: func(b *balancer) { b.must(t, "tenants add acme --plan small "+flags); appendKey(t, b) }}
		}
	}
	service := func(id string) func(*testing.T) directory {
		return func(t *testing.T) directory {
			const ofAcme = `{"tenant": "acme"}` // the row of the old key is forgotten, and stays
			var rows atomic.Pointer[map[string]string]
			set := func(more map[string]string) {
				more["/tenants/other"] = `{"id": 1}`
				rows.Store(&more)
			}
			set(map[string]string{"/tenants/acme": `{"id": 7, "plan": "small"}`, "/keys/" + hashOf("old"): ofAcme, "/hosts/shop.acme.test": `{"tenant": "acme", "target": "acme.app.test"}`})
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if row := (*rows.Load())[r.URL.Path]; row != "" {
					fmt.Fprint(w, row)
				} else {
					http.NotFound(w, r)
				}
			}))
			t.Cleanup(s.Close)
			return directory{config: fmt.Sprintf(`negative_ttl: 1ms, timeout: 5s, http: {url: "%s/tenants/{tenant}", keys_url: "%[1]s/keys/{sha256}", hosts_url: "%[1]s/hosts/{host}"}`, s.URL),
				ids: [2]string{"7", id}, remove: func(*balancer) { set(map[string]string{"/keys/" + hashOf("old"): ofAcme}) }, add: func(*balancer) {
					set(map[string]string{"/tenants/acme": `{"id": ` + id + `, "plan": "small"}`, "/keys/" + hashOf("new"): ofAcme, "/keys/" + hashOf("old"): ofAcme})
				}}
		}
	}
	return map[string]func(*testing.T) directory{
		"CSV":             csv("name,id,plan,hosts\nother,1\nacme,7,small,"+host+"\n", "", "7", "8"),
		"CSV, same ID":    csv("name,id,plan,hosts\nother,1\nacme,7,small,"+host+"\n", "--id 7", "7", "7"),
		"CSV without IDs": csv("name,plan,hosts\nother\nacme,small,"+host+"\n", "", "", ""),
		"HTTP":            service("8"),
		"HTTP, same ID":   service("7"),
		"store": func(t *testing.T) directory {
			take := func(b *balancer, lines, key string) {
				b.WriteFile(t, "new.csv", "name,id,plan,hosts\n"+lines)
				b.WriteFile(t, "api-keys.csv", keys+"acme,"+hashOf(key)+"\n")
				b.must(t, "tenants import new.csv")
			}
			return directory{config: "store: true", ids: [2]string{"7", "8"}, fill: func(b *balancer) { take(b, "other,1,basic\nacme,7,small,"+host+"\n", "old") },
				add: func(b *balancer) { take(b, "acme,8,small\n", "new") }}
		},
		"YAML without IDs": func(t *testing.T) directory {
			const other = "- {name: other}\n- {name: more}\n"
			return directory{config: "file: tenants.yaml", files: map[string]string{"tenants.yaml": other + "- {name: acme, plan: small, hosts: " + host + "}\n", "api-keys.csv": keys + "acme," + hashOf("old") + "\n"},
				remove: func(b *balancer) { b.WriteFile(t, "tenants.yaml", other) },
				add: func(b *balancer) {
					b.WriteFile(t, "tenants.yaml", other+"- {name: acme, plan: small}\n")
					appendKey(t, b)
				}}
		},
		"PostgreSQL with a keys file": func(t *testing.T) directory {
			harness.Thorough(t)
			db := harness.StartPostgres(t)
			db.Exec(t, "CREATE TABLE t (id int, name text, host text); INSERT INTO t VALUES (1, 'other', ''), (7, 'acme', 'shop.acme.test')")
			return directory{config: fmt.Sprintf(`negative_ttl: 1ms, timeout: 5s, keys_file: api-keys.csv, sql: {driver: postgres, dsn: "postgres://jetway@127.0.0.1:%d/postgres?sslmode=disable",
    query: "SELECT id, true, 'small' FROM t WHERE name = ?", hosts_query: "SELECT name, 'acme.app.test' FROM t WHERE host = ?"}`, db.Port),
				files: map[string]string{"api-keys.csv": keys + "acme," + hashOf("old") + "\n"}, ids: [2]string{"7", "8"},
				remove: func(*balancer) { db.Exec(t, "DELETE FROM t WHERE id = 7") },
				add:    func(b *balancer) { db.Exec(t, "INSERT INTO t VALUES (8, 'acme', '')"); appendKey(t, b) }}
		},
	}
}

func (b *balancer) bill(t *testing.T, flags string) (lines []string) {
	t.Helper()
	id := 0
	for line := range strings.Lines(b.must(t, "usage -o csv "+flags)) {
		if cells := strings.Split(strings.TrimSpace(line), ","); cells[0] == "tenant" {
			id = slices.Index(cells, "tenant_id")
		} else if len(cells) > 10 && cells[0] != "" && cells[0] != "other" {
			lines = append(lines, strings.Join([]string{cells[0], cells[6], cells[id], cells[id+1]}, " "))
		}
	}
	return lines
}

func (b *balancer) metric(name string) string {
	_, rest, _ := strings.Cut(b.admin("GET", "/metrics").text, "\n"+name+" ")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// TestDeletion: a name that returns inherits nothing, with every kind of directory.
func TestDeletion(t *testing.T) {
	harness.Thorough(t)
	for name, open := range directories() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := open(t)
			var served atomic.Int64
			member := harness.StartMember(t, "a", func(c *harness.MemberConn, r *harness.Request) {
				body, header := fmt.Sprint("page ", served.Add(1)), "Cache-Control: public, max-age=3600"
				if strings.Contains(r.Line, "/login") {
					header = "Set-Cookie: JSESSIONID=abcdefgh12345678"
				}
				c.Send(fmt.Sprintf("HTTP/1.1 200 OK\r\n%s\r\nContent-Length: %d\r\n\r\n%s", header, len(body), body))
			})
			b := newFleet(t, "").all[0]
			options := []harness.Option{harness.Unready()}
			for name, content := range d.files {
				options = append(options, harness.WithFile(name, content))
			}
			b.Start(fmt.Sprintf(`loadbalancer:
  apply_large_changes: true
  tracing: {endpoint: "http://%s", sample: 0%%}
membership: {static: [{id: a1, domain: a, host: 127.0.0.1, http: %[2]d}, {id: a2, domain: a, host: 127.0.0.1, http: %s}, {id: b1, domain: b, host: 127.0.0.1, http: %[2]d}]}
tenants:
  directory: {max_shrink: 100%%, %[4]s}
  own_hosts: {proof: false}
  unknown: refuse
  identify: [{api_key: {}}, {host: "{tenant}.app.test"}]
  plans: {basic: {}, small: {daily_quota: {requests: 3}}}
services:
  defaults: {credential: optional}
  app: {hosts: ["*.app.test"], cache: true, health: {type: none}, affinity: {mode: learn}, domains: {a: {}, b: {tenant_range: none}}}
`, b.HTTP, member.Port, harness.StartRelay(t, harness.Loopback(member.Port)).Addr[len("127.0.0.1:"):],
				d.config), options...)
			if b.AwaitReady(); d.fill != nil {
				d.fill(b)
			}
			expect := func(what, got, want string) {
				t.Helper()
				if !strings.Contains(got, want) {
					t.Fatalf("%s: got %q, want %q", what, got, want)
				}
			}
			withKey := func(path, key string) string { return b.request("GET", "acme.app.test", path, key) }
			expect("another tenant", b.request("GET", "other.app.test", "/login", ""), "page")
			expect("the own host", b.request("GET", "shop.acme.test", "/login", "old"), "page")
			cached := withKey("/", "old")
			expect("the cache", withKey("/", "old"), cached)
			expect("the quota", withKey("/", "old"), "429")
			expect("sessions", b.metric("jetway_sessions_tenants"), "2")
			for _, line := range []string{"move acme --to b", "tenants trace acme", "block 192.0.2.1 --for 1h --tenant acme", "tenants state acme suspended"} {
				b.must(t, line)
			}
			if d.fill == nil {
				r := b.api("DELETE", "/tenants/acme")
				expect("while the directory has it", fmt.Sprint(r.status, strings.Contains(r.text, "still has tenant acme")), "409 true")
			}
			if d.remove != nil {
				d.remove(b)
			}
			b.must(t, "tenants remove acme")
			expect("the old key", withKey("/", "old"), "401")
			d.add(b)

			for i := range 2 {
				if out := b.must(t, "orders"); strings.Contains(out, "acme") {
					t.Errorf("orders are left:\n%s", out)
				}
				var v struct {
					Quotas   []struct{ Used int }
					LastHour struct{ Requests int } `json:"last_hour"`
				}
				if json.Unmarshal([]byte(b.api("GET", "/tenants/acme").text), &v); len(v.Quotas) != 1 || v.Quotas[0].Used != 2*i || v.LastHour.Requests != 0 {
					t.Errorf("round %d: the new tenant has %+v", i, v)
				}
				expect("the old key", withKey("/", "old"), "401")
				expect("the own host", b.get("shop.acme.test"), "404")
				if i == 1 {
					break
				}
				harness.Eventually(t, "its sessions and responses are gone", func() bool {
					return b.metric("jetway_sessions_tenants") == "1" && b.metric("jetway_cache_entries") == "0"
				})
				if got := withKey("/", "new"); got == cached || !strings.HasPrefix(got, "page") {
					t.Errorf("the new tenant gets %q", got)
				}
				withKey("/", "new")
				b.Stop()
				b.restart(t)
			}
			old, next := "acme 3 "+d.ids[0]+" small", "acme 2 "+d.ids[1]+" small"
			expect("the bill", fmt.Sprint(b.bill(t, "")), fmt.Sprint([]string{old, next}))
			expect("the bill of the new tenant", fmt.Sprint(b.bill(t, "--tenant acme")), fmt.Sprint([]string{next}))
			expect("the rest of the quota", withKey("/", "new")+withKey("/", "new"), "429")
		})
	}
}

// TestDeletionOfFormerName: the directory lacks that name too, and the cache has forgotten the new one.
func TestDeletionOfFormerName(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	for _, sign := range []string{"requests", "quota", "orders"} {
		t.Run(sign, func(t *testing.T) {
			var name atomic.Value
			var isBroken atomic.Bool
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != name.Load() {
					http.NotFound(w, r)
				} else if isBroken.Load() {
					w.WriteHeader(500)
				} else {
					fmt.Fprintf(w, `{"id": 7, "plan": %q}`, sign)
				}
			}))
			t.Cleanup(s.Close)
			member := harness.StartMember(t, "a", func(c *harness.MemberConn, _ *harness.Request) {
				c.Send("HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\na")
			})
			b := newFleet(t, "").all[0]
			b.Start(fmt.Sprintf(`
tenants: {directory: {timeout: 5s, http: {url: "%s/{tenant}"}}, identify: [{host: "{tenant}.app.test"}], plans: {requests: {}, orders: {}, quota: {monthly_quota: {requests: 9}}}}
services: {app: {hosts: ["*.app.test"], health: {type: none}, members: [%q]}}
`, s.URL, harness.Loopback(member.Port)), harness.Unready())
			b.AwaitReady()
			name.Store("/acme")
			b.expect(t, "acme", "a")
			name.Store("/apex")
			if sign == "orders" {
				b.must(t, "tenants state apex suspended")
			} else {
				b.expect(t, "apex", "a")
			}
			if sign == "quota" {
				b.Stop()
				isBroken.Store(true) // so that the start caches nothing
				b.restart(t)
			} else {
				isBroken.Store(true)
				b.edit(t, "loadbalancer.conf", `/{tenant}"`, `/{tenant}?v=2"`) // a new cache
			}
			if r := b.api("DELETE", "/tenants/acme"); r.status != 503 {
				t.Errorf("while the lookup of the new name fails: %d %s", r.status, r.text)
			}
			isBroken.Store(false)
			if r := b.api("DELETE", "/tenants/acme"); !strings.Contains(r.text, "tenant apex has an ID that this name had, and loses nothing") {
				t.Errorf("%d %s", r.status, r.text)
			}
			if sign == "orders" {
				b.expect(t, "apex", "403")
			}
		})
	}
}

// TestDeletionReachesAll: also one that was away with its old files, and another site. A stopped Jetway deletes at its start.
func TestDeletionReachesAll(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := newFleet(t, "eu", "eu", "us").start()
	a, b, far := f.all[0], f.all[1], f.all[2]
	far.edit(t, "tenants.csv", "state,2\n", "local,2\n") // another tenant with the same number
	for _, name := range []string{"acme", "state", "moved"} {
		a.must(t, "tenants state "+name+" suspended")
	}
	far.must(t, "tenants state local suspended")
	a.edit(t, "tenants.csv", "moved,4\n", "") // it is only missing
	b.KillAll()
	a.Stop()
	a.must(t, "tenants remove acme")
	a.must(t, "tenants remove state")
	a.must(t, "tenants add acme --plan basic --id 30")
	a.restart(t)
	a.expect(t, "acme", "a")
	b.restart(t)
	f.settle()
	for _, lb := range f.all {
		harness.Eventually(t, lb.Name+" has only the orders of the others", func() bool {
			out := lb.api("GET", "/orders").text
			return !strings.Contains(out, `"acme"`) && !strings.Contains(out, `"tenant": "state"`) && strings.Contains(out, `"moved"`)
		})
		if got := lb.request("GET", "acme.app.test", "/", key(1)); got != "401" {
			t.Errorf("at %s, the old key gets %s", lb.Name, got)
		}
	}
	far.expect(t, "local", "403")
	if out, _ := b.command(t, "status"); !strings.Contains(out, "older than the deletion") {
		t.Errorf("the status does not name the old file:\n%s", out)
	}
	a.must(t, "tenants state acme suspended")
	a.KillAll()
	a.restart(t)
	f.settle()
	a.expect(t, "acme", "403")
}

// TestDeletionEndsKeysOfOnePeer: a key that only an absent peer had does not count for the next tenant with the name.
func TestDeletionEndsKeysOfOnePeer(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	for _, c := range []struct {
		id           string
		whileStopped bool // the peer gets the new tenants file
	}{{"30", false}, {"30", true}, {"1", false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			f, a, b := startPair(t)
			addKey := func() string { return regexp.MustCompile(`jw_\S+`).FindString(b.must(t, "tenants key add acme")) }
			old := addKey()
			b.KillAll()
			a.must(t, "tenants remove acme")
			a.must(t, "tenants add acme --plan basic --id "+c.id)
			if !c.whileStopped {
				b.restart(t)
				f.settle()
			}
			next, _ := os.ReadFile(filepath.Join(a.Dir, "tenants.csv"))
			if b.WriteFile(t, "tenants.csv", string(next)); c.whileStopped {
				b.restart(t)
				f.settle()
			}
			fresh := addKey()
			b.must(t, "reload")
			for key, want := range map[string]string{old: "401", fresh: "a"} {
				if got := b.request("GET", "acme.app.test", "/", key); got != want {
					t.Errorf("a key gets %s, want %s", got, want)
				}
			}
		})
	}
}

// TestRenameKeepsBillsApart: one reload gives a tenant another name, and its name to a new one.
func TestRenameKeepsBillsApart(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := newFleet(t, "eu")
	f.moreTenants = "small0,20,small\n"
	a := f.start().all[0]
	oldKey, newKey := key(0)+"small0", key(0)+"namesake"
	send := func(name, key string, n int) (served int) {
		for range n {
			if a.request("GET", name+".app.test", "/", key) == "a" {
				served++
			}
		}
		return served
	}
	send("small0", oldKey, 7)
	a.WriteFile(t, "api-keys.csv", "tenant,sha256\nsmall0,"+hashOf(newKey)+"\nsmall1,"+hashOf(oldKey)+"\n"+strings.Join(func() (lines []string) {
		for n := range keyCount {
			lines = append(lines, "acme,"+hashOfKey(n))
		}
		return lines
	}(), "\n"))
	a.edit(t, "tenants.csv", "small0,20,small\n", "small1,20,small\nsmall0,21,small\n")
	if renamed, fresh := send("small1", oldKey, 5), send("small0", newKey, 12); renamed != 3 || fresh != 10 {
		t.Errorf("the quotas admit %d and %d requests", renamed, fresh)
	}
	for flags, want := range map[string]string{"": "[small0 7 20 small small0 10 21 small small1 3 20 small]", "--tenant small0": "[small0 10 21 small]", "--tenant small1": "[small0 7 20 small small1 3 20 small]"} {
		if got := fmt.Sprint(a.bill(t, flags)); got != want {
			t.Errorf("usage %s = %s, want %s", flags, got, want)
		}
	}
}

// TestDeletionByID: a repeat spares the next tenant with the name, and an older file does not give the name back.
func TestDeletionByID(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := newFleet(t, "eu").start()
	b := f.all[0]
	older, _ := os.ReadFile(filepath.Join(b.Dir, "tenants.csv"))
	b.edit(t, "tenants.csv", "acme,1\n", "")
	b.must(t, "tenants remove acme --id 991")
	if b.edit(t, "tenants.csv", "state,2\n", "acme,1\nstate,2\n"); b.request("GET", "acme.app.test", "/", key(1)) != "a" {
		t.Error("a mistyped ID has ended the keys of the name")
	}
	b.must(t, "tenants remove acme --id 1")
	b.must(t, "tenants add acme --plan basic --id 30")
	if out := b.must(t, "tenants show acme -o json"); !strings.Contains(out, `"id": 30`) {
		t.Errorf("the new tenant is not in use: %s", out)
	}
	if out, err := b.command(t, "tenants", "remove", "acme", "--id", "1"); err == nil || !strings.Contains(out, "has the ID 30") {
		t.Errorf("a repeat: %v %s", err, out)
	}
	b.must(t, "tenants state state suspended")
	b.edit(t, "tenants.csv", "state,2\n", "")
	if b.must(t, "tenants remove state --id 2"); strings.Contains(b.api("GET", "/orders").text, "suspended") {
		t.Error("a tenant whose line an editor has removed keeps its orders")
	}
	b.edit(t, "loadbalancer.conf", "apply_large_changes: true", "apply_large_changes: false")
	b.WriteFile(t, "tenants.csv", string(older))
	harness.Eventually(t, "the older file waits", func() bool { return strings.Contains(b.api("GET", "/overview").text, "older copy") })
}

// TestDeletionByIDAtOtherSite: there, too, it is for no other tenant that is missing under the name.
func TestDeletionByIDAtOtherSite(t *testing.T) {
	harness.Thorough(t)
	t.Parallel()
	f := newFleet(t, "eu", "us").start()
	near, far := f.all[0], f.all[1]
	for _, name := range []string{"state", "moved"} {
		near.must(t, "tenants state "+name+" suspended")
	}
	for _, b := range f.all {
		b.edit(t, "tenants.csv", "state,2\npaused,3\nmoved,4\n", "paused,3\n")
	}
	if out := near.must(t, "tenants remove state --id 99"); !strings.Contains(out, "state --id 2") {
		t.Errorf("a mistyped ID gets %q", out)
	}
	for _, name := range []string{"moved", "nobody"} {
		if out, err := near.command(t, "tenants", "remove", name, "--id", "2"); err == nil || !strings.Contains(out, "knows as tenant state") {
			t.Errorf("%s with the ID of another missing tenant: %v %s", name, err, out)
		}
	}
	far.edit(t, "tenants.csv", "traced,5\n", "traced,55\n")
	far.must(t, "tenants state traced suspended")
	far.edit(t, "tenants.csv", "traced,55\n", "")
	near.must(t, "tenants remove traced --id 5")
	near.must(t, "tenants remove moved --id 4")
	harness.Eventually(t, "the other site has followed both", func() bool { return !strings.Contains(far.api("GET", "/orders").text, `"moved"`) })
	f.settle()
	for _, b := range f.all {
		b.edit(t, "tenants.csv", "paused,3\n", "paused,3\nstate,2\n")
		b.expect(t, "state", "403")
	}
	far.edit(t, "tenants.csv", "paused,3\n", "paused,3\ntraced,55\n")
	far.expect(t, "traced", "403")
}
