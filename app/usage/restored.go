package usage

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"jetway/internal/store"
)

// A restored folder lacks what it has counted since its backup. It gets that back from the database, which would otherwise have
// the only copy.

// lostTimes returns the times of which the folder may have lost usage.
func (k *Keeper) lostTimes() (list []period) {
	for _, r := range k.Store.Restores() {
		if folderID(r.Node) == folderID(k.Node) {
			list = append(list, period{r.Since.Unix(), r.At.Unix() + 1})
		}
	}
	return list
}

// hasLostCopies reports whether a folder has inherited since its backup. What it got can be of any earlier time.
func (k *Keeper) hasLostCopies(r store.Restore) bool {
	return slices.ContainsFunc(k.Store.OfThisSite(), func(b store.Balancer) bool {
		return b.End == store.Left && folderID(b.Heir) == folderID(r.Node) && folderID(b.Node) != folderID(r.Node) &&
			b.EndedAt >= r.Since.UnixMilli() && b.EndedAt <= r.At.UnixMilli()
	})
}

// mayLackOfDatabase reports whether a database can have more usage of a time than the folder.
func (k *Keeper) mayLackOfDatabase(of period) bool {
	if u := k.uploads.Load(); u != nil && u.hasRefilled.Load() {
		return false
	}
	for _, lost := range k.lostTimes() {
		if lost.to > of.from && lost.from < of.to {
			return true
		}
	}
	return false
}

// refill gives the folder the files of these times of which a run of the database has more.
func (k *Keeper) refill(ctx context.Context, u *uploads, run string) error {
	if run != u.refillRun { // it can be a later backup
		u.refillRun, u.refilled = run, map[string]bool{}
		u.hasRefilled.Store(false)
	}
	if u.hasRefilled.Load() || !k.saves() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // the next attempt continues
	defer cancel()
	for _, lost := range k.lostTimes() {
		lost.from = max(lost.from-int64(closeAfter/time.Second), k.removeBefore().Unix()) // the backup lacks what was not written yet
		from, to := lost.times()
		list, err := u.Files(ctx, Selection{Folders: []string{folderID(k.Node)}, From: from, To: to})
		for i := 0; i < len(list) && err == nil; i++ {
			if f := &list[i]; !u.refilled[f.Stem] { // to compare a large file takes seconds
				err = k.refillFile(ctx, u, f)
				u.refilled[f.Stem], err = err == nil, cmp.Or(err, ctx.Err())
			}
		}
		if err != nil {
			return fmt.Errorf("the restored folder cannot get its usage back: %w", err)
		}
	}
	u.hasRefilled.Store(true)
	return nil
}

// refillFile never takes a journal that is in use, because the database has no more of that than the folder.
func (k *Keeper) refillFile(ctx context.Context, db Database, from *StoredFile) error {
	p, ok := periodOfStem(from.Stem)
	if !ok || from.Problem != "" { // a copy would hide it
		return nil
	}
	f, err := k.createFolderOf(k.Node)
	if err != nil {
		return err
	}
	if has, err := f.totalOf(from.Stem, p); err != nil || has >= uint64(from.Total) {
		return err
	}
	var records bytes.Buffer
	var last int64 // see folder.writtenAt
	s, err := writeRecords(&records, func(add func(*Record)) (int, error) {
		return 0, recordsInDatabase(ctx, db, from, true, func(r *Record) { last = max(last, r.countedAt); add(r) })
	})
	if err != nil || s.records == 0 {
		return err
	}
	isTaken, err := f.merge(&fileCopy{from.Stem, time.UnixMilli(last), records.Bytes(), []byte(s.text())}, true)
	if isTaken {
		k.noteTaken(k.Node, f, from.Stem)
	}
	return err
}

// totalOf returns StoredFile.Total for the records with a stem, or for the journal that would become them.
func (f *folder) totalOf(stem string, p period) (total uint64, err error) {
	unlock, err := f.lock()
	if err != nil {
		return 0, err
	}
	defer unlock()
	if in := f.fileOf(stem, p); in != nil {
		_, err = f.read(in, func(_ payer, l *line) { total += l.total() })
	}
	return total, err
}
