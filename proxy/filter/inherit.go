package filter

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
)

// A request gets its settings from one rule, but each kind of guard from the most specific matching rule that names
// this kind. So a rule that only raises a limit opens nothing. This file gives such a request a rule that looks as if
// the operator had repeated those keys in it, and all other code sees only that one.
//
// Rules from Kubernetes inherit nothing, because they have different owners.

// Kinds is a set of the kinds of guards.
type Kinds uint8

// The kinds of guards. A domain or sub-domain is one if it keeps out clients that would get in without the rule.
const (
	ByCredential Kinds = 1 << iota
	ByBasicAuth
	ByForwardAuth
	ByRefusal
	ByDomain
	BySubDomain

	ByRoute = ByDomain | BySubDomain
	ByAll   = BySubDomain<<1 - 1
)

// kindKeys returns the key of each kind, in the order of their bits.
func kindKeys() [6]string {
	return [...]string{"credential", "basic_auth", "forward_auth", "respond", "domain", "sub_domain"}
}

func (k Kinds) keys() (list []string) {
	for i, key := range kindKeys() {
		if k&(1<<i) != 0 {
			list = append(list, key)
		}
	}
	return list
}

func (k Kinds) when(is bool) Kinds {
	if is {
		return k
	}
	return 0
}

// guardKinds returns the kinds by which the rule keeps clients out.
func (r *Rule) guardKinds() Kinds {
	f := &r.Filters
	return ByCredential.when(f.Credential == CredentialRequired) |
		ByBasicAuth.when(f.BasicAuth != nil) |
		ByForwardAuth.when(f.ForwardAuth != nil) |
		ByRefusal.when(f.Refuses()) |
		r.routeKinds().when(r.LeadsToGuard)
}

func (r *Rule) routeKinds() Kinds {
	return ByDomain.when(r.Route.Portions() != nil) | BySubDomain.when(r.Route.SubDomain != "")
}

// Gives returns the kinds that the rule sets or lifts, also for the requests of narrower rules.
func (r *Rule) Gives() Kinds {
	kinds := r.guardKinds() | r.routeKinds() | ByCredential.when(r.Filters.Credential != "")
	for i, key := range kindKeys() {
		kinds |= Kinds(1 << i).when(slices.Contains(r.Filters.Off, key))
	}
	return kinds
}

// Settles returns the kinds that the rule does not inherit. Its own redirect or response takes the place of a refusal.
func (r *Rule) Settles() Kinds {
	return r.Gives() | ByRefusal.when(r.Filters.Respond != nil || r.Filters.Redirect != nil)
}

// With returns a copy of the rule that has some kinds as another one has them.
func (r Rule) With(from *Rule, kinds Kinds) *Rule {
	own, other := &r.Filters, &from.Filters
	if kinds&ByCredential != 0 {
		own.Credential = other.Credential
	}
	if kinds&ByBasicAuth != 0 {
		own.BasicAuth = other.BasicAuth
	}
	if kinds&ByForwardAuth != 0 {
		own.ForwardAuth = other.ForwardAuth
	}
	if kinds&ByRefusal != 0 {
		own.Respond = nil
		if other.Refuses() {
			own.Respond = other.Respond
		}
	}
	if kinds&ByDomain != 0 {
		r.Route.Domain, r.Route.Split = from.Route.Domain, from.Route.Split
		r.Route.SplitByRequest, r.Route.SplitID = from.Route.SplitByRequest, cmp.Or(from.Route.SplitID, from.Route.ID)
	}
	if kinds&BySubDomain != 0 {
		r.Route.SubDomain = from.Route.SubDomain
	}
	if kinds&ByRoute != 0 {
		r.Restricted, r.LeadsToGuard = r.Restricted || from.Restricted, r.LeadsToGuard || from.LeadsToGuard
	}
	own.Off = slices.Clone(own.Off)
	for _, key := range kinds.keys() {
		own.Off = slices.DeleteFunc(own.Off, func(off string) bool { return off == key })
		if slices.Contains(other.Off, key) {
			own.Off = append(own.Off, key)
		}
	}
	return &r
}

// Inheritable returns those of the kinds that a narrower rule takes over.
// A route that guards nothing only ends the search.
func (r *Rule) Inheritable(kinds Kinds) Kinds {
	return kinds & r.Gives() &^ ByRoute.when(!r.LeadsToGuard)
}

// IsExceptionTo reports whether the rule lets its plans past a refusal, because it repeats all conditions of that rule.
func (r *Rule) IsExceptionTo(refusal *Rule) bool {
	a, b := &r.Match, &refusal.Match
	repeats := func(own, other map[string]string) bool { return len(other) == 0 || maps.Equal(own, other) }
	return len(a.Plans) > 0 && len(b.Plans) == 0 && refusal.Filters.Refuses() && !r.Filters.Refuses() &&
		a.Path == b.Path && a.Folder() == b.Folder() && a.Regex == b.Regex &&
		(len(b.Methods) == 0 || len(a.Methods) > 0) && repeats(a.Headers, b.Headers) && repeats(a.Query, b.Query) &&
		repeats(a.HeaderRegexes, b.HeaderRegexes) && repeats(a.QueryRegexes, b.QueryRegexes)
}

// heritage is what a rule in use needs to give and take guards.
type heritage struct {
	gives, settles Kinds
	lifts          Kinds   // among gives: the logins and the refusal that it switches off
	exceptions     []*rule // for plans, to its refusal
	heirs          *heirs

	// These are set only in a rule that has inherited.
	winner *rule // the one of the file whose settings it has
	donors []donor
}

// donor is a rule with the kinds that a request takes from it.
type donor struct {
	*rule
	kinds Kinds
}

// heirs has the results of rule.with. They are made at their first request, because most pairs of rules never meet.
type heirs struct {
	atomic.Pointer[map[donor]*rule]
}

// prepareHeritage lets the rules of a configuration inherit. empty is the chain of a rule without filters.
func (index *ruleIndex) prepareHeritage(empty *Chain) {
	var guardedRoutes Kinds
	var forPlans []*rule
	for _, r := range index.all {
		guardedRoutes |= r.guardKinds() & ByRoute
		if r.Match.Plans != nil {
			forPlans = append(forPlans, r)
		}
	}
	for _, r := range index.all {
		r.gives, r.settles, r.heirs = r.Gives()&^(ByRoute&^guardedRoutes), r.Settles(), new(heirs)
		r.lifts = r.gives &^ r.guardKinds() &^ ByRoute
		for _, other := range forPlans {
			if other.IsExceptionTo(r.Rule) {
				r.exceptions = append(r.exceptions, other)
			}
		}
		index.gives, index.levels = index.gives|r.gives, max(index.levels, r.Inherited)
	}
	index.none = &rule{Rule: new(Rule), number: len(index.all) + 1, chain: empty}
	index.none.heirs = new(heirs)
}

// inherit completes the most specific rule of a request with the guards of the others that match.
// Both rules can be nil.
func (index *ruleIndex) inherit(x *Exchange, winner *rule, path []byte) *rule {
	if index.gives == 0 {
		return winner
	}
	r, level := winner, 0
	if r == nil {
		r, level = index.none, 1
	}
	x.seeks, x.level, x.seeksNoLift = index.gives&^r.settles, level, r.Filters.URLRewrite != nil
	for x.seeks != 0 && x.level <= index.levels {
		from := index.first(x, path)
		if from == nil {
			x.level++
			continue
		}
		kinds := x.givenBy(from, path)
		r, x.seeks = r.with(donor{from, kinds}), x.seeks&^kinds
	}
	if x.seeks, x.level = 0, 0; r == index.none {
		return nil
	}
	return r
}

// wants reports whether the running search can take a rule, if that meets its conditions.
func (x *Exchange) wants(r *rule, path []byte) bool {
	return r.Inherited == x.level && (x.seeks == 0 || x.givenBy(r, path) != 0)
}

// givenBy returns the kinds that inherit still seeks, and that a rule has for this request.
func (x *Exchange) givenBy(r *rule, path []byte) Kinds {
	kinds := r.gives & x.seeks &^ r.lifts.when(x.seeksNoLift)
	for i := 0; kinds&ByRefusal != 0 && i < len(r.exceptions); i++ {
		kinds &^= ByRefusal.when(r.exceptions[i].meets(x, path))
	}
	return kinds
}

// with returns the rule with the kinds of a donor. It returns the same pointer each time, so rules can be compared.
func (r *rule) with(from donor) *rule {
	for {
		known := r.heirs.Load()
		if known != nil && (*known)[from] != nil {
			return (*known)[from]
		}
		more := map[donor]*rule{from: r.newHeir(from)}
		if known != nil {
			maps.Copy(more, *known)
		}
		r.heirs.CompareAndSwap(known, &more)
	}
}

func (r *rule) newHeir(from donor) *rule {
	taken, heir := from.Inheritable(from.kinds), *r
	heir.Rule, heir.chain = r.With(from.Rule, taken), r.chain.with(from.chain, taken)
	heir.protects, heir.id = heir.keepsOut(), (r.id*1_000_003+from.id)<<6^uint64(from.kinds)
	heir.winner, heir.donors, heir.heirs = r.own(), append(slices.Clip(r.donors), from), new(heirs)
	return &heir
}

// own returns the rule without what it has inherited.
func (r *rule) own() *rule { return cmp.Or(r.winner, r) }

// anyPart reports whether the rule, or one from which it has inherited, passes a test.
func (r *rule) anyPart(test func(*rule) bool) bool {
	if r.winner == nil {
		return test(r)
	}
	for _, from := range r.donors {
		if from.anyPart(test) {
			return true
		}
	}
	return test(r.winner)
}

// with returns the filters of a rule, with those of another rule for some kinds.
func (c *Chain) with(from *Chain, kinds Kinds) *Chain {
	keys := kinds.keys()
	if kinds&ByRefusal != 0 && from.refuses() {
		keys = append(keys, "redirect_to") // the refusal has switched it off
	}
	both := &Chain{filters: make([]*instance, len(c.filters)), off: make([]bool, len(c.filters))}
	for i, e := range (Config{}).Entries() {
		source := c
		if slices.Contains(keys, e.Key) {
			source = from
		}
		if both.off[i] = source.off[i]; source.filters[i] != nil {
			both.put(i, source.filters[i])
		}
	}
	return both
}

// describeDonors tells explain from where the rule has its other guards.
func (r *rule) describeDonors() (text string) {
	for _, from := range r.donors {
		if keys := from.Inheritable(from.kinds).keys(); keys != nil {
			text += "; " + strings.Join(keys, ", ") + " from the rule for " + from.Match.String()
		}
	}
	return text
}
