package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"jetway/balancer"
	"jetway/internal/problem"
)

func (a api) siteCommand() *cobra.Command {
	c := commandGroup("site", "Take a data centre out of service", a.siteDrainCommand(true), a.siteDrainCommand(false))
	c.Example = "  jetway site drain eu"
	return c
}

// siteDrainCommand returns the command "site drain", or "site undrain".
func (a api) siteDrainCommand(drain bool) *cobra.Command {
	c := &cobra.Command{
		Use:   "drain SITE",
		Short: "Send the requests of this site to the other ones",
		Long: `Sends the requests that arrive at this site to the other sites. Those with a
session here follow when the time affinity.drain has passed. If no other site has
capacity left, this site serves the requests itself.

Run the command on a load balancer of this site. Its peers follow.`,
		Example: "  jetway site drain eu",
	}
	verb := "drain"
	if !drain {
		verb = "undrain"
		c.Use, c.Short = "undrain SITE", "Serve the requests of this site here again"
		c.Long = `Serves the requests that arrive at this site here again: a tenth of them at once,
and all after 30 seconds. Sessions that have moved to another site stay there.
A load balancer that was away since the drain begins these 30 seconds anew for all.`
		c.Example = "  jetway site undrain eu"
	}
	c.Args = func(_ *cobra.Command, args []string) error {
		if len(args) != 1 || args[0] == "" {
			return errors.New("expected the name of this site, as in loadbalancer.site")
		}
		return nil
	}
	c = a.memberActionCommand(c, verb,
		func(args []string) []string { return []string{balancer.SiteMemberName(args[0])} })
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		err := run(c, args)
		if problem.CodeOf(err) == problem.UnknownMember {
			return fmt.Errorf("this load balancer is not at site %q; run the command on one that is. \"jetway status\" shows all sites", args[0])
		}
		return err
	}
	return c
}
