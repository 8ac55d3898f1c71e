package files

import (
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestEditKeepsOtherChange(t *testing.T) {
	path := t.TempDir() + "/list"
	if err := BeginEdit(path).Replace(0o600, "first"); err != nil {
		t.Fatal(err)
	}
	e := BeginEdit(path)
	os.WriteFile(path, []byte("of an editor"), 0o600)
	err := e.Replace(0o600, "second")
	if got, _ := os.ReadFile(path); err == nil || string(got) != "of an editor" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestEditWaitsForWriter(t *testing.T) {
	path := t.TempDir() + "/list"
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if !isOpenForWriting(path) {
		t.Skip("this system has no leases")
	}
	synctest.Test(t, func(t *testing.T) {
		go func() {
			for range 3 {
				time.Sleep(writerPauseMax / 2)
				f.WriteString("x")
			}
		}()
		if err := BeginEdit(path).Replace(0o600, "lost"); err == nil {
			t.Error("it is replaced while it is open")
		}
		if got, _ := os.ReadFile(path); string(got) != "xxx" {
			t.Errorf("it begins at %q", got)
		}
	})
}
