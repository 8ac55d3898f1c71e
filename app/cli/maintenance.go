package cli

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"jetway/app/order"

	"github.com/spf13/cobra"
)

// maintenanceCommand returns the command "maintenance".
func maintenanceCommand() *cobra.Command {
	var output outputFormat
	var message string
	var allowFrom []string
	c := &cobra.Command{
		Use:   "maintenance [on|off SERVICE]",
		Short: "Close a service for maintenance, or open it again",
		Long: `Closes a service: new requests get 503 with your message, and browsers a page.
Requests in flight and open WebSockets go on. It lasts until you end it, also
across a restart. With peers, run the command on one of them.

Another "on" replaces the message and the addresses. Without arguments, it shows
the services that are in maintenance.

Another service stays open, also if it has the same host and members. A request
that lacks a required credential still gets 401.`,
		Example: `  jetway maintenance on shop --message "Back at 14:00 UTC." --allow-from 203.0.113.7
  jetway maintenance
  jetway maintenance off shop`,
		ValidArgs: []string{"on", "off"},
	}
	c.Args = func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) > 0 && (len(args) != 2 || args[0] != "on" && args[0] != "off" || args[1] == ""):
			return errors.New(`expected "on SERVICE" or "off SERVICE", see "jetway services"`)
		case (message != "" || len(allowFrom) > 0) && (len(args) == 0 || args[0] != "on"):
			return errors.New(`--message and --allow-from are only for "on SERVICE"`)
		}
		return nil
	}
	cl := clientFlags(c)
	outputFlag(c, &output)
	c.Flags().StringVar(&message, "message", "", "one line of `text` for clients")
	c.Flags().StringSliceVar(&allowFrom, "allow-from", nil, "still serve this `address` or network; can be repeated")
	c.RunE = func(c *cobra.Command, args []string) error {
		method, path := http.MethodGet, "/api/v1/maintenance"
		if len(args) > 0 {
			q := url.Values{}
			if message != "" {
				q.Set("message", message)
			}
			if len(allowFrom) > 0 {
				q.Set("allow_from", strings.Join(allowFrom, ","))
			}
			method, path = http.MethodPost, withQuery("/api/v1/services/"+escapePathSegment(args[1])+"/maintenance/"+args[0], q)
		}
		var v order.MaintenanceList
		return cl.callAndPrint(c, output, method, path, &v, func() error {
			printMaintenance(c.OutOrStdout(), &v)
			return nil
		})
	}
	return c
}

func printMaintenance(w io.Writer, v *order.MaintenanceList) {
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
}
