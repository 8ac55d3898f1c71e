package config

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/internal/problem"
	"jetway/proxy/filter"
	"jetway/tenant"
)

// This file checks what depends on the plan, the settings and the state of single tenants.

// checkTerms checks the plans against the services.
func (d *decoder) checkTerms(c *Config) {
	t, services := &c.Tenants, c.serviceNames()
	t.EntryDecidesAccess = t.Directory.Columns.Settings != "" || t.Directory.Store
	for i := range t.Plans {
		p := &t.Plans[i]
		if len(p.AllowFrom) > 0 {
			t.PlacesByName, t.EntryDecidesAccess = true, true
		}
		for _, service := range []*string{&p.Daily.Service, &p.Monthly.Service, &p.Minute.Service} {
			if *service != "" && !slices.Contains(services, *service) {
				d.problem(d.at(service), "no service is called "+quote(*service), similarOr(*service, services, "the name of a service"))
			}
		}
	}
	for _, f := range c.filters {
		t.PlacesByName = t.PlacesByName || len(t.Plans) > 0 && slices.ContainsFunc(f.Rules, func(r filter.Rule) bool { return len(r.Match.Plans) > 0 })
	}
}

func (c *Config) serviceNames() (names []string) {
	for i := range c.Clusters {
		names = append(names, c.Clusters[i].Service)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkRuleOfTenants checks the keys plans and open_when of a rule. users are the clusters that have it.
func (d *decoder) checkRuleOfTenants(c *Config, r *filter.Rule, users []*clusterAt) {
	m := &r.Match
	if d.checkPlanNames(c, m.Plans); d.at(&m.Plans) != nil && len(m.Plans) == 0 {
		d.problem(d.at(&m.Plans), "plans is empty, so the rule would match all tenants", "at least one plan")
	}
	if len(r.Route.OpenWhen) == 0 {
		return
	}
	if m.Path+m.Folder()+m.Regex == "" && len(m.Methods)+len(m.Plans) == 0 || m.Regex != "" && !strings.HasPrefix(m.Regex, "^/") && !beginsWithOptionalFolder(m.Regex) {
		d.warn(d.at(r), "clients can meet the conditions of this rule anywhere, so open_when opens the whole host", "path, path_prefix, or a path_regex that begins with ^/")
	}
	if slices.ContainsFunc(users, func(cl *clusterAt) bool { return rewritesToAnyPath(r, cl) }) {
		d.problem(d.at(r), "with its url_rewrite, this rule leads to all paths of the members, and open_when would open them", "a url_rewrite in this rule to a path of its own, or another domain")
	}
}

// rewritesToAnyPath reports whether a rule for some paths lets its clients choose any path of the cluster's members.
func rewritesToAnyPath(r *filter.Rule, cl *clusterAt) bool {
	usual, rewrite := cl.settings.URLRewrite, r.Filters.URLRewrite
	if rewrite == nil && !slices.Contains(r.Filters.Off, "url_rewrite") {
		rewrite = usual
	}
	isOnlyForRules := r.Route.Portions() != nil && !cl.TenantRanges.HasWildcard() && len(cl.TenantRanges.IDRanges())+len(cl.Tenants)+len(cl.Plans) == 0
	if rewrite == nil || r.Match.Folder()+r.Match.Regex == "" || !r.Route.CanStayIn(cl.Key) || isOnlyForRules {
		return false
	}
	fixed, _, isChosen := strings.Cut(rewrite.Path.Full, "$")
	if rewrite.Path.Prefix != "" && r.Match.Regex == "" {
		fixed, isChosen = strings.TrimSuffix(rewrite.Path.Prefix, "/")+"/", true
	}
	roots := []string{"/"} // below which members get the other requests
	if usual != nil && usual.Path.Prefix != "" {
		roots = append(roots, usual.Path.Prefix+"/")
	}
	for _, host := range cl.Hosts {
		if at := strings.IndexByte(host, '/'); at >= 0 && (usual == nil || usual.Path.Prefix == "") {
			roots = append(roots, host[at:]+"/")
		}
	}
	return isChosen && slices.ContainsFunc(roots, func(root string) bool { return strings.HasPrefix(root, fixed) })
}

// unknownQuotaServices warns of the first tenant of a file whose quota is for a service that does not exist.
func (c *Config) unknownQuotaServices(path string, f *TenantsFile) []Problem {
	services := c.serviceNames()
	for i := range f.Entries {
		if !strings.Contains(f.Entries[i].Settings, "service") {
			continue
		}
		s, _ := tenant.ParseSettings(f.Entries[i].Settings) // the file is valid
		for _, q := range s.AmountQuotas() {
			if q.Service != "" && q.Service != "*" && !slices.Contains(services, q.Service) {
				return []Problem{{File: path, Line: int(f.lines[i]), Message: "no service is called " + quote(q.Service) + ", so this quota does not count",
					Expected: similarOr(q.Service, services, "the name of a service")}}
			}
		}
	}
	return nil
}

// takeSettings removes the settings from a tenant of a YAML file, and returns them as text.
func (d *decoder) takeSettings(n *yaml.Node, name string) string {
	at := valueOf(n, name)
	if name == "" || at == nil {
		return ""
	}
	remove(n, name)
	text := string(appendJSON(nil, at, 0))
	if at.Kind == yaml.ScalarNode && at.Tag != "!!null" {
		text = at.Value
	}
	s, err := tenant.ParseSettings(text)
	if err != nil {
		d.problem(at, problem.Of(err).What, problem.Of(err).Want)
	}
	return s.Text()
}

// appendJSON appends the settings of a tenant, with all values as texts.
func appendJSON(b []byte, n *yaml.Node, depth int) []byte {
	switch {
	case depth > 3:
		return append(b, "false"...)
	case n.Kind == yaml.AliasNode:
		return appendJSON(b, n.Alias, depth+1)
	case n.Tag == "!!null":
		return append(b, "null"...)
	case n.Kind == yaml.ScalarNode:
		quoted, _ := json.Marshal(n.Value) // never fails for a string
		return append(b, quoted...)
	}
	signs := "[,,]"
	if n.Kind == yaml.MappingNode {
		signs = "{,:}"
	}
	b = append(b, signs[0])
	for i, child := range n.Content {
		if i > 0 {
			b = append(b, signs[1+i%2])
		}
		b = appendJSON(b, child, depth+1)
	}
	return append(b, signs[3])
}

// beginsWithOptionalFolder reports whether a regular expression begins like ^(/t/[^/]+)?/, which anchors it as ^/ does.
func beginsWithOptionalFolder(regex string) bool {
	return regexp.MustCompile(`^\^\((/([\w-]+|\[\^/]\+))+\)\?/`).MatchString(regex)
}
