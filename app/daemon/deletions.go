package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"jetway/app/config"
	"jetway/app/order"
	"jetway/balancer/session"
	"jetway/internal/files"
	"jetway/internal/problem"
	"jetway/internal/text"
	"jetway/tenant"
	"jetway/tenant/meter"
	"jetway/tenant/orders"
)

// This file implements order.Directory, and takes the deletions that "jetway tenants remove" notes in a file.

func (k *orderKeeper) refusal(status int, format string, args ...any) error {
	return &order.Refusal{Status: status, Err: errors.New(k.lb.logging.withoutSecrets(fmt.Sprintf(format, args...)))}
}

// RequireMissing implements order.Directory.
func (k *orderKeeper) RequireMissing(ctx context.Context, name string) error {
	u, refuse := k.lb.tenants.current(), k.refusal
	switch {
	case u.cache != nil:
		switch has, err := u.cache.SourceHas(ctx, name); {
		case err != nil:
			return refuse(http.StatusServiceUnavailable, "nothing is deleted, because the directory may still have tenant %s: %v", name, err)
		case has:
			return refuse(http.StatusConflict, "the directory still has tenant %s, and Jetway only reads it; delete the tenant there, with its keys and hosts, and then repeat this, unless the name has a new tenant by now", name)
		}
		u.cache.Drop(name, 0)
		return nil
	case u.list == nil:
		return order.ErrNoDirectory
	}
	err := k.lb.reloader.catchUp()
	switch {
	case k.lb.router.Table().Tenants().WhoHas(name).ID == 0:
		return nil
	case err != nil:
		return refuse(http.StatusConflict, "%s still has tenant %s, because %v", k.Name, name, err)
	case config.IsTable(u.cfg.TenantsFile):
		return refuse(http.StatusConflict, "tenants file %q still has tenant %s; run \"jetway tenants remove %[2]s\" on the machine of %s", u.cfg.TenantsFile, name, k.Name)
	}
	return refuse(http.StatusConflict, "tenants file %q still has tenant %s; remove it there with an editor, and then repeat this", u.cfg.TenantsFile, name)
}

// KeysOnDisk implements order.Directory.
func (k *orderKeeper) KeysOnDisk(name string) []tenant.KeyHash {
	return keysInFile(k.lb.tenants.current().cfg.KeysFile, name)
}

// keysInFile returns the keys of a name. Of a damaged file, it returns those that can be read.
func keysInFile(path, name string) (list []tenant.KeyHash) {
	if path == "" || config.CheckRegular(path) != nil {
		return nil
	}
	saved, _ := text.ReadSaved(path, config.TenantsFileSizeMax) // a reload reports its problems
	content, _, _ := text.Decode(saved)
	f, _ := tenant.ParseKeysFile(content)
	for _, key := range f.Keys {
		if strings.EqualFold(key.Tenant, name) {
			list = append(list, key.Hash)
		}
	}
	return list
}

// NamesOf implements order.Directory.
func (k *orderKeeper) NamesOf(ids []tenant.ID) []string {
	u, names := k.lb.tenants.current(), k.lb.usage.NamesOf(ids)
	if u.cache != nil {
		names = append(names, u.cache.NamesOf(ids...)...)
	}
	note := func(name string, id tenant.ID) {
		if id != 0 && name != "" && slices.Contains(ids, id) {
			names = append(names, name)
		}
	}
	k.book.EachHolder(note)
	for name, id := range u.missing {
		note(name, id)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// LookUpOtherNames implements order.Directory. No query finds a tenant by its ID.
func (k *orderKeeper) LookUpOtherNames(ctx context.Context, name string, ids []tenant.ID, more ...string) error {
	cache := k.lb.tenants.current().cache
	if cache == nil || len(ids) == 0 {
		return nil
	}
	cached := cache.NamesOf(ids...) // they can be former names, too
	for _, other := range slices.Compact(slices.Sorted(slices.Values(append(k.NamesOf(ids), more...)))) {
		if other == name || !tenant.ValidName(other) || k.whoHas(other).ID != 0 && !slices.Contains(cached, other) {
			continue
		}
		if err := cache.Refresh(ctx, other); err != nil {
			return k.refusal(http.StatusServiceUnavailable, "nothing is deleted, because the directory may have tenant %s as %s: %v", name, other, err)
		}
	}
	return nil
}

// IsCached implements order.Directory.
func (k *orderKeeper) IsCached() bool { return k.lb.tenants.current().cache != nil }

// FormerIDs implements order.Directory.
func (k *orderKeeper) FormerIDs(name string) (ids []tenant.ID) {
	u := k.lb.tenants.current()
	if d, has := u.directory().(tenant.Inspector); has {
		if id := d.Inspect([]byte(name), 0).ID; id != 0 {
			ids = append(ids, id)
		}
	}
	if id := u.missing[name]; id != 0 {
		ids = append(ids, id)
	}
	for _, who := range k.lb.usage.WhoHad(name) {
		if k.book.LastDeletedAt(name, who.ID) <= who.Since {
			ids = append(ids, who.ID)
		}
	}
	return ids
}

func (k *orderKeeper) whoHas(name string) tenant.Who {
	return k.lb.router.Table().Tenants().WhoHas(name)
}

// hadName implements orders.Book.HadName.
func (k *orderKeeper) hadName(name string, at int64) tenant.ID {
	var knownAt int64
	switch u, now := k.lb.tenants.current(), time.Now(); {
	case u.cache != nil:
		if age := u.cache.Inspect([]byte(name), now.UnixNano()).Age; age > 0 {
			knownAt = now.Add(-age).UnixMilli()
		}
	case u.live == nil:
		knownAt = u.writtenAt
	case k.Stored.Named(name).FormerName() == "":
		knownAt = k.Stored.Named(name).Created().UnixMilli()
	}
	if knownAt != 0 && knownAt < at {
		return k.whoHas(name).ID
	}
	// While the deletion was on its way, the entry can have been refreshed or dropped, or the file changed.
	if ids := k.lb.usage.Meter.IDsBefore(name, time.UnixMilli(at)); len(ids) == 1 {
		return ids[0]
	}
	return 0
}

// isPast implements meter.Meter.IsPast.
func (k *orderKeeper) isPast(name string, who tenant.Who) bool {
	now := k.whoHas(name)
	switch {
	case who.ID != 0:
		return now.ID != 0 && now != who || k.book.LastDeletedAt(name, who.ID) > who.Since
	case now.ID < 0:
		return now.Since != 0
	case now.ID > 0:
		return k.wasOfOther(name, now.ID)
	}
	return time.Since(time.UnixMilli(k.book.LastDeletedAt(name, 0))) < meter.HistoryMinutes*time.Minute
}

// wasOfOther implements meter.Meter.WasOfOther.
func (k *orderKeeper) wasOfOther(name string, id tenant.ID) bool {
	return k.book.LastDeletedAt(name, 0) != 0 || k.book.NameLoss(name).For(id) != 0
}

// Drop implements order.Directory.
func (k *orderKeeper) Drop(d orders.Deletion) {
	if u := k.lb.tenants.current(); u.cache != nil && !d.IsLoaded {
		u.cache.Drop(d.Tenant, max(d.ID, 0))
	}
	if d.Tenant != "" && k.isOnlyInOldFile(d.Tenant) {
		k.lastOutdated.Store(&d.Tenant)
	}
	if !d.IsForeign {
		k.lb.tenants.admission.Usage.Forget(d.ID)
	}
}

// DropOtherNames implements order.Directory.
func (k *orderKeeper) DropOtherNames(gone order.Deletions) {
	cache := k.lb.tenants.current().cache
	if cache == nil {
		return
	}
	var ids []tenant.ID
	for id, d := range gone {
		if !d.IsLoaded {
			ids = append(ids, id)
		}
	}
	for _, name := range cache.NamesOf(ids...) {
		cache.Drop(name, 0)
	}
}

func (k *orderKeeper) isOnlyInOldFile(name string) bool {
	_, outcome := k.lb.tenants.current().list.Lookup([]byte(name), 0)
	return outcome != tenant.Unknown && k.whoHas(name).ID == 0
}

// deletionWarnings has a line while the tenants file is older than a deletion, and one while the edits of commands cannot be read.
func (k *orderKeeper) deletionWarnings() (list []problem.Problem) {
	if err := k.unreadEdits.Load(); err != nil && *err != nil {
		list = append(list, problem.APIKeys.Sayf("%s: %v", unreadEditsWarning, *err))
	}
	if name := k.lastOutdated.Load(); name != nil && k.isOnlyInOldFile(*name) {
		list = append(list, problem.TenantRecord.Sayf("the tenants file is older than the deletion of tenant %s, and its next change would bring that name back; "+
			"run \"jetway apply\" where the tenant was removed", *name).OfTenant(*name))
	}
	return list
}

// Free implements order.Directory.
func (k *orderKeeper) Free(gone order.Deletions) {
	k.Cache.PurgeTenants(gone.Has)
	k.lb.certificates.RemoveOfDeleted()
	k.lb.hosts.RemoveOf(gone.Has)
	k.lb.tenants.forgetOwners(gone.Has)
	k.freeSessions(gone)
}

func (k *orderKeeper) freeSessions(gone order.Deletions) {
	sessions, short := k.lb.sessions.store, map[uint32]bool{}
	for _, d := range gone {
		for _, since := range []int64{0, d.Before} {
			if id := session.ShortTenantID(int64(tenant.Who{ID: d.ID, Since: since}.Key())); id != 0 && sessions.CountOfTenant(id) > 0 {
				short[id] = true
			}
		}
	}
	if len(short) == 0 {
		return
	}
	k.Router.Table().Tenants().EachID(func(name []byte, id tenant.ID) { // another tenant can have the same short ID
		if _, isGone := gone[id]; !isGone {
			delete(short, session.ShortTenantID(int64(tenant.Who{ID: id, Since: k.book.DeletedAt(name, id)}.Key())))
		}
	})
	sessions.DeleteOfTenants(short, time.Now())
}

// takeDeletionsLocked stores those of a file, unless the others are about to give them to this load balancer.
func (k *orderKeeper) takeDeletionsLocked(l *tenant.List) {
	if l == k.deletionsOf || k.Store.Waiting() {
		return
	}
	k.deletionsOf = l
	tenants, inUse := k.Router.Table().Tenants(), map[string]bool{}
	for name, next := range l.Deletions() {
		if now := tenants.WhoHas(name); now.ID == next.ID && now.Since < next.Since {
			inUse[name] = true
		}
		if k.book.DeletedAt([]byte(name), next.ID) < next.Since {
			k.book.Delete(orders.Deletion{Tenant: name, ID: next.ID, At: next.Since, IsByID: l.IsDeletedByID(next.ID)})
			if time.Since(time.UnixMilli(next.Since)) < time.Hour { // a new folder learns all earlier ones
				k.Log.Info().Str("code", "tenant_deleted").Str("tenant", name).Int64("tenant_id", next.ID.Public()).Msg("the tenants file says that a tenant is deleted")
			}
		}
	}
	if len(inUse) > 0 { // a peer can get the new tenants file without the new keys file
		k.EndKeys(tenants.KeysInFile(func(name string) bool { return inUse[name] }))
	}
	k.endKeysMadeHere()
	k.EndDeleted()
	k.book.NoteLostNames(l.LostNames()...)
}

// removeCertificatesLocked removes those of the hosts that a file has for deleted tenants. One change of the file can have both
// given a host to a tenant and deleted it, and the deletion can have come long before the file.
func (k *orderKeeper) removeCertificatesLocked(tenants *tenant.Resolver) {
	if tenants == k.deletedHostsOf || k.Store.Waiting() {
		return
	}
	k.deletedHostsOf = tenants
	for host, at := range tenants.DeletedHosts() {
		k.Hosts.RemoveCertificate(host, at)
	}
}

// endKeysMadeHere ends the keys that commands on this machine have made for, or removed with, tenants which are deleted. A load balancer that
// could not reach this one has not known them.
func (k *orderKeeper) endKeysMadeHere() {
	u := k.lb.tenants.current()
	removals, _ := order.ReadEdits(u.cfg.TenantsFile)
	for _, e := range removals.WithBegun() {
		isBack := slices.ContainsFunc(e.Tenants, func(name string) bool { // from a backup, and not a new tenant with the old ID
			who := k.whoHas(name)
			return who.Since == 0 && slices.Contains(e.Removed, who.ID)
		}) || slices.ContainsFunc(e.Removed, func(id tenant.ID) bool { // or never gone, and renamed since
			return e.IsBegun && len(e.Tenants) == 1 && id > 0 && u.list.HasID(id) && k.book.LastDeletedAt(e.Tenants[0], id) == 0
		})
		for _, text := range e.Ended {
			if hash, isKey := tenant.ParseKeyHash(text); isKey && !isBack {
				k.EndKeys([]tenant.KeyHash{hash})
			}
		}
	}
	edits, _ := order.ReadEdits(u.cfg.KeysFile) // each review reads them again
	for _, e := range edits.List() {
		hash, isKey := tenant.ParseKeyHash(e.Key)
		if !isKey || e.Owner == "" || k.book.LastDeletedAt(e.Owner, e.Who.ID) <= e.Who.Since {
			continue
		}
		if _, outcome := u.list.Lookup([]byte(e.Owner), 0); outcome != tenant.Unknown && k.whoHas(e.Owner).ID != e.Who.ID {
			k.EndKeys([]tenant.KeyHash{hash})
		}
	}
}

const unreadEditsWarning = "an older file can bring back keys that were ended while Jetway did not run; mend this, then run jetway reload"

// endKeysRevokedUnheard ends the keys that "jetway tenants key revoke" could only remove from their file.
func (k *orderKeeper) endKeysRevokedUnheard(cfg *config.Config) {
	ofKeys, first := order.ReadEdits(cfg.Tenants.Directory.KeysFile) // the next reload reads them again
	ofConfig, second := order.ReadEdits(cfg.File)
	_, third := order.ReadEdits(cfg.Tenants.Directory.TenantsFile) // see endKeysMadeHere
	err := cmp.Or(first, second, third)
	if k.unreadEdits.Store(&err); err != nil {
		k.Log.Warn().Err(err).Msg(unreadEditsWarning)
	}
	for _, e := range slices.Concat(ofKeys.List(), ofConfig.List()) {
		for _, text := range e.Ended {
			if hash, isKey := tenant.ParseKeyHash(text); isKey {
				k.EndKeys([]tenant.KeyHash{hash})
			}
		}
	}
}

// missingMax limits tenantDirectory.missing.
const missingMax = 10_000

// follow notes how new the file of u is, and whom it has lost. One that replaces another text is new, whatever its time says.
func (u *tenantDirectory) follow(before *tenantDirectory, stateDir string) {
	u.writtenAt, u.missing = time.Now().UnixMilli(), map[string]tenant.ID{}
	if info, err := os.Stat(u.cfg.TenantsFile); err == nil {
		u.modified, u.info = info.ModTime(), info
	}
	switch {
	case before.list != nil && u.hash != "" && u.hash == before.hash:
		u.writtenAt = before.writtenAt
	case u.modified.Year() < 2001: // some packages have no real times
	case before.list == nil:
		u.writtenAt = u.modified.UnixMilli()
	case u.modified.Equal(before.modified) && u.list.Len() == before.list.Len():
		u.writtenAt = before.writtenAt
	}
	if before.list == nil {
		u.writtenAt = cmp.Or(u.savedWrittenAt(stateDir), u.writtenAt)
	}
	u.list.SetWrittenAt(u.writtenAt)
	note := func(name string, id tenant.ID) {
		if _, o := u.list.Lookup([]byte(name), 0); o == tenant.Unknown && u.missing[name] == 0 && len(u.missing) < missingMax {
			u.missing[name] = id
		}
	}
	if u.list.Len() < before.list.Len() {
		for name, id := range before.list.MissingIn(u.list) {
			note(name, id)
		}
	}
	for name, id := range before.missing {
		note(name, id)
	}
}

// tenantsWritten is the file that has the hash of the tenants file, and its writtenAt. A copy can lose its time, and must not
// bring back the tenants that have been deleted since.
const tenantsWritten = "tenants-written"

func (u *tenantDirectory) saveWrittenAt(stateDir string) error {
	if u.hash == "" {
		return nil
	}
	return files.ReplaceText(filepath.Join(stateDir, tenantsWritten), 0o600, time.Time{}, fmt.Sprintf("%q %d\n", u.hash, u.writtenAt))
}

// savedWrittenAt returns 0 if the last process has had another file.
func (u *tenantDirectory) savedWrittenAt(stateDir string) (at int64) {
	if stateDir == "" {
		return 0
	}
	var hash string
	text, _ := files.ReadMax(filepath.Join(stateDir, tenantsWritten), 1024) // without it, the time of the file counts
	if _, err := fmt.Sscanf(string(text), "%q %d\n", &hash, &at); err != nil || hash != u.hash {
		return 0
	}
	return at
}
