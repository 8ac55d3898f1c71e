package files

import (
	"errors"
	"io/fs"
	"os"
	"time"
)

// writerPauseMax is how long an edit waits for a program that has the file open, but writes nothing.
const writerPauseMax = 10 * time.Second

// Edit is the change of a file that other programs write too, without a lock.
type Edit struct {
	path   string
	before fileState
}

// BeginEdit waits until no other program writes a file, if the system tells this. Read the file afterwards.
func BeginEdit(path string) Edit {
	e, since := Edit{path, statFile(path)}, time.Now()
	for isOpenForWriting(path) && time.Since(since) < writerPauseMax {
		time.Sleep(20 * time.Millisecond)
		if now := statFile(path); now != e.before {
			e.before, since = now, time.Now()
		}
	}
	e.before = statFile(path)
	return e
}

// Replace is ReplaceText, unless another program has changed the file since BeginEdit.
func (e Edit) Replace(perm fs.FileMode, text string) error {
	return Replace(e.path, perm, time.Time{}, func(f *os.File) error {
		_, err := f.WriteString(text)
		if err == nil {
			err = f.Sync() // first, because it takes long
		}
		if err == nil && isOpenForWriting(e.path) {
			err = errors.New("another program has it open for writing; try again when that has ended")
		}
		if err == nil && statFile(e.path) != e.before {
			err = errors.New("another program has changed it meanwhile; try again")
		}
		return err
	})
}
