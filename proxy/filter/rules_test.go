package filter

import (
	"fmt"
	"testing"

	"jetway/balancer"
)

func TestSubDomainRules(t *testing.T) {
	var c Chain
	if got := c.SubDomainRules(); got != nil {
		t.Errorf("without rules: %v", got)
	}
	c.rules = &ruleIndex{all: []*rule{{Rule: &Rule{}}, {Rule: &Rule{Match: Match{Plans: []string{"gold"}}, Route: balancer.Rule{SubDomain: "mgt"}}}}}
	if got := c.SubDomainRules(); len(got) != 1 || fmt.Sprint(got[0].SubDomain, got[0].Plans) != "mgt[gold]" {
		t.Errorf("got %v", got)
	}
}
