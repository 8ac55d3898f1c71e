package orders

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"jetway/internal/replica"
	"jetway/internal/store"
	"jetway/tenant"
)

// RenameKind is the name of the records that say for ever when a name was given up by a rename, or lost in another installation.
// Their key is its hash and the time.
const RenameKind = "renamed_tenant"

const (
	// lateLossKind has the same records as RenameKind, with the time of a peer's clock or ahead of a deletion. They count only for
	// proofs, not for bills or orders.
	lateLossKind = "name_lost_late"
	// takenKind says which tenant was last renamed to a name. Its key is the hash of the name.
	takenKind = "name_taken"
	// aheadMax limits how long a peer with a wrong clock can keep the next tenant's tokens from counting.
	aheadMax = time.Hour
)

// lostNames has the losses of all names, from the records of renames and deletions.
type lostNames struct {
	renames *store.Table
	late    *store.Table
	taken   *store.Table
	kept    *store.Table
	byHash  sync.Map // of uint64 and lostName

	mu        sync.Mutex                   // guards all below, and serialises changes of byHash
	all       map[uint64][]tenant.LostName // by hash, the earliest first
	elsewhere map[uint64][]int64           // by hash, the times of deletions at other sites
}

// lostName is what requests need of the losses of a name.
type lostName struct {
	tenant.NameLoss
	deletedAt int64
	idEndedAt int64           // see Book.IDEndedAt
	elsewhere tenant.NameLoss // see noteElsewhere
}

func (n *lostNames) get(hash uint64) lostName {
	v, _ := n.byHash.Load(hash)
	l, _ := v.(lostName)
	return l
}

// findLocked returns the index of the first loss of a name that is not before a time, and whether it is at that time.
func (n *lostNames) findLocked(hash uint64, at int64) (int, bool) {
	return slices.BinarySearchFunc(n.all[hash], at, func(l tenant.LostName, at int64) int { return cmp.Compare(l.At, at) })
}

func (n *lostNames) add(lost tenant.LostName) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i, has := n.findLocked(lost.Hash, lost.At); !has {
		n.all[lost.Hash] = slices.Insert(n.all[lost.Hash], i, lost)
	} else if same := &n.all[lost.Hash][i]; same.ID != lost.ID {
		same.ID = 0
	}
	n.endProofsLocked(lost, !lost.IsRename)
}

// endProofsLocked ends what was said of a name before a loss.
func (n *lostNames) endProofsLocked(lost tenant.LostName, isDeletion bool) {
	l, loss := n.get(lost.Hash), tenant.NameLoss{At: lost.At}
	if lost.IsRename {
		loss.By = lost.ID
	}
	if isDeletion {
		l.deletedAt = max(l.deletedAt, lost.At)
	}
	l.NameLoss = l.Merged(loss)
	n.byHash.Store(lost.Hash, l)
}

func (n *lostNames) addKind(s *store.Store) {
	n.all = map[uint64][]tenant.LostName{}
	n.renames = s.Table(store.Kind{Name: RenameKind, Changed: func(_, next store.Record, _ store.Origin) {
		if len(next.Key) >= 8 {
			n.add(lossOf(next))
		}
	}})
	n.addKeptKind(s)
	n.taken = s.Table(store.Kind{Name: takenKind})
	n.late = s.Table(store.Kind{Name: lateLossKind, Changed: func(_, next store.Record, _ store.Origin) {
		if len(next.Key) >= 8 {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.endProofsLocked(lossOf(next), false)
		}
	}})
}

func lossOf(stored store.Record) tenant.LostName {
	r := reader{stored.Value}
	return tenant.LostName{Hash: binary.BigEndian.Uint64([]byte(stored.Key)), At: stored.Number, ID: tenant.ID(r.number()), IsRename: r.number() == 0}
}

func recordOfLoss(l tenant.LostName) store.Record {
	var w replica.Encoder
	w.Uint(uint64(l.ID))
	if w.Uint(1); l.IsRename {
		w.Bytes[len(w.Bytes)-1] = 0
	}
	key := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, l.Hash), uint64(l.At))
	return store.Record{Key: string(key), Version: store.Version{Number: l.At}, Value: string(w.Bytes)}
}

// noteByLatestClock ends the proofs of a name that has just been lost up to the time of the peer whose clock is most ahead.
// If our own clock is the wrong one, tokens of the last minutes would otherwise count for the next tenant.
func (b *Book) noteByLatestClock(lost tenant.LostName) {
	if b.PeersAhead == nil || time.Since(time.UnixMilli(lost.At)) > time.Minute {
		return
	}
	if ahead := min(b.PeersAhead(), aheadMax); ahead > time.Second {
		lost.At = time.Now().Add(ahead).UnixMilli()
		b.deleted.names.late.Take(store.Here, recordOfLoss(lost))
	}
}

// NoteLeaving keeps the proofs of a stored tenant that is about to be deleted from the next one with its name. They still count for
// itself, because the deletion can fail.
func (b *Book) NoteLeaving(name string, id tenant.ID) {
	lost := tenant.LostName{Hash: tenant.HashName(name), At: time.Now().UnixMilli(), ID: id, IsRename: true}
	b.deleted.names.late.Take(store.Here, recordOfLoss(lost))
	b.noteByLatestClock(lost)
}

// NoteRename stores that a stored tenant gives up a name now. If it keeps the name after all, it has got it back. The caller lets the
// store confirm this.
func (b *Book) NoteRename(oldName string, id tenant.ID) {
	n, lost := &b.deleted.names, tenant.LostName{Hash: tenant.HashName(oldName), At: time.Now().UnixMilli(), ID: id, IsRename: true}
	n.mu.Lock()
	if all := n.all[lost.Hash]; len(all) > 0 {
		lost.At = max(lost.At, all[len(all)-1].At+1) // the clock of a peer can be ahead
	}
	n.mu.Unlock()
	b.NoteLostNames(lost)
	b.noteByLatestClock(lost)
}

// NoteTaking is called before a stored tenant gets a name. A rename in a partition can lose to a rename or deletion at the other side,
// and then no order has given the name up. So renames are noted, and the next tenant with the name makes up for the loss.
func (b *Book) NoteTaking(name string, id tenant.ID, isRename bool) {
	n, taking := &b.deleted.names, tenant.LostName{Hash: tenant.HashName(name), At: time.Now().UnixMilli(), ID: id}
	next := recordOfLoss(taking)
	next.Key = next.Key[:8]
	last := n.taken.Get(next.Key)
	if last.Key != "" && lossOf(last).ID != id && n.get(taking.Hash).At < last.Number {
		b.NoteLeaving(name, lossOf(last).ID)
	}
	if isRename {
		next.Number = max(next.Number, last.Number+1, n.get(taking.Hash).At+1) // only a later loss is that of this tenant
		n.taken.Take(store.Here, next)
	}
}

// NoteLostNames stores the losses that are not known yet.
func (b *Book) NoteLostNames(list ...tenant.LostName) {
	n := &b.deleted.names
	var records []store.Record
	n.mu.Lock()
	for _, l := range list {
		if _, has := n.findLocked(l.Hash, l.At); !has {
			records = append(records, recordOfLoss(l))
		}
	}
	n.mu.Unlock()
	for some := range slices.Chunk(records, 1000) {
		n.renames.Take(store.Here, some...)
	}
}

// LostNames returns all losses, in no order.
func (b *Book) LostNames() (list []tenant.LostName) {
	n := &b.deleted.names
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, ofName := range n.all {
		list = append(list, ofName...)
	}
	return list
}

// NextLoss returns the first loss of a name from a time on. Its tenant is the only one that has had the name in between.
func (b *Book) NextLoss(name string, from int64) (l tenant.LostName, has bool) {
	n, hash := &b.deleted.names, tenant.HashName(name)
	n.mu.Lock()
	defer n.mu.Unlock()
	if i, _ := n.findLocked(hash, from); i < len(n.all[hash]) {
		return n.all[hash][i], true
	}
	return l, false
}

// NameLoss returns when a name has last lost its tenant. It takes no lock, and allocates nothing.
func (b *Book) NameLoss(name string) tenant.NameLoss {
	l := b.deleted.names.get(tenant.HashName(name))
	return l.Merged(l.elsewhere)
}

// NameDeletedAt returns when the last tenant with a name was deleted; 0: none was. It is for what has no ID.
func (b *Book) NameDeletedAt(name string) int64 {
	return b.deleted.names.get(tenant.HashName(name)).deletedAt
}

// IDEndedAt returns when the last tenant of this site with a name and an ID was deleted; 0: none was.
func (b *Book) IDEndedAt(name []byte) int64 {
	if b.deleted.table.Len() == 0 {
		return 0
	}
	return b.deleted.names.get(tenant.HashName(name)).idEndedAt
}

func (n *lostNames) noteEndOfID(hash uint64, at int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.get(hash)
	l.idEndedAt = max(l.idEndedAt, at)
	n.byHash.Store(hash, l)
}

// earlierOwner returns the tenant that has given up a name after the last order of a record without an ID; 0: none has.
func (b *Book) earlierOwner(r *Record) tenant.ID {
	if l, has := b.NextLoss(r.Tenant, r.ChangedAt); has && l.IsRename {
		return l.ID
	}
	return 0
}
