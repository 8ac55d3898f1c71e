package orders

import (
	"jetway/internal/store"
	"jetway/tenant"
)

// A site cannot always tell whether its tenant is the one that another site has deleted: the IDs can differ, and the name can
// have its next tenant before the deletion arrives. So that deletion ends the earlier proofs of the name here too, except for a
// tenant that is known to have had the name all along.

// keptKind has those tenants, in records like those of RenameKind.
const keptKind = "name_kept"

func (n *lostNames) addKeptKind(s *store.Store) {
	n.elsewhere = map[uint64][]int64{}
	n.kept = s.Table(store.Kind{Name: keptKind, Reach: store.OneSite, Changed: func(_, next store.Record, _ store.Origin) {
		if len(next.Key) >= 8 {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.endProofsElsewhereLocked(lossOf(next).Hash)
		}
	}})
}

// noteElsewhere ends the proofs of the name that another site has deleted.
func (b *Book) noteElsewhere(d *Deletion) {
	n := &b.deleted.names
	if b.HadName != nil && d.Tenant != "" {
		if id := b.HadName(d.Tenant, d.At); id != 0 && id != d.ID {
			n.kept.Take(store.Here, recordOfLoss(tenant.LostName{Hash: d.nameHash, At: d.At, ID: id, IsRename: true}))
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.elsewhere[d.nameHash] = append(n.elsewhere[d.nameHash], d.At)
	n.endProofsElsewhereLocked(d.nameHash)
}

// endProofsElsewhereLocked derives lostName.elsewhere.
func (n *lostNames) endProofsElsewhereLocked(hash uint64) {
	l := n.get(hash)
	l.elsewhere = tenant.NameLoss{}
	for _, at := range n.elsewhere[hash] {
		loss := tenant.NameLoss{At: at}
		if kept := n.kept.Get(recordOfLoss(tenant.LostName{Hash: hash, At: at}).Key); kept.Key != "" {
			loss.By = lossOf(kept).ID
		}
		l.elsewhere = l.elsewhere.Merged(loss)
	}
	n.byHash.Store(hash, l)
}
