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

// A new ID is above all that are known. A load balancer that is alone takes the next one. With others, it takes the next that
// ends in a digit of its own, so it needs nobody's answer. One that has no digit takes them from a block that all have agreed to.
// A database can agree for one that is silent. That one may go on with its digit, so the block leaves it out.

const (
	anyDigit  = 10
	blockSize = 100
	// leap is at least how many IDs a run leaves out if no peer has confirmed its folder. That can be a backup, which lacks
	// the last IDs that this load balancer has given. The same holds after each store.DoubtedAt.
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

	blocks  *store.Table // by the first ID of each
	highest atomic.Int64
	leaps   sync.Once

	mu   sync.Mutex
	free []tenant.ID // of the blocks of this run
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
	// leaptKey has the last store.DoubtedAt after which IDs were left out.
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

// giveIDs gives each new tenant an ID that nobody has, or will give out. Call it in the Update that writes them. If it
// returns more than 0, call decideBlocks, and try again.
func (d *Directory) giveIDs(tenants []*Tenant) (lacking int) {
	for _, t := range tenants {
		d.noteID(t.ID)
	}
	tenants = slices.DeleteFunc(slices.Clone(tenants), func(t *Tenant) bool { return t.ID != 0 })
	digit := int64(-1)
	if len(tenants) == 0 || len(d.store.Standings()) == 1 {
		digit = anyDigit
	} else if d.OwnDigit != nil {
		digit = d.OwnDigit()
	}
	// The list is read first, because the doubt comes before the end of a lost load balancer.
	if at := d.store.DoubtedAt(); len(tenants) > 0 && at > d.blocks.Get(leaptKey).Number {
		// A backup can lack earlier leaps too, so the clock gives a number that an earlier beginning has not reached.
		d.SkipUpTo(max(d.afterLeap(), tenant.ID(time.Now().Unix()-clockBegins+rand.Int64N(leap))))
		d.blocks.Take(store.Here, store.Record{Key: leaptKey, Version: store.Version{Number: at}})
	}
	if digit < 0 {
		return d.giveFromBlocks(tenants)
	}
	if digit != anyDigit && !d.store.CaughtUp() {
		d.leaps.Do(func() { d.noteID(d.afterLeap()) })
	}
	for _, t := range tenants {
		for t.ID == 0 || d.table.Get(keyOf(t.ID)).Key != "" {
			if t.ID = max(t.ID, tenant.ID(d.highest.Load())) + 1; digit != anyDigit {
				t.ID += (tenant.ID(digit) - t.ID%10 + 10) % 10
			}
		}
		d.noteID(t.ID)
	}
	return 0
}

func (s *ids) afterLeap() tenant.ID { return tenant.ID(s.highest.Load() + leap + rand.Int64N(leap)) }

func (d *Directory) giveFromBlocks(tenants []*Tenant) (lacking int) {
	s := &d.ids
	s.mu.Lock()
	defer s.mu.Unlock()
	skipped := Counted(tenant.ID(s.blocks.Get(skippedKey).Number)) // a block can be older than the last leap
	s.free = slices.DeleteFunc(s.free, func(id tenant.ID) bool { return id <= skipped || d.table.Get(keyOf(id)).Key != "" })
	if len(s.free) < len(tenants) {
		return len(tenants) - len(s.free)
	}
	for _, t := range tenants {
		t.ID, s.free = s.free[0], s.free[1:]
	}
	return 0
}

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
