package tenant

import (
	"slices"
	"strconv"
	"strings"

	"jetway/internal/sheet"
)

// removedHostMark begins the comment for a host that a command has taken from a tenant which stays.
const removedHostMark = "#removed-host "

// Removed is what commands have removed from a tenants file, as its comments say. Such a loss is no accident.
type Removed struct {
	tenants map[ID]string // the names, see KeyOf
	hosts   map[string]bool
	deleted map[ID]notedDeletion
	lost    []LostName

	rowHosts     map[ID]string    // the cell of each removed row, until the comment of its deletion comes
	deletedHosts map[string]int64 // see Resolver.DeletedHosts
}

// note reads the current row, which is a comment.
func (d *Removed) note(r *sheet.Reader, columns *Columns) {
	if d.tenants == nil {
		d.tenants, d.hosts, d.deleted = map[ID]string{}, map[string]bool{}, map[ID]notedDeletion{}
		d.rowHosts, d.deletedHosts = map[ID]string{}, map[string]int64{}
	}
	if host := r.Comment(removedHostMark); host != "" {
		d.hosts[strings.Clone(host)] = true
	} else if comment := r.Comment(deletedMark); comment != "" {
		d.noteDeletion(comment)
	} else if comment := r.Comment(LostNameMark); comment != "" {
		if lost, err := ParseLostName(comment); err == nil { // else it is somebody's own comment
			d.lost = append(d.lost, lost)
		}
	} else if r.IsRemoved() {
		if e, err := parseEntry(r, columns); err == nil {
			id := KeyOf(strings.ToLower(e.Name), int64(e.ID))
			if d.tenants[id] = strings.Clone(strings.ToLower(e.Name)); e.Hosts != "" {
				d.rowHosts[id] = strings.Clone(e.Hosts)
			} else {
				delete(d.rowHosts, id) // an earlier row with this ID can lack its deletion
			}
		}
	}
}

// SetRemoved tells l what commands have removed from its file. Call it before l is in use.
func (l *List) SetRemoved(d Removed) { l.removed = d }

// RemovedIDs returns those of the tenants that commands have removed from its file, sorted.
func (l *List) RemovedIDs() (ids []int64) {
	for id := range l.removed.tenants {
		if id > 0 {
			ids = append(ids, int64(id))
		}
	}
	slices.Sort(ids)
	return ids
}

// RemovedName returns the tenant with an ID that a command has removed from its file; empty: there is none.
func (l *List) RemovedName(id ID) string { return l.removed.tenants[id] }

// HasRemoved reports whether a command has removed the tenant with an ID from its file.
func (l *List) HasRemoved(id ID) bool { return l != nil && l.removed.tenants[id] != "" }

// RetiredName returns what an export writes for the name of a deleted tenant.
func RetiredName(id ID) string { return "deleted-" + strconv.FormatInt(int64(id), 10) }

// RemovedWithoutDeletion returns the names that are still free after their rows were removed, and whose deletion the
// file does not note, by their IDs. l can be nil.
func (l *List) RemovedWithoutDeletion() map[ID]string {
	names := map[ID]string{}
	if l == nil {
		return names
	}
	for id, name := range l.removed.tenants {
		if _, o := l.Lookup([]byte(name), 0); o == Unknown && l.removed.deleted[id].at == 0 && name != RetiredName(id) {
			names[id] = name
		}
	}
	return names
}

// IsRemovedIn reports whether a command has removed a tenant of l from next. A new tenant can have its name there.
func (l *List) IsRemovedIn(next *List, name string) bool {
	f, before := l.Lookup([]byte(name), 0)
	now, after := next.Lookup([]byte(name), 0)
	return next != nil && before != Unknown && (after == Unknown || now.ID != f.ID) && next.HasRemoved(f.ID)
}

// CountHostsMissingIn returns how many hosts of l are missing in next, although no command has removed them.
func (l *List) CountHostsMissingIn(next *List) int {
	if l == nil || next == nil {
		return l.Hosts(nil).Len()
	}
	return l.hosts.countMissingIn(next.hosts, func(h *OwnHost) bool { return next.removed.hosts[h.Host] || l.IsRemovedIn(next, h.Tenant) })
}

// noteRemovedHosts adds a comment for each host that a tenant loses.
func (f *CSVFile) noteRemovedHosts(name, before, after string) {
	old, _ := ParseOwnHosts(name, before)
	kept, _ := ParseOwnHosts(name, after)
	for _, h := range old {
		if !slices.ContainsFunc(kept, func(k OwnHost) bool { return k.Host == h.Host }) {
			f.sheet.AddComment(removedHostMark + h.Host)
		}
	}
}
