package filter

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"unicode"
	"unicode/utf8"

	"jetway/tenant"
)

// This file finds the rule of a request.

// ruleIndex has the rules of a host. Its keys are in lower case.
type ruleIndex struct {
	all          []*rule
	exact, below map[string]*ruleList
	longest      int      // of the keys
	protects     bool     // one of the rules does
	hasPlans     bool     // one of the rules names plans
	others       ruleList // with a regular expression or without a path

	gives  Kinds // that its rules can inherit
	levels int   // the highest Inherited
	none   *rule // inherits if only rules with Inherited match
}

// ruleList has the rules for one path.
type ruleList struct {
	rules []*rule // the most specific one first

	// In a long list, a rule is found by one of the values that it wants: byValue has the indexes for each valueKey, and rest those
	// of the rules that want none.
	byValue map[string][]int
	rest    []int
	longest int // of the keys of byValue
}

// shortListMax is the number of rules up to which it is faster to try them all.
const shortListMax = 8

// chooseAmong returns the filter that finds the rule of a request. Among equal ones, the first wins.
func chooseAmong(all []*rule) Filter {
	index := &ruleIndex{all: all, exact: map[string]*ruleList{}, below: map[string]*ruleList{}}
	for _, r := range all {
		key := string(appendLowerPath(nil, []byte(r.Match.Path+r.Match.Folder())))
		index.protects, index.longest = index.protects || r.protects, max(index.longest, len(key))
		index.hasPlans = index.hasPlans || r.Match.Plans != nil
		list, in := &index.others, index.below
		if r.Match.Path != "" {
			in = index.exact
		}
		if key != "" {
			list = cmp.Or(in[key], new(ruleList))
			in[key] = list
		}
		list.rules = append(list.rules, r)
	}
	for _, list := range slices.AppendSeq(slices.AppendSeq([]*ruleList{&index.others}, maps.Values(index.exact)), maps.Values(index.below)) {
		list.prepare()
	}
	return Filter{About: fmt.Sprintf("chooses among %d", len(all)), Early: index.choose, rules: index}
}

// prepare sorts the list, and files each rule under its rarest value.
func (l *ruleList) prepare() {
	slices.SortStableFunc(l.rules, func(a, b *rule) int {
		return cmp.Or(cmp.Compare(a.Rank, b.Rank), cmp.Compare(b.Order, a.Order), a.Match.Compare(&b.Match))
	})
	if len(l.rules) <= shortListMax {
		return
	}
	keys, uses := make([][]string, len(l.rules)), map[string]int{}
	for i, r := range l.rules {
		for name, value := range r.Match.Headers {
			if !isFollowed(name) {
				keys[i] = append(keys[i], string(appendHeaderKey(nil, []byte(name), []byte(value))))
			}
		}
		for name, value := range r.Match.Query {
			if r.protects { // it knows other spellings of the name
				name = ""
			}
			keys[i] = append(keys[i], string(appendParameterKey(nil, []byte(name), []byte(value))))
		}
		for _, key := range keys[i] {
			uses[key]++
		}
	}
	if len(uses) == 0 {
		return
	}
	l.byValue = map[string][]int{}
	for i, own := range keys {
		if own == nil {
			l.rest = append(l.rest, i)
			continue
		}
		key := slices.MinFunc(own, func(a, b string) int { return cmp.Compare(uses[a], uses[b]) })
		l.byValue[key], l.longest = append(l.byValue[key], i), max(l.longest, len(key))
	}
}

// appendHeaderKey gives all spellings of a name the same key.
func appendHeaderKey(b, name, value []byte) []byte {
	b = append(b, ':')
	for _, c := range name {
		if lower := c | 0x20; lower >= 'a' && lower <= 'z' {
			c = lower
		} else if c < '0' || c > '9' {
			c = '-'
		}
		b = append(b, c)
	}
	return append(append(b, ':'), value...)
}

func appendParameterKey(b, name, value []byte) []byte {
	return append(append(append(append(b, '?'), name...), '='), value...)
}

// first returns the first rule that matches; nil: none does. l can be nil.
func (l *ruleList) first(x *Exchange, path []byte) *rule {
	if l == nil {
		return nil
	}
	if l.byValue != nil && x.announced == nil {
		return l.firstByValues(x, path)
	}
	for _, r := range l.rules {
		if x.wants(r, path) && r.matches(x, path) {
			return r
		}
	}
	return nil
}

func (l *ruleList) firstByValues(x *Exchange, path []byte) *rule {
	var buf [128]byte
	var room [16]int
	candidates, firsts := room[:0], make([]int, 0, 8) // firsts stand for their lists, because a request can repeat a value
	add := func(key []byte) {
		if list := l.byValue[string(key)]; list != nil && !slices.Contains(firsts, list[0]) {
			candidates, firsts = append(candidates, list...), append(firsts, list[0])
		}
	}
	for i := range x.Request.Fields {
		f := &x.Request.Fields[i]
		if len(f.Name)+len(f.Value) < l.longest {
			add(appendHeaderKey(buf[:0], f.Name, f.Value))
		}
		if value := trimLatin1(f.Value); value != nil && len(f.Name)+len(value) < l.longest {
			add(appendHeaderKey(buf[:0], f.Name, value))
		}
	}
	for p := range x.readings {
		value := decodeQuery(p.value)
		add(appendParameterKey(buf[:0], decodeQuery(p.name), value))
		add(appendParameterKey(buf[:0], nil, value))
	}
	slices.Sort(candidates)
	best := len(l.rules)
	for _, list := range [...][]int{candidates, l.rest} {
		for _, i := range list {
			if i > best || x.wants(l.rules[i], path) && l.rules[i].matches(x, path) {
				best = min(best, i)
				break
			}
		}
	}
	if best == len(l.rules) {
		return nil
	}
	return l.rules[best]
}

func (index *ruleIndex) choose(x *Exchange) *Reply {
	if x.rule, x.ambiguous = index.findForRequest(x, x.Path); x.rule != nil {
		x.Use(x.rule.chain)
	}
	if x.DryRun {
		x.Note(x.rule.describe())
	}
	return nil
}

// describe tells explain that this is the rule of the request. r can be nil.
func (r *rule) describe() string {
	switch {
	case r == nil:
		return "none matches"
	case r.number == 0:
		return "a rule matches: " + r.Match.String()
	case r.Route.ID == "":
		return "none matches" + r.describeDonors()
	}
	return fmt.Sprintf("rule %d matches: %s%s", r.number, &r.Match, r.describeDonors())
}

// findForRequest is findInAllReadings for the request itself. A preflight can get the rule of the request that it announces, unless
// a rule names OPTIONS. Such a rule yields only to the cors of a narrower one, and only if it says nothing about preflights itself.
func (index *ruleIndex) findForRequest(x *Exchange, path []byte) (own *rule, ambiguous bool) {
	own, ambiguous = index.findInAllReadings(x, path)
	isNamed := own != nil && own.methods != nil
	if !isPreflight(x.Request) || isNamed && (own.Filters.CORS != nil || slices.Contains(own.Filters.Off, "cors") || own.protects || own.responds()) {
		return own, ambiguous
	}
	if _, next := x.Request.Field("origin", 0); next < 0 {
		return own, ambiguous
	}
	x.announced, _ = x.Request.Field("access-control-request-method", 0)
	defer func() { x.announced = nil }()
	later, isAmbiguous := index.findInAllReadings(x, path)
	if later != nil && later.takesPreflightFrom(own) && (!isNamed || later.number > 0 && later.Filters.CORS != nil && later.Match.Compare(&own.Match) < 0) {
		return later, ambiguous || isAmbiguous
	}
	return own, ambiguous
}

// takesPreflightFrom reports whether the rule of a request decides about its preflight, in place of own, which can be nil. With cors,
// Jetway responds. Otherwise members do, so both rules must let the same clients in.
func (r *rule) takesPreflightFrom(own *rule) bool {
	changesAccess := func(r *rule) bool {
		return r.protects || r.responds() || r.liftsGuard()
	}
	return r.Filters.CORS != nil ||
		r.number > 0 && (r.hasOwnWay() || slices.Contains(r.Filters.Off, "cors")) && !changesAccess(r) && (own == nil || !changesAccess(own))
}

// findInAllReadings returns the rule for a path; nil: none. It also reports whether members could take the request for
// one of another rule. For some, /\ begins a host name.
func (index *ruleIndex) findInAllReadings(x *Exchange, path []byte) (r *rule, ambiguous bool) {
	r, ambiguous = index.findInAllSpellings(x, path)
	return r, ambiguous || bytes.HasPrefix(path, []byte(`/\`)) || slices.ContainsFunc(tenant.OtherReadings(path), func(other []byte) bool {
		found, ambiguous := index.findInAllSpellings(x, other)
		return found != r || ambiguous
	})
}

// find returns the rule for one spelling of a path, with the guards that it inherits; nil: none.
func (index *ruleIndex) find(x *Exchange, path []byte) *rule {
	return index.inherit(x, index.first(x, path), path)
}

// first takes the same time for any number of rules with a path, a prefix, or the value of a header or parameter.
func (index *ruleIndex) first(x *Exchange, path []byte) *rule {
	if r := index.findByPath(x, path); r != nil {
		return r
	}
	return index.others.first(x, path)
}

// findByPath is first among the rules with a path or a prefix.
func (index *ruleIndex) findByPath(x *Exchange, path []byte) *rule {
	var buf [256]byte
	key := appendLowerPath(buf[:0], path[:min(len(path), index.longest+1)])
	if r := index.exact[string(key)].first(x, path); r != nil {
		return r
	}
	for end := len(key); end > 0; end = bytes.LastIndexByte(key[:end], '/') {
		if r := index.below[string(key[:end])].first(x, path); r != nil {
			return r
		}
	}
	return nil
}

// findExact is find, if a rule with a path matches.
func (index *ruleIndex) findExact(x *Exchange, path []byte) *rule {
	var buf [256]byte
	var found *rule
	list := index.exact[string(appendLowerPath(buf[:0], path[:min(len(path), index.longest+1)]))]
	for ; found == nil && x.level <= index.levels; x.level++ {
		found = list.first(x, path)
	}
	if x.level = 0; found == nil {
		return nil
	}
	return index.find(x, path)
}

func appendLower(b, text []byte) []byte {
	for _, c := range text {
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		b = append(b, c)
	}
	return b
}

// appendLowerPath is appendLower for all letters. The length stays the same.
func appendLowerPath(b, path []byte) []byte {
	i := len(b)
	for b = appendLower(b, path); i < len(b); i++ {
		if b[i] >= utf8.RuneSelf {
			c, size := utf8.DecodeRune(b[i:])
			if lower := unicode.ToLower(unicode.ToUpper(c)); utf8.RuneLen(lower) == size {
				utf8.EncodeRune(b[i:], lower)
			}
			i += size - 1
		}
	}
	return b
}
