package meter

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
)

// This file keeps what is older than an hour, for a day: the figures by hour, and the costliest paths. It is apart from the
// entries, so that the work of each few seconds stays that of the active tenants.

const (
	dayMinutes = 24 * 60
	// daySizeMax limits the memory of a shard's days. Beyond it, the tenants with fewest requests lose theirs.
	daySizeMax = 256 << 10
	// daySize and pathSize are the bytes that a day and one of its paths need beside their texts.
	daySize, pathSize = 160, 48
	// Paths are kept in parts of pathPartMinutes, each with the costliest pathsOfPart.
	pathPartMinutes, pathsOfPart = 6 * 60, 12
)

// days has the past of a shard's tenants.
type days struct {
	byLabel map[string]*day
	size    int   // at least that of all
	cutAt   int64 // the last minute in which a tenant has lost its day; 0: none has
}

// day is the past of one tenant, in all services and domains together.
type day struct {
	hours    []byte // spans
	paths    []pathPart
	requests uint64 // of all hours
	mayLack  bool   // it can have lost earlier hours
}

type pathPart struct {
	first int64 // minute
	Paths
}

func (d *day) size() int {
	n := daySize + len(d.hours)
	for _, part := range d.paths {
		for _, p := range part.List {
			n += pathSize + len(p.Text)
		}
	}
	return n
}

// change calls f with the day of a tenant, which it adds if it is new.
func (all *days) change(label string, f func(*day)) {
	d := all.byLabel[label]
	if d == nil {
		if all.byLabel == nil {
			all.byLabel = map[string]*day{}
		}
		d = &day{mayLack: all.cutAt != 0}
		all.byLabel[label] = d
	} else {
		all.size -= d.size()
	}
	f(d)
	all.size += d.size()
}

// addSpan adds figures to the hour in which they begin.
func (d *day) addSpan(first int64, f *Figures, w *scratch) {
	hour := span{first: first / 60 * 60, last: first/60*60 + 59}
	w.past = w.past[:0]
	for s := range spansIn(d.hours) {
		if s.first == hour.first {
			hour.figures = s.figures
		} else {
			w.past = s.appendTo(w.past)
		}
	}
	hour.figures = w.add(hour.figures, f)
	w.past = hour.appendTo(w.past)
	d.hours, d.requests = bytes.Clone(w.past), d.requests+f.Counts.Requests()
}

// keepOldSpans adds the spans that endMinute is about to remove.
func (all *days) keepOldSpans(e *entry, next int64, w *scratch) {
	for _, r := range e.rows {
		for s := range spansIn(r.past) {
			if s.last < next-HistoryMinutes && s.last >= next-dayMinutes {
				w.old.reset()
				w.old.addPacked(s.figures)
				all.change(e.label, func(d *day) { d.addSpan(s.first, &w.old, w) })
			}
		}
	}
}

// keepPaths adds the paths of the half hour that begins in a minute.
func (all *days) keepPaths(label string, minute int64, paths Paths) {
	if paths.Micros == 0 {
		return
	}
	all.change(label, func(d *day) {
		first := minute / pathPartMinutes * pathPartMinutes
		i := slices.IndexFunc(d.paths, func(p pathPart) bool { return p.first == first })
		if i < 0 {
			i, d.paths = len(d.paths), append(d.paths, pathPart{first: first})
		}
		part := &d.paths[i]
		part.Add(paths)
		part.List = slices.Clone(part.List[:min(len(part.List), pathsOfPart)])
	})
}

// removeOld removes what is older than a day in a minute.
func (all *days) removeOld(minute int64, w *scratch) {
	if all.size = 0; all.cutAt < minute-dayMinutes {
		all.cutAt = 0
	}
	for label, d := range all.byLabel {
		w.past, d.mayLack = w.past[:0], d.mayLack && all.cutAt != 0
		for s := range spansIn(d.hours) {
			if s.last >= minute-dayMinutes && s.first <= minute { // the clock can have been set back
				w.past = s.appendTo(w.past)
			} else {
				w.old.reset()
				w.old.addPacked(s.figures)
				d.requests -= w.old.Counts.Requests()
			}
		}
		if len(w.past) != len(d.hours) {
			d.hours = bytes.Clone(w.past)
		}
		d.paths = slices.DeleteFunc(d.paths, func(p pathPart) bool { return p.first < minute-dayMinutes || p.first > minute })
		if len(d.hours)+len(d.paths) == 0 {
			delete(all.byLabel, label)
		} else {
			all.size += d.size()
		}
	}
	if len(all.byLabel) == 0 {
		all.byLabel = nil
	}
}

// makeRoom removes the days with fewest requests, if all need too much memory.
func (all *days) makeRoom(minute int64) {
	if all.size <= daySizeMax {
		return
	}
	labels := slices.SortedFunc(maps.Keys(all.byLabel), func(a, b string) int { return cmp.Compare(all.byLabel[a].requests, all.byLabel[b].requests) })
	for all.cutAt = minute; all.size > daySizeMax/8*7; labels = labels[1:] {
		all.size -= all.byLabel[labels[0]].size()
		delete(all.byLabel, labels[0])
	}
}

// eachDay calls f with the days that belong to a name now, with their lock held. A shard has so few that it looks at all.
func (m *Meter) eachDay(name string, f func(*day)) {
	today, isKnown := m.labelOfToday(name)
	m.shardOf(name).locked(func(sh *shard) {
		for label, d := range sh.days.byLabel {
			if own, _, _ := strings.Cut(label, "#"); own == name && (!isKnown || label == name || label == today) && !m.isLabelPast(label) {
				f(d)
			}
		}
	})
}

func (m *Meter) isLabelPast(label string) bool {
	return m.IsPast != nil && m.IsPast(SplitLabel(label))
}

// PathsOfDay is Paths for the last 18 to 24 hours.
func (m *Meter) PathsOfDay(name string) Paths {
	all := m.Paths(name)
	m.eachDay(name, func(d *day) {
		for _, part := range d.paths {
			all.Add(part.Paths)
		}
	})
	return all
}

// MayLackHours reports whether a tenant can have lost a part of its day to busier ones.
func (m *Meter) MayLackHours(name string) (mayLack bool) {
	m.shardOf(name).locked(func(sh *shard) { mayLack = sh.days.cutAt != 0 })
	m.eachDay(name, func(d *day) { mayLack = d.mayLack })
	return mayLack
}
