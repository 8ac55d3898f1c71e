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
		if !r.responds && (r.isNone || r.Filters.URLRewrite != nil || slices.Contains(r.Filters.Off, "url_rewrite") || r.Route.Portions() != nil || r.Route.SubDomain != "") {
			f.doors = append(f.doors, r)
		}
	}
	return f
}

// find returns the rule for a path, if the request meets only the other conditions of the rules a and b.
func (f *ruleFinder) find(path string, a, b *rulePaths) *rulePaths {
	others := func(r *rulePaths) filter.Match {
		m := r.Match
		m.Path, m.Prefix, m.Regex = "", "", ""
		return m
	}
	lower, found := strings.ToLower(path), f.none
	for _, key := range append(foldersOf(lower), "="+lower) {
		i := slices.IndexFunc(f.byPath[key], func(r *rulePaths) bool {
			m := others(r)
			return (m.Compare(&filter.Match{}) == 0 || reflect.DeepEqual(m, others(a)) || reflect.DeepEqual(m, others(b))) &&
				(r.Match.Regex == "" && (r.IgnoresCase() || strings.HasPrefix(path, r.Match.Path+r.Match.Folder())) || r.Match.Regex != "" && r.paths().Match([]byte(path)))
		})
		if i >= 0 && f.positions[f.byPath[key][i]] < f.positions[found] {
			found = f.byPath[key][i]
		}
	}
	return found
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
