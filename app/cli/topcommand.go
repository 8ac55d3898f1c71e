package cli

import (
	"cmp"
	"context"
	"net/http"

	"github.com/spf13/cobra"

	"jetway/app/cli/top"
)

func topCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "top",
		Short: "Watch a running Jetway in the terminal",
		Long: `Shows on one screen what is wrong, whether clients notice it, the domains with
their members, the busiest tenants and the last events. It is updated every
second. Domains and members with problems come first. It watches the 200 tenants
with the most requests since the start; "jetway tenants top" ranks all.
Requests that a quota, state, block, maintenance, empty domain or fair sharing
refuses are only there, with --by requests. Of a flood, only "jetway status" and
the webhook tenant.flooding tell; "tenants show" and the events do not. A tenant
that takes the name of another can show a false rate for a moment.

Press q to end it. Any other key draws the screen again.

If the output is not a terminal, it prints one screen and ends. With the
environment variable NO_COLOR, it uses no colors.`,
		Example: `  jetway top
  jetway top | head -3`,
		Args: noArguments,
	}
	cl := clientFlags(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		cl.http.Timeout = top.Timeout
		get := func(ctx context.Context, path string, into any) error {
			_, err := cl.callJSON(ctx, http.MethodGet, path, into)
			return err
		}
		return top.Run(c.Context(), top.API{Name: cmp.Or(cl.socket, cl.baseURL), Get: get}, c.OutOrStdout())
	}
	return c
}
