//go:build !unix

package sqlite

import "os"

func isLockedForWriting(*os.File) bool { return false }

func isLocked(*os.File) bool { return false }

func isIndexInUse(*os.File) bool { return false }
