package cli

import (
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/internal/command"
)

func upgradeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "upgrade",
		Short: "Replace a running Jetway by its new version without a lost request",
		Long: `Replaces the running process by a new one. Use it after you have installed a new
version, or if you have changed keys that need a restart.

Jetway starts its program file again, with the same arguments. The new process
takes over the listening sockets, sessions and members. The old one serves all
clients until the new one is ready. Then it finishes its requests and ends.
WebSockets stay with it for timeouts.drain at most. With NOTIFY_SOCKET, the service
manager must follow the new process, as systemd does; for others, unset it.

If the new program does not work, or if the configuration has a mistake, nothing
changes, and the command shows the reason. A large change of the configuration that
waits for "jetway reload" takes effect, so look at "jetway status" first. A tenants
file that waits makes the command fail. So does a stop meanwhile, with an error
about the socket, and a relative -c whose working folder is gone ("getwd").
If the program is a script, a failed upgrade does not end its children. End them
yourself, because they keep the ports.

With --if-needed, Jetway only reloads its configuration if that is enough. So no
WebSocket ends. Like "jetway reload", this applies all that waits.`,
		Example: `  jetway upgrade
  jetway upgrade --if-needed`,
		Args: noArguments,
	}
	var o admin.UpgradeRequest
	var timeout time.Duration
	var output outputFormat
	c.Flags().BoolVar(&o.IfNeeded, "if-needed", false, "only reload the configuration if that is enough")
	c.Flags().DurationVar(&timeout, "timeout", time.Minute, "longest time that the new process may need to become ready; 0 or less means the default")
	cl := clientFlags(c)
	outputFlag(c, &output)
	c.RunE = func(c *cobra.Command, _ []string) error {
		o.TimeoutSeconds = timeout.Seconds()
		cl.http.Timeout = 0 // Jetway has its own
		command.SurviveClosedPipes()
		if output != outputJSON && !o.IfNeeded {
			fmt.Fprintln(c.OutOrStdout(), "starting the new process; the old one continues until it is ready")
		}
		var r admin.UpgradeResult
		switch err := cl.postJSON(c, "/api/v1/upgrade", o, &r); {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET):
			return fmt.Errorf("there was no response, so the new process may have taken over or not; see \"jetway status\": %w", err)
		case err != nil:
			return fmt.Errorf("not upgraded, and nothing has changed: %w", err)
		}
		switch {
		case output == outputJSON:
			return printJSON(c.OutOrStdout(), r)
		case !r.Upgraded:
			fmt.Fprintln(c.OutOrStdout(), "reloaded; an upgrade was not needed")
		default:
			fmt.Fprintf(c.OutOrStdout(), "upgraded in %.1f s\nnew  jetway %s, pid %d\nold  jetway %s, pid %d, finishes its %d connections\n",
				r.Took, printable(r.NewVersion), r.NewPID, printable(r.OldVersion), r.OldPID, r.Connections)
		}
		return nil
	}
	return c
}
