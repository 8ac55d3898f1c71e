package daemon

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// TestOnlySlowRepliesCountAsBacklog: a far site that takes long to begin has no backlog, and one that has ended gives no sign of life.
func TestOnlySlowRepliesCountAsBacklog(t *testing.T) {
	f := func(want int, pauses ...time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			r, w := io.Pipe()
			go func() {
				for _, pause := range pauses {
					time.Sleep(pause)
					w.Write([]byte("x"))
				}
				time.Sleep(time.Minute)
				w.Close()
			}()
			got := 0
			io.ReadAll(&slowReader{Reader: r, onSlow: func() { got++ }})
			if got != want {
				t.Errorf("%v: %d slow pieces, want %d", pauses, got, want)
			}
		})
	}
	f(0)
	f(0, 5*time.Second, 400*time.Millisecond, 400*time.Millisecond)
	f(2, 0, 600*time.Millisecond, 600*time.Millisecond, 600*time.Millisecond)
}
