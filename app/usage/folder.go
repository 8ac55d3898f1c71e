package usage

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"jetway/internal/files"
)

// The folder has these files for a period:
//
//	PERIOD.open        the journal, to which counts are appended
//	PERIOD[_N].closing the journal, while its records are written
//	JOURNAL.owners     the IDs and plans for a journal, see owners.go
//	PERIOD[_N].jsonl   the records; they never change
//	PERIOD[_N].seal    what they were, see seal
//
// A process has journals with an N of its own if there is a database, if a peer may have a later copy, or if counts come after the
// records were written, as after a full disk. If PERIOD.open has records already, its next ones get an N from 2.
// A lock on the folder lets both processes of an upgrade use it.
const (
	openSuffix    = ".open"
	closingSuffix = ".closing"
	recordsSuffix = ".jsonl"
	sealSuffix    = ".seal"

	// closeAfter is how long after its end a period is closed.
	closeAfter = 2 * flushEvery
	// A journal is summed up when it is compactFactor times as large as after the last time.
	compactFactor, compactSizeMin = 8, 1 << 20
)

// folder has the usage of one load balancer. Only one goroutine may write.
type folder struct {
	path       string
	name, node string // of the load balancer
	number     int64  // begins the N of its journals; 0: they have none
	compacted  int64  // size of the last journal that was summed up
	mayBeCopy  bool   // list leaves out what RemoveBilledJournals would remove
}

// file is a file of the folder.
type file struct {
	period
	stem, suffix string
	recordsStem  string   // that it has, or will have; see snapshot
	journal      *os.File // likewise
	size         int64
	owners       *file // of a journal that is open; nil: it has none
}

// hasRecords reports whether the file is no journal. A seal stands for records that are missing.
func (in *file) hasRecords() bool { return in.suffix == recordsSuffix || in.suffix == sealSuffix }

func (f *folder) pathOf(stem, suffix string) string { return filepath.Join(f.path, stem+suffix) }

// lock waits until no other process uses the folder.
func (f *folder) lock() (unlock func(), err error) {
	dir, err := os.Open(f.path)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX); err != nil {
		dir.Close()
		return nil, fmt.Errorf("cannot lock %q: %w", f.path, err)
	}
	return func() { syscall.Flock(int(dir.Fd()), syscall.LOCK_UN); dir.Close() }, nil // a child that is being started can have a copy
}

// list returns the files with usage, in the order of their periods. It has a seal only if its records are missing.
func (f *folder) list() (list []file, err error) {
	entries, err := os.ReadDir(f.path)
	stems := map[string]bool{} // with records, or with the journal for them; both come before the seal
	for _, e := range entries {
		suffix := filepath.Ext(e.Name())
		stem := strings.TrimSuffix(e.Name(), suffix)
		stems[stem] = stems[stem] || suffix == closingSuffix || suffix == recordsSuffix
		isUsage := suffix == openSuffix || suffix == closingSuffix || suffix == recordsSuffix || suffix == sealSuffix && !stems[stem]
		if p, ok := periodOfStem(stem); ok && isUsage {
			list = append(list, file{period: p, stem: stem, suffix: suffix})
		}
	}
	if f.mayBeCopy {
		list = slices.DeleteFunc(list, f.isBilled)
	}
	return list, err
}

func periodOfStem(stem string) (_ period, ok bool) {
	times, part, _ := strings.Cut(stem, "_")
	first, last, _ := strings.Cut(times, "-")
	from, err1 := time.Parse(periodLayout, first)
	to, err2 := time.Parse(periodLayout, last)
	return period{from.Unix(), to.Unix()}, err1 == nil && err2 == nil && strings.Trim(part, "0123456789") == ""
}

// hasRecords reports whether records have a stem, or are about to.
func (f *folder) hasRecords(stem string) bool {
	return exists(f.pathOf(stem, recordsSuffix)) || exists(f.pathOf(stem, closingSuffix)) || exists(f.pathOf(stem, sealSuffix))
}

// useOwnJournals gives the journals of this process a number that no other one has. Clones can do this in the same millisecond.
func (f *folder) useOwnJournals() {
	if f.number == 0 {
		f.number = time.Now().UnixMilli() + int64(crc32.ChecksumIEEE([]byte(f.node)))
	}
}

// journalStem returns the stem of the journal to which this process adds. It is never that of records, see RemoveBilledJournals.
func (f *folder) journalStem(p period) string {
	if f.hasRecords(p.String()) {
		f.useOwnJournals()
	}
	digits, _ := strconv.ParseUint(folderID(f.node), 16, 32) // see folderOfFile
	for ; f.number != 0; f.number++ {
		if stem := fmt.Sprintf("%s_%d%010d", p, f.number, digits); !f.hasRecords(stem) {
			return stem
		}
	}
	return p.String()
}

// recordsStem returns the stem that the records of a file have, or would get now.
func (f *folder) recordsStem(in *file) string {
	stem := in.stem
	for n := 2; in.suffix == openSuffix && f.hasRecords(stem); n++ {
		stem = fmt.Sprintf("%s_%d", in.period, n)
	}
	return stem
}

// add appends counts to the journal of a period: all of them, or none.
func (f *folder) add(p period, t tally) error {
	if err := files.CreateFolder(f.path); err != nil {
		return err
	}
	unlock, err := f.lock()
	if err != nil {
		return err
	}
	defer unlock()
	in := &file{period: p, stem: f.journalStem(p), suffix: openSuffix}
	f.prepareOwners(in)
	before, after, err := appendLines(f.pathOf(in.stem, in.suffix), journalMark, t.appendLines)
	if err != nil {
		return err
	}
	if _, _, err := appendLines(f.pathOf(in.stem, in.suffix+ownersSuffix), ownersMark, t.appendOwnerLines); err != nil {
		return errors.Join(err, os.Truncate(f.pathOf(in.stem, in.suffix), before))
	}
	if after > max(compactFactor*f.compacted, compactSizeMin) {
		f.compact(in, after)
	}
	return nil
}

// appendLines appends all lines to a file, or none. It returns the size before and after.
func appendLines(path, mark string, lines func([]byte) []byte) (before, after int64, err error) {
	journal, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return 0, 0, err
	}
	defer journal.Close()
	if before, err = endOfLines(journal); err != nil {
		return 0, 0, err
	}
	var text []byte
	if before == 0 {
		files.GiveToFolderOwner(journal)
		text = []byte(mark)
	}
	text = lines(text)
	if _, err = journal.WriteAt(text, before); err == nil {
		err = journal.Sync()
	}
	if err != nil {
		return 0, 0, errors.Join(err, journal.Truncate(before))
	}
	return before, before + int64(len(text)), nil
}

// endOfLines removes what a crash has left of a last line, and returns the size.
func endOfLines(journal *os.File) (int64, error) {
	size, err := journal.Seek(0, io.SeekEnd)
	buffer := make([]byte, 512)
	for end := size; err == nil; {
		part := buffer[:min(end, int64(len(buffer)))]
		end -= int64(len(part))
		_, err = journal.ReadAt(part, end)
		if i := bytes.LastIndexByte(part, '\n'); err == nil && (i >= 0 || end == 0) {
			if end += int64(i) + 1; end < size {
				err = journal.Truncate(end)
			}
			return end, err
		}
	}
	return 0, err
}

// compact replaces a journal by its sums. If this fails, the journal only stays longer.
func (f *folder) compact(in *file, size int64) {
	f.compacted = size
	t := tally{}
	if damaged, err := f.read(in, t.add); err != nil || damaged > 0 {
		return
	}
	text, now := t.appendLines([]byte(journalMark)), time.Now() // one time for both, see prepareOwners
	if files.ReplaceText(f.pathOf(in.stem, in.suffix+ownersSuffix), 0o640, now, string(t.appendOwnerLines([]byte(ownersMark)))) == nil &&
		files.ReplaceText(f.pathOf(in.stem, in.suffix), 0o640, now, string(text)) == nil {
		f.compacted = int64(len(text))
	}
}

// read calls add with what a file has, and returns the number of lines that it cannot read.
func (f *folder) read(in *file, add func(payer, *line)) (damaged int, err error) {
	if in.hasRecords() {
		return f.readRecords(in, func(r *Record) { add(r.line()) })
	}
	sums, owners := tally{}, in.owners
	damaged, err = f.eachLine(in, func(text []byte) bool {
		if text, isWhole := bytes.CutSuffix(text, []byte("\n")); isWhole && string(text) != journalMark[:len(journalMark)-1] { // a crash can leave a part of a line
			p, c, ok := parseJournalLine(text)
			if ok {
				sums.add(p, &line{Counts: c})
			}
			return ok
		}
		return true
	})
	if err == nil && in.journal == nil {
		if owners, err = f.openOwners(in); owners != nil {
			defer owners.journal.Close()
		}
	}
	if err != nil {
		return damaged, err
	}
	more, err := f.divide(sums, owners, f.writtenAt(in), add)
	return damaged + more, err
}

// readRecords is read for a file with records. It leaves out those whose ID has come before.
func (f *folder) readRecords(in *file, add func(*Record)) (damaged int, err error) {
	if in.suffix == sealSuffix {
		return 0, nil
	}
	seen := map[string]bool{}
	return f.eachLine(in, func(line []byte) bool {
		line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff"))) // as an editor can save it
		r, ok := parseRecord(line)
		if ok && !seen[r.ID] {
			seen[r.ID] = r.ID != ""
			add(&r)
		}
		return ok || len(line) == 0
	})
}

// eachLine calls use for each line with its end, and returns the number of those that are too long, or that use refuses.
func (f *folder) eachLine(in *file, use func(line []byte) bool) (damaged int, err error) {
	var source io.Reader = io.NewSectionReader(in.journal, 0, in.size)
	if in.journal == nil {
		opened, err := os.Open(f.pathOf(in.stem, in.suffix))
		if err != nil {
			return 0, err
		}
		defer opened.Close()
		source = opened
	}
	for lines := bufio.NewReaderSize(source, 64<<10); ; {
		line, err := lines.ReadSlice('\n')
		switch {
		case err != nil && err != io.EOF && err != bufio.ErrBufferFull:
			return damaged, err
		case err == bufio.ErrBufferFull || !use(line):
			damaged++
		}
		if err == io.EOF {
			return damaged, nil
		}
	}
}

// snapshot returns the files whose periods overlap a time, as they are now. Call release after reading them.
func (f *folder) snapshot(of period) (list []file, release func(), err error) {
	release = func() {
		for _, in := range list {
			if in.journal != nil {
				in.journal.Close()
			}
			if in.owners != nil {
				in.owners.journal.Close()
			}
		}
	}
	unlock, err := f.lock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, release, nil
	} else if err != nil {
		return nil, release, err
	}
	defer unlock()
	all, err := f.list()
	for _, in := range all {
		if err != nil || in.to <= of.from || in.from >= of.to || in.suffix == closingSuffix && exists(f.pathOf(in.stem, recordsSuffix)) {
			continue
		}
		if in.recordsStem = f.recordsStem(&in); !in.hasRecords() {
			if in.journal, err = os.Open(f.pathOf(in.stem, in.suffix)); err == nil {
				in.size, err = in.journal.Seek(0, io.SeekEnd)
			}
			if err == nil {
				in.owners, err = f.openOwners(&in)
			}
		}
		list = append(list, in)
	}
	return list, release, err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// tidy writes the records of the periods that are over, and removes those that ended before a time. It
// returns the journals that had damaged lines.
func (f *folder) tidy(now, removeBefore time.Time) (damaged []string, err error) {
	unlock, err := f.lock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer unlock()
	list, err := f.list()
	for _, in := range list {
		switch {
		case in.hasRecords() && in.to < removeBefore.Unix():
			err = errors.Join(err, f.remove(in))
		case in.suffix == closingSuffix, in.suffix == openSuffix && in.to <= now.Add(-closeAfter).Unix():
			keptAs, closeErr := f.close(in)
			if err = errors.Join(err, closeErr); keptAs != "" {
				damaged = append(damaged, keptAs)
			}
		}
	}
	if err == nil {
		f.removeLeftOwners()
	}
	return damaged, err
}

// removedFile has the end of the newest period whose records were removed.
const removedFile = "removed"

func (f *folder) removedUntil() (until time.Time, ok bool) {
	text, _ := files.ReadMax(filepath.Join(f.path, removedFile), 1<<10) // usually there is none
	until, err := time.Parse(time.RFC3339, strings.TrimSpace(string(text)))
	return until, err == nil
}

// timeOf returns when a file of the folder was modified.
func (f *folder) timeOf(name string) (_ time.Time, ok bool) {
	info, err := os.Stat(filepath.Join(f.path, name))
	if err != nil {
		return time.Time{}, false
	}
	return info.ModTime().UTC(), true
}

func (f *folder) remove(in file) error {
	err := os.Remove(f.pathOf(in.stem, in.suffix)) // first, because the disk can be full
	os.Remove(f.pathOf(in.stem, sealSuffix))       // if it stays, it is removed the next time
	if until, _ := f.removedUntil(); err == nil && until.Unix() < in.to {
		_, to := in.times()
		err = files.ReplaceText(filepath.Join(f.path, removedFile), 0o640, to, to.Format(time.RFC3339)+"\n")
	}
	return err
}

// close turns a journal into records. A crash at any point neither loses nor repeats a count.
func (f *folder) close(in file) (damagedKeptAs string, err error) {
	err = f.beginClosing(&in)
	var s seal
	if records := f.pathOf(in.stem, recordsSuffix); err == nil && !exists(records) {
		err = files.Replace(records, 0o640, time.Time{}, func(to *os.File) (err error) {
			ids := recordIDs{node: f.node, stem: in.stem}
			s, err = writeRecords(to, func(add func(*Record)) (int, error) { return f.recordsOf(&in, func(r *Record) { ids.give(r); add(r) }) })
			if err == nil {
				err = f.writeSeal(in.stem, s)
			}
			return err
		})
	}
	switch {
	case err != nil:
		return "", err
	case s.lost > 0:
		return files.KeepDamaged(f.pathOf(in.stem, in.suffix)), nil
	}
	return "", os.Remove(f.pathOf(in.stem, in.suffix))
}

// beginClosing gives an open journal the stem of its records, so that nothing more is added to it.
func (f *folder) beginClosing(in *file) error {
	if in.suffix != openSuffix {
		return nil
	}
	from := f.pathOf(in.stem, openSuffix)
	in.stem, in.suffix = f.recordsStem(in), closingSuffix
	if err := os.Rename(from+ownersSuffix, f.pathOf(in.stem, in.suffix+ownersSuffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Rename(from, f.pathOf(in.stem, in.suffix))
}

// recordsOf calls add with the records of a file as they are stored, or as they would be, but without IDs.
func (f *folder) recordsOf(in *file, add func(*Record)) (damaged int, err error) {
	if in.hasRecords() {
		return f.readRecords(in, add)
	}
	t := tally{}
	damaged, err = f.read(in, t.add)
	from, to := in.times()
	for _, p := range t.payers() {
		r := &Record{Version: formatVersion, LoadBalancer: f.name, From: from, To: to, Tenant: p.tenant, Service: p.service,
			Amounts: AmountsOf(&t[p].Counts, t[p].more), Identity: identityOf(p.owner, t[p].plan)}
		r.setCountedAt(t[p].at)
		add(r)
	}
	return damaged, err
}

// checkedRecordsOf is recordsOf, and says why they may be too low; empty: they are whole.
func (f *folder) checkedRecordsOf(in *file, add func(*Record)) (gap string, err error) {
	var found seal
	found.lost, err = f.recordsOf(in, func(r *Record) {
		found.add(r)
		add(r)
	})
	if found.lost > 0 {
		gap = fmt.Sprintf("%d lines of %s are damaged", found.lost, f.pathOf(in.stem, in.suffix))
	} else if in.hasRecords() {
		gap = f.checkSeal(in.stem, found)
	}
	return gap, err
}

// writeRecords writes the records that each gives it, and returns their seal.
func writeRecords(w io.Writer, each func(add func(*Record)) (damaged int, err error)) (s seal, err error) {
	buffer := bufio.NewWriter(w) // Flush returns the first error of all writes
	out := json.NewEncoder(buffer)
	s.lost, err = each(func(r *Record) {
		s.add(r)
		out.Encode(r)
	})
	return s, errors.Join(err, buffer.Flush())
}
