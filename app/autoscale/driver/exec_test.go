package driver

import (
	"errors"
	"path/filepath"
	"testing"
	"time"
)

// TestRepeatThatCannotRun: the first call can have started a machine, so its order must stay open.
func TestRepeatThatCannotRun(t *testing.T) {
	d := &execDriver{cfg: ExecConfig{Timeout: time.Minute}}
	for _, isRepeat := range []bool{false, true} {
		_, err := d.run(t.Context(), []string{filepath.Join(t.TempDir(), "missing")}, Order{Action: ActionStart, IsRepeat: isRepeat})
		if err == nil || errors.Is(err, ErrUnconfirmed) != isRepeat {
			t.Errorf("repeat: %t: %v", isRepeat, err)
		}
	}
}
