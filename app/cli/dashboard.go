package cli

import (
	"fmt"
	"io"
	"net"
	"net/url"
	"os"

	"github.com/spf13/cobra"

	"jetway/app/admin"
)

func (a api) dashboardCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "dashboard",
		Short: "Print a link that logs you in to the dashboard",
		Long: `Prints a link to the dashboard of a running Jetway. Open it in a browser. It logs
you in without a token. It works once and for 5 minutes, so do not share it.

This login can change nothing. At admin.host, the dashboard needs a token instead.
A proxy that puts admin.address below a path must add that path to the cookie.
One with its own login must not pass its Authorization header on.
It must send the Host of admin.address, and speak HTTPS to browsers, or logins
fail. From this machine, its clients can read all that needs no token here.

While a service is in maintenance, only a tenant's own page says so, not the list.
The page of a former or unknown name shows the default domain, also if it is refused,
and no hint of a rename. Usage there can be 20 seconds old. Requests at admin.host
count under the empty name.`,
		Example: "  jetway dashboard",
	}
	print := func(w io.Writer, v *admin.LoginLink) error {
		if _, err := fmt.Fprintln(w, v.URL); err != nil {
			return err
		}
		if v.HostURL != "" {
			fmt.Fprintf(c.ErrOrStderr(), "\nFrom other machines, open %s and log in with a token. To make one:\n  jetway tokens create NAME --scope read\n", printable(v.HostURL))
		} else if u, err := url.Parse(v.URL); err == nil && os.Getenv("SSH_CONNECTION") != "" && admin.IsLoopbackAddress(u.Host) {
			host, err := os.Hostname()
			if err != nil {
				host = "HOST"
			}
			_, port, _ := net.SplitHostPort(u.Host) // the link has one
			fmt.Fprintf(c.ErrOrStderr(), "\nThe link works on this machine. To open it on yours, first run there:\n  ssh -L %s:%s %s\n", port, u.Host, host)
		}
		return nil
	}
	return a.generate(c, call[admin.LoginLink]{Route: "POST /login/link", Print: print})
}
