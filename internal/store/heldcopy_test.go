package store

import (
	"strings"
	"testing"
)

func TestHeldCopy(t *testing.T) {
	s := New(Options{})
	var changed []string
	s.Watch(func(_ string, r Record, _ Origin) { changed = append(changed, r.Key) })
	tenants, orders, revoked := s.Table(Kind{Name: "tenant", GoesLast: true}), s.Table(Kind{Name: "order"}), s.Table(Kind{Name: "revoked", KeepsOut: IsOn})
	tenants.Take(Here, Record{Key: "known", Version: Version{Number: 1}})
	large := strings.Repeat("x", heldSizeMax/4)
	f := func(p part, table *Table, key, want string) {
		t.Helper()
		changed = nil
		if _, err := s.mergePart(p, table.newEntry(Record{Key: key, Version: Version{Number: 2}, Value: large}).appendTo(nil), source{origin: Elsewhere}); err != nil {
			changed = append(changed, "refused")
		}
		if got := strings.Join(changed, " "); got != want {
			t.Errorf("%+v: %q, want %q", p, got, want)
		}
	}
	for try := range uint64(6) { // broken ones do not add up
		f(part{Copy: 1 + try}, orders, "order", "")
	}
	f(part{Copy: 5, Number: 1, Ends: true}, orders, "late", "refused")
	f(part{Copy: 6, Number: 1}, revoked, "key", "key")
	f(part{Copy: 6, Number: 2}, tenants, "new", "")
	f(part{Copy: 6, Number: 3, Ends: true}, tenants, "known", "known order new")
}
