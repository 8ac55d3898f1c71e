package daemon

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/app/hosts"
	"jetway/balancer"
	"jetway/internal/problem"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/admission"
	"jetway/tenant/directory"
	"jetway/tenant/stored"
)

// oldDirectoryLifetime is how long a replaced directory stays open, because
// earlier requests may still use it.
const oldDirectoryLifetime = 15 * time.Second

// tenantComponent owns the tenant directory. If a reload does not change which
// directory it is, it keeps the cached tenants.
type tenantComponent struct {
	log        zerolog.Logger
	admission  *admission.Admission
	plans      tenant.PlanNumbers
	ownHosts   tenant.OwnHosts
	revoked    *tenant.RevokedKeys
	deletedAt  tenant.DeletedAt
	idEndedAt  func(name []byte) int64
	nameLoss   func(name string) tenant.NameLoss
	stored     *stored.Directory // also while it is not in use
	hosts      *hosts.Watcher
	hostOwners *store.Table // see hostowners.go
	taken      takenHosts
	site       func() string
	keepOwners func()        // see restoreOwners
	changed    chan struct{} // capacity 1: inUse is another one

	orderedState func(name []byte, id tenant.ID) tenant.State // in all services
	router       *balancer.Router                             // has the moves and releases

	exchange     tenant.DirectoryExchange // with the peers; uses the cache of the directory in use
	withPlaces   tenant.DirectoryExchange // in its place, if the directory has domains or states
	withSettings tenant.DirectoryExchange // in place of both, if it has settings

	mu    sync.Mutex // guards all below
	inUse *tenantDirectory
}

// tenantDirectory is a tenant directory and its settings.
type tenantDirectory struct {
	cfg       directory.Config
	list      *tenant.List         // tenants of a file
	loadedAt  time.Time            // when the file was read
	modified  time.Time            // of the file
	info      os.FileInfo          // likewise; nil: it is unknown
	hash      string               // of the file
	writtenAt int64                // see tenant.List.SetWrittenAt
	missing   map[string]tenant.ID // tenants that earlier files had, for their deletion
	edited    editedTenants        // of the file
	deletedAt tenant.DeletedAt     // nil: the store has not been read
	source    directory.Source     // nil: a file, or no directory
	cache     *tenant.Cache        // in front of source
	live      *tenant.Live         // tenants of the store

	hostList  *tenant.HostList // own hosts of tenants, from the file; nil: there are none
	hostCache *tenant.Cache    // the same from source

	aliases tenant.Credentials // from source, or live

	hasMovedOn bool // see tenantComponent.hasMovedOn
}

func newTenants(log zerolog.Logger) *tenantComponent {
	return &tenantComponent{log: log, revoked: &tenant.RevokedKeys{}, changed: make(chan struct{}, 1), inUse: &tenantDirectory{}, keepOwners: func() {}}
}

// prepare does the part of a configuration change that can fail: it reads the
// file, or opens the directory unless its settings are unchanged. Call commit
// or closeUnused with the result.
func (t *tenantComponent) prepare(cfg *config.Config) (*tenantDirectory, error) {
	dir, err := cfg.TenantDirectoryWithSecrets()
	if err != nil {
		return nil, err
	}
	dir.Columns.IDColumnOptional, dir.Columns.IDCellOptional = false, false // they change with the domains, which keeps the cache
	now := t.current()
	next := &tenantDirectory{cfg: dir, loadedAt: time.Now(), deletedAt: t.deletedAt}
	if next.list, err = cfg.ReadTenantList(&t.plans); err != nil {
		return nil, err
	}
	if err := cfg.ReadAliases(); err != nil {
		return nil, err
	}
	next.hostList = next.list.Hosts(nil)
	if next.list != nil {
		next.hash, next.edited = cfg.TenantsFileHash(), readEditedTenants(cfg)
		next.follow(now, cfg.StateDir)
		t.settleOwners(next.list, now.list, now.modified, false)
	} else if dir.Store {
		next.live, next.aliases = t.stored.Live, t.stored.Credentials()
	}
	if next.list != nil || dir.Store {
		return next, nil
	}
	if now.source != nil && reflect.DeepEqual(now.cfg, dir) {
		return now, nil
	}
	if next.source, err = directory.Open(dir); err != nil {
		return nil, fmt.Errorf("cannot open the tenant directory: %w", err)
	}
	if next.source != nil {
		t.addCaches(next, now)
	}
	return next, nil
}

// addCaches puts them in front of the source of next. now is the directory in use.
func (t *tenantComponent) addCaches(next, now *tenantDirectory) {
	dir := next.cfg
	next.cache = tenant.NewCache(dir.Cache, next.source, &t.plans)
	next.cache.DeletedAt = t.deletedAt
	if hosts, ok := next.source.(tenant.HostSource); ok && dir.HasOwnHosts() {
		next.hostCache = tenant.NewCache(dir.Cache, t.ownHosts.Source(hosts), nil)
		next.hostCache.Witness = next.cache
		next.hostCache.OnChange = func(host string) { t.hosts.Changed(host) } // t.hosts is set after the first prepare
	}
	var old tenant.Credentials
	if before := now.cfg; now.cache != nil {
		before.Cache, before.MaxShrink = dir.Cache, dir.MaxShrink
		if reflect.DeepEqual(before, dir) { // only limits have changed
			next.cache.CopyFrom(now.cache)
			if old = now.aliases; next.hostCache != nil {
				next.hostCache.CopyFrom(now.hostCache)
			}
		} else {
			next.cache.KeepRefusalsOf(now.cache)
		}
	}
	keys, ids := dir.AliasSources(next.source)
	next.aliases.Keys, next.aliases.IssuerIDs = tenant.NewAliasCache(dir.Cache, keys, old.Keys), tenant.NewAliasCache(dir.Cache, ids, old.IssuerIDs)
}

// prepareChange prepares the directory of a new configuration, and its routes.
func (t *tenantComponent) prepareChange(c *change) (commit, abort func(), err error) {
	if err := t.checkNewPlans(c.old, c.next); err != nil && !c.undoes {
		return nil, nil, err
	}
	t.keepOwners()
	if c.directory, err = t.prepare(c.next); err != nil {
		return nil, nil, err
	}
	if u := c.directory; c.undoes && u.list != nil && u.hash == c.hash { // as a new file, it would bring deleted tenants back
		u.writtenAt = c.writtenAt
		u.list.SetWrittenAt(u.writtenAt)
	} else if u.list != nil && c.preparedAt != 0 && c.preparedAt < u.writtenAt { // a peer can have deleted a tenant since
		u.writtenAt = c.preparedAt
		u.list.SetWrittenAt(u.writtenAt)
	}
	abort = func() { t.closeUnused(c.directory) }
	c.directory.hasMovedOn = t.hasMovedOn(c.old, c.next)
	if c.routing, err = t.routingConfig(c.next, c.directory); err == nil && !c.undoes {
		err = t.checkLosses(c)
	}
	if err == nil && c.careful {
		err = cmp.Or(checkLargeChange(c.old, c.next, t.current(), c.directory), t.checkResidencies(c))
	} else if err == nil && c.isOfStart {
		err = t.checkPlanGuards(c)
	}
	if err != nil {
		abort()
		return nil, nil, err
	}
	return func() {
		t.noteLeftKeys(c.next, t.current().list, c.directory.list)
		c.directory.followRanges(c.next)
		before := t.current()
		t.commit(c.directory)
		t.settleOwners(c.directory.list, before.list, before.modified, true)
	}, abort, nil
}

// checkLosses refuses a valid change that would lose tenants, keys or orders, or give keys to another tenant.
func (t *tenantComponent) checkLosses(c *change) error {
	now, next := t.current(), c.directory
	return cmp.Or(checkShrink(now, next), t.checkStoreSwitch(c.old, c.next, now, next), checkKeysShrink(c.old, c.next, now.list, next.list),
		checkLeftKeys(c.old, c.next, now.list, next.list, t.revoked), t.checkRenames(c.routing))
}

// tryChange calls check with the directory and routes of a configuration that a new process would use. It leaves other problems to that process.
func (t *tenantComponent) tryChange(old, next *config.Config, check func(*change) error) (err error) {
	c := &change{old: old, next: next}
	if c.directory, err = t.prepare(next); err != nil {
		return nil
	}
	defer t.closeUnused(c.directory)
	if c.routing, err = t.routingConfig(next, c.directory); err != nil {
		return nil
	}
	return check(c)
}

// checkNewPlans refuses a plan for which the names in the directory have left no number, because no tenant would get it.
func (t *tenantComponent) checkNewPlans(old, next *config.Config) error {
	for _, p := range next.Tenants.Plans {
		isNew := !slices.ContainsFunc(old.Tenants.Plans, func(before tenant.Plan) bool { return before.Name == p.Name })
		if isNew && len(p.Name) <= tenant.MaxName && t.plans.FindOrAdd(p.Name) == 0 {
			return fmt.Errorf("cannot add plan %q, because the tenant directory has named too many other plans since the start; restart Jetway to add it", p.Name)
		}
	}
	return nil
}

// directoryOfFile returns the directory of a configuration that is not in use. list can be nil.
func directoryOfFile(c *config.Config, list *tenant.List) *tenantDirectory {
	return &tenantDirectory{cfg: c.Tenants.Directory, list: list, hostList: list.Hosts(nil)}
}

// checkShrink refuses a file that has lost too many tenants, because this is
// probably a mistake.
func checkShrink(now, next *tenantDirectory) error {
	before := now.list.Len()
	if before == 0 || now.cfg.TenantsFile != next.cfg.TenantsFile {
		return nil
	}
	for _, l := range []struct {
		what         string
		lost, before int
	}{{"tenants", now.list.CountMissingIn(next.list), before}, {"hosts of tenants", now.list.CountHostsMissingIn(next.list), now.hostList.Len()}} {
		if float64(l.lost) > next.cfg.MaxShrink*float64(l.before) {
			return fmt.Errorf("tenants file %q lost %d of %d %s, more than tenants.directory.max_shrink (%g%%) allows; check the file, or raise max_shrink",
				next.cfg.TenantsFile, l.lost, l.before, l.what, next.cfg.MaxShrink*100)
		}
	}
	return nil
}

// hosts returns the directory of the own hosts of tenants; nil: there are none.
func (u *tenantDirectory) hosts() tenant.Directory {
	switch {
	case u.live != nil:
		return u.live
	case u.hostList != nil:
		return u.hostList
	case u.hostCache != nil:
		return u.hostCache
	}
	return nil
}

// directory returns the directory for requests; nil: there are no tenants.
func (u *tenantDirectory) directory() tenant.Directory {
	switch {
	case u.live != nil:
		return u.live
	case u.list != nil:
		return u.list
	case u.cache != nil:
		return u.cache
	}
	return nil
}

// writeKnownTenants writes all known tenants in the format of a tenants file.
func (t *tenantComponent) writeKnownTenants(w io.Writer) error {
	d, ok := t.current().directory().(tenant.Inspector)
	if !ok {
		return nil
	}
	return tenant.WriteCSV(w, d, &t.plans)
}

// lookupWarnings tells of the failures of a lookup beside that of names. Only that one says whether the directory is up.
func lookupWarnings(what string, c *tenant.Cache, namesWork bool) (list []problem.Problem) {
	const recent = 5 * time.Minute // without requests, nothing shows that it works again
	for _, row := range c.BadRows() {
		list = append(list, problem.TenantRecord.Sayf("the last lookup of %s %q in the directory failed: %s", what, row.Shown(), row.Cause))
	}
	if s := c.Status(); list == nil && namesWork && !s.Up && s.LastError != nil && time.Since(s.LastError.Time) < recent {
		list = append(list, problem.TenantRecord.Sayf("lookups of %ss in the directory fail, so Jetway uses only the cached ones: %s", what, s.LastError.Text))
	}
	return list
}

// warnings names tenants whose rows or settings in the directory are invalid or whose plans r lacks, and the owner of a contested host.
func (u *tenantDirectory) warnings(r *tenant.Resolver) (list []problem.Problem) {
	if u.cache == nil {
		return u.ownerWarnings()
	}
	status := u.cache.Status()
	for _, row := range status.BadRows {
		list = append(list, problem.TenantRecord.Sayf("the last lookup of tenant %q in the directory failed: %s", row.Name, row.Cause).OfTenant(row.Name))
	}
	if u.hostCache != nil {
		if s := u.hostCache.Status(); s.Incomplete && s.Known > 0 {
			list = append(list, problem.TenantRecord.Say(`many own hosts are missing from the directory, so Jetway keeps the cached ones; if they are removed, run "jetway tenants refresh" for their tenants`))
		}
		list = append(list, lookupWarnings("host", u.hostCache, status.Up)...)
	}
	if keys := u.aliases.Keys; keys != nil {
		list = append(list, lookupWarnings("API key", keys.Cache(), status.Up)...)
	}
	if ids := u.aliases.IssuerIDs; ids != nil {
		list = append(list, lookupWarnings("issuer's ID", ids.Cache(), status.Up)...)
	}
	missing := u.cache.MissingPlans(r)
	for _, plan := range slices.Sorted(maps.Keys(missing))[:min(len(missing), 10)] {
		list = append(list, problem.MissingPlan.Sayf("no plan is called %q, so its tenants, such as %s, get %s", plan, missing[plan], r.WithoutPlan(plan)))
	}
	bad := status.BadSettings
	if bad == nil || u.cache.Inspect([]byte(bad.Tenant), 0).Own.Problem() == "" {
		return list
	}
	return append(list, problem.TenantRecord.Say(bad.Text).OfTenant(bad.Tenant))
}

func (t *tenantComponent) warnings(table *balancer.Table) []problem.Problem {
	u := t.current()
	return append(u.warnings(table.Tenants()), t.taken.warnings(table, u)...)
}

func (u *tenantDirectory) close() {
	if u.source != nil {
		u.source.Close() // there is nothing to lose: it was only read
	}
}

// routingConfig returns the routing configuration of cfg that uses the
// directory u.
func (t *tenantComponent) routingConfig(cfg *config.Config, u *tenantDirectory) (balancer.Config, error) {
	routing, err := cfg.RoutingConfig(u.directory(), &t.plans)
	if err == nil {
		routing.Members = cfg.PortChecksums()
		routing.Tenants.SetDeletions(t.deletedAt)
		routing.Tenants.SetEndsOfIDs(t.idEndedAt)
		routing.Tenants.SetNameLosses(t.nameLoss)
		routing.Tenants.SetOwnHosts(u.hosts(), &t.ownHosts)
		if own := &cfg.Tenants.OwnHosts; own.Proof || own.Check && u.hostCache != nil {
			routing.Tenants.SetHostGate(func(h *tenant.OwnHost, who tenant.Who) bool { return t.hosts.Admits(h, who, own.Proof) })
		}
		routing.Tenants.SetCredentials(tenant.Credentials{Keys: cmp.Or(cfg.OfFiles.Keys, u.aliases.Keys), IssuerIDs: cmp.Or(cfg.OfFiles.IssuerIDs, u.aliases.IssuerIDs), Revoked: t.revoked})
	}
	return routing, err
}

func (t *tenantComponent) current() *tenantDirectory {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.inUse
}

// followRanges makes the cache demand numbers as IDs where a file would need them.
func (u *tenantDirectory) followRanges(cfg *config.Config) {
	if u.cache != nil {
		u.cache.AllowAnyID(cfg.Tenants.Directory.Columns.IDColumnOptional)
	}
}

// commit makes next the directory in use. Run closes the old one.
func (t *tenantComponent) commit(next *tenantDirectory) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inUse = next
	t.exchange.SetCache(nil)
	t.withPlaces.SetCache(nil)
	t.withSettings.SetCache(nil)
	if c := &next.cfg.Columns; c.Settings != "" {
		t.withSettings.SetPlaces(c)
		t.withSettings.SetCache(next.cache)
	} else if c.Domain+c.State == "" {
		t.exchange.SetCache(next.cache)
	} else {
		t.withPlaces.SetPlaces(c)
		t.withPlaces.SetCache(next.cache)
	}
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

// closeUnused closes a prepared directory that was not committed.
func (t *tenantComponent) closeUnused(u *tenantDirectory) {
	if u != nil && u != t.current() {
		u.close()
	}
}

// Run refreshes the cached tenants and removes idle ones until ctx ends.
func (t *tenantComponent) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { t.admission.Run(ctx) })
	var running *tenantDirectory
	retire := func() {}
	for {
		if now := t.current(); now != running {
			retire()
			running, retire = now, t.runDirectory(ctx, now, &wg)
		}
		select {
		case <-ctx.Done():
			wg.Wait()
			return nil
		case <-t.changed:
		}
	}
}

// runDirectory runs the background work of a directory. retire ends it after
// oldDirectoryLifetime.
func (t *tenantComponent) runDirectory(ctx context.Context, u *tenantDirectory, wg *sync.WaitGroup) (retire func()) {
	if u.cache == nil {
		return func() {}
	}
	t.log.Info().Str("kind", u.cfg.Kind()).Msg("using the tenant directory")
	ctx, cancel := context.WithCancel(ctx)
	wg.Go(func() {
		defer u.close()
		u.cache.Run(ctx)
	})
	wg.Go(func() { t.logAvailability(ctx, u.cache, t.log) })
	for lookup, a := range map[string]*tenant.Aliases{"API keys": u.aliases.Keys, "issuer's IDs": u.aliases.IssuerIDs} {
		if a != nil {
			wg.Go(func() { a.Cache().Run(ctx) })
			wg.Go(func() { t.logAvailability(ctx, a.Cache(), t.log.With().Str("lookup", lookup).Logger()) })
		}
	}
	if u.hostCache != nil {
		wg.Go(func() { u.hostCache.Run(ctx) })
	}
	return func() {
		timer := time.AfterFunc(oldDirectoryLifetime, cancel)
		wg.Go(func() {
			<-ctx.Done()
			timer.Stop()
		})
	}
}

// logAvailability logs when the directory becomes unavailable and when it works
// again.
func (t *tenantComponent) logAvailability(ctx context.Context, c *tenant.Cache, log zerolog.Logger) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	was := c.Status()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := c.Status()
		switch {
		case was.Up && !now.Up:
			e := log.Warn().Int("known", now.Known)
			if now.LastError != nil {
				e = e.Str("error", now.LastError.Text)
			}
			e.Msg("tenant directory is unavailable; using the cached tenants")
		case !was.Up && now.Up:
			log.Info().Str("code", "directory_back").Msg("tenant directory is available again")
		}
		if now.Incomplete && !was.Incomplete {
			log.Warn().Int("known", now.Known).Msg("many tenants are missing from the directory; keeping the cached ones")
		}
		if now.BadSettings != nil && (was.BadSettings == nil || was.BadSettings.Text != now.BadSettings.Text) {
			log.Warn().Str("error", now.BadSettings.Text).Msg("the directory has invalid settings for a tenant")
		}
		for _, row := range now.BadRows {
			if row.IsCertain && !slices.ContainsFunc(was.BadRows, func(old tenant.BadRow) bool { return old.Name == row.Name }) {
				log.Warn().Str("tenant", row.Shown()).Str("error", row.Cause).Msg("the directory has an invalid entry for a tenant")
			}
		}
		was = now
	}
}
