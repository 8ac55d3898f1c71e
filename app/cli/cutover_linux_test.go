package cli

import (
	"context"
	"io"
	"os"
	"testing"

	"github.com/spf13/cobra"

	"jetway/test/harness"
)

// An interrupted cutover leaves no part of its command running.
func TestInterruptEndsPipeline(t *testing.T) {
	harness.Thorough(t)
	if _, err := os.Stat("/proc/thread-self/children"); err != nil {
		t.Skip("the kernel does not list children")
	}
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	go func() { out.Read(make([]byte, 1)); interrupt() }()
	o := cutover{c: new(cobra.Command)}
	o.c.SetOut(in)
	err = o.runCommand(ctx, []string{"sh", "-c", "(sleep 30 & printf x; wait; echo copied); true"}, "old")
	in.Close()
	if rest, _ := io.ReadAll(out); err == nil || len(rest) > 0 {
		t.Errorf("%v, %q", err, rest)
	}
}

// The shell can end before its background jobs: at an error, and at Ctrl-C, which these ignore.
func TestFailedCommandLeavesNoCopy(t *testing.T) {
	harness.Thorough(t)
	f := func(script string) {
		t.Helper()
		out, in, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		o := cutover{c: new(cobra.Command)}
		o.c.SetOut(in)
		o.c.SetErr(in)
		err = o.runCommand(t.Context(), []string{"sh", "-c", script}, "old")
		in.Close()
		if rest, _ := io.ReadAll(out); err == nil || len(rest) > 0 {
			t.Fatalf("%v, %q", err, rest)
		}
	}
	f("(sleep 30 & wait; echo copied) 2>/dev/null & exit 1")
	if _, err := os.Stat("/proc/thread-self/children"); err == nil {
		f("env -i sh -c 'sleep 30 & wait; echo copied' 2>/dev/null & exit 1")          // as under sudo
		f("setsid -w bash -c 'set -m; (sleep 30; echo copied) &' 2>/dev/null; exit 1") // with its own terminal
		f("job=$(sleep 30 >/dev/null & echo $!); kill $job; while kill -0 $job 2>/dev/null; do :; done; exit 1")
	}
	for range 20 { // the job is likely to be loading a program when the shell ends
		f("env env env env sh -c 'sleep 30 & wait; echo copied' 2>/dev/null & exit 1")
	}
}
