package tenant

import (
	"fmt"
	"testing"
)

func TestOwnAmounts(t *testing.T) {
	text, err := ChangeSettings(`{"daily_quota": {"amounts": {"tokens": 5, "old": 1}}}`, "daily_quota.amounts.old= minute_quota.amounts.rows=7")
	settings, _ := ParseSettings(text)
	if want := "daily_quota.amounts=tokens:5 minute_quota.amounts=rows:7"; err != nil || text != want || settings.Text() != want {
		t.Fatal(text, settings.Text(), err)
	}
	var p Plan
	p.Daily.Amounts = "rows:1,tokens:2"
	o := ownOf(text)
	if o.replaceQuota(keyDaily, &p.Daily, &o.values.Daily); fmt.Sprint(p.AppendAmountLimits(nil)) != "[{day tokens  5} {day rows  1}]" {
		t.Error(p.AppendAmountLimits(nil))
	}
	for _, bad := range []string{"daily_quota.amounts.tokens=-1", "daily_quota.amounts.A=1", "minute_quota.amounts=5", "minute_quota.requests=5"} {
		if _, err := ParseSettings(bad); err == nil {
			t.Error(bad, "is accepted")
		}
	}
}
