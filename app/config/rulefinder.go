package config

import (
	"reflect"
	"slices"
	"strings"

	"jetway/internal/pattern"
	"jetway/proxy/filter"
)

// ruleFinder finds the rule of a path in one list.
type ruleFinder struct {
	none      *rulePaths
	guards    []*rulePaths // they keep clients out
	doors     []*rulePaths // they choose members or their path, or are none
	byPath    map[string][]*rulePaths
	positions map[*rulePaths]int
}

// newRuleFinder takes nil for no rules.
func newRuleFinder(a *RuleAccess) *ruleFinder {
	f := &ruleFinder{byPath: map[string][]*rulePaths{}, positions: map[*rulePaths]int{}}
	for i, r := range a.withNoRule() {
		f.none, f.positions[r], f.byPath[r.pathKey()] = r, i, append(f.byPath[r.pathKey()], r)
		if r.guardKeys != nil && (!r.hasOnlyFolder() || r.Match.Folder() != "") { // other rules are the exceptions of one for all
			f.guards = append(f.guards, r)
		}
		hasOwnPath := r.Filters.URLRewrite != nil || slices.Contains(r.Filters.Off, "url_rewrite")
		if !r.responds && r.Inherited == 0 && (r.isNone || hasOwnPath || r.Gives()&filter.ByRoute != 0) {
			f.doors = append(f.doors, r)
		}
	}
	return f
}

// find returns the rule for a path, if the request meets only the other conditions of the rules a and b.
// whole also has the guards that it inherits.
func (f *ruleFinder) find(path string, a, b *rulePaths) (_ *rulePaths, whole *filter.Rule) {
	others := func(r *rulePaths) filter.Match {
		m := r.Match
		m.Path, m.Prefix, m.Regex = "", "", ""
		return m
	}
	lower, matching := strings.ToLower(path), []*rulePaths{f.none}
	for _, key := range append(foldersOf(lower), "="+lower) {
		for _, r := range f.byPath[key] {
			m := others(r)
			isMet := m.Compare(&filter.Match{}) == 0 || reflect.DeepEqual(m, others(a)) ||
				reflect.DeepEqual(m, others(b))
			if isMet && r.hasPath(path) {
				matching = append(matching, r)
			}
		}
	}
	slices.SortFunc(matching, func(a, b *rulePaths) int { return f.positions[a] - f.positions[b] })
	found, whole, open := matching[0], matching[0].Rule, filter.ByAll&^matching[0].Settles()
	for _, r := range matching[1:] {
		whole, open = whole.With(r.Rule, r.Inheritable(open)), open&^r.Gives()
	}
	return found, whole
}

// hasPath reports whether the rule matches a path that has its pathKey.
func (r *rulePaths) hasPath(path string) bool {
	if r.Match.Regex != "" {
		return r.paths().Match([]byte(path))
	}
	return r.IgnoresCase() || strings.HasPrefix(path, r.Match.Path+r.Match.Folder())
}

// examples returns some paths that the rule matches. It tries to find them in a folder too.
func (r *rulePaths) examples(folder string) (list []string) {
	switch m := &r.Match; {
	case m.Path != "":
		return []string{m.Path}
	case m.Regex == "" && len(m.Folder()) > len(folder):
		return []string{m.Folder(), m.Folder() + "/x"}
	case m.Regex == "":
		return []string{folder + "/x"}
	}
	for _, text := range pattern.Examples(r.Match.Regex, nil) {
		text = "/" + strings.TrimPrefix(text, "/")
		for _, path := range [...]string{text, folder + text} {
			if !slices.Contains(list, path) && r.paths().Match([]byte(path)) {
				list = append(list, path)
			}
		}
	}
	return list
}
