package gossip

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/loop"
)

const ignoreFailuresFor = 30 * time.Second // after a pause, ignore gossip failures for this time

// stallDetector detects that this process did not run for some seconds, for
// example because it was stopped or had no CPU time. After such a pause, gossip
// wrongly reports that other nodes failed.
type stallDetector struct {
	standstill          loop.Standstill
	stalls              atomic.Uint64
	ignoreFailuresUntil atomic.Int64 // Unix nanoseconds; ignore gossip failures until then
}

// watch runs until ctx ends.
func (s *stallDetector) watch(ctx context.Context, log zerolog.Logger, onProblem func(string)) {
	s.standstill.Watch(ctx, func(gap time.Duration) {
		s.stalls.Add(1)
		s.ignoreFailuresUntil.Store(time.Now().Add(ignoreFailuresFor).UnixNano())
		onProblem(fmt.Sprintf("the process was paused for %s", gap.Round(100*time.Millisecond)))
		log.Warn().Dur("gap", gap).Msg("process was paused; ignoring gossip failures for 30 seconds")
	})
}

// recentlyStalled reports whether this process was paused in the last 30
// seconds.
func (s *stallDetector) recentlyStalled(now time.Time) bool {
	return now.UnixNano() < s.ignoreFailuresUntil.Load()
}
