package hosts

import (
	"encoding/json"
	"math"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
)

// A proof is a record of its own, which only another proof replaces. So a claim without one cannot take it away, also not from
// the other side of a partition. It ends when its tenant has given the host up.

const (
	// MissingMax is how long a tenant that is missing from the directory keeps its right to a host.
	MissingMax = 7 * day
	// arrivalTime is how much later than a proof a peer's change of a file or the store can arrive.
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
	stored    store.Record
}

func (p *proof) isOf(name string, who tenant.Who) bool {
	return p.Who == who && (!p.NeedsName || p.Tenant == name)
}

// fits is isOf for a claim, which can be nil.
func (p *proof) fits(c *Claim) bool { return c != nil && p.isOf(c.Tenant, c.Who) }

func (w *Watcher) useProof(old, next store.Record, from store.Origin) {
	var p proof
	if next.Ended {
		json.Unmarshal([]byte(old.Value), &p) // the end of nothing has no host
		if w.proofs.Delete(p.Host); p.Host != "" && from != store.Here && from != store.Loaded {
			w.reviews.Add(p.Host, time.Time{}) // its tenant can have it again
		}
		return
	}
	if json.Unmarshal([]byte(next.Value), &p); from != store.Here && from != store.Loaded {
		p.arrivedAt = time.Now()
		defer w.reviewNews(p.Host)
	}
	p.stored = next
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
		if next.ProvedAs = p.ProvedAs; p.Tenant == c.Tenant && p.MissingSince == 0 || w.amend(p, next) {
			return
		}
	}
	put(w.proofTable, c.Host, next.encode(), false)
}

// wasProvedByNamesake reports whether the last proof of a host was that of another tenant with the name of the claim.
func (w *Watcher) wasProvedByNamesake(c *Claim) bool {
	var p proof
	json.Unmarshal([]byte(w.proofTable.Get(keyOf(c.Host)).Value), &p) // without a record, it was not
	return p.Who != c.Who && (p.ProvedAs == c.Tenant || p.Tenant == c.Tenant)
}

func (p proof) encode() string {
	text, _ := json.Marshal(p) // it has only plain values
	return string(text)
}

// amend changes a proof, unless it has just been changed. Like its end, this does not replace a later proof that is not here yet.
func (w *Watcher) amend(p *proof, next proof) bool {
	return w.proofTable.Follow(p.stored.Key, p.stored, store.Record{Version: store.Version{Step: p.stored.Step + 1}, Value: next.encode()})
}

// endProof ends a proof, whatever another load balancer has amended meanwhile. A value must not say of which host it was.
func (w *Watcher) endProof(p *proof, value string) {
	if !w.proofTable.Follow(p.stored.Key, p.stored, store.Record{Version: store.Version{Step: math.MaxInt32}, Value: value, Ended: true}) {
		w.reviews.Add(p.Host, time.Time{})
	}
}

// reviewProof compares the proof of a host with its claim, which can be nil. A host that had its certificate before proofs
// were needed gets one, or its end if no tenant has the host: the certificate outlives it.
//
// Each load balancer has its own cache of a database or service, and can be the only one to see a removal. So a follower ends
// proofs too, but changes nothing else.
func (w *Watcher) reviewProof(cfg *Config, host string, p *proof, c *Claim, leads bool) {
	switch {
	case !leads && (p == nil && c != nil || p != nil && p.fits(c)):
	case p == nil && !(cfg.Proof && w.Certificates.WasIssuedOnDemand(host) && w.isFromBeforeProofs(host)):
	case c != nil && (p == nil || p.fits(c)):
		w.prove(c)
	case p == nil:
		put(w.proofTable, host, "", true)
	case w.Directory.Hosts() != nil && time.Since(p.arrivedAt) < arrivalTime:
		w.reviews.Add(host, time.Now().Add(arrivalTime))
	default:
		w.reviewLostProof(p, leads)
	}
}

// reviewLostProof ends the proof of a host that its tenant does not have, unless the whole tenant is missing.
func (w *Watcher) reviewLostProof(p *proof, leads bool) {
	who, isKnown := w.Directory.Who(p.Tenant)
	switch {
	case !isKnown:
		w.reviews.Add(p.Host, time.Now().Add(pauseMin))
	case who.ID != 0, p.MissingSince != 0 && time.Since(time.UnixMilli(p.MissingSince)) >= MissingMax:
		w.endProof(p, proof{Tenant: p.Tenant, Who: p.Who, ProvedAs: p.ProvedAs}.encode())
	case leads:
		next := *p
		if p.MissingSince == 0 {
			next.MissingSince, next.NeedsName = time.Now().UnixMilli(), w.Directory.Hosts() != nil // a database can be seen in the middle of a rename
			w.amend(p, next)
		}
		w.reviews.Add(p.Host, time.UnixMilli(next.MissingSince).Add(MissingMax))
	}
}

// endProofsOf ends the proofs of some tenants.
func (w *Watcher) endProofsOf(is func(tenant.Who) bool) {
	for _, found := range w.proofs.Range {
		if p := found.(*proof); is(p.Who) {
			w.endProof(p, "")
		}
	}
}
