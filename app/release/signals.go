package release

import (
	"time"

	"jetway/tenant/meter"
)

// This file turns the figures of a tenant into what is compared: for each signal, how many requests were bad.

// signal is one way in which a request can be bad.
type signal int

const (
	failed   signal = iota // status 5xx, or a response that its member has cut off
	rejected               // status 4xx of a member
	slow                   // slower than three quarters of the tenant's requests before
	verySlow               // slower than 99 % of them
	signals
)

func (s signal) isTime() bool { return s >= slow }

func (s signal) String() string {
	return [...]string{"fail", "get status 4xx", "are slower than usual", "are much slower than usual"}[s]
}

// margin is by how much the share of bad requests must rise to matter.
func (s signal) margin() float64 { return [...]float64{0.005, 0.1, 0.05, 0.02}[s] }

const (
	// The new version may take longer by this factor, or by this time.
	slowFactor, slowExtra = 1.25, 10 * time.Millisecond
	// timesMin is how many requests show what time is usual for a tenant.
	timesMin = 10
	// priorRequests is how much the average tenant counts for one with few requests, and how much any tenant
	// counts at most in an average.
	priorRequests = 20
)

// tally has the requests that count for a signal, and the bad ones among them.
type tally struct{ n, bad float32 }

func (t *tally) add(other tally) { t.n, t.bad = t.n+other.n, t.bad+other.bad }

// failures leaves out the requests that say nothing of a version: the 5xx that an operator has ordered, and
// the 4xx of Jetway itself, such as those of limits. A reason has no status, so where Jetway has also
// answered 5xx, as many 4xx of members are left out with them.
func failures(f *meter.Figures) tally {
	var ordered, own, byMembers, left uint64
	for _, r := range f.Reasons {
		switch r.Code {
		case "maintenance", "tenant_maintenance", "tenant_read_only", "tenant_paused":
			ordered += r.Requests
			continue
		case "member_disconnected", "invalid_response", "response_timeout":
			byMembers += r.Requests
		case "client_gone":
			left += r.Requests
		}
		own += r.Requests
	}
	as4xx, as5xx := min(f.Amounts.Get(meter.OrderedAs4xx), ordered), min(f.Amounts.Get(meter.OrderedAs5xx), own)
	ordered, own = ordered-as4xx+as5xx, own-as5xx+as4xx
	afterBegin := ordered + own - left - min(f.Counts[meter.Refused], ordered+own-left) // these have the status of their member
	cut := min(byMembers, afterBegin)
	ordered = min(ordered, f.Counts[meter.Status5xx])
	n := f.Counts.Requests() - ordered - min(own-cut, f.Counts[meter.Status4xx])
	served, failed := f.Amounts.Get(meter.UnseenServed), f.Amounts.Get(meter.UnseenFailed)
	return tally{float32(n + served + failed), float32(min(f.Counts[meter.Status5xx]-ordered+cut, n) + failed)}
}

// served is how many requests tell something of the version.
func (v *version) served() int { return int(failures(&v.figures).n) }

// rejections leaves out Jetway's refusals, such as those of limits, and clients that have left.
func rejections(f *meter.Figures) tally {
	own := uint64(0)
	for _, r := range f.Reasons {
		own += r.Requests
	}
	n, bad := f.Counts.Requests(), f.Counts[meter.Status4xx]
	return tally{float32(n - min(n, own)), float32(bad - min(bad, own))}
}

// usual describes a tenant before the release.
type usual struct {
	tallies [signals]tally
	limits  [signals]time.Duration // above which a request is bad; 0: not known
	worst   [signals]float32       // a low estimate of the share of bad requests in its worst minute
}

// usualOf describes the figures of some minutes.
func usualOf(minutes []meter.Figures) (u usual) {
	var all meter.Figures
	for i := range minutes {
		all.Add(&minutes[i])
	}
	if all.Times.Count() >= timesMin {
		u.limits[slow], u.limits[verySlow] = all.Times.Quantile(0.75), all.Times.Quantile(0.99)
	}
	u.tallies = u.count(&all, false)
	for i := range minutes {
		for s, t := range u.count(&minutes[i], false) {
			if expected := t.n * u.tallies[s].bad / max(u.tallies[s].n, 1); surprise(float64(t.bad), float64(expected)) > 5 { // more than chance
				u.worst[s] = max(u.worst[s], t.bad/(t.n+priorRequests/2))
			}
		}
	}
	return u
}

// count counts the bad requests of this tenant.
func (u *usual) count(f *meter.Figures, isNew bool) (all [signals]tally) {
	all[failed], all[rejected] = failures(f), rejections(f)
	for s := slow; s < signals; s++ {
		limit := u.limits[s]
		if limit == 0 {
			continue
		}
		if isNew {
			limit = max(time.Duration(slowFactor*float64(limit)), limit+slowExtra)
		}
		all[s] = tally{float32(f.Times.Count()), float32(f.Times.Above(limit))}
	}
	return all
}

// average is the share of bad requests of the average tenant, so that no large one decides it.
type average struct{ weight, sum float64 }

func (a *average) add(n float32, share float64) {
	w := float64(min(n, priorRequests))
	a.weight, a.sum = a.weight+w, a.sum+w*share
}

func (a *average) value() float64 { return a.sum / max(a.weight, 1) }
