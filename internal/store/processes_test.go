package store_test

import (
	"context"
	"testing"
	"testing/synctest"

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
