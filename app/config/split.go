package config

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"jetway/balancer"
	"jetway/proxy/filter"
)

// splitKind returns the kind of a section with "DOMAIN: weight".
func splitKind() kind {
	weight := newKind("number", func(s string) (int, error) {
		if n, err := strconv.Atoi(s); err == nil && n >= 0 && n <= 1e6 && strconv.Itoa(n) == s {
			return n, nil
		}
		return 0, want("a whole number from 0 to 1000000")
	}, nil)
	read := func(d *decoder, k *key, n *yaml.Node, field, _ any) {
		if !d.isSection(n, "the section "+k.name) {
			return
		}
		split, valid := balancer.Split{}, true
		for at, value := range entries(n) {
			p := balancer.Portion{Domain: at.Value}
			valid = d.readValue(value, k.name, weight, &p.Weight) && valid
			split = append(split, p)
		}
		if valid && !slices.ContainsFunc(split, func(p balancer.Portion) bool { return p.Weight > 0 }) {
			d.problem(n, "no domain of the split has a weight above 0", "domains with weights, such as {old: 90, new: 10}")
		}
		*field.(*balancer.Split) = split
	}
	return kind{name: "section", isList: true, read: read, print: func(_ printer, _ *key, field, _ any) *yaml.Node {
		n := &yaml.Node{Kind: yaml.MappingNode}
		for _, p := range *field.(*balancer.Split) {
			add(n, p.Domain, &yaml.Node{Kind: yaml.ScalarNode, Value: strconv.Itoa(p.Weight)})
		}
		return n
	}}
}

// ruleWays finds the clusters to which rules lead.
type ruleWays struct {
	d      *decoder
	all    map[clusterOfService]*clusterAt
	chosen map[*clusterAt]bool // some rule leads there
}

type clusterOfService struct {
	service string
	key     balancer.ClusterID
}

// way is where a rule takes requests, compared with where they would go without it.
type way struct {
	isValid    bool
	restricted bool     // see filter.Rule
	protects   bool     // it keeps out clients that would get in without it
	lost       []detour // the opposite
	uneven     []detour // see openTwins
	targets    []*clusterAt
}

// detour is a key that keeps clients out of one cluster, and that another one neither has nor switches off.
type detour struct {
	key      string
	from, to balancer.ClusterID
	differs  bool     // it has the key with other settings
	others   []string // more clusters that are like to
}

// withDetour adds the first detour of each key. Of later ones that are like it, it notes only where they lead.
func withDetour(list []detour, next detour) []detour {
	i := slices.IndexFunc(list, func(d detour) bool { return d.key == next.key })
	if i < 0 {
		return append(list, next)
	}
	if d := &list[i]; d.from == next.from && d.differs == next.differs && d.to != next.to {
		d.others = append(d.others, next.to.String())
	}
	return list
}

// othersText is the end of a warning.
func (d *detour) othersText() string {
	const few = 5
	if n := len(d.others); n > few {
		return fmt.Sprintf(" (the same for %s and %d more)", strings.Join(d.others[:few], ", "), n-few)
	} else if n > 0 {
		return " (the same for " + strings.Join(d.others, ", ") + ")"
	}
	return ""
}

// check checks the domains and sub-domains of a list of rules, which the users have.
// It sets Restricted and LeadsToGuard.
func (w *ruleWays) check(rules filter.Rules, users []*clusterAt) map[*filter.Rule]*way {
	ways, known := map[*filter.Rule]*way{}, map[string]*way{}
	byDomain := map[string][]*clusterAt{}
	for _, c := range users {
		byDomain[c.Key.Domain] = append(byDomain[c.Key.Domain], c)
	}
	for i := range rules {
		r := &rules[i]
		at := cmp.Or(w.d.at(&r.Route.Split), w.d.at(&r.Route.Domain), w.d.at(r))
		switch {
		case r.Route.Domain != "" && r.Route.Split != nil:
			w.d.problem(at, `"split" stands beside "domain"`, "one of them")
		case r.Route.SplitByRequest && r.Route.Split == nil:
			w.d.problem(at, `the rule has "split_by", but no "split"`, "both or none")
		}
		key := r.Route.SubDomain
		for _, p := range r.Route.Portions() {
			key += " " + p.Domain
		}
		if key == "" {
			continue
		}
		if known[key] == nil || !known[key].isValid {
			known[key] = w.find(r, at, users, byDomain)
		}
		ways[r], r.Restricted, r.LeadsToGuard = known[key], known[key].restricted, known[key].protects
		for _, u := range ways[r].uneven {
			if !mentions(&r.Filters, u.key) {
				w.d.warn(at, fmt.Sprintf("the rule leads some tenants to %s, which has %s, and others to %s, which does not", u.from, u.key, u.to)+u.othersText(),
					u.key+" there too: with a value, or empty or off if that is meant")
			}
		}
	}
	return ways
}

func (w *ruleWays) find(r *filter.Rule, at *yaml.Node, users []*clusterAt, byDomain map[string][]*clusterAt) *way {
	found, split := &way{isValid: true}, r.Route.Portions()
	lists := func(c *clusterAt) bool {
		return slices.ContainsFunc(split, func(p balancer.Portion) bool { return p.Domain == c.Key.Domain })
	}
	onlyShared := slices.ContainsFunc(users, func(c *clusterAt) bool { return c.TenantRanges.HasWildcard() && lists(c) })
	for _, c := range users {
		targets, ok := w.targetsOfSplit(r, at, c, byDomain)
		if name := r.Route.SubDomain; name != "" {
			other := w.all[clusterOfService{c.Service, balancer.ClusterID{Domain: c.Key.Domain, SubDomain: name}}]
			if other != nil && c.HasDomain() {
				targets = append(targets, other)
				w.d.warnOfUnusedRules(c, other)
			} else {
				w.d.problem(w.d.at(&r.Route.SubDomain), fmt.Sprintf("the domain of %s has no sub-domain %s", c.Key, quote(name)), "a sub-domain that all domains with this rule have")
				ok = false
			}
		}
		for _, to := range targets {
			w.chosen[to] = true
			if !slices.Contains(found.targets, to) {
				found.targets = append(found.targets, to)
			}
			found.compare(c, to, !onlyShared || c.TenantRanges.HasWildcard() || to.Key.Domain == c.Key.Domain)
		}
		found.isValid = found.isValid && ok
	}
	if split == nil {
		found.uneven = w.d.openTwins(users, found.targets)
	}
	return found
}

// openTwins returns the keys by which the sub-domain of a rule keeps clients out in only some domains. A new plan or place would open it.
func (d *decoder) openTwins(users, twins []*clusterAt) (list []detour) {
	seen, ofDomain := []string(nil), map[string][]string{}
	for _, c := range users {
		if !slices.Contains(twins, c) {
			ofDomain[c.Key.Domain] = c.guardKeys()
		}
	}
	for _, closed := range twins {
		for _, key := range closed.guardKeys() {
			if slices.Contains(seen, key) || slices.Contains(ofDomain[closed.Key.Domain], key) || key == "respond" {
				continue
			}
			isOpen := func(c *clusterAt) bool {
				return c.Service == closed.Service && !c.settings.Refuses() && !d.clusterMentions(c, key) && !slices.Contains(ofDomain[c.Key.Domain], key)
			}
			seen = append(seen, key)
			for _, twin := range twins {
				if isOpen(twin) {
					list = withDetour(list, detour{key: key, from: closed.Key, to: twin.Key})
				}
			}
		}
	}
	return list
}

// warnOfUnusedRules warns of the own rules of a sub-domain to which only those of another cluster lead. If it has hosts, checkSideDoors
// finds the guards that are lost.
func (d *decoder) warnOfUnusedRules(from, to *clusterAt) {
	at, own := d.at(&to.block().Filters.Rules), firstRule(to.settings.Rules)
	if at != nil && len(to.Hosts) == 0 && own != nil && own != firstRule(from.settings.Rules) {
		d.warn(at, fmt.Sprintf("these rules never apply, because %s has no hosts, and a request gets only the rules of its host", to.Key),
			fmt.Sprintf("them beside the rule that leads here, each with sub_domain: %s", to.Key.SubDomain))
	}
}

// compare notes how two clusters differ. takes says that requests really go from one to the other.
func (w *way) compare(from, to *clusterAt, takes bool) {
	old, next := from.settings.Guards(), to.settings.Guards()
	w.restricted = w.restricted || len(to.Listeners)+len(to.AllowFrom) > 0 || len(balancer.LostGuards(next, old)) > 0 ||
		to.settings.Logins() != nil && !reflect.DeepEqual(to.settings.Logins(), from.settings.Logins())
	w.protects = w.protects || len(balancer.LostKeys(&to.ClusterConfig, &from.ClusterConfig, next, old)) > 0
	for _, key := range balancer.LostGuards(old, next) {
		if takes && !switchesOff(&to.settings, key) {
			w.lost = withDetour(w.lost, detour{key: key, from: from.Key, to: to.Key, differs: mentions(&to.settings, key)})
		}
	}
}

// targetsOf returns the clusters that get requests of a rule with this way.
func (w *way) targetsOf(r *filter.Rule) []*clusterAt {
	split := r.Route.Portions()
	return slices.DeleteFunc(slices.Clone(w.targets), func(c *clusterAt) bool {
		return split != nil && !slices.ContainsFunc(split, func(p balancer.Portion) bool { return p.Domain == c.Key.Domain && p.Weight > 0 })
	})
}

// leadsAsMeant reports whether each cluster to which r leads is the usual one, or keeps out whom those of the guard do, or has
// the difference written down.
func leadsAsMeant(r, guard *filter.Rule, own, ofGuard *way, users []*clusterAt) bool {
	hasShared := slices.ContainsFunc(users, func(c *clusterAt) bool { return c.TenantRanges.HasWildcard() })
	for _, to := range own.targetsOf(r) {
		if slices.Contains(users, to) && (r.Route.Portions() == nil || to.TenantRanges.HasWildcard() || !hasShared && len(to.TenantRanges.IDRanges()) > 0) {
			continue
		}
		for _, from := range ofGuard.targetsOf(guard) {
			lost := balancer.LostKeys(&from.ClusterConfig, &to.ClusterConfig, from.settings.Guards(), to.settings.Guards())
			if slices.ContainsFunc(lost, func(key string) bool { return !mentions(&r.Filters, key) && !switchesOff(&to.settings, key) }) {
				return false
			}
		}
	}
	return true
}

// targetsOfSplit returns the clusters to which the domains of a rule take the requests for the hosts of c. ok is false if one is missing.
func (w *ruleWays) targetsOfSplit(r *filter.Rule, at *yaml.Node, c *clusterAt, byDomain map[string][]*clusterAt) (targets []*clusterAt, ok bool) {
	for _, p := range r.Route.Portions() {
		id := balancer.ClusterID{Domain: p.Domain, SubDomain: cmp.Or(r.Route.SubDomain, balancer.DefaultSubDomain)}
		users := byDomain[p.Domain]
		for _, host := range c.Hosts {
			i := slices.IndexFunc(users, func(other *clusterAt) bool { return other.Service == c.Service && slices.Contains(other.Hosts, host) })
			target := w.all[clusterOfService{c.Service, id}]
			switch {
			case i >= 0 && r.Route.SubDomain == "":
				target = users[i]
			case target == nil:
				w.d.problem(at, fmt.Sprintf("service %s has no domain %s that lists %s or has the sub-domain %s", quote(c.Service), quote(p.Domain), host, id.SubDomain), "a domain of the same service")
				return targets, false
			case !slices.Contains(targets, target):
				w.d.checkFiltersOfHost([]*clusterAt{c, target})
			}
			if !slices.Contains(targets, target) {
				targets = append(targets, target)
			}
		}
	}
	return targets, true
}
