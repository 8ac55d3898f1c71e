package store

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"jetway/internal/files"
)

// Folder is a Disk. Records merge in any order, so each process appends to a file of its own, and a reader takes all
// files. Two processes can write during an upgrade, and a command can read at any time.
//
// A file has fileMark, a head, and batches. A batch has its length and a checksum in front. The head has the length
// of the file after the last Append that has succeeded. So a file that was cut is noticed, and a write that a crash has
// interrupted is no damage.
type Folder struct {
	Path string
	// WasUsed says that the folder has had records, so that it is damaged if it has none.
	WasUsed bool
	// ReadOnly says that this process must not write there.
	ReadOnly bool
	// Beside is another folder whose loss or restore counts as a restore of this one; empty: none.
	Beside string

	file     *os.File         // nil: the next batch begins one
	length   int64            // of the part of file that counts
	tooLong  bool             // file can have more than that
	taken    []string         // files that never grow again, and all of which this process has in memory
	damaged  []string         // the same for files that were not whole
	sizes    map[string]int64 // of the files that others have written, as last seen
	problems []string
	isRobbed bool // somebody has removed a file with records that only this process has now
}

const (
	fileMark   = "jetway store 1\n"
	fileSuffix = ".records"
	// namesFile lists the others, so that a reader notices if one is gone.
	namesFile  = "files"
	headSize   = 8 + 4
	firstBatch = int64(len(fileMark) + headSize)
	frameSize  = 4 + 4
	// filesMax is the number of files from which they are joined. Each run that writes begins one.
	filesMax = 8
)

func crc(parts ...[]byte) (sum uint32) {
	for _, p := range parts {
		sum = crc32.Update(sum, crc32.IEEETable, p)
	}
	return sum
}

// FolderName is that of the Folder in state_dir.
const FolderName = "store"

// CheckReadable returns an error if the Folder at path has files that cannot be read. Unlike damaged ones, they can be mended.
func CheckReadable(path string) error {
	list, _, err := (&Folder{Path: path}).openAll()
	err = exceptMissing(err)
	for _, file := range list {
		if _, failed := io.Copy(io.Discard, file); err == nil {
			err = failed
		}
		file.Close()
	}
	return err
}

func exceptMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	return err
}

// Read implements Disk. It needs no right to write.
func (f *Folder) Read(take func(batch []byte) error) (whole bool) {
	list, isComplete, err := f.openAll()
	err = exceptMissing(err)
	if isComplete = isComplete && (len(list) > 0 || !f.WasUsed); err == nil && !isComplete {
		// Problems reports this file, also after a restart.
		if f.ReadOnly || os.MkdirAll(f.Path, 0o700) != nil || os.WriteFile(filepath.Join(f.Path, "missing.refused"), nil, 0o600) != nil {
			err = errors.New("files are gone")
		}
	}
	if err != nil {
		f.problems = append(f.problems, fmt.Sprintf("Jetway cannot read %s: %v; %s", f.Path, err, mayLack))
	}
	f.sizes = map[string]int64{}
	for _, file := range list {
		f.sizes[file.Name()] = 0
		isIdle := syscall.Flock(int(file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) == nil
		watched := &watchedFile{File: file}
		switch isWhole := readFile(watched, take); {
		case watched.err != nil: // it can be intact, so it stays for the next start
			err, f.problems = watched.err, append(f.problems, fmt.Sprintf("Jetway cannot read %s: %v; %s", f.Path, watched.err, mayLack))
		case !isWhole:
			f.damaged = append(f.damaged, file.Name())
		case isIdle:
			f.taken = append(f.taken, file.Name())
		}
		file.Close()
	}
	f.noticeShrinking()
	return err == nil && isComplete && len(f.damaged) == 0
}

const mayLack = `orders such as suspensions, cutovers and revoked keys are missing, unless another load balancer has them; check "jetway orders"`

// Problems implements Disk. Damage is reported until an operator removes the file.
func (f *Folder) Problems() []string {
	lines := slices.Clone(f.problems)
	entries, _ := os.ReadDir(f.Path) // Read has reported an error
	for _, e := range entries {
		path := filepath.Join(f.Path, e.Name())
		if strings.Contains(e.Name(), ".refused") || slices.Contains(f.damaged, path) {
			lines = append(lines, fmt.Sprintf("a file of the store is damaged or gone, so some %s, and then remove %s", mayLack, path))
		}
	}
	return lines
}

// locked keeps the names in the folder from changing while somebody lists and opens them.
func (f *Folder) locked(how int, do func(dir *os.File) error) error {
	dir, err := os.Open(f.Path)
	if err != nil {
		return err
	}
	defer dir.Close()
	syscall.Flock(int(dir.Fd()), how) // without locks, only an upgrade during a rewrite is at risk
	return do(dir)
}

// noteNames writes namesFile, without the files that are about to go. The caller has locked the folder.
func (f *Folder) noteNames(dir *os.File, except []string) error {
	names, err := dir.Readdirnames(0)
	names = slices.DeleteFunc(names, func(name string) bool {
		return filepath.Ext(name) != fileSuffix || slices.Contains(except, filepath.Join(f.Path, name))
	})
	return cmp.Or(err, files.ReplaceText(filepath.Join(f.Path, namesFile), 0o600, time.Time{}, strings.Join(names, "\n")+"\n"))
}

func (f *Folder) openAll() (list []*os.File, isComplete bool, err error) {
	isComplete = true
	err = f.locked(syscall.LOCK_SH, func(dir *os.File) error {
		names, err := dir.Readdirnames(0)
		noted, _ := files.ReadMax(filepath.Join(f.Path, namesFile), 1<<20) // without it, less is noticed
		for name := range strings.FieldsSeq(string(noted)) {
			isComplete = isComplete && (filepath.Ext(name) != fileSuffix || slices.Contains(names, name))
		}
		for _, name := range names {
			if filepath.Ext(name) != fileSuffix {
				continue
			}
			file, failed := os.Open(filepath.Join(f.Path, name))
			if err = errors.Join(err, failed); failed == nil {
				list = append(list, file)
			}
		}
		return err
	})
	return list, isComplete, err
}

// watchedFile keeps the first failure of the system, which says nothing about the content.
type watchedFile struct {
	*os.File
	err error
}

func (f *watchedFile) Read(b []byte) (int, error) { return f.note(f.File.Read(b)) }

func (f *watchedFile) ReadAt(b []byte, at int64) (int, error) { return f.note(f.File.ReadAt(b, at)) }

func (f *watchedFile) note(n int, err error) (int, error) {
	if f.err == nil && err != io.EOF {
		f.err = err
	}
	return n, err
}

// readFile passes on all batches that are intact, and reports whether that is all that was ever confirmed.
func readFile(file *watchedFile, take func([]byte) error) (whole bool) {
	start := make([]byte, firstBatch)
	_, err := io.ReadFull(file, start)
	info, statErr := file.Stat() // afterwards, because the file can grow
	if err != nil || statErr != nil {
		return false
	}
	head := start[len(fileMark):]
	confirmed := int64(binary.BigEndian.Uint64(head))
	whole = string(start[:len(fileMark)]) == fileMark && crc(head[:8]) == binary.BigEndian.Uint32(head[8:])
	if !whole {
		confirmed = info.Size()
	}
	in, at := bufio.NewReaderSize(file, 64<<10), firstBatch
	var batch []byte
	for at+frameSize <= info.Size() {
		var frame [frameSize]byte
		_, err := io.ReadFull(in, frame[:])
		size := int64(binary.BigEndian.Uint32(frame[:]))
		if err != nil {
			return false
		}
		if at+frameSize+size <= info.Size() && size > 0 && size <= batchSizeMax {
			batch = slices.Grow(batch[:0], int(size))[:size]
			if _, err := io.ReadFull(in, batch); err == nil && crc(frame[:4], batch) == binary.BigEndian.Uint32(frame[4:]) {
				whole = take(batch) == nil && whole
				at += frameSize + size
				continue
			}
		}
		if at >= confirmed {
			return whole
		}
		if whole, at = false, nextBatch(file, at+1, info.Size()); at < 0 {
			return false
		}
		in.Reset(io.NewSectionReader(file, at, info.Size()-at))
	}
	return whole && at >= confirmed
}

// batchSizeMax is far above what Append gets. It keeps a wrong length from using up the memory.
const batchSizeMax = 256 << 20

// nextBatch returns the first place from which a batch may begin; -1: there is none. A batch begins with the name of a
// kind, which excludes nearly all places without reading a batch.
func nextBatch(file io.ReaderAt, from, size int64) int64 {
	in := bufio.NewReader(io.NewSectionReader(file, from, size-from))
	for at := from; ; at++ {
		b, err := in.Peek(frameSize + 4)
		if err != nil {
			return -1
		}
		length, name := int64(binary.BigEndian.Uint32(b)), b[frameSize:]
		if length > 0 && at+frameSize+length <= size && name[0] >= 3 && name[0] < 32 && strings.Trim(string(name[1:]), "abcdefghijklmnopqrstuvwxyz_") == "" {
			return at
		}
		in.Discard(1)
	}
}

func framed(batch []byte) []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, frameSize+len(batch)), uint32(len(batch)))
	return append(binary.BigEndian.AppendUint32(b, crc(b, batch)), batch...)
}

func head(length int64) []byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(length))
	return binary.BigEndian.AppendUint32(b, crc(b))
}

// Append implements Disk.
func (f *Folder) Append(batch []byte) error {
	if f.ReadOnly {
		return errors.New("it cannot write to its folder for state; the log says why")
	}
	if err := f.cutBack(); err != nil || len(batch) == 0 {
		return err
	}
	if f.noticeRemoval(); f.file == nil {
		file, length, err := f.create(slices.Values([][]byte{batch}))
		f.file, f.length = file, length
		return err
	}
	n, err := f.file.WriteAt(framed(batch), f.length)
	if err == nil {
		err = f.file.Sync()
	}
	if err != nil {
		f.tooLong = true
		f.cutBack() // else the next time
		return err
	}
	f.length += int64(n)
	f.file.WriteAt(head(f.length), int64(len(fileMark))) // an older length only notices less
	return nil
}

// noticeRemoval gives up a file that somebody has removed or overwritten with a backup, or whose folder has been moved away.
func (f *Folder) noticeRemoval() {
	if f.file == nil {
		return
	}
	open, _ := f.file.Stat()
	if named, err := os.Stat(pathOf(f.file)); errors.Is(err, fs.ErrNotExist) || err == nil && (!os.SameFile(open, named) || open.Size() < f.length) {
		f.Close()
		f.length, f.tooLong, f.isRobbed = 0, false, true
	}
}

// noticeShrinking finds a backup that somebody has copied over the files of earlier processes.
func (f *Folder) noticeShrinking() {
	for path, size := range f.sizes {
		if info, err := os.Stat(path); err == nil {
			f.sizes[path], f.isRobbed = info.Size(), f.isRobbed || info.Size() < size
		} else if errors.Is(err, fs.ErrNotExist) {
			delete(f.sizes, path)
		}
	}
}

// cutBack removes what a failed Append has written.
func (f *Folder) cutBack() error {
	if !f.tooLong {
		return nil
	}
	err := errors.Join(f.file.Truncate(f.length), f.file.Sync())
	f.tooLong = err != nil
	return err
}

// create returns a new file with these batches. Readers see it only when it is complete. It is locked until it is closed.
func (f *Folder) create(batches iter.Seq[[]byte]) (_ *os.File, length int64, err error) {
	if err := files.CreateFolder(f.Path); err != nil {
		return nil, 0, err
	}
	path := filepath.Join(f.Path, strings.ToLower(rand.Text()[:12])+fileSuffix)
	file, err := os.OpenFile(path+".new", os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, 0, err
	}
	defer func() {
		if err != nil {
			file.Close()
			os.Remove(file.Name())
			os.Remove(path)
		}
	}()
	files.GiveToFolderOwner(file)
	syscall.Flock(int(file.Fd()), syscall.LOCK_EX)
	length = firstBatch
	for batch := range batches {
		if len(batch) == 0 {
			continue
		}
		n, err := file.WriteAt(framed(batch), length)
		if length += int64(n); err != nil {
			return nil, 0, err
		}
	}
	if _, err = file.WriteAt(append([]byte(fileMark), head(length)...), 0); err == nil {
		err = file.Sync()
	}
	if err == nil {
		err = f.locked(syscall.LOCK_EX, func(dir *os.File) error {
			if err := errors.Join(os.Rename(file.Name(), path), dir.Sync(), syncFolder(filepath.Dir(f.Path))); err != nil {
				return err
			}
			f.noteNames(dir, nil) // an older list only notices less
			return nil
		})
	}
	if err != nil {
		return nil, 0, err
	}
	return file, length, nil
}

func syncFolder(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}

// pathOf returns the name of a file from create.
func pathOf(file *os.File) string { return strings.TrimSuffix(file.Name(), ".new") }

// Rewrite implements Disk. It is worth it if half of the files is outdated, or if one is gone.
func (f *Folder) Rewrite(size int64, begin func(func()), batches iter.Seq[[]byte]) (err error) {
	var due, isRobbed bool
	defer func() {
		if err != nil && isRobbed {
			begin(func() { f.isRobbed = true })
			err = &NotSavedError{err}
		}
	}()
	begin(func() {
		f.noticeRemoval()
		f.noticeShrinking()
		used := f.length
		for _, path := range f.taken {
			if info, err := os.Stat(path); err == nil {
				used += info.Size()
			} else if errors.Is(err, fs.ErrNotExist) {
				f.isRobbed = true
			}
		}
		isRobbed, f.isRobbed = f.isRobbed, false
		due = !f.ReadOnly && (isRobbed || used > 2*size+batchSize || len(f.taken) > filesMax || slices.ContainsFunc(f.damaged, exists))
		if !due || f.file == nil {
			return
		}
		if err = f.cutBack(); err == nil {
			f.file.Close()
			f.taken, f.file, f.length = append(f.taken, pathOf(f.file)), nil, 0
		}
	})
	if !due || err != nil {
		return err
	}
	f.removeUnfinished()
	file, _, err := f.create(batches)
	if err != nil {
		return err
	}
	defer file.Close()
	return f.locked(syscall.LOCK_EX, func(dir *os.File) error {
		if err := f.noteNames(dir, slices.Concat(f.taken, f.damaged)); err != nil {
			f.taken = append(f.taken, pathOf(file))
			return err
		}
		for _, path := range f.taken {
			os.Remove(path) // if this fails, the next start reads it again
		}
		for _, path := range f.damaged {
			files.KeepDamaged(path)
		}
		f.taken = []string{pathOf(file)}
		return nil
	})
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// removeUnfinished removes what processes have left that were killed in create.
func (f *Folder) removeUnfinished() {
	entries, _ := os.ReadDir(f.Path) // create reports an error
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), fileSuffix+".new") {
			continue
		}
		if file, err := os.Open(filepath.Join(f.Path, e.Name())); err == nil {
			if syscall.Flock(int(file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) == nil {
				os.Remove(file.Name())
			}
			file.Close()
		}
	}
}

// Close ends the use of the folder.
func (f *Folder) Close() {
	if f.file != nil {
		f.file.Close()
		f.file = nil
	}
}
