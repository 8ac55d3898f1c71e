package daemon

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/order"
	"jetway/internal/files"
	"jetway/tenant"
)

// noteEdits notes what commands have changed in the files that are to be replaced, and returns those whose change would be lost.
// A file is also replaced if next names another one.
func (s *stagedConfig) noteEdits(old, next *config.Config, inUse *tenantDirectory, o admin.ConfigFile, drafts drafts) (drops []string, failure error) {
	note := func(err error) { failure = cmp.Or(failure, files.OnlyShortage(err)) }
	dir, nextDir := &old.Tenants.Directory, &next.Tenants.Directory
	for _, f := range s.files[1:] { // the first one is the configuration
		s.edits[f.path] = "" // so that the commit notices a first edit
	}
	compareTenants := func(with *config.Config, path string) {
		edits, err := order.ReadEdits(dir.TenantsFile)
		failure = cmp.Or(failure, err)
		if s.edits[dir.TenantsFile] = edits; edits != "" {
			now, nowList, err := entriesOf(old, dir.TenantsFile)
			note(err)
			then, thenList, err := entriesOf(with, path)
			note(err)
			inEffect := inUse.edited.unchangedIn(edits) // the file can have lost these since
			drops = edits.Dropped(func(e order.Edit, name string, isLast bool) bool {
				// If the new file is from after a removal, its line with that name is of another tenant.
				isNoted := nowList != nil && thenList != nil && len(e.Removed) == len(e.Tenants) && !slices.ContainsFunc(e.Removed, func(id tenant.ID) bool {
					isGoneToo := id > 0 && thenList.DeletedAt(id) > 0 && !thenList.HasID(id)
					return !isGoneToo && thenList.DeletedAt(id) < max(nowList.DeletedAt(id), 1)
				})
				isBack := slices.ContainsFunc(e.Removed, func(id tenant.ID) bool { // under any name
					return id > 0 && thenList.HasID(id) && !(nowList.HasID(id) && inUse.list.HasID(id))
				})
				edited, isLoaded := inEffect[name]
				if !isLoaded {
					edited = now[name]
				}
				if len(e.Removed) == len(e.Tenants) && !inUse.has(name) {
					edited = tenant.Entry{}
				}
				return (isLast && edited != then[name] || isBack) && !isNoted
			})
		}
	}
	if isOtherFile(dir.TenantsFile, nextDir.TenantsFile) {
		compareTenants(next, nextDir.TenantsFile)
	}
	for draft, path := range drafts {
		if path == dir.TenantsFile {
			compareTenants(old, draft)
		}
	}
	if o.KeysText == "" && isOtherFile(dir.KeysFile, nextDir.KeysFile) {
		text, err := os.ReadFile(nextDir.KeysFile) // without it, there are no keys
		note(err)
		o.KeysText = cmp.Or(string(text), tenant.EmptyKeysFile)
	}
	edits, err := order.ReadEdits(dir.KeysFile)
	if failure = cmp.Or(failure, err); edits != "" && o.KeysText != "" {
		s.edits[dir.KeysFile] = edits
		now, err := os.ReadFile(dir.KeysFile) // without it, there is nothing to lose
		note(err)
		rows := strings.Join(slices.DeleteFunc(strings.Split(string(now), "\n"), func(line string) bool { return strings.HasPrefix(line, "#") }), "\n")
		drops = append(drops, edits.Dropped(func(_ order.Edit, hash string, isLast bool) bool {
			return isLast && (strings.Contains(rows, hash) || s.notInUse != nil && !strings.Contains(string(now), hash)) && !strings.Contains(strings.ToLower(o.KeysText), hash)
		})...)
	}
	return drops, failure
}

// catchUpEditedLocked loads files that commands have changed, as the watcher would in a moment, so that noteEdits can tell a
// later change by hand from damage. It returns why the files are not in use.
func (r *reloader) catchUpEditedLocked() error {
	dir := &r.current.Load().Tenants.Directory
	for _, path := range []string{dir.TenantsFile, dir.KeysFile} {
		if edits, _ := order.ReadEdits(path); edits != "" && r.files.Changed([]string{path}) { // noteEdits reports the error
			return r.catchUpLocked()
		}
	}
	return r.whyNotInUse()
}

func (u *tenantDirectory) has(name string) bool {
	if u.list == nil {
		return false
	}
	_, outcome := u.list.Lookup([]byte(name), 0)
	return outcome != tenant.Unknown
}

// editedTenants has the tenants that commands had changed when their file was loaded. A missing one has the zero Entry.
type editedTenants struct {
	edits   order.Edits
	entries map[string]tenant.Entry
}

// readEditedTenants returns none after an error, so that an apply compares with the file. Removals are compared in another way.
func readEditedTenants(cfg *config.Config) (edited editedTenants) {
	path := cfg.Tenants.Directory.TenantsFile
	edited.edits, _ = order.ReadEdits(path)
	if source := cfg.TenantsSource(); source != path && config.CheckRegular(source) == nil {
		path = source // the start after a crash has kept its copy
	}
	changes := slices.DeleteFunc(edited.edits.List(), func(e order.Edit) bool { return len(e.Removed) == len(e.Tenants) })
	if len(changes) == 0 {
		return editedTenants{}
	}
	all, _, err := entriesOf(cfg, path)
	if err != nil {
		return editedTenants{}
	}
	edited.entries = map[string]tenant.Entry{}
	for _, e := range changes {
		for _, name := range e.Tenants {
			edited.entries[name] = all[name]
		}
	}
	return edited
}

// unchangedIn returns the entries that no later one of these edits has changed.
func (e editedTenants) unchangedIn(all order.Edits) map[string]tenant.Entry {
	later, isSame := strings.CutPrefix(string(all), string(e.edits))
	if !isSame {
		return nil
	}
	entries := maps.Clone(e.entries)
	for _, edit := range order.Edits(later).List() {
		for _, name := range edit.Tenants {
			delete(entries, name)
		}
	}
	return entries
}

func isOtherFile(old, next string) bool { return old != "" && next != "" && old != next }

// entriesOf returns the tenants of a file by name. One that cannot be read has none.
func entriesOf(cfg *config.Config, path string) (map[string]tenant.Entry, *tenant.List, error) {
	f, err := cfg.Tenants.LoadFile(path, nil)
	if err != nil {
		return nil, nil, err
	}
	all := map[string]tenant.Entry{}
	for _, e := range f.Entries {
		e.Name, e.Hosts = strings.ToLower(e.Name), strings.Join(strings.Fields(e.Hosts), " ")
		all[e.Name] = e
	}
	return all, f.List, nil
}

// forgetEdits is for a commit after which all load balancers have the same files. If it fails, the next apply only asks once more.
func (s *stagedConfig) forgetEdits() {
	for path := range s.edits {
		os.Remove(order.EditsFile(path))
	}
}

// forgetKeptEdits is forgetEdits after the commit of the last load balancer, unless a command has come between.
func (s *stagedConfig) forgetKeptEdits() {
	if !s.keepsEdits {
		return
	}
	unlock, err := s.lockFolders()
	if err != nil {
		return
	}
	defer unlock()
	s.keepsEdits = false
	for path, edits := range s.edits {
		if now, err := order.ReadEdits(path); err == nil && now == edits {
			os.Remove(order.EditsFile(path))
		}
	}
}

// restoreEdits undoes forgetEdits, and keeps later edits.
func (s *stagedConfig) restoreEdits() {
	for path, edits := range s.edits {
		if now, err := order.ReadEdits(path); err == nil && !strings.HasPrefix(string(now), string(edits)) {
			files.ReplaceText(order.EditsFile(path), 0o640, time.Time{}, string(edits+now))
		}
	}
}
