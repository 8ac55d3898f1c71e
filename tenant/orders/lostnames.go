package orders

import (
	"cmp"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/replica"
	"jetway/internal/store"
	"jetway/tenant"
)

// RenameKind is the name of the records that say for ever when a name was given up by a rename. Their key is its hash.
const RenameKind = "renamed_tenant"

// wentBackKey is the key of one more such record. It says when release 7e7b4e3 was found to have run after a rename.
const wentBackKey = "back"

// lostNames has the losses of all names, from the records of renames and deletions.
type lostNames struct {
	renames *store.Table
	adding  sync.Mutex // serialises changes of byHash
	byHash  sync.Map   // of uint64 and lostName

	renamedAt, wentBackAt atomic.Int64 // the last time of each
}

type lostName struct {
	tenant.NameLoss
	deletedAt int64
}

func (n *lostNames) get(hash uint64) lostName {
	v, _ := n.byHash.Load(hash)
	l, _ := v.(lostName)
	return l
}

func (n *lostNames) add(hash uint64, loss tenant.NameLoss) {
	n.adding.Lock()
	defer n.adding.Unlock()
	l := n.get(hash)
	if l.NameLoss = l.Merged(loss); loss.By == 0 {
		l.deletedAt = max(l.deletedAt, loss.At)
	} else {
		n.renamedAt.Store(max(n.renamedAt.Load(), loss.At))
	}
	n.byHash.Store(hash, l)
}

func renameRecord(key string, l tenant.NameLoss) store.Record {
	var w replica.Encoder
	w.Uint(uint64(l.By))
	w.Uint(uint64(l.Before))
	return store.Record{Key: key, Version: store.Version{Number: l.At}, Value: string(w.Bytes)}
}

func lossOf(stored store.Record) tenant.NameLoss {
	r := reader{stored.Value}
	return tenant.NameLoss{At: stored.Number, By: tenant.ID(r.number()), Before: r.number()}
}

func (n *lostNames) addKind(s *store.Store) {
	n.renames = s.Table(store.Kind{Name: RenameKind,
		Merge: func(a, b store.Record) store.Record { return renameRecord(a.Key, lossOf(a).Merged(lossOf(b))) },
		Changed: func(_, next store.Record, _ store.Origin) {
			if len(next.Key) == 8 {
				n.add(binary.BigEndian.Uint64([]byte(next.Key)), lossOf(next))
			} else if next.Key == wentBackKey {
				n.wentBackAt.Store(next.Number)
			}
		}})
}

// NoteRename stores that a stored tenant has given up a name now. The caller lets the store confirm this.
func (b *Book) NoteRename(oldName string, id tenant.ID) {
	at := max(time.Now().UnixMilli(), b.NameLoss(oldName).At+1) // the clock of a peer can be ahead
	key := binary.BigEndian.AppendUint64(nil, hashName(oldName))
	b.deleted.names.renames.Take(store.Here, renameRecord(string(key), tenant.NameLoss{At: at, By: id}))
}

// NoteWentBack stores that release 7e7b4e3 can have run until now, if a tenant has been renamed since the last time.
func (b *Book) NoteWentBack() {
	if n := &b.deleted.names; n.renamedAt.Load() > n.wentBackAt.Load() {
		n.renames.Take(store.Here, renameRecord(wentBackKey, tenant.NameLoss{At: max(time.Now().UnixMilli(), n.renamedAt.Load())}))
	}
}

// NameLoss returns when a name has lost its tenant. It takes no lock, and allocates nothing.
func (b *Book) NameLoss(name string) tenant.NameLoss {
	l := b.deleted.names.get(hashName(name)).NameLoss
	l.WentBack = l.By != 0 && b.deleted.names.wentBackAt.Load() >= cmp.Or(l.Before, l.At)
	return l
}

// NameDeletedAt returns when the last tenant with a name was deleted; 0: none was. It is for what has no ID.
func (b *Book) NameDeletedAt(name string) int64 { return b.deleted.names.get(hashName(name)).deletedAt }
