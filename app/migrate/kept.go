package migrate

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"jetway/internal/files"
	"jetway/tenant"
)

// This file has the old forms of files that stay in use.

// removedUsageFile has the end of the newest period whose usage was removed. Release 0.3.0 has that only as the time of
// the file.
const removedUsageFile = "usage/removed"

// dateRemovedUsage writes that time into the file, which keeps it.
func (f *Folder) dateRemovedUsage() {
	path := filepath.Join(f.Dir, removedUsageFile)
	if info, err := os.Stat(path); err == nil && info.Size() == 0 {
		at := info.ModTime().UTC()
		files.ReplaceText(path, 0o640, at, at.Format(time.RFC3339)+"\n") // the store reports a disk that fails
	}
}

// noteUndatedRemovals notes when the names have lost their tenants that release 0.3.0 has removed from the tenants
// file. It has written no time, so they get the present one. It has deleted nothing either, so they count as renames:
// only the same ID gets back what the name had.
func (f *Folder) noteUndatedRemovals() {
	var lost []tenant.LostName
	known := f.Orders.Book.LostNames()
	for id, name := range f.Tenants.RemovedWithoutDeletion() {
		l := tenant.LostName{Hash: tenant.HashName(name), At: time.Now().UnixMilli(), ID: id, IsRename: true}
		if !slices.ContainsFunc(known, func(k tenant.LostName) bool { return k.Hash == l.Hash && k.ID == id }) {
			lost = append(lost, l)
		}
	}
	f.Orders.Book.NoteLostNames(lost...)
}

// ScalingState returns the content of autoscale.json with the names of today. Release 0.1.0 has "held" in place of
// "paused".
func ScalingState(text []byte) []byte {
	var top map[string]json.RawMessage
	var clusters map[string]map[string]json.RawMessage
	if json.Unmarshal(text, &top) != nil || json.Unmarshal(top["clusters"], &clusters) != nil {
		return text // the Scaler reports it
	}
	for _, c := range clusters {
		if held, has := c["held"]; has {
			c["paused"] = held
		}
	}
	top["clusters"] = json.RawMessage(toJSON(clusters))
	return []byte(toJSON(top))
}
