package config

import (
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/tenant"
)

// amountsKind returns the kind of a section with "AMOUNT: number". If it is a cost, it can be a number alone.
func amountsKind(isCost bool) kind {
	name, most := "section", int64(tenant.AmountLimitMax)
	if isCost {
		name, most = "number or section", tenant.AmountMax
	}
	number := newKind("number", func(s string) (int64, error) { return tenant.ParseAmount(s, most) }, nil)
	read := func(d *decoder, k *key, n *yaml.Node, field, _ any) {
		all := map[string]int64{}
		var amount string
		var value int64
		if isCost && n.Kind == yaml.ScalarNode {
			if d.readValue(n, k.name, number, &value) {
				all[tenant.Cost] = value
			}
		} else if d.isSection(n, "the section "+k.name) {
			for at, text := range entries(n) {
				if d.readValue(at, k.name, textKind("name", tenant.ParseAmountName), &amount) && d.readValue(text, amount, number, &value) {
					all[amount], d.amountNames = value, append(d.amountNames, at)
				}
			}
		}
		*field.(*tenant.Amounts) = tenant.NewAmounts(all)
	}
	return kind{name: name, read: read, print: func(_ printer, _ *key, field, _ any) *yaml.Node {
		n := &yaml.Node{Kind: yaml.MappingNode}
		for amount, value := range field.(*tenant.Amounts).All() {
			add(n, amount, &yaml.Node{Kind: yaml.ScalarNode, Value: strconv.FormatInt(value, 10)})
		}
		return n
	}}
}

// checkAmounts checks tenants.amounts, and the names that plans and rules use.
func (d *decoder) checkAmounts(c *Config) {
	names := c.Proxy.Amounts
	if len(names) > tenant.AmountsMax || len(slices.Compact(slices.Sorted(slices.Values(names)))) < len(names) {
		d.problem(d.at(&c.Proxy.Amounts), "there are too many amounts, or one is there twice", "at most "+strconv.Itoa(tenant.AmountsMax)+" different names")
	}
	for _, at := range d.amountNames {
		if at.Value != tenant.Cost && !slices.Contains(names, at.Value) {
			d.problem(at, "no amount is called "+quote(at.Value), similarOr(at.Value, names, "cost, or a name in tenants.amounts"))
		}
	}
}

// unknownOwnAmounts warns of the first tenant of a file that has a limit for an amount that does not exist.
func (c *Config) unknownOwnAmounts(path string, f *TenantsFile) []Problem {
	for i := range f.Entries {
		if !strings.Contains(f.Entries[i].Settings, "amounts") {
			continue
		}
		s, _ := tenant.ParseSettings(f.Entries[i].Settings) // the file is valid
		for _, q := range s.AmountQuotas() {
			if name := tenant.NewAmounts(q.Amounts).UnknownIn(c.Proxy.Amounts); name != "" {
				return []Problem{{File: path, Line: int(f.lines[i]), Message: "no amount is called " + quote(name) + ", so this limit does not count",
					Expected: similarOr(name, c.Proxy.Amounts, "cost, or a name in tenants.amounts")}}
			}
		}
	}
	return nil
}
