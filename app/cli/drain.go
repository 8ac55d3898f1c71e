package cli

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"
)

// drainCommand returns the command "drain", or "undrain".
func (a api) drainCommand(drain bool) *cobra.Command {
	c := &cobra.Command{
		Use:   "drain MEMBER...",
		Short: "Take members out of service without breaking sessions",
		Long: `Takes members out of service. They finish their requests, keep their sessions,
and get no new ones. To use them again, run "jetway undrain". A drained member
stays drained when it leaves and comes back. With affinity.mode: source, its
clients go to other members at once.

If your load balancers are peers (section standby), run the command on one of
them; the others follow. Without peers, run it on each load balancer; it keeps
the drain across a restart.

Write an ID as "jetway members" shows it, also an IPv6 address. If two domains have
a member with the same ID, use DOMAIN/ID. With --zone, it drains all members in a
zone, also those that join later.`,
		Example: `  jetway drain w1
  jetway drain as.shared.domain/w1
  jetway drain --zone eu-central-1a`,
	}
	verb := "drain"
	if !drain {
		verb = "undrain"
		c.Use, c.Short = "undrain MEMBER...", "Use drained members again"
		c.Long = `Uses drained members again. A member that announces itself as draining stays
drained, as does one whose zone is drained.`
		c.Example = "  jetway undrain w1"
	}
	zone := c.Flags().String("zone", "", "all members in this `zone`")
	c.Args = func(c *cobra.Command, args []string) error {
		if *zone == "" {
			return requireMembers(c, args)
		}
		if len(args) > 0 {
			return errors.New("expected either members or --zone")
		}
		return nil
	}
	return a.memberActionCommand(c, verb, allArgs)
}

func requireMembers(_ *cobra.Command, args []string) error {
	if len(args) == 0 || slices.Contains(args, "") {
		return errors.New("the member is missing; expected ID or DOMAIN/ID, see \"jetway members\"")
	}
	return nil
}
