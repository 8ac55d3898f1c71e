package tenant

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"sync/atomic"
)

// inlineMax is the longest name that fits in an entry. Most tenant names are
// domain names with one or two labels.
const inlineMax = 40

// tableEntry is the entry of one name. It has the size of a cache line, so that
// a lookup among millions of names reads only one. It has no pointers for the
// garbage collector. Its fields are atomic, because Caches read them without a
// lock.
type tableEntry struct {
	meta       atomic.Uint64 // length of the name (0: free entry), plan, entryFlags, state, domain, tag
	id         atomic.Int64
	freshUntil atomic.Int64                 // end of its lifetime, in Unix nanoseconds
	name       [inlineMax / 8]atomic.Uint64 // padded with zeros; for a long name: its index in table.longNames
}

// entryFlags are the flags of an entry; several can be set.
type entryFlags uint8

const (
	recentlyUsed  entryFlags = 1 << iota // used since the clock algorithm last checked the entry
	refreshing                           // a refresh is running
	lookupFailed                         // missing name: the lookup failed, so the tenant may exist
	inactive                             // Facts.Inactive
	refreshFailed                        // the last refresh failed, so the entry may be old
	fromPeer                             // the entry is from a peer
	hasOwn                               // Facts.Own is in table.own
)

const (
	planShift   = 8 // number of bits to shift
	flagsShift  = 16
	stateShift  = 24
	domainShift = 26
	hashShift   = 42 // part of the hash, so that most other names are recognized without comparing them
)

func meta(hash uint64, n int, f Facts, flags entryFlags) uint64 {
	return hash<<hashShift | uint64(f.Domain)<<domainShift | uint64(f.State)<<stateShift | uint64(withFacts(f, flags))<<flagsShift | uint64(f.Plan)<<planShift | uint64(n)
}

func flagsOf(meta uint64) entryFlags { return entryFlags(meta >> flagsShift) }

func factsOf(meta uint64, id int64) Facts {
	return Facts{ID: ID(id), Plan: uint8(meta >> planShift), Inactive: flagsOf(meta)&inactive != 0, State: State(meta>>stateShift) & Suspended, Domain: uint16(meta >> domainShift)}
}

// key is a name in the form that tables compare.
type key struct {
	name  []byte
	hash  uint64
	words [inlineMax / 8]uint64 // the name, if it fits in an entry
}

// set sets k to the key of name, and keeps a reference to name. k must be new.
func (k *key) set(seed maphash.Seed, name []byte) {
	k.name, k.hash = name, maphash.Bytes(seed, name)
	if len(name) > inlineMax {
		return
	}
	w := 0
	for ; len(name) >= 8; w++ {
		k.words[w] = binary.LittleEndian.Uint64(name)
		name = name[8:]
	}
	var last uint64
	for i := len(name) - 1; i >= 0; i-- {
		last = last<<8 | uint64(name[i])
	}
	if w < len(k.words) {
		k.words[w] = last
	}
}

func (k *key) isLong() bool { return len(k.name) > inlineMax }

// table finds names by open addressing. At most five eighths of its entries are
// used, so that most searches need only one or two entries.
type table struct {
	entries       []tableEntry
	longNames     []string // names that do not fit in an entry
	freeLongNames []uint32 // unused indexes of longNames
	count         int
	own           atomic.Pointer[[]atomic.Pointer[ownPage]] // nil: no entry has had settings
}

// newTable returns a table that is half full with n names.
func newTable(n int) *table {
	t := &table{entries: make([]tableEntry, max(2*n, 16))}
	useHugePages(t.entries)
	return t
}

// mustGrow reports whether the table must grow before another name is added.
func (t *table) mustGrow() bool { return 8*(t.count+1) > 5*len(t.entries) }

func (t *table) home(hash uint64) int {
	hi, _ := bits.Mul64(hash, uint64(len(t.entries)))
	return int(hi)
}

// find returns the entry of a name, or the free entry where it belongs.
func (t *table) find(k *key) (i int, there bool) {
	want := k.hash<<hashShift | uint64(len(k.name))
	const mask = 1<<64 - 1<<hashShift | 0xff
	for i = t.home(k.hash); ; {
		m := t.entries[i].meta.Load()
		if m&mask == want && t.same(&t.entries[i], k) {
			return i, true
		}
		if m&0xff == 0 {
			return i, false
		}
		if i++; i == len(t.entries) {
			i = 0
		}
	}
}

func (t *table) same(l *tableEntry, k *key) bool {
	if k.isLong() {
		return t.longNames[l.name[0].Load()] == string(k.name)
	}
	return l.name[0].Load() == k.words[0] && l.name[1].Load() == k.words[1] && l.name[2].Load() == k.words[2] &&
		l.name[3].Load() == k.words[3] && l.name[4].Load() == k.words[4]
}

// insert adds a new name at the free entry that find returned. Readers without
// a lock see either a free entry or the complete entry.
func (t *table) insert(i int, k *key, f Facts, until int64, flags entryFlags) {
	l := &t.entries[i]
	if k.isLong() {
		l.name[0].Store(t.addLong(string(k.name)))
	} else {
		for w := range k.words {
			l.name[w].Store(k.words[w])
		}
	}
	t.setOwn(i, f.Own)
	l.id.Store(int64(f.ID))
	l.freshUntil.Store(until)
	l.meta.Store(meta(k.hash, len(k.name), f, flags))
	t.count++
}

func withFacts(f Facts, flags entryFlags) entryFlags {
	if flags &^= inactive | hasOwn; f.Inactive {
		flags |= inactive
	}
	if f.Own != nil {
		flags |= hasOwn
	}
	return flags
}

func (t *table) addLong(name string) uint64 {
	if last := len(t.freeLongNames) - 1; last >= 0 {
		n := t.freeLongNames[last]
		t.freeLongNames = t.freeLongNames[:last]
		t.longNames[n] = name
		return uint64(n)
	}
	t.longNames = append(t.longNames, name)
	return uint64(len(t.longNames) - 1)
}

// remove frees an entry and moves the following ones up if necessary, so that
// searches still find them.
func (t *table) remove(i int, seed maphash.Seed) {
	if l := &t.entries[i]; int(l.meta.Load()&0xff) > inlineMax {
		n := l.name[0].Load()
		t.longNames[n] = ""
		t.freeLongNames = append(t.freeLongNames, uint32(n))
	}
	t.count--
	size := len(t.entries)
	for j := i; ; {
		if j++; j == size {
			j = 0
		}
		l := &t.entries[j]
		if l.meta.Load()&0xff == 0 {
			break
		}
		var k key
		k.set(seed, t.nameAt(j, nil))
		if home := t.home(k.hash); (j-home+size)%size >= (j-i+size)%size {
			t.move(i, j)
			i = j
		}
	}
	t.entries[i].meta.Store(0)
	t.setOwn(i, nil)
}

func (t *table) move(to, from int) {
	a, b := &t.entries[to], &t.entries[from]
	t.setOwn(to, t.ownAt(from))
	a.id.Store(b.id.Load())
	a.freshUntil.Store(b.freshUntil.Load())
	for w := range a.name {
		a.name[w].Store(b.name[w].Load())
	}
	a.meta.Store(b.meta.Load())
}

// nameAt appends the name of an entry to buf. It appends nothing for a free
// entry.
func (t *table) nameAt(i int, buf []byte) []byte {
	l := &t.entries[i]
	n := int(l.meta.Load() & 0xff)
	if n > inlineMax {
		return append(buf, t.longNames[l.name[0].Load()]...)
	}
	var b [inlineMax]byte
	for w := range l.name {
		binary.LittleEndian.PutUint64(b[8*w:], l.name[w].Load())
	}
	return append(buf, b[:n]...)
}
