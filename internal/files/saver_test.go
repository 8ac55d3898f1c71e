package files

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestSaverWithSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Saver
		var written []string
		f := func(text string, takes time.Duration, want error, wantWait time.Duration) {
			t.Helper()
			began := time.Now()
			err := s.Save(text, func(text string) error {
				time.Sleep(takes)
				written = append(written, text)
				return nil
			})
			if err != want || time.Since(began) != wantWait {
				t.Errorf("%s: %v after %s, want %v after %s", text, err, time.Since(began), want, wantWait)
			}
		}
		f("a", time.Second, nil, time.Second)
		f("b", time.Minute, errHangs, hangsAfter)
		f("c", 0, errHangs, 0) // b would replace it
		s.Wait()
		f("c", time.Minute, errHangs, hangsAfter)
		s.Wait()
		f("c", time.Minute, nil, 0)
		if fmt.Sprint(written) != "[a b c]" {
			t.Errorf("written: %v", written)
		}
	})
}

func TestSaverWithPanic(t *testing.T) {
	var s Saver
	if err := s.Save("a", func(string) error { panic("BUG") }); err == nil {
		t.Error("it counts as saved")
	}
}
