package stored

import (
	"slices"
	"testing"

	"jetway/internal/store"
)

// TestRepeatedSignUp: its records meet in each order.
func TestRepeatedSignUp(t *testing.T) {
	signUp := func(at int64, plan string) *Tenant {
		x := &Tenant{ID: 7, now: at, fields: fields{{markBirth, at, shortHash("acme")}}}
		x.Rename("acme")
		x.NoteSignUp()
		x.SetPlan(plan)
		x.SetHost("shop.test", "acme.app.test")
		return x
	}
	f := func(secondPlan string) {
		t.Helper()
		changed := signUp(1000, "free")
		changed.now = 2000
		changed.SetHost("shop.test", "")
		var all []store.Record
		for _, x := range []*Tenant{signUp(1000, "free"), changed, signUp(3000, secondPlan)} {
			all = append(all, x.fields.record(7, ""))
		}
		for i := range 6 {
			if all = append(all[1:], all[0]); i == 3 {
				slices.Reverse(all)
			}
			got := &Tenant{fields: decode(merge(merge(all[0], all[1]), all[2]).Value)}
			if len(got.Hosts()) > 0 || got.Entry().Plan != secondPlan {
				t.Errorf("order %d: hosts %v, plan %s", i, got.Hosts(), got.Entry().Plan)
			}
		}
	}
	f("free")
	f("gold")
}
