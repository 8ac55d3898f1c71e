package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"jetway/internal/loop"
)

// A Database has one row for each key, and knows nothing of kinds. A process reads what has changed, and replaces only rows
// that it has read and merged. So no write loses a record, and none holds a lock while it waits for the process.

// Database keeps the records of all load balancers, also while none runs. Calls of List, Read and Write come one at a time.
type Database interface {
	// List returns the records of ListKind.
	List(ctx context.Context) ([][]byte, error)
	// Read returns the next rows that a site gets. It begins anew if the position is not one of its present run.
	// Unless isAwaited, it can take some seconds to notice another run that has the same number of changes.
	Read(ctx context.Context, site string, after Position, isAwaited bool) (Page, error)
	// Write replaces those rows that have not changed after a position. In another run, it does nothing.
	Write(ctx context.Context, site string, known Position, rows []Row) error
	// Takes reports whether it can keep the records of a kind. That can change with a Read.
	Takes(kind string) bool
	// Hold gives a holder all keys for some time, unless another one has any of them. Release reports whether it still had n keys.
	Hold(ctx context.Context, holder uint64, keys []string) (bool, error)
	Release(ctx context.Context, holder uint64, n int) (bool, error)
}

// Position counts the changes of a Database within one run. Each restart, failover and restore begins another one.
type Position struct {
	Run    string
	Change int64
}

// Page is the result of a Read.
type Page struct {
	Rows []Row
	Position
	IsFirst bool
	HasMore bool // then it also has all rows with GoesFirst
}

// Row is a record in a Database. A Page has only the last three fields.
type Row struct {
	Kind, Key            string
	IsOneSite, GoesFirst bool
	Expires              time.Time // zero: never
	Record               []byte
	Site                 string // that has written it
	IsOutdated           bool   // in its form, so a process that starts writes it again
}

// remote is what a process knows of its Database. Store.mu guards all but the first field.
type remote struct {
	Database

	at        Position
	site      string                     // see Store.StoredAs; empty: not checked yet
	lacking   map[*entry]lack            // nil: it has not been read yet
	withheld  map[*Table]map[string]bool // keys that it lacks, but does not take now
	hasCopied bool                       // all rows of this run
	next      *pass                      // that orders wait for; nil: none does
	failure   error                      // of the last pass
	// passBegan and callBegan are zero between passes and calls.
	passBegan, callBegan, inStepAt time.Time
	cancelCall                     func() // of callBegan
	standing
}

// lack says since which change of this process the database lacks a record.
type lack struct {
	since uint64
	isOwn bool // otherwise the peer that has sent it is probably writing it
}

// pass is one exchange with the database.
type pass struct {
	done chan struct{}
	run  string
	err  error
}

const (
	// databaseCallTimeout limits one call, and databaseRetry is the pause after a failure.
	databaseCallTimeout = 10 * time.Second
	databaseRetry       = time.Second
	// RowsMax is how many rows a Page or a Write should have.
	RowsMax = 2000
)

// UseDatabase keeps the records in a database too; nil: no longer. Make the first call before Load.
func (s *Store) UseDatabase(db Database) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.remote; old != nil {
		old.next.end("", errors.New("the configuration has changed"))
		old.next = nil
	}
	if s.remote = nil; db != nil {
		s.remote = &remote{Database: db, inStepAt: time.Now()}
	}
	loop.Signal(s.wakeRemote)
}

// HasDatabase reports whether there is one.
func (s *Store) HasDatabase() bool { return s.database() != nil }

func (s *Store) database() *remote {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.remote
}

func (p *pass) end(run string, err error) {
	if p != nil {
		p.run, p.err = run, err
		close(p.done)
	}
}

// noteLocked notes that an entry has replaced another one, which can be nil, or has been found again. With isThere, next can be nil.
func (d *remote) noteLocked(old, next *entry, isThere bool, l lack) {
	if d == nil || d.lacking == nil {
		return
	}
	if before, was := d.lacking[old]; was {
		l = lack{min(l.since, before.since), l.isOwn || before.isOwn}
		delete(d.lacking, old)
	}
	if old != nil {
		delete(d.withheld[old.table], old.Key)
	}
	switch {
	case isThere || next.table.Reach == thisFolder:
	case d.Takes(next.table.Name):
		d.lacking[next] = l
	default:
		d.withholdLocked(next)
	}
}

func (d *remote) withholdLocked(e *entry) {
	if d.withheld[e.table] == nil {
		d.withheld[e.table] = map[string]bool{}
	}
	d.withheld[e.table][e.Key] = true
}

// offerWithheldLocked makes those records due that the database takes by now.
func (d *remote) offerWithheldLocked() {
	for t, keys := range d.withheld {
		if !d.Takes(t.Name) {
			continue
		}
		for key := range keys {
			if e := t.find(key); e != nil {
				d.lacking[e] = lack{}
			}
		}
		delete(d.withheld, t)
	}
}

// hasLocked reports whether there is such a record, and the database has it.
func (d *remote) hasLocked(t *Table, key string) bool {
	e := t.find(key)
	_, lacks := d.lacking[e]
	return e != nil && d.hasCopied && !lacks
}

// keepDatabase exchanges records with the database at once for orders, and otherwise four times a second.
func (s *Store) keepDatabase(ctx context.Context) {
	var ripe, ripening uint64 // changes that peers have had a second to write
	for ripenedAt := time.Now(); ; {
		s.mu.Lock()
		d, newest := s.remote, s.changes.newest
		var p *pass
		if d != nil {
			p, d.next, d.passBegan = d.next, nil, time.Now()
		}
		s.mu.Unlock()
		if time.Since(ripenedAt) >= time.Second {
			ripe, ripening, ripenedAt = ripening, newest, time.Now()
		}
		var tick <-chan time.Time
		if d != nil {
			tick = time.After(s.makePass(ctx, d, p, func(l lack) bool { return l.since <= ripe || l.since <= newest && (l.isOwn || p != nil) }))
		}
		select {
		case <-ctx.Done():
			return
		case <-s.wakeRemote:
		case <-tick:
		}
	}
}

// makePass returns the time until the next one. p can be nil.
func (s *Store) makePass(ctx context.Context, d *remote, p *pass, isDue func(lack) bool) time.Duration {
	s.mu.Lock()
	listing, hadFailed := s.listing, d.failure != nil
	s.mu.Unlock()
	err := s.exchangeRows(ctx, d, p != nil, isDue)
	if err != nil && !hadFailed && !errors.Is(err, errNoAnswer) { // a restart of the database has closed its connection
		err = s.exchangeRows(ctx, d, p != nil, isDue)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case ctx.Err() != nil || s.remote != d:
	case err != nil && (!hadFailed || d.failure.Error() != err.Error()):
		s.opts.Log.Error().Err(err).Msg("cannot use the database of the store; Jetway goes on with its own files, and tries again")
	case err == nil && hadFailed:
		s.opts.Log.Info().Msg("the database of the store works again, and has all orders")
	}
	p.end(d.at.Run, err)
	if d.failure, d.passBegan = err, (time.Time{}); err != nil {
		d.next.end("", err)
		d.next = nil
		return databaseRetry
	}
	d.inStepAt = time.Now()
	if s.noteStandingLocked(d, listing); s.Waiting() {
		return 50 * time.Millisecond
	}
	return lookEvery
}

// exchangeRows returns when the database has the records that are due, and we have all that it had then.
func (s *Store) exchangeRows(ctx context.Context, d *remote, isAwaited bool, isDue func(lack) bool) error {
	for try := range 50 {
		due := s.dueRows(d, isDue)
		if len(due) == 0 && try > 0 {
			return nil
		}
		for isFirst := true; isFirst || len(due) > 0; isFirst = false {
			var rows []Row
			var err error
			if rows, due = s.nextRows(d, due); len(rows) > 0 {
				err = s.callDatabase(ctx, d, func(ctx context.Context) error { return d.Write(ctx, d.site, d.at, rows) })
			}
			run := d.at.Run
			if err == nil {
				err = s.readRows(ctx, d, isAwaited)
			}
			if err != nil {
				return err
			} else if d.at.Run != run {
				break
			}
		}
	}
	return errors.New("it does not keep what Jetway writes")
}

var errNoAnswer = errors.New("it does not answer")

func (s *Store) callDatabase(ctx context.Context, d *remote, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, databaseCallTimeout)
	defer cancel()
	note := func(began time.Time) {
		s.mu.Lock()
		defer s.mu.Unlock()
		d.callBegan, d.cancelCall = began, cancel
	}
	note(time.Now())
	defer note(time.Time{})
	err := call(ctx)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", errNoAnswer, err)
	}
	return err
}

// dueRows returns the entries to write, in their order.
func (s *Store) dueRows(d *remote, isDue func(lack) bool) (due []*entry) {
	s.mu.Lock()
	d.offerWithheldLocked()
	for e, l := range d.lacking {
		if d.hasCopied && isDue(l) {
			due = append(due, e)
		}
	}
	s.mu.Unlock()
	rank := func(e *entry) int { return int(number(e.table == s.ofDatabase)) - int(number(e.table.GoesFirst)) }
	slices.SortFunc(due, func(a, b *entry) int { return cmp.Compare(rank(a), rank(b)) })
	return due
}

// nextRows returns one Write, and the rest. Another process can have written some of them meanwhile.
func (s *Store) nextRows(d *remote, due []*entry) (rows []Row, rest []*entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for size := 0; len(due) > 0 && size < batchSize && len(rows) < RowsMax; due = due[1:] {
		t := due[0].table
		e := t.find(due[0].Key)
		if _, lacks := d.lacking[e]; !lacks {
			continue
		} else if !d.Takes(t.Name) {
			delete(d.lacking, e)
			d.withholdLocked(e)
			continue
		}
		row := Row{Kind: t.Name, Key: e.Key, IsOneSite: t.Reach == OneSite, GoesFirst: t.GoesFirst && !e.Ended, Record: e.appendTo(nil)}
		if t.Lifetime > 0 {
			row.Expires = time.UnixMilli(e.Number).Add(t.Lifetime)
		}
		rows, size = append(rows, row), size+len(row.Record)
	}
	return rows, due
}

// readRows merges all rows that have changed.
func (s *Store) readRows(ctx context.Context, d *remote, isAwaited bool) error {
	if err := s.chooseSite(ctx, d); err != nil {
		return err
	}
	for page := (Page{HasMore: true}); page.HasMore; {
		err := s.callDatabase(ctx, d, func(ctx context.Context) (err error) {
			page, err = d.Read(ctx, d.site, d.at, isAwaited)
			return err
		})
		if err != nil {
			return err
		}
		if s.mergePage(d, &page); len(page.Rows) > 0 && s.opts.AfterMerge != nil {
			s.opts.AfterMerge()
		}
	}
	return nil
}

// chooseSite settles the name of this site, before any row of a site is read or written.
func (s *Store) chooseSite(ctx context.Context, d *remote) error {
	if d.site != "" {
		return nil
	}
	var records [][]byte
	err := s.callDatabase(ctx, d, func(ctx context.Context) (err error) {
		records, err = d.List(ctx)
		return err
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	for _, r := range records {
		s.mergeEncodedLocked(r, source{origin: Elsewhere}) // mergePage reports a damaged row
	}
	s.mu.Unlock()
	c := s.sites()
	if err := s.CheckSites(c); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d.site, s.storedAs = c.NameOf(c.Own), c.NameOf(c.Own)
	s.Wake()
	return nil
}

func (s *Store) mergePage(d *remote, page *Page) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if page.IsFirst { // it can be an older copy, so it lacks all that it does not show
		d.lacking, d.withheld, d.hasCopied, d.standing = map[*entry]lack{}, map[*Table]map[string]bool{}, false, standing{}
		for _, t := range s.tables {
			for shard := 0; shard < shardCount && t.Len() > 0; shard++ {
				t.byKey.each(shard, func(e *entry) bool { d.noteLocked(nil, e, false, lack{}); return true })
			}
		}
	}
	for _, row := range page.Rows {
		from := source{origin: Elsewhere, isInDatabase: d == s.remote && (!row.IsOutdated || d.hasCopied)}
		if row.Site != d.site {
			from.origin = OtherSite
		}
		if _, err := s.mergeEncodedLocked(row.Record, from); err != nil {
			s.opts.Log.Error().Err(err).Msg("a row of jetway_records is damaged; only load balancers can still know it")
		}
	}
	if d.at = page.Position; !page.HasMore {
		d.hasCopied = true
	}
	if len(d.lacking) == 0 && len(page.Rows) > 0 {
		d.lacking = map[*entry]lack{} // a map never shrinks
	}
}

// SyncDatabase returns when the database has all records so far, and we have its. It does not wait for one that has
// failed or is late. run is empty without a database.
func (s *Store) SyncDatabase(ctx context.Context) (run string, err error) {
	s.mu.Lock()
	d := s.remote
	if d != nil {
		err = d.problemLocked()
	}
	if d == nil || err != nil {
		s.mu.Unlock()
		return "", err
	}
	if d.next == nil {
		d.next = &pass{done: make(chan struct{})}
	}
	p := d.next
	s.mu.Unlock()
	loop.Signal(s.wakeRemote)
	select {
	case <-p.done:
		if p.err != nil {
			return "", p.err
		}
		return p.run, nil
	case <-ctx.Done():
		return "", errors.New("it did not answer in time")
	}
}

func (d *remote) problemLocked() error {
	isOver := func(began time.Time, limit time.Duration) bool { return !began.IsZero() && time.Since(began) >= limit }
	switch {
	case d.failure != nil && !d.isCopyingLocked():
		return d.failure
	case isOver(d.callBegan, readTimeout):
		return errNoAnswer
	case isOver(d.passBegan, askTimeout):
		return errors.New("many records are being copied")
	}
	return d.failure
}

// isCopyingLocked reports whether the first pages of a run are arriving.
func (d *remote) isCopyingLocked() bool {
	return d.lacking != nil && !d.hasCopied && !d.passBegan.IsZero() && (d.callBegan.IsZero() || time.Since(d.callBegan) < askTimeout)
}

// DatabaseState is what an operator must know of the database.
type DatabaseState struct {
	Problem  string    // why it may lack records, or have newer ones; empty: it works
	InStepAt time.Time // or when it came into use
	Run      string    // in which it was last read
}

// DatabaseState returns false without a database.
func (s *Store) DatabaseState() (v DatabaseState, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.remote
	if d == nil {
		return v, false
	}
	v = DatabaseState{InStepAt: d.inStepAt, Run: d.at.Run}
	if err := d.problemLocked(); err != nil {
		v.Problem = err.Error()
	}
	return v, true
}

// ReadDatabase is Read for the records of a database, which it does not change.
func (s *Store) ReadDatabase(ctx context.Context, db Database) error {
	s.Accept()
	s.waiting.Store(false)
	return s.readRows(ctx, &remote{Database: db}, true)
}
