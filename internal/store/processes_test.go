package store_test

import (
	"context"
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
)

// generation is one of the processes that upgrades have left. Each reaches only the one before and the one after it.
type generation struct {
	store.Network
	store    *store.Store
	others   map[string]*generation
	isFrozen bool
}

func (g *generation) Contacts() (list []store.Contact) {
	for way := range g.others {
		list = append(list, store.Contact{Way: way, Path: store.Process, IsReplaced: way == "older"})
	}
	return list
}

func (g *generation) Call(ctx context.Context, to store.Contact, message []byte) ([]byte, error) {
	if other := g.others[to.Way]; !other.isFrozen {
		return other.store.Serve(ctx, store.Process, message)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestRoundReachesOldestProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all []*generation
		for i := range 3 {
			g := &generation{others: map[string]*generation{}}
			g.store = store.New(store.Options{Network: g, Self: func() store.Balancer { return store.Balancer{Node: "lb-1", Name: "lb"} }})
			if all = append(all, g); i > 0 {
				g.others["older"], all[i-1].others["newer"] = all[i-1], g
			}
		}
		for _, all[0].isFrozen = range []bool{false, true} {
			if r := all[2].store.Ask(t.Context(), store.Question{}); (r.Silent != nil) != all[0].isFrozen {
				t.Errorf("the oldest is frozen: %v; %+v", all[0].isFrozen, r)
			}
		}
		if err := all[2].store.TellProcesses(t.Context()); err != nil {
			t.Errorf("it keeps an upgrade from taking over: %v", err)
		}
	})
}

// batchCounter is a Disk that keeps nothing.
type batchCounter struct {
	store.Disk
	batches int
}

func (*batchCounter) Read(func([]byte) error) bool                        { return true }
func (*batchCounter) Rewrite(int64, func(func()), iter.Seq[[]byte]) error { return nil }
func (d *batchCounter) Append([]byte) error                               { d.batches++; return nil }

// TestPassOn: an order of a process that has handed over lasts only if the next one saves it.
func TestPassOn(t *testing.T) {
	f := func(name string, want bool, meanwhile func(old, next *generation, savesFrom *time.Time)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			var tables []*store.Table
			start := func(disk store.Disk, savesFrom *time.Time) *generation {
				g := &generation{others: map[string]*generation{}}
				g.store = store.New(store.Options{Network: g, Self: func() store.Balancer { return store.Balancer{Node: "lb-1", Name: "lb"} },
					MaySave: func() error {
						if time.Now().Before(*savesFrom) {
							return errors.New("it is being upgraded")
						}
						return nil
					}})
				tables = append(tables, g.store.Table(store.Kind{Name: "order"}))
				g.store.Load(disk)
				return g
			}
			disk, savesFrom := &batchCounter{}, time.Now().Add(time.Hour)
			old, next := start(&batchCounter{}, new(savesFrom)), start(disk, &savesFrom)
			old.others["newer"], next.others["older"] = next, old
			round, err := tables[0].Order(t.Context(), store.Order{Plan: store.Put(store.Record{Key: "k", Value: "v"})})
			if err != nil || len(round.Lacking()) != 1 {
				t.Fatalf("%+v, %v", round, err)
			}
			meanwhile(old, next, &savesFrom)
			if lasts := old.store.PassOn(t.Context(), &round); lasts != want || lasts != (round.Lacking() == nil) || lasts != (disk.batches > 0) {
				t.Errorf("%s: it lasts: %t, in %d batches, but not at %v", name, lasts, disk.batches, round.Lacking())
			}
		})
	}
	f("it takes over", true, func(_, _ *generation, savesFrom *time.Time) { *savesFrom = time.Now().Add(time.Second) })
	f("it never saves", false, func(_, _ *generation, _ *time.Time) {})
	f("it has ended", false, func(old, _ *generation, savesFrom *time.Time) { *savesFrom = time.Now(); clear(old.others) })
	f("it is frozen", false, func(_, next *generation, savesFrom *time.Time) { *savesFrom, next.isFrozen = time.Now(), true })
}
