package diff

import (
	"fmt"
	"slices"
	"testing"

	"jetway/app/config"
	"jetway/tenant"
)

// TestMovesAtWildcard: a test request whose host names a made-up tenant says nothing of the known ones.
func TestMovesAtWildcard(t *testing.T) {
	side := func(zone, moreRules, unknown, domains string) *Side {
		t.Helper()
		c, err := config.Parse("f", fmt.Appendf(nil, `{loadbalancer: {listeners: [{address: ":80"}]}, membership: {exec: [{command: ["true"]}]},
tenants: {identify: [{host: "{tenant}.%s"}%s], unknown: %s, directory: {file: t.csv}},
services: {app: {hosts: ["*.%[1]s"], domains: {%[4]s}}}}`, zone, moreRules, unknown, domains), nil)
		if err != nil {
			t.Fatal(err)
		}
		list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1}, {Name: "bank", ID: 2}}, nil)
		s, err := NewSide(c, list)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	f := func(before, after *Side, want ...string) {
		t.Helper()
		var got []string
		for _, m := range Compare(before, after).Moves {
			if m.TenantKind == "tenants" {
				got = append(got, fmt.Sprint(m.Tenants, " ", m.Before, " -> ", m.After))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f(side("a.test", "", "refuse", "d: {}"), side("b.test", "", "refuse", "d: {}"), "[acme bank] d -> nowhere: no_host")
	const other = `, {host: "{tenant}.b.test"}`
	f(side("a.test", other, "default", "d: {tenants: [acme]}, e: {}"), side("a.test", other, "default", "d: {tenants: [acme]}, f: {}"), "[bank] e -> f")
	f(side("a.test", "", "refuse", "d: {}"), side("a.test", "", "refuse", "d: {}, e: {hosts: [bank.a.test]}"), "[bank] d -> e", "[bank] d -> e")
}

func TestSessionsEndWithKeyOfPeers(t *testing.T) {
	side := func(more string) *Side {
		c, err := config.Parse("f", []byte(`{services: {app: {hosts: [a.test], members: ["10.0.0.1:80"], affinity: {mode: cookie}}}`+more+"}"), nil)
		if err != nil {
			t.Fatal(err)
		}
		s, err := NewSide(c, nil)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	alone, pair := side(""), side(`, standby: {listen: "10.0.0.4:4100", peers: ["10.0.0.5:4100"], key_file: k}`)
	if leaves, joins := Compare(pair, alone).SessionsThatBreak, Compare(alone, pair).SessionsThatBreak; len(leaves) != 1 || len(joins) != 0 {
		t.Errorf("it leaves: %q; it joins: %q", leaves, joins)
	}
}
