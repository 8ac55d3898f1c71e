package order

import "testing"

func TestStatesText(t *testing.T) {
	all, own := StateView{State: "suspended"}, StateView{Service: "bills", State: "active"}
	for want, states := range map[string][]StateView{
		"suspended, but active in service bills":                  {all, own},
		"active in service bills, in maintenance in service shop": {own, {Service: "shop", State: "maintenance"}},
	} {
		if got := StatesText(states); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
