package filter

import (
	"bytes"
	"reflect"
	"slices"

	"jetway/balancer"
	"jetway/proxy/http1"
	"jetway/tenant"
)

// This file is about parameters and headers that members can read in other ways than a rule: they take the first value or the
// last, and know other spellings of a name. Such a reading must lead past no guard.

// reading is a value that a member could find for a parameter, as it was sent.
type reading struct {
	name, value []byte
	isPlain     bool // all members split the query like this
	isCut       bool // it is a plain one, up to a semicolon
}

// readings returns the parameters of the query, also as Ruby, Perl and older Python separate them, and those in the path.
func (x *Exchange) readings(yield func(reading) bool) {
	if readQuery(x.Request.Query, true, yield) {
		if inPath := tenant.QueryInPath(x.Request.Path); len(inPath) > 0 {
			readQuery(inPath, false, yield)
		}
	}
}

// readQuery reports whether yield has taken all readings. isForAll says that all members take the text for the query.
func readQuery(query []byte, isForAll bool, yield func(reading) bool) bool {
	for parameter := range bytes.SplitSeq(query, []byte("&")) {
		if name, value, _ := bytes.Cut(parameter, []byte("=")); !yield(reading{name: name, value: value, isPlain: isForAll}) {
			return false
		}
		if bytes.IndexByte(parameter, ';') < 0 {
			continue
		}
		isFirst := true
		for part := range bytes.SplitSeq(parameter, []byte(";")) {
			if name, value, _ := bytes.Cut(part, []byte("=")); !yield(reading{name: name, value: value, isCut: isFirst}) {
				return false
			}
			isFirst = false
		}
	}
	return true
}

// isNamed reports whether all members take it for this parameter.
func (p reading) isNamed(name string) bool { return p.isPlain && string(decodeQuery(p.name)) == name }

// mayBeNamed reports whether some members do.
func (p reading) mayBeNamed(name string) bool {
	return tenant.SimilarName(p.name, name) || string(decodeQuery(p.name)) == name
}

// hasParameter reports whether a request meets a condition; with anySpelling, for some members.
func (x *Exchange) hasParameter(c condition, anySpelling bool) bool {
	for p := range x.readings {
		if (anySpelling && p.mayBeNamed(c.name) || !anySpelling && p.isNamed(c.name)) && c.accepts(decodeQuery(p.value)) {
			return true
		} else if c.onlyFirst && p.isNamed(c.name) {
			break
		}
	}
	return false
}

// hasOtherParameter reports whether a member could read a value that does not meet a condition. The beginning of an exact
// value is not the choice of the client.
func (x *Exchange) hasOtherParameter(c condition) bool {
	for p := range x.readings {
		if (!p.isCut || c.regex != nil) && p.mayBeNamed(c.name) && !c.accepts(decodeQuery(p.value)) {
			return true
		}
	}
	return false
}

// hasOtherHeader is hasOtherParameter for a header. The lines of cookies and of the lists that Jetway follows count together.
func (x *Exchange) hasOtherHeader(c condition) bool {
	return c.name != "cookie" && !isFollowed(c.name) && slices.ContainsFunc(x.Request.Fields, func(f http1.Field) bool {
		return !f.Drop && http1.SameHeader(f.Name, c.name) && !c.accepts(f.Value)
	})
}

// parametersRead is the number of parameters after which PHP and Node.js ignore the rest.
const parametersRead = 1000

// doubts reports whether a request that matches a rule does not do so for all members.
func (x *Exchange) doubts(r *rule) bool {
	if r.winner != nil { // a rule that says nothing about guards hides none
		return r.anyPart(func(part *rule) bool { return part.settles != 0 && x.doubts(part) })
	}
	return slices.ContainsFunc(r.headers, x.hasOtherHeader) ||
		len(r.query) > 0 && bytes.Count(x.Request.Query, []byte("&")) >= parametersRead ||
		slices.ContainsFunc(r.query, func(c condition) bool { return x.hasOtherParameter(c) || r.protects && !x.hasParameter(c, false) })
}

// passesGuardByValue reports whether a request would meet a guard that its rule r lacks, if it had only the values that a member
// could read. The path is normalised.
func (index *ruleIndex) passesGuardByValue(x *Exchange, r *rule, path []byte) bool {
	switch {
	case r == nil || r.Filters.Refuses() || !x.doubts(r):
		return false
	case r.number > 0 && x.replacesGuard(r): // among added rules, that is a canary, and its Ingress does the same
		return true
	case !index.protects && x.peeksFor == nil:
		return false
	}
	x.doubted, x.asMember = r, true
	defer func() { x.doubted, x.asMember = nil, false }()
	other := index.find(x, path)
	if other == nil {
		other = x.findWider(path)
	}
	return x.lacksGuard(r, other)
}

// looksFurther reports whether passesGuardByValue goes on after a rule that matches.
func (x *Exchange) looksFurther(r *rule) bool {
	isPart := x.doubted.anyPart(func(part *rule) bool { return part == r })
	return (isPart || !x.lacksGuard(x.doubted, r)) && x.doubts(r)
}

// lacksGuard reports whether the other rule keeps out clients that pass with r. Both can be nil.
func (x *Exchange) lacksGuard(r, other *rule) bool {
	if other == nil || other == r || !other.protects || r != nil && r.Filters.Refuses() {
		return false
	}
	passed := slices.DeleteFunc(x.guardsOfHost(), func(g balancer.Guard) bool { return r.names(g.Key) })
	if r != nil {
		passed = append(passed, r.chain.Guards()...)
	}
	return other.Restricted && !r.restrictsLike(other) || balancer.LostGuards(other.chain.Guards(), passed) != nil
}

// restrictsLike reports whether two rules lead to the same place, or are variants of one added path. r can be nil.
func (r *rule) restrictsLike(other *rule) bool {
	switch {
	case r == nil:
		return false
	case r.number == 0:
		return r.Restricted && r.Route.Added.Origin == other.Route.Added.Origin
	}
	return r.Route.SubDomain == other.Route.SubDomain && reflect.DeepEqual(r.Route.Split, other.Route.Split)
}

// guardsOfHost returns those that all domains of the request's host have.
func (x *Exchange) guardsOfHost() []balancer.Guard {
	if c, ok := x.Route.Host.Filters.(*Chain); ok {
		return c.Guards()
	}
	return nil
}

// liftsGuard reports whether the rule switches off a login or refusal of its service.
func (r *rule) liftsGuard() bool {
	return r.Filters.Credential != "" && r.Filters.Credential != CredentialRequired || slices.ContainsFunc(r.Filters.Off, func(key string) bool {
		return key == "basic_auth" || key == "forward_auth" || key == "credential" || key == "respond"
	})
}

// replacesGuard reports whether a rule lifts a guard of the request's host, or has another login in its place.
func (x *Exchange) replacesGuard(r *rule) bool {
	return r.liftsGuard() || r.protects && slices.ContainsFunc(balancer.LostGuards(x.guardsOfHost(), r.chain.Guards()), r.names)
}

// CheckQuery refuses a request with another value for a parameter of its rewrite, on a host whose guards depend on paths.
// The client's value comes last, so it counts for PHP and others.
func (r *Runner) CheckQuery(routed *balancer.Request) *Reply {
	if r.path.query == "" || len(r.Request.Query)+len(tenant.QueryInPath(r.Request.Path)) == 0 || !r.contradictsRewrite() {
		return nil
	}
	if r.ofHost != nil && r.ofHost.rules != nil && r.ofHost.rules.protects || r.rule != nil && r.replacesGuard(r.rule) || r.hasWiderGuard(routed) ||
		(r.rule == nil || r.rule.number > 0) && r.Table.HasGuardedNeighbour(routed, r.Route, r) {
		return &Reply{Status: 400, Reason: "bad_path", Text: "The request is ambiguous: its query has a parameter that the path decides."}
	}
	return nil
}

// contradictsRewrite reports whether the client has another value for a parameter of the rewrite.
func (x *Exchange) contradictsRewrite() bool {
	for parameter := range bytes.SplitSeq([]byte(x.path.query), []byte("&")) {
		name, value, _ := bytes.Cut(parameter, []byte("="))
		if len(name) > 0 && x.hasOtherParameter(condition{name: string(decodeQuery(name)), value: string(decodeQuery(value))}) {
			return true
		}
	}
	return false
}
