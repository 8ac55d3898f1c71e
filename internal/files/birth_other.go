//go:build !linux

package files

import "os"

func birth(*os.File) int64 { return 0 }
