package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"jetway/app/config"
	"jetway/app/order"
	"jetway/internal/files"
)

// This file replaces the files of an apply, and brings them back. Neither step undoes what others have written meanwhile.

// stagedFile is the new content of a file.
type stagedFile struct {
	path         string
	content      []byte
	previous     []byte    // previous content
	previousTime time.Time // modification time of previous
	isNew        bool      // it does not exist yet
}

// newStagedFile reads the current content of a file.
func newStagedFile(path, text string) (f stagedFile, err error) {
	f = stagedFile{path: path, content: []byte(text)}
	if err := config.CheckRegular(path); err != nil {
		return f, fmt.Errorf("%s %w", path, err)
	}
	info, err := os.Stat(path)
	if err == nil {
		f.previousTime = info.ModTime()
		f.previous, err = os.ReadFile(path)
	}
	if err != nil {
		return f, fmt.Errorf("cannot read %q: %w", path, err)
	}
	return f, nil
}

func (f stagedFile) changes() bool { return !bytes.Equal(f.previous, f.content) }

// look reports whether the file has the new content now, or one that somebody else has written.
func (f stagedFile) look() (isWritten, isEdited bool, err error) {
	if _, err := os.Stat(f.path); f.isNew && errors.Is(err, fs.ErrNotExist) {
		return false, false, nil
	}
	now, err := newStagedFile(f.path, "")
	isWritten = bytes.Equal(now.previous, f.content)
	return isWritten, !isWritten && !bytes.Equal(now.previous, f.previous), err
}

// hasChanges reports whether a file gets another content.
func (s *stagedConfig) hasChanges() bool { return slices.ContainsFunc(s.files, stagedFile.changes) }

// editWait is how long a step waits for a command that edits one of its files.
const editWait = 10 * time.Second

// lockFolders keeps commands such as "jetway tenants add" from the files. A reload can need these locks.
func (s *stagedConfig) lockFolders() (unlock func(), err error) {
	var paths []string
	for _, f := range s.files {
		paths = append(paths, f.path)
	}
	if unlock, err = files.LockFoldersOf(editWait, paths...); err != nil && !errors.Is(err, files.ErrLocked) {
		return func() {}, nil // on a file system without locks, those commands fail
	}
	return unlock, err
}

// write replaces all files, or none. forgetsEdits says that all load balancers get them.
func (s *stagedConfig) write(at time.Time, forgetsEdits bool) error {
	unlock, err := s.lockFolders()
	if err != nil {
		return err
	}
	defer unlock()
	for path, edits := range s.edits {
		if now, err := order.ReadEdits(path); err != nil {
			return err
		} else if now != edits {
			return fmt.Errorf("a command has changed %s meanwhile; try again", path)
		}
	}
	var texts []files.Text
	for _, f := range s.files {
		if _, isEdited, err := f.look(); err != nil {
			return err
		} else if isEdited {
			return fmt.Errorf("%s has changed meanwhile; try again", f.path)
		}
		texts = append(texts, files.Text{Path: f.path, Content: f.content, Modified: at})
	}
	if err := files.ReplaceAll(0o640, texts); err != nil {
		return errors.Join(err, s.restoreLocked())
	}
	if forgetsEdits {
		s.forgetEdits()
	}
	return nil
}

// restore undoes write. If that would undo a later change too, it changes nothing.
func (s *stagedConfig) restore() error {
	unlock, err := s.lockFolders()
	if err != nil {
		return err
	}
	defer unlock()
	return s.restoreLocked()
}

// written returns the files that a rollback must bring back, or why it would undo a later change.
func (s *stagedConfig) written() (written []stagedFile, err error) {
	for _, f := range s.files {
		switch isWritten, isEdited, err := f.look(); {
		case err != nil:
			return nil, err
		case isWritten:
			written = append(written, f)
		case isEdited && f.changes():
			return nil, fmt.Errorf("%s has changed again, and a rollback would undo that; apply the files that you want", f.path)
		}
	}
	return written, nil
}

func (s *stagedConfig) restoreLocked() error {
	written, err := s.written()
	if err != nil {
		return err
	}
	var texts []files.Text
	for _, f := range written {
		if f.changes() || os.Chtimes(f.path, time.Time{}, f.previousTime) != nil { // the disk can be too full for a needless copy
			texts = append(texts, files.Text{Path: f.path, Content: f.previous, Modified: f.previousTime})
		}
	}
	defer s.restoreEdits()
	return files.ReplaceAll(0o640, texts)
}
