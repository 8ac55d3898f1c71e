package cache

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/proxy/http1"
)

// surroundings are a budget, and a request without filters.
type surroundings struct{ reserved, limit int64 }

func (b *surroundings) ReserveMemory(n int64) bool {
	fits := b.reserved+n <= b.limit
	if fits {
		b.reserved += n
	}
	return fits
}

func (b *surroundings) ReleaseMemory(n int64)                       { b.reserved -= n }
func (*surroundings) WatchClient() (<-chan struct{}, func())        { return nil, func() {} }
func (*surroundings) IsOwnCookie(_, _ []byte) bool                  { return false }
func (*surroundings) AppendAddedHeaders(b []byte) []byte            { return b }
func (*surroundings) Edit(int) (name string, value []byte, ok bool) { return "", nil, false }

// look lets a request look for its response.
func look(t *testing.T, s *Store, tenant, path, headers string) *Visit {
	t.Helper()
	var request http1.Request
	if err := request.Parse([]byte("GET "+path+" HTTP/1.1\r\nHost: "+tenant+".test\r\n"+headers+"\r\n"), &http1.Rules{FieldsMax: 10}); err != 0 {
		t.Fatal(err)
	}
	v := &Visit{Request: Request{Store: s, Options: &Options{MaxBody: 1 << 20}, Head: &request, Path: request.Path, Tenant: []byte(tenant), IsKnown: true,
		Sender: &surroundings{}, Client: netip.IPv6Loopback(), Now: time.Now()}}
	v.Begin()
	return v
}

// begin takes a request through the cache, up to the end of its response, which has size bytes.
func begin(t *testing.T, s *Store, tenant, path string, size int) *Visit {
	t.Helper()
	v := look(t, s, tenant, path, "")
	if v.Result < Hit {
		var h http1.Response
		new(http1.ResponseParser).Parse(&h, fmt.Appendf(nil, "HTTP/1.1 200 OK\r\nCache-Control: max-age=86400\r\nContent-Length: %d\r\n\r\n", size))
		if v.Receive(&h, len(h.Fields)) {
			v.Reset(io.Discard)
			v.Write(make([]byte, size))
			v.Close()
		}
	}
	return v
}

func get(t *testing.T, s *Store, tenant, path string, size int) Result {
	t.Helper()
	v := begin(t, s, tenant, path, size)
	defer v.End(true)
	return v.Result
}

// TestNobodyIsPushedOut: tenants within an equal share keep all their entries, whatever the others store and hold.
func TestNobodyIsPushedOut(t *testing.T) {
	for seed := range uint64(4) {
		random, budget := rand.New(rand.NewPCG(seed, 0)), &surroundings{limit: 1 << 40}
		s := NewStore(budget)
		const size = 2 << 20
		s.Resize(size)
		small, large := 1+random.IntN(8), 1+random.IntN(4)
		var held []*Visit
		flood := func(requests int) {
			for range requests {
				v := begin(t, s, fmt.Sprint("large", random.IntN(large)), fmt.Sprint("/", random.IntN(200)), random.IntN(1<<random.IntN(19)))
				if len(held) < 3 && v.holds != nil && len(v.holds.body) < 40<<10 { // a slow reader
					held = append(held, v)
				} else {
					v.End(true)
				}
				if stats := s.Stats(); stats.Bytes > size || stats.Bytes != budget.reserved {
					t.Fatalf("seed %d: %d bytes, %d reserved", seed, stats.Bytes, budget.reserved)
				}
			}
		}
		flood(random.IntN(500))
		each := (size*2/3 - 3*42<<10) / (small + large) / (5 << 10)
		for _, want := range []Result{Miss, Hit} {
			for i := range small * each {
				if got := get(t, s, fmt.Sprint("small", i%small), fmt.Sprint("/", i), 3000); got != want {
					t.Fatalf("seed %d: entry %d of %d tenants beside %d large ones: %v", seed, i, small, large, got)
				}
			}
			flood(500)
		}
		s.Purge(Purge{})
		for _, v := range held {
			if budget.reserved == 0 {
				t.Errorf("seed %d: a body that is being read does not count", seed)
			}
			v.End(true)
		}
		if budget.reserved != 0 || len(s.owners) != 0 {
			t.Errorf("seed %d: %d bytes and %d owners are left", seed, budget.reserved, len(s.owners))
		}
	}
}

// TestAliasesAfterRemovals: a write must find exactly the entries that are left.
func TestAliasesAfterRemovals(t *testing.T) {
	s, entries := NewStore(nil), make([]*entry, 20)
	for i := range entries {
		entries[i] = &entry{alias: "a"}
		s.addAliasLocked(entries[i])
	}
	for random := rand.New(rand.NewPCG(1, 0)); len(entries) > 0; {
		i := random.IntN(len(entries))
		s.removeAliasLocked(entries[i])
		entries = slices.Delete(entries, i, i+1)
		if left := s.byAlias["a"]; len(left) != len(entries) || slices.ContainsFunc(entries, func(e *entry) bool { return !slices.Contains(left, e) }) {
			t.Fatalf("with %d entries left, the alias has others", len(entries))
		}
	}
	if len(s.byAlias) > 0 {
		t.Error("the alias stays")
	}
}

func TestUsedEntriesStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := &surroundings{limit: 100 << 10}
		s := NewStore(budget)
		s.Resize(1 << 30)
		get(t, s, "a", "/hot", 100)
		for i := range 1000 {
			if get(t, s, "a", fmt.Sprint("/", i), 100); get(t, s, "a", "/hot", 100) != Hit {
				t.Fatalf("it is gone after %d others", i)
			}
		}
		if before := s.Stats().Bytes; before > budget.limit || s.Shrink(50<<10) < 50<<10 || s.Stats().Bytes > before-50<<10 {
			t.Errorf("%d of %d bytes are left", s.Stats().Bytes, before)
		}
		time.Sleep(2*sweepEvery + time.Second)
		if stats := s.Stats(); stats.Bytes != 0 {
			t.Errorf("unused entries stay: %+v", stats)
		}
	})
}

func TestPurge(t *testing.T) {
	for p, want := range map[Purge]string{{}: "", {Tenant: "a"}: "b/x/1", {Host: "b.test"}: "a/x/1 a/caf%C3%A9?q a/y", {Prefix: "/x/"}: "a/caf%C3%A9?q a/y",
		{Tenant: "a", Prefix: "/café"}: "a/x/1 a/y b/x/1", {Prefix: "/café?r"}: "a/x/1 a/caf%C3%A9?q a/y b/x/1"} {
		s, all := NewStore(&surroundings{limit: 1 << 30}), strings.Fields("a/x/1 a/caf%C3%A9?q a/y b/x/1")
		s.Resize(1 << 20)
		for _, url := range all {
			get(t, s, url[:1], url[1:], 10)
		}
		var left []string
		s.Purge(p)
		for _, url := range all {
			if get(t, s, url[:1], url[1:], 10) == Hit {
				left = append(left, url)
			}
		}
		if got := strings.Join(left, " "); got != want {
			t.Errorf("%+v leaves %q", p, got)
		}
	}
}

// TestWriteRemovesRenewedEntry: a write at the target of an own host also reaches an entry that a member has confirmed.
func TestWriteRemovesRenewedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStore(&surroundings{limit: 1 << 20})
		s.Resize(1 << 20)
		f := func(status string, want Result) {
			t.Helper()
			var request http1.Request
			var h http1.Response
			request.Parse([]byte("GET /a HTTP/1.1\r\nHost: acme.test\r\n\r\n"), &http1.Rules{FieldsMax: 10})
			new(http1.ResponseParser).Parse(&h, []byte("HTTP/1.1 "+status+"\r\nCache-Control: max-age=60\r\nETag: \"1\"\r\nContent-Length: 0\r\n\r\n"))
			v := &Visit{Request: Request{Store: s, Options: &Options{}, Head: &request, Path: request.Path, Tenant: []byte("acme"), Sender: &surroundings{},
				RoutedHost: []byte("acme.app.test"), RoutedPath: request.Path, Client: netip.IPv6Loopback(), Now: time.Now()}}
			defer v.End(true)
			v.Begin()
			if v.Conditions(func(_, _ string) {}); v.Result < Hit && !v.Replace(&h) {
				v.Receive(&h, len(h.Fields))
			}
			if v.Result != want {
				t.Errorf("%v, want %v", v.Result, want)
			}
		}
		f("200 OK", Miss)
		time.Sleep(2 * time.Minute)
		f("304 Not Modified", Revalidated)
		f("200 OK", Hit)
		s.NoteWrite([]byte("acme"), []byte("acme.app.test"), "", []byte("/a"))
		f("200 OK", Miss)
	})
}

// watchedBudget lets a test act while entries are being removed.
type watchedBudget struct {
	surroundings
	onRelease func()
}

func (b *watchedBudget) ReleaseMemory(n int64) {
	if b.surroundings.ReleaseMemory(n); b.onRelease != nil {
		b.onRelease()
	}
}

// TestRequestDuringRemoval: a 304 does not bring back an entry that a request has found while others were being removed.
func TestRequestDuringRemoval(t *testing.T) {
	for name, remove := range map[string]func(*Store){
		"purge": func(s *Store) { s.Purge(Purge{Tenant: "a"}) },
		"write": func(s *Store) { s.NoteWrite([]byte("a"), []byte("a.test"), "", []byte("/")) },
	} {
		budget := &watchedBudget{surroundings: surroundings{limit: 1 << 40}}
		s := NewStore(budget)
		s.Resize(1 << 20)
		response := func(text string) *http1.Response {
			var h http1.Response
			new(http1.ResponseParser).Parse(&h, []byte("HTTP/1.1 "+text+"\r\nCache-Control: max-age=1\r\nAge: 5\r\nETag: \"1\"\r\n\r\n"))
			return &h
		}
		themes := []string{"X-Theme: dark\r\n", "X-Theme: light\r\n"}
		for _, theme := range themes {
			v, h := look(t, s, "a", "/", theme), response("200 OK\r\nContent-Length: 0")
			v.Receive(h, len(h.Fields))
			v.End(true)
		}
		var found []*Visit
		budget.onRelease = func() {
			for _, theme := range themes {
				if v := look(t, s, "a", "/", theme); v.Result == Expired {
					found = append(found, v)
				} else {
					v.End(true)
				}
			}
		}
		remove(s)
		budget.onRelease = nil
		for _, v := range found {
			v.Conditions(func(_, _ string) {})
			v.Replace(response("304 Not Modified"))
			v.End(true)
		}
		if left := s.Stats().Entries; len(found) != 1 || left != 0 {
			t.Errorf("%s: %d requests found an entry, and %d entries are left; want 1 and 0", name, len(found), left)
		}
	}
}
