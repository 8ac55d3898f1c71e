package stored

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
)

// A process gives only IDs that nobody else can give. With the proof of store.IsConfirmed, these are the next ones that end in its own
// digit, also when it seems to be the last load balancer. One that has no digit takes them from a block that all have agreed to.
// A database can agree for one that is silent. That one may go on with its digit, so the block leaves it out. Only one that has never
// had others counts through all digits. Others can come and go through a database, so that must answer each time.
//
// Without the proof, for whatever reason, any ID near a known one can have been given. So the process leaves a gap, and counts in a range
// of its own behind it. Whoever hears of one of these IDs has heard of the range, and stays above it.
//
// The first ID has a gap before it too. No empty folder knows whether it replaces a lost one, or will meet one that has begun apart.

const (
	blockSize = 100
	rangeSize = 100_000
	// leap is the least size of a gap. The rest is random, because two that do not hear of each other can both leave one.
	leap        = 1_000_000
	clockBegins = 1767225600 // 2026-01-01, so that such IDs fit 31 bits for decades
	// countedMax is the highest ID above which new ones are given. A caller can choose a higher one without using them up.
	countedMax = 1 << 50
)

type ids struct {
	// OwnDigit returns the last digit that only this load balancer gives out; -1: it has none. May be nil.
	OwnDigit func() int64
	// OwnerOfDigit returns the node that gives out the IDs with a last digit; empty: none. May be nil.
	OwnerOfDigit func(digit int64) string
	// MayBeginHigh reports whether the first ID may follow a gap. May be nil.
	MayBeginHigh func() bool

	blocks  *store.Table // by the first ID of each
	gaps    *store.Table // see rangesKey
	highest atomic.Int64

	mu   sync.Mutex  // guards all below
	free []tenant.ID // of the blocks of this run
	// last is the last ID that this run has given from its range, and end is the highest that it may give; 0: it has none.
	last, end tenant.ID
}

// Counted returns an ID if new ones must be above it, and otherwise 0.
func Counted(id tenant.ID) tenant.ID {
	if id > countedMax {
		return 0
	}
	return id
}

func (s *ids) noteID(id tenant.ID) {
	for old := s.highest.Load(); int64(Counted(id)) > old && !s.highest.CompareAndSwap(old, int64(id)); {
		old = s.highest.Load()
	}
}

const (
	// skippedKey is that of the block which has all IDs up to its number.
	skippedKey = "skipped"
	// rangesKey, in gaps, has the end of the highest range.
	rangesKey = "ranges"
	// leaptKey, in gaps, has the last store.DoubtedAt after which a confirmed process has left a gap.
	leaptKey = "leapt"
)

// SkipUpTo lets no load balancer give out these IDs, because another directory or a lost folder may have.
func (s *ids) SkipUpTo(id tenant.ID) {
	if int64(id) > s.blocks.Get(skippedKey).Number {
		s.blocks.Take(store.Here, store.Record{Key: skippedKey, Version: store.Version{Number: int64(id)}})
	}
}

func (s *ids) skipBlock(_, r store.Record, _ store.Origin) {
	if r.Key == skippedKey {
		s.noteID(tenant.ID(r.Number))
	} else if r.Key != leaptKey {
		s.noteID(idOf(r.Key) + blockSize - 1)
	}
}

func (s *ids) skipGap(_, r store.Record, _ store.Origin) {
	if r.Key == rangesKey {
		s.noteID(tenant.ID(r.Number))
	}
}

// giveIDs gives each new tenant an ID that nobody has, or will give out. Call it in the Update that writes them, with the result of
// their Hold. If it returns more than 0, call decideBlocks, and try again.
func (d *Directory) giveIDs(tenants []*Tenant, isWhole bool) (lacking int) {
	s, chosen := &d.ids, map[tenant.ID]bool{}
	highest, isAhead := tenant.ID(s.highest.Load()), false
	for _, t := range tenants {
		chosen[t.ID], isAhead = true, isAhead || Counted(t.ID) > highest
		s.noteID(t.ID)
	}
	if isAhead && s.hasGap() && s.MayBeginHigh != nil && s.MayBeginHigh() { // it can be from a lost folder, which has given out the next ones too
		s.SkipUpTo(s.afterLeap())
	}
	if tenants = slices.DeleteFunc(slices.Clone(tenants), func(t *Tenant) bool { return t.ID != 0 }); len(tenants) == 0 {
		return 0
	}
	isUsed := func(id tenant.ID) bool { return chosen[id] || d.table.Get(keyOf(id)).Key != "" }
	s.mu.Lock()
	defer s.mu.Unlock()
	next := d.sourceLocked(len(tenants), isWhole, isUsed)
	if next == nil {
		return len(tenants) - len(s.free)
	}
	for _, t := range tenants {
		t.ID = next()
		s.noteID(t.ID)
	}
	return 0
}

// sourceLocked returns what gives the next n IDs; nil: it needs more blocks.
func (d *Directory) sourceLocked(n int, isWhole bool, isUsed func(tenant.ID) bool) (next func() tenant.ID) {
	s, id, digit := &d.ids, tenant.ID(0), tenant.ID(-1)
	if s.OwnDigit != nil {
		digit = tenant.ID(s.OwnDigit())
	}
	var doubtedAt, leaptAt int64
	isConfirmed := d.store.IsConfirmed(func() {
		id, doubtedAt, leaptAt = tenant.ID(s.highest.Load()), d.store.DoubtedAt(), s.gaps.Get(leaptKey).Number
	})
	if isConfirmed && (doubtedAt > leaptAt || !s.hasGap() && s.MayBeginHigh != nil && s.MayBeginHigh()) {
		id = d.leaveGap()
		s.SkipUpTo(id)
	}
	if isConfirmed && doubtedAt > leaptAt {
		s.gaps.Take(store.Here, store.Record{Key: leaptKey, Version: store.Version{Number: doubtedAt}})
	}
	skipped := Counted(tenant.ID(s.blocks.Get(skippedKey).Number))
	s.free = slices.DeleteFunc(s.free, func(id tenant.ID) bool { return id <= skipped || isUsed(id) })
	if s.last < skipped || isConfirmed && isWhole {
		s.last, s.end = 0, 0
	}
	switch {
	case isConfirmed && !d.store.HasHadOthers() && (isWhole || !d.store.HasDatabase()):
		return func() tenant.ID { id = nextFree(-1, id, isUsed); return id }
	case isConfirmed && digit >= 0:
		return func() tenant.ID { id = nextFree(digit, id, isUsed); return id }
	case isConfirmed && len(s.free) >= n:
		return func() tenant.ID { id, s.free = s.free[0], s.free[1:]; return id }
	case digit < 0 && len(s.free) < n && (isWhole || len(d.store.Standings()) > 1): // else only chance would keep it apart from them
		return nil
	}
	return func() tenant.ID {
		if s.last = nextFree(digit, s.last, isUsed); s.last > s.end {
			s.end = d.leaveGap()
			s.last = nextFree(digit, s.end-rangeSize, isUsed)
		}
		return s.last
	}
}

// nextFree returns the next free ID with a last digit; -1: any.
func nextFree(digit, after tenant.ID, isUsed func(tenant.ID) bool) tenant.ID {
	for id := after + 1; ; id++ {
		if (digit < 0 || id%10 == digit) && !isUsed(id) {
			return id
		}
	}
}

// leaveGap reserves a range far above all known IDs, and returns its end.
func (d *Directory) leaveGap() tenant.ID {
	first := d.afterLeap()
	if d.store.DoubtedAt() > d.gaps.Get(leaptKey).Number || !d.hasGap() {
		// A backup can lack earlier gaps too, so the clock gives a number that an earlier beginning has not reached.
		first = max(first, tenant.ID(time.Now().Unix()-clockBegins+rand.Int64N(leap)))
	}
	d.gaps.Take(store.Here, store.Record{Key: rangesKey, Version: store.Version{Number: int64(first + rangeSize)}})
	return first + rangeSize
}

func (s *ids) hasGap() bool { return s.gaps.Get(rangesKey).Key != "" }

func (s *ids) afterLeap() tenant.ID { return tenant.ID(s.highest.Load() + leap + rand.Int64N(leap)) }

// decideBlocks gets at least n more IDs. It needs all load balancers, or the database.
func (s *ids) decideBlocks(ctx context.Context, n int, by string) error {
	var gapEnd tenant.ID // silent load balancers do not get this far; 0: there is no gap
	for n > 0 {
		first := (max(tenant.ID(s.highest.Load()), gapEnd)/blockSize + 1) * blockSize
		err := s.blocks.Decide(ctx, keyOf(first), by, func(old store.Record) (string, error) {
			if old.Key != "" {
				return "", store.ErrTaken
			}
			return "", nil
		})
		if errors.Is(err, store.ErrTaken) {
			continue
		} else if err != nil {
			return fmt.Errorf("this load balancer has no ID of its own yet, and cannot get one: %w", err)
		}
		var taken []tenant.ID
		if gapEnd == 0 {
			taken = s.digitsOf(s.blocks.ConfirmHeld(ctx, store.Question{}).Unsaved().Silent)
		}
		if len(taken) == 10 { // no ID of this block is safe
			gapEnd = s.afterLeap()
		}
		s.mu.Lock()
		for id := first; id < first+blockSize; id++ {
			if !slices.Contains(taken, id%10) {
				s.free, n = append(s.free, id), n-1
			}
		}
		s.mu.Unlock()
	}
	return nil
}

// digitsOf returns the last digits of the IDs that these load balancers give out.
func (s *ids) digitsOf(balancers []store.Answer) (digits []tenant.ID) {
	for digit := int64(0); digit < 10 && s.OwnerOfDigit != nil; digit++ {
		owner := s.OwnerOfDigit(digit)
		if owner != "" && slices.ContainsFunc(balancers, func(a store.Answer) bool { return a.Node == owner }) {
			digits = append(digits, tenant.ID(digit))
		}
	}
	return digits
}
