package signup

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"jetway/app/admin"
	"jetway/app/order"
	"jetway/test/harness"
)

// read decodes a response of the API.
func read[T admin.PageState | admin.TenantsOverview | admin.TenantView | order.ItemList](t testing.TB, b *balancer, path string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(b.must(t, "GET", path, "").text), &v); err != nil {
		t.Fatal(err)
	}
	return v
}

// as returns the response to a token; empty: to any user of the machine.
func (b *balancer) as(token, path string) (status int, body string) {
	req, _ := http.NewRequest("GET", "http://"+b.Admin+"/api/v1"+path, nil)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	return harness.Exchange(b.client, req)
}

// TestWhoCannotWork: a load balancer names the tenants that its peer refuses, with the reason, until that has ended.
func TestWhoCannotWork(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	all := start(t, 2, options{})
	a, b := all[0], all[1]
	for _, fields := range []string{`"well"`, `"unpaid", "state": "suspended"`, `"greedy", "plan": "small"`, `"left", "active": false`, `"walled"`} {
		a.must(t, "POST", "/tenants", `{"name": `+fields+`}`)
	}
	a.mustRun(t, "block", "127.0.0.1", "--for", "1h", "--tenant", "walled")
	keys := map[string]string{"greedy": a.must(t, "POST", "/tenants/greedy/keys", "").Key} // without its key, a request uses no quota
	suffering := func() (list []string) {
		for _, row := range read[admin.TenantsOverview](t, b, "/tenants?suffering=1&details=1").Tenants {
			list = append(list, fmt.Sprint(row.Name, " ", row.Trouble.Reason, " ", row.Trouble.CannotWork))
		}
		return list
	}
	harness.EventuallyNil(t, "the peer names them", func() error {
		for _, name := range []string{"well", "unpaid", "greedy", "left", "walled", "stranger"} {
			a.get(name+".app.test", keys[name])
		}
		got, v := suffering(), read[admin.PageState](t, b, "/dashboard").Troubles
		if !slices.Equal(got, []string{"greedy over_quota true", "left inactive_tenant true", "unpaid tenant_suspended true", "walled blocked true"}) ||
			v.CannotWork != 4 || v.Unserved < 0.5 || !slices.Equal(v.UnknownNames, []string{"stranger"}) || v.WithoutTenant.Reason != "unknown_tenant" {
			return fmt.Errorf("%q, %+v", got, v)
		}
		return nil
	})
	if out := b.mustRun(t, "tenants", "list", "--suffering", "--plan", "small"); !strings.Contains(out, "over_quota") || strings.Contains(out, "unpaid") {
		t.Error(out)
	}
	if v := read[admin.TenantView](t, b, "/tenants/greedy?day=1"); v.Trouble == nil || v.LastDay.Status2xx < 5 || v.LastDay.Spans[0].Minutes != 60 {
		t.Errorf("%+v", v)
	}
	for name, want := range map[string]string{"unpaid": "state", "WALLED": "block", "well": ""} {
		if v := read[order.ItemList](t, b, "/orders/all?tenant="+name); v.Count != len(strings.Fields(want)) || v.Count > 0 && v.Orders[0].Kind != want {
			t.Errorf("orders of %s: %+v", name, v)
		}
	}

	if _, body := b.as("", "/dashboard"); !strings.Contains(strings.ReplaceAll(body, " ", ""), `"cannot_work":4`) || strings.Contains(body, "unpaid") || strings.Contains(body, "stranger") {
		t.Errorf("every user can see %s", body)
	}
	var own order.NewToken
	json.Unmarshal([]byte(b.must(t, "POST", "/tokens?name=own&scope=tenant&tenant=greedy", "").text), &own)
	if status, body := b.as(own.Secret, "/tenants/greedy?day=1"); status != 200 || !strings.Contains(body, "last_day") || strings.Contains(body, "shared") || strings.Contains(body, `"paths"`) {
		t.Errorf("its own token gets %d %s", status, body)
	}
	for _, path := range []string{"/tenants/unpaid?day=1", "/tenants?suffering=1", "/orders/all?tenant=greedy", "/figures?tenants=greedy", "/dashboard"} {
		if status, body := b.as(own.Secret, path); status != 403 {
			t.Errorf("the token of a tenant gets %s: %d %s", path, status, body)
		}
	}

	a.must(t, "PATCH", "/tenants/unpaid", `{"state": "active"}`)
	a.must(t, "PATCH", "/tenants/greedy", `{"plan": "gold"}`)
	a.must(t, "PATCH", "/tenants/left", `{"active": true}`)
	if got := slices.DeleteFunc(suffering(), func(s string) bool { return strings.HasPrefix(s, "walled") }); len(got) > 0 {
		t.Errorf("without a new request, these still suffer: %q", got)
	}
}

// TestFiltersAgreeWithRows: the filters take short cuts, so they must find what the rows say, however a tenant is placed.
func TestFiltersAgreeWithRows(t *testing.T) {
	harness.Thorough(t)
	harness.Parallel(t)
	file := "name,id,active,plan,domain,state\n"
	for i := range 60 {
		file += fmt.Sprintf("t%d,%d,%v,%s,%s,%s\n", i, 870+i, i%11 != 10, []string{"", "gold", "small"}[i%3], map[int]string{6: "private"}[i%7], map[int]string{4: "read-only", 8: "suspended"}[i%9])
	}
	file += strings.Repeat("long", 20) + ",5,true,,,\n"
	b := start(t, 1, options{directory: "file: t.csv, domain_column: domain, state_column: state", files: []harness.Option{harness.WithFile("t.csv", file)}})[0]
	conf := strings.NewReplacer(`{shared: {}, private: {tenant_range: "900-999"}}`, `{shared: {}, private: {tenant_range: "900-909,920", tenants: [t1], plans: [listed]}, next: {tenant_range: none}}`,
		"tenants: [vip]", "tenants: [t2]", "static: [", "static: [{domain: next, host: 127.0.0.1, http: 1}, ").Replace(b.conf)
	if ok, why := b.ReloadAndWait(t, conf); !ok {
		t.Fatal(why)
	}
	for _, path := range []string{"/tenants/t3/state?state=maintenance", "/tenants/t4/state?state=suspended&service=app", "/tenants/t8/state?state=read-only", "/tenants/t5/pause",
		"/tenants/t7/move?to=private", "/tenants/t9/cutover?to=private&id=12345678", "/tenants/t9/cutover/finish?id=12345678"} {
		b.must(t, "POST", path, "")
	}
	b.mustRun(t, "release", "start", "app", "--from", "shared", "--to", "next", "--steps", "50,100")
	rows := read[admin.TenantsOverview](t, b, "/tenants?details=1").Tenants
	f := func(query string, matches func(*order.TenantRow) bool) {
		t.Helper()
		var got, want []string
		for i := range rows {
			if matches(&rows[i]) {
				want = append(want, rows[i].Name)
			}
		}
		for page := (order.TenantPage{Next: "0"}); page.Next != ""; {
			if page = read[admin.TenantsOverview](t, b, "/tenants?limit=7&after="+page.Next+"&"+query).TenantPage; page.Before != len(got) {
				t.Errorf("%s: %d before the page, want %d", query, page.Before, len(got))
			}
			for _, row := range page.Tenants {
				got = append(got, row.Name)
			}
		}
		if !slices.Equal(got, want) || len(want) == 0 {
			t.Errorf("%s: %v, want %v", query, got, want)
		}
	}
	for _, domain := range []string{"shared", "private", "next"} {
		f("domain="+domain, func(r *order.TenantRow) bool { return slices.Contains(r.ServedBy, domain) })
	}
	for _, state := range []string{"active", "read-only", "maintenance", "suspended", "disabled"} {
		f("state="+state, func(r *order.TenantRow) bool { return r.Current == state && !(r.Paused && state == "active") })
	}
	f("search=GLONG", func(r *order.TenantRow) bool { return r.ID == 5 })
	f("state=paused", func(r *order.TenantRow) bool { return r.Paused })
	f("plan=listed", func(r *order.TenantRow) bool { return r.PlanInEffect == "listed" })
}
