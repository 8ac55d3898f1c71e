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
