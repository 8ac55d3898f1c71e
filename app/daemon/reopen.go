package daemon

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rs/zerolog"
)

// reopenLogs opens the log files again after each SIGUSR1, until ctx ends.
func (lb *loadBalancer) reopenLogs(ctx context.Context) error {
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, syscall.SIGUSR1)
	defer signal.Stop(asked)
	reopen := func() error { return errors.Join(lb.server.ReopenAccessLog(), lb.logging.audit.Reopen()) }
	reopen() // the signal of a rotation during the start was missed; if this fails, the old files stay
	reopenWhenAsked(ctx, asked, reopen, lb.log)
	return nil
}

// reopenWhenAsked repeats a failed attempt each second, because the rotation goes on to compress or delete the old files.
func reopenWhenAsked(ctx context.Context, asked <-chan os.Signal, reopen func() error, log zerolog.Logger) {
	var again <-chan time.Time // nil: the last attempt has worked
	for {
		isRepeat := false
		select {
		case <-ctx.Done():
			return
		case <-asked:
		case <-again:
			isRepeat = true
		}
		err := reopen()
		if again = nil; err == nil {
			log.Info().Msg("log files reopened")
			continue
		}
		if again = time.After(time.Second); !isRepeat {
			log.Error().Err(err).Msg("cannot reopen the log files; still using the old ones")
		}
	}
}
