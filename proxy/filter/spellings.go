package filter

import (
	"bytes"
	"slices"

	"jetway/tenant"
)

// This file is about paths that members can read in other ways than a rule. A guard counts for each spelling of its paths.

// spelling is a normalised path for which some members take that of a request. A last slash means nothing to Express and Rails.
// For nginx and Apache, a semicolon is a part of a name, and for Fastify 4 the end of the path.
type spelling struct {
	path      []byte // nil: there is none
	onlySlash bool   // nothing else differs
	isCut     bool   // it is the beginning, so a narrower rule for the whole path lifts none of its guards
	addsSlash bool   // only rules with a path count for it, because an expression such as /$ would match all requests
}

// spellings returns the others for a path, which normal has from normalize.
func (index *ruleIndex) spellings(sent, normal []byte) (list [5]spelling) {
	countsSlash := index.all[0].number == 0 // Kubernetes wants it exact
	if short, has := bytes.CutSuffix(normal, []byte("/")); has && len(short) > 0 && !countsSlash {
		list[0] = spelling{path: short, onlySlash: true}
	} else if !has && len(index.exact) > 0 && !countsSlash {
		list[0] = spelling{path: append(normal, '/'), onlySlash: true, addsSlash: true}
	}
	if bytes.IndexByte(sent, ';') >= 0 {
		list[3] = cutAtSemicolon(sent)
		if short, has := bytes.CutSuffix(list[3].path, []byte("/")); has && len(short) > 0 {
			list[4] = spelling{path: short, isCut: true}
		}
		list[1].path = tenant.AppendNormalPath(nil, bytes.ReplaceAll(sent, []byte(";"), []byte("%3B")))
		if short, has := bytes.CutSuffix(list[1].path, []byte("/")); has && !countsSlash {
			list[2].path = short
		}
	}
	return list
}

// cutAtSemicolon returns the spelling that ends there, if more segments follow.
func cutAtSemicolon(sent []byte) spelling {
	if path, rest, _ := bytes.Cut(sent, []byte(";")); bytes.IndexByte(rest, '/') >= 0 {
		return spelling{path: tenant.AppendNormalPath(nil, path), isCut: true}
	}
	return spelling{}
}

// normalize returns the path as rules see it, with room for a last slash. It is valid until the next call.
func (x *Exchange) normalize(path []byte) []byte {
	x.normal = slices.Grow(tenant.AppendNormalPath(x.normal[:0], path), 1)
	return x.normal
}

// findSpelling is find for a spelling.
func (index *ruleIndex) findSpelling(x *Exchange, s spelling) *rule {
	x.asMember = true
	defer func() { x.asMember = false }()
	if s.addsSlash {
		return index.findExact(x, s.path)
	}
	return index.find(x, s.path)
}

// findInAllSpellings is findInAllReadings for one reading of the slashes. A request gets the rule whose guard it would pass
// by a last slash. If its own rule names that very path, it gets only the guards. If it would lose another guard there,
// it is ambiguous.
func (index *ruleIndex) findInAllSpellings(x *Exchange, sent []byte) (r *rule, ambiguous bool) {
	path := x.normalize(sent)
	if r = index.find(x, path); r != nil && r.number > 0 {
		if cut := cutAtSemicolon(sent); cut.path != nil && x.replacesGuard(r) && index.findSpelling(x, cut) != r {
			return r, true
		}
	}
	if ambiguous = index.passesGuardByValue(x, r, path); ambiguous || !index.protects && (r == nil || x.peeksFor == nil) {
		return r, ambiguous
	}
	if r != nil && r.onlyResponds() { // if it does not after all, hiddenRules counts
		return r, false
	}
	for _, s := range index.spellings(sent, path) {
		if s.path == nil {
			continue
		}
		other := index.findSpelling(x, s)
		if other == nil && r != nil {
			other = x.findWider(s.path)
		}
		switch {
		case index.passesGuardByValue(x, r, s.path), other != r && index.passesGuardByValue(x, other, s.path):
			return r, true
		case other == nil, other == r, !s.isCut && other.matches(x, path), !x.lacksGuard(r, other):
		case s.onlySlash && r != nil && r.Match.Path != "":
			if kinds := other.guardKinds() &^ r.own().settles; kinds != 0 {
				r = r.with(donor{other, kinds})
			}
		case s.onlySlash && (other.Filters.Refuses() || !x.replacesGuard(other) && !x.lacksGuard(other, r)):
			r = other
		default:
			return r, true
		}
	}
	return r, false
}
