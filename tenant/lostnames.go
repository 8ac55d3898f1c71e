package tenant

import "time"

// This file keeps what was said of a name, in a token, a certificate or by a login service, from counting for the next tenant
// with that name.

// NameLoss says when a name has lost its tenant, by a deletion or a rename. Times are in Unix milliseconds; 0: never.
type NameLoss struct {
	At     int64 // the last time
	By     ID    // the tenant that was renamed then, and can get the name back; 0: it was deleted
	Before int64 // with By: the last time that another tenant has lost it
	// WentBack says, with By, that release 7e7b4e3 has run since Before, or else since At. It can have served the next tenant with the name.
	WentBack bool
}

// Merged returns the losses of both. Their order and repeats make no difference.
func (l NameLoss) Merged(other NameLoss) NameLoss {
	if other.At > l.At || other.At == l.At && other.By < l.By {
		l, other = other, l
	}
	if l.By != 0 {
		l.Before = max(l.Before, other.For(l.By))
	}
	return l
}

// For returns when the name was last lost by another tenant than this one.
func (l NameLoss) For(id ID) int64 {
	if l.By != 0 && l.By == id {
		return l.Before
	}
	return l.At
}

// SetNameLosses sets their source, which must not allocate or take a lock. Call it before the resolver is used.
func (r *Resolver) SetNameLosses(of func(name string) NameLoss) { r.lossOf = of }

// NameLostAt returns when a name was last lost by another tenant than the one that has it; 0: never. It takes no lock, and
// allocates nothing.
func (r *Resolver) NameLostAt(name string) int64 {
	if r == nil || r.lossOf == nil || name == "" {
		return 0
	}
	loss := r.lossOf(name)
	if loss.By == 0 || r.directory == nil {
		return loss.At
	}
	b := r.borrow()
	defer r.buffers.Put(b)
	f, _ := r.directory.Lookup(append(b[:0], name...), time.Now().UnixNano())
	return loss.For(f.ID)
}

// WasOfEarlierTenant reports whether a credential with a name is from before the second in which an earlier tenant lost
// that name. issued is zero if it is not known.
func (r *Resolver) WasOfEarlierTenant(name string, issued time.Time) bool {
	if issued.IsZero() {
		return false
	}
	lost := r.NameLostAt(name)
	return lost != 0 && issued.Unix() < lost/1000
}
