package orders

import (
	"math/rand/v2"
	"testing"

	"jetway/internal/store"
	"jetway/tenant"
)

func TestRenamesMergeInAnyOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		b, want := NewBook(store.New(store.Options{})), [4]int64{}
		b.NoteRename("acme", 1)
		first := b.deleted.names.renames.Select(func(store.Record) bool { return true })[0]
		want = [4]int64{first.Number, 0, first.Number, first.Number}
		for range 5 {
			loss := tenant.NameLoss{At: first.Number - 3 + random.Int64N(6), By: tenant.ID(1 + random.IntN(3))}
			b.deleted.names.renames.Take(store.Elsewhere, renameRecord(first.Key, loss))
			for id := range want {
				if tenant.ID(id) != loss.By {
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

func TestRenameKnowsOfGoingBack(t *testing.T) {
	b := NewBook(store.New(store.Options{}))
	b.NoteWentBack()
	if b.NoteRename("acme", 1); b.NameLoss("acme").WentBack {
		t.Error("that was before the rename")
	}
	if b.NoteWentBack(); !b.NameLoss("acme").WentBack {
		t.Error("that was after the rename")
	}
}
