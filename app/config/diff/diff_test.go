package diff

import (
	"fmt"
	"slices"
	"strings"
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

func TestRemarkOnAccess(t *testing.T) {
	side := func(keys string) *Side {
		t.Helper()
		c, err := config.Parse("f", []byte(`{membership: {exec: [{command: ["true"]}]}, services: {app: {hosts: [a.test], `+keys+`}}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		s, err := NewSide(c, nil)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	f := func(before, after string, want bool) {
		t.Helper()
		got := Compare(side(before), side(after)).Remarks
		if strings.Contains(fmt.Sprint(got), "access changes") != want {
			t.Errorf("from %s to %s: %q", before, after, got)
		}
	}
	const one, two, inner = "domains: {d: {}}", "domains: {d: {}, e: {tenants: [bank]}}", "allow_from: [10.0.0.0/8]"
	f(one, two, false)
	f(two, one, false)
	f(one, "domains: {e: {}}", false)
	f(inner+", "+one, inner+", "+two, false)
	f("allow_from: [10.0.0.0/8, 192.0.2.0/24], "+one, "allow_from: [192.0.2.0/24, 10.0.0.0/8], "+one, false)
	f(one, inner+", "+one, true)
	f(inner+", "+one, "domains: {e: {}}", true)
	f(one, "domains: {d: {}, e: {tenants: [bank], "+inner+"}}", true)
	f("domains: {d: {"+inner+"}, e: {tenants: [bank]}}", "domains: {d: {}, e: {tenants: [bank], "+inner+"}}", true)
	f("domains: {d: {"+inner+"}, e: {tenants: [bank]}}", "domains: {f: {}, g: {tenants: [bank], "+inner+"}}", true)

	says := func(before, after, want string) {
		t.Helper()
		got := Compare(side(before), side(after)).Remarks
		if !slices.ContainsFunc(got, func(remark string) bool { return strings.HasSuffix(remark, ": access changes "+want) }) {
			t.Errorf("%.500q lacks %q", got, want)
		}
	}
	networks := func(first, end int) string {
		var list []string
		for i := first; i < end; i++ {
			list = append(list, fmt.Sprintf("10.%d.%d.0/24", i/256, i%256))
		}
		return "allow_from: [" + strings.Join(list, ", ") + "]"
	}
	bank := func(access string) string { return "domains: {d: {}, e: {tenants: [bank], " + access + "}}" }
	says(inner+", "+one, "listeners: [http], "+one, "from d: clients in [10.0.0.0/8] to d: all clients of the listeners [http]")
	says(one, bank(inner), "from d: all clients to e: clients in [10.0.0.0/8], d: all clients")
	says(bank(networks(0, 1)), bank(networks(0, 2)), "from e: clients in [10.0.0.0/24] to e: clients in [10.0.0.0/24 10.0.1.0/24]")
	says(bank(networks(0, 2000)), bank(networks(0, 2001)), "from e: clients in 2000 unchanged networks to e: clients in [10.7.208.0/24] and 2000 unchanged networks")
	says(two, bank(networks(0, 2000)), "from e: all clients to e: clients in [10.0.0.0/24 10.0.1.0/24 10.0.2.0/24 10.0.3.0/24 10.0.4.0/24 "+
		"10.0.5.0/24 10.0.6.0/24 10.0.7.0/24 10.0.8.0/24 10.0.9.0/24] and 1990 more")
}
