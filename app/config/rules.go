package config

import (
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/proxy/filter"
	"jetway/tenant"
)

// This file reads and checks the rules within a host, see filter.Rules.

func parseRulePath(s string) (string, error) {
	if !strings.HasPrefix(s, "/") || strings.Contains(s, "//") || strings.ContainsAny(s, `*?#%;\`) || tenant.PathAmbiguity([]byte(s)) != "" {
		return "", want("a path of plain words without escapes, such as /api/items; patterns belong in path_regex")
	}
	return s, nil
}

func parseRegex(s string) (string, error) {
	const expected = `a regular expression of RE2, such as '\.php$'`
	if _, err := regexp.Compile(s); err != nil {
		return "", problem.New(strings.TrimPrefix(err.Error(), "error parsing regexp: "), expected)
	} else if s == "" {
		return "", want(expected)
	}
	return s, nil
}

// sizeOrNoneKind returns the kind of a size that is zero if it is missing, so that 0B needs another value.
func sizeOrNoneKind() kind {
	return newKind("size", func(s string) (int64, error) {
		n, err := parseSize(s)
		if n == 0 {
			n = balancer.NoSizeLimit
		}
		return n, err
	}, func(n int64) string { return formatSize(n % balancer.NoSizeLimit) })
}

// conditionsKind returns the kind of a section with "NAME: value" that requests must have.
func conditionsKind(ofHeaders bool, parse func(string) (string, error)) kind {
	read := func(d *decoder, k *key, n *yaml.Node, field, _ any) {
		if !d.isSection(n, "the section "+k.name) {
			return
		}
		all := map[string]string{}
		for at, value := range entries(n) {
			name, text := at.Value, ""
			if ofHeaders {
				name = strings.ToLower(name)
			}
			if _, twice := all[name]; twice || name == "" || ofHeaders && !isWord(name, "-_") {
				d.problem(at, quote(at.Value)+" cannot be a name in "+k.name, "plain names, each once")
			} else if readValue(d, value, k.name, textKind("text", parse), &text) {
				all[name] = text
			}
		}
		if len(all) > 0 {
			*field.(*map[string]string) = all
		}
	}
	return kind{name: "section", read: read, print: func(p printer, k *key, field, _ any) *yaml.Node {
		n, all := &yaml.Node{Kind: yaml.MappingNode}, *field.(*map[string]string)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			text, lower := p.text(k.name, all[name]), strings.ToLower(name)
			if k.name != "claim_headers" && p.written != nil && p.written[expandedValue{k.name, all[name]}] == "" && (isSecretKey(lower) || strings.Contains(lower, "auth") || lower == "cookie") {
				text = textNode(maskedText)
			}
			add(n, name, text)
		}
		return n
	}}
}

// checkHostRules checks all lists of rules against the clusters that have them.
func (d *decoder) checkHostRules(clusters []clusterAt) {
	type subDomain struct {
		service string
		key     balancer.ClusterID
	}
	all, users, chosen := map[subDomain]*clusterAt{}, map[*filter.Rule][]*clusterAt{}, map[*clusterAt]bool{}
	for i := range clusters {
		c := &clusters[i]
		all[subDomain{c.Service, c.Key}] = c
		if len(c.rules) > 0 && len(c.Hosts) > 0 {
			users[&c.rules[0]] = append(users[&c.rules[0]], c)
		}
	}
	choose := func(r *filter.Rule, to *clusterAt, from []*clusterAt) {
		chosen[to] = true
		r.Restricted = r.Restricted || len(to.Listeners)+len(to.AllowFrom) > 0 || slices.ContainsFunc(from, func(c *clusterAt) bool {
			logins := filter.Logins(to.filters)
			return logins != nil && !reflect.DeepEqual(logins, filter.Logins(c.filters))
		})
	}
	for _, list := range users {
		rules := list[0].rules
		d.checkHiddenRules(rules)
		for i := range rules {
			r := &rules[i]
			d.checkRulePath(r, list)
			for _, c := range d.checkSplit(r, list, func(id balancer.ClusterID) *clusterAt { return all[subDomain{list[0].Service, id}] }) {
				choose(r, c, list)
			}
			for _, c := range list {
				if name := r.Route.SubDomain; name == "" {
					break
				} else if other := all[subDomain{c.Service, balancer.ClusterID{Domain: c.Key.Domain, SubDomain: name}}]; other != nil && c.HasDomain() {
					choose(r, other, list)
				} else {
					d.problem(d.at(&r.Route.SubDomain), fmt.Sprintf("the domain of %s has no sub-domain %s", c.Key, quote(name)), "a sub-domain that all domains with this rule have")
				}
			}
		}
		d.checkOpenedPaths(rules, list[0])
	}
	for i := range clusters {
		if c := &clusters[i]; len(c.Hosts) == 0 && !chosen[c] && !d.isAuthDomain(c.Key) {
			d.problem(c.at, fmt.Sprintf("%s has no hosts", c.Key), "hosts on the sub-domain, its domain or its service")
		}
	}
}

// checkRulePath reports a rule with several kinds of path, or with one that is outside of all its hosts.
func (d *decoder) checkRulePath(r *filter.Rule, clusters []*clusterAt) {
	m := &r.Match
	if min(len(m.Path), 1)+min(len(m.Prefix), 1)+min(len(m.Regex), 1) > 1 {
		d.problem(d.at(r), "the rule has several of path, path_prefix and path_regex", "at most one")
		return
	}
	path := []byte(m.Path + m.Folder())
	for _, c := range clusters {
		for _, pattern := range c.Hosts {
			if _, folder, _ := strings.Cut(pattern, "/"); tenant.IsBelow(path, []byte(folder), true) || m.Path == "" && tenant.IsBelow([]byte(folder), path, true) {
				return
			}
		}
	}
	d.warn(d.at(r), "the rule can never match, because its path is outside of all its hosts", "the whole path, with that of the host pattern")
}

// checkHiddenRules reports the rules whose requests all go to other rules.
func (d *decoder) checkHiddenRules(rules filter.Rules) {
	order := make([]*filter.Rule, len(rules))
	for i := range rules {
		order[i] = &rules[i]
	}
	slices.SortStableFunc(order, func(a, b *filter.Rule) int { return a.Match.Compare(&b.Match) })
	earlier := map[[3]string][]*filter.Rule{} // by their condition for the path
	for _, r := range order {
		m := &r.Match
		path, left := [3]string{m.Path, m.Folder(), m.Regex}, slices.Clone(m.Methods)
		for _, other := range earlier[path] {
			o := &other.Match
			if !hasAll(m.Headers, o.Headers) || !hasAll(m.Query, o.Query) || !hasAll(m.HeaderRegexes, o.HeaderRegexes) || !hasAll(m.QueryRegexes, o.QueryRegexes) {
				continue
			}
			if left = slices.DeleteFunc(left, func(method string) bool { return slices.Contains(o.Methods, method) }); o.Methods == nil || m.Methods != nil && len(left) == 0 {
				d.warn(d.at(r), fmt.Sprintf("the rule can never match, because the one at line %d column %d comes first", d.at(other).Line, d.at(other).Column), "other conditions, or one rule for both")
				break
			}
		}
		earlier[path] = append(earlier[path], r)
	}
}

// checkOpenedPaths reports a rule that takes requests from one with a login or a restricted sub-domain, and says nothing
// about this. Only one rule applies, so they would be open to all.
func (d *decoder) checkOpenedPaths(rules filter.Rules, c *clusterAt) {
	for i := range rules {
		guard, own := &rules[i], &rules[i].Match
		logins := slices.DeleteFunc(filter.Logins(guard.Filters.Entries()), func(e filter.Entry) bool {
			return slices.ContainsFunc(c.filters, func(other filter.Entry) bool { return reflect.DeepEqual(e, other) })
		})
		if len(logins) == 0 && !guard.Restricted || own.Compare(&filter.Match{Path: own.Path, Prefix: own.Prefix}) != 0 {
			continue
		}
		for k := range rules {
			r, m := &rules[k], &rules[k].Match
			isWithin := own.Path == m.Path || own.Path == "" && m.Path != ""
			if !isWithin || m.Compare(own) >= 0 || !tenant.IsBelow([]byte(m.Path+m.Folder()), []byte(own.Folder()), false) ||
				r.Filters.Respond != nil || r.Filters.Redirect != nil || filter.Logins(r.Filters.Entries()) != nil {
				continue
			}
			var lost []string
			for _, e := range logins {
				if !slices.Contains(r.Filters.Off, e.Key) && (e.Key != "credential" || r.Filters.Credential == "") {
					lost = append(lost, e.Key)
				}
			}
			if guard.Restricted && r.Route.SubDomain == "" && r.Route.Portions() == nil {
				lost = append(lost, "domain or sub_domain")
			}
			if lost != nil {
				d.warn(d.at(r), fmt.Sprintf("only one rule applies, so these requests do not get the %s of the rule at line %d column %d", strings.Join(lost, " and "), d.at(guard).Line, d.at(guard).Column),
					"the same key in this rule too, with that value, another one, or off")
			}
		}
	}
}

func hasAll(in, part map[string]string) bool {
	for name, value := range part {
		if have, ok := in[name]; !ok || have != value {
			return false
		}
	}
	return true
}

// FilterTexts returns a function for the settings of a cluster's filters as they are printed, by their key. Each rule
// has an entry of its own. Files have no directory, because a new configuration is often in another one.
func (c *Config) FilterTexts() func(balancer.ClusterID) map[string]string {
	keys, p := keysOf(reflect.TypeFor[filter.Config]()), printer{written: c.environment.written, omitDefaults: true}
	identify := keysOf(reflect.TypeFor[serviceRules]()).find("identify")
	return func(id balancer.ClusterID) map[string]string {
		filters, texts := c.filters[id], map[string]string{}
		filters.Off = nil
		put := func(name string, n *yaml.Node) {
			eachValue(n, "."+name, func(key string, value *yaml.Node) {
				if isFileKey("." + key) {
					value.Value = filepath.Base(value.Value)
				}
			})
			text, _ := yaml.Marshal(n) // plain nodes can always be printed
			texts[name] += string(text)
		}
		if filters.Identify != nil {
			put("identify", p.list(identify, reflect.ValueOf(filters.Identify)))
		}
		n, _ := p.section(keys, reflect.ValueOf(&filters).Elem())
		for name, value := range entries(n) {
			if name.Value != "rules" {
				put(name.Value, value)
				continue
			}
			for i, rule := range value.Content {
				put("the rule for "+filters.Rules[i].Match.String(), rule)
			}
		}
		return texts
	}
}
