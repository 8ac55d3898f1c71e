// Package sqlite reads the tables of a SQLite file, see https://sqlite.org/fileformat2.html.
// It has no SQL, takes no lock and never writes. It includes the changes that are still in
// the write-ahead log, and reads again if another program has changed the file meanwhile.
//
// file.go finds pages, btree.go the rows on them, and table.go their columns.
package sqlite

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"
)

const (
	magic      = "SQLite format 3\x00"
	headerSize = 100

	logHeaderSize   = 32
	frameHeaderSize = 24
	indexHeaderSize = 136 // the longest of all

	// Where the index of the log counts the frames that checkpoints have copied, and those that they have begun to copy.
	copiedAt, copyingAt = 96, 128
	// The index begins with two copies of a part that says whether it is filled, and counts the committed frames.
	indexCopySize, isFilledAt, committedAt = 48, 12, 16

	attemptsMax  = 10
	attemptPause = 20 * time.Millisecond
)

var (
	errDamaged  = errors.New("the file is damaged")
	errChanging = errors.New("another program is changing or locking it, or has crashed while it did; after a crash, open the file once with sqlite3")
)

// File is a database while Read runs.
type File struct {
	main, log *os.File         // log is nil if there is none
	inLog     map[uint32]int64 // where the log has the newest copy of a page
	pages     uint32           // at most
	pageSize  int
	usable    int              // bytes at the start of a page that have data
	utf16     binary.ByteOrder // nil: texts are UTF-8
}

// Read opens a database and calls read. If pages were overwritten meanwhile, it calls read
// again, which must then forget what it has read before.
func Read(path string, read func(*File) error) error {
	err := errChanging
	for i := 0; i < attemptsMax && errors.Is(err, errChanging); i++ {
		time.Sleep(time.Duration(i) * attemptPause)
		before := stampOfPages(path)
		if err = readOnce(path, read); stampOfPages(path) != before {
			err = errChanging
		}
	}
	if err != nil {
		return fmt.Errorf("cannot read the SQLite file %q: %w", path, err)
	}
	return nil
}

// Stamp returns a text that changes with each change of a database.
func Stamp(path string) (stamp string) {
	for _, file := range []string{path, beside(path, "-wal")} {
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() {
			stamp += fmt.Sprint(info.Size(), info.ModTime().UnixNano(), start(file)) // the clock is coarse, but the headers count changes
		}
	}
	if isRegular(beside(path, "-shm")) { // only this header counts the commits in the log
		index := start(beside(path, "-shm"))
		stamp += fmt.Sprint(index[:copiedAt+4]) // readers change the rest
	} else if hasHiddenLog(path) {
		stamp += " hidden"
	}
	return stamp
}

// hasHiddenLog reports whether a program uses a write-ahead log that is not beside the database.
func hasHiddenLog(path string) bool {
	if !isRegular(path) || isRegular(beside(path, "-wal")) || start(path)[18] != 2 {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	return isLocked(f)
}

// stampOfPages is like Stamp, but ignores commits that are only added to the log. The pages before them stay as they
// are, until a checkpoint copies the log or the log begins again.
func stampOfPages(path string) string {
	info, err := os.Stat(path)
	if err != nil || !isRegular(path) || !isRegular(beside(path, "-wal")) || !isRegular(beside(path, "-shm")) {
		return Stamp(path)
	}
	log, index := start(beside(path, "-wal")), start(beside(path, "-shm"))
	return fmt.Sprint(info.Size(), info.ModTime().UnixNano(), start(path), log[:logHeaderSize], index[copiedAt:][:4], index[copyingAt:][:4])
}

func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// beside returns the name of a file that belongs to a database. SQLite follows links to find it.
func beside(path, suffix string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	return path + suffix
}

// start returns the first bytes of a file, and zeros for those that it does not have or that cannot be read.
func start(path string) [indexHeaderSize]byte {
	b, _ := readStart(path)
	return b
}

func readStart(path string) (b [indexHeaderSize]byte, err error) {
	f, err := os.Open(path)
	if err != nil {
		return b, err
	}
	defer f.Close()
	_, err = io.ReadFull(f, b[:])
	return b, ignoreEnd(err)
}

// checkJournal returns errChanging unless the journal shows that no transaction is open. It has the group of the
// program that writes, so it can be closed to those who may read the database.
func checkJournal(path string) error {
	if info, err := os.Stat(path); err != nil || info.Size() == 0 {
		return nil
	}
	switch b, err := readStart(path); {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w; Jetway must be able to read its journal too: %w", errChanging, err)
	case b[0] != 0:
		return errChanging
	}
	return nil
}

func readOnce(path string, read func(*File) error) error {
	info, err := os.Stat(path)
	if err != nil {
		return errors.Unwrap(err)
	}
	if !info.Mode().IsRegular() { // opening a pipe could block for ever
		return errors.New("it is not a regular file")
	}
	if err := checkJournal(beside(path, "-journal")); err != nil {
		return err
	}
	f := &File{inLog: map[uint32]int64{}}
	if f.main, err = os.Open(path); err != nil {
		return errors.Unwrap(err)
	}
	defer f.main.Close()
	if info.Size() == 0 { // a database without tables
		return read(f)
	}
	h := start(path)
	if string(h[:len(magic)]) != magic {
		return errors.New("it is no SQLite database, or it is encrypted")
	}
	// With a journal in memory or none, only the lock shows a transaction. But locking_mode=EXCLUSIVE holds it for ever. That
	// keeps its journal, and a commit ends there, except that the file can then shrink.
	journal, err := os.Stat(beside(path, "-journal"))
	if hasLog, hasEnded := h[18] == 2, err == nil && info.ModTime().Sub(journal.ModTime()) < time.Second; !hasLog && !hasEnded && isLockedForWriting(f.main) {
		return errChanging
	}
	if f.pageSize = int(binary.BigEndian.Uint16(h[16:])); f.pageSize == 1 {
		f.pageSize = 1 << 16
	}
	if f.usable = f.pageSize - int(h[20]); f.usable < 480 || f.pageSize&(f.pageSize-1) != 0 {
		return errDamaged
	}
	f.pages = uint32(info.Size() / int64(f.pageSize))
	if f.log, err = os.Open(beside(path, "-wal")); err == nil {
		defer f.log.Close()
		err = f.readLog(beside(path, "-shm"))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	} else if err != nil && hasHiddenLog(path) {
		return fmt.Errorf("%w; its file -wal is missing, so if this one file is mounted, mount its folder instead", errChanging)
	}
	first, err := f.page(1)
	if err != nil {
		return err
	}
	f.utf16 = map[byte]binary.ByteOrder{2: binary.LittleEndian, 3: binary.BigEndian}[first[59]]
	return read(f)
}

// committedFrames returns how much of the log counts. A commit that failed at its end is complete there, but not in the
// index. Once no program has the index open, SQLite makes it anew from the whole log.
func committedFrames(index string) (uint32, error) {
	if !isRegular(index) {
		return math.MaxUint32, nil
	}
	f, err := os.Open(index)
	if err != nil {
		return math.MaxUint32, nil
	}
	defer f.Close()
	if !isIndexInUse(f) {
		return math.MaxUint32, nil
	}
	var b [2 * indexCopySize]byte
	if _, err := io.ReadFull(f, b[:]); err != nil || b[isFilledAt] == 0 || string(b[:indexCopySize]) != string(b[indexCopySize:]) {
		return 0, errChanging
	}
	return binary.NativeEndian.Uint32(b[committedAt:]), nil
}

// readLog finds the pages of all complete transactions in the write-ahead log. The log ends at
// the first frame with another salt or a wrong checksum.
func (f *File) readLog(index string) error {
	frames, err := committedFrames(index)
	if err != nil {
		return err
	}
	in := bufio.NewReader(f.log)
	head := make([]byte, logHeaderSize)
	if _, err := io.ReadFull(in, head); err != nil {
		return ignoreEnd(err)
	}
	var order binary.ByteOrder = binary.LittleEndian
	if head[3]&1 == 1 {
		order = binary.BigEndian
	}
	var s0, s1 uint32
	sum := func(b []byte) {
		for ; len(b) > 0; b = b[8:] {
			s0 += order.Uint32(b) + s1
			s1 += order.Uint32(b[4:]) + s0
		}
	}
	matches := func(b []byte) bool { return binary.BigEndian.Uint64(b) == uint64(s0)<<32|uint64(s1) }
	if sum(head[:24]); !matches(head[24:]) || int(binary.BigEndian.Uint32(head[8:])) != f.pageSize {
		return nil
	}
	frame, open := make([]byte, frameHeaderSize+f.pageSize), map[uint32]int64{}
	for at := int64(logHeaderSize); frames > 0; at, frames = at+int64(len(frame)), frames-1 {
		if _, err := io.ReadFull(in, frame); err != nil {
			return ignoreEnd(err)
		}
		sum(frame[:8])
		if sum(frame[frameHeaderSize:]); string(frame[8:16]) != string(head[16:24]) || !matches(frame[16:]) {
			return nil
		}
		open[binary.BigEndian.Uint32(frame)] = at + frameHeaderSize
		if isCommit := binary.BigEndian.Uint32(frame[4:]) != 0; isCommit {
			for page, at := range open {
				f.inLog[page] = at
			}
			f.pages += uint32(len(open))
			clear(open)
		}
	}
	return nil
}

func ignoreEnd(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return nil
	}
	return err
}

// page returns the part of a page that has data. The first page has number 1.
func (f *File) page(n uint32) ([]byte, error) {
	from, at := f.main, (int64(n)-1)*int64(f.pageSize)
	if logged, ok := f.inLog[n]; ok {
		from, at = f.log, logged
	}
	b := make([]byte, f.usable)
	_, err := from.ReadAt(b, at)
	if n == 0 || err == io.EOF {
		err = errDamaged
	}
	return b, err
}
