package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"jetway/app/admin"
	"jetway/tenant/orders"
)

// refreshTimeout leaves time for an answer within relayTimeout.
const refreshTimeout = 1500 * time.Millisecond

// refresh makes this process know what the directory says of a tenant now. If the question is about its places,
// it fails only if these may be outdated.
func (k *orderKeeper) refresh(ctx context.Context, name string, q *orders.Question) error {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	if (q.Reload || !q.Places && k.lb.tenants.current().cache == nil) && k.lb.replaced.Err() == nil {
		loaded := make(chan error, 1)
		if q.Reload && k.book.Get(name, q.ID).Pause.IsOn() { // a resume relies on the place that follows
			k.lb.reloader.lastResumed.Store(&name)
		}
		go func() { loaded <- k.lb.reloader.catchUp() }()
		select {
		case err := <-loaded:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return errors.New("its configuration, tenants or keys are still being written or loaded")
		}
	}
	if u := k.lb.tenants.current(); u.cache != nil {
		if err := k.refreshCached(ctx, u, name, !q.Places); err != nil && (!q.Places || u.cfg.Columns.Domain != "") {
			return fmt.Errorf("cannot query the directory: %w", err)
		}
		k.followName(name)
	}
	if !q.Places && k.lb.hosts.Leads() {
		k.lb.hosts.CheckSoon(name)
	}
	return nil
}

// refreshIfOther looks up a name for which the cache has another tenant than the one who asks. Otherwise the name would go on
// leading to its former tenant here, and the order would not count for it.
func (k *orderKeeper) refreshIfOther(ctx context.Context, q *orders.Question) error {
	if k.lb.tenants.current().cache == nil || q.ID <= 0 || q.Site != k.site() {
		return nil
	}
	if cached := k.whoHas(q.Tenant).ID; cached <= 0 || cached == q.ID {
		return nil
	}
	if err := k.refresh(ctx, q.Tenant, &orders.Question{}); err != nil {
		return errors.New("it has another tenant under this name, and " + k.lb.logging.withoutSecrets(err.Error()))
	}
	return nil
}

// refreshCached looks a tenant up under all its cached names, because its keys and hosts can still lead to a former one.
func (k *orderKeeper) refreshCached(ctx context.Context, u *tenantDirectory, name string, withAliases bool) error {
	before := k.whoHas(name).ID
	if err := u.cache.Refresh(ctx, name); err != nil {
		return err
	}
	if withAliases {
		k.lb.tenants.outdateAliases(u, name)
	}
	for _, other := range u.cache.NamesOf(before, k.whoHas(name).ID) {
		if other == name {
			continue
		}
		if err := u.cache.Refresh(ctx, other); err != nil {
			return err
		}
		if withAliases {
			k.lb.tenants.outdateAliases(u, other)
		}
	}
	return nil
}

// catchUp loads changed files sooner than Run would. It returns an error if they are not in use.
func (r *reloader) catchUp() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for range restsMax {
		wait := r.missingRestLocked()
		if wait == 0 {
			return r.catchUpLocked()
		}
		r.mu.Unlock()
		time.Sleep(wait)
		r.mu.Lock()
	}
	return errStillWritten
}

var errStillWritten = errors.New("its files are still being written")

// How long a file must be unchanged, and how often catchUp waits for that.
const restTime, restsMax = time.Second, 5

// missingRestLocked returns how much longer changed files must rest. The first half of one can be valid, and lack a login, users or
// tenants. Commands replace the tenants file by renaming, and need not wait.
func (r *reloader) missingRestLocked() (wait time.Duration) {
	cfg := r.current.Load()
	unsure := r.files.Overwritten(cfg.AllFiles())
	if r.files.Changed([]string{cfg.File}) { // editors move the old file away, and then write a new one
		unsure = append(unsure, cfg.File)
	}
	for _, file := range unsure {
		if info, err := os.Stat(file); err == nil && !time.Now().Before(info.ModTime()) {
			wait = max(wait, restTime-time.Since(info.ModTime()))
		}
	}
	return wait
}

func (r *reloader) catchUpLocked() error {
	if r.files.Changed(append(r.current.Load().AllFiles(), r.refusedFiles...)) {
		r.reloadLocked(admin.Requester{}, causeFileChanged) // lastResult has the error
	}
	return r.whyNotInUse()
}

// whyNotInUse returns an error if the last reload has refused the files, or holds them back.
func (r *reloader) whyNotInUse() error {
	last := r.lastResult.Load()
	if why, _, _ := strings.Cut(cmp.Or(last.Error, last.PendingChange), "\n"); why != "" {
		return errors.New("its changed files are not in use, see jetway status: " + why)
	}
	return nil
}

// outdateAliases makes the cached keys, issuer's IDs and hosts that lead to a name wait for the source at their next use.
func (t *tenantComponent) outdateAliases(u *tenantDirectory, name string) {
	u.aliases.Keys.Outdate(name)
	u.aliases.IssuerIDs.Outdate(name)
	t.ownHosts.Outdate(name)
	u.hostCache.ForgetUnknown()
}
