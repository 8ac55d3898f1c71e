package meter

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"jetway/tenant"
)

func TestFoldedPaths(t *testing.T) {
	for path, want := range map[string]string{
		"/api/v2/orders/17/pdf;jsessionid=AB":      "/api/v2/orders/{id}/pdf",
		"/u/0e3c9b5a-1f2d-4c6b-8a7e-abcdefabcdef/": "/u/{id}/",
		"/shop.v1.Catalog/GetOAuth2Token":          "/shop.v1.Catalog/GetOAuth2Token",
		"/shop/GetOAuth2Token":                     "/shop/{id}",
		"/img/4711.png":                            "/img/{id}.png",
		"/users/ann@example.com":                   "/users/{id}",
		"/oauth2/\x1b[2J":                          "/oauth2/%1B[2J",
	} {
		if got := string(appendFolded(nil, []byte("GET"), []byte(path))); got != "GET "+want {
			t.Errorf("%q is %q", path, got)
		}
	}
}

func TestCostliestPaths(t *testing.T) {
	m, name := New(start()), []byte("acme")
	s := &Sample{Method: []byte("GET")}
	for i := range 50_000 {
		s.Path, s.PathMicros = fmt.Appendf(s.Path[:0], "/%c/%c/%c", 'g'+i%19, 'g'+i%17, 'g'+i%13), 1000
		if i%100 == 99 {
			s.Path, s.PathMicros = fmt.Appendf(s.Path[:0], "/export/%d", i), 99_000
		}
		m.Count(name, 0, s)
	}
	p := m.Paths("acme")
	if first := p.List[0]; first.Text != "GET /export/{id}" || math.Abs(float64(first.Micros)/float64(p.Micros)-0.5) > 0.1 {
		t.Errorf("%+v", p)
	}
	if n := testing.AllocsPerRun(100, func() { s.Path[1]++; m.Count(name, 0, s) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
	if m.BeginMinute(start().Add(time.Hour)); len(m.Paths("acme").List) > 0 {
		t.Error("they stay for more than an hour")
	}
}

func TestOnlyCostlyKindsReserve(t *testing.T) {
	m, name, plan := New(start()), []byte("acme"), &tenant.Plan{}
	plan.Daily.Amounts = "tokens:1000"
	kind := func(request string) Kind {
		method, path, _ := strings.Cut(request, " ")
		return m.KindOf("shop", "", []byte(method), []byte(path))
	}
	f := func(request string, want int) {
		t.Helper()
		passed := 0
		for range 20 {
			r := &Reservation{Usual: Amounts{{"tokens", 100}}, Kind: kind(request)}
			if _, ok := m.Reserve(name, "shop", plan, r, true); ok {
				passed++
			}
			defer r.Release()
		}
		if passed != want {
			t.Errorf("%s: %d pass at once, want %d", request, passed, want)
		}
	}
	use := func(times int) {
		for range times {
			r, used := new(Reservation), Amounts{{"tokens", 100}}
			m.Reserve(name, "shop", plan, r, true)
			m.Count(name, 0, &Sample{Service: "shop", Amounts: used})
			r.Learn(used)
			r.Release()
		}
	}
	f("GET /logo.png", 20)
	use(5)
	m.NoteUse(kind("GET /api/chat/1"), "tokens")
	m.NoteNoUse(kind("GET /api/chat/2"), "tokens")
	m.NoteNoUse(kind("POST /api/poll/1"), "tokens")
	f("GET /api/chat/3", 6)
	f("GET /api/new", 6)
	f("POST /new", 6)
	f("GET /api/new.png", 20)
	use(4)
	f("GET /new", 2)
	f("POST /api/poll/2", 20)
	path := []byte("/api/chat/17")
	if n := testing.AllocsPerRun(10, func() { m.NoteUse(m.KindOf("shop", "", path[:3], path), "tokens") }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// TestReservationOutlastsItsMinute: also if its request is the tenant's first.
func TestReservationOutlastsItsMinute(t *testing.T) {
	m, plan := New(start()), &tenant.Plan{Daily: tenant.Quota{AmountQuota: tenant.AmountQuota{Amounts: "tokens:1000"}}}
	m.Reserve([]byte("acme"), "shop", plan, &Reservation{Cost: "tokens:100"}, true)
	if m.BeginMinute(start().Add(time.Minute)); len(m.Current().Reserved) != 1 {
		t.Error(m.Current())
	}
}

func TestOnlyWorkCountsWhole(t *testing.T) {
	m, s := New(start()), request(200, time.Second)
	s.Amounts = Amounts{{LongMicros, 5e6}, {WorkMicros, 2e6}}
	m.Count([]byte("a"), 0, s)
	if q := m.Quotas("a", &tenant.Plan{Daily: tenant.Quota{MemberTime: time.Hour}}); q[0].Used != 3e6 {
		t.Error(q)
	}

}

func TestDeletedTenantLeavesItsPathTable(t *testing.T) {
	m := New(start())
	for _, name := range []string{"acme", "gone"} {
		m.Count([]byte(name), 0, &Sample{Service: "shop", Ended: true, Method: []byte("GET"), Path: []byte("/"), PathMicros: 1000})
	}
	m.IsPast = func(name string, _ tenant.Who) bool { return name == "gone" }
	m.BeginMinute(start().Add(time.Minute))
	tables := 0
	m.eachShard(func(sh *shard) { tables += len(sh.paths) })
	if tables != 1 || len(m.Paths("acme").List) != 1 {
		t.Errorf("%d tables, and acme has %v", tables, m.Paths("acme"))
	}
}
