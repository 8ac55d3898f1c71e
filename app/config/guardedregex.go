package config

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"jetway/tenant"
)

// This file finds the tenants for which the regular expression of a guard is. It tries the expression on their hosts and paths.

// byRegex returns the guards for AnyName; nil: no expression of g is about the place of {tenant}.
func (g nameGuard) byRegex(r *tenant.Rule) (list []nameGuard) {
	if r.Host != "" && g.host == "" && g.hostRegex != "" {
		var hosts []string
		regex, samples := withSamples(g.hostRegex)
		for _, sample := range append(samples, "") {
			_, port, _ := strings.Cut(sample, ":")
			hosts = append(hosts, strings.TrimSuffix(r.Host+":"+port, ":"))
		}
		g.host, g.hostRegex, g.isFor = r.Host, "", matcherOf(regex, slices.Compact(hosts)...)
		return []nameGuard{g}
	}
	before, _, has := strings.Cut(strings.ToLower(r.Path), "{tenant}")
	if !has || g.pathRegex == "" {
		return nil
	}
	before, isAnywhere := strings.CutPrefix(before, "**")
	regex, samples := withSamples(g.pathRegex)
	var paths []string
	for _, sample := range samples {
		folder := before + "{tenant}"
		if skipped, _, has := strings.Cut(sample, before); has && isAnywhere {
			folder = skipped + folder
		}
		paths = append(paths, folder, folder+"/"+sample)
		for i, c := range sample {
			if c == '/' || c == '.' {
				below := folder + "/" + strings.TrimPrefix(sample[i:], "/")
				paths = append(paths, below, below+"/a")
			}
		}
	}
	slices.Sort(paths)
	for _, g.path = range slices.Compact(paths) {
		g.isFor, g.paths = matcherOf(regex, g.path), regex
		list = append(list, g)
	}
	return list
}

// matcherOf returns whether regex, which can be nil, matches one of the places with a name for {tenant}.
func matcherOf(regex *regexp.Regexp, places ...string) func(name string) bool {
	return func(name string) bool {
		return regex != nil && slices.ContainsFunc(places, func(place string) bool { return regex.MatchString(strings.Replace(place, "{tenant}", name, 1)) })
	}
}

// matchesSomeHost reports whether an expression for Host probably matches that of a tenant.
func matchesSomeHost(expr string, r *tenant.Rule) bool {
	before, after, _ := strings.Cut(r.Host, "{tenant}")
	_, samples := withSamples(expr)
	for _, g := range (nameGuard{hostRegex: expr}).byRegex(r) {
		for _, sample := range samples {
			sample = strings.TrimPrefix(sample, before)
			whole, isWhole := strings.CutSuffix(sample, after)
			if name, _, _ := strings.Cut(sample, "."); g.isFor(name) || isWhole && g.isFor(whole) || g.isFor("a") {
				return true
			}
		}
	}
	return false
}

// withSamples returns an expression that ignores case, as guards do; nil: the decoder reports an error.
func withSamples(expr string) (*regexp.Regexp, []string) {
	tree, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return nil, nil
	}
	regex, _ := regexp.Compile("(?i)" + strings.ReplaceAll(expr, "(?-i", "(?i"))
	return regex, samplesOf(tree)
}

// samplesOf returns texts in lower case that an expression matches. Each alternative is in at least one of them.
func samplesOf(tree *syntax.Regexp) (samples []string) {
	var parts [][]string
	most := 1
	for _, sub := range tree.Sub {
		parts = append(parts, samplesOf(sub))
		most = max(most, len(parts[len(parts)-1]))
	}
	switch tree.Op {
	case syntax.OpLiteral:
		return []string{strings.ToLower(string(tree.Rune))}
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return []string{"a"}
	case syntax.OpCharClass:
		for span := range slices.Chunk(tree.Rune, 2) {
			if samples = []string{strings.ToLower(string(min(max(span[0], 'a'), span[1])))}; span[1] >= 'a' {
				break
			}
		}
		if samples != nil {
			return samples
		}
	case syntax.OpAlternate:
		return slices.Concat(parts...)
	case syntax.OpStar, syntax.OpQuest:
		return append(parts[0], "")
	case syntax.OpRepeat:
		parts = slices.Repeat(parts, tree.Min)
	}
	for i := range most {
		var sample strings.Builder
		for _, part := range parts {
			sample.WriteString(part[i%len(part)])
		}
		samples = append(samples, sample.String())
	}
	return samples
}
