package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Join is filepath.Join. If only the system finds a file, because it reads ".." after a symbolic link differently, it returns that one.
func Join(dir, name string) string {
	path := filepath.Join(dir, name)
	if filepath.IsLocal(name) {
		return path
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		real, err := filepath.EvalSymlinks(dir)
		if _, missing := os.Stat(filepath.Join(real, name)); err == nil && missing == nil {
			return filepath.Join(real, name)
		}
	}
	return path
}

// linksMax is how many links in a row Linux follows.
const linksMax = 40

// targetOf returns the file that a write to path would reach. A link can lead to one that does not exist yet.
func targetOf(path string) (string, error) {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target, nil
	}
	for range linksMax {
		target, err := os.Readlink(path)
		if err != nil {
			return path, nil
		}
		if !filepath.IsAbs(target) {
			target = filepath.Dir(path) + "/" + target // Join would remove ".." as text
		}
		dir, name := filepath.Split(target)
		if dir, err = filepath.EvalSymlinks(dir); err != nil {
			return "", fmt.Errorf("it is a link to a folder that cannot be used: %w", err)
		}
		path = filepath.Join(dir, name)
	}
	return "", syscall.ELOOP
}
