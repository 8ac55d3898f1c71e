package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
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

// targetOf returns the file that a write to path would reach. A link can lead to one that does not exist yet.
func targetOf(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	target, err := os.Readlink(path)
	if err != nil {
		return path
	}
	if !filepath.IsAbs(target) {
		target = filepath.Dir(path) + "/" + target // Join would remove ".." as text
	}
	dir, name := filepath.Split(target)
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return path
	}
	return filepath.Join(dir, name)
}
