package daemon

import (
	"net/http"
	"os"
	"strings"

	"jetway/tenant"
)

// This file keeps an order from the former tenant of a name, while a tenants file with its next one is not loaded yet.

// waitingFile is what differs between a tenants file and the list in use.
type waitingFile struct {
	info     os.FileInfo
	inUse    string               // the hash of that list
	otherIDs map[string]tenant.ID // of the names that both have; nil: the file has a mistake
}

func isSameVersion(a, b os.FileInfo) bool {
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// CatchUpOnFile implements order.Directory.
func (k *orderKeeper) CatchUpOnFile(names []string) (note string, _ error) {
	u := k.lb.tenants.current()
	if u.list == nil || k.lb.reloader == nil || k.lb.replaced.Err() != nil {
		return "", nil
	}
	info, err := os.Stat(u.cfg.TenantsFile)
	if err != nil || !info.Mode().IsRegular() || isSameVersion(info, u.info) {
		return "", nil
	}
	why := k.lb.reloader.catchUp()
	if why == nil {
		return "", nil
	}
	w := k.readWaitingFile(info)
	if w.otherIDs == nil {
		return "the tenants file has a mistake, so this counts for whoever had the name before that change; see jetway status", nil
	}
	for _, name := range names {
		name = strings.ToLower(name)
		if id := w.otherIDs[name]; id != 0 {
			return "", k.refusal(http.StatusConflict, "the tenants file gives the name %s to the ID %d, but %s still has the ID %d under it, because %v",
				name, id.Public(), k.Name, k.whoHas(name).ID.Public(), why)
		}
	}
	return "", nil
}

// readWaitingFile reads each version only once. A mistake in it must keep nobody from suspending a tenant.
func (k *orderKeeper) readWaitingFile(info os.FileInfo) *waitingFile {
	u := k.lb.tenants.current()
	if w := k.waitingFile.Load(); w != nil && w.inUse == u.hash && isSameVersion(w.info, info) {
		return w
	}
	w := &waitingFile{info: info, inUse: u.hash}
	if f, err := k.lb.reloader.current.Load().Tenants.LoadFile(u.cfg.TenantsFile, new(tenant.PlanNumbers)); err == nil {
		w.otherIDs = map[string]tenant.ID{}
		f.List.Each(func(name []byte, next tenant.Facts) bool {
			if now, _ := u.list.Lookup(name, 0); now.HasID() && next.HasID() && now.ID != next.ID {
				w.otherIDs[string(name)] = next.ID
			}
			return true
		})
	}
	k.waitingFile.Store(w)
	return w
}
