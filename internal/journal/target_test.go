package journal

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestStdoutByItsPath: under systemd, standard output is a socket, which Linux does not open by a path.
func TestStdoutByItsPath(t *testing.T) { testByItsPath(t, &os.Stdout) }

func TestStderrByItsPath(t *testing.T) { testByItsPath(t, &os.Stderr) }

func testByItsPath(t *testing.T, stream **os.File) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "ours"), os.NewFile(uintptr(pair[1]), "theirs")
	defer ours.Close()
	defer theirs.Close()
	before := *stream
	*stream = ours
	f, err := open(fmt.Sprint("/dev/fd/", pair[0]))
	if err == nil {
		_, err = io.WriteString(f, "a\n")
		f.Close()
	}
	*stream = before
	if err != nil {
		t.Fatal(err)
	}
	ours.Close()
	if got, _ := io.ReadAll(theirs); string(got) != "a\n" {
		t.Fatalf("the stream has %q", got)
	}
}

func TestStderrThatIsAFile(t *testing.T) {
	testStderrFile(t, func(f *os.File) string { return fmt.Sprint("/dev/fd/", f.Fd()) })
	testStderrFile(t, (*os.File).Name)
}

func testStderrFile(t *testing.T, pathOf func(*os.File) string) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	defer func(before *os.File) { os.Stderr = before }(os.Stderr)
	os.Stderr = file
	log, err := open(pathOf(file))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	io.WriteString(log, "request\n")
	io.WriteString(os.Stderr, "warning\n")
	if got, _ := os.ReadFile(file.Name()); string(got) != "request\nwarning\n" {
		t.Fatalf("the file has %q", got)
	}
}

func TestCutLineIsTakenBack(t *testing.T) {
	for ofOther, want := range map[string]string{"": "whole\nnext\n", "other\n": "whole\ncuother\nnext\n"} {
		path := filepath.Join(t.TempDir(), "log")
		own, err := open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer own.Close()
		other, _ := open(path)
		defer other.Close()
		io.WriteString(own, "whole\ncu")
		io.WriteString(other, ofOther)
		isTaken := takeBack(own, len("cu"))
		io.WriteString(own, "next\n")
		if got, _ := os.ReadFile(path); string(got) != want || isTaken != (ofOther == "") {
			t.Errorf("%q, %v, want %q", got, isTaken, want)
		}
	}
}

func TestStopTellsOfUnreadPipe(t *testing.T) {
	for _, hasReader := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "pipe")
		if err := syscall.Mkfifo(path, 0o600); err != nil {
			t.Skip(err)
		}
		w := New()
		commit, _, err := w.Prepare(path)
		if err != nil {
			t.Fatal(err)
		}
		if commit(); hasReader {
			r, err := os.Open(path)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
		}
		w.Append(0, []byte("line\n"))
		ended, end := context.WithCancel(t.Context())
		end()
		var told error
		if w.writeLoop(ended, func(err error) { told = err }); (told == nil) != hasReader {
			t.Errorf("with a reader: %v; told: %v", hasReader, told)
		}
	}
}
