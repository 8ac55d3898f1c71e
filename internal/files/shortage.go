package files

import (
	"errors"
	"slices"
	"syscall"
)

// IsShortage reports whether err is a lack of descriptors, memory or room. It says nothing about the file, and
// it can end without any change that a Watcher sees.
func IsShortage(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains([]syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOSPC, syscall.EDQUOT}, errno)
}

// OnlyShortage returns err if it is a shortage, for a caller that takes other errors for an empty file.
func OnlyShortage(err error) error {
	if IsShortage(err) {
		return err
	}
	return nil
}
