package tenant

import "slices"

// QuotaNeed is a service or an amount that the configuration must have, or a tenant's own quota for it does not count.
type QuotaNeed struct {
	Name     string
	IsAmount bool
}

// String implements fmt.Stringer.
func (n QuotaNeed) String() string {
	if n.IsAmount {
		return "amount " + n.Name
	}
	return "service " + n.Name
}

// QuotaNeedsOf returns each need of some settings once. Invalid ones have none.
func QuotaNeedsOf(settings string) (list []QuotaNeed) {
	own, _ := parseOwn(settings)
	if own == nil {
		return nil
	}
	add := func(n QuotaNeed) {
		if n.Name != "" && !slices.Contains(list, n) {
			list = append(list, n)
		}
	}
	for period := Month; period <= Minute; period++ {
		q := own.values.amountQuota(period)
		add(QuotaNeed{Name: q.Service})
		for name := range q.Amounts.All() {
			add(QuotaNeed{name, true})
		}
	}
	return list
}

// Meets reports whether the configuration has what a quota needs.
func (r *Resolver) Meets(n QuotaNeed) bool {
	if n.IsAmount {
		return isAmount(n.Name, r.Amounts())
	}
	return r.hasService(n.Name)
}
