package store

import (
	"cmp"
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
	Number int    // from 0
	Ends   bool
}

// next returns p, and counts on.
func (p *part) next() part {
	if p.Copy == 0 {
		return part{}
	}
	p.Number++
	return part{p.Copy, p.Number - 1, p.Ends}
}

// heldCopy has the records of a copy that would change something here.
type heldCopy struct {
	entries    []*entry
	size       int64
	parts      int
	lastAt     time.Time
	isTooLarge bool
}

func (h *heldCopy) add(t *Table, r Record) {
	if old := t.Get(r.Key); t.merged(old, r) != old {
		e := &entry{Record: r, table: t}
		h.entries, h.size = append(h.entries, e), h.size+e.size()
	}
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
	h := cmp.Or(s.copies[p.Copy], &heldCopy{})
	if p.Number > h.parts {
		return nil, errors.New("the copy has lost its beginning")
	}
	s.copies[p.Copy], h.parts, h.lastAt = h, p.Number+1, time.Now()
	if !h.isTooLarge {
		from.held = h
	}
	if sums, err = s.mergeEncodedLocked(encoded, from); err != nil {
		return nil, err
	}
	if h.isTooLarge = h.isTooLarge || s.heldSizeLocked() > heldSizeMax; h.isTooLarge || p.Ends {
		for _, e := range h.entries {
			s.mergeLocked(e.table, e.Record, from)
		}
		h.entries, h.size = nil, 0
	}
	if p.Ends {
		delete(s.copies, p.Copy)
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
