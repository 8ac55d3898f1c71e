package tenant

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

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
				delete(d.rowHosts, id) // release 0.3.0 can have removed an earlier row, without a deletion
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

// RemovedFromFile returns the tenants with an ID that commands have removed from the tenants file in use, and that are not back.
func (r *Resolver) RemovedFromFile() map[ID]string {
	l, _ := r.directory.(*List)
	if l == nil || len(l.removed.tenants) == 0 {
		return nil
	}
	names := maps.Clone(l.removed.tenants)
	maps.DeleteFunc(names, func(id ID, _ string) bool { return id < 0 })
	r.EachID(func(_ []byte, id ID) { delete(names, id) })
	return names
}

// RetiredName returns what an export writes for the name of a deleted tenant.
func RetiredName(id ID) string { return "deleted-" + strconv.FormatInt(int64(id), 10) }

// UndatedLosses returns the names that release 0.3.0 has removed from the file, and that are still free. It has noted no time,
// so they get this one. It has deleted nothing either, so they count as renames: only the same ID gets back what the name had.
func (l *List) UndatedLosses(at time.Time) (list []LostName) {
	if l == nil {
		return nil
	}
	for id, name := range l.removed.tenants {
		if _, o := l.Lookup([]byte(name), 0); o == Unknown && l.removed.deleted[id].at == 0 && name != RetiredName(id) {
			list = append(list, LostName{HashName(name), at.UnixMilli(), id, true})
		}
	}
	return list
}

// dateRemoval notes such a loss before a new tenant gets the name, which hides it from UndatedLosses.
func (f *CSVFile) dateRemoval(name string) {
	if id, is := f.undated[name]; is {
		f.sheet.AddComment(LostNameMark + LostName{HashName(name), time.Now().UnixMilli(), id, true}.String())
	}
}

// findUndated fills CSVFile.undated.
func (f *CSVFile) findUndated(content string) {
	f.undated = map[string]ID{}
	for _, row := range f.rows {
		if row.removed {
			f.undated[row.Name] = KeyOf(row.Name, int64(row.ID))
		}
	}
	for _, rest := range strings.Split(content, deletedMark)[1:] {
		name, _, _ := strings.Cut(rest, "/")
		delete(f.undated, name)
	}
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
