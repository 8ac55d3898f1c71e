//go:build !linux

package files

func isOpenForWriting(string) bool { return false }
