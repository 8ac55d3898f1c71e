package release

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"jetway/balancer"
	"jetway/internal/metrics"
	"jetway/internal/problem"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// Status is a release for operators.
type Status struct {
	Record
	Services []string   `json:"services"` // its own, and those with the same members
	Percent  float64    `json:"percent"`
	NextAt   *time.Time `json:"next_step_at,omitempty"` // at the earliest
	Progress *Progress  `json:"progress,omitempty"`     // missing: the leader has not looked yet, or has restarted since the end
	Notes    []string   `json:"notes,omitempty"`
}

// Progress is what the leader has seen in the current stage of a release.
type Progress struct {
	Number       int       `json:"number"` // of the release
	Stage        int       `json:"stage"`  // from 1
	Time         time.Time `json:"time"`
	Shares       Shares    `json:"shares"`
	Old          Side      `json:"old"`
	New          Side      `json:"new"`
	Verdict      Verdict   `json:"verdict,omitempty"` // unknown, good, unclear or worse
	Detail       string    `json:"detail,omitempty"`
	WorseTenants []string  `json:"worse_tenants,omitempty"` // some that are much worse than before
}

// Shares says how much of the old domain a release takes.
type Shares struct {
	Tenants       int     `json:"tenants"` // of a directory that is no file, only those that Jetway has seen
	TenantsTaken  int     `json:"tenants_taken"`
	Requests      uint64  `json:"requests"` // of the last 30 minutes
	RequestsTaken float64 `json:"requests_taken"`
}

// Side is what one version has served, on all load balancers.
type Side struct {
	Requests uint64  `json:"requests"`
	Failed   uint64  `json:"failed"`
	Median   float64 `json:"p50_seconds"`
	P99      float64 `json:"p99_seconds"`
}

func (v *version) side() Side {
	f := &v.figures
	return Side{uint64(v.served()), uint64(failures(f).bad), f.Times.Quantile(0.5).Seconds(), f.Times.Quantile(0.99).Seconds()}
}

// taker returns a function that says whether a release concerns a tenant, and whether it takes it.
func (k *Keeper) taker(r *Record) func(*tenant.Found) (concerned, taken bool) {
	table := k.Router.Table().WithRelease(r.Release)
	hosts, _ := k.hostsOf(r)
	return func(f *tenant.Found) (concerned, taken bool) {
		for _, h := range hosts {
			if p := table.PlaceOf(h, f); p.HasRelease() {
				return true, p.Cluster.Config.Key.Domain == r.To
			}
		}
		return false, false
	}
}

func (k *Keeper) shares(ctx context.Context, r *Record) (s Shares) {
	takes, tenants := k.taker(r), k.Router.Table().Tenants()
	tenants.Each(func(f *tenant.Found) {
		if concerned, taken := takes(f); concerned {
			if s.Tenants++; taken {
				s.TenantsTaken++
			}
		}
	})
	k.lastRows(ctx, r, false, func(row *meter.Row) {
		n := row.Counts.Requests()
		if row.Domain != r.From && row.Domain != r.To {
			return
		}
		if row.Tenant == "" {
			s.Requests, s.RequestsTaken = s.Requests+n, s.RequestsTaken+float64(n)*r.Percent()/100
			return
		}
		f := tenants.Peek(row.Tenant)
		if concerned, taken := takes(&f); concerned {
			if s.Requests += n; taken {
				s.RequestsTaken += float64(n)
			}
		}
	})
	return s
}

// describe returns the result of an order.
func (k *Keeper) describe(ctx context.Context, r Record, notes []string) Status {
	s := k.status(r)
	if s.Notes = append(notes, s.Notes...); r.State == balancer.Running {
		s.Progress = &Progress{Number: r.Number, Stage: len(r.Stages), Time: time.Now().UTC(), Shares: k.shares(ctx, &r)}
	}
	return s
}

// Statuses returns the last release of each service.
func (k *Keeper) Statuses() []Status {
	list := []Status{}
	for _, r := range k.all() {
		list = append(list, k.status(r))
	}
	return list
}

func (k *Keeper) status(r Record) Status {
	dropped := k.droppedNotes(&r)
	r.Replaced = k.Results(&r)
	s := Status{Record: r, Services: k.servicesOf(&r), Percent: r.Percent(), Notes: slices.Concat(dropped, k.replacedNotes(&r), k.leftBehindNotes(&r))}
	if r.State == balancer.Running && len(r.Steps) > 0 && (r.nextStep() > 0 || s.Percent == 100) {
		s.NextAt = new(r.Stages[len(r.Stages)-1].Since.Add(seconds(r.Every)))
	}
	k.mu.Lock()
	candidates := []Progress{k.progress[r.Service]}
	k.mu.Unlock()
	for _, peer := range k.Reports.OfPeers() {
		candidates = append(candidates, peer.Value[r.Service])
	}
	if p := slices.MaxFunc(candidates, func(a, b Progress) int { return a.Time.Compare(b.Time) }); p.Number == r.Number && (p.Stage == len(r.Stages) || r.State != balancer.Running) {
		s.Progress = &p
	}
	return s
}

func (k *Keeper) replacedNotes(r *Record) (notes []string) {
	for _, named := range slices.Sorted(maps.Keys(r.Replaced)) {
		serving := r.Replaced[named]
		_, hasTenants := k.inConfiguration(r, named)
		behind := slices.DeleteFunc(k.hostsWithTenants(r, named), func(h *balancer.Host) bool { return h.ClusterIn(serving) != nil })
		ofOther := slices.IndexFunc(behind, func(h *balancer.Host) bool { return h.Service != r.Service })
		switch doubt := k.doubt(resultOf(r, named)); {
		case k.isFollowed(r, named, serving) || !hasTenants && !k.isInDirectory(named):
		case r.State == balancer.Running && r.From == serving && r.To == named:
			notes = append(notes, fmt.Sprintf(`the tenants of %s go back to %s; at 100%%, run "jetway release finish %s" before you remove %[1]s`, serving, named, r.Service))
		case doubt != "":
			notes = append(notes, fmt.Sprintf("the tenants of %s get members of %s that were not released; %s", named, doubt, howToEnd(resultOf(r, named))))
		case ofOther >= 0:
			notes = append(notes, fmt.Sprintf("%s serves in place of %s only because of a release; move its members to %[2]s and remove %[1]s, if they can also serve %[3]s; else make them the only ones of their hosts", serving, named, behind[ofOther].Pattern))
		case len(behind) > 0 || k.isInDirectory(named):
			notes = append(notes, fmt.Sprintf(`%s serves in place of %s only because of a release; move its members to %[2]s and remove %[1]s`, serving, named))
		default:
			notes = append(notes, fmt.Sprintf(`%s serves in place of %s only because of a release; move its members to %[2]s and remove it, or give it the tenants in the configuration and remove %[2]s`, serving, named))
		}
	}
	return notes
}

// placedDomains has the domains in which the directory places tenants.
type placedDomains struct {
	names map[string]bool
	until time.Time
}

// isInDirectory reports whether the directory places a tenant in a domain. With many tenants, the answer can be some seconds old.
func (k *Keeper) isInDirectory(domain string) bool {
	tenants, began := k.Router.Table().Tenants(), time.Now()
	if !tenants.DirectoryPlaces() {
		return false
	}
	if p := k.placed.Load(); p != nil && began.Before(p.until) {
		return p.names[domain]
	}
	names := map[string]bool{}
	tenants.EachFound(func(f *tenant.Found) {
		for _, name := range tenants.Domains(f) {
			names[name] = true
		}
	})
	k.placed.Store(&placedDomains{names, began.Add(100 * time.Since(began))}) // a dashboard must not cost a core
	return names[domain]
}

// leftBehindNotes tells of tenants that still get a version that was taken back. A move outranks a release, also one that has
// only undone a move out of it.
func (k *Keeper) leftBehindNotes(r *Record) []string {
	if r.State != balancer.Aborted {
		return nil
	}
	n := k.countMoves(r, func(m *balancer.Move) bool {
		return m.To == r.To && !m.Since.Before(r.Stages[0].Since) && !m.Since.After(r.Changed) && !k.Router.Table().EndsByItself(m)
	})
	if n == 0 {
		return nil
	}
	return []string{fmt.Sprintf(`tenants that are still in %s because of a move during its release: %d; "jetway orders" says how to take them back`, r.To, n)}
}

// countMoves counts the tenants that have such a move in the services of a release.
func (k *Keeper) countMoves(r *Record, is func(*balancer.Move) bool) int {
	services, tenants := k.servicesOf(r), map[tenant.ID]bool{}
	k.Router.EachMove(func(m *balancer.Move) {
		if (m.Service == "" || slices.Contains(services, m.Service)) && is(m) {
			tenants[m.ID] = true
		}
	})
	return len(tenants)
}

// abortShown is how long operators are warned of a release that was taken back.
const abortShown = time.Hour

// Warnings returns what operators should know.
func (k *Keeper) Warnings() (list []problem.Problem) {
	for _, s := range k.Statuses() {
		var lines []string
		name := "the release of " + s.Service + " to " + s.To
		switch p := s.Progress; {
		case s.State == balancer.Aborted && s.Reason != byOperator && time.Since(s.Changed) < abortShown:
			lines = append(lines, name+" was taken back: "+s.Reason)
		case s.State != balancer.Running || p == nil:
		case p.Verdict == Worse && len(s.Steps) > 0: // it goes back by itself as soon as it can
			lines = append(lines, name+" is worse than before: "+p.Detail)
		case p.Verdict == Worse:
			lines = append(lines, fmt.Sprintf("%s is worse than before: %s; \"jetway release abort %s\" takes it back", name, p.Detail, s.Service))
		case s.NextAt != nil && time.Since(*s.NextAt) > max(seconds(s.Every), time.Minute):
			lines = append(lines, name+" waits: "+p.Detail)
		}
		if len(s.Steps) > 0 && s.Reason != byOperator && (s.State == balancer.Running || time.Since(s.Changed) < abortShown) {
			for _, lost := range k.lostBy(&s.Record) { // no operator has seen a note for its steps
				lines = append(lines, name+" is "+string(s.State)+", and "+lost)
			}
		}
		for _, line := range append(lines, s.Notes...) {
			list = append(list, problem.Release.Say(line).OfService(s.Service))
		}
	}
	return list
}

// Metrics returns the metrics of the releases.
func (k *Keeper) Metrics() metrics.Collector {
	return metrics.New(k.all,
		metrics.Gauges("release_percent{service,to,state}", "Percentage of the last release of a service, which is running, finished or aborted.", func(list []Record, send metrics.Send) {
			for _, r := range list {
				send(r.Percent(), r.Service, r.To, string(r.State))
			}
		}))
}
