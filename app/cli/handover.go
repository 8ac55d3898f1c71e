package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/standby"
)

func handoverCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "handover",
		Short: "Move the virtual address and the clients to a warm peer",
		Long: `Moves the virtual address to a warm peer without a failed request. Use it before
you do maintenance on the active load balancer.

First, Jetway asks clients to close their connections (standby.handover_drain).
Then it delays new connections for less than a second. When no connection is
left, the address moves and the peer serves the clients.

The command fails if another host has the address, if no warm peer has the same
configuration, or if requests do not end within timeouts.drain. With --force,
Jetway cuts off these requests. If a peer has just restarted, the command waits up
to 5 seconds for it.

To delay new connections, Jetway uses nftables, which needs the capability
CAP_NET_ADMIN. Without it, Jetway fills the accept queues of its listening
sockets. This works nearly as well.

If keepalived has stopped at the peer, clients wait about 6 seconds, and the
command fails. Only the status of that peer warns of it, and not if keepalived
was killed or Jetway has restarted since. Without
standby.virtual_address, the command cannot tell whether an address has moved.

Three seconds later, this load balancer can hold the address again. It takes the
address back only if the peer fails. If you hand it back sooner, clients wait
for the rest of that time.`,
		Example: `  jetway handover
  jetway handover --drain 30s`,
		Args: noArguments,
	}
	var o standby.HandoverRequest
	var drain, wait time.Duration
	var output outputFormat
	c.Flags().BoolVar(&o.Force, "force", false, "cut off requests that do not end in time")
	c.Flags().DurationVar(&drain, "drain", 0, "how long to ask clients to close their connections (default: standby.handover_drain)")
	c.Flags().DurationVar(&wait, "wait", 0, "how long to wait for requests in flight after that (default: timeouts.drain)")
	cl := clientFlags(c)
	outputFlag(c, &output)
	c.RunE = func(c *cobra.Command, _ []string) error {
		o.DrainSeconds, o.RequestWaitSeconds = drain.Seconds(), wait.Seconds()
		cl.http.Timeout = 0 // no timeout: it lasts as long as the requests of the clients
		var r standby.HandoverResult
		if err := cl.postJSON(c, "/api/v1/standby/handover", o, &r); err != nil {
			return fmt.Errorf("handover failed: %w", err)
		}
		if output == outputJSON {
			return printJSON(c.OutOrStdout(), r)
		}
		to := r.Peer
		if to == "" {
			to = "a peer that has not confirmed it yet"
		}
		fmt.Fprintf(c.OutOrStdout(), "handed over to %s in %.1f s; new connections waited %.2f s; %d connections cut off\n", printable(to), r.Took, r.ConnectionPause, r.ConnectionsCut)
		for _, remark := range r.Remarks {
			fmt.Fprintln(c.OutOrStdout(), printable(remark))
		}
		return nil
	}
	return c
}

// postJSON posts a JSON body and decodes the response.
func (cl *client) postJSON(c *cobra.Command, path string, body, into any) error {
	status, answer, err := cl.request(c.Context(), http.MethodPost, path, body)
	if err != nil {
		return err
	}
	var said admin.ErrorResponse
	if json.Unmarshal(answer, &said) == nil && said.Error != "" {
		return cl.responseError(status, answer)
	}
	if err := json.Unmarshal(answer, into); err != nil {
		return fmt.Errorf("invalid response from %s (status %d); it may not be the admin API of Jetway", cl.baseURL, status)
	}
	return nil
}

func notifyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "notify TYPE NAME STATE [PRIORITY]",
		Short: "Report the state of keepalived to a running Jetway",
		Long: `Reports to the running Jetway whether this host has the virtual address.
keepalived runs this command; see "notify" in the output of "jetway keepalived".
If Jetway does not run, the command prints a message and still succeeds: Jetway
looks for the address when it starts.`,
		Example: "  jetway notify INSTANCE jetway MASTER 100",
		Args:    cobra.RangeArgs(3, 4),
	}
	cl := clientFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		cl.http.Timeout = 2 * time.Second // keepalived can run several of these commands at a time
		var h admin.Health
		err := cl.postJSON(c, "/api/v1/standby/notify", map[string]string{"state": args[2]}, &h)
		if err != nil {
			fmt.Fprintf(c.ErrOrStderr(), "jetway: cannot report the state: %v\n", err)
		}
		return nil
	}
	return c
}
