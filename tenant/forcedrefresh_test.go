package tenant

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

type sourceFunc func(name string) (Entry, error)

func (f sourceFunc) Lookup(_ context.Context, name string) (Entry, error) { return f(name) }

// TestRefreshWins: a slow lookup that has read the old entry does not undo a later Refresh.
func TestRefreshWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		numbers, answers := new(PlanNumbers), make(chan string, 2)
		answers <- "old"
		answers <- "new"
		c := NewCache(CacheConfig{TTL: time.Hour, Timeout: time.Minute, Entries: 1000, Concurrency: 2}, sourceFunc(func(string) (Entry, error) {
			domain := <-answers
			if domain == "old" {
				time.Sleep(time.Second)
			}
			return Entry{ID: 1, Domain: domain}, nil
		}), numbers)
		first := make(chan Facts)
		go func() { f, _ := c.Fetch([]byte("acme"), 0); first <- f }()
		time.Sleep(time.Millisecond)
		if err := c.Refresh(t.Context(), "acme"); err != nil {
			t.Fatal(err)
		}
		waited := <-first
		if now, _ := c.Lookup([]byte("acme"), time.Now().UnixNano()); now != waited || numbers.DomainsOf(&now)[0] != "new" {
			t.Errorf("the domains are %q and %q", numbers.DomainsOf(&waited), numbers.DomainsOf(&now))
		}
	})
}

// TestDropWins: the first lookup of a tenant can have read its row before the deletion.
func TestDropWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deletedAt := time.Now().Add(time.Millisecond)
		c := NewCache(CacheConfig{TTL: time.Hour, NegativeTTL: time.Hour, Timeout: time.Minute, Entries: 1000, Concurrency: 2}, sourceFunc(func(string) (Entry, error) {
			if time.Now().After(deletedAt) {
				return Entry{}, ErrNotFound
			}
			time.Sleep(time.Second)
			return Entry{ID: 1}, nil
		}), new(PlanNumbers))
		time.AfterFunc(time.Until(deletedAt), func() { c.Drop("acme", 1) })
		if _, o := c.Fetch([]byte("acme"), 0); o != Unknown {
			t.Errorf("the request that has waited finds it %v", o)
		}
		if _, o := c.Lookup([]byte("acme"), time.Now().UnixNano()); o != Unknown {
			t.Errorf("the deleted tenant is back: %v", o)
		}
	})
}

func TestForgetAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id, name := ID(1), []byte("acme")
		c := NewCache(CacheConfig{TTL: time.Hour, Timeout: time.Minute, Entries: 1000, Concurrency: 2}, sourceFunc(func(string) (Entry, error) {
			return Entry{ID: id}, nil
		}), new(PlanNumbers))
		var peers DirectoryExchange
		peers.SetCache(c)
		if err := c.Refresh(t.Context(), "acme"); err != nil {
			t.Fatal(err)
		}
		_, before := peers.Digest(0)
		id = 2
		c.ForgetAll()
		if _, after := peers.Digest(0); after == before {
			t.Error("the peers are not told")
		}
		if _, o := c.Lookup(name, time.Now().UnixNano()); o != NotCached {
			t.Errorf("the entry is still used: %v", o)
		}
		if f, _ := c.Fetch(name, 0); f.ID != 2 {
			t.Errorf("the ID is %d", f.ID)
		}
	})
}

// TestForgetWins: a lookup that has read a tenant during a pause, or before a return to the peers, is repeated. Who waits for it does not fail.
func TestForgetWins(t *testing.T) {
	for how, forget := range map[string]func(*Cache){"one": func(c *Cache) { c.Forget("acme") }, "all": (*Cache).ForgetAll} {
		synctest.Test(t, func(t *testing.T) {
			name := []byte("acme")
			c := NewCache(CacheConfig{TTL: time.Hour, Timeout: time.Minute, Entries: 1000, Concurrency: 2}, countingSource(), new(PlanNumbers))
			time.AfterFunc(time.Millisecond, func() { forget(c) })
			if f, o := c.Fetch(name, 0); f.ID != 2 {
				t.Errorf("%s: the request gets the ID %d (%v), want that of the second lookup", how, f.ID, o)
			}
			if f, _ := c.Lookup(name, time.Now().UnixNano()); f.ID != 2 {
				t.Errorf("%s: the cache has the ID %d", how, f.ID)
			}
			forget(c)
			if _, o := c.Lookup(name, time.Now().UnixNano()); o != NotCached {
				t.Errorf("%s: after a second time, the entry stays: %v", how, o)
			}
		})
	}
}

// TestRefreshOutlastsForget: after a Refresh that has succeeded, the cache has the tenant. A deletion relies on that.
func TestRefreshOutlastsForget(t *testing.T) {
	for how, forget := range map[string]func(*Cache){"one": func(c *Cache) { c.Forget("acme") }, "all": (*Cache).ForgetAll} {
		synctest.Test(t, func(t *testing.T) {
			c := NewCache(CacheConfig{TTL: time.Hour, Timeout: time.Minute, Entries: 1000, Concurrency: 2}, countingSource(), new(PlanNumbers))
			time.AfterFunc(time.Millisecond, func() { forget(c) })
			err := c.Refresh(t.Context(), "acme")
			if f, o := c.Lookup([]byte("acme"), time.Now().UnixNano()); err != nil || f.ID != 2 {
				t.Errorf("%s: the cache has the ID %d (%v, %v), want that of the second lookup", how, f.ID, o, err)
			}
		})
	}
}

// countingSource takes a second for a lookup, and gives the next ID each time.
func countingSource() sourceFunc {
	var last ID
	return func(string) (Entry, error) {
		time.Sleep(time.Second)
		last++
		return Entry{ID: last}, nil
	}
}
