package top

import (
	"os"
	"testing"
	"time"
)

// TestTerminalWithoutSize: a new pseudo-terminal has none, like a serial line.
func TestTerminalWithoutSize(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skip(err)
	}
	defer terminal.Close()
	s := &screen{out: terminal}
	if _, err := s.show(&topView{time: time.Now()}); err != nil || s.columns == 0 || len(s.shown) == 0 {
		t.Errorf("%d lines of %d columns: %v", len(s.shown), s.columns, err)
	}
}
