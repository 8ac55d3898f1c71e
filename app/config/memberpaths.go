package config

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"jetway/balancer"
	"jetway/internal/pattern"
	"jetway/proxy/filter"
)

// This file finds the addresses at which members get a path without the login, refusal or allow_from that it has at another one.
// It takes examples of each guarded path to the member, and from there back through all hosts and rewrites.

// entrance is a host pattern with what decides about its paths.
type entrance struct {
	pattern, name, folder string
	clusters              []*balancer.ClusterConfig
	rewrite               filter.NewPath // of requests whose rule says nothing
	rules                 *ruleFinder
}

func (e *entrance) clusterKeys() (keys []string) {
	for _, c := range e.clusters {
		keys = append(keys, c.Key.WithGuest())
	}
	return keys
}

// door is an entrance with one of its rules.
type door struct {
	*entrance
	rule *rulePaths
}

// guardedPath is an example of what a rule or a host pattern keeps clients from.
type guardedPath struct {
	members *reach
	path    string // as they get it
	door           // its rule is none if the pattern keeps them out
	public  string // the path in the client's request
	keys    []string

	isOfService bool // the keys are those of a whole service, so only the doors of other services can lack them
}

// sideDoor is an address that leads to a guardedPath without one of its keys.
type sideDoor struct {
	door
	guard       *guardedPath
	public, key string
}

// entrances is all host patterns of a configuration.
type entrances struct {
	accessSide
	patterns map[string]*entrance
	list     []*entrance                        // without those that only repeat another one
	byPool   map[balancer.ClusterID][]*entrance // of list

	reaches     map[reachKey]*reach
	withDoors   map[balancer.ClusterID][]*reach // by pool
	meetings    map[*reach][]*reach
	protections map[*balancer.ClusterConfig]string
}

func newEntrances(c *Config) *entrances {
	all := &entrances{accessSide: newAccessSide(c), patterns: map[string]*entrance{}, byPool: map[balancer.ClusterID][]*entrance{},
		reaches: map[reachKey]*reach{}, withDoors: map[balancer.ClusterID][]*reach{}, meetings: map[*reach][]*reach{}, protections: map[*balancer.ClusterConfig]string{}}
	finders, hasPaths := map[*RuleAccess]*ruleFinder{}, map[string]bool{}
	for i := range c.Clusters {
		cl := &c.Clusters[i]
		access := c.ruleAccess[cl.Key]
		if finders[access] == nil {
			finders[access] = newRuleFinder(access)
		}
		for _, host := range cl.Hosts {
			if all.patterns[host] == nil {
				name, _, hasPath := strings.Cut(host, "/")
				all.patterns[host] = &entrance{pattern: host, name: name, folder: host[len(name):], rules: finders[access],
					rewrite: cmp.Or(c.filters[cl.Key].URLRewrite, &filter.URLRewrite{}).Path}
				hasPaths[name] = hasPaths[name] || hasPath
			}
			all.patterns[host].clusters = append(all.patterns[host].clusters, cl)
		}
	}
	seen := map[string]bool{}
	for _, host := range slices.Sorted(maps.Keys(all.patterns)) {
		e := all.patterns[host]
		if same := fmt.Sprint(e.clusterKeys()); hasPaths[e.name] || !seen[same] {
			seen[same] = seen[same] || !hasPaths[e.name]
			all.list = append(all.list, e)
			for _, cl := range e.clusters {
				all.byPool[cl.Key.Pool()] = append(all.byPool[cl.Key.Pool()], e)
			}
			for _, r := range e.rules.doors {
				all.addDoor(door{e, r})
			}
		}
	}
	return all
}

// at returns the pattern that takes a path at a host name; nil: none.
func (all *entrances) at(name, path string) *entrance {
	for _, other := range append([]string{name}, widerNames(name)...) {
		for _, folder := range foldersOf(path) {
			if e := all.patterns[other+folder]; e != nil {
				return e
			}
		}
	}
	return nil
}

// foldersOf returns a path and all above it, the longest first.
func foldersOf(path string) []string {
	list := []string{path}
	for i := strings.LastIndexByte(path, '/'); i >= 0; i = strings.LastIndexByte(path[:i], '/') {
		list = append(list, path[:i])
	}
	return list
}

// guardedPaths returns examples for all rules and patterns that keep clients out.
func (all *entrances) guardedPaths() (list []*guardedPath) {
	add := func(guard door, members []*reach, public, path string, keys []string) {
		for _, r := range members {
			list = append(list, &guardedPath{r, path, guard, public, keys, false})
		}
	}
	for _, e := range all.list {
		usual := door{e, e.rules.none}
		for _, r := range e.rules.guards {
			d := door{e, r}
			members := []*reach{all.reachOf(d)}
			if r.Filters.Logins() == nil && all.reachOf(usual) != members[0] { // it is there to take these paths from the usual members
				members = append(members, all.reachOf(usual))
			}
			for _, public := range r.examples(e.folder) {
				if path, ok := d.forMember(public); ok && keyCovers(strings.ToLower(e.folder), strings.ToLower(public)) && (e.rewrite.Full == "" || r.Filters.URLRewrite != nil) {
					add(d, members, public, path, r.guardKeys)
				}
			}
		}
		list = append(list, all.pathsOfService(usual)...)
		if e.folder == "" {
			continue
		}
		above := all.at(e.name, e.folder[:strings.LastIndexByte(e.folder, '/')])
		if above == nil || above.clusters[0].Service != e.clusters[0].Service || above.rewrite.Full != "" {
			continue
		}
		wide := door{above, above.rules.none}
		keys := slices.DeleteFunc(all.keysOf(usual, e.clusters[0]), func(key string) bool { return slices.Contains(all.keysOf(wide, above.clusters[0]), key) })
		if path, _ := wide.forMember(e.folder); len(keys) > 0 {
			add(usual, []*reach{all.reachOf(wide), all.reachOf(usual)}, e.folder, path, keys)
		}
	}
	return list
}

// pathsOfService returns examples for what a host pattern keeps clients from at members that other services use too: its own
// folder, and theirs. A refusal of all requests guards nothing, because no request gets to the members.
func (all *entrances) pathsOfService(usual door) (list []*guardedPath) {
	for _, c := range usual.clusters {
		others := slices.DeleteFunc(slices.Clone(all.byPool[c.Key.Pool()]), func(e *entrance) bool { return e.clusters[0].Service == c.Service })
		keys := all.keysOf(usual, c)
		if len(others) == 0 || len(keys) == 0 || slices.Contains(keys, "respond") {
			continue
		}
		folders := []string{usual.folder}
		for _, e := range others {
			if !slices.Contains(folders, e.folder) && all.at(usual.name, e.folder) == usual.entrance {
				folders = append(folders, e.folder)
			}
		}
		for _, public := range folders {
			public = cmp.Or(public, "/")
			if path, ok := usual.forMember(public); ok {
				list = append(list, &guardedPath{newReach(c), path, usual, public, keys, true})
			}
		}
	}
	return list
}

// keysOf returns the keys that keep clients out of a cluster behind a door.
func (all *entrances) keysOf(d door, to *balancer.ClusterConfig) (keys []string) {
	for _, g := range all.guards(to, d.rule.Rule) {
		keys = append(keys, g.Key)
	}
	for _, c := range [...]*balancer.ClusterConfig{to, d.clusters[0]} {
		if len(c.AllowFrom) > 0 {
			keys = append(keys, "allow_from")
		}
		if len(c.Listeners) > 0 {
			keys = append(keys, "listeners")
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// sideDoors returns the addresses that lead to guarded paths, which can be those of another configuration.
func (all *entrances) sideDoors(guarded []*guardedPath) (list []sideDoor) {
	type finding struct {
		door, guard door
		key         string
	}
	seen := map[finding]bool{}
	for _, g := range guarded {
		for _, folder := range foldersOf(g.path) {
			for _, r := range all.meeting(g.members) {
				for _, d := range r.doors[folder] {
					if g.isOfService && d.clusters[0].Service == g.clusters[0].Service {
						continue
					}
					for _, public := range d.publicPaths(g.path) {
						taken, keys := all.missedKeys(d, public, g)
						for _, key := range keys {
							if f := (finding{taken, g.door, key}); !seen[f] {
								seen[f], list = true, append(list, sideDoor{taken, g, public, key})
							}
						}
					}
				}
			}
		}
	}
	return list
}

// missedKeys returns the door that a request for a public path really takes, and the keys of g without which it gets to that path.
func (all *entrances) missedKeys(d door, public string, g *guardedPath) (taken door, missed []string) {
	isSame := public == g.public && (d.pattern == g.pattern || d.rules == g.rules && !g.rule.isNone || g.rule.isNone && slices.Contains(widerNames(d.name), g.name))
	if isSame || all.at(d.name, public) != d.entrance { // checkAccess and checkHostAccess judge the first
		return d, nil
	}
	rule, _ := d.rules.find(public, d.rule, g.rule)
	taken = door{d.entrance, rule}
	if path, ok := taken.forMember(public); !ok || path != g.path || taken.rule.responds {
		return taken, nil
	}
	members, seen := all.reachOf(taken), map[string]bool{}
	for _, pool := range all.reachOf(d).common(g.members) {
		if to := members.clusters[pool]; to != nil && !seen[all.protection(to)] {
			seen[all.protection(to)] = true
			missed = append(missed, all.missedAt(to, taken, public, g)...)
		}
	}
	return taken, missed
}

// protection returns a text that is the same for all clusters between which missedAt sees no difference.
func (all *entrances) protection(c *balancer.ClusterConfig) string {
	if all.protections[c] == "" {
		own := all.filters[c.Key]
		all.protections[c] = fmt.Sprint(own.Guards(), len(c.AllowFrom) > 0, len(c.Listeners) > 0)
	}
	return all.protections[c]
}

// missedAt is missedKeys for one cluster behind the door.
func (all *entrances) missedAt(to *balancer.ClusterConfig, d door, public string, g *guardedPath) []string {
	_, whole := d.rules.find(public, d.rule, g.rule)
	if whole.LeadsToGuard && !d.rule.LeadsToGuard { // the rule that leads there is a door too
		return nil
	}
	has := all.keysOf(door{d.entrance, &rulePaths{Rule: whole}}, to)
	if slices.Contains(has, "respond") {
		return nil
	}
	// The new path is judged again for each request, see balancer.Table.CheckRewrite.
	if public != g.path {
		if e := all.at(d.name, g.path); e != nil && g.rule.isNone && e.pattern == g.pattern {
			return nil
		}
		r, _ := d.rules.find(g.path, g.rule, g.rule)
		if r.guardKeys != nil && !r.paths().Match([]byte(public)) && d.rule.Gives()&filter.ByRoute == 0 {
			has = append(has, slices.DeleteFunc(slices.Clone(r.guardKeys), func(key string) bool { return switchesOff(&d.rule.Filters, key) })...)
			return slices.DeleteFunc(slices.Clone(g.keys), func(key string) bool { return slices.Contains(has, key) || slices.Contains(has, "respond") })
		}
	}
	other := balancer.LostGuards(g.rule.Filters.Guards(), all.guards(to, whole))
	return slices.DeleteFunc(slices.Clone(g.keys), func(key string) bool {
		return slices.Contains(has, key) && (!slices.Contains(other, key) || mentions(&whole.Filters, key))
	})
}

// newPath returns the rewrite of a door, and the prefix that it replaces.
func (d door) newPath() (to filter.NewPath, old string) {
	to, old = d.writtenPath()
	for _, path := range []*string{&to.Prefix, &to.Full} { // guards have no escapes
		if plain, err := url.PathUnescape(*path); err == nil && !strings.Contains(*path, "%24") { // that would become a group
			*path = plain
		}
	}
	return to, old
}

func (d door) writtenPath() (_ filter.NewPath, old string) {
	if own := d.rule.Filters.URLRewrite; own != nil && len(d.rule.Match.Folder()) > len(d.folder) {
		return own.Path, d.rule.Match.Folder()
	} else if own != nil {
		return own.Path, d.folder
	} else if slices.Contains(d.rule.Filters.Off, "url_rewrite") {
		return filter.NewPath{}, ""
	}
	return d.rewrite, d.folder // checkInheritedRewrite warns if that replaces more
}

// memberFolder returns a folder that has all paths which members get through a door.
func (d door) memberFolder() string {
	to, _ := d.newPath()
	if fixed, _, hasGroup := strings.Cut(to.Full, "$"); hasGroup {
		return fixed[:max(strings.LastIndexByte(fixed, '/'), 0)]
	} else if to.Full != "" || to.Prefix != "" {
		return strings.TrimSuffix(to.Full+to.Prefix, "/")
	}
	return d.rule.Match.Path + d.rule.Match.Folder()
}

// forMember returns the path that members get for a public one.
func (d door) forMember(public string) (path string, ok bool) {
	switch to, old := d.newPath(); {
	case to.Full != "":
		return pattern.Expand(d.rule.Match.Regex, public, to.Full)
	case to.Prefix == "":
		return public, true
	case len(public) < len(old):
		return "", false
	default:
		return cmp.Or(strings.TrimSuffix(to.Prefix, "/")+public[len(old):], "/"), true
	}
}

// publicPaths returns paths for which members may get this one, which is in the memberFolder.
func (d door) publicPaths(path string) (list []string) {
	to, old := d.newPath()
	switch fixed, group, hasGroup := strings.Cut(to.Full, "$"); {
	case hasGroup && len(group) > 0:
		rest := strings.TrimSuffix(strings.TrimPrefix(path, fixed), group[1:])
		for _, text := range pattern.Examples(d.rule.Match.Regex, map[int]string{int(group[0] - '0'): rest}) {
			list = append(list, text, d.folder+text)
		}
		return list
	case to.Full != "":
		return d.rule.examples(d.folder)
	case to.Prefix != "":
		return []string{cmp.Or(old+path[len(d.memberFolder()):], "/")}
	}
	return []string{path}
}

// checkSideDoors warns of each address that leads to a guarded path, and says nothing about this.
func (d *decoder) checkSideDoors(c *Config, clusters []clusterAt) {
	if len(d.problems) > 0 {
		return
	}
	all, byKey := newEntrances(c), map[balancer.ClusterID]*clusterAt{}
	for i := range clusters {
		byKey[clusters[i].Key] = &clusters[i]
	}
	for _, s := range all.sideDoors(all.guardedPaths()) {
		cl, none := byKey[s.clusters[0].Key], noValueOf(s.key)
		isLifted := !slices.Contains(cl.guardKeys(), s.key) && d.clusterMentions(cl, s.key)
		if isLifted || mentions(&s.rule.whole.Filters, s.key) {
			continue
		}
		at, owner, place := d.at(&cl.Hosts[slices.Index(cl.Hosts, s.pattern)]), quote(s.guard.pattern), "beside these hosts"
		if !s.guard.rule.isNone {
			owner = fmt.Sprintf("the rule at line %d column %d", d.at(s.guard.rule.Rule).Line, d.at(s.guard.rule.Rule).Column)
		}
		if none != "[]" && !s.guard.isOfService {
			place = "in a rule for " + s.public
		}
		same := "the same rule or host pattern for this address too, whose " + s.key + " can differ"
		if s.guard.isOfService && s.guard.rule.isNone {
			same = "the same " + s.key + " here"
		}
		what := "its members"
		if s.guard.path != "/" {
			what = "the path " + s.guard.path + " of its members"
		}
		d.warn(at, fmt.Sprintf("%s guards %s with %s, but %s leads there without it", owner, what, s.key, s.name+s.public),
			fmt.Sprintf("%s, or \"%s: %s\" %s if that is meant", same, s.key, none, place))
	}
}

// SideDoors describes the new addresses at which members get a path without a key that it had before, or has at another address.
func (a *AccessChange) SideDoors() (losses []string) {
	before, after := newEntrances(a.before.Config), newEntrances(a.after.Config)
	text := func(s sideDoor) string {
		return fmt.Sprintf("service %s: members now get %s without %s, for %s", s.clusters[0].Service, s.guard.path, s.key, s.name+s.public)
	}
	guarded, known := before.guardedPaths(), map[string]bool{}
	for _, s := range before.sideDoors(guarded) {
		known[text(s)] = true
	}
	for _, s := range after.sideDoors(guarded) {
		if isOld := s.public == s.guard.public && before.patterns[s.pattern] != nil; !isOld && !known[text(s)] { // Lost has the old ones
			losses = append(losses, text(s))
		}
	}
	return losses
}
