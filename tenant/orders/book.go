package orders

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"jetway/internal/replica"
	"jetway/tenant"
)

const (
	// recordsMax is the number of records from which no other tenant gets one.
	recordsMax = 20_000
	// keepFor is how long a record is kept that has no effect any more. A load balancer that was away for longer
	// brings the orders back that it knew.
	keepFor = 30 * 24 * time.Hour
)

// Snapshot has all records at one time. It is immutable; the zero value has none.
type Snapshot struct {
	records map[string]*Record
	// Waiting says that the load balancer has just started, and others may have orders that it does not know.
	Waiting bool
	// Replaced is closed when there is a newer Snapshot.
	Replaced chan struct{}
}

// Of returns the record of a tenant; nil: it has none. After each change it is another pointer.
func (s *Snapshot) Of(name []byte) *Record { return s.records[string(name)] }

// InEffect returns the records that change anything for requests, sorted.
func (s *Snapshot) InEffect() (list []*Record) {
	for _, r := range s.records {
		if r.InEffect() {
			list = append(list, r)
		}
	}
	slices.SortFunc(list, func(a, b *Record) int { return cmp.Compare(a.Tenant, b.Tenant) })
	return list
}

// Book has the records of one load balancer, and the other load balancers that it knows. It is safe for concurrent use.
// Set its functions before anything else.
type Book struct {
	// Use puts a new Snapshot into effect. It must not call the Book.
	Use func(Snapshot)
	// OnChange is called before that with each changed record; old is nil for a new one. It must not call the Book. May be nil.
	OnChange func(old, next *Record)
	// Write stores the text for Load, so that it survives a crash.
	Write func(text string) error

	writing sync.Mutex // one Write or change at a time; guards saved
	saved   uint64     // version that is stored

	mu        sync.Mutex // guards all below
	now       Snapshot
	entries   map[string]*entry
	balancers map[string]Balancer // by node
	gone      []string            // see IsGone
	version   uint64              // number of changes
	newest    uint64              // version of the last changed record
	sum       uint64              // of all entries
}

type entry struct {
	text    string
	sum     uint64
	version uint64
}

// Get returns the record of a tenant, or an empty one.
func (b *Book) Get(name string) *Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.now.records[name], &Record{Tenant: name})
}

// All returns all records.
func (b *Book) All() []*Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Values(b.now.records))
}

// SetWaiting sets Snapshot.Waiting.
func (b *Book) SetWaiting(waiting bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if waiting != b.now.Waiting {
		b.publishLocked(b.now.records, waiting)
	}
}

func (b *Book) publishLocked(records map[string]*Record, waiting bool) {
	old := b.now
	b.now = Snapshot{records, waiting, make(chan struct{})}
	if b.Use(b.now); old.Replaced != nil {
		close(old.Replaced)
	}
}

// Merge adds what is new in the records, and returns how many had something new. Save stores it.
func (b *Book) Merge(records ...*Record) (changed int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.now.records
	for _, r := range records {
		if r == nil || !tenant.ValidName(r.Tenant) || r.ChangedAt == 0 {
			continue
		}
		old, was := all[r.Tenant], cmp.Or(b.entries[r.Tenant], &entry{})
		next := cmp.Or(old, &Record{Tenant: r.Tenant}).merged(r)
		text := encode(next)
		if text == was.text || old == nil && next.isOutdated() {
			continue
		}
		if changed++; changed == 1 {
			all = make(map[string]*Record, len(all)+1)
			maps.Copy(all, b.now.records)
		}
		if b.entries == nil {
			b.entries = map[string]*entry{}
		}
		b.version++
		sum := sha256.Sum256([]byte(text))
		e := &entry{text, binary.LittleEndian.Uint64(sum[:]), b.version}
		all[r.Tenant], b.entries[r.Tenant], b.sum, b.newest = next, e, b.sum^was.sum^e.sum, b.version
		if b.OnChange != nil {
			b.OnChange(old, next)
		}
	}
	if changed > 0 {
		b.publishLocked(all, b.now.Waiting)
	}
	return changed
}

func (r *Record) isOutdated() bool {
	return time.Since(time.UnixMilli(r.ChangedAt)) > keepFor && !r.InEffect()
}

// Tidy removes what need not be kept any more.
func (b *Book) Tidy() {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := maps.Clone(b.now.records)
	for name, r := range all {
		if r.isOutdated() {
			b.sum, b.version = b.sum^b.entries[name].sum, b.version+1
			delete(all, name)
			delete(b.entries, name)
		}
	}
	if len(all) < len(b.now.records) {
		b.publishLocked(all, b.now.Waiting)
	}
}

// NotSavedError means that an order is not stored.
type NotSavedError struct{ Err error }

// Error implements error.
func (e *NotSavedError) Error() string { return "cannot save the order: " + e.Err.Error() }

// change stores an order, and then puts it into effect. order gets the current record, and returns what is to be
// merged into it; nil: nothing. If the error is a *NotSavedError, the order is in effect unless mustSave is set.
func (b *Book) change(name string, mustSave bool, order func(now *Record) (*Record, error)) error {
	b.writing.Lock()
	defer b.writing.Unlock()
	now := b.Get(name)
	next, err := order(now)
	if next == nil || err != nil {
		return err
	}
	next.Tenant, next.ChangedAt = name, max(time.Now().UnixMilli(), now.ChangedAt)
	text, version, count := b.encode(now.merged(next))
	if now.ChangedAt == 0 && count > recordsMax {
		return fmt.Errorf("%d tenants have had orders in the last 30 days, which is the limit; for so many, use domain_column and state_column of the directory", recordsMax)
	}
	if err = b.Write(text); err != nil {
		if err, b.saved = (&NotSavedError{err}), 0; mustSave { // the file can have either text
			return err
		}
	}
	if b.Merge(next) == 1 && err == nil {
		b.saved = version + 1 // after any other change, the version is greater
	}
	return err
}

// Save stores the book if it has changed.
func (b *Book) Save() error {
	b.writing.Lock()
	defer b.writing.Unlock()
	b.mu.Lock()
	unchanged := b.saved == b.version
	b.mu.Unlock()
	if unchanged {
		return nil
	}
	text, version, _ := b.encode(nil)
	err := b.Write(text)
	if err == nil {
		b.saved = version
	}
	return err
}

// encode returns the text for Load, with one record replaced; nil: none.
func (b *Book) encode(with *Record) (text string, version uint64, count int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	lines := make([]string, 0, len(b.entries)+1)
	for name, e := range b.entries {
		if with == nil || name != with.Tenant {
			lines = append(lines, e.text)
		}
	}
	if with != nil {
		lines = append(lines, encode(with))
	}
	slices.Sort(lines)
	return `{"version":1,"balancers":` + encode(b.balancers) + `,"tenants":[` + "\n" + strings.Join(lines, ",\n") + "\n]}\n", b.version, len(lines)
}

// Load adds what Write has got.
func (b *Book) Load(text []byte) error {
	var stored struct {
		Version   int
		Balancers map[string]Balancer
		Tenants   []*Record
	}
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	if stored.Version != 1 {
		return errors.New("it is no list of orders")
	}
	b.Merge(stored.Tenants...)
	b.writing.Lock()
	defer b.writing.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.balancers, b.saved = stored.Balancers, b.version
	return nil
}

// Shards implements replica.State.
func (b *Book) Shards() int { return 1 }

// Digest implements replica.State.
func (b *Book) Digest(int) (sum, newest uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sum, b.newest
}

// LocalChanges implements replica.State. All changes count as local, so that they also reach those whom only this
// load balancer reaches.
func (b *Book) LocalChanges(_ int, after uint64, batch *replica.Batch) (upTo uint64, ok bool) {
	_, newest := b.Digest(0)
	if after >= newest {
		return after, after == newest
	}
	last, more := b.Walk(0, after, batch)
	if more {
		return last, true
	}
	return max(last, newest), true
}

// Walk implements replica.State.
func (b *Book) Walk(_ int, from uint64, batch *replica.Batch) (next uint64, more bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var list []*entry
	for _, e := range b.entries {
		if e.version > from {
			list = append(list, e)
		}
	}
	slices.SortFunc(list, func(a, b *entry) int { return cmp.Compare(a.version, b.version) })
	for _, e := range list {
		var w replica.Encoder
		if w.Text(e.text); !batch.Append(w.Bytes) {
			return from, true
		}
		from = e.version
	}
	return from, false
}

// Apply implements replica.State.
func (b *Book) Apply(_, n int, encoded []byte) (changed int, err error) {
	d := &replica.Decoder{Bytes: encoded}
	var records []*Record
	for i := 0; i < n && !d.Invalid; i++ {
		if r := new(Record); json.Unmarshal(d.Text(), r) == nil { // otherwise a later version has written it
			records = append(records, r)
		}
	}
	if !d.Done() {
		return 0, fmt.Errorf("cannot read %d orders: %w", n, replica.ErrInvalidRecord)
	}
	return b.Merge(records...), nil
}
