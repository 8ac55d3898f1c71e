package cli

import (
	"github.com/spf13/cobra"

	"jetway/app/config"
)

func schemaCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "schema",
		Short: "Print a JSON schema of the configuration for editors",
		Long: `Prints a JSON schema of loadbalancer.conf. Editors with a YAML language server
use it to complete keys, explain them and show mistakes. Write it beside the
configuration: the first line of the shipped file names it. It wants whole numbers
and rates without quotes, although Jetway also reads them in quotes.`,
		Example: `  jetway schema > loadbalancer.schema.json`,
		Args:    noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := c.OutOrStdout().Write(config.Schema)
			return err
		},
	}
}
