package journal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"jetway/internal/files"
)

// Stdout is the path that means standard output.
const Stdout = "-"

// target is an open file of the journal.
type target struct {
	path string
	file io.WriteCloser // nil: lines are discarded
}

// endsWithinLine reports whether it is a file whose last line was cut off, as by a full disk before a restart.
func (t *target) endsWithinLine() bool {
	written, isFile := t.file.(*os.File)
	if !isFile {
		return false
	}
	info, err := written.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return false
	}
	f, err := os.OpenFile(t.path, os.O_RDONLY|nonBlock, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	last := make([]byte, 2) // there is a second byte if another process is writing
	n, _ := f.ReadAt(last, info.Size()-1)
	return n == 1 && last[0] != '\n'
}

func (t *target) close() {
	if t.file != nil {
		t.file.Close() // the file has no buffer, so no error can hide lost data
	}
}

// setWriteDeadline sets a deadline for a write that is stuck. This can happen
// only with pipes.
func (t *target) setWriteDeadline(at time.Time) {
	if f, ok := t.file.(interface{ SetWriteDeadline(time.Time) error }); ok {
		f.SetWriteDeadline(at) // other files do not support this and return an error
	}
}

func open(path string) (io.WriteCloser, error) {
	if path == Stdout {
		return stdout{}, nil
	}
	flags := os.O_WRONLY | os.O_APPEND | os.O_CREATE
	if info, err := os.Stat(path); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		flags = os.O_RDWR // so that opening does not wait for a reader, and writing works without one
	} else if err == nil && info.Mode().IsRegular() && (strings.HasPrefix(path, "/dev/") || isPathOf(path, os.Stderr)) {
		// After ">file 2>&1", standard error does not append. It would overwrite the lines of a second descriptor.
		if stream := streamAt(path); stream != nil {
			return stream, nil
		}
	}
	if os.Geteuid() == 0 { // the service must be able to continue a log that root has begun
		if f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640); err == nil { // this follows no link
			files.GiveToFolderOwner(f)
			f.Close()
		}
	}
	f, err := os.OpenFile(path, flags|nonBlock, 0o640)
	if err == nil {
		return f, nil
	}
	// A path such as /dev/stdout opens no socket, as under systemd, and no pipe of another user.
	if stream := streamAt(path); stream != nil {
		return stream, nil
	}
	return nil, fmt.Errorf("cannot open log %q: %w", path, withoutPath(err))
}

// streamAt returns standard output or standard error if path leads to it, and otherwise nil.
func streamAt(path string) io.WriteCloser {
	if isPathOf(path, os.Stdout) {
		return stdout{}
	} else if isPathOf(path, os.Stderr) {
		return stderr{}
	}
	return nil
}

func isPathOf(path string, f *os.File) bool {
	named, err := os.Stat(path)
	if err != nil {
		return false
	}
	own, err := f.Stat()
	return err == nil && os.SameFile(named, own)
}

// pipeWriteMax is PIPE_BUF of Linux. Within a longer write, a pipe can take the data of others.
const pipeWriteMax = 4096

// write gives a pipe or socket only a few whole lines at a time, because it can have other writers: the
// log on standard error, the other journal, or the other process of an upgrade.
func write(file io.Writer, lines []byte) (done int, err error) {
	if !isStream(file) {
		return file.Write(lines)
	}
	for done < len(lines) && err == nil {
		rest := lines[done:]
		n := bytes.LastIndexByte(rest[:min(len(rest), pipeWriteMax)], '\n') + 1
		if n == 0 { // the line is too long to be safe
			n = cmp.Or(bytes.IndexByte(rest, '\n')+1, len(rest))
		}
		n, err = file.Write(rest[:n])
		done += n
	}
	return done, err
}

// takeBack removes the last n bytes that were written to a file, unless another writer has added its own.
func takeBack(file io.Writer, n int) bool {
	f, isFile := file.(*os.File)
	if !isFile {
		return false
	}
	end, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular() && info.Size() == end && f.Truncate(end-int64(n)) == nil
}

func isStream(file io.Writer) bool {
	f, ok := file.(interface{ Stat() (os.FileInfo, error) })
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0
}

func withoutPath(err error) error {
	if p, ok := errors.AsType[*os.PathError](err); ok {
		return p.Err
	}
	return err
}

// stdout writes to standard output and never closes it.
type stdout struct{}

func (stdout) Write(p []byte) (int, error) { return os.Stdout.Write(p) }
func (stdout) Stat() (os.FileInfo, error)  { return os.Stdout.Stat() }
func (stdout) Close() error                { return nil }

// stderr is the same for standard error.
type stderr struct{}

func (stderr) Write(p []byte) (int, error) { return os.Stderr.Write(p) }
func (stderr) Stat() (os.FileInfo, error)  { return os.Stderr.Stat() }
func (stderr) Close() error                { return nil }
