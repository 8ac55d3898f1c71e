package release

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
)

// This file has the statistics. Requests are not independent: tenants differ, and each has bad minutes of its own. So the
// tenant is the unit, and none can decide for many others.
//
// Evidence is the negative logarithm of an upper bound for the probability that chance gives such a result.

const (
	// proof is the evidence for going back. Chance gives it once in a million looks, and a release has some thousand.
	proof = 13.8
	// earlyProof replaces it for errors in the first minute of a release, which has 25 looks: once in ten thousand.
	earlyProof = 9.2
	// doubt is the evidence for waiting: once in a thousand looks.
	doubt = 6.9
	// scoreMax limits what one tenant adds to a comparison of tenants.
	scoreMax = 6
)

// sample is one tenant in one version, for one signal.
type sample struct {
	tally
	usual   float64 // its share of bad requests before
	worst   float64 // at least usual
	isGuess bool    // usual is that of other tenants, so it is only good for comparing groups
}

func isGuess(s sample) bool { return s.isGuess }

// surprise returns the evidence of so many events if these are expected (Chernoff's bound for Poisson and binomial counts).
func surprise(events, expected float64) float64 {
	if events <= expected {
		return 0
	}
	return events*math.Log(events/max(expected, 1e-9)) - events + expected
}

// comparison has the tenants of both versions in the same time.
type comparison struct {
	margin   float64
	new, old []sample
}

// rise returns by how much the share of bad requests of the average tenant has risen.
func rise(group []sample) float64 {
	var a average
	for _, s := range group {
		a.add(s.n, float64(s.bad/s.n)-s.usual)
	}
	return a.value()
}

// score says how surprising a tenant is for itself, and 0 if it is as before.
func (c *comparison) score(s *sample) float64 {
	return surprise(float64(s.bad), float64(s.n)*(s.usual+c.margin/2))
}

// byTenants returns the evidence that the tenants of the new version got worse more often than those of the old one.
//
// A hash has dealt the tenants to the versions. If these are equal, each other deal is as likely, whatever the
// noise is and whatever hits both. So this is a permutation test, among tenants with similar numbers of requests.
// Hoeffding (1963, theorem 4) bounds a sum of draws without replacement by one with replacement.
func (c *comparison) byTenants() float64 {
	if len(c.old) == 0 || rise(c.new)-rise(c.old) < c.margin {
		return 0
	}
	const perUnit = 4 // scores are rounded to quarters
	type stratum struct {
		scores [scoreMax*perUnit + 1]float64 // how many tenants have each
		sizes  [2]float64                    // new and old
		sums   [2]float64
	}
	var strata [5]stratum
	for side, group := range [2][]sample{c.new, c.old} {
		for i := range group {
			s, score := &strata[min((bits.Len(uint(group[i].n))-1)/2, len(strata)-1)], math.Round(perUnit*min(c.score(&group[i]), scoreMax))
			s.scores[int(score)]++
			s.sizes[side]++
			s.sums[side] += score / perUnit
		}
	}
	best := 0.0
	for tilt := 0.02; tilt < 4; tilt *= 1.3 {
		evidence := 0.0
		for i := range strata {
			s, side, t := &strata[i], 0, tilt
			if s.sizes[0] > s.sizes[1] { // the bound is tighter for the smaller side, which has what the other lacks
				side, t = 1, -tilt
			}
			if s.sizes[side] == 0 {
				continue
			}
			mean := 0.0
			for score, tenants := range s.scores {
				mean += tenants * math.Exp(t*float64(score)/perUnit) / (s.sizes[0] + s.sizes[1])
			}
			evidence += t*s.sums[side] - s.sizes[side]*math.Log(mean)
		}
		best = max(best, evidence)
	}
	return best
}

// common returns a high estimate of the rise that both versions have.
func (c *comparison) common() float64 {
	var all tally
	for _, s := range c.old {
		all.add(s.tally)
	}
	if all.n == 0 {
		return 0
	}
	return 2*max(rise(c.old), 0) + min(3/float64(all.n), 0.02)
}

// byRequests returns the evidence that the new version has more bad requests than its tenants had in their worst
// minutes, without those that got worse most. It is for what byTenants cannot see: few tenants, or none in the old version.
func (c *comparison) byRequests(without int) float64 {
	common := c.common()
	known := c.new
	if slices.ContainsFunc(known, isGuess) {
		known = slices.DeleteFunc(slices.Clone(known), isGuess)
	}
	allowed := func(s sample) float64 { return float64(s.n) * (1.25*s.worst + c.margin + common) }
	total := func(group []sample) float64 {
		var bad, expected float64
		for _, s := range group {
			bad, expected = bad+float64(s.bad), expected+allowed(s)
		}
		return surprise(bad, expected)
	}
	if evidence := total(known); without == 0 || evidence == 0 {
		return evidence
	}
	sorted := slices.SortedFunc(slices.Values(known), func(a, b sample) int { return cmp.Compare(float64(b.bad)-allowed(b), float64(a.bad)-allowed(a)) })
	return total(sorted[min(without, len(sorted)):])
}

// evidence returns the evidence that the new version is worse, which no minority of noisy tenants can give. tenants is
// how many it has, also those without a request in this time.
func (c *comparison) evidence(tenants int) float64 {
	return max(c.byTenants(), c.byRequests(min(tenants/2, 3+len(c.new)/10)))
}
