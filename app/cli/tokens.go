package cli

import "github.com/spf13/cobra"

// tokensCommand gets its commands from package order.
func tokensCommand() *cobra.Command {
	c := commandGroup("tokens", "Make, list and revoke tokens for the admin API")
	c.Long = `Manages the tokens with which programs and people use the admin API from other
machines. Each has a scope, and counts on all load balancers.

Exit codes: 0 success, 1 failure, 2 the command line is wrong.`
	c.Example = "  jetway tokens create signup --scope tenants\n  jetway tokens revoke signup"
	return c
}
