package daemon

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"jetway/internal/command"
)

// exitSecondSignal is the exit code after a second signal.
const exitSecondSignal = 2

// SameSignalTime is how long after the first SIGTERM or SIGINT others do not count. The
// command "timeout" sends the signal twice: to the process and to its group.
const SameSignalTime = 500 * time.Millisecond

// UntilSignal returns a context that ends with the first SIGTERM or SIGINT. A
// later one ends the process immediately. Each SIGHUP is sent to hangup, which
// may be nil. If the reader of the log closes its pipe, the process continues.
func UntilSignal(parent context.Context, log zerolog.Logger, hangup chan<- struct{}) (context.Context, func()) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 8)
	command.SurviveClosedPipes()
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	done := make(chan struct{})
	go func() {
		var stopping time.Time
		for {
			select {
			case <-done:
				return
			case s := <-signals:
				if time.Since(stopping) < SameSignalTime {
					continue
				}
				handleSignal(s, ctx, cancel, log, hangup)
				if s != syscall.SIGHUP {
					stopping = time.Now()
				}
			}
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(done)
		cancel()
	}
}

func handleSignal(s os.Signal, ctx context.Context, cancel func(), log zerolog.Logger, hangup chan<- struct{}) {
	if s == syscall.SIGHUP {
		select {
		case hangup <- struct{}{}:
		default: // there is no receiver, or a reload is already requested
		}
		return
	}
	if ctx.Err() != nil {
		log.Warn().Stringer("signal", s).Msg("second signal; ending immediately")
		os.Exit(exitSecondSignal)
	}
	log.Info().Stringer("signal", s).Msg("stopping; a second signal ends the process immediately")
	cancel()
}
