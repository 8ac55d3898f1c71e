package tenant

import (
	"slices"
	"strings"

	"jetway/internal/sheet"
)

// removedHostMark begins the comment for a host that a command has taken from a tenant which stays.
const removedHostMark = "#removed-host "

// Removed is what commands have removed from a tenants file, as its comments say. Such a loss is no accident.
type Removed struct {
	tenants map[ID]bool // see KeyOf
	hosts   map[string]bool
	deleted map[ID]notedDeletion
	lost    []LostName
}

// note reads the current row, which is a comment.
func (d *Removed) note(r *sheet.Reader, columns *Columns) {
	if d.tenants == nil {
		d.tenants, d.hosts, d.deleted = map[ID]bool{}, map[string]bool{}, map[ID]notedDeletion{}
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
			d.tenants[KeyOf(strings.ToLower(e.Name), int64(e.ID))] = true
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

// IsRemovedIn reports whether a command has removed a tenant of l from next. A new tenant can have its name there.
func (l *List) IsRemovedIn(next *List, name string) bool {
	f, before := l.Lookup([]byte(name), 0)
	now, after := next.Lookup([]byte(name), 0)
	return next != nil && before != Unknown && (after == Unknown || now.ID != f.ID) && next.removed.tenants[f.ID]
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
