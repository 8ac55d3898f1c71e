package tenant

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// oneTenant is a source with the tenant acme, which has one alias of each kind.
type oneTenant struct {
	mu     sync.Mutex
	id     ID
	alias  string
	isDown bool
}

func (s *oneTenant) set(id ID, alias string, isDown bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.id, s.alias, s.isDown = id, alias, isDown
}

func (s *oneTenant) Lookup(context.Context, string) (Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Entry{Name: "acme", ID: s.id}, nil
}

func (s *oneTenant) name(_ context.Context, alias string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if hash := hashOf(s.alias); s.isDown {
		return "", errors.New("down")
	} else if alias != s.alias && alias != string(hash[:]) {
		return "", ErrNotFound
	}
	return "acme", nil
}

func (s *oneTenant) LookupHost(ctx context.Context, host string) (OwnHost, error) {
	name, err := s.name(ctx, host)
	return OwnHost{Host: host, Tenant: name}, err
}

func TestCachedAliasesEndWithTheID(t *testing.T) {
	cfg := CacheConfig{TTL: time.Hour, NegativeTTL: time.Hour, Timeout: time.Minute, Entries: 1000, Concurrency: 4}
	for kind, finds := range map[string]func(*Resolver, string) bool{
		"key": func(r *Resolver, alias string) bool {
			_, err := r.TenantOfKey(hashOf(alias), 1, time.Now().UnixNano())
			return err == nil
		},
		"ID": func(r *Resolver, alias string) bool {
			_, err := r.TenantOfIssuerID(alias, 1, time.Now().UnixNano())
			return err == nil
		},
		"host": func(r *Resolver, alias string) bool {
			h, _ := r.OwnHost([]byte(alias), 1, time.Now().UnixNano())
			return h != nil
		}} {
		s, hosts := &oneTenant{}, &OwnHosts{}
		tenants := NewCache(cfg, s, nil)
		r, _ := NewResolver(Config{}, tenants)
		r.SetCredentials(Credentials{Keys: NewAliasCache(cfg, s.name, nil), IssuerIDs: NewAliasCache(cfg, s.name, nil)})
		r.SetOwnHosts(NewCache(cfg, hosts.Source(s), nil), hosts)
		want := func(alias string, want bool) {
			t.Helper()
			if finds(r, alias) != want {
				t.Errorf("%s %s: want %v", kind, alias, want)
			}
		}
		outdate := func() {
			r.credentials.Keys.Outdate("acme")
			r.credentials.IssuerIDs.Outdate("acme")
			hosts.Outdate("acme")
		}
		s.set(1, "a.test", false)
		want("a.test", true)
		s.set(2, "b.test", false) // the new alias is the first sign of the new tenant
		want("b.test", true)
		if _, outcome := r.OwnHost([]byte("a.test"), 1, time.Now().UnixNano()); kind == "host" && outcome != Unknown {
			t.Errorf("the old host: %v", outcome)
		}
		want("a.test", false)
		s.set(2, "b.test", true)
		want("b.test", true)
		outdate()
		want("b.test", kind == "host") // the operator may have deleted a credential
		s.set(3, "c.test", true)
		tenants.Refresh(t.Context(), "acme")
		want("b.test", false)
		s.set(3, "c.test", false)
		want("b.test", false)
		want("c.test", true)
		s.set(3, "d.test", false)
		outdate()
		want("c.test", false)
	}
}

// hostTable is a HostSource with the tenant of each host.
type hostTable struct{ sync.Map }

func (s *hostTable) LookupHost(_ context.Context, host string) (OwnHost, error) {
	if name, has := s.Load(host); has {
		return OwnHost{Host: host, Tenant: name.(string)}, nil
	}
	return OwnHost{}, ErrNotFound
}

func TestCachedHostFollowsRefresh(t *testing.T) {
	cfg := CacheConfig{TTL: time.Hour, NegativeTTL: time.Hour, Timeout: time.Minute, Entries: 1000, Concurrency: 4}
	source, table, hosts := newFakeSource(3), &hostTable{}, &OwnHosts{}
	tenants, cache := NewCache(cfg, source, nil), NewCache(cfg, hosts.Source(table), nil)
	var changes atomic.Int32
	cache.OnChange = func(string) { changes.Add(1) }
	r, _ := NewResolver(Config{}, tenants)
	r.SetOwnHosts(cache, hosts)
	f := func(refreshed, want string, isChange bool) {
		t.Helper()
		changes.Store(0)
		if err := tenants.Refresh(t.Context(), refreshed); err != nil {
			t.Fatal(err)
		}
		hosts.Outdate(refreshed)
		got := ""
		if h, _ := r.OwnHost([]byte("a.test"), 1, time.Now().UnixNano()); h != nil {
			got = h.Tenant
		}
		if got != want || isChange != (changes.Load() > 0) {
			t.Errorf("after a refresh of %s, the host belongs to %q, want %q; %d changes", refreshed, got, want, changes.Load())
		}
	}
	table.Store("a.test", "t1")
	f("t1", "t1", true)
	f("t3", "t1", false)
	source.set(func(s *fakeSource) { s.tenants["renamed"] = s.tenants["t1"]; delete(s.tenants, "t1") })
	table.Store("a.test", "renamed")
	f("t1", "renamed", true)
	table.Store("a.test", "t2")
	f("renamed", "t2", true)
	table.Delete("a.test")
	f("t2", "", true)
	cache.ForgetUnknown()
	f("t2", "", false)
}

// TestCachedHostOutlastsFormerName: the entry of the host is still fresh when that of its tenant's name ends.
func TestCachedHostOutlastsFormerName(t *testing.T) {
	for how, end := range map[string]func(c *Cache, name string){
		"ttl":    func(c *Cache, name string) { c.Lookup([]byte(name), time.Now().Add(c.cfg.TTL).UnixNano()) },
		"resume": func(c *Cache, name string) { c.Forget(name) },
		"remove": func(c *Cache, name string) { c.Drop(name, 0) },
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := CacheConfig{TTL: time.Hour, NegativeTTL: time.Second, Timeout: time.Minute, Entries: 1000, Concurrency: 4}
			source, table, hosts := newFakeSource(2), &hostTable{}, &OwnHosts{}
			tenants, hostCache := NewCache(cfg, source, nil), NewCache(cfg, hosts.Source(table), nil)
			go tenants.Run(t.Context())
			r, _ := NewResolver(Config{}, tenants)
			r.SetOwnHosts(hostCache, hosts)
			f := func(want string, lookups uint64) {
				t.Helper()
				before := hostCache.Status().Found
				for range 3 {
					if h, _ := r.OwnHost([]byte("a.test"), 1, time.Now().UnixNano()); h == nil || h.Tenant != want {
						t.Fatalf("%s: the host is %+v, want that of %s", how, h, want)
					}
				}
				if got := hostCache.Status().Found - before; got != lookups {
					t.Errorf("%s: %d lookups of the host of %s, want %d", how, got, want, lookups)
				}
			}
			rename := func(from, to string) {
				time.Sleep(time.Minute)
				source.set(func(s *fakeSource) { s.tenants[to] = s.tenants[from]; delete(s.tenants, from) })
				end(tenants, from)
				synctest.Wait()
			}
			table.Store("a.test", "t1")
			tenants.Fetch([]byte("t2"), 1)
			f("t1", 1)
			rename("t1", "away")
			f("t1", 1) // the host stays behind, and is not looked up for each request
			rename("away", "t1")
			f("t1", 0)
			table.Store("a.test", "renamed")
			rename("t1", "renamed")
			f("renamed", 1)
		})
	}
}

// TestLateAnswerBringsNoKeyBack: a lookup has read the key before its deletion and the refresh of its tenant.
func TestLateAnswerBringsNoKeyBack(t *testing.T) {
	for _, isCached := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cfg, s := CacheConfig{TTL: time.Minute, NegativeTTL: time.Second, Timeout: time.Minute, Entries: 1000, Concurrency: 4}, &oneTenant{id: 1, alias: "old"}
			r, _ := NewResolver(Config{}, NewCache(cfg, s, nil))
			keys := NewAliasCache(cfg, func(ctx context.Context, alias string) (string, error) {
				defer time.Sleep(time.Second)
				return s.name(ctx, alias)
			}, nil)
			r.SetCredentials(Credentials{Keys: keys})
			go keys.Cache().Run(t.Context())
			use := func() error { _, err := r.TenantOfKey(hashOf("old"), 1, time.Now().UnixNano()); return err }
			if isCached {
				use()
				time.Sleep(cfg.TTL)
			}
			go use()
			time.Sleep(time.Millisecond)
			s.set(1, "new", false)
			keys.Outdate("acme")
			time.Sleep(10 * time.Second)
			if err := use(); err != ErrNotFound {
				t.Errorf("cached %v: %v", isCached, err)
			}
		})
	}
}

func TestDoubtReachesEarlierBindings(t *testing.T) {
	var b bindings[string]
	for _, name := range []string{"acme", "beta", "acme", "beta"} {
		n := b.number(name, name, Who{ID: 1})
		b.all()[n-1].outdated.Store(true) // as when its tenant is missing for a moment
	}
	b.doubt("acme")
	for i, e := range b.all() {
		if e.isDoubted.Load() != (e.value == "acme") {
			t.Errorf("binding %d of %s: doubted is %v", i, e.value, e.isDoubted.Load())
		}
	}
}
