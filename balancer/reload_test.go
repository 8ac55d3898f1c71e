package balancer

import "testing"

func TestListenerName(t *testing.T) {
	table := Table{addresses: map[string]string{"web": ":2", "inner": ":3", "a": ":0", "b": ":0"}}
	for _, c := range [][3]string{{"web", ":2", "web"}, {"inner", ":2", "web"}, {"old", ":3", "inner"}, {"web", ":1", "(removed)"},
		{"b", ":0", "b"}, {"old", ":0", "(removed)"}, {"gateway", ":4", "gateway"}} {
		if got := table.ListenerName(c[0], c[1]); got != c[2] {
			t.Errorf("%s at %s is called %s, want %s", c[0], c[1], got, c[2])
		}
	}
}
