package hosts

import (
	"encoding/json"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
)

// A proof is a record of its own, which only another proof replaces. So a claim without one cannot take it away, also not from
// the other side of a partition. It ends when its tenant has given the host up.

const (
	// missingMax is how long the proof of a tenant lasts that is missing from the directory.
	missingMax = 7 * day
	// arrivalTime is how much later than a proof a peer's change of the directory can arrive.
	arrivalTime = 5 * time.Second
)

// proof says to which tenant the DNS of a host has pointed.
type proof struct {
	Host         string     `json:"host"`
	Tenant       string     `json:"tenant"`
	Who          tenant.Who `json:"who"`
	ProvedAs     string     `json:"proved_as"`               // the name that the tenant had then
	MissingSince int64      `json:"missing_since,omitempty"` // Unix milliseconds
	// NeedsName says that the tenant is only missing if it returns with its name. Otherwise it was renamed, and gave the host up.
	NeedsName bool `json:"needs_name,omitempty"`

	arrivedAt time.Time // from a peer
}

func (p *proof) isOf(name string, who tenant.Who) bool {
	return p.Who == who && (!p.NeedsName || p.Tenant == name)
}

func (w *Watcher) useProof(old, next store.Record, from store.Origin) {
	var p proof
	if next.Ended {
		json.Unmarshal([]byte(old.Value), &p) // the end of nothing has no host
		w.proofs.Delete(p.Host)
		return
	}
	if json.Unmarshal([]byte(next.Value), &p); from != store.Here && from != store.Loaded {
		p.arrivedAt = time.Now()
		defer w.reviews.Add(p.Host, time.Time{})
	}
	w.proofs.Store(p.Host, &p)
}

// proofOf returns the proof of a host; nil: it has none.
func (w *Watcher) proofOf(host string) *proof {
	found, _ := w.proofs.Load(host)
	p, _ := found.(*proof)
	return p
}

// isProved reports whether a host may serve a tenant if that needs a proof. It never blocks.
func (w *Watcher) isProved(host, name string, who tenant.Who) bool {
	if p := w.proofOf(host); p != nil {
		return p.isOf(name, who)
	}
	return w.Certificates.WasIssuedFor(host, name, who) && w.isFromBeforeProofs(host) // until the leader has made a proof of it
}

// isFromBeforeProofs reports whether a host has never had a proof, nor the end of one.
func (w *Watcher) isFromBeforeProofs(host string) bool {
	return w.proofTable.Get(keyOf(host)).Key == ""
}

// prove gives a claim its proof, unless it has it.
func (w *Watcher) prove(c *Claim) {
	next := proof{Host: c.Host, Tenant: c.Tenant, Who: c.Who, ProvedAs: c.Tenant}
	if p := w.proofOf(c.Host); p != nil && p.Who == c.Who {
		if next.ProvedAs = p.ProvedAs; p.Tenant == c.Tenant && p.MissingSince == 0 {
			return
		}
	}
	w.putProof(next)
}

// wasProvedByNamesake reports whether the last proof of a host was that of another tenant with the name of the claim.
func (w *Watcher) wasProvedByNamesake(c *Claim) bool {
	var p proof
	json.Unmarshal([]byte(w.proofTable.Get(keyOf(c.Host)).Value), &p) // without a record, it was not
	return p.Who != c.Who && (p.ProvedAs == c.Tenant || p.Tenant == c.Tenant)
}

// endProof ends a proof. The end says whose it was, but not of which host.
func (w *Watcher) endProof(p proof) {
	text, _ := json.Marshal(proof{Tenant: p.Tenant, Who: p.Who, ProvedAs: p.ProvedAs}) // it has only plain values
	put(w.proofTable, p.Host, string(text), true)
}

func (w *Watcher) putProof(p proof) {
	text, _ := json.Marshal(p) // it has only plain values
	put(w.proofTable, p.Host, string(text), false)
}

// reviewProof compares the proof of a host with its claim, which can be nil. A host that had its certificate before proofs
// were needed gets one, or its end if no tenant has the host: the certificate outlives it.
func (w *Watcher) reviewProof(cfg *Config, host string, c *Claim) {
	p := w.proofOf(host)
	switch {
	case p == nil && !(cfg.Proof && w.Certificates.WasIssuedOnDemand(host) && w.isFromBeforeProofs(host)):
	case c != nil && (p == nil || p.isOf(c.Tenant, c.Who)):
		w.prove(c)
	case p == nil:
		put(w.proofTable, host, "", true)
	case time.Since(p.arrivedAt) < arrivalTime:
		w.reviews.Add(host, time.Now().Add(arrivalTime))
	default:
		w.reviewLostProof(*p)
	}
}

// reviewLostProof ends the proof of a host that its tenant does not have, unless the whole tenant is missing.
func (w *Watcher) reviewLostProof(p proof) {
	who, isKnown := w.Directory.Who(p.Tenant)
	switch {
	case !isKnown:
		w.reviews.Add(p.Host, time.Now().Add(pauseMin))
	case who.ID != 0, p.MissingSince != 0 && time.Since(time.UnixMilli(p.MissingSince)) >= missingMax:
		w.endProof(p)
	default:
		if p.MissingSince == 0 {
			p.MissingSince, p.NeedsName = time.Now().UnixMilli(), w.Directory.Hosts() != nil // a database can be seen in the middle of a rename
			w.putProof(p)
		}
		w.reviews.Add(p.Host, time.UnixMilli(p.MissingSince).Add(missingMax))
	}
}

// endProofsOf ends the proofs of some tenants.
func (w *Watcher) endProofsOf(is func(tenant.Who) bool) {
	for _, found := range w.proofs.Range {
		if p := found.(*proof); is(p.Who) {
			put(w.proofTable, p.Host, "", true)
		}
	}
}
