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
	for i, o := range []Order{{Action: ActionStart, IsRepeat: true}, {Action: ActionStart}, {Action: ActionStop, IsRepeat: true}} {
		_, err := d.run(t.Context(), []string{filepath.Join(t.TempDir(), "missing")}, o)
		if err == nil || errors.Is(err, ErrUnconfirmed) != (i == 0) {
			t.Errorf("%s, repeat: %t: %v", o.Action, o.IsRepeat, err)
		}
	}
}
