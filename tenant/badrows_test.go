package tenant

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestBadRowIsNamedAndNoOutage(t *testing.T) {
	s := newFakeSource(1)
	s.tenants["bad"], s.tenants["other"] = Entry{ID: -1}, Entry{ID: -2}
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		ask(c, "t1")
		ask(c, "bad")
		ask(c, "other")
		if st := c.Status(); !st.Up || len(st.BadRows) != 2 || st.BadRows[0].Name != "bad" || !strings.Contains(st.BadRows[0].Cause, "the id is -1") {
			t.Fatalf("%+v", st)
		}
		s.set(func(s *fakeSource) { s.tenants["bad"] = Entry{ID: 2} })
		time.Sleep(time.Minute)
		ask(c, "bad")
		if rows := c.Status().BadRows; len(rows) != 1 || rows[0].Name != "other" {
			t.Fatalf("after the repair: %+v", rows)
		}
		time.Sleep(badRowFor)
		if rows := c.Status().BadRows; len(rows) != 0 {
			t.Fatalf("much later: %+v", rows)
		}
	})
}

func TestInventedNamesHideNoBadRow(t *testing.T) {
	var b badRows
	b.record("bad", ErrInvalidResponse)
	for i := range 2 * badRowsMax {
		b.add(fmt.Sprint(i), ErrRefusedName)
	}
	if rows := b.recent(); len(rows) != 2 || rows[0].Name != "bad" {
		t.Fatalf("%+v", rows)
	}
}

// TestBadRowKeepsNoOtherEntry: a cached entry whose row has become unusable says nothing about the rest of the source.
func TestBadRowKeepsNoOtherEntry(t *testing.T) {
	s := newFakeSource(3)
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		for _, name := range []string{"t1", "t2", "t3"} {
			ask(c, name)
		}
		s.set(func(s *fakeSource) {
			s.tenants["t1"] = Entry{ID: -1}
			delete(s.tenants, "t2")
		})
		c.refreshOne(c.ctx, "t2")
		if c.isKnown("t2") || !c.isKnown("t1") {
			t.Errorf("the cache has the deleted one: %t, and that with the bad row: %t", c.isKnown("t2"), c.isKnown("t1"))
		}
	})
}

func TestRefreshOfBadRowIsNoOutage(t *testing.T) {
	s := newFakeSource(1)
	s.tenants["bad"] = Entry{ID: -1}
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		ask(c, "t1")
		if err := c.Refresh(c.ctx, "bad"); err == nil || !c.Status().Up {
			t.Errorf("%v, %+v", err, c.Status())
		}
	})
}

// A cached entry that the source refuses stays in use, and the source counts as up. So only its row can tell of it.
func TestRefusedRefreshIsNamed(t *testing.T) {
	s := newFakeSource(2)
	inCache(t, testCacheConfig(), s, func(c *Cache) {
		ask(c, "t1")
		ask(c, "t2")
		s.set(func(s *fakeSource) { s.errOf = map[string]error{"t1": fmt.Errorf("%w: status 403", ErrRefusedName)} })
		time.Sleep(time.Second)
		c.refreshOne(c.ctx, "t1")
		if rows := c.BadRows(); !c.Status().Up || len(rows) != 1 || rows[0].Name != "t1" {
			t.Errorf("%+v", c.Status())
		}
	})
}
