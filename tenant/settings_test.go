package tenant

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestSettingsHaveOneText(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		s, err := ParseSettings(text)
		if err != nil || s.Check() != nil || s.Text() != want {
			t.Fatalf("%q is %q, %v; want %q", text, s.Text(), err, want)
		}
		asJSON, _ := json.Marshal(s)
		for _, again := range []string{want, string(asJSON)} {
			if s, err = ParseSettings(again); err != nil || s.Text() != want {
				t.Fatalf("%q is %q, %v; want %q", again, s.Text(), err, want)
			}
		}
	}
	for _, none := range []string{"", " ", "{}", "null", "[]", `{"daily_quota": []}`, "allow_from=", `{"allow_from": [], "body": null, "daily_quota": null}`} {
		f(none, "")
	}
	f("tenant_rate=0.50; body=1024 KiB\ntenant_in_flight=0", "body=1MiB tenant_in_flight=0 tenant_rate=0.5")
	f("allow_from= 2001:db8::/32, ::ffff:192.0.2.7 10.0.0.0/8,192.0.2.7/32, weight=3", "weight=3 allow_from=10.0.0.0/8,192.0.2.7,2001:db8::/32")
	f(`{"tenant_burst": "7", "guaranteed": 2, "daily_quota": {"requests": 1000000000000, "service": "*"}, "monthly_quota": {"bytes": "1 GB", "member_time": "90m", "service": "api"}}`,
		"tenant_burst=7 guaranteed=2 daily_quota.requests=1000000000000 daily_quota.service=* monthly_quota.bytes=1GB monthly_quota.member_time=1h30m monthly_quota.service=api")
}

func TestInvalidSettingsNameTheKey(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		if _, err := ParseSettings(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
	f("allow_form=10.0.0.0/8", "expected allow_from")
	f("monthly_quota.tokens=5", "expected monthly_quota.amounts.tokens")
	f(`{"minute_quota": {"cost": 5}}`, "expected minute_quota.amounts.cost")
	f("monthly_quota.byte=5", "expected monthly_quota.bytes")
	f("allow_from=10.0.0.0/8,10.0.0.300", `allow_from cannot be "10.0.0.300"`)
	f("allow_from=#10.0.0.0/8", "allow_from cannot be")
	f(`allow_from=""`, "allow_from cannot be")
	f("allow_from=10.0.0.1/8", "10.0.0.0/8")
	f("10.0.0.0/8", "KEY=VALUE")
	f("tenant_rate=5 allow_from 10.0.0.0/8", "tenant_rate cannot be")
	f("weight=0", "from 1 to 1000")
	f("daily_quota.service=a,b", "daily_quota.service cannot be")
	f(`{"allow_from": ["10.0.0.0/8"], "allow_from": []}`, "twice")
	f(`{"allow_from": [null]}`, "allow_from has an empty element")
	f(`{"allow_from": {}}`, "allow_from cannot be")
	f(`{"allow_from": false}`, "allow_from cannot be")
	f(`{"daily_quota": {"request": 5}}`, "daily_quota.requests")
	f(`{} {"allow_from": "10.0.0.0/8"}`, "JSON")
	f(`{"allow_from": ["10.0.0.0/8"`, "JSON")
	s := Settings{Body: "1KiB allow_from=0.0.0.0/0"}
	if err := s.Check(); err == nil || !strings.Contains(err.Error(), "body cannot be") || !ownOf(s.Text()).unreadable {
		t.Errorf("got %v and %q", err, s.Text())
	}
}

func TestChangeSettings(t *testing.T) {
	if got, err := ChangeSettings("tenant_rate=5 weight=2 allow_from=10.0.0.0/8", "weight= body=1MB tenant_rate=6"); err != nil || got != "body=1MB tenant_rate=6 allow_from=10.0.0.0/8" {
		t.Errorf("got %q, %v", got, err)
	}
}

// Entries move when the table grows and when others leave.
func TestSettingsStayWithTheirTenant(t *testing.T) {
	var s store
	s.init(1000, maphash.MakeSeed())
	random, want := rand.New(rand.NewPCG(1, 2)), map[string]string{}
	keyOf := func(name string) *key {
		var k key
		k.set(s.seed, []byte(name))
		return &k
	}
	for i := range 20000 {
		name, text := fmt.Sprint("t", random.IntN(1+i/30)), ""
		switch random.IntN(3) {
		case 0:
			s.remove(keyOf(name))
			delete(want, name)
			continue
		case 1:
			text = fmt.Sprint("tenant_burst=", i)
		}
		s.put(keyOf(name), Facts{ID: 1, Own: ownOf(text)}, 0, 0)
		want[name] = text
	}
	kept := 0
	for name, text := range want {
		if f, _, there, _ := s.readWithoutLock(keyOf(name)); !there || f.Own.Text() != text {
			t.Fatalf("%s has %q, want %q", name, f.Own.Text(), text)
		}
		kept += min(len(text), 1)
	}
	for i := range s.table.Load().entries {
		if s.table.Load().ownAt(i) != nil {
			kept--
		}
	}
	if kept != 0 {
		t.Errorf("the table keeps %d settings of no tenant", -kept)
	}
}

// Invalid settings of a directory never let more clients in than the last valid ones, or than they were meant to.
func TestCacheKeepsSettings(t *testing.T) {
	sa, sb := newFakeSource(5), newFakeSource(5)
	sb.set(func(s *fakeSource) { s.err = errors.New("down") })
	twoCaches(t, sa, sb, func(a, b *Cache, fromA, fromB *DirectoryExchange) {
		fromA.SetPlaces(&Columns{Settings: "s"})
		fromB.SetPlaces(&Columns{Settings: "s"})
		id := ID(7)
		f := func(name, text, want string) {
			t.Helper()
			sa.set(func(s *fakeSource) { s.tenants[name] = Entry{ID: id, Settings: text} })
			time.Sleep(time.Second)
			if err := a.Refresh(context.Background(), name); err != nil {
				t.Fatal(err)
			}
			carry(t, fromA, fromB)
			copied := NewCache(testCacheConfig(), sb, a.planNumbers)
			copied.CopyFrom(a)
			for i, c := range []*Cache{a, b, copied} {
				own := c.Inspect([]byte(name), 0).Own
				if got := own.Text(); own.IsUnreadable() != (want == "closed") || want != "closed" && got != want {
					t.Errorf("after %q, cache %d has %q, want %q", text, i, got, want)
				}
			}
		}
		f("acme", "weight=2", "weight=2")
		f("acme", "weight=two", "weight=2")
		f("acme", "allow_from=10.0.0", "closed")
		f("acme", "allow_from=10.0.0.0/8", "allow_from=10.0.0.0/8")
		f("acme", `{"allow_from": [`, "allow_from=10.0.0.0/8")
		f("acme", "", "")
		f("new", "garbage", "closed")
		var file strings.Builder
		f("acme", "allow_from=10.0.0.0/8,::1", "allow_from=10.0.0.0/8,::1")
		WriteCSV(&file, a, a.planNumbers)
		read, err := ReadCSV(file.String(), WrittenColumns())
		if err != nil || !slices.Contains(read.Entries, Entry{Name: "acme", ID: 7, Settings: "allow_from=10.0.0.0/8,::1"}) {
			t.Errorf("%v in\n%s", err, &file)
		}
		id = 8 // the next tenant with the name
		f("acme", "allow_from=192.0.2", "closed")
	})
}

func TestPeerWithoutSettingsIsIgnored(t *testing.T) {
	twoCaches(t, newFakeSource(5), newFakeSource(5), func(a, b *Cache, fromA, fromB *DirectoryExchange) {
		fromA.SetPlaces(&Columns{})
		fromB.SetPlaces(&Columns{Settings: "s"})
		if ask(a, "t1"); carry(t, fromA, fromB) != 0 || b.Len() != 0 {
			t.Error("an entry without its settings was taken")
		}
	})
}

func TestTermsAllocateNothing(t *testing.T) {
	numbers := new(PlanNumbers)
	list, _ := NewList([]Entry{{Name: "acme", ID: 1, Plan: "gold", Settings: "tenant_rate=5 allow_from=10.0.0.0/8"}}, numbers)
	r, _ := NewResolver(Config{}, list)
	r.SetPlans([]Plan{{Name: "gold", Weight: 4}}, numbers)
	f, name, client := new(Found), []byte("acme"), netip.MustParseAddr("10.0.0.1")
	if n := testing.AllocsPerRun(100, func() {
		f.Facts, f.Outcome = list.Lookup(name, 0)
		if p := r.Terms(f); p.Rate != 5 || p.Weight != 4 || !p.Allows(client) {
			t.Fatal("the settings or the plan are missing")
		}
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkMemoryOfSettings reports the bytes for each of a million tenants, if none, a hundredth or all have settings of their own.
func BenchmarkMemoryOfSettings(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for _, every := range []int{0, 100, 1} {
		b.Run(fmt.Sprint("every ", every), func(b *testing.B) {
			entries := make([]Entry, 1e6)
			for i := range entries {
				if entries[i] = (Entry{Name: fmt.Sprint("t", i), ID: ID(i + 1)}); every > 0 && i%every == 0 {
					entries[i].Settings = fmt.Sprintf("tenant_rate=%d allow_from=10.%d.%d.%d", i, i>>16, i>>8&255, i&255)
				}
			}
			for b.Loop() {
				before := heap()
				list, _ := NewList(entries, new(PlanNumbers))
				b.ReportMetric((heap()-before)/float64(list.Len()), "B/tenant")
			}
		})
	}
}

func TestValueHasNoFurtherSetting(t *testing.T) {
	for change, isGood := range map[string]bool{"allow_from=10.0.0.1, 10.0.0.2": true, "body=": true, "allow_from=10.0.0.1 body=": false, "allow_from=10.0.0.1\nbody=0B": false} {
		if err := CheckSingle([]string{change}); (err == nil) != isGood {
			t.Errorf("%q: %v", change, err)
		}
	}
}
