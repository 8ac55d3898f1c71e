package tenant

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// farSource has the names that begin with "tenant". Each lookup takes roundTrip.
type farSource struct {
	lookups atomic.Int64
	isDown  atomic.Bool
}

const roundTrip = 50 * time.Millisecond

func (s *farSource) Lookup(_ context.Context, name string) (Entry, error) {
	s.lookups.Add(1)
	time.Sleep(roundTrip)
	switch {
	case s.isDown.Load():
		return Entry{}, errors.New("down")
	case strings.HasPrefix(name, "tenant"):
		return Entry{Name: name, ID: 1}, nil
	}
	return Entry{}, ErrNotFound
}

func TestGroups(t *testing.T) {
	for _, areIDs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cfg, s := CacheConfig{TTL: time.Hour, NegativeTTL: 10 * time.Second, Timeout: 5 * roundTrip, Entries: 1000, Concurrency: 16}, &farSource{}
			r, _ := NewResolver(Config{}, NewCache(cfg, s, nil))
			r.SetCredentials(Credentials{IssuerIDs: NewAliasCache(cfg, func(ctx context.Context, id string) (string, error) {
				e, err := s.Lookup(ctx, id)
				return e.Name, err
			}, nil)})
			var groups []string
			for i := range 40 {
				groups = append(groups, fmt.Sprint("team", i))
			}
			groups = append(groups, "tenant1")
			f := func(list []string, wanted string, want Matches, roundTrips time.Duration) {
				t.Helper()
				if areIDs && roundTrips > 0 && want.Tenant != "" && !want.HasFailed {
					roundTrips++ // for the tenant of a new ID, which routing needs anyway
				}
				start := time.Now() // the clock is that of synctest
				got := r.MatchGroups(Groups{List: list, AreIssuerIDs: areIDs, Wanted: []byte(wanted)}, 1, start.UnixNano())
				if took := time.Since(start); got != want || took > roundTrips*roundTrip {
					t.Errorf("IDs %v: got %+v after %v, want %+v", areIDs, got, took, want)
				}
			}
			one := Matches{Tenant: "tenant1"}
			f(groups[40:], "", one, 1)
			f(groups, "", one, 10)
			if n := s.lookups.Load(); n > 46 {
				t.Errorf("%d lookups for 41 groups", n)
			}
			time.Sleep(2 * cfg.NegativeTTL)
			before := s.lookups.Load()
			f(groups, "", one, 0)
			if time.Sleep(time.Second); s.lookups.Load() == before {
				t.Error("old results are not checked again")
			}
			f([]string{"tenant1", "tenant2"}, "", Matches{Tenant: "tenant1", HasSeveral: true}, 1)
			f([]string{"tenant1", "tenant3"}, "tenant3", Matches{Tenant: "tenant3"}, 1)

			s.isDown.Store(true)
			time.Sleep(2 * cfg.NegativeTTL)
			f(groups, "tenant1", one, 0)
			f([]string{"new", "tenant1"}, "", Matches{Tenant: "tenant1", HasFailed: true}, 2)
			f([]string{"other", "tenant9"}, "", Matches{HasFailed: true}, 2)
			f(groups, "", one, 0)
			time.Sleep(time.Second) // for the last lookups
		})
	}
}
