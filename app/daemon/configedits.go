package daemon

import (
	"os"
	"strings"
	"time"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/order"
	"jetway/internal/files"
	"jetway/tenant"
)

// noteEdits notes what commands have changed in the files that are to be replaced, and returns those whose change would be lost.
func (s *stagedConfig) noteEdits(old *config.Config, o admin.ConfigFile, drafts drafts) (drops []string) {
	dir := &old.Tenants.Directory
	for _, f := range s.files[1:] { // the first one is the configuration
		s.edits[f.path] = "" // so that the commit notices a first edit
	}
	if edits := order.ReadEdits(dir.TenantsFile); edits != "" && o.TenantsText != "" {
		s.edits[dir.TenantsFile] = edits
		for draft, path := range drafts {
			if path == dir.TenantsFile {
				now, next := entriesOf(old, path), entriesOf(old, draft)
				drops = edits.Dropped(func(name string) bool { return now[name] != next[name] })
			}
		}
	}
	if edits := order.ReadEdits(dir.KeysFile); edits != "" && o.KeysText != "" {
		s.edits[dir.KeysFile] = edits
		now, _ := os.ReadFile(dir.KeysFile) // without it, there is nothing to lose
		drops = append(drops, edits.Dropped(func(hash string) bool {
			return strings.Contains(string(now), hash) && !strings.Contains(strings.ToLower(o.KeysText), hash)
		})...)
	}
	return drops
}

// entriesOf returns the tenants of a file by name. One that cannot be read has none.
func entriesOf(cfg *config.Config, path string) map[string]tenant.Entry {
	all := map[string]tenant.Entry{}
	if f, err := cfg.Tenants.LoadFile(path, nil); err == nil {
		for _, e := range f.Entries {
			e.Name, e.Hosts = strings.ToLower(e.Name), strings.Join(strings.Fields(e.Hosts), " ")
			all[e.Name] = e
		}
	}
	return all
}

// forgetEdits is for a commit after which all load balancers have the same files. If it fails, the next apply only asks once more.
func (s *stagedConfig) forgetEdits() {
	for path := range s.edits {
		os.Remove(order.EditsFile(path))
	}
}

// restoreEdits undoes forgetEdits, and keeps later edits.
func (s *stagedConfig) restoreEdits() {
	for path, edits := range s.edits {
		if now := order.ReadEdits(path); !strings.HasPrefix(string(now), string(edits)) {
			files.ReplaceText(order.EditsFile(path), 0o640, time.Time{}, string(edits+now))
		}
	}
}
