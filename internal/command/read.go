package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
)

const (
	outputSizeMax = 8 << 20 // bytes of standard output; a longer output is an error
	errorSizeMax  = 4 << 10 // bytes of standard error that are kept
	errorLineMax  = 300
	killWait      = 500 * time.Millisecond
)

// Program is a program that prints something for Jetway.
type Program struct {
	Args    []string // the program and its arguments
	Dir     string   // empty: that of Jetway
	Env     []string // more variables, as NAME=value
	Timeout time.Duration
}

// Read runs a program and returns its output. An error has the first line of its standard error,
// but nothing of the output.
func (s *Settings) Read(ctx context.Context, p Program) ([]byte, error) {
	within, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	c := exec.CommandContext(within, p.Args[0], p.Args[1:]...)
	var tooLong atomic.Bool
	stdout := &Output{Max: outputSizeMax, OnFull: func() { tooLong.Store(true); cancel() }}
	stderr := &Output{Max: errorSizeMax}
	c.Stdout, c.Stderr, c.Dir = stdout, stderr, p.Dir
	name := filepath.Base(p.Args[0])
	SetGroup(c)
	if err := s.Apply(c, p.Env...); err != nil {
		return nil, fmt.Errorf("cannot run %q: %w", name, err)
	}
	c.WaitDelay = killWait // for child processes that keep the output open
	err := s.Run(c)
	if err != nil && c.Process != nil {
		KillGroup(c) // an error means that none is left
	}
	switch {
	case errors.Is(err, exec.ErrWaitDelay):
		return nil, fmt.Errorf("cannot run %q: a process that it started in the background keeps its output open", name)
	case tooLong.Load():
		return nil, fmt.Errorf("cannot use output of %q: it is longer than %d MiB", name, outputSizeMax>>20)
	case errors.Is(within.Err(), context.DeadlineExceeded):
		return nil, fmt.Errorf("cannot run %q: it took longer than %s", name, p.Timeout)
	case err != nil:
		if said := firstLine(stderr.Kept); said != "" {
			return nil, fmt.Errorf("cannot run %q: %w: %s", name, err, said)
		}
		return nil, fmt.Errorf("cannot run %q: %w", name, err)
	}
	return stdout.Kept, nil
}

// firstLine returns the first line of a program's output without control
// characters.
func firstLine(said []byte) string {
	line, _, _ := strings.Cut(string(bytes.TrimSpace(said)), "\n")
	if len(line) > errorLineMax {
		line = line[:errorLineMax] + "..."
	}
	return strings.Join(strings.FieldsFunc(strings.ToValidUTF8(line, "?"), unicode.IsControl), "")
}
