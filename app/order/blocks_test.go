package order

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/balancer"
	"jetway/internal/store"
	"jetway/tenant"
)

func TestBlockOutlastsClockAhead(t *testing.T) {
	const key = "192.0.2.1/32 0"
	var e *Env
	var kind Kind
	synctest.Test(t, func(t *testing.T) {
		e, kind = withStoredTenants(t, &batches{}), blocks()
		e.Add(kind)
		e.Table(Blocks).Take(store.Here, store.Record{Key: key, Version: store.Version{Number: time.Now().UnixMilli()}, Value: encode(Block{Until: time.Now().Add(time.Hour)})})
		time.Sleep(2 * time.Hour)
		if kind.Tidy(t.Context(), e); e.Router.Blocks.Len() != 0 {
			t.Error("it has not ended")
		}
	})
	synctest.Test(t, func(t *testing.T) { // its clock begins anew
		if kind.Tidy(t.Context(), e); e.Router.Blocks.Until(parseBlockKey(key)) == 0 {
			t.Error("it is not in effect, although the clock is right again")
		}
	})
}

// sameID is a directory service that has one ID for all names.
type sameID tenant.ID

func (id sameID) Lookup(context.Context, string) (tenant.Entry, error) {
	return tenant.Entry{ID: tenant.ID(id)}, nil
}

// TestRefusedBlockNamesRefresh: the cache of a peer still has the former tenant of a name.
func TestRefusedBlockNamesRefresh(t *testing.T) {
	f := func(d tenant.Directory, want string) {
		t.Helper()
		tenants, _ := tenant.NewResolver(tenant.Config{}, d)
		router, _ := balancer.NewRouter(balancer.Config{Tenants: tenants}, balancer.Options{})
		r := store.Record{Key: "192.0.2.1/32 8", Value: encode(Block{Tenant: "acme", Until: time.Now().Add(time.Hour)})}
		if got := fmt.Sprint((&Env{Router: router}).checkBlock(r)); !strings.Contains(got, want) {
			t.Errorf("%s, want %s", got, want)
		}
	}
	cache := tenant.NewCache(tenant.CacheConfig{TTL: time.Hour, Entries: 1000}, sameID(7), nil)
	if err := cache.Refresh(t.Context(), "acme"); err != nil {
		t.Fatal(err)
	}
	f(cache, `not 8; run "jetway tenants refresh acme", give`)
	list, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 7}}, nil)
	f(list, "not 8; give")
}
