package tenant

import (
	"encoding/json"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"strings"
	"testing"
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
	for _, none := range []string{"", " ", "{}", "null", "allow_from=", `{"allow_from": [], "body": null, "daily_quota": null}`} {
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
