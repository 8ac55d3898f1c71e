package daemon

import (
	"cmp"
	"net/http"
	"os"
	"strings"

	"jetway/app/config"
	"jetway/internal/files"
	"jetway/tenant"
)

// This file keeps an order from the former tenant of a name, while a tenants file with its next one is not loaded yet.

// waitingFile is what differs between the tenants files on the disk and the list in use.
type waitingFile struct {
	otherPath  string               // of the one that a changed configuration names; empty: it names no other
	stamp      string               // of all these files, and the list
	otherIDs   map[string]tenant.ID // of the names that both have
	hasMistake bool
}

// CatchUpOnFile implements order.Directory.
func (k *orderKeeper) CatchUpOnFile(names []string) (note string, _ error) {
	u, r := k.lb.tenants.current(), k.lb.reloader
	if u.list == nil || r == nil || k.lb.replaced.Err() != nil {
		return "", nil
	}
	info, err := os.Stat(u.cfg.TenantsFile)
	if err == nil && info.Mode().IsRegular() && !isSameVersion(info, u.info) && r.catchUp() == nil {
		return "", nil
	}
	w := k.readWaitingFile()
	for _, name := range names {
		name = strings.ToLower(name)
		if id := w.otherIDs[name]; id != 0 {
			return "", k.refusal(http.StatusConflict, "the tenants file gives the name %s to the ID %d, but %s has not loaded that, and has the ID %d under it; run jetway reload first",
				name, id.Public(), k.Name, k.whoHas(name).ID.Public())
		}
	}
	if w.hasMistake {
		return "the tenants file has a mistake, so this counts for whoever had the name before that change; see jetway status", nil
	}
	return "", nil
}

func isSameVersion(a, b os.FileInfo) bool {
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// readWaitingFile reads each version of the files only once. A mistake in them must keep nobody from suspending a tenant.
func (k *orderKeeper) readWaitingFile() *waitingFile {
	u, cfg, last := k.lb.tenants.current(), k.lb.reloader.current.Load(), k.lb.reloader.lastResult.Load()
	stamp := files.Stamp(cfg.File) + files.Stamp(u.cfg.TenantsFile) + u.hash
	if w := k.waitingFile.Load(); w != nil && w.stamp == stamp+files.Stamp(w.otherPath) {
		return w
	}
	w, next := &waitingFile{otherIDs: map[string]tenant.ID{}}, cfg
	if config.CheckRegular(cfg.File) == nil && cfg.HasFileChanged() {
		if onDisk, err := config.Outline(cfg.File); err == nil && isOtherFile(u.cfg.TenantsFile, onDisk.Tenants.Directory.TenantsFile) {
			next, w.otherPath = onDisk, onDisk.Tenants.Directory.TenantsFile
		}
	}
	w.stamp = stamp + files.Stamp(w.otherPath)
	// A start can have taken the saved copy. And another name can be a mistake, so this file counts in any case.
	info, err := os.Stat(u.cfg.TenantsFile)
	isRenamed := err != nil && w.otherPath != ""
	if !isRenamed && (!isSameVersion(info, u.info) || cmp.Or(last.Error, last.PendingChange) != "") {
		w.compare(u.list, &cfg.Tenants, u.cfg.TenantsFile)
	}
	if w.otherPath != "" {
		w.compare(u.list, &next.Tenants, w.otherPath)
	}
	k.waitingFile.Store(w)
	return w
}

func (w *waitingFile) compare(inUse *tenant.List, with *config.Tenants, path string) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // a pipe cannot be read again
		return
	}
	f, err := with.LoadFile(path, new(tenant.PlanNumbers))
	if err != nil {
		w.hasMistake = true
		return
	}
	f.List.Each(func(name []byte, then tenant.Facts) bool {
		if now, _ := inUse.Lookup(name, 0); now.HasID() && then.HasID() && now.ID != then.ID {
			w.otherIDs[string(name)] = then.ID
		}
		return true
	})
}
