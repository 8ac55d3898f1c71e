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

// waitingFile is what differs between the tenants file that the configuration on the disk names, and the list in use.
type waitingFile struct {
	path, stamp string               // of the configuration, the list in use and the file
	otherIDs    map[string]tenant.ID // of the names that both have
	hasMistake  bool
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
	if w.hasMistake {
		return "the tenants file has a mistake, so this counts for whoever had the name before that change; see jetway status", nil
	}
	for _, name := range names {
		name = strings.ToLower(name)
		if id := w.otherIDs[name]; id != 0 {
			return "", k.refusal(http.StatusConflict, "tenants file %q gives the name %s to the ID %d, but %s has not loaded that, and has the ID %d under it; run jetway reload first",
				w.path, name, id.Public(), k.Name, k.whoHas(name).ID.Public())
		}
	}
	return "", nil
}

func isSameVersion(a, b os.FileInfo) bool {
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// readWaitingFile reads each version of the files only once. A mistake in them must keep nobody from suspending a tenant.
func (k *orderKeeper) readWaitingFile() *waitingFile {
	u, cfg, last := k.lb.tenants.current(), k.lb.reloader.current.Load(), k.lb.reloader.lastResult.Load()
	stamp := files.Stamp(cfg.File) + u.hash
	if w := k.waitingFile.Load(); w != nil && w.stamp == stamp+files.Stamp(w.path) {
		return w
	}
	next := cfg
	if config.CheckRegular(cfg.File) == nil && cfg.HasFileChanged() {
		if onDisk, err := config.Outline(cfg.File); err == nil && onDisk.Tenants.Directory.TenantsFile != u.cfg.TenantsFile {
			next = onDisk
		}
	}
	w := &waitingFile{path: next.Tenants.Directory.TenantsFile, otherIDs: map[string]tenant.ID{}}
	w.stamp = stamp + files.Stamp(w.path)
	info, err := os.Stat(w.path)
	isLoaded := isSameVersion(info, u.info) && cmp.Or(last.Error, last.PendingChange) == "" // a start can have taken the saved copy
	if w.path != "" && !isLoaded && (err != nil || info.Mode().IsRegular()) {               // a pipe cannot be read again
		f, err := next.Tenants.LoadFile(w.path, new(tenant.PlanNumbers))
		if w.hasMistake = err != nil; err == nil {
			f.List.Each(func(name []byte, then tenant.Facts) bool {
				if now, _ := u.list.Lookup(name, 0); now.HasID() && then.HasID() && now.ID != then.ID {
					w.otherIDs[string(name)] = then.ID
				}
				return true
			})
		}
	}
	k.waitingFile.Store(w)
	return w
}
