package store

import (
	"errors"
	"maps"
	"time"
)

// Half a copy is a state that nobody has ordered: a tenant without its suspension, or the end of its pause without its new domain.
// So if the kinds with GoesLast differ, a copy takes effect only at its end. One that is too large for that takes effect part by
// part, and these kinds come last, which is enough for a new folder.

// heldSizeMax limits the records of all unfinished copies, as a file would have them.
const heldSizeMax = 8 << 20

// part names one message of a copy.
type part struct {
	Copy   uint64 // 0: its records take effect at once
	Line   uint64 // the same for all tries of a caller on one way
	Number int    // from 0
	Ends   bool
}

// next returns p, and counts on.
func (p *part) next() part {
	if p.Copy == 0 {
		return part{}
	}
	p.Number++
	return part{p.Copy, p.Line, p.Number - 1, p.Ends}
}

// heldCopy has the records of a copy that would change something here.
type heldCopy struct {
	id         uint64 // part.Copy
	entries    []*entry
	size       int64
	parts      int
	lastAt     time.Time
	isTooLarge bool
}

// IsOn is a Kind.KeepsOut for records such as revocations.
func IsOn(_, next Record) bool { return next.IsOn() }

// takes reports false if a record is to take effect now.
func (h *heldCopy) takes(t *Table, r Record) bool {
	old := t.Get(r.Key)
	next := t.merged(old, r)
	if next == old {
		return true
	} else if t.GoesFirst || t.KeepsOut != nil && t.KeepsOut(old, next) {
		return false
	}
	e := &entry{Record: r, table: t}
	h.entries, h.size = append(h.entries, e), h.size+e.size()
	return true
}

// releaseLocked puts the records into effect. Requests and third ones see them one by one, so known tenants change before their
// orders end, and new ones come after theirs.
func (s *Store) releaseLocked(h *heldCopy, from source) {
	rest := h.entries[:0]
	for _, e := range h.entries {
		if e.table.GoesLast && e.table.find(e.Key) != nil {
			s.mergeLocked(e.table, e.Record, from)
		} else {
			rest = append(rest, e)
		}
	}
	for _, e := range rest {
		s.mergeLocked(e.table, e.Record, from)
	}
	h.entries, h.size = nil, 0
}

// mergePart is mergeEncoded for a message that can belong to a copy.
func (s *Store) mergePart(p part, encoded []byte, from source) (sums []uint64, err error) {
	if p.Copy == 0 {
		return s.mergeEncoded(encoded, from)
	}
	if s.opts.AfterMerge != nil {
		defer s.opts.AfterMerge()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.copies[p.Line]
	if h == nil || h.id != p.Copy {
		h = &heldCopy{id: p.Copy}
	}
	if p.Number > h.parts {
		return nil, errors.New("the copy was interrupted, and begins again")
	}
	s.copies[p.Line], h.parts, h.lastAt = h, p.Number+1, time.Now()
	if !h.isTooLarge {
		from.held = h
	}
	if sums, err = s.mergeEncodedLocked(encoded, from); err != nil {
		return nil, err
	}
	if h.isTooLarge = h.isTooLarge || s.heldSizeLocked() > heldSizeMax; h.isTooLarge || p.Ends {
		s.releaseLocked(h, from)
	}
	if p.Ends {
		delete(s.copies, p.Line)
	}
	return sums, nil
}

func (s *Store) heldSizeLocked() (size int64) {
	for _, h := range s.copies {
		size += h.size
	}
	return size
}

func (s *Store) dropBrokenCopiesLocked() {
	maps.DeleteFunc(s.copies, func(_ uint64, h *heldCopy) bool { return time.Since(h.lastAt) > 2*callTimeout })
}
