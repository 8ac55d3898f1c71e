package release

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"jetway/app/usage"
	"jetway/balancer"
	"jetway/tenant"
	"jetway/tenant/meter"
)

// This file compares the versions. Only the leader acts on the result. The others watch too, because each can be the
// leader at any moment, and what a tenant was before the release cannot be found out later.

const (
	lookEvery = 2 * time.Second
	// followEvery is how often a load balancer looks that does not lead.
	followEvery = 10 * time.Second
	// historyMinutes is how far "before" goes back.
	historyMinutes = 30
	// memberPatience is how long the new domain may have no member, for example because its only one restarts.
	memberPatience = 3 * time.Second
)

// watch follows one running release.
type watch struct {
	number       int
	began        int64
	services     []string // whose requests count
	stage        balancer.Stage
	judge        *judge
	figures      *usage.Watch
	shares       Shares
	lookedAt     time.Time
	lackingSince time.Time // since when the new domain has no member; zero: it has one
	incompleteAt time.Time // when the figures have last lacked a peer that is alive
}

// look looks at all releases once.
func (k *Keeper) look(ctx context.Context, watches map[string]*watch) {
	progress := map[string]Progress{}
	for _, r := range k.all() {
		if !k.Ready() {
			break
		}
		leads := k.Peers.Leader()
		if leads && k.forgetReplaced(ctx, r) {
			r, _ = k.record(r.Service)
		}
		if r.State != balancer.Running {
			delete(watches, r.Service)
			continue
		}
		w := watches[r.Service]
		if services := k.servicesOf(&r); w == nil || !w.isOf(&r) || !slices.Equal(w.services, services) {
			w = &watch{number: r.Number, began: r.began(), services: services, judge: newJudge(r.From, r.To, warmUpMax), figures: k.Usage.Watch(queryFor(services))}
			if watches[r.Service] = w; r.Every > 0 {
				w.judge.warmUp = warmUpOf(seconds(r.Every))
			}
		}
		if leads {
			progress[r.Service] = k.act(ctx, w, r, k.lookAt(ctx, w, r))
		} else if !w.isAt(&r) || time.Since(w.lookedAt) >= followEvery {
			k.lookAt(ctx, w, r)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for service, p := range k.progress { // the last figures of a release stay
		if r := k.records[service]; r.State != balancer.Running && r.Number == p.Number && progress[service].Number == 0 {
			progress[service] = p
		}
	}
	if len(progress) > 0 || len(k.progress) > 0 {
		k.Reports.Publish(progress)
	}
	k.progress = progress
}

// isOf reports whether the watch follows a release. Both sides of a partition can give the same number to theirs.
func (w *watch) isOf(r *Record) bool {
	return w.number == r.Number && w.began == r.began() && w.judge.from == r.From && w.judge.to == r.To
}

// isAt reports whether the watch has begun the last stage of its release.
func (w *watch) isAt(r *Record) bool {
	s := &r.Stages[len(r.Stages)-1]
	return s.Since.Equal(w.stage.Since) && s.Percent == w.stage.Percent && len(s.Tenants)+len(s.Plans) == len(w.stage.Tenants)+len(w.stage.Plans)
}

// lookAt compares the versions of a running release.
func (k *Keeper) lookAt(ctx context.Context, w *watch, r Record) Progress {
	j, stage := w.judge, r.Stages[len(r.Stages)-1]
	news, _ := w.figures.Next(ctx) // the others are enough
	maps.DeleteFunc(news, func(key meter.Key, _ *meter.Figures) bool { return !slices.Contains(w.services, key.Service) })
	if w.isAt(&r) {
		j.add(time.Now(), news)
	} else {
		w.stage, w.shares = stage, k.shares(ctx, &r)
		j.beginStage(time.Now(), k.history(ctx, &r))
	}
	now := time.Now()
	w.lookedAt = now
	p := Progress{Number: r.Number, Stage: len(r.Stages), Time: now.UTC(), Shares: w.shares, Old: j.old.side(), New: j.new.side(), WorseTenants: j.worseTenants()}
	p.Verdict, p.Detail = j.decide(now)
	if k.Unreached != nil && p.Verdict != Worse {
		if nodes := k.Unreached(); len(nodes) > 0 {
			w.incompleteAt = now
			p.Verdict, p.Detail = Unclear, fmt.Sprintf("load balancer %s is alive but not connected, so its requests are unknown", nodes[0])
		}
	}
	if c := k.awaitedCluster(&r); c != nil && p.Verdict != Worse { // its requests wait, so no figure shows them yet
		p.Verdict, p.Detail = Unclear, fmt.Sprintf("the first member of %s is starting", c.Config.Key)
	}
	if c, onlyNew := k.lacksMember(&r); !onlyNew {
		w.lackingSince = time.Time{}
	} else if p.Verdict, p.Detail = Unclear, fmt.Sprintf("no member of %s is up", c.Config.Key); w.lackingSince.IsZero() {
		w.lackingSince = now
	} else if now.Sub(w.lackingSince) >= memberPatience {
		p.Verdict = Worse
	}
	return p
}

// deadWayBack returns a sub-domain of the old domain that was stopped too early; empty: there is none, or only the old domain can serve another one.
func (k *Keeper) deadWayBack(r *Record) string {
	down, _ := k.downInOld(r)
	for _, sub := range down {
		if !slices.Contains(r.Unused, sub) && len(k.lostClusters(r)) == 0 {
			return sub
		}
	}
	return ""
}

// act takes the next step of a release, or takes it back, if it is time for this.
func (k *Keeper) act(ctx context.Context, w *watch, r Record, p Progress) Progress {
	j, stage, now := w.judge, r.Stages[len(r.Stages)-1], w.lookedAt
	if len(r.Steps) == 0 {
		return p
	}
	next, every := r.nextStep(), seconds(r.Every)
	var err error
	switch {
	case p.Verdict == Worse:
		if sub := k.deadWayBack(&r); sub != "" {
			p.Detail += fmt.Sprintf("; Jetway goes back when a member of %s is up", balancer.ClusterID{Domain: r.From, SubDomain: sub})
			return p
		}
		r.State, r.Reason = balancer.Aborted, p.Detail
	case now.Sub(stage.Since) < every, now.Sub(j.began) < every/2, next == 0 && stage.Percent < 100, !j.mayAdvance(p.Verdict, next > 0 && next < 100):
		return p
	case now.Sub(w.incompleteAt) < every/2: // the peer that has returned must show its requests first
		return p
	case next > 0:
		_, err = k.addStage(&r, &Order{Percent: next}, nil)
	default:
		err = k.finish(&r, "no step was worse than before")
	}
	if err == nil {
		step := map[balancer.ReleaseState]int32{balancer.Aborted: stepAborted, balancer.Finished: stepFinished}[r.State]
		err = k.follow(ctx, &r, step, r.State == balancer.Finished)
	}
	if err != nil {
		p.Verdict, p.Detail = Unclear, err.Error()
		return p
	}
	k.logStep(&r)
	return p
}

func (k *Keeper) logStep(r *Record) {
	log := k.Log.With().Str("service", r.Service).Str("release", r.Name).Str("to", r.To).Float64("percent", r.Percent()).Logger()
	switch r.State {
	case balancer.Aborted:
		log.Warn().Str("code", "release_aborted").Str("reason", r.Reason).Msg("release taken back")
	case balancer.Finished:
		log.Info().Str("code", "release_finished").Msg("release finished")
	default:
		log.Info().Str("code", "release_advanced").Msg("release advanced")
	}
	for _, lost := range k.lostBy(r) {
		log.Warn().Str("warning", lost).Msg("a step of a release lets more clients in")
	}
}

// queryFor returns a query for the figures of services. If they are several, the result also has others.
func queryFor(services []string) meter.Query {
	if len(services) > 1 {
		return meter.Query{}
	}
	return meter.Query{Service: services[0]}
}

// lastRows calls f with the figures of the last minutes of the services that a release concerns.
func (k *Keeper) lastRows(ctx context.Context, r *Record, bySpan bool, f func(*meter.Row)) {
	services := k.servicesOf(r)
	q := queryFor(services)
	q.Minutes, q.BySpan = historyMinutes, bySpan
	k.Usage.Rows(ctx, q, func(row *meter.Row) {
		if slices.Contains(services, row.Service) {
			f(row)
		}
	})
}

// history returns the last minutes of each tenant in the old domain. A minute has the requests of all services, like those
// that the judge compares with it.
func (k *Keeper) history(ctx context.Context, r *Record) map[string][]meter.Figures {
	type minute struct {
		tenant string
		last   int64
	}
	all, known, isShared := map[string][]meter.Figures{}, map[minute]int{}, len(k.servicesOf(r)) > 1
	k.lastRows(ctx, r, true, func(row *meter.Row) {
		if row.Domain != r.From {
			return
		}
		i, exists := known[minute{row.Tenant, row.Last}]
		if !exists {
			if i, all[row.Tenant] = len(all[row.Tenant]), append(all[row.Tenant], meter.Figures{}); isShared {
				known[minute{row.Tenant, row.Last}] = i
			}
		}
		all[row.Tenant][i].Add(&row.Figures)
	})
	return all
}

// forgetReplaced ends the results of finished releases when the configuration of all peers has followed them, so
// that it decides again. It reports whether the record has changed.
func (k *Keeper) forgetReplaced(ctx context.Context, r Record) bool {
	if r.isAnnouncement() { // Start is about to follow it, and only one of two changes would count
		return false
	}
	if k.isAway(&r) {
		return false
	}
	before := len(r.Replaced)
	r.Replaced = k.Results(&r)
	maps.DeleteFunc(r.Replaced, func(domain, serving string) bool { return k.isFollowed(&r, domain, serving) })
	return len(r.Replaced) < before && k.follow(ctx, &r, 0, true) == nil
}

// isAway reports whether the configuration says nothing about the results of a release, because it lacks all its services.
func (k *Keeper) isAway(r *Record) bool {
	table := k.Router.Table()
	return table.IsAway(r.Service) && !slices.ContainsFunc(r.SharedWith, func(service string) bool { return !table.IsAway(service) })
}

// isFollowed reports whether the configuration sends no tenant to a domain that a release has replaced, for the hosts of the serving
// domain. So it is if that is gone: its members can be those of the old one now, and the next release can use its name again.
func (k *Keeper) isFollowed(r *Record, domain, serving string) bool {
	return !slices.ContainsFunc(k.hostsWithTenants(r, domain), func(h *balancer.Host) bool { return h.ClusterIn(serving) != nil })
}

// hostsWithTenants returns the hosts of a release for which the configuration or the directory can send tenants to a domain.
func (k *Keeper) hostsWithTenants(r *Record, domain string) []*balancer.Host {
	table := k.Router.Table()
	canHaveTenants := func(c *balancer.Cluster) bool { return listsTenants(c.Config) || table.Tenants().DirectoryPlaces() }
	return slices.DeleteFunc(table.HostsOf(table.ServicesOfReleaseIn(&r.Release, domain)...), func(h *balancer.Host) bool {
		return !slices.ContainsFunc(h.ClustersIn(domain), canHaveTenants)
	})
}

// IsMerged reports whether the domain that has replaced one serves other tenants too. A release back would take those along.
func (k *Keeper) IsMerged(r *Record, domain string) (isMerged bool) {
	results, serving := k.Results(r), r.Replaced[domain]
	if results[serving] == "" {
		results[serving] = serving
	}
	maps.DeleteFunc(results, func(named, by string) bool { return named == domain || by != serving })
	for named := range results {
		if _, hasTenants := k.inConfiguration(r, named); hasTenants {
			return true
		}
	}
	if tenants := k.Router.Table().Tenants(); tenants.DirectoryPlaces() {
		tenants.EachFound(func(f *tenant.Found) {
			isMerged = isMerged || slices.ContainsFunc(tenants.Domains(f), func(named string) bool { return results[named] != "" })
		})
	}
	return isMerged
}

// inConfiguration reports whether a service of a release has a domain, and whether the configuration gives it tenants.
func (k *Keeper) inConfiguration(r *Record, domain string) (exists, hasTenants bool) {
	table := k.Router.Table()
	services := table.ServicesOfReleaseIn(&r.Release, domain)
	for _, c := range table.Clusters() {
		if c := c.Config; slices.Contains(services, c.Service) && c.Key.Domain == domain && len(c.Hosts) > 0 {
			exists, hasTenants = true, hasTenants || listsTenants(c)
		}
	}
	return exists, hasTenants
}

func listsTenants(c *balancer.ClusterConfig) bool {
	return c.TenantRanges.HasWildcard() || len(c.TenantRanges.IDRanges())+len(c.Tenants)+len(c.Plans) > 0
}
