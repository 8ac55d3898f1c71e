package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"jetway/app/daemon"
)

// runCommand returns the command "run". The root command does the same.
func runCommand(use string) *cobra.Command {
	var file string
	var logs logFlags
	c := &cobra.Command{
		Use:   use,
		Short: "Run the load balancer",
		Long: `Runs the load balancer in the foreground. It logs to stderr.

Signals:

  SIGHUP           reload the configuration; a change of the file does the same
  SIGUSR1          reopen the log files, after a log rotation; it reaches the first
                   and the newest process of upgrades
  SIGTERM, SIGINT  stop: accept no new connections and wait up to timeouts.drain
                   for requests in flight; a second signal, half a second later
                   or more, ends Jetway like a crash, but after an upgrade only
                   if the new process gets it
  SIGQUIT          end at once with a dump of all stacks, unlike nginx

Exit codes: 0 clean stop, 1 it could not start or cut off requests at the stop,
2 the command line is wrong or a second signal came. What an old process cuts
off after an upgrade does not count. A start that still waits for an earlier
process dies by the signal. In its first moments, SIGHUP ends it too, and as
process 1 it can miss SIGTERM or exit with 2. After an
upgrade, a crash of the new process ends the old ones too, and an old one that is
frozen (SIGSTOP) holds up the stop and the next start.`,
		Example: `  jetway run
  jetway run -c new.conf --log-format json`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			logging, err := logs.logging(c, c.ErrOrStderr())
			if err != nil {
				return err
			}
			logging.IncludeLibraries()
			if err := daemon.Run(c.Context(), file, logging); !errors.Is(err, daemon.ErrLogged) {
				return err
			}
			return errReported
		},
	}
	configFlag(c, &file)
	logs.add(c)
	return c
}
