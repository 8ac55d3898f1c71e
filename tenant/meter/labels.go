package meter

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/tenant"
)

// The Meter counts a request under the label of its tenant: the name, and after a # the ID that the request had. So two tenants
// with one name stay apart, whenever the directory changes. Without an ID, the label is the name.

// LabelMax is the length of the longest label.
const LabelMax = tenant.MaxName + 2*21

// Tenant is whom an entry is for.
type Tenant struct {
	Name string
	Who  tenant.Who // zero: the label has only the name
	Plan uint8      // of its last request, see tenant.Facts
}

// AppendLabel appends the label of a tenant.
func AppendLabel[T string | []byte](b []byte, name T, who tenant.Who) []byte {
	if b = append(b, name...); who.ID <= 0 && who.Since == 0 {
		return b
	}
	if b = strconv.AppendInt(append(b, '#'), int64(who.ID), 10); who.Since != 0 {
		b = strconv.AppendInt(append(b, '.'), who.Since, 10)
	}
	return b
}

// Label returns the label of a tenant.
func Label(name string, who tenant.Who) string { return string(AppendLabel(nil, name, who)) }

// SplitLabel is the opposite of Label.
func SplitLabel(label string) (name string, who tenant.Who) {
	name, rest, hasID := strings.Cut(label, "#")
	if !hasID {
		return name, who
	}
	number, since, hasSince := strings.Cut(rest, ".")
	id, _ := strconv.ParseInt(number, 10, 64)
	if who.ID = tenant.ID(id); hasSince {
		who.Since, _ = strconv.ParseInt(since, 10, 64)
	}
	return name, who
}

// isPast reports whether the figures of an entry are no longer those of its name.
func (m *Meter) isPast(e *entry) bool {
	return m.IsPast != nil && e.Name != "" && m.IsPast(e.Name, e.Who)
}

func (m *Meter) labelOfToday(name string) (label string, isKnown bool) {
	if m.WhoHas == nil || name == "" {
		return name, false
	}
	who := m.WhoHas(name)
	return Label(name, who), who.ID != 0
}

// HasOther reports whether a name is known to be that of another tenant here. One without an ID is the same, unless the name has
// been another's. id 0 stands for any.
func (m *Meter) HasOther(name string, id tenant.ID) bool {
	if id <= 0 || m.WhoHas == nil {
		return false
	}
	here := m.WhoHas(name).ID
	if here < 0 && m.WasOfOther != nil {
		return m.WasOfOther(name, id)
	}
	return here != 0 && here != id
}

// eachWithName calls f with the entries that can have the figures of a name, with their lock held.
func (m *Meter) eachWithName(name string, f func(*entry)) {
	label, isKnown := m.labelOfToday(name)
	m.shardOf(name).locked(func(sh *shard) {
		if isKnown {
			if f(sh.tenants[name]); label != name {
				f(sh.tenants[label])
			}
			return
		}
		for _, e := range sh.tenants {
			if e.Name == name {
				f(e)
			}
		}
	})
}

// WhoHad returns the tenants that had requests under a name in the last hour.
func (m *Meter) WhoHad(name string) (list []tenant.Who) {
	m.shardOf(name).locked(func(sh *shard) {
		for _, e := range sh.tenants {
			if e.Name == name && e.Who.ID != 0 {
				list = append(list, e.Who)
			}
		}
	})
	return list
}

// NamesOf returns those under which WhoHad has one of the IDs.
func (m *Meter) NamesOf(ids []tenant.ID) (names []string) {
	m.eachShard(func(sh *shard) {
		for _, e := range sh.tenants {
			if e.Who.ID != 0 && slices.Contains(ids, e.Who.ID) {
				names = append(names, e.Name)
			}
		}
	})
	return names
}

// IDsBefore returns the IDs of those in WhoHad that had requests before the minute of a time.
func (m *Meter) IDsBefore(name string, at time.Time) (ids []tenant.ID) {
	m.eachWithName(name, func(e *entry) {
		for i := 0; e != nil && e.Who.ID > 0 && i < len(e.rows); i++ {
			for s := range spansIn(e.rows[i].past) {
				if s.first < at.Unix()/60 && !slices.Contains(ids, e.Who.ID) {
					ids = append(ids, e.Who.ID)
				}
			}
		}
	})
	return ids
}

// Unbind makes Admit call OnTenant again for the accounts of a label.
func (m *Meter) Unbind(label string) {
	m.shardOf(label).locked(func(sh *shard) {
		if e := sh.tenants[label]; e != nil {
			e.isBound = false
			for u := e.uses; u != nil; u = u.next {
				u.isBound = false
			}
		}
	})
}

// nameIn returns the name at the beginning of a label.
func nameIn(label []byte) []byte {
	if i := bytes.IndexByte(label, '#'); i >= 0 {
		return label[:i]
	}
	return label
}

// EndWithoutID removes the figures, but not the usage, that were counted without an ID under the names for which isLost holds.
func (m *Meter) EndWithoutID(isLost func(name string) bool) {
	m.eachShard(func(sh *shard) {
		for label, e := range sh.tenants {
			if label == "" || label != e.Name || !isLost(label) {
				continue
			}
			sh.dropPaths(e)
			e.pulse = pulse{}
			for _, r := range e.rows {
				r.resetNow()
				r.total, r.past = nil, nil
			}
		}
		for label, d := range sh.days.byLabel {
			if !strings.Contains(label, "#") && isLost(label) {
				sh.days.size -= d.size()
				delete(sh.days.byLabel, label)
			}
		}
	})
}
