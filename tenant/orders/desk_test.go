package orders

import (
	"strings"
	"testing"
)

// The command of a cutover must not copy from a domain that only some load balancers use.
func TestOldDomainInDoubt(t *testing.T) {
	in := func(name, domain string) Answer {
		return Answer{Name: name, Plan: Plan{From: map[string]string{"api": "one", "app": domain}, HasMembers: true}}
	}
	for _, other := range []string{"two", "new"} {
		answers := []Answer{in("a", "one"), in("b", "one"), in("c", other)}
		if _, err := commonPlan(&Order{To: "new"}, answers); err == nil || !strings.Contains(err.Error(), "app, a sends the tenant to one, and c to "+other) {
			t.Errorf("%s: %v", other, err)
		}
		if plan, err := commonPlan(&Order{To: "new", Force: true}, answers); err != nil || plan.From["app"] != "one" {
			t.Errorf("%s with force: %+v, %v", other, plan, err)
		}
	}
}
