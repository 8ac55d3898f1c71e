package usage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"jetway/internal/files"
	"jetway/internal/replica"
)

// Only one run of a folder counts into a file, see Keeper.avoidOldJournalsLocked. So of two copies with one stem, the greater
// one has all that the other has, and copies of a folder merge in any order.

// fileCopy is a file of records between load balancers.
type fileCopy struct {
	stem          string
	modified      time.Time
	records, seal []byte // empty: that file is missing
}

func (c *fileCopy) encode(e *replica.Encoder) {
	e.Text(c.stem)
	e.Uint(uint64(max(c.modified.UnixMilli(), 0)))
	e.Text(string(c.seal))
	e.Uint(uint64(len(c.records))) // like Text, without a second copy of a large file
	e.Bytes = append(e.Bytes, c.records...)
}

func decodeCopy(d *replica.Decoder) (c fileCopy) {
	c.stem = string(d.Text())
	if modified := d.Uint(); modified != 0 {
		c.modified = time.UnixMilli(int64(modified))
	}
	c.seal, c.records = d.Text(), d.Text()
	return c
}

// fingerprint returns a text that is the same for equal copies of records.
func (f *folder) fingerprint(stem string) string {
	seal, _ := files.ReadMax(f.pathOf(stem, sealSuffix), 1<<10) // records can be without one
	if info, err := os.Stat(f.pathOf(stem, recordsSuffix)); err == nil {
		return fmt.Sprint(info.Size(), " ", string(seal))
	}
	return string(seal)
}

// fingerprints returns those of the records that overlap a time, by stem.
func (f *folder) fingerprints(of period) (map[string]string, error) {
	list, err := f.list()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	all := map[string]string{}
	for _, in := range list {
		if in.hasRecords() && in.to > of.from && in.from < of.to {
			all[in.stem] = f.fingerprint(in.stem)
		}
	}
	return all, err
}

// differing returns the stems of the records that the folder lacks or has otherwise, unless it has removed their period.
func (f *folder) differing(fingerprints map[string]string) (stems []string) {
	has := map[string]bool{}
	list, _ := f.list() // after an error, merge decides
	for _, in := range list {
		has[in.stem] = true
	}
	removed, hasRemoved := f.removedUntil()
	for _, stem := range slices.Sorted(maps.Keys(fingerprints)) {
		if p, ok := periodOfStem(stem); ok && (!hasRemoved || p.to > removed.Unix()) && (!has[stem] || f.fingerprint(stem) != fingerprints[stem]) {
			stems = append(stems, stem)
		}
	}
	return stems
}

func (f *folder) copyOf(stem string) (c fileCopy, err error) {
	unlock, err := f.lock()
	if err != nil {
		return c, err
	}
	defer unlock()
	c.stem = stem
	if info, err := os.Stat(f.pathOf(stem, recordsSuffix)); err == nil {
		c.modified = info.ModTime()
	}
	for suffix, to := range map[string]*[]byte{recordsSuffix: &c.records, sealSuffix: &c.seal} {
		if *to, err = os.ReadFile(f.pathOf(stem, suffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return c, err
		}
	}
	return c, nil
}

// fileOf returns the records with a stem, or the journal that would become them; nil: there is neither.
func (f *folder) fileOf(stem string, p period) *file {
	for _, in := range []*file{{stem: stem, suffix: recordsSuffix}, {stem: stem, suffix: closingSuffix}, {stem: stem, suffix: sealSuffix},
		{stem: stem, suffix: openSuffix}, {stem: p.String(), suffix: openSuffix}} {
		if in.period = p; exists(f.pathOf(in.stem, in.suffix)) && f.recordsStem(in) == stem {
			return in
		}
	}
	return nil
}

// merge takes a copy, unless the folder has as much, and reports whether it has. A crash neither loses nor repeats a count.
// Without mustSync, a file that is new here need not survive a power failure, because it is offered again.
func (f *folder) merge(c *fileCopy, mustSync bool) (isTaken bool, err error) {
	p, ok := periodOfStem(c.stem)
	if !ok {
		return false, fmt.Errorf("%q is no name of a file with usage", c.stem)
	}
	unlock, err := f.lock()
	if err != nil {
		return false, err
	}
	defer unlock()
	old := f.fileOf(c.stem, p)
	if old == nil && !mustSync && !c.modified.IsZero() {
		err := f.addCopy(c)
		return err == nil, err
	}
	if old != nil {
		var total uint64
		_, err := f.read(old, func(_ payer, l *line) { total += l.total() })
		seal, failure := os.Stat(f.pathOf(c.stem, sealSuffix))
		hasEmptySeal := failure == nil && seal.Size() == 0 && !c.modified.IsZero() // as addCopy can leave it
		if more := c.total(); err != nil || total > more || total == more && !hasEmptySeal {
			return false, err
		}
		if err := f.beginClosing(old); err != nil { // from now on, records hide the journal
			return false, err
		}
	}
	writeSeal := func() error {
		if len(c.seal) > 0 {
			return files.ReplaceText(f.pathOf(c.stem, sealSuffix), 0o640, time.Time{}, string(c.seal))
		}
		os.Remove(f.pathOf(c.stem, sealSuffix)) // usually there is none
		return nil
	}
	if c.modified.IsZero() { // bills go on saying that its records are missing
		return true, writeSeal()
	}
	err = files.Replace(f.pathOf(c.stem, recordsSuffix), 0o640, c.modified, func(to *os.File) error {
		if _, err := to.Write(c.records); err != nil {
			return err
		}
		return writeSeal()
	})
	if err == nil {
		os.Remove(f.pathOf(c.stem, closingSuffix)) // if it stays, tidy removes it
	}
	return err == nil, err
}

// addCopy writes a file that the folder lacks, and does not wait for the disk. It needs no temporary file: the lock keeps
// readers away, and what a crash has cut is offered again.
func (f *folder) addCopy(c *fileCopy) (err error) {
	write := func(suffix string, text []byte) error {
		to, err := os.OpenFile(f.pathOf(c.stem, suffix), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
		if err != nil {
			return err
		}
		files.GiveToFolderOwner(to)
		_, err = to.Write(text)
		return errors.Join(err, to.Close())
	}
	if len(c.seal) > 0 {
		err = write(sealSuffix, c.seal)
	}
	if err == nil {
		err = write(recordsSuffix, c.records)
	}
	if err != nil {
		os.Remove(f.pathOf(c.stem, recordsSuffix))
		os.Remove(f.pathOf(c.stem, sealSuffix)) // it would stand for records that are missing
		return err
	}
	return os.Chtimes(f.pathOf(c.stem, recordsSuffix), time.Time{}, c.modified)
}

func (c *fileCopy) total() (sum uint64) {
	for text := range bytes.Lines(c.records) {
		if r, ok := parseRecord(text); ok {
			_, l := r.line()
			sum += l.total()
		}
	}
	return sum
}

// total returns the sum of all numbers, which grows with each count.
func (l *line) total() (sum uint64) {
	for _, n := range l.Counts {
		sum += n
	}
	for _, a := range l.more {
		sum += a.N
	}
	return sum
}
