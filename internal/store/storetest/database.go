package storetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"jetway/internal/loop"
	"jetway/internal/store"
)

// Database is that of a World. Lock the World to use it.
type Database struct {
	IsDown bool
	Cut    map[*Host]bool // that cannot reach it
	// FailsAt counts requests and responses down. The one that takes it to 0 sets IsDown.
	FailsAt int
	// RefusedKinds has the names of those that it does not take. It needs no lock.
	RefusedKinds sync.Map

	run    int
	change int64
	rows   map[[3]string]row
	holds  map[string]hold
}

type row struct {
	store.Row
	change int64
}

type hold struct {
	holder uint64
	until  time.Time
}

// NewDatabase returns an empty one.
func NewDatabase() *Database {
	return &Database{Cut: map[*Host]bool{}, rows: map[[3]string]row{}, holds: map[string]hold{}}
}

// Copy returns a backup.
func (d *Database) Copy() *Database { return &Database{change: d.change, rows: maps.Clone(d.rows)} }

// Restore begins another run, with the rows of a backup. That can be d itself.
func (d *Database) Restore(backup *Database) {
	d.run, d.change, d.rows = d.run+1, backup.change, maps.Clone(backup.rows)
	clear(d.holds)
}

// Folder returns its records as a folder would have them.
func (d *Database) Folder() *Folder {
	f := &Folder{}
	for _, r := range d.rows {
		f.batches = append(f.batches, r.Record)
	}
	return f
}

// connection is the store.Database of a process.
type connection struct{ *Process }

// call runs f at the database. The request or the response can get lost.
func (c connection) call(ctx context.Context, f func(*Database)) error {
	w := c.world
	travel := func(f func(*Database)) bool {
		w.Sleep(10 * time.Millisecond)
		time.Sleep(time.Duration(w.Distance.Load()))
		w.Lock()
		defer w.Unlock()
		if c.Host.Process != c.Process {
			return false
		}
		d := w.Database
		if d.FailsAt--; d.FailsAt == 0 {
			d.IsDown = true
		}
		if d.IsDown || d.Cut[c.Host] || w.Lossy && w.random.IntN(30) == 0 {
			return false
		}
		f(d)
		return true
	}
	if travel(f) && travel(func(*Database) {}) {
		return ctx.Err()
	}
	loop.Pause(ctx, []time.Duration{time.Millisecond, time.Minute}[w.Chance(8)/7])
	return errors.New("it is silent")
}

// List implements store.Database.
func (c connection) List(ctx context.Context) (records [][]byte, err error) {
	err = c.call(ctx, func(d *Database) {
		for _, r := range d.rows {
			if r.Kind == store.ListKind {
				records = append(records, r.Record)
			}
		}
	})
	slices.SortFunc(records, slices.Compare)
	return records, err
}

// Read implements store.Database, with small pages.
func (c connection) Read(ctx context.Context, site string, after store.Position, _ bool) (page store.Page, err error) {
	err = c.call(ctx, func(d *Database) {
		page.Position = store.Position{Run: fmt.Sprint("run ", d.run), Change: d.change}
		if page.IsFirst = after.Run != page.Run; page.IsFirst {
			after.Change = 0
		}
		for _, r := range slices.SortedFunc(maps.Values(d.rows), func(a, b row) int { return cmp.Compare(a.change, b.change) }) {
			isNew := r.change > after.Change && !page.HasMore
			if (isNew || r.GoesFirst) && (!r.IsOneSite || r.Site == site) {
				page.Rows = append(page.Rows, r.Row)
			}
			if isNew && len(page.Rows) >= 20 {
				page.HasMore, page.Change = true, r.change
			}
		}
	})
	return page, err
}

// Write implements store.Database.
func (c connection) Write(ctx context.Context, site string, known store.Position, rows []store.Row) error {
	return c.call(ctx, func(d *Database) {
		for _, r := range rows {
			key := [3]string{r.Kind, r.Key, "*"}
			if r.Site = site; r.IsOneSite {
				key[2] = site
			}
			if known.Run == fmt.Sprint("run ", d.run) && d.rows[key].change <= known.Change {
				d.change++
				d.rows[key] = row{r, d.change}
			}
		}
	})
}

// Takes implements store.Database.
func (c connection) Takes(kind string) bool {
	_, refuses := c.world.Database.RefusedKinds.Load(kind)
	return !refuses
}

// Hold implements store.Database.
func (c connection) Hold(ctx context.Context, holder uint64, keys []string) (ok bool, err error) {
	err = c.call(ctx, func(d *Database) {
		ok = !slices.ContainsFunc(keys, func(key string) bool { return time.Now().Before(d.holds[key].until) })
		for i := 0; ok && i < len(keys); i++ {
			d.holds[keys[i]] = hold{holder, time.Now().Add(5 * time.Second)}
		}
	})
	return ok, err
}

// Release implements store.Database.
func (c connection) Release(ctx context.Context, holder uint64, n int) (wasHeld bool, err error) {
	err = c.call(ctx, func(d *Database) {
		before := len(d.holds)
		maps.DeleteFunc(d.holds, func(_ string, h hold) bool { return h.holder == holder })
		wasHeld = before-len(d.holds) == n
	})
	return wasHeld, err
}
