package config

import (
	"fmt"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/tenant"
)

// identifyRulesMax is the largest number of rules, because each request may
// have to try all of them.
const identifyRulesMax = 16

// plansMax is the largest number of plans.
const plansMax = 200

// checkTenants completes the section tenants and checks it.
func (d *decoder) checkTenants(c *Config) {
	t, hasDirectory := &c.Tenants, d.at(&c.Tenants.Directory) != nil
	identify := d.at(&t.Identify)
	if identify == nil {
		t.Identify = []tenant.Rule{{Path: "**/t/{tenant}/"}, {Query: "tenantDomain"}}
	}
	d.checkRules(t.Identify, c)
	d.warnOfTrustedClients(c)
	if h := &c.Proxy.TenantHeaders; d.at(&h.Name) != nil && h.Name != "" && strings.EqualFold(h.ID, h.Name) {
		d.problem(d.at(&h.Name), "id and name use the same header", "two different headers")
	} else if h.ID != "" && strings.EqualFold(h.ID, h.Name) || h.Proof != "" && (strings.EqualFold(h.Proof, h.ID) || strings.EqualFold(h.Proof, h.Name)) {
		d.warn(d.at(h), "two of id, name and proof use the same header, so members get it twice", "three different headers")
	}
	d.checkPlans(t.Plans)
	if len(t.Plans) > plansMax {
		d.problem(d.at(&t.Plans), "there are too many plans", fmt.Sprintf("at most %d", plansMax))
	}
	d.checkDirectory(&t.Directory)
	d.checkDefaultPlan(t)
	if t.Directory.Store && d.at(&t.RefuseUnknown) == nil {
		t.RefuseUnknown = true
	}
	if !hasDirectory && t.RefuseUnknown {
		d.warn(d.at(&t.RefuseUnknown), "Jetway will refuse every request that names a tenant, because there is no tenant directory", "tenants.directory")
	}
}

// checkDefaultPlan requires a plan that exists, and a directory in which Jetway makes tenants.
func (d *decoder) checkDefaultPlan(t *Tenants) {
	switch at := d.at(&t.DefaultPlan); {
	case t.DefaultPlan == "":
	case !tenant.HasPlan(t.Plans, t.DefaultPlan):
		d.problem(at, "no plan is called "+quote(t.DefaultPlan), "one of tenants.plans")
	case !t.Directory.Store && !IsTable(t.Directory.TenantsFile):
		d.problem(at, "default_plan is for the tenants that Jetway adds, and it adds none to this directory",
			"the store or a .csv file in tenants.directory, or no default_plan")
	}
}

// checkRules checks rules that identify tenants.
func (d *decoder) checkRules(rules []tenant.Rule, c *Config) {
	for i, r := range rules {
		at := d.at(&rules[i])
		if at == nil { // a default rule
			continue
		}
		if i == identifyRulesMax {
			d.problem(at, "identify has too many rules", fmt.Sprintf("at most %d", identifyRulesMax))
		}
		if len(at.Content) != 2 {
			d.problem(at, "a rule needs one of path, host, header, cookie, query, jwt, api_key and client_cert", "a rule such as {path: ...} or {host: ...}")
			continue
		}
		if value := at.Content[1]; r == (tenant.Rule{}) && (value.Kind != yaml.ScalarNode || value.Tag == "!!null" || value.Value != "") {
			continue // its only key is invalid
		}
		if r.Proves() {
			d.checkProofRule(r, at.Content[0], c)
		}
		if _, err := tenant.NewIdentifier([]tenant.Rule{r}); err != nil {
			d.problem(at.Content[1], err.Error(), "") // the error already says what was expected
		}
		if address, name := takenByEarlierRule(rules[:i+1]); address != "" {
			d.warn(at.Content[1], fmt.Sprintf("this rule never counts, because an earlier one finds the tenant %s in %s", quote(name), address), "the longer pattern first")
		}
		if r.Header != "" {
			c.Proxy.TenantHeaders.FromTrustedProxies = append(c.Proxy.TenantHeaders.FromTrustedProxies, r.Header)
		}
		if (r.Header != "" || r.Cookie != "") && len(c.Proxy.TrustedProxies) == 0 {
			d.warn(at.Content[1], "this rule finds no tenant: any client can send a header or cookie, so it counts only from a proxy in front of Jetway that checks and sets it",
				"a rule for the host, path or query if clients connect to Jetway; if there is such a proxy, only its own addresses in loadbalancer.trusted_proxies")
		}
	}
}

// takenByEarlierRule returns an address of the last rule in which an earlier one finds another name, and that name.
func takenByEarlierRule(rules []tenant.Rule) (address, name string) {
	const example = "example-tenant"
	if len(rules) > identifyRulesMax {
		return "", ""
	}
	all, err := tenant.NewIdentifier(rules)
	if err != nil {
		return "", ""
	}
	last, _ := tenant.NewIdentifier(rules[len(rules)-1:])
	hosts, paths := last.Addresses(example)
	host, path := strings.Join(hosts, ""), strings.Join(paths, "")
	for _, anywhere := range last.PathsAnywhere(example) {
		path = "/example-folder" + anywhere
	}
	if names := all.AllNames(&tenant.Request{Host: []byte(host), Path: []byte(path + "/")}); len(names) > 0 && names[0] != example {
		return host + path, names[0]
	}
	return "", ""
}

// warnOfTrustedClients warns if trusted_proxies has a part of the Internet that no proxy has to itself.
func (d *decoder) warnOfTrustedClients(c *Config) {
	for i, p := range c.Proxy.TrustedProxies {
		a, narrow := p.Addr(), 8
		if a.Is6() {
			narrow = 16
		}
		if at := d.at(&c.Proxy.TrustedProxies[i]); at != nil && p.Bits() < narrow && (a.Is4() || !a.IsPrivate() && !a.IsLinkLocalUnicast()) {
			d.warn(at, d.quoteAsWritten(at, p.String())+" makes clients trusted proxies: each can choose its address with X-Forwarded-For, which defeats allow_from and all limits by source, and can name any tenant in a header",
				"only the addresses of the proxies in front of Jetway")
		}
	}
}

// checkPlans completes the limits of plans.
func (d *decoder) checkPlans(plans []tenant.Plan) {
	holder := map[string]string{} // plan of each tenant
	for i := range plans {
		p := &plans[i]
		for i, n := range p.Tenants {
			if other := holder[n]; other != "" {
				d.problem(d.at(&p.Tenants[i]), fmt.Sprintf("tenant %s already has the plan %s", quote(n), quote(other)), "one plan for each tenant")
			}
			holder[n] = p.Name
		}
		d.inheritIfMissing(&p.Body)
		d.inheritIfMissing(&p.InFlight)
		d.inheritIfMissing(&p.Rate)
		d.inheritIfMissing(&p.Burst)
	}
}

func (d *decoder) inheritIfMissing[T int | int64 | float64](limit *T) {
	if d.at(limit) == nil {
		*limit = tenant.Inherit
	}
}
