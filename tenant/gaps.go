package tenant

import "strings"

// Gaps is what a valid tenants file leaves out. That is harmless by itself, but can be an accident of an export if the
// file before it said more.
type Gaps struct {
	NoActive, NoPlan bool   // its header lacks this column; other forms leave a value out to mean the default
	Unended          string // the last tenant, if the file has no line end at its end
}

// SetGaps tells l what its file leaves out. Call it before l is in use.
func (l *List) SetGaps(g Gaps) { l.gaps = g }

// LostColumn is a column that a file lacks, and the tenants that are therefore no longer disabled or lose a plan.
type LostColumn struct {
	Name, First string // First is the first tenant by name
	Tenants     int
}

// LostColumns returns those of next. Only the loss of one of plans counts.
func (l *List) LostColumns(next *List, plans []Plan) (lost []LostColumn) {
	if l == nil || next == nil {
		return nil
	}
	note := func(column string, match func(Facts) bool) {
		if first, n := l.countAlsoIn(next, match); n > 0 {
			lost = append(lost, LostColumn{column, first, n})
		}
	}
	if next.gaps.NoActive && !l.gaps.NoActive {
		note("active", func(f Facts) bool { return f.Inactive })
	}
	if next.gaps.NoPlan && !l.gaps.NoPlan {
		names := l.numbers.names()
		note("plan", func(f Facts) bool { return f.Plan != 0 && HasPlan(plans, names[f.Plan]) })
	}
	return lost
}

// MayGivePlan reports whether a tenant can have a plan by its entry. l nil: another directory has the tenants, and can name any plan.
func (l *List) MayGivePlan(plan string) bool {
	if l == nil {
		return true
	}
	names := l.numbers.names()
	_, n := l.countAlsoIn(l, func(f Facts) bool { return f.Plan != 0 && strings.EqualFold(plan, names[f.Plan]) })
	return n > 0
}

// UnguardedTenant returns the first tenant that leaves one of the plans guards, for a name that neither after nor l
// has; empty: there is none. That happens if a plan is renamed in the tenants file first.
func (l *List) UnguardedTenant(next *List, guards, after []Plan) (tenant, plan string) {
	if l == nil || next == nil || len(guards) == 0 {
		return "", ""
	}
	names, nextNames := l.numbers.names(), next.numbers.names()
	inUse, renamed := map[string]bool{}, map[ID]bool{}
	l.Each(func(name []byte, f Facts) bool {
		if inUse[names[f.Plan]] = true; HasPlan(guards, names[f.Plan]) {
			if is, _ := next.Lookup(name, 0); is.ID != f.ID {
				renamed[f.ID] = true
			}
		}
		return true
	})
	next.Each(func(name []byte, is Facts) bool {
		if to := nextNames[is.Plan]; to != "" && !inUse[to] && !is.Inactive && !HasPlan(after, to) {
			if was, _ := l.Lookup(name, 0); (renamed[is.ID] || HasPlan(guards, names[was.Plan])) && (tenant == "" || string(name) < tenant) {
				tenant, plan = string(name), to
			}
		}
		return true
	})
	return tenant, plan
}

// CutTenant returns the last tenant of next if its file may end before its line does; empty: there is no sign of that. A part
// of a line can be valid, and then enables the tenant, or gives it the ID of another one.
func (l *List) CutTenant(next *List) string {
	if l == nil || next == nil || l.gaps.Unended != "" || next.gaps.Unended == "" { // some editors never write the last line end
		return ""
	}
	name := next.gaps.Unended
	was, outcome := l.Lookup([]byte(name), 0)
	is, _ := next.Lookup([]byte(name), 0)
	isChanged := l.HasID(is.ID)
	if outcome != Unknown {
		isChanged = l.numbers.entry(name, was, l.numbers.names()) != next.numbers.entry(name, is, next.numbers.names())
	}
	if !isChanged || is.Inactive { // the end of its access must not wait
		return ""
	}
	return name
}

// countAlsoIn counts the tenants that match, and that next still has, also with another name.
func (l *List) countAlsoIn(next *List, match func(Facts) bool) (first string, n int) {
	l.Each(func(name []byte, f Facts) bool {
		if !match(f) {
			return true
		}
		if _, outcome := next.Lookup(name, 0); outcome != Unknown || next.HasID(f.ID) {
			if n++; first == "" || string(name) < first {
				first = string(name)
			}
		}
		return true
	})
	return first, n
}
