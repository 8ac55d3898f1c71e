package cli

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"jetway/app/admin"
)

func reloadCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "reload",
		Short: "Reload the configuration of a running Jetway",
		Long: `Makes a running Jetway load its configuration again, and waits for the result.
If the configuration has a mistake, Jetway changes nothing and keeps using the
previous one; the command shows the problems.

Members and listeners change a moment before or after the routes, and the last
request on a connection from before the reload gets the new routes. So use two
reloads, timeouts.drain apart, if new routes rely on a removed listener, on new
client certificates or on the signatures of a new domain, and let no domain take
the name that another one had until then.

If you replace the folder of the configuration or its link, start Jetway with an
absolute path in --config.

With --dry-run, the running Jetway only checks the configuration. To test a new
log file, it creates it.`,
		Example: "  jetway reload --dry-run && jetway reload",
		Args:    noArguments,
	}
	var output outputFormat
	cl := clientFlags(c)
	outputFlag(c, &output)
	var dry bool
	c.Flags().BoolVar(&dry, "dry-run", false, "only check the configuration")
	connect := c.PreRunE
	c.PreRunE = nil // to connect can take long, too
	c.RunE = func(c *cobra.Command, args []string) error {
		cl.progress = startProgress(c.ErrOrStderr(), "waiting for Jetway to respond")
		defer cl.progress.end()
		c.SetErr(cl.progress)
		if err := connect(c, args); err != nil {
			return err
		}
		cl.progress.set("Jetway is loading its configuration")
		path, done, refused := "/api/v1/reload", "reloaded", "the configuration was not reloaded"
		if dry {
			path, done, refused = path+"?dry_run=1", "the configuration is valid; nothing was changed", "the configuration has problems"
		}
		var v admin.ReloadResponse
		status, body, err := cl.request(c.Context(), http.MethodPost, path, nil)
		if err == nil && status != http.StatusOK {
			err = cl.responseError(status, body)
		} else if err == nil {
			err = cl.decode(body, &v)
		}
		if errors.Is(err, errMaybeDone) || status == http.StatusGatewayTimeout {
			refused = "it is not known whether the configuration was reloaded"
		}
		if dry && status != http.StatusUnprocessableEntity {
			refused = "the configuration was not checked"
		}
		if cl.progress.end(); err != nil {
			return fmt.Errorf("%s:\n%w", refused, err)
		}
		if output == outputJSON {
			_, err := c.OutOrStdout().Write(body)
			return err
		}
		fmt.Fprintln(c.OutOrStdout(), done)
		printTenantWarnings(c.ErrOrStderr(), v.Warnings)
		if v.Changes != "" && dry {
			fmt.Fprintln(c.OutOrStdout(), "with a reload,", printable(v.Changes))
		} else if v.Changes != "" {
			printTenantWarnings(c.ErrOrStderr(), []string{v.Changes})
		}
		return nil
	}
	return c
}
