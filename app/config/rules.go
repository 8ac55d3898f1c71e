package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/internal/pattern"
	"jetway/internal/problem"
	"jetway/internal/value"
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
	if _, err := pattern.Compile(s); err != nil {
		return "", problem.New(err.Error(), expected)
	} else if s == "" {
		return "", want(expected)
	}
	return s, nil
}

// sizeOrNoneKind returns the kind of a size that is zero if it is missing, so that 0B needs another value.
func sizeOrNoneKind() kind {
	return newKind("size", func(s string) (int64, error) {
		n, err := value.LimitedSize(s)
		if n == 0 {
			n = balancer.NoSizeLimit
		}
		return n, err
	}, func(n int64) string { return value.FormatSize(n % balancer.NoSizeLimit) })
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
			} else if d.readValue(value, k.name, textKind("text", parse), &text) {
				all[name] = text
			} else if d.isPrinted { // a mask is no regular expression, but the condition must stay
				all[name] = regexp.QuoteMeta(maskedText)
			}
		}
		if len(all) > 0 {
			*field.(*map[string]string) = all
		}
	}
	return kind{name: "section", read: read, print: func(p printer, k *key, field, _ any) *yaml.Node {
		n, all := &yaml.Node{Kind: yaml.MappingNode}, *field.(*map[string]string)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			text := p.text(k.name, all[name])
			if k.name != "claim_headers" && isSecretHeader(name) {
				text = p.secret(k.name, all[name])
			}
			add(n, name, text)
		}
		return n
	}}
}

// joinEqualRules gives the clusters of a service one list in place of equal ones, as if they inherited it. Restricted depends on the
// clusters that have a list, so copies could come to differ, and their host would then have no rules at all.
func joinEqualRules(clusters []clusterAt) {
	type group struct {
		service string
		sum     [sha256.Size]byte // it only narrows the search
	}
	sums, known := map[*filter.Rule][sha256.Size]byte{}, map[group][]filter.Rules{}
	for i := range clusters {
		own := &clusters[i].block().Filters.Rules
		first := firstRule(*own)
		if first == nil {
			continue
		}
		if _, ok := sums[first]; !ok {
			text, _ := json.Marshal(*own)
			sums[first] = sha256.Sum256(text)
		}
		g := group{clusters[i].Service, sums[first]}
		if at := slices.IndexFunc(known[g], func(other filter.Rules) bool { return reflect.DeepEqual(other, *own) }); at >= 0 {
			*own = known[g][at]
		} else {
			known[g] = append(known[g], *own)
		}
	}
}

// checkHostRules checks all lists of rules against the clusters that have them.
func (d *decoder) checkHostRules(c *Config, clusters []clusterAt) {
	ways, users := ruleWays{d: d, all: map[clusterOfService]*clusterAt{}, chosen: map[*clusterAt]bool{}}, map[*filter.Rule][]*clusterAt{}
	var lists []*filter.Rule // in the order of the file
	for i := range clusters {
		cl := &clusters[i]
		ways.all[clusterOfService{cl.Service, cl.Key.Pool()}] = cl
		if rules := cl.settings.Rules; len(rules) > 0 && len(cl.Hosts) > 0 {
			if users[&rules[0]] = append(users[&rules[0]], cl); len(users[&rules[0]]) == 1 {
				lists = append(lists, &rules[0])
			}
		}
	}
	c.ruleAccess = map[balancer.ClusterID]*RuleAccess{}
	patternSize, usualPath := 0, usualPaths()
	for _, first := range lists {
		list := users[first]
		rules := list[0].settings.Rules
		for i := range rules {
			if rules[i].Inherited > 0 { // it has only guards, which need not fit these hosts
				d.checkInheritedRule(&rules[i])
				continue
			}
			d.checkRulePath(&rules[i], list)
			d.checkConditions(&rules[i], usualPath)
			d.checkInheritedRewrite(&rules[i], list)
			d.checkRuleOfTenants(c, &rules[i], list)
			patternSize = d.addPatterns(patternSize, &rules[i])
		}
		order := inOrder(rules)
		d.checkHiddenRules(order)
		access := d.checkAccess(order, list, ways.check(rules, list))
		for i := range rules { // only now they have Restricted
			d.checkLoginByHost(c, &rules[i], list[0].Service)
		}
		for _, cl := range list {
			c.ruleAccess[cl.Key] = access
		}
	}
	for i := range clusters {
		cl := &clusters[i]
		d.checkPathsOfHosts(cl)
		if cl.Key.IsGuest() && slices.ContainsFunc(clusters, func(c clusterAt) bool { return c.Service == cl.Service && len(c.Hosts) > 0 }) {
			continue // only the rules of another service lead there
		}
		if len(cl.Hosts) == 0 && !ways.chosen[cl] && !d.isAuthDomain(cl.Key) && !d.hasWrongHost() {
			d.problem(cl.at, fmt.Sprintf("%s has no hosts", cl.Key), "hosts on the sub-domain, its domain or its service")
		}
	}
}

// hasWrongHost reports whether a host was refused, which can leave a cluster without any.
func (d *decoder) hasWrongHost() bool {
	return slices.ContainsFunc(d.problems, func(p Problem) bool {
		return strings.HasPrefix(p.Key, "services.") && strings.Contains(p.Key, ".hosts[")
	})
}

// checkInheritedRewrite warns if the replace_prefix_match of a service removes the prefix of a rule that says nothing about it,
// so that one member gets the same path for two public ones.
func (d *decoder) checkInheritedRewrite(r *filter.Rule, users []*clusterAt) {
	prefix := r.Match.Folder()
	if prefix == "" || r.Filters.URLRewrite != nil || r.Filters.Respond != nil || r.Filters.Redirect != nil || slices.Contains(r.Filters.Off, "url_rewrite") {
		return
	}
	for _, c := range users {
		rewrite := c.settings.URLRewrite
		if rewrite == nil || rewrite.Path.Prefix == "" || c.settings.Respond != nil || !r.Route.CanStayIn(c.Key) {
			continue
		}
		for _, host := range c.Hosts {
			_, folder, _ := strings.Cut(host, "/")
			if folder = strings.TrimSuffix("/"+folder, "/"); len(prefix) > len(folder) && strings.EqualFold(prefix[:len(folder)+1], folder+"/") {
				root := strings.TrimSuffix(rewrite.Path.Prefix, "/")
				d.warn(d.at(r), fmt.Sprintf("the url_rewrite of the service replaces this rule's whole path_prefix, so members get %s/x for both %s/x and %s/x", root, prefix, folder),
					fmt.Sprintf("url_rewrite in this rule: {replace_prefix_match: %s}, or that of the service if that is meant", root+prefix[len(folder):]))
				return
			}
		}
	}
}

// inOrder returns the rules as requests try them.
func inOrder(rules filter.Rules) []*filter.Rule {
	order := make([]*filter.Rule, len(rules))
	for i := range rules {
		order[i] = &rules[i]
	}
	slices.SortStableFunc(order, func(a, b *filter.Rule) int {
		return cmp.Or(cmp.Compare(a.Inherited, b.Inherited), a.Match.Compare(&b.Match))
	})
	return order
}

// patternsSizeMax limits the sum of pattern.Size in a configuration.
const patternsSizeMax = 1_000_000

// addPatterns adds the sizes of a rule's regular expressions to a sum, and reports the rule that takes it over the limit.
func (d *decoder) addPatterns(before int, r *filter.Rule) (sum int) {
	sum = before
	for _, expr := range slices.AppendSeq(slices.AppendSeq([]string{r.Match.Regex}, maps.Values(r.Match.HeaderRegexes)), maps.Values(r.Match.QueryRegexes)) {
		if expr == "" {
			continue
		}
		if p, err := pattern.Compile(expr); err == nil { // parseRegex has reported the error
			sum += p.Size()
		}
	}
	if before <= patternsSizeMax && sum > patternsSizeMax {
		d.problem(d.at(r), fmt.Sprintf("with this rule, all regular expressions together have more than %d steps", patternsSizeMax), "fewer of them, or smaller counts in { and }")
	}
	return sum
}

// checkRulePath reports a rule with several kinds of path, or with one that is outside of all its hosts.
func (d *decoder) checkRulePath(r *filter.Rule, clusters []*clusterAt) {
	m := &r.Match
	if min(len(m.Path), 1)+min(len(m.Prefix), 1)+min(len(m.Regex), 1) > 1 {
		d.problem(d.at(r), "the rule has several of path, path_prefix and path_regex", "at most one")
		return
	}
	if strings.Contains(m.Regex, "[^") || strings.Contains(m.Regex, "[:^") || strings.Contains(m.Regex, `\P`) {
		if c := pattern.LostLetter(m.Regex); c != 0 && r.IgnoresCase() && !strings.Contains(m.Regex, "(?-i") {
			d.warn(d.at(r), fmt.Sprintf("a rule that keeps clients out ignores case, so a negated class of its path_regex does not match %c", c),
				"(?-i:...) around the class, or both cases in it")
		}
	}
	if strings.HasPrefix(m.Regex, "~ ") || strings.HasPrefix(m.Regex, "~* ") {
		d.warn(d.at(r), "the rule can never match, because its path_regex begins with the ~ of nginx", `only the expression, and (?i) in place of ~*`)
	} else if own := (&rulePaths{Rule: r}); !slices.ContainsFunc(clusters, func(c *clusterAt) bool { return canMatch(own, c.Hosts) }) {
		d.warn(d.at(r), "the rule can never match, because its path is outside of all its hosts", "the whole path, with that of the host pattern")
	}
}

// canMatch reports whether the path of a rule is within one of the host patterns.
func canMatch(r *rulePaths, hosts []string) bool {
	m := &r.Match
	path := []byte(m.Path + m.Folder())
	return slices.ContainsFunc(hosts, func(host string) bool {
		_, folder, _ := strings.Cut(host, "/")
		if m.Regex != "" && folder != "" {
			within, err := pattern.Compile("(?is)^/" + regexp.QuoteMeta(folder) + "(?:/|$)")
			return err != nil || pattern.MayOverlap(within, r.paths())
		}
		return tenant.IsBelow(path, []byte(folder), true) || m.Path == "" && tenant.IsBelow([]byte(folder), path, true)
	})
}

// checkHiddenRules reports the rules whose requests all go to other rules. Those have the same path, and some of its other conditions.
func (d *decoder) checkHiddenRules(order []*filter.Rule) {
	earlier := map[string][]*filter.Rule{} // by their conditions other than methods
	for _, r := range order {
		if r.Inherited > 0 {
			break
		}
		m := &r.Match
		path, conditions, left := fmt.Sprintf("%q%q%q", m.Path, m.Folder(), m.Regex), valueConditions(m), slices.Clone(r.AllMethods())
		hides := func(other *filter.Rule) bool {
			left = slices.DeleteFunc(left, func(method string) bool { return slices.Contains(other.AllMethods(), method) })
			return other.Match.Methods == nil || m.Methods != nil && len(left) == 0
		}
		isHidden := false
		for _, part := range subsets(conditions) {
			if i := slices.IndexFunc(earlier[path+part], hides); i >= 0 {
				at := d.at(earlier[path+part][i])
				d.warn(d.at(r), fmt.Sprintf("the rule can never match, because the one at line %d column %d comes first", at.Line, at.Column), "other conditions, or one rule for both")
				isHidden = true
				break
			}
		}
		if key := path + strings.Join(conditions, ""); !isHidden {
			earlier[key] = append(earlier[key], r)
		}
	}
}

// valueConditions returns the conditions for headers, parameters and plans as sorted texts.
func valueConditions(m *filter.Match) (list []string) {
	for kind, values := range [...]map[string]string{m.Headers, m.Query, m.HeaderRegexes, m.QueryRegexes} {
		for name, value := range values {
			list = append(list, fmt.Sprintf("%d%q%q", kind, name, value))
		}
	}
	if len(m.Plans) > 0 {
		list = append(list, fmt.Sprint("plans", slices.Sorted(slices.Values(m.Plans))))
	}
	slices.Sort(list)
	return list
}

// subsets returns each choice of the texts, joined. Of many texts it returns only none and all.
func subsets(texts []string) []string {
	all := []string{""}
	if len(texts) > 6 {
		return append(all, strings.Join(texts, ""))
	}
	for _, text := range texts {
		for _, some := range all {
			all = append(all, some+text)
		}
	}
	return all
}

// FilterTexts returns a function for the settings of a cluster's filters as they are printed, by their key. Each rule
// has an entry of its own. Files have no directory, because a new configuration is often in another one.
func (c *Config) FilterTexts() func(balancer.ClusterID) map[string]string {
	keys, p := keysOf(reflect.TypeFor[filter.Config]()), printer{written: c.environment.written, omitDefaults: true}
	identify := keysOf(reflect.TypeFor[serviceRules]()).find("identify")
	text := func(name string, n *yaml.Node) string {
		eachValue(n, "."+name, func(key string, value *yaml.Node) {
			if isFileKey("." + key) {
				value.Value = filepath.Base(value.Value)
			}
		})
		b, _ := yaml.Marshal(treeAsUTF8(n)) // plain nodes can always be printed
		return string(b)
	}
	ofRules := map[*filter.Rule]map[string]string{} // many clusters have the same list
	return func(id balancer.ClusterID) map[string]string {
		filters := c.filters[id]
		rules := filters.Rules
		filters.Off, filters.Rules = nil, nil
		if ofRules[firstRule(rules)] == nil {
			parts := map[string][]string{} // rules can differ only in values, which their names leave out
			for i, n := range p.rules(rules).Content {
				name := "the rule for " + rules[i].Match.String()
				parts[name] = append(parts[name], text(name, n))
			}
			ofRules[firstRule(rules)] = map[string]string{}
			for name, list := range parts {
				ofRules[firstRule(rules)][name] = strings.Join(list, "")
			}
		}
		texts := maps.Clone(ofRules[firstRule(rules)])
		if filters.Identify != nil {
			texts["identify"] = text("identify", p.list(identify, reflect.ValueOf(filters.Identify)))
		}
		n, _ := p.section(keys, reflect.ValueOf(&filters).Elem())
		for name, value := range entries(n) {
			texts[name.Value] = text(name.Value, value)
		}
		return texts
	}
}
