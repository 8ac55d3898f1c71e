package balancer

import (
	"fmt"
	"testing"
)

type filtersWithRule struct {
	Filters
	rule SubDomainRule
}

func (f *filtersWithRule) Common(Filters) Filters          { return f }
func (f *filtersWithRule) SubDomainRules() []SubDomainRule { return []SubDomainRule{f.rule} }

func TestOrdersNeedSubDomainOfRule(t *testing.T) {
	members := []Member{member("old", "a", 8001, "worker"), member("new", "b", 8002, "worker"), member("old", "c", 8003, "mgt"), member("new", "d", 8004, "mgt")}
	f := func(rule SubDomainRule, membersUp int, lacking string) {
		t.Helper()
		cfg, filters := example(t), &filtersWithRule{rule: rule}
		cfg.Clusters = []ClusterConfig{cluster(t, "as", "old", "worker", "*", "as.test"), cluster(t, "as", "new", "worker", "42", "as.test"),
			cluster(t, "as", "old", "mgt", "*"), cluster(t, "as", "new", "mgt", "42")}
		cfg.Clusters[0].Filters, cfg.Clusters[1].Filters = filters, filters
		table, want := newRouter(t, cfg, members[:membersUp]...).Table(), "<nil>"
		if lacking != "" {
			want = "no member of " + lacking + " is up"
		}
		if _, err := table.PlanMove(MoveOrder{Tenant: "t5", ID: 5, To: "new"}); fmt.Sprint(err) != want {
			t.Errorf("move: got %v, want %s", err, want)
		}
		if p := table.PlanCutover(new(table.Tenants().Peek("t5")), "new", ""); p.HasMembers != (lacking == "") || p.Lacking != lacking {
			t.Errorf("cutover: %+v", p)
		}
	}
	f(SubDomainRule{SubDomain: "mgt"}, 4, "")
	f(SubDomainRule{SubDomain: "mgt"}, 3, "new/mgt")
	f(SubDomainRule{SubDomain: "mgt"}, 2, "") // the old domain has none either
	f(SubDomainRule{SubDomain: "mgt"}, 1, "new/worker")
	f(SubDomainRule{SubDomain: "worker"}, 3, "")
	f(SubDomainRule{SubDomain: "mgt", Plans: []string{"gold"}}, 3, "")
	f(SubDomainRule{SubDomain: "mgt", Split: Split{{"search", 1}}}, 3, "")
	f(SubDomainRule{SubDomain: "mgt", Split: Split{{"old", 1}}}, 3, "new/mgt") // it takes only the tenants of old
}
