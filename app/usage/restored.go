package usage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"jetway/internal/store"
)

// A restored folder lacks what it has counted since its backup. It gets that back from the database, which would otherwise have
// the only copy.

// lostTimes returns the times of which the folder of a node may have lost usage.
func (k *Keeper) lostTimes(node string) (list []period) {
	for _, r := range k.Store.Restores() {
		if folderID(r.Node) == folderID(node) { // the backup lacks what was not written yet
			list = append(list, period{r.Since.Add(-closeAfter).Unix(), r.At.Unix() + 1})
		}
	}
	return list
}

func (p period) overlaps(other period) bool { return p.to > other.from && p.from < other.to }

// RemoveBilledJournals is for a backup that was unpacked over its folder. It brings journals back that have become records since,
// and would count again as late usage. Call it before Run.
func (k *Keeper) RemoveBilledJournals() error {
	k.writing.Lock()
	defer k.writing.Unlock()
	f := &k.folder
	unlock, err := f.lock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer unlock()
	list, err := f.list()
	for _, in := range list {
		if f.isBilled(in) {
			err = errors.Join(err, os.Remove(f.pathOf(in.stem, in.suffix)))
		}
	}
	return err
}

// isBilled reports whether a file is a journal that has become records since it was copied.
func (f *folder) isBilled(in file) bool {
	// one without owners can be late usage
	return in.suffix == openSuffix && exists(f.pathOf(in.stem, openSuffix+ownersSuffix)) &&
		f.hasRecords(in.stem) && f.isPartOf(&in, f.fileOf(in.stem, in.period))
}

// isPartOf reports whether a file has at least as much as a journal, of each tenant and service.
func (f *folder) isPartOf(journal, whole *file) bool {
	rest := map[[2]string]int64{}
	_, err1 := f.read(whole, func(p payer, l *line) { rest[[2]string{p.tenant, p.service}] += int64(l.total()) })
	_, err2 := f.read(journal, func(p payer, l *line) { rest[[2]string{p.tenant, p.service}] -= int64(l.total()) })
	for _, n := range rest {
		if n < 0 {
			return false
		}
	}
	return err1 == nil && err2 == nil
}

// hasLostCopies reports whether a folder has inherited since its backup. What it got can be of any earlier time.
func (k *Keeper) hasLostCopies(r store.Restore) bool {
	return slices.ContainsFunc(k.Store.OfThisSite(), func(b store.Balancer) bool {
		return b.End == store.Left && folderID(b.Heir) == folderID(r.Node) && b.Heir != b.NextNode &&
			b.EndedAt >= r.Since.UnixMilli() && b.EndedAt <= r.At.UnixMilli()
	})
}

// refill gives the folder the files of these times of which a run of the database has more.
func (k *Keeper) refill(ctx context.Context, u *uploads, run string) error {
	if run != u.refillRun { // it can be a later backup
		u.refillRun, u.refilled, u.hasRefilled = run, map[string]bool{}, false
	}
	if u.hasRefilled || !k.saves() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // the next attempt continues
	defer cancel()
	for _, lost := range k.lostTimes(k.Node) {
		list, err := k.filesOfTime(ctx, u, k.Node, lost)
		for i := 0; i < len(list) && err == nil; i++ {
			if f := &list[i]; !u.refilled[f.Stem] { // to compare a large file takes seconds
				err = k.takeFile(ctx, u, k.Node, f)
				u.refilled[f.Stem], err = err == nil, cmp.Or(err, ctx.Err())
			}
		}
		if err != nil {
			return fmt.Errorf("the restored folder cannot get its usage back: %w", err)
		}
	}
	u.hasRefilled = true
	return nil
}

// filesOfTime returns what a database has of the folder of a node, unless it is too old to keep.
func (k *Keeper) filesOfTime(ctx context.Context, db Database, node string, of period) ([]StoredFile, error) {
	from, to := period{max(of.from, k.removeBefore().Unix()), of.to}.times()
	return db.Files(ctx, Selection{Folders: []string{folderID(node)}, From: from, To: to})
}

// takeFile merges a file of a database into the folder of a node. It never takes a journal that is in use, because the database
// has no more of that than the folder.
func (k *Keeper) takeFile(ctx context.Context, db Database, node string, from *StoredFile) error {
	p, ok := periodOfStem(from.Stem)
	if !ok || p.from != from.From.Unix() {
		return fmt.Errorf("%q is no name of a file with usage", from.Stem)
	}
	f, err := k.createFolderOf(node)
	if err != nil {
		return err
	}
	if has, err := f.totalOf(from.Stem, p); err != nil || has >= uint64(from.Total) && (has > 0 || from.Problem == "") {
		return err
	}
	var records bytes.Buffer
	var last int64 // see folder.writtenAt
	s, err := writeRecords(&records, func(add func(*Record)) (int, error) {
		return 0, recordsInDatabase(ctx, db, from, true, func(r *Record) { last = max(last, r.countedAt); add(r) })
	})
	if from.Problem != "" { // bills go on saying that it may be too low
		s.lost = 1
	}
	if err != nil || s.records+s.lost == 0 {
		return err
	}
	isTaken, err := f.merge(&fileCopy{from.Stem, time.UnixMilli(last), records.Bytes(), []byte(s.text())}, true)
	if isTaken && node == k.Node {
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
