package tenant

import "slices"

// This file takes the cached keys, issuer's IDs and own hosts to the next process of an upgrade. Peers exchange only tenants.

// Cached is one of them.
type Cached[T comparable] struct {
	Alias  []byte
	Value  T
	Tenant string
	Who    Who
}

// handOverMax is the largest number of entries that one cache hands over.
const handOverMax = 100_000

// HandOver returns the entries of a cache, which can be nil, except those that the source must confirm first.
func (b *bindings[T]) HandOver(c *Cache) (list []Cached[T]) {
	if c == nil {
		return nil
	}
	c.Each(func(alias []byte, f Facts) bool {
		if e := b.all()[f.ID-1]; !e.outdated.Load() {
			list = append(list, Cached[T]{slices.Clone(alias), e.value, e.tenant, e.who})
		}
		return len(list) < handOverMax
	})
	return list
}

// TakeOver puts the result of HandOver into a new cache of the same source. Each entry is refreshed when it is used.
func (b *bindings[T]) TakeOver(c *Cache, list []Cached[T]) {
	for i := 0; c != nil && i < len(list); i++ {
		c.putStale(list[i].Alias, Facts{ID: b.number(list[i].Value, list[i].Tenant, list[i].Who)})
	}
}

// HandOver is that of its cache, if it has one.
func (a *Aliases) HandOver() []Cached[string] {
	if !a.isCache() {
		return nil
	}
	return a.tenants.HandOver(a.cache)
}

// TakeOver is the reverse of HandOver.
func (a *Aliases) TakeOver(list []Cached[string]) {
	if a.isCache() {
		a.tenants.TakeOver(a.cache, list)
	}
}

// HandOverRefusals returns the names of KeepRefusalsOf. c can be nil.
func (c *Cache) HandOverRefusals() (names []string) {
	if c != nil {
		for name := range c.formerRefusals.Range {
			names = append(names, name.(string))
		}
	}
	return names
}

// TakeOverRefusals is the reverse of HandOverRefusals.
func (c *Cache) TakeOverRefusals(names []string) {
	for i := 0; c != nil && i < len(names); i++ {
		c.formerRefusals.Store(names[i], true)
	}
}
