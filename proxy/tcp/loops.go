package tcp

import (
	"context"
	"errors"
	"syscall"
)

// Mode says how Jetway waits for its sockets, and how it reads and writes them.
type Mode string

// The modes. Each one falls back to the next where the system refuses it.
const (
	Ring    Mode = "io_uring" // event loops that make many reads and writes with one system call
	Epoll   Mode = "epoll"    // event loops
	Runtime Mode = "go"       // package net
)

// ErrNotSilent means that WriteRead has sent nothing, because the other side had sent something or closed the connection.
var ErrNotSilent = errors.New("the idle connection is not silent")

// ErrWouldWait is the error of a read after SetNoWait. It is temporary, so TLS goes on afterwards.
const ErrWouldWait = syscall.EAGAIN

type loopsKey struct{}

// WithLoops returns a context with which Dial returns a Socket. ls can be nil.
func WithLoops(ctx context.Context, ls *Loops) context.Context {
	return context.WithValue(ctx, loopsKey{}, ls)
}
