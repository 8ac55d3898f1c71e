package daemon

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// TestFailedReopenIsRepeated: the next signal may come only in a day.
func TestFailedReopenIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		asked, calls := make(chan os.Signal), 0
		go reopenWhenAsked(t.Context(), asked, func() error {
			if calls++; calls < 4 {
				return syscall.EMFILE
			}
			return nil
		}, zerolog.New(&log))
		asked <- syscall.SIGUSR1
		synctest.Sleep(time.Minute)
		if calls != 4 || strings.Count(log.String(), "cannot reopen") != 1 || strings.Count(log.String(), "reopened") != 1 {
			t.Errorf("%d attempts, want 4; log:\n%s", calls, log.String())
		}
	})
}
