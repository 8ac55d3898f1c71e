package orders

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
)

func TestRenamesMergeInAnyOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		b, want := NewBook(store.New(store.Options{})), [4]int64{}
		b.NoteRename("acme", 1)
		first := b.LostNames()[0]
		want = [4]int64{first.At, 0, first.At, first.At}
		for _, offset := range random.Perm(6) {
			loss := tenant.LostName{Hash: first.Hash, At: first.At - 5 + 2*int64(offset), ID: tenant.ID(1 + random.IntN(3)), IsRename: true}
			b.NoteLostNames(loss, loss)
			if next, _ := b.NextLoss("acme", loss.At); next != loss {
				t.Fatalf("from its time on, the first loss is %v, want %v", next, loss)
			}
			for id := range want {
				if tenant.ID(id) != loss.ID {
					want[id] = max(want[id], loss.At)
				}
				if got := b.NameLoss("acme").For(tenant.ID(id)); got != want[id] {
					t.Fatalf("for tenant %d, the name was lost at %d, want %d", id, got, want[id])
				}
			}
		}
	}
}

func TestNameLostAtAllocatesNothing(t *testing.T) {
	b := NewBook(store.New(store.Options{}))
	b.NoteRename("acme", 1)
	r, _ := tenant.NewResolver(tenant.Config{}, nil)
	r.SetNameLosses(b.NameLoss)
	if n := testing.AllocsPerRun(100, func() {
		if r.NameLostAt("acme") == 0 || r.NameLostAt("beta") != 0 || b.NameDeletedAt("acme") != 0 {
			t.Error("only acme was lost, and not by a deletion")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// TestLossByTheLatestClock: a clock that is behind must not let recent tokens count for the next tenant. Bills keep our own time.
func TestLossByTheLatestClock(t *testing.T) {
	for ahead, want := range map[time.Duration]time.Duration{0: 0, 2 * time.Minute: 2 * time.Minute, 1000 * time.Hour: aheadMax} {
		synctest.Test(t, func(t *testing.T) {
			b, now := NewBook(store.New(store.Options{})), time.Now().UnixMilli()
			b.PeersAhead = func() time.Duration { return ahead }
			b.NoteRename("acme", 1)
			b.Delete(Deletion{Tenant: "bolt", ID: 2})
			b.Delete(Deletion{Tenant: "old", ID: 3, At: now - 3600_000})
			b.EndDeleted(func(string) tenant.ID { return 0 })
			for _, name := range []string{"acme", "bolt"} {
				if billed, _ := b.NextLoss(name, 0); b.NameLoss(name).For(9) != now+want.Milliseconds() || billed.At != now {
					t.Errorf("%s, a peer is %v ahead: proofs end at %d, the bill at %d; now is %d", name, ahead, b.NameLoss(name).For(9), billed.At, now)
				}
			}
			if b.NameLoss("acme").For(1) != 0 || b.NameDeletedAt("bolt") != now || b.NameLoss("old").At != now-3600_000 || len(b.LostNames()) != 3 {
				t.Errorf("a peer is %v ahead: %v", ahead, b.LostNames())
			}
		})
	}
}
