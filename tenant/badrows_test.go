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
