//go:build !linux

package command

import "os/exec"

// KeepCapabilities does nothing: only Linux has capabilities.
func KeepCapabilities() error { return nil }

// PassCapabilities does nothing: only Linux has capabilities.
func PassCapabilities(*exec.Cmd) {}
