package tenant

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"sync"

	"jetway/internal/problem"
	"jetway/internal/text"
)

// Entry is one tenant of the directory.
type Entry struct {
	Name     string `key:"name,required"`                                 // lower case, see ValidName
	ID       ID     `key:"id,optional" min:"1" max:"4611686018427387903"` // 0: none, or TextID
	TextID   string // see SetID; only a database or service has one
	Inactive bool   `key:"active" words:"true,false"`
	Plan     string `key:"plan" is:"name"` // "": none
	Hosts    string `key:"hosts"`          // see ParseOwnHosts; "": none
	Domain   string // see Columns; "": none
	State    State
	Settings string // see ParseSettings; "": none
}

// List is a directory that is completely in memory. It is immutable.
type List struct {
	seed  maphash.Seed
	table *table
	hosts *HostList // own hosts of the tenants; nil: there are none

	numbers   *PlanNumbers
	removed   Removed
	gaps      Gaps
	writtenAt int64

	sortIDs sync.Once
	ids     []ID // see HasID
}

// Numbers implements Inspector.
func (l *List) Numbers() *PlanNumbers {
	if l == nil {
		return nil
	}
	return l.numbers
}

// EntryError is a mistake in an entry of a list.
type EntryError struct {
	Index int // from 0
	Err   error
}

// Error implements error.
func (e *EntryError) Error() string { return fmt.Sprintf("entry %d: %v", e.Index+1, e.Err) }

// NewList creates the directory. It converts names to lower case. It returns an
// *EntryError if a name or ID is invalid or occurs twice. numbers may be nil if no
// entry has a plan or a domain.
func NewList(entries []Entry, numbers *PlanNumbers) (*List, error) {
	l := &List{seed: maphash.MakeSeed(), table: newTable(len(entries)), numbers: numbers}
	ids := make([]ID, len(entries))
	same := map[string]*Own{} // tenants with the same settings share them
	for i := range entries {
		e := entries[i]
		name := strings.ToLower(e.Name)
		if err := checkEntry(name, e.ID); err != nil {
			return nil, &EntryError{i, err}
		}
		own, isShared := same[e.Settings]
		if isShared {
			e.Settings = ""
		}
		e.Name = name
		facts := numbers.facts(&e)
		if isShared {
			facts.Own = own
		} else if facts.Own != nil && len(same) < 1<<12 {
			same[e.Settings] = facts.Own
		}
		if ids[i] = facts.ID; !l.insert(name, facts) {
			return nil, &EntryError{i, fmt.Errorf("tenant %q is listed twice", name)}
		}
	}
	err := checkUniqueIDs(entries, ids)
	if err == nil {
		l.hosts, err = newHostList(entries)
	}
	return l, err
}

// insert adds a name, unless the list has it already.
func (l *List) insert(name string, f Facts) bool {
	var k key
	k.set(l.seed, []byte(name))
	at, there := l.table.find(&k)
	if !there {
		l.table.insert(at, &k, f, 0, 0)
	}
	return !there
}

// checkUniqueIDs returns an error if two entries have the same ID.
func checkUniqueIDs(entries []Entry, ids []ID) error {
	sorted := make([]int32, len(entries))
	ascending := true
	for i := range sorted {
		sorted[i] = int32(i)
		ascending = ascending && (i == 0 || ids[i-1] < ids[i])
	}
	if ascending {
		return nil
	}
	slices.SortFunc(sorted, func(a, b int32) int { return cmp.Or(cmp.Compare(ids[a], ids[b]), cmp.Compare(a, b)) })
	for i := 1; i < len(sorted); i++ {
		if a, b := &entries[sorted[i-1]], &entries[sorted[i]]; ids[sorted[i-1]] == ids[sorted[i]] {
			return &EntryError{int(sorted[i]), fmt.Errorf("tenants %q and %q have the same id %d", strings.ToLower(a.Name), strings.ToLower(b.Name), a.ID)}
		}
	}
	return nil
}

// Check returns an error if the name or the ID is invalid.
func (e *Entry) Check() error { return checkEntry(e.Name, e.ID) }

func checkEntry(name string, id ID) error {
	if !ValidName(name) {
		return problem.New(text.Quote(name)+" is not a tenant name", fmt.Sprintf("letters, digits, dots, hyphens and underscores, beginning with a letter or digit, at most %d characters", MaxName))
	}
	if id < 0 || id > maxID {
		return problem.New(fmt.Sprintf("tenant %q has the id %d", name, id), fmt.Sprintf("a number from 1 to %d", int64(maxID)))
	}
	return nil
}

// Lookup implements Directory. It never returns NotCached.
func (l *List) Lookup(name []byte, _ int64) (Facts, Outcome) {
	if l == nil {
		return Facts{}, Unknown
	}
	var k key
	k.set(l.seed, name)
	at, there := l.table.find(&k)
	if !there {
		return Facts{}, Unknown
	}
	f := l.table.factsAt(at, l.table.entries[at].meta.Load())
	return f, outcomeOf(f)
}

// Fetch implements Directory.
func (l *List) Fetch(name []byte, _ uint64) (Facts, Outcome) { return l.Lookup(name, 0) }

// HasID reports whether a tenant has an ID. Its first call reads the whole list.
func (l *List) HasID(id ID) bool {
	if l == nil {
		return false
	}
	l.sortIDs.Do(func() {
		l.ids = make([]ID, 0, l.Len())
		l.Each(func(_ []byte, f Facts) bool {
			l.ids = append(l.ids, f.ID)
			return true
		})
		slices.Sort(l.ids)
	})
	_, has := slices.BinarySearch(l.ids, id)
	return has
}

// FileHasID is List.HasID, if the directory is a file.
func (r *Resolver) FileHasID(id ID) bool {
	l, _ := r.directory.(*List)
	return l.HasID(id)
}

// GivenIDFinder returns a function that says which ID the list has given to a tenant that had none; 0: it has not. Its first call
// for such a tenant reads the whole list.
func (l *List) GivenIDFinder() func(derived ID) ID {
	given := sync.OnceValue(func() map[ID]ID {
		ids := map[ID]ID{}
		l.Each(func(name []byte, f Facts) bool {
			if f.ID > 0 {
				ids[derivedID(string(name))] = f.ID
			}
			return true
		})
		return ids
	})
	return func(derived ID) ID {
		if derived >= 0 {
			return 0
		}
		return given()[derived]
	}
}

// Len returns the number of tenants.
func (l *List) Len() int {
	if l == nil {
		return 0
	}
	return l.table.count
}

// CountMissingIn returns how many tenants of l are missing in next, although no command has removed them.
func (l *List) CountMissingIn(next *List) (lost int) {
	for range l.MissingIn(next) {
		lost++
	}
	return lost
}

// ValidName reports whether name is a valid tenant name:
// [a-z0-9][a-z0-9._-]{0,252}, without "..". It must be in lower case.
func ValidName[T string | []byte](name T) bool {
	b := []byte(name)
	if len(b) == 0 || len(b) > MaxName || b[0] == '.' || b[0] == '-' || b[0] == '_' {
		return false
	}
	for _, c := range b {
		if !isNameByte(c) {
			return false
		}
	}
	return !bytes.Contains(b, []byte(".."))
}

func isNameByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '.' || c == '-' || c == '_'
}

// Names returns the names of tenants.
func Names(entries []Entry) []string {
	names := make([]string, len(entries))
	for i := range entries {
		names[i] = entries[i].Name
	}
	return names
}
