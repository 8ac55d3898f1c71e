package daemon

import (
	"os"
	"testing"

	"jetway/test/harness"
)

func TestProgramPathWithoutProc(t *testing.T) {
	want := ProgramPath()
	harness.HideFolder(t, "/proc")
	if got := ProgramPath(); got != want {
		t.Errorf("%q is at %q, want %q", os.Args[0], got, want)
	}
}
