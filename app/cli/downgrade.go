package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"jetway/app/daemon"
)

func downgradeCommand() *cobra.Command {
	var file string
	c := &cobra.Command{Use: "downgrade", Short: "Prepare a stopped Jetway for the previous release", Args: noArguments,
		Long: `Writes the orders as the previous release stores them. Until then, that release
refuses to start. Run it with this program, while Jetway is stopped. If this
release gives another order, run it again.

A running Jetway needs no preparation: install the previous program, and run
"jetway upgrade".`,
		Example: "  systemctl stop jetway && jetway downgrade"}
	configFlag(c, &file)
	c.RunE = func(c *cobra.Command, _ []string) error {
		dir, err := daemon.Downgrade(file)
		if err != nil {
			return err
		}
		fmt.Fprintf(c.OutOrStdout(), "the previous release can start with %s\n", dir)
		if e, err := daemon.ReadStore(file); err != nil {
			printTenantWarnings(c.ErrOrStderr(), []string{"cannot say which guards it would ignore: " + err.Error()})
		} else {
			printTenantWarnings(c.ErrOrStderr(), e.LostInLastRelease())
		}
		return nil
	}
	return c
}
