package signup

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// TestLifeOfTenant: after each call, the first request gets the new result at both load balancers.
func TestLifeOfTenant(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{})
	a, b := all[0], all[1]
	expect(t, all, "acme.app.test", "", "403")
	r := a.must(t, "POST", "/tenants", `{"name": "Acme", "plan": "GOLD", "hosts": [{"host": "shop.acme.example", "target": "acme.app.test"}]}`)
	key := b.must(t, "POST", "/tenants/acme/keys", `{"name": "billing"}`)
	first := fmt.Sprint("shared acme ", r.ID)
	expect(t, all, "acme.app.test", key.Key, first)
	expect(t, all, "shop.acme.example", "", first)

	b.must(t, "PATCH", "/tenants/acme", `{"state": "suspended", "domain": "private"}`)
	expect(t, all, "shop.acme.example", "", "403")
	for range 2 {
		a.must(t, "PATCH", "/tenants/acme", `{"name": "zed"}`)
	}
	next := b.must(t, "POST", "/tenants", `{"name": "acme"}`)
	expect(t, all, "acme.app.test", "", fmt.Sprint("shared acme ", next.ID))
	expect(t, all, "acme.app.test", key.Key, "400")
	expect(t, all, "zed.app.test", "", "403")
	if v := b.must(t, "GET", "/tenants/zed", ""); v.ID != r.ID || v.State != "suspended" || v.From != "operator" {
		t.Errorf("after the rename: %s", v.text)
	}
	a.must(t, "POST", "/tenants/zed/state", `{"state": "active"}`)
	expect(t, all, "shop.acme.example", key.Key, fmt.Sprint("private zed ", r.ID))

	for range 2 {
		b.must(t, "DELETE", "/tenants/zed/keys/"+key.SHA256, "")
	}
	expect(t, all, "zed.app.test", key.Key, "401")
	key = a.must(t, "POST", "/tenants/zed/keys", "")
	a.must(t, "PATCH", "/tenants/zed", `{"state": "read-only"}`)
	if unset := a.call("DELETE", "/tenants/zed?id=0", ""); unset.status != 422 || unset.Field != "id" {
		t.Errorf("a deletion with the ID 0: %s", unset.text)
	}
	a.must(t, "DELETE", "/tenants/zed", "")
	expect(t, all, "zed.app.test", "", "403")
	expect(t, all, "shop.acme.example", "", "404")
	if again := b.call("POST", "/tenants", fmt.Sprintf(`{"name": "zed", "id": %d}`, r.ID)); again.status != 409 || again.Field != "id" {
		t.Errorf("the ID of a deleted tenant: %s", again.text)
	}
	if again := b.must(t, "POST", "/tenants", `{"name": "zed", "id": 900}`); again.State != "active" {
		t.Errorf("the name of a deleted tenant: %s", again.text)
	}
	for _, lb := range all {
		lb.KillAll()
	}
	for _, lb := range all {
		lb.StartAgain(t)
	}
	settle(t, all...)
	expect(t, all, "zed.app.test", "", "private zed 900")
	expect(t, all, "zed.app.test", key.Key, "401")
}

// TestRaces: two load balancers give a name to one caller only, and If-Match loses no update.
func TestRaces(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{})
	all[0].must(t, "POST", "/tenants", `{"name": "shared"}`)
	var created, changed, doubts atomic.Int64
	var callers sync.WaitGroup
	for i := range 6 {
		callers.Go(func() {
			for n := range 5 {
				b := all[i%2]
				r := b.call("POST", "/tenants", fmt.Sprintf(`{"name": "n%d"}`, n))
				if r.status == 201 {
					created.Add(1)
				}
				seen := b.call("GET", "/tenants/shared", "")
				count := strings.Count(seen.text, `"id-`)
				ids := `"id-0"`
				for k := range count {
					ids += fmt.Sprintf(`, "id-%d"`, k+1)
				}
				patch := b.call("PATCH", "/tenants/shared", `{"issuer_ids": [`+ids+`]}`, "If-Match", seen.ETag)
				if patch.status == 200 {
					changed.Add(1)
				}
				if r.status != 201 && r.status != 409 || patch.status != 200 && patch.status != 412 {
					t.Errorf("%s\n%s", r.text, patch.text)
				}
				doubts.Add(int64(len(r.Lacking) + len(patch.Lacking)))
			}
		})
	}
	callers.Wait()
	settle(t, all...)
	has := strings.Count(all[1].call("GET", "/tenants/shared", "").text, `"id-`)
	if doubts.Load() == 0 && (created.Load() != 5 || changed.Load() != int64(has) || has < 5) {
		t.Errorf("5 names were given %d times; %d updates were confirmed, and %d count", created.Load(), changed.Load(), has)
	}
}

func TestRefusalsAndRepeats(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	b := start(t, 1, options{})[0]
	const first = `{"name": "acme", "issuer_ids": ["org_1"],
		"hosts": [{"host": "shop.example", "target": "{tenant}.app.test/shop"}]}`
	b.must(t, "POST", "/tenants", first, "Idempotency-Key", "first")
	b.must(t, "POST", "/tenants", `{"name": "vip", "id": 7}`)
	before := b.must(t, "GET", "/stored-tenants", "").text
	for _, c := range []struct {
		request, body string
		status        int
		field, header string
	}{
		{"POST /tenants", first, 200, "", "Idempotency-Key first"},
		{"POST /tenants", `{"name": "b"}`, 422, "Idempotency-Key", "Idempotency-Key first"},
		{"POST /tenants", `{"name": "vip", "id": 7}`, 200, "", ""},
		{"POST /tenants", `{"name": "acme"}`, 409, "name", "Idempotency-Key second"},
		{"POST /tenants", `{"name": "ACME"}`, 409, "name", ""},
		{"POST /tenants", `{"name": "vip", "id": 8}`, 409, "name", ""},
		{"POST /tenants", `{"name": "b", "id": 7}`, 409, "id", ""},
		{"POST /tenants", `{"name": "b", "dry_run": true}`, 200, "", ""},
		{"POST /tenants", `{}`, 422, "name", ""},
		{"POST /tenants", `{"name": "\u212a"}`, 422, "name", ""},
		{"POST /tenants", `{"name": "<b>"}`, 422, "name", ""},
		{"POST /tenants", `{"name": "known"}`, 422, "name", ""},
		{"POST /tenants", `{"name": "b", "id": -1}`, 422, "id", ""},
		{"POST /tenants", `{"name": "b", "plan": "gld"}`, 422, "plan", ""},
		{"POST /tenants", `{"name": "b", "domain": "nowhere"}`, 422, "domain", ""},
		{"POST /tenants", `{"name": "b", "state": "closed"}`, 422, "state", ""},
		{"POST /tenants", `{"name": "b", "settings": {"allow_from": ["x"]}}`, 422, "settings", ""},
		{"POST /tenants", `{"name": "b", "settings": {"daily_quota": {"requests": 1, "service": "ap"}}}`, 422, "settings.daily_quota.service", ""},
		{"PATCH /tenants/acme", `{"settings": {"monthly_quota": {"service": "ap"}}}`, 422, "settings.monthly_quota.service", ""},
		{"PATCH /tenants/acme", `{"settings": {"minute_quota": {"amounts": {"cost": 1, "tokens": 5}}}}`, 422, "settings.minute_quota.amounts", ""},
		{"POST /tenants", `{"name": "b", "issuer_ids": ["org_1"]}`, 409, "issuer_ids", ""},
		{"POST /tenants", `{"name": "b", "hosts": [{"host": "SHOP.example.", "target": "b.app.test"}]}`, 409, "hosts", ""},
		{"POST /tenants", `{"name": "b", "hosts": [{"host": "b.example", "target": "acme.app.test"}]}`, 422, "hosts[0]", ""},
		{"POST /tenants", `{"name": "b", "hosts": [{"host": "acme.app.test", "target": "b.app.test"}]}`, 422, "hosts[0]", ""},
		{"PUT /tenants/vip/hosts/v.example", `{"target": "elsewhere.test"}`, 422, "target", ""},
		{"PUT /tenants/vip/hosts/v.example", `{"target": "vip.app.test/../x"}`, 422, "target", ""},
		{"PUT /tenants/vip/hosts/*.example", `{"target": "vip.app.test"}`, 422, "host", ""},
		{"PUT /tenants/acme/hosts/shop.example", `{"target": "acme.app.test/shop"}`, 200, "", ""},
		{"DELETE /tenants/vip/hosts/shop.example", ``, 200, "", ""},
		{"PATCH /tenants/acme", `{"name": "vip"}`, 409, "name", ""},
		{"PATCH /tenants/vip", `{"name": "other"}`, 409, "name", ""},
		{"PATCH /tenants/acme", `{"id": 3}`, 422, "id", ""},
		{"PATCH /tenants/acme", `{"plan": "gold"}`, 412, "", `If-Match "0"`},
		{"PATCH /tenants/nobody", `{"plan": "gold"}`, 404, "", ""},
		{"POST /tenants/acme/state", `{"state": "suspended"}`, 412, "", `If-Match "0"`},
		{"POST /tenants/acme/pause", ``, 200, "", ""},
		{"PATCH /tenants/acme", `{"name": "paused"}`, 409, "name", ""},
		{"POST /tenants/acme/resume", ``, 200, "", ""},
		{"DELETE /tenants/acme", ``, 412, "", `If-Match "0"`},
		{"POST /tenants/acme/keys", `{"name": "=cmd()"}`, 422, "name", ""},
		{"POST /tenants/acme/keys", `{"sha256": "jw_secret"}`, 422, "sha256", ""},
		{"DELETE /tenants/acme/keys/" + strings.Repeat("1", 64), ``, 404, "", ""},
		{"GET /tenants?state=closed", ``, 400, "state", ""},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		if r := b.call(method, path, c.body, strings.Fields(c.header)...); r.status != c.status || r.Field != c.field {
			t.Errorf("%s %s: %d %s", c.request, c.body, r.status, r.text)
		}
	}
	if after := b.must(t, "GET", "/stored-tenants", "").text; after != before {
		t.Errorf("the tenants have changed from %s to %s", before, after)
	}

	if r := b.call("DELETE", "/tenants/acme", "", "If-Match", ""); r.status != 422 {
		t.Errorf("with an empty If-Match: %d %s", r.status, r.text)
	}
	hash := strings.Repeat("2", 64)
	b.must(t, "POST", "/tenants/acme/keys", `{"name": " till ", "sha256": "`+hash+`"}`)
	if r := b.must(t, "POST", "/tenants/acme/keys?sha256="+hash, ""); r.Name != "till" {
		t.Errorf("a repeat has changed the name of a key: %s", r.text)
	}

	b.must(t, "PATCH", "/tenants/acme", `{"plan": ""}`)
	req, _ := http.NewRequest("GET", "http://"+b.Admin+"/api/v1/events", nil)
	if status, events := harness.Exchange(b.client, req); status != 200 || strings.Contains(events, "acme") {
		t.Errorf("every user can see %s", events)
	}

	for i := range 7 {
		b.must(t, "POST", "/tenants", fmt.Sprintf(`{"name": "t%d", "plan": %q, "state": %q}`, i, []string{"gold", ""}[i%2], []string{"suspended", "active", "active"}[i%3]))
	}
	for query, want := range map[string]string{"": "acme t0 t1 t2 t3 t4 t5 t6 vip", "plan=gold": "t0 t2 t4 t6", "plan=listed": "vip", "plan=basic": "acme t1 t3 t5", "plan=": "",
		"state=suspended&plan=gold": "t0 t6", "search=M": "acme", "search=SHOP.ex": "acme", "search=shop.other": "",
		"id=7": "vip", "domain=private": "", "domain=shared&search=t6": "t6"} {
		var names []string
		page := result{Next: "0"}
		for page.Next != "" {
			page = b.must(t, "GET", "/tenants?limit=2&after="+page.Next+"&"+query, "")
			for _, row := range page.Tenants {
				names = append(names, row.Name)
			}
		}
		if strings.Join(names, " ") != want || page.Matching != len(names) {
			t.Errorf("%s: %d match: %v; want %s", query, page.Matching, names, want)
		}
	}
}
