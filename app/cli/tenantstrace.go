package cli

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/order"
)

// tenantsTrace returns the command "tenants trace".
func (a api) tenantsTrace() *cobra.Command {
	c := &cobra.Command{
		Use:   "trace [TENANT]",
		Short: "Trace all requests of a tenant for a while",
		Long: `Sends the spans of all requests of a tenant to the collector, whatever the
sampling is. With peers, run the command on one of them. Without a tenant, it
shows who is traced.`,
		Example: "  jetway tenants trace acme.com\n  jetway tenants trace acme.com --for 1h\n  jetway tenants trace acme.com --stop",
	}
	stop := c.Flags().Bool("stop", false, "end it now")
	c.Args = func(c *cobra.Command, args []string) error {
		switch timed := c.Flags().Changed("for"); {
		case len(args) > 1, len(args) == 1 && args[0] == "", len(args) == 0 && (*stop || timed):
			return errors.New("expected the name of one tenant")
		case *stop && timed:
			return errors.New("expected --for or --stop, not both")
		case *stop:
			return c.Flags().Set("for", "0s")
		}
		return nil
	}
	return a.generate(c, call[order.TracedTenants]{
		Route: "POST /tenants/{name}/trace", Args: []string{"name"}, List: "GET /traces", Print: printTraced})
}

func printTraced(w io.Writer, v *order.TracedTenants) error {
	if len(v.Tenants) == 0 {
		fmt.Fprintln(w, "no tenant is traced in full")
	}
	for _, t := range v.Tenants {
		fmt.Fprintf(w, "all requests of %s are traced until %s\n", printable(t.Name),
			t.Until.Local().Format(time.DateTime))
	}
	return nil
}
