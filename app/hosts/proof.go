package hosts

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
)

// With Config.Proof, a host serves a tenant exactly if the directory gives it to that tenant, and the tenant has its proof.
//
//  1. A proof begins when a check finds the tenant in the DNS of the host. A name counts only if no other tenant is known to have had it.
//  2. It belongs to the tenant's ID, so it outlasts a rename. A tenant without an ID keeps it when it gets one.
//  3. It ends when the tenant is seen without the host, when it is deleted or another has its name, when another tenant proves the
//     host, and when the tenant has been missing for MissingMax. A tenant that a database has lost with its host must return with its name.
//     While the configuration has the host, a tenant that still lists it counts as missing.
//  4. Nothing else ends it: no check, no claim without a proof, no restart, no partition and no old entry of a cache.
//  5. What has ended never returns without rule 1, although the certificate stays.
//
// For rule 4, a proof is a record of its own, which only another proof replaces. Each site has its own, see sites.go. TestRandomHosts
// in package daemon compares load balancers with these rules.

const (
	// MissingMax is how long a tenant that is missing from the directory keeps its right to a host.
	MissingMax = 7 * day
	// arrivalTime is how much later than a proof a peer's change of a file or the store can arrive.
	arrivalTime = 5 * time.Second
	namesMax    = 8 // in proof.ProvedAs
)

// proof says to which tenant the DNS of a host has pointed.
type proof struct {
	Host         string     `json:"host"`
	Tenant       string     `json:"tenant"`
	Who          tenant.Who `json:"who"`
	ProvedAs     string     `json:"proved_as"`               // the last names that the tenant has had with a proof, with spaces between them
	MissingSince int64      `json:"missing_since,omitempty"` // Unix milliseconds
	// NeedsName says that the tenant is MissingOrRenamed. If it returns with another name, it has given the host up.
	NeedsName bool `json:"needs_name,omitempty"`

	arrivedAt time.Time // from a peer
	stored    store.Record
}

// wasMadeFor reports whether the proof is or was that of a tenant.
func (p *proof) wasMadeFor(name string, who tenant.Who) bool {
	return p.Who == who || p.Who.ID < 0 && who.ID > 0 && p.Tenant == name // it has got its first ID
}

func (p *proof) isOf(name string, who tenant.Who) bool {
	return p.wasMadeFor(name, who) && (!p.NeedsName || p.Tenant == name)
}

// isOfDeleted reports whether a proof is of a deleted tenant without an ID. The next one with its name looks like that one with its first ID.
func (w *Watcher) isOfDeleted(p *proof) bool {
	return p.Who.ID < 0 && w.isDeleted(p.Tenant, p.Who)
}

func (w *Watcher) isDeleted(name string, who tenant.Who) bool {
	return w.IsDeleted != nil && w.IsDeleted(name, who)
}

// fits is isOf for a claim, which can be nil.
func (p *proof) fits(c *Claim) bool { return c != nil && p.isOf(c.Tenant, c.Who) }

// isUpToDate reports whether a claim, which can be nil, is as the proof has it.
func (p *proof) isUpToDate(c *Claim) bool {
	return c != nil && p.Who == c.Who && p.Tenant == c.Tenant && p.MissingSince == 0
}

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
		return p.isOf(name, who) && (p.Who == who || !w.isOfDeleted(p))
	}
	switch r := w.ProofTable.Get(keyOf(host)); {
	case r.Key == "": // until the leader has made a proof of it
		return w.Certificates.WasIssuedFor(host, name, who, w.isDeleted)
	case r.IsOn(): // it has just done so
		var p proof
		return json.Unmarshal([]byte(r.Value), &p) == nil && p.isOf(name, who)
	}
	return false
}

// isFromBeforeProofs reports whether a host has never had a proof, nor the end of one.
func (w *Watcher) isFromBeforeProofs(host string) bool {
	return w.ProofTable.Get(keyOf(host)).Key == ""
}

// lastProof returns the proof of a host, also if it has ended; zero: it has had none.
func (w *Watcher) lastProof(host string) (p proof) {
	json.Unmarshal([]byte(w.ProofTable.Get(keyOf(host)).Value), &p) // without a value, it stays zero
	return p
}

// next returns the proof for a claim that takes the place of p.
func (p proof) next(c *Claim) proof {
	var names []string
	if p.wasMadeFor(c.Tenant, c.Who) {
		names = slices.DeleteFunc(strings.Fields(p.ProvedAs), func(name string) bool { return name == c.Tenant })
	}
	names = append(names[max(len(names)+1-namesMax, 0):], c.Tenant)
	return proof{Host: c.Host, Tenant: c.Tenant, Who: c.Who, ProvedAs: strings.Join(names, " ")}
}

// prove gives a claim a new proof.
func (w *Watcher) prove(c *Claim) {
	putAfter(w.ProofTable, c.Host, w.lastProof(c.Host).next(c).encode(), false, w.givenUpAt(c.Host, c.Who))
}

// wasProvedByNamesake reports whether the last proof of a host was that of another tenant with the name of the claim.
func (w *Watcher) wasProvedByNamesake(c *Claim) bool {
	p := w.lastProof(c.Host)
	return !p.wasMadeFor(c.Tenant, c.Who) && (p.Tenant == c.Tenant || slices.Contains(strings.Fields(p.ProvedAs), c.Tenant))
}

func (p proof) encode() string {
	text, _ := json.Marshal(p) // it has only plain values
	return string(text)
}

// remains returns the value for the end of a proof.
func (p *proof) remains() string {
	return proof{Tenant: p.Tenant, Who: p.Who, ProvedAs: p.ProvedAs}.encode()
}

// amend changes a proof, unless it has just been changed. Like its end, this does not replace a later proof that is not here yet.
func (w *Watcher) amend(p *proof, next proof) bool {
	return w.ProofTable.Follow(p.stored.Key, p.stored, store.Record{Version: store.Version{Step: p.stored.Step + 1}, Value: next.encode()})
}

// endProof ends a proof, whatever another load balancer has amended meanwhile. A value must not say of which host it was.
func (w *Watcher) endProof(p *proof, value string) {
	if !w.ProofTable.Follow(p.stored.Key, p.stored, store.Record{Version: store.Version{Step: math.MaxInt32}, Value: value, Ended: true}) {
		w.reviews.Add(p.Host, time.Time{})
	}
}

// reviewProof compares the proof of a host with its claim, which can be nil. A host that had its certificate before proofs
// were needed gets one, or its end if its tenant has lost it: the certificate outlives it. Both have the lowest number, because
// a peer can have later ones that are not here yet.
//
// Each load balancer has its own cache of a database or service, and can be the only one to see a change. So with those, a
// follower amends and ends proofs too.
func (w *Watcher) reviewProof(ctx context.Context, host string, p *proof, c *Claim, leads bool) {
	switch {
	case p == nil && (!leads && c != nil || !(w.config.Load().Proof && w.Certificates.WasIssuedOnDemand(host) && w.isFromBeforeProofs(host))):
	case p == nil && (c == nil || !w.Certificates.WasIssuedFor(host, c.Tenant, c.Who, w.isDeleted)):
		w.ProofTable.Take(store.Here, store.Record{Key: keyOf(host), Version: store.Version{Number: 1}, Ended: true})
	case p == nil:
		w.ProofTable.Take(store.Here, store.Record{Key: keyOf(host), Version: store.Version{Number: w.givenUpAt(host, c.Who) + 1}, Value: proof{}.next(c).encode()})
	case w.isOfDeleted(p):
		w.endProof(p, "")
	case w.givenUpAt(host, p.Who) > p.stored.Number:
		w.endProof(p, p.remains())
	case p.isUpToDate(c):
	case p.fits(c):
		w.amend(p, p.next(c))
	case w.Directory.Hosts() != nil && time.Since(p.arrivedAt) < arrivalTime:
		w.reviews.Add(host, time.Now().Add(arrivalTime))
	default:
		w.reviewLostProof(ctx, p, c)
	}
}

// reviewLostProof ends a proof that does not fit the claim, unless its whole tenant is missing.
func (w *Watcher) reviewLostProof(ctx context.Context, p *proof, c *Claim) {
	found, next := Present, *p
	if c == nil || c.Who != p.Who {
		found = w.Directory.Find(ctx, &Claim{Host: p.Host, Tenant: p.Tenant, Who: p.Who})
	}
	if now, _ := w.Directory.Claim(p.Host); found == Present && p.fits(now) { // it has just come back
		w.reviews.Add(p.Host, time.Time{})
		return
	}
	next.MissingSince, next.NeedsName = cmp.Or(p.MissingSince, time.Now().UnixMilli()), p.NeedsName || found == MissingOrRenamed
	switch missing := time.Since(time.UnixMilli(next.MissingSince)); {
	case found == Unsure:
		w.reviews.Add(p.Host, time.Now().Add(pauseMin))
	case found == Present, missing >= MissingMax:
		w.tellGivenUp(p)
		w.endProof(p, p.remains())
	default:
		if next != *p {
			w.amend(p, next)
		}
		w.reviews.Add(p.Host, time.Now().Add(min(max(missing/4, pauseMin), MissingMax-missing))) // a database does not say when it is back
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
