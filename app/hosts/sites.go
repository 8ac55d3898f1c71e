package hosts

import (
	"encoding/binary"
	"encoding/json"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
)

// Sites have the same stored tenants, but each has its own proofs. One that is away while a tenant gives a host up and claims it
// again sees no change. So the others leave a record of that, whose number is its time.

func givenUpKey(host string, who tenant.Who) string {
	return string(binary.BigEndian.AppendUint64([]byte(keyOf(host)), uint64(who.ID)))
}

// useGivenUp plans the review of the proof that a record can end.
func (w *Watcher) useGivenUp(_, r store.Record, from store.Origin) {
	var p proof
	if from != store.Here && json.Unmarshal([]byte(w.ProofTable.Get(r.Key[:min(len(r.Key), keySize)]).Value), &p) == nil && p.Host != "" {
		w.reviews.Add(p.Host, time.Time{})
	}
}

// tellGivenUp tells the other sites that the tenant of a proof is without its host.
func (w *Watcher) tellGivenUp(p *proof) {
	if cfg := w.config.Load(); cfg.Site != "" && cfg.IsStored {
		w.givenUp.Take(store.Here, store.Record{Key: givenUpKey(p.Host, p.Who), Version: store.Version{Number: max(time.Now().UnixMilli(), p.stored.Number+1)}})
	}
}

// givenUpAt returns when a tenant has last given a host up, in Unix milliseconds; 0: no site has said so.
func (w *Watcher) givenUpAt(host string, who tenant.Who) int64 {
	return w.givenUp.Get(givenUpKey(host, who)).Number
}
