//go:build !linux

package driver

import "syscall"

func canIdentifyProcesses() bool { return false }

func seesProcesses() bool { return false }

func newSession() *syscall.SysProcAttr { return nil }

func startTime(int) (string, error) { return "", nil }

func signalProcess(int, string, syscall.Signal) (bool, error) { return false, nil }

func findByEnvironment(string) (int, error) { return 0, nil }
