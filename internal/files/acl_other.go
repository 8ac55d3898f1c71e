//go:build !linux

package files

import "os"

func keepACL(*os.File, string) {}
