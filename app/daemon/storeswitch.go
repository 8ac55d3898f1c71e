package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"jetway/app/config"
	"jetway/app/order"
	"jetway/balancer"
	"jetway/tenant"
)

// This file keeps a change to or from tenants in the store from losing or reviving anything. The import or export before it
// can be outdated.

var errSwitchRefused = errors.New("the store and the other tenant directory differ")

// checkStoreSwitch refuses such a change, unless both directories say the same. A max_shrink of 100 % allows it.
func (t *tenantComponent) checkStoreSwitch(old, next *config.Config, before, after *tenantDirectory) error {
	other, keys, advice := before, old.OfFiles.Keys, `run "jetway tenants import --store FILE" first, while the configuration names the former directory`
	if before.cfg.Store {
		other, keys, advice = after, next.OfFiles.Keys, `run "jetway tenants export" first, and name its columns`
	} else if after.cfg.Store && before.list != nil { // the files can have changed a moment ago, or be gone
		fresh := withFilesUnread(old)
		list, err := fresh.ReadTenantList(&t.plans)
		if err = cmp.Or(err, fresh.ReadAliases()); err == nil {
			list.SetWrittenAt(time.Now().UnixMilli())
			t.settleOwners(list, before.list, before.modified, false)
			other, keys = directoryOfFile(fresh, list), fresh.OfFiles.Keys
		} else if _, gone := os.Stat(before.cfg.TenantsFile); gone == nil && after.cfg.MaxShrink < 1 {
			return fmt.Errorf("cannot compare the store with the files in use; correct them, or set tenants.directory.max_shrink to 100%%: %w", err)
		}
	}
	known, has := other.directory().(tenant.Inspector)
	if before.cfg.Store == after.cfg.Store || !has || after.cfg.MaxShrink >= 1 {
		return nil
	}
	difference := t.differentTenant(known, after.cfg.Store, other.list != nil)
	if difference == "" && other.list != nil && other.list.Len() < t.stored.Len() {
		t.stored.Each(func(name []byte, _ tenant.Facts) bool {
			if _, outcome := known.Lookup(name, 0); outcome == tenant.Unknown {
				difference = "the file has no tenant " + string(name)
			}
			return difference == ""
		})
		if after.cfg.Store {
			advice = "add it there, or end it with DELETE /api/v1/tenants/NAME"
		}
	}
	if other.list != nil { // last, because the advice for a host or key does not help if its tenant is missing
		difference = cmp.Or(difference, t.differentHost(other.hostList), t.differentKey(keys, other.list))
	}
	if difference == "" && after.cfg.Store {
		difference, advice = t.orderLostWithNewID(known)
	}
	if difference == "" {
		return nil
	}
	return fmt.Errorf("%w: %s; %s, or set tenants.directory.max_shrink to 100%%", errSwitchRefused, difference, advice)
}

// orderLostWithNewID names a move or a release that depends on a tenant without an ID, and the way out; empty: there is none.
// Both go by a number that is made from its name, and that the store replaces.
func (t *tenantComponent) orderLostWithNewID(other tenant.Inspector) (difference, advice string) {
	table := t.router.Table()
	t.router.EachMove(func(m *balancer.Move) {
		if f, _ := other.Lookup([]byte(m.Tenant), 0); m.ID < 0 && f.ID == m.ID && !table.IsComplete(m) {
			difference = fmt.Sprintf("tenant %s has an ID only in the store, where its move to %s would not count", m.Tenant, m.To)
			advice = `give it that domain in the directory and wait until "jetway move" no longer lists it`
			if undo := order.EndOfMove(table, m, m.Tenant, " --stay 0s"); undo != "" {
				advice += fmt.Sprintf(", or run %q and move it again afterwards", undo)
			}
		}
	})
	if difference != "" {
		return difference, advice
	}
	other.Each(func(name []byte, f tenant.Facts) bool {
		if service := table.ReleaseThatChooses(name); f.ID < 0 && service != "" {
			difference = fmt.Sprintf("tenant %s has an ID only in the store, where the release of %s could choose other tenants", name, service)
			advice = fmt.Sprintf(`run "jetway release finish %s" or "jetway release abort %[1]s" first`, service)
		}
		return difference == ""
	})
	return difference, advice
}

// withFilesUnread returns a copy of a configuration, with which its tenants and keys can be read again.
func withFilesUnread(c *config.Config) *config.Config {
	fresh := *c
	fresh.OfFiles, fresh.Warnings = tenant.Credentials{}, slices.Clone(c.Warnings)
	return &fresh
}

// keepFollowingFileLocked puts the changes of the tenants file into effect while its switch to the store is refused. They are
// often the cause of that, and their commands have confirmed them. A large change waits, also if an operator has requested the switch.
func (r *reloader) keepFollowingFileLocked(refused *change, why error) {
	if errors.Is(why, errSwitchRefused) && r.tenants.current().list != nil {
		c := &change{old: refused.old, next: withFilesUnread(refused.old), careful: !refused.old.ApplyLargeChanges}
		if r.changeLocked(c, true) == nil { // else the operator hears of the switch first
			r.current.Store(c.next)
		}
	}
}

func (t *tenantComponent) differentTenant(other tenant.Inspector, toStore, isFile bool) (difference string) {
	other.Each(func(name []byte, f tenant.Facts) bool {
		own, has := t.stored.Get(name)
		if f.ID < 0 && toStore { // the import has given it one
			f.ID = own.ID
		}
		switch own.State = f.State; {
		case !has && (toStore || isFile):
			difference = "the store has no tenant " + string(name)
		case has && (!f.Equal(own) || toStore && f.State > t.orderedState(name, own.ID)):
			difference = "tenant " + string(name) + " has another ID, plan, state, domain or settings"
		}
		return difference == ""
	})
	return difference
}

func (t *tenantComponent) differentHost(list *tenant.HostList) string {
	for h := range list.All() {
		if own, _ := t.stored.Hosts.Get([]byte(h.Host)); own == nil || *own != *h {
			return "the store lacks the host " + h.Host + ", or has another target"
		}
	}
	for host := range t.stored.Hosts.All() {
		if list.Find(host) == nil {
			return "the file lacks the host " + host
		}
	}
	return ""
}

func (t *tenantComponent) differentKey(file *tenant.Aliases, tenants *tenant.List) string {
	if file == nil { // the configuration uses none
		return ""
	}
	inFile := map[tenant.KeyHash]bool{}
	name, hash := file.FindKept(file, func(name string, hash tenant.KeyHash) bool {
		owner, _ := t.stored.Keys.Get(hash[:])
		_, outcome := tenants.Lookup([]byte(name), 0)
		inFile[hash] = true
		return owner != name && outcome != tenant.Unknown && !t.revoked.Has(hash) && t.revoked.LeftBy(hash).Tenant == ""
	})
	if name != "" {
		return fmt.Sprintf("the store lacks key %.12s of %s", hash, name)
	}
	for key, name := range t.stored.Keys.All() {
		if hash := tenant.KeyHash([]byte(key)); !inFile[hash] && !t.revoked.Has(hash) {
			return fmt.Sprintf(`the keys file lacks key %s of %s ("jetway tenants key revoke" ends it, and no import does)`, hash, name)
		}
	}
	return ""
}

// noteLeftKeys calls NoteLeft. With tenants in the store, the keys that were left before stay so, because an import can meet them.
func (t *tenantComponent) noteLeftKeys(cfg *config.Config, before, after *tenant.List) {
	if !cfg.Tenants.Directory.Store {
		t.revoked.NoteLeft(cfg.OfFiles.Keys, before, after)
	}
}

// noteLeftKeysAtStart also learns the IDs of the tenants that have left the file since the last process. Without them, Jetway would
// refuse the file when they return.
func (t *tenantComponent) noteLeftKeysAtStart(cfg *config.Config, stateDir string) {
	known, list := t.revoked.Left(), t.current().list
	if renamed := keysOfRenamed(cfg, stateDir, list); len(renamed) > 0 && !cfg.Tenants.Directory.Store {
		maps.Copy(renamed, known)
		known = renamed
		t.revoked.RestoreLeft(known)
	}
	if t.noteLeftKeys(cfg, nil, list); !maps.Equal(known, t.revoked.Left()) { // only then, because the file can be large
		last, _ := cfg.SavedTenants(stateDir)
		t.revoked.RestoreLeft(known)
		t.noteLeftKeys(cfg, last, list)
	}
}
