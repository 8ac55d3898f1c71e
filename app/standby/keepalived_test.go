package standby

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestUnfitKeepalivedWarns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a Address
		a.active.Store(activeNo)
		f := func(state string, wait time.Duration, want int) {
			t.Helper()
			a.HandleKeepalivedState(state)
			if time.Sleep(wait); len(a.Warnings()) != want {
				t.Errorf("%s after %s: %v", wait, state, a.Warnings())
			}
		}
		f("FAULT", unfitPatience/2, 0)
		f("STOP", unfitPatience/2, 1)
		f("BACKUP", unfitPatience, 0)
	})
}
