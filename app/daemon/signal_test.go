package daemon

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"jetway/internal/journal"
)

// TestHangupDuringStart: the signal for a reload comes while Run reads its configuration. It must not end this process.
func TestHangupDuringStart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "loadbalancer.conf")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	go func() {
		if f, err := os.OpenFile(path, os.O_WRONLY, 0); err == nil { // it waits for the reader
			syscall.Kill(os.Getpid(), syscall.SIGHUP)
			os.Remove(path)
			io.WriteString(f, "no configuration")
			f.Close()
		}
	}()
	if err := Run(t.Context(), path, NewLogging(io.Discard, zerolog.ErrorLevel)); err == nil {
		t.Error("Run has accepted the file")
	}
}

func TestSignalWithStalledLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, log := io.Pipe()
		defer reader.Close()
		ctx, cancel := context.WithCancel(t.Context())
		handleSignal(syscall.SIGTERM, ctx, cancel, zerolog.New(journal.NewDirect(log, nil)), nil)
		if ctx.Err() == nil {
			t.Error("the stop has not begun")
		}
	})
}
