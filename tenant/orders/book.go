package orders

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
)

// Book has the records of one load balancer. It is safe for concurrent use. A nil Book has none.
type Book struct {
	// IsStored reports whether a stored tenant has an ID. A final deletion ends no orders while one has, because it can be that of
	// another tenant, to which a load balancer on its own gave the same ID. May be nil.
	IsStored func(tenant.ID) bool
	// OnChange is called with each record that changes after the start. It must not give orders. May be nil.
	OnChange func(old, next Orders)
	// PeersAhead returns by how much the clock of a peer is ahead of ours at most. May be nil.
	PeersAhead func() time.Duration
	// HadName returns the tenant that is known to have had a name here before a time; 0: none is. May be nil.
	HadName func(name string, at int64) tenant.ID
	// FilesAt is when the configuration or the tenants file was last written, in Unix milliseconds.
	FilesAt atomic.Int64
	// Files is a hash of what places tenants in them; nil: not known.
	Files atomic.Pointer[string]

	// Site is the name of this site, for questions; nil: there are none.
	Site atomic.Pointer[string]

	startedAt int64 // in Unix milliseconds
	tagTable  *store.Table
	ownTags   atomic.Pointer[[]string] // see tags
	usesStore atomic.Bool
	// formerNames has for a name the orders that tenants took along when they gave it up. Other sites and imported
	// files can still have them under that name. It also has the keys of other sites' records whose tenant was gone
	// there and here.
	formerNames *store.Table
	// renamed has the tenants that have another name in our directory than in their record, or have had that. A peer with
	// another directory can change the record back.
	renamed atomic.Pointer[map[tenant.ID]string]

	directoryAt atomic.Int64 // see Directory.At
	store       *store.Store
	table       *store.Table
	changed     atomic.Pointer[chan struct{}] // nil: nobody waits

	deleted deletions
	copying sync.Mutex // see CopyArrived

	mu       sync.Mutex
	arrived  []string          // keys of other sites whose orders are still to be copied
	uncopied int               // how many of these, or of those that are being copied, others have sent
	putOff   []string          // see copyInTime
	paused   map[string]Orders // by key
	doubts   map[string]string // see Doubts
}

// KindName is the name of the records in the store.
const KindName = "tenant_orders"

// NewBook adds the kind to a store.
func NewBook(s *store.Store) *Book {
	b := &Book{store: s, startedAt: time.Now().UnixMilli(), paused: map[string]Orders{}}
	b.ownTags.Store(new([]string))
	b.renamed.Store(new(map[tenant.ID]string))
	merge := func(x, y store.Record) store.Record {
		return Orders(x.Value).Decode().Merged(Orders(y.Value).Decode()).stored(x.Key)
	}
	b.tagTable = s.Table(store.Kind{Name: "directory_tag", Reach: store.OneSite, GoesFirst: true, Changed: b.useTags})
	b.formerNames = s.Table(store.Kind{Name: "former_name", Reach: store.OneSite, Merge: merge})
	b.table = s.Table(store.Kind{Name: KindName, Changed: b.use, Merge: merge, Alias: func(r store.Record) string { return Orders(r.Value).Tenant() },
		KeepsOut: func(old, next store.Record) bool {
			return (old.Value == "" || !Orders(old.Value).InEffect()) && Orders(next.Value).InEffect()
		}})
	b.addDeletions()
	return b
}

func (r *Record) stored(key string) store.Record {
	return store.Record{Key: key, Version: store.Version{Number: r.ChangedAt}, Value: string(r.Encode())}
}

func (b *Book) use(old, next store.Record, from store.Origin) {
	was, is := Orders(old.Value), Orders(next.Value)
	if b.isForeign(next.Key) && from != store.Loaded {
		b.mu.Lock()
		if b.arrived = append(b.arrived, next.Key); from != store.Here {
			b.uncopied++
		}
		b.mu.Unlock()
	}
	if isPaused := is.IsPaused(); isPaused || was.IsPaused() {
		b.mu.Lock()
		if b.paused[next.Key] = is; !isPaused {
			delete(b.paused, next.Key)
		}
		b.mu.Unlock()
	}
	if b.OnChange != nil && from != store.Loaded {
		b.OnChange(was, is)
	}
	b.Wake()
}

// Changed returns a channel that is closed at the next change of any record, or of Waiting.
func (b *Book) Changed() <-chan struct{} {
	for b != nil {
		if c := b.changed.Load(); c != nil {
			return *c
		}
		b.changed.CompareAndSwap(nil, new(make(chan struct{})))
	}
	return nil
}

// Wake closes the channel of Changed.
func (b *Book) Wake() {
	if c := b.changed.Swap(nil); c != nil {
		close(*c)
	}
}

// Waiting reports whether others are about to give this load balancer orders that it lacks.
func (b *Book) Waiting() bool { return b != nil && b.store.Waiting() }

// Of returns the orders that count for a tenant. id is its Facts.ID; 0: the directory does not say this now. It takes no
// lock. It allocates only while a tenant has two records, until Review has joined them.
func (b *Book) Of(name []byte, id tenant.ID) (o Orders) {
	if b == nil || b.table.Len() == 0 {
		return ""
	}
	b.each(name, id, func(_ string, more Orders) {
		if o == "" {
			o = more
		} else {
			o = o.Decode().Merged(more.Decode()).Encode()
		}
	})
	return o
}

// DomainOf returns the domain in which a cutover places a tenant; empty: the configuration decides.
func (b *Book) DomainOf(o Orders, service string) string {
	p := o.PlaceIn(service)
	if p.Was != "" && b.FilesAt.Load() < p.FilesAt && (p.Files == "" || p.Files != b.filesHash()) {
		return p.Was
	}
	return p.Domain
}

func (b *Book) filesHash() string {
	if hash := b.Files.Load(); hash != nil {
		return *hash
	}
	return ""
}

// each calls f with the records that count for a tenant, and their keys.
func (b *Book) each(name []byte, id tenant.ID, f func(key string, o Orders)) {
	hasID, hasOwn, hasForeign, tags := false, false, false, b.tags()
	replacedAt := int64(0) // the last order for an earlier tenant with this name
	b.table.WithAlias(name, func(r store.Record) {
		_, is := (&reader{r.Value}).identity()
		if id != 0 && b.isOfEarlierTenant(r.Key, is, id) {
			replacedAt = max(replacedAt, r.Number)
		}
		switch {
		case b.isForeign(r.Key):
			hasForeign = true
		case id > 0 && is.ID == id && len(tags) > 1: // see below
		case id > 0 && is.ID > 0 && is.ID != id && b.usesStore.Load():
		case is.countsForName(id) && !b.isRenamedHere(is.ID, name, id):
			hasID, hasOwn = hasID || is.ID == id, hasOwn || strings.HasPrefix(r.Key, keyOfID)
			f(r.Key, Orders(r.Value))
		}
	})
	for i := 0; id > 0 && !hasID && i < len(tags); i++ { // it can have been renamed
		var buf [96]byte
		if r := b.table.GetBytes(appendKey(buf[:0], id, tags[i])); r.Key != "" && !(hasOwn && b.isJoined(r)) {
			hasOwn = true
			f(r.Key, Orders(r.Value))
		}
	}
	if hasForeign && !hasOwn {
		b.table.WithAlias(name, func(r store.Record) {
			if _, is := (&reader{r.Value}).identity(); b.isForeign(r.Key) && !is.IsPassedOn && r.Number > replacedAt && !b.isCopied(r) {
				f(r.Key, Orders(r.Value))
			}
		})
	}
}

// twinOf returns the record that an ID has with an earlier tag than in this key.
func (b *Book) twinOf(key string, id tenant.ID) (r store.Record) {
	for _, tag := range b.tags() {
		var buf [96]byte
		other := appendKey(buf[:0], id, tag)
		if string(other) == key {
			break
		} else if r = b.table.GetBytes(other); r.Key != "" {
			break
		}
	}
	return r
}

// isJoined reports whether a record has passed its orders on to its twin.
func (b *Book) isJoined(r store.Record) bool {
	_, is := (&reader{r.Value}).identity()
	return is.IsPassedOn && b.twinOf(r.Key, is.ID).Key != ""
}

// Get returns the record of a tenant, which can be empty. The arguments are those of Of.
func (b *Book) Get(name string, id tenant.ID) *Record {
	r := b.Of([]byte(name), id).Decode()
	r.Tenant = name
	return r
}

// All returns the records that may count for somebody, in no certain order.
func (b *Book) All() iter.Seq[Orders] {
	return func(yield func(Orders) bool) {
		if b == nil {
			return
		}
		for r := range b.table.All() {
			if _, is := (&reader{r.Value}).identity(); !is.IsPassedOn && !b.isCopied(r) && !yield(Orders(r.Value)) {
				return
			}
		}
	}
}

// EachHolder calls f with the name and the ID of each record. Of has nothing for a tenant that has none of these.
func (b *Book) EachHolder(f func(name string, id tenant.ID)) {
	if b == nil {
		return
	}
	for r := range b.table.All() {
		name, is := (&reader{r.Value}).identity()
		f(name, is.ID)
	}
}

// InEffect returns how many tenants have orders that change anything for requests, and the first of these: the paused
// ones, and then by name.
func (b *Book) InEffect(most int) (first []*Record, count int) {
	var list []Orders
	keepFirst := func() {
		slices.SortFunc(list, func(x, y Orders) int {
			if x.IsPaused() != y.IsPaused() {
				return map[bool]int{true: -1, false: 1}[x.IsPaused()]
			}
			return cmp.Or(strings.Compare(x.Tenant(), y.Tenant()), strings.Compare(string(x), string(y)))
		})
		list = list[:min(len(list), most)]
	}
	isFull := false
	for o := range b.All() {
		if _, is := (&reader{string(o)}).identity(); !o.InEffect() || is.HasSuccessor {
			continue
		}
		if count++; isFull && !o.IsPaused() && (most == 0 || list[most-1].IsPaused() || o.Tenant() > list[most-1].Tenant()) {
			continue
		}
		if list = append(list, o); len(list)/2 > max(most, 100) {
			keepFirst()
			isFull = true
		}
	}
	keepFirst()
	for _, o := range list {
		first = append(first, o.Decode())
	}
	return first, count
}

// Paused returns the records with a pause that is on, sorted by name.
func (b *Book) Paused() (list []*Record) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key, o := range b.paused {
		if r := o.Decode(); !r.IsPassedOn && !r.IsGone && !b.isCopied(store.Record{Key: key, Value: string(o)}) {
			list = append(list, r)
		}
	}
	slices.SortFunc(list, func(x, y *Record) int { return strings.Compare(x.Tenant, y.Tenant) })
	return list
}

// Merge adds records that have only a name. idOf returns the second argument of Of.
func (b *Book) Merge(idOf func(name string) tenant.ID, records ...*Record) {
	for _, r := range records {
		if r == nil || !tenant.ValidName(r.Tenant) || r.ChangedAt == 0 {
			continue
		}
		id := idOf(r.Tenant)
		if owner := b.earlierOwner(r); id != 0 && owner != 0 && owner != id {
			continue
		}
		r = r.Merged(r) // a copy
		r.remove(b.OfEarlierTenants(r.Tenant, id))
		if now := b.Get(r.Tenant, id); !now.Merged(r).sameOrders(now) {
			b.table.Take(store.Elsewhere, b.writes(r.Tenant, id, r, false)...)
		}
	}
}

// PutState gives a tenant a state in all services, here alone. in can be nil. The caller lets the store confirm this.
func (b *Book) PutState(in *store.Batch, name string, id tenant.ID, state tenant.State, by string) {
	in.Add(b.table, b.writes(name, id, b.stateOrder(b.Get(name, id), state, by, time.Now()), false)...)
}

// PutFirstState is PutState for a new tenant that a peer can have created before. Each order that it has got there outranks this one.
func (b *Book) PutFirstState(in *store.Batch, name string, id tenant.ID, state tenant.State, by string) {
	in.Add(b.table, b.writes(name, id, b.stateOrder(b.Get(name, id), state, by, b.BeforeAllOrders(name, id)), false)...)
}

// BeforeAllOrders returns the earliest time at which an order for a tenant counts.
func (b *Book) BeforeAllOrders(name string, id tenant.ID) time.Time {
	return time.UnixMilli(b.DeletedAt([]byte(name), id) + 1)
}

// RaiseState is like PutState, but a service keeps its own state if that is at least as strict. The order counts as
// given at asOf, so that it replaces none that a peer has taken since. For the state that the tenant has, only the time is new.
func (b *Book) RaiseState(in *store.Batch, name string, id tenant.ID, state tenant.State, by string, asOf time.Time) {
	now := b.Get(name, id)
	next := b.stateOrder(now, state, by, asOf)
	for service := range now.States {
		if own := now.StateIn(service); own.State >= state || now.StateIn("").State == state {
			own.Number = next.States[""].Number // with a lower one it would end
			next.States[service] = own
		}
	}
	in.Add(b.table, b.writes(name, id, next, false)...)
}

// stateOrder returns what gives the tenant of a record a state in all services.
func (b *Book) stateOrder(now *Record, state tenant.State, by string, at time.Time) *Record {
	return &Record{States: map[string]State{"": {State: state, Number: b.numberAt(now, at), By: by}}, ChangedAt: max(time.Now().UnixMilli(), now.ChangedAt)}
}

// nextNumber returns the number for a new order.
func (b *Book) nextNumber(r *Record) int64 { return b.numberAt(r, time.Now()) }

func (b *Book) numberAt(r *Record, at time.Time) int64 {
	return max(r.Last()+numberStep, b.NameDeletedAt(r.Tenant)+1, at.UnixMilli())
}

// change stores an order, and then puts it into effect. order gets the current record, and returns what is to be
// merged into it; nil: nothing. If the error is a *store.NotSavedError, the order is in effect unless mustSave is set.
func (b *Book) change(o *Order, mustSave bool, order func(now *Record) (*Record, error)) error {
	return b.table.Update(mustSave, b.changeOf(o, order))
}

func (b *Book) changeOf(o *Order, order func(now *Record) (*Record, error)) func() ([]store.Record, error) {
	return func() ([]store.Record, error) {
		now := b.Get(o.Tenant, o.TenantID)
		next, err := order(now)
		if next == nil || err != nil {
			return nil, err
		}
		next.ChangedAt = max(time.Now().UnixMilli(), now.ChangedAt)
		return b.writes(o.Tenant, o.TenantID, next, false), nil
	}
}
