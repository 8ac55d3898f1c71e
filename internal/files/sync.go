package files

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"sync"
)

// SyncAll waits until those of some files and folders that exist are on the disk. It asks for many at a time, so that they
// share one wait.
func SyncAll(paths []string) error {
	errs := make([]error, min(len(paths), 64))
	var work sync.WaitGroup
	for first := range errs {
		work.Go(func() {
			for i := first; i < len(paths) && errs[first] == nil; i += len(errs) {
				if f, err := os.Open(paths[i]); err == nil {
					errs[first] = errors.Join(f.Sync(), f.Close())
				} else if !errors.Is(err, fs.ErrNotExist) {
					errs[first] = err
				}
			}
		})
	}
	work.Wait()
	return cmp.Or(errs...)
}
