package daemon

import (
	"net"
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

func TestNewProcessNoticesEndOfOld(t *testing.T) {
	old, theirs, err := newConnection()
	if err != nil {
		t.Fatal(err)
	}
	conn, _ := net.FileConn(theirs)
	theirs.Close()
	defer conn.Close()
	p := &predecessor{processLink: newProcessLink(conn)}
	old.Write([]byte("\n"))
	for range 2 {
		if p.hasEnded() {
			t.Error("the line end of the inheritance, or silence, counts as the end")
		}
	}
	old.Close()
	harness.Eventually(t, "the end is noticed", p.hasEnded)
}
