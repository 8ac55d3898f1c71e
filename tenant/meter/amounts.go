package meter

import (
	"slices"
	"strings"
)

// Amounts are sums that few requests have, sorted by name: what members report and rules cost, and those below. Release
// Files and messages keep both apart.
type Amounts []Amount

// Amount is one of Amounts.
type Amount struct {
	Name string
	N    uint64
}

// Names of Jetway's own amounts. They are stored.
const (
	LongMicros = "+long"    // time at members beyond MemberMicros
	WorkMicros = "+work"    // the part of that which counts for quotas
	Unknown    = "+unknown" // requests that have ended before their member could report
)

// Amounts that are only in the figures, for releases.
const (
	UnseenServed, UnseenFailed = "+unseen", "+unseen_failed" // requests whose response no client has got
	OrderedAs4xx, OrderedAs5xx = "+as_4xx", "+as_5xx"        // refusals to which an operator has given the other class of status
)

// IsNamed reports whether the amount is one of members or rules.
func (a Amount) IsNamed() bool { return !strings.HasPrefix(a.Name, "+") }

// Get returns 0 for a name that is missing.
func (a Amounts) Get(name string) uint64 {
	for i := range a {
		if a[i].Name == name {
			return a[i].N
		}
	}
	return 0
}

// Add adds to one amount.
func (a *Amounts) Add(name string, n uint64) {
	i := 0
	for i < len(*a) && (*a)[i].Name < name {
		i++
	}
	if i < len(*a) && (*a)[i].Name == name {
		(*a)[i].N += n
	} else if n > 0 {
		*a = slices.Insert(*a, i, Amount{name, n})
	}
}

// AddAll adds other amounts. Afterwards both share no memory.
func (a *Amounts) AddAll(other Amounts) {
	for _, more := range other {
		a.Add(more.Name, more.N)
	}
}

// sub subtracts earlier amounts. No number falls below zero.
func (a *Amounts) sub(earlier Amounts) {
	for i := range *a {
		own := &(*a)[i]
		own.N -= min(own.N, earlier.Get(own.Name))
	}
	*a = slices.DeleteFunc(*a, func(own Amount) bool { return own.N == 0 })
}
