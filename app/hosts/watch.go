package hosts

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"jetway/app/certificate"
	"jetway/app/webhook"
	"jetway/internal/loop"
	"jetway/internal/store"
)

const (
	checkEvery   = time.Second / 10 // of all hosts together
	checksAtOnce = 64
	pauseMin     = 30 * time.Second // between two checks of a host
	day          = 24 * time.Hour
)

// pause returns the time until the next check. A customer who repairs something should not have to wait, and a host that has
// worked for long seldom changes.
func (r *record) pause(now time.Time) time.Duration {
	switch age := now.Sub(r.Since); {
	case r.State == Active || r.State == Ordering:
		return min(max(age/4, pauseMin), day)
	case age < day:
		return pauseMin
	case age < 7*day:
		return 30 * time.Minute
	}
	return 6 * time.Hour
}

// urgently returns a time at which a check comes before all others, also before earlier urgent ones: those can be a whole import.
func urgently() time.Time { return time.UnixMilli(-time.Now().UnixMilli()) }

// Run looks after the hosts until ctx ends.
func (w *Watcher) Run(ctx context.Context) error {
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { w.runChecks(ctx, &work) })
	var reviewed *Config // with which it has reviewed all hosts as the leader
	for wait := time.Duration(0); w.reviews.Wait(ctx, wait); {
		cfg, leads := w.config.Load(), w.Leads()
		if wait = time.Second; leads {
			wait = time.Minute
		}
		if leads && cfg != reviewed {
			w.reviewAll(cfg)
		}
		if reviewed = nil; leads {
			reviewed = cfg
		}
		for host, ok := w.reviews.Take(time.Now()); ok && ctx.Err() == nil; host, ok = w.reviews.Take(time.Now()) {
			w.review(ctx, host, leads)
		}
	}
	return nil
}

func (w *Watcher) reviewAll(cfg *Config) {
	for host := range w.records.Range {
		w.reviews.Add(host.(string), time.Time{})
	}
	for host := range w.proofs.Range {
		w.reviews.Add(host.(string), time.Time{})
	}
	for _, host := range w.Certificates.IssuedOnDemand() {
		if w.Directory.IsCached(host) || cfg.Proof && w.isFromBeforeProofs(host) {
			w.reviews.Add(host, time.Time{})
		}
	}
	if all := w.Directory.Hosts(); all != nil && (cfg.ChecksAll() || cfg.IsStored) {
		for host := range all {
			if cfg.ChecksAll() || w.unprovedClaim(cfg, host) != nil {
				w.reviews.Add(host, time.Time{})
			}
		}
	}
}

// review compares the record of a host with the directory and the certificate, and plans its check.
func (w *Watcher) review(ctx context.Context, host string, leads bool) {
	cfg, old, p, isListed := w.config.Load(), w.get(host), w.proofOf(host), w.Directory.Hosts() != nil
	_, isNews := w.news.LoadAndDelete(host)
	if isListed && !leads {
		return
	}
	switch waiting := w.unprovedClaim(cfg, host); {
	case waiting != nil && !cfg.ProvesNew: // the operator vouches for it
		w.Prove(waiting)
	case waiting == nil && !w.looksAfter(host) && !w.Certificates.WasIssuedOnDemand(host):
		return
	}
	c, isKnown := w.claim(host, old, isListed)
	missesProof, missesRecord := p != nil && !p.isUpToDate(c), old != nil && (c == nil || c.Who != old.Who || c.Tenant != old.Tenant)
	if !isListed && isKnown && (missesProof || isNews && missesRecord) {
		if isKnown = w.Directory.Refresh(ctx, host) == nil; isKnown { // an old entry of the cache must not undo what is newer
			c, isKnown = w.Directory.Claim(host)
		}
	}
	if isKnown {
		w.reviewProof(ctx, host, p, c, leads)
	} else if isNews {
		w.news.Store(host, true)
	}
	// With a record, each change of the certificate is reviewed, so two caches that differ would take turns for ever.
	if c != nil && (leads || old == nil) && !w.lacksProof(cfg, c) {
		w.Certificates.NoteTenant(host, c.Tenant, c.Who)
	}
	switch {
	case !isKnown:
		w.reviews.Add(host, time.Now().Add(pauseMin))
	case c == nil && leads:
		w.Certificates.LearnID(host) // it can be made of a tenant's name, which the next file may change
		w.remove(host)
	case c == nil, old == nil && !cfg.ChecksAll() && !c.IsUnproved, !leads && old != nil && old.Who == c.Who:
	// an update would replace the finding of the peer that proved it
	case old != nil && old.IsUnproved && !c.IsUnproved:
		w.checks.Add(host, urgently())
	default:
		r := w.update(cfg, c, func(*record) {})
		isDue := !r.IsChecked || r.IsDue || old == nil || old.Claim != r.Claim || w.isContested(c) ||
			r.HasCertificate && !old.HasCertificate && r.State != Active || w.lacksProof(cfg, c) && old.State == Active
		if at := time.Now(); isDue {
			w.checks.Add(host, urgently())
		} else {
			w.checks.Add(host, at.Add(r.pause(at)/2+rand.N(r.pause(at)/2))) // not all at once after a start
		}
	}
}

// claim is Directory.Claim, but spares a database the questions for all hosts after a start. Each check asks it.
func (w *Watcher) claim(host string, r *record, isListed bool) (c *Claim, isKnown bool) {
	if r != nil && !isListed && !w.Directory.IsCached(host) {
		return &r.Claim, true
	}
	return w.Directory.Claim(host)
}

func (w *Watcher) runChecks(ctx context.Context, work *sync.WaitGroup) {
	running := make(chan struct{}, checksAtOnce)
	for w.checks.Wait(ctx, day) {
		host, ok := w.checks.Take(time.Now())
		if !ok || w.get(host) == nil {
			continue
		}
		if !w.Leads() || !w.awaitTurn(ctx, day) {
			w.reviews.Add(host, time.Time{}) // so Run notices it, and plans all anew when this one leads again
			continue
		}
		select {
		case running <- struct{}{}:
		case <-ctx.Done():
			return
		}
		work.Go(func() {
			defer func() { <-running }()
			defer loop.RecoverPanic(w.Log, "hosts")
			switch c, isKnown := w.Directory.Claim(host); {
			case !isKnown:
				w.checks.Add(host, time.Now().Add(pauseMin))
			case c == nil:
				w.remove(host)
				w.Changed(host) // for its proof
			default:
				w.check(ctx, c, false)
				if w.isContested(c) {
					w.checkRivals(ctx, host)
					w.checks.Add(host, time.Now().Add(pauseMin)) // an old claim must not slow a new one down
				}
			}
		})
	}
}

// awaitTurn waits until the next check may begin. It reports false if that takes longer than most.
func (w *Watcher) awaitTurn(ctx context.Context, most time.Duration) bool {
	for {
		now, before := time.Now().UnixNano(), w.nextAt.Load()
		wait := time.Duration(max(before-now, 0))
		if wait > most && wait < time.Minute { // more means that the clock was set back
			return false
		} else if wait >= time.Minute {
			wait = 0
		}
		if w.nextAt.CompareAndSwap(before, now+int64(wait+checkEvery)) {
			return wait == 0 || loop.Pause(ctx, wait)
		}
	}
}

// check checks a host, and asks for its certificate if it is ready for one.
func (w *Watcher) check(ctx context.Context, c *Claim, isRequested bool) {
	cfg, old := w.config.Load(), w.recordOf(c)
	q := w.questionFor(cfg, c)
	q.Before = old.Finding
	found := w.Inspect(ctx, cfg, q)
	isNewlyProved := cfg.Proof && found.IsProof && !w.isProved(c.Host, c.Tenant, c.Who)
	if isNewlyProved && w.Directory.Hosts() == nil && w.Directory.Refresh(ctx, c.Host) != nil { // the claim in the cache can have ended
		isNewlyProved, found.IsProof = false, false
	}
	if c.IsUnproved && found.IsProof {
		w.Prove(c)
	}
	now, _ := w.Directory.Claim(c.Host)
	if ctx.Err() != nil || now == nil || now.Who != c.Who {
		w.Changed(c.Host)
		return
	}
	if c.IsUnproved {
		c = now
	}
	if isNewlyProved {
		w.prove(c)
	}
	r := w.update(cfg, c, func(r *record) {
		if !found.IsUnsure || !r.IsChecked || r.Finding.Problem != "" {
			r.Finding = found
		}
		r.IsChecked, r.IsDue = true, false
	})
	w.checks.Add(c.Host, time.Now().Add(r.pause(time.Now())))
	isRepaired := isRequested || old.IsDue || !old.IsChecked || r.Finding != old.Finding || isNewlyProved ||
		old.IsUnproved != c.IsUnproved
	if f := w.factsOf(cfg, &r); f.isReady() && f.cert.State != "" && (isRepaired || !f.cert.IsWanted || f.cert.IsGivenUp || old.Claim != r.Claim) {
		need := certificate.Need{Host: c.Host, Tenant: c.Tenant, Who: c.Who, IsRepaired: isRepaired}
		if r.Finding.IsDelegated {
			need.Delegation, need.IsElsewhere = q.Delegation, r.Finding.Problem != ""
		}
		w.Certificates.Want(need)
	}
}

// update changes the record of a claim, and announces a new state.
func (w *Watcher) update(cfg *Config, c *Claim, change func(*record)) record {
	w.changing.Lock()
	defer w.changing.Unlock()
	r := w.recordOf(c)
	if r.Began == 0 {
		r.Began, r.WasActive = time.Now().UnixMilli(), w.Certificates.WasIssuedFor(c.Host, c.Tenant, c.Who, w.isDeleted)
	}
	change(&r)
	f := w.factsOf(cfg, &r)
	state, _ := f.state()
	was, isNews := r.State, state != r.State || f.hasCertificate() != r.HasCertificate
	if isNews {
		r.State, r.HasCertificate, r.Since, r.WasActive = state, f.hasCertificate(), time.Now().UTC().Truncate(time.Second), r.WasActive || state == Active
		r.Changes++
	}
	if old := w.get(c.Host); old != nil && *old == r {
		return r
	}
	put(w.Table, c.Host, r.encode(), false)
	if isNews && state != Unchecked {
		w.Log.Info().Str("host", c.Host).Str("tenant", c.Tenant).Str("state", string(state)).Msg("a tenant's host has a new state")
		w.Announce(webhook.Event{Type: webhook.HostChanged, Fact: fmt.Sprintln(c.Host, r.Began, r.Changes, state), Tenant: c.Tenant, TenantID: c.Who.ID,
			Data: webhook.Fields(struct {
				Status
				Before State `json:"state_before,omitempty"`
			}{w.status(cfg, f), was})})
	}
	return r
}

func (w *Watcher) remove(host string) {
	w.changing.Lock()
	defer w.changing.Unlock()
	if w.get(host) != nil {
		put(w.Table, host, "", true)
	}
}

func put(t *store.Table, host, value string, isEnd bool) { putAfter(t, host, value, isEnd, 0) }

// putAfter is put with a number above another.
func putAfter(t *store.Table, host, value string, isEnd bool, number int64) {
	key := keyOf(host)
	v := store.Version{Number: max(time.Now().UnixMilli(), t.Get(key).Number+1, number+1), Nonce: rand.Uint64()}
	t.Take(store.Here, store.Record{Key: key, Version: v, Value: value, Ended: isEnd})
}
