package orders

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"jetway/internal/store"
	"jetway/tenant"
)

type restorable struct {
	run string
	ids map[string]tenant.ID
}

func (d *restorable) Run(context.Context) (string, error) { return d.run, nil }

func (d *restorable) Lookup(_ context.Context, name string) (tenant.Entry, error) {
	if d.ids[name] == 0 {
		return tenant.Entry{}, tenant.ErrNotFound
	}
	return tenant.Entry{Name: name, ID: d.ids[name]}, nil
}

// TestRestoreWatch: an ID with another name is another tenant only if a restore can have lost the first one.
func TestRestoreWatch(t *testing.T) {
	type ids = map[string]tenant.ID
	// The directory begins with a, b and c. Then it has each of the states, and its tenants have requests, but for the ID of "idle".
	f := func(scene, want string, states ...restorable) {
		synctest.Test(t, func(t *testing.T) {
			s, d, deleted := store.New(store.Options{}), &restorable{}, ""
			w := &RestoreWatch{Directory: d, Book: NewBook(s), Deleted: func(d Deletion) { deleted += d.Tenant }}
			s.Load(nil)
			for _, *d = range append([]restorable{{"first", ids{"a": 1, "b": 2, "c": 3}}}, states...) {
				for _, name := range []string{"x", "y", "a", "b", "c"} {
					if d.ids[name] == 0 || d.ids[name] == d.ids["idle"] {
						continue
					}
					if e, err := w.Lookup(t.Context(), name); e.ID != d.ids[name] || err != nil {
						t.Errorf("%s: %s has %d, %v", scene, name, e.ID, err)
					}
					w.Book.EndDeleted(func(name string) tenant.ID { return d.ids[name] })
					time.Sleep(time.Minute)
					synctest.Wait()
				}
			}
			if deleted != want {
				t.Errorf("%s: %q are deleted, want %q", scene, deleted, want)
			}
		})
	}
	f("a rename", "", restorable{"first", ids{"a": 1, "b": 2, "x": 3}})
	f("a restore", "bc", restorable{"second", ids{"a": 1, "x": 2, "y": 3}})
	f("the higher ID is given first", "cb", restorable{"second", ids{"a": 1, "x": 3}}, restorable{"second", ids{"a": 1, "x": 3, "y": 2}})
	f("two restores", "cx", restorable{"second", ids{"b": 2, "x": 3}}, restorable{"third", ids{"b": 2, "y": 3}})
	f("a restore, and then a rename of the new one", "c", restorable{"second", ids{"b": 2, "x": 3}}, restorable{"second", ids{"b": 2, "y": 3}})
	f("the lost one signs up again", "c", restorable{"second", ids{"b": 2, "x": 3, "c": 4}})
	f("an older one is renamed across a restart", "", restorable{"second", ids{"a": 1, "x": 2, "c": 3}})
	f("the newest is idle after a restart, and then renamed", "", restorable{"second", ids{"a": 1, "c": 3, "idle": 3}}, restorable{"second", ids{"x": 3}})
	f("a restore takes a rename back", "", restorable{"first", ids{"x": 3}}, restorable{"first", ids{"y": 3}}, restorable{"second", ids{"c": 3}})
	f("the newest has two names", "", restorable{"second", ids{"x": 3, "c": 3}}, restorable{"third", ids{"y": 3, "c": 3}})
	f("a renamed one has survived too", "", restorable{"second", ids{"c": 3}}, restorable{"second", ids{"x": 3}}, restorable{"second", ids{"y": 2, "x": 3}})
	f("the newest is renamed after a restart", "", restorable{"second", ids{"c": 3}}, restorable{"second", ids{"x": 3}})
}
