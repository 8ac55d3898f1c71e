package stored

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"

	"jetway/internal/store"
	"jetway/tenant"
)

// A tenant is one record, whose key is its ID. The value is a sorted list of fields, each with the time of its last change.
// Records merge field by field, so a key that one load balancer adds survives a plan that another sets in a partition.

// field is a part of a tenant. An empty value means that it was removed.
type field struct {
	name  string // one of the marks, and for those that a tenant has several of, which one
	stamp int64  // about its time in Unix milliseconds
	value string
}

// The marks of fields. Stored records have them.
const (
	markBirth     = "!" // a hash of its first name, and one of the key of the call that has created it
	markInactive  = "a"
	markDomain    = "d"
	markFormer    = "f" // its name before the last rename
	markHost      = "h" // and the host; it has the target
	markIssuerID  = "i" // and the issuer's ID
	markKey       = "k" // and the bytes of its hash; it has the day, a line end, and what it is for
	markList      = "l" // and the mark of a list that was written as a whole; it has a byte, and the hashes of the names in it
	markName      = "n"
	markPlan      = "p"
	markUnproved  = "q" // and a host, see unproved.go
	markSetting   = "s" // and its key
	markSignedUp  = "u" // it was no tenant before its birth, unlike one that is imported
	markWanted    = "w" // and a name, host or other claim that it has lost to another tenant
	markDisplaced = "x" // and the birth of another tenant that was given this ID; it has its name
	markAnswered  = "y" // and the birth of a displaced tenant that was deleted; see SharedIDs
	markDeleted   = "z" // what it had is still to be deleted
)

// gone is the stamp of a displaced tenant that was deleted, which no copy of it outranks.
const gone = math.MaxInt64

// hashSize is the length of each hash in markBirth.
const hashSize = 8

// fields are sorted by name.
type fields []field

func keyOf(id tenant.ID) string { return strconv.FormatInt(int64(id), 10) }

func idOf(key string) tenant.ID {
	id, _ := strconv.ParseInt(key, 10, 64) // 0 is no tenant
	return tenant.ID(id)
}

// decode returns the fields of a value, as far as it can read them. They keep parts of it.
func decode(value string) (list fields) {
	if value == "" {
		return nil
	}
	number := func() (n uint64) {
		for shift := 0; len(value) > 0; shift += 7 {
			c := value[0]
			if n, value = n|uint64(c&0x7f)<<shift, value[1:]; c < 0x80 {
				break
			}
		}
		return n
	}
	text := func() (s string) {
		n := number()
		n = min(n, uint64(len(value)))
		s, value = value[:n], value[n:]
		return s
	}
	for list = make(fields, 0, 4); len(value) > 0; {
		if f := (field{text(), int64(number()), text()}); f.name != "" {
			list = append(list, f)
		}
	}
	return list
}

func (list fields) record(id tenant.ID, by string) store.Record {
	r := store.Record{Key: keyOf(id), By: by, Ended: list.get(markName).value == ""}
	var b []byte
	for _, f := range list {
		b = append(binary.AppendUvarint(b, uint64(len(f.name))), f.name...)
		b = binary.AppendUvarint(b, uint64(f.stamp))
		b = append(binary.AppendUvarint(b, uint64(len(f.value))), f.value...)
		if f.stamp != gone {
			r.Number = max(r.Number, f.stamp)
		}
	}
	r.Value = string(b)
	return r
}

func (list fields) find(name string) (int, bool) {
	i := sort.Search(len(list), func(i int) bool { return list[i].name >= name }) // inlined, unlike slices.BinarySearchFunc
	return i, i < len(list) && list[i].name == name
}

// get returns a field; zero: there is none.
func (list fields) get(name string) field {
	if i, there := list.find(name); there {
		return list[i]
	}
	return field{}
}

// marked returns the fields with a mark that are not removed, without the mark in their names.
func (list fields) marked(mark string) (found []field) {
	for i, _ := list.find(mark); i < len(list) && strings.HasPrefix(list[i].name, mark); i++ {
		if f := list[i]; f.value != "" {
			found = append(found, field{f.name[len(mark):], f.stamp, f.value})
		}
	}
	return found
}

// put replaces a field or adds it.
func (list *fields) put(f field) {
	if i, there := list.find(f.name); there {
		(*list)[i] = f
	} else {
		*list = slices.Insert(*list, i, f)
	}
}

// removeUnlisted removes the entries that are older than the last write of their whole list, and not in it. Its writer has
// not known them.
func (list fields) removeUnlisted() {
	for _, whole := range list.marked(markList) {
		listed := map[string]bool{}
		for rest := whole.value[1:]; len(rest) >= hashSize; rest = rest[hashSize:] {
			listed[rest[:hashSize]] = true
		}
		for _, f := range list.marked(whole.name) {
			if f.stamp < whole.stamp && !listed[shortHash(f.name)] {
				list.put(field{whole.name + f.name, f.stamp + 1, ""})
			}
		}
	}
}

// exists reports whether the fields are those of a tenant that is not deleted.
func (list fields) exists() bool {
	return list.get(markName).value != "" && list.get(markDeleted).value == ""
}

// ended returns what stays of a deleted tenant. It has no name.
func (list fields) ended() fields {
	return slices.DeleteFunc(list, func(f field) bool {
		return f.name != markBirth && f.name != markSignedUp && !strings.HasPrefix(f.name, markDisplaced)
	})
}

// unanswered returns the births of the deleted tenants that were given the same ID, unless a change has answered that.
func (list fields) unanswered() (births []string) {
	for _, f := range list {
		if birth, is := strings.CutPrefix(f.name, markDisplaced); is && f.stamp == gone && list.get(markAnswered+birth).value == "" {
			births = append(births, birth)
		}
	}
	return births
}

// birth returns the two hashes of markBirth. call is empty if the call had no key.
func (list fields) birth() (name, call string) {
	both := list.get(markBirth).value
	n := min(hashSize, len(both))
	return both[:n], both[n:]
}

// withoutRepeated removes what a repeated sign-up has given a tenant, unless it has asked for something else than the first one.
// Otherwise it would undo the changes between the two.
func (list fields) withoutRepeated(first fields) fields {
	born, repeated := first.get(markBirth).stamp, list.get(markBirth).stamp
	if born == repeated || list.get(markSignedUp).value == "" {
		return list
	}
	return slices.DeleteFunc(list, func(f field) bool {
		had := first.get(f.name)
		return f.stamp == repeated && had.name != "" && (had.value == f.value || had.stamp != born)
	})
}

// merge is that of the kind. The end of a tenant wins. If two were given one ID, the earlier one stays, and notes the other's name.
func merge(a, b store.Record) store.Record {
	if cmp.Or(cmp.Compare(b.Number, a.Number), strings.Compare(b.By, a.By)) > 0 {
		a, b = b, a
	}
	x, y := decode(a.Value), decode(b.Value)
	first, second := x.get(markBirth), y.get(markBirth)
	if cmp.Or(cmp.Compare(second.stamp, first.stamp), strings.Compare(second.value, first.value)) < 0 {
		x, y, first = y, x, second
	}
	own, _ := x.birth()
	other, _ := y.birth()
	hasEnded := x.get(markName).value == "" || own == other && y.get(markName).value == ""
	if own == other {
		y = y.withoutRepeated(x)
	} else {
		note := field{markDisplaced + other, y.get(markName).stamp, y.get(markName).value}
		if !y.exists() {
			note.stamp, note.value = gone, ""
		}
		y = append(slices.DeleteFunc(y, func(f field) bool { return !strings.HasPrefix(f.name, markDisplaced) }), note)
	}
	for _, f := range y {
		if old := x.get(f.name); cmp.Or(cmp.Compare(f.stamp, old.stamp), strings.Compare(f.value, old.value)) > 0 {
			x.put(f)
		}
	}
	x.removeUnlisted()
	if x.put(first); hasEnded {
		x = x.ended()
	}
	r := x.record(idOf(a.Key), a.By)
	r.Number = max(r.Number, a.Number)
	return r
}
