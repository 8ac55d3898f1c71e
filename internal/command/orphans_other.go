//go:build !linux

package command

// AdoptOrphans works only on Linux.
func AdoptOrphans(bool) {}
