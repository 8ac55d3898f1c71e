//go:build !unix

package files

import "os"

func inode(os.FileInfo) uint64 { return 0 }

func statusChanged(string) int64 { return 0 }

func keepOwner(*os.File, os.FileInfo) {}

func giveFromRootToFolderOwner(*os.File) {}

// IsDeleted reports whether f is a regular file that no longer has a name.
func IsDeleted(*os.File) bool { return false }
