package cli

import "github.com/spf13/cobra"

// completeWith makes shells offer these values for a flag of c, in place of files.
func completeWith(c *cobra.Command, flag string, values ...string) {
	c.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)) // it fails only without the flag
}
