package release

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"jetway/tenant/meter"
)

const (
	// warmUpMax is for how long at the begin of a stage times do not count, because caches are cold.
	warmUpMax = time.Minute
	// requestsMin is how many requests the new version must serve in a stage. A version that fails 5 %
	// of them shows this with a probability of 99 %.
	requestsMin = 100
	// lastingHarm is how long a few large tenants must be worse from the begin of a stage on, before a release goes back.
	lastingHarm = 5 * time.Minute
	// firstLook is how long tenants have to appear in the new version. Until then, one could be taken for all.
	firstLook = 10 * time.Second
	namedMax  = 5
)

// The windows in which the judge looks: a short one for sudden faults, and longer ones for rare ones.
const (
	recent = iota
	lately
	wholeStage
	windows
)

// halfOf returns the least length of a window. It grows to twice as much, and then loses its older half.
func halfOf(window int) time.Duration {
	return [...]time.Duration{30 * time.Second, 5 * time.Minute, 1<<63 - 1}[window]
}

// Verdict is what the figures say about a release.
type Verdict string

const (
	Unknown Verdict = "unknown" // there are too few requests
	Good    Verdict = "good"
	Unclear Verdict = "unclear" // something is worse, but not clearly because of the new version
	Worse   Verdict = "worse"
)

// unit is a tenant in one version.
type unit struct {
	name   string
	before *usual
	shares [signals]float64 // of bad requests before
	halves [windows][2][signals]tally
	isNew  bool // it has come to the version in this stage
}

func (u *unit) tally(window int, s signal) tally {
	t := u.halves[window][0][s]
	t.add(u.halves[window][1][s])
	return t
}

// version is what one domain has served in this stage.
type version struct {
	units   []*unit
	byName  map[string]*unit
	figures meter.Figures
}

// judge compares the versions of one release. It has no clock, and is for one goroutine.
type judge struct {
	from, to string
	warmUp   time.Duration

	before   map[string]*usual
	small    usual // of the tenants with too few requests, together
	averages [signals]float64
	moved    map[string]bool // tenants with requests in the new version

	firstBegan  time.Time // the first stage
	began       time.Time
	turned      [windows]time.Time
	old, new    version
	harmSince   time.Time // since when the requests of the new version as a whole are worse; zero: they are not
	doubt       string    // the reason of the last Unclear
	doubtedAt   time.Time
	brokenInOld float64 // see hasBrokenTenants; it stays if the old version has no tenants any more
	samples     comparison
}

func newJudge(from, to string, warmUp time.Duration) *judge {
	return &judge{from: from, to: to, warmUp: warmUp, before: map[string]*usual{}, moved: map[string]bool{}}
}

// beginStage forgets the stage before. history has the last minutes of the tenants in the old version. Those that
// have left it keep what they had.
func (j *judge) beginStage(now time.Time, history map[string][]meter.Figures) {
	var small meter.Figures
	for name, minutes := range history {
		u := usualOf(minutes)
		if known := j.before[name]; known == nil || !j.moved[name] && u.tallies[failed].n > 0 {
			j.before[name] = &u
		}
		for i := 0; u.limits[slow] == 0 && i < len(minutes); i++ {
			small.Add(&minutes[i])
		}
	}
	if small.Times.Count() >= requestsMin {
		j.small = usualOf([]meter.Figures{small})
	}
	for s := range signals {
		var a average
		for _, u := range j.before {
			if t := u.tallies[s]; t.n > 0 {
				a.add(t.n, float64(t.bad/t.n))
			}
		}
		j.averages[s] = a.value()
	}
	j.firstBegan = cmp.Or(j.firstBegan, now)
	j.began, j.turned, j.harmSince = now, [windows]time.Time{now, now, now}, time.Time{}
	j.old, j.new = version{byName: map[string]*unit{}}, version{byName: map[string]*unit{}}
}

// add counts what was served since the last call.
func (j *judge) add(now time.Time, news map[meter.Key]*meter.Figures) {
	for w := range windows {
		if now.Sub(j.turned[w]) > halfOf(w) {
			for _, u := range slices.Concat(j.old.units, j.new.units) {
				u.halves[w] = [2][signals]tally{1: u.halves[w][0]}
			}
			j.turned[w] = now
		}
	}
	isWarm := now.Sub(j.began) > j.warmUp
	if isWarm && j.small.limits[slow] == 0 && j.old.figures.Times.Count() >= requestsMin {
		j.small = usualOf([]meter.Figures{j.old.figures})
	}
	for key, f := range news {
		v := &j.old
		if key.Domain == j.to {
			v = &j.new
		} else if key.Domain != j.from {
			continue
		}
		v.figures.Add(f)
		u := j.unitOf(v, key.Tenant)
		for s, t := range j.timesOf(u).count(f, v == &j.new) {
			for w := 0; w < windows && (isWarm || !signal(s).isTime()); w++ {
				u.halves[w][0][s].add(t)
			}
		}
	}
}

// timesOf returns what says which times are usual for a tenant.
func (j *judge) timesOf(u *unit) *usual {
	if u.before.limits[slow] == 0 {
		return &j.small
	}
	return u.before
}

func (j *judge) unitOf(v *version, name string) *unit {
	u := v.byName[name]
	if u != nil {
		return u
	}
	u = &unit{name: name, before: cmp.Or(j.before[name], &usual{}), isNew: v == &j.new && !j.moved[name]}
	for s := range signals {
		t := u.before.tallies[s]
		switch share := [signals]float64{slow: 0.25, verySlow: 0.01}[s]; {
		case !s.isTime():
			u.shares[s] = (float64(t.bad) + priorRequests*j.averages[s]) / (float64(t.n) + priorRequests)
		case t.n == 0:
			u.shares[s] = share
		default: // a quantile of few requests is often too low
			u.shares[s] = max(float64(t.bad+1)/float64(t.n+1), share)
		}
	}
	if v.units, v.byName[name] = append(v.units, u), u; v == &j.new {
		j.moved[name] = true
	}
	return u
}

func (u *unit) sample(window int, s signal) sample {
	return sample{u.tally(window, s), u.shares[s], max(u.shares[s], float64(u.before.worst[s])), s.isTime() && u.before.limits[s] == 0}
}

// compare returns the tenants of both versions. The result is valid until the next call.
func (j *judge) compare(window int, s signal) *comparison {
	collect := func(list []sample, v *version) []sample {
		for _, u := range v.units {
			if one := u.sample(window, s); one.n > 0 {
				list = append(list, one)
			}
		}
		return list
	}
	j.samples = comparison{s.margin(), collect(j.samples.new[:0], &j.new), collect(j.samples.old[:0], &j.old)}
	return &j.samples
}

// decide returns the verdict with its reason. A doubt lasts for a while, or one lucky look would end it.
func (j *judge) decide(now time.Time) (Verdict, string) {
	verdict, reason := j.look(now)
	switch {
	case verdict == Unclear:
		j.doubt, j.doubtedAt = reason, now
	case verdict != Worse && now.Sub(j.doubtedAt) < j.warmUp/2:
		return Unclear, j.doubt
	}
	return verdict, reason
}

func (j *judge) look(now time.Time) (Verdict, string) {
	var unclear, harm string
	for s := range signals {
		for w := range windows {
			if w > recent && now.Sub(j.began) <= 2*halfOf(w-1) { // it is the same as the one before
				continue
			}
			c := j.compare(w, s)
			switch evidence := c.evidence(len(j.moved)); {
			case evidence > j.proofFor(s, now) && now.Sub(j.began) >= firstLook:
				return Worse, j.describe(c, s)
			case w == recent && c.byRequests(0) > proof:
				harm = cmp.Or(harm, j.describe(c, s))
			case evidence > doubt, s == failed && isTooEarly(c):
				unclear = cmp.Or(unclear, j.describe(c, s)+"; this can still be chance")
			case w == recent && s == failed && rise(c.old) > 0.02 && (&comparison{margin: 0.02, new: c.old}).evidence(len(j.old.units)) > proof:
				unclear = cmp.Or(unclear, "the old version has more errors than before too, so the versions cannot be compared now")
			}
		}
	}
	if harm == "" {
		j.harmSince = time.Time{}
	} else if j.harmSince = cmp.Or(j.harmSince, now); j.harmSince.Sub(j.began) <= j.warmUp+halfOf(recent) && now.Sub(j.harmSince) >= lastingHarm {
		return Worse, harm + ", since the stage began"
	} else {
		return Unclear, harm + ", but only because of a few tenants"
	}
	switch served := j.new.served(); {
	case unclear != "":
		return Unclear, unclear
	case j.hasBrokenTenants():
		return Unclear, "some tenants are much worse since they have the new version"
	case served < requestsMin:
		return Unknown, fmt.Sprintf("%s has served %d of the %d requests that a comparison needs", j.to, served, requestsMin)
	case j.failsMostly():
		return Unclear, fmt.Sprintf("most of the latest requests to %s have failed", j.to)
	}
	return Good, "no worse than before"
}

// failsMostly reports whether most of the last requests to the new version have failed. If the old one was dead, that looks usual.
func (j *judge) failsMostly() bool {
	var all tally
	for w := 0; w < windows && all.n == 0; w++ {
		for _, u := range j.new.units {
			all.add(u.tally(w, failed))
		}
	}
	return all.bad > all.n/2
}

func (j *judge) proofFor(s signal, now time.Time) float64 {
	if s == failed && now.Sub(j.firstBegan) <= time.Minute {
		return earlyProof
	}
	return proof
}

// isTooEarly reports whether the first few errors are more than expected, so that more requests must decide.
func isTooEarly(c *comparison) bool {
	var bad, expected float64
	common := c.common()
	for _, s := range c.new {
		bad, expected = bad+float64(s.bad), expected+float64(s.n)*(s.usual+c.margin/2+common/2)
	}
	return bad < 30 && surprise(bad, expected) > 1.5
}

// isWorse reports whether a tenant is clearly worse than ever, at the moment and for most of the stage.
func (u *unit) isWorse() bool {
	for s := range signals {
		now, all := u.sample(recent, s), u.sample(wholeStage, s)
		allowed := 2*all.worst + 4*s.margin()
		if now.n > 0 && !now.isGuess && surprise(float64(all.bad), float64(all.n)*allowed) > proof && float64(now.bad/now.n) > allowed && all.bad/all.n > 0.8*now.bad/now.n {
			return true
		}
	}
	return false
}

// hasBrokenTenants reports whether tenants are worse since they have come to the new version, and whether this is rare in the old one.
func (j *judge) hasBrokenTenants() bool {
	share := func(units []*unit, counts func(*unit) bool) float64 {
		var worse, all float64
		for _, u := range units {
			if counts(u) {
				if all++; u.isWorse() {
					worse++
				}
			}
		}
		return worse / max(all, 1)
	}
	inNew := share(j.new.units, func(u *unit) bool { return u.isNew })
	if len(j.old.units) >= len(j.new.units)/10 {
		j.brokenInOld = share(j.old.units, func(*unit) bool { return true })
	}
	return inNew > 3*j.brokenInOld
}

// worseTenants returns some tenants of the new version that are clearly worse, those with most requests first.
func (j *judge) worseTenants() []string {
	requests := map[string]float32{}
	for _, u := range j.new.units {
		if u.name != "" && u.isWorse() {
			requests[u.name] = u.tally(wholeStage, failed).n
		}
	}
	names := slices.SortedFunc(maps.Keys(requests), func(a, b string) int { return cmp.Or(cmp.Compare(requests[b], requests[a]), cmp.Compare(a, b)) })
	return names[:min(len(names), namedMax)]
}

// describe says in plain numbers what a comparison has found.
func (j *judge) describe(c *comparison, s signal) string {
	sum := func(group []sample) (all tally, usual float64) {
		for _, one := range group {
			all.add(one.tally)
			usual += float64(one.n) * one.usual
		}
		return all, usual
	}
	all, usual := sum(c.new)
	text := fmt.Sprintf("%.1f%% of %.0f requests to %s %s, %.1f%% of the same tenants before", 100*all.bad/all.n, all.n, j.to, s, 100*usual/float64(all.n))
	if old, _ := sum(c.old); old.n > 0 {
		text += fmt.Sprintf(", %.1f%% in %s now", 100*old.bad/old.n, j.from)
	}
	return text
}

// warmUpOf returns the warm-up for steps of this length.
func warmUpOf(step time.Duration) time.Duration { return min(step/3, warmUpMax) }

// mayAdvance reports whether a stage whose time is over can end. One whose tenants are too few or too quiet to tell anything
// can end if the next one does not take all tenants, and the old version has the requests that are missing.
func (j *judge) mayAdvance(v Verdict, nextIsPartial bool) bool {
	return v == Good || v == Unknown && nextIsPartial && j.old.served() >= requestsMin
}
