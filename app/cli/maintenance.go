package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"jetway/app/order"

	"github.com/spf13/cobra"
)

// maintenanceCommand returns the command "maintenance".
func (a api) maintenanceCommand() *cobra.Command {
	change := func(c *cobra.Command) *cobra.Command {
		return a.generate(c, call[order.MaintenanceList]{
			Route: "POST /services/{service}/maintenance/" + c.Name(), Args: []string{"service"},
			Print: printMaintenance})
	}
	c := a.generate(&cobra.Command{
		Use:   "maintenance",
		Short: "Close a service for maintenance, or open it again",
		Long:  "Shows the services that are in maintenance.",
		Example: `  jetway maintenance on shop --message "Back at 14:00 UTC." --allow-from 203.0.113.7
  jetway maintenance
  jetway maintenance off shop`,
	}, call[order.MaintenanceList]{Route: "GET /maintenance", Print: printMaintenance})
	c.AddCommand(change(&cobra.Command{
		Use:   "on SERVICE",
		Short: "Close a service for maintenance",
		Long: `Closes a service: new requests get 503 with your message, and browsers a page.
Requests in flight and open WebSockets go on. It lasts until you end it, also
across a restart. With peers, run the command on one of them. Another "on"
replaces the message and the addresses.

Another service stays open, also if it has the same host and members. A request
that lacks a required credential still gets 401.`,
		Example: `  jetway maintenance on shop --message "Back at 14:00 UTC." --allow-from 203.0.113.7`,
	}), change(&cobra.Command{
		Use:     "off SERVICE",
		Short:   "Open a service again",
		Long:    "Ends the maintenance of a service. With peers, run the command on one of them.",
		Example: "  jetway maintenance off shop",
	}))
	return c
}

func printMaintenance(w io.Writer, v *order.MaintenanceList) error {
	if len(v.Services) == 0 {
		fmt.Fprintln(w, "no service is in maintenance")
	}
	for _, m := range v.Services {
		if !m.On {
			fmt.Fprintf(w, "%s is open\n", printable(m.Service))
			continue
		}
		fmt.Fprintf(w, "%s is in maintenance since %s\n", printable(m.Service), m.Since.Local().Format(time.DateTime))
		if m.Message != "" {
			fmt.Fprintln(w, "  message: "+printable(m.Message))
		}
		if len(m.AllowFrom) > 0 {
			fmt.Fprintln(w, "  open for: "+strings.Trim(fmt.Sprint(m.AllowFrom), "[]"))
		}
	}
	return nil
}
