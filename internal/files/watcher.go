package files

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"time"
)

// WatchInterval is how often files are checked. Polling works on every file
// system, with editors that replace files, and on platforms that swap a
// symbolic link.
const WatchInterval = time.Second

// fileState identifies one version of a file.
type fileState struct {
	changed time.Time
	touched int64 // see statusChanged
	size    int64
	inode   uint64 // inode; 0 on systems without inodes
	missing bool
}

// isFinished reports whether something has followed the last write, as a rename does. A write gives both times one value.
func (s fileState) isFinished() bool {
	return s.size > 0 && s.touched != 0 && s.touched != s.changed.UnixNano()
}

// Watcher finds out whether files have changed since they were loaded. It is
// not safe for concurrent use.
type Watcher struct {
	stat     func(path string) fileState
	loaded   map[string]fileState // state just before the last load, successful or not
	lastPoll map[string]fileState // state at the last poll
}

// NewWatcher returns a watcher that knows no files yet.
func NewWatcher() *Watcher {
	return &Watcher{stat: statFile, loaded: map[string]fileState{}}
}

// PollForChange reports whether a file has changed since the last load. It waits until
// the files were the same in two polls, so that no half-written file is loaded.
//
// Commands replace the files in byRenaming as a whole, and a script can do so without a pause. So one of these need not be the same if
// it had changed at the last poll, and a finished file has replaced it since.
func (w *Watcher) PollForChange(files []string, byRenaming ...string) bool {
	now := make(map[string]fileState, len(files))
	differs := false
	for _, f := range files {
		now[f] = w.stat(f)
		differs = differs || w.loaded[f] != now[f]
	}
	for _, f := range byRenaming {
		last, has := w.lastPoll[f]
		if has && last != w.loaded[f] && now[f].isFinished() && now[f].inode != last.inode {
			w.lastPoll[f] = now[f]
		}
	}
	steady := maps.Equal(now, w.lastPoll)
	w.lastPoll = now
	return differs && steady
}

// Changed is PollForChange without the wait, for a caller who knows that the files are complete.
func (w *Watcher) Changed(files []string) bool {
	return slices.ContainsFunc(files, func(f string) bool { return w.loaded[f] != w.stat(f) })
}

// Overwritten returns the files that have been written since the last load under their own names. Unlike one that was renamed to it, such a file can be unfinished.
func (w *Watcher) Overwritten(files []string) []string {
	return slices.DeleteFunc(slices.Clone(files), func(f string) bool {
		now := w.stat(f)
		return now == w.loaded[f] || now.inode != w.loaded[f].inode && now.isFinished()
	})
}

// Swapped reports whether several of the files have been replaced since RecordBeforeLoad, as by a new link to their folder. The
// load can then have read a mix that has never existed.
func (w *Watcher) Swapped(files []string) bool {
	replaced := map[uint64]bool{}
	for _, f := range files {
		if now := w.stat(f); !now.missing && now.inode != w.loaded[f].inode {
			replaced[now.inode] = true
		}
	}
	return len(replaced) > 1
}

// RecordBeforeLoad records the state of the files. Call it just before you read
// them.
func (w *Watcher) RecordBeforeLoad(files []string) {
	clear(w.loaded)
	w.Add(files)
}

// SetOutdated makes the next polls report a change of this file.
func (w *Watcher) SetOutdated(file string) { w.loaded[file] = fileState{missing: true} }

// Add also watches these files. Call it if reading the first ones shows that there
// are more.
func (w *Watcher) Add(files []string) {
	for _, f := range files {
		if _, ok := w.loaded[f]; !ok {
			w.loaded[f] = w.stat(f)
		}
	}
}

func statFile(path string) fileState {
	info, err := os.Stat(path)
	if err != nil {
		return fileState{missing: true}
	}
	if !info.Mode().IsRegular() { // the time of a pipe changes when it is read
		return fileState{inode: inode(info)}
	}
	return fileState{changed: info.ModTime(), touched: statusChanged(path), size: info.Size(), inode: inode(info)}
}

// Stamp returns a text that changes when a file is written or replaced, even by one with its size and time.
func Stamp(path string) string {
	s := statFile(path)
	return fmt.Sprint(s.changed.UnixNano(), s.touched, s.size, s.inode)
}
