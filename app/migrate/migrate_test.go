package migrate

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/order"
)

// TestWarningsWhileTheDiskHangs: "jetway status" needs them most then.
func TestWarningsWhileTheDiskHangs(t *testing.T) {
	f := &Folder{Dir: t.TempDir(), Orders: &order.Env{Log: zerolog.Nop()}}
	if err := os.WriteFile(filepath.Join(f.Dir, movesFile), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	f.read(movesFile, decodeMoves)
	f.mu.Lock() // as AfterSave does
	defer f.mu.Unlock()
	warnings := make(chan []string, 1)
	go func() { warnings <- f.Warnings() }()
	select {
	case lines := <-warnings:
		if len(lines) != 1 {
			t.Errorf("warnings: %q", lines)
		}
	case <-time.After(time.Minute):
		t.Error("Warnings waits for the disk")
	}
}
