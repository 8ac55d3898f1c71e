package cache

import "slices"

// This file lets a write reach the entries that readers of the same resource have under another key.

// AnyTenant stands in NoteWrite for all tenants that credentials have named.
const AnyTenant = "*"

// alias returns the other key whose change removes the entry of this request; empty: there is none.
func (v *Visit) alias() string {
	query := v.Head.Target[len(v.Head.Path):]
	switch {
	case v.SharedAs != "":
	case v.RoutedHost != nil:
		return string(oneSpelling(slices.Concat(appendOrigin(nil, v.Tenant, v.RoutedHost, ""), v.RoutedPath, query)))
	case v.IsProved:
		return string(oneSpelling(slices.Concat(appendOrigin(nil, []byte(AnyTenant), v.Head.Host, ""), v.Path, query)))
	}
	return ""
}

func (s *Store) addAliasLocked(e *entry) {
	if e.alias != "" {
		e.aliasAt = len(s.byAlias[e.alias])
		s.byAlias[e.alias] = append(s.byAlias[e.alias], e)
	}
}

// removeAliasLocked does not search, because all tenants can have an entry with the same alias.
func (s *Store) removeAliasLocked(e *entry) {
	list := s.byAlias[e.alias]
	last := len(list) - 1
	if last <= 0 {
		delete(s.byAlias, e.alias)
		return
	}
	list[last].aliasAt = e.aliasAt
	list[e.aliasAt], list[last] = list[last], nil
	s.byAlias[e.alias] = list[:last]
}

// removeByAliasLocked removes the entries that have this alias.
func (s *Store) removeByAliasLocked(key []byte) {
	list := s.byAlias[string(key)]
	delete(s.byAlias, string(key))
	for _, e := range list {
		s.removeLocked(e)
	}
}
