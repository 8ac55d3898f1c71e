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
	otherIDs map[string]tenant.ID // of the names that both have
}

// CatchUpOnFile implements order.Directory.
func (k *orderKeeper) CatchUpOnFile(names []string) error {
	u := k.lb.tenants.current()
	if u.list == nil || k.lb.reloader == nil || k.lb.replaced.Err() != nil {
		return nil
	}
	info, err := os.Stat(u.cfg.TenantsFile)
	if err != nil || !info.Mode().IsRegular() || info.ModTime().Equal(u.modified) {
		return nil
	}
	why := k.lb.reloader.catchUp()
	if why == nil {
		return nil
	}
	w := k.readWaitingFile(info)
	for _, name := range names {
		name = strings.ToLower(name)
		if id := w.otherIDs[name]; id != 0 {
			return k.refusal(http.StatusConflict, "the tenants file gives the name %s to the ID %d, but %s still has the ID %d under it, because %v",
				name, id.Public(), k.Name, k.whoHas(name).ID.Public(), why)
		}
	}
	return nil
}

// readWaitingFile reads each version only once. One with a mistake has no differences, so that it keeps nobody from suspending a tenant.
func (k *orderKeeper) readWaitingFile(info os.FileInfo) *waitingFile {
	u := k.lb.tenants.current()
	if w := k.waitingFile.Load(); w != nil && w.inUse == u.hash && w.info.ModTime().Equal(info.ModTime()) && w.info.Size() == info.Size() {
		return w
	}
	w := &waitingFile{info, u.hash, map[string]tenant.ID{}}
	if f, err := k.lb.reloader.current.Load().Tenants.LoadFile(u.cfg.TenantsFile, new(tenant.PlanNumbers)); err == nil {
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
