package cli

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/order"
)

// cacheCommand returns the command "cache".
func cacheCommand() *cobra.Command {
	var output outputFormat
	c := &cobra.Command{
		Use:   "cache",
		Short: "Show the use of the cache, or purge it",
		Long: `Shows the responses in the cache of this load balancer, and how it has handled
requests since its start.`,
		Example: `  jetway cache
  jetway cache purge --tenant acme`,
		Args: noArguments,
	}
	cl := clientFlags(c)
	outputFlag(c, &output)
	c.RunE = func(c *cobra.Command, _ []string) error {
		var v admin.CacheView
		return cl.callAndPrint(c, output, http.MethodGet, "/api/v1/cache", &v, func() error {
			fmt.Fprintf(c.OutOrStdout(), "%d responses in %.1f of %.1f MiB; %d were removed to make room\n", v.Entries, float64(v.UsedBytes)/(1<<20), float64(v.SizeBytes)/(1<<20), v.Evictions)
			for _, result := range slices.Sorted(maps.Keys(v.Requests)) {
				fmt.Fprintf(c.OutOrStdout(), "  %-12s %d\n", printable(result), v.Requests[result])
			}
			return nil
		})
	}
	c.AddCommand(purgeCommand())
	return c
}

func purgeCommand() *cobra.Command {
	var output outputFormat
	var all bool
	c := &cobra.Command{
		Use:   "purge",
		Short: "Remove responses from the cache, on all peers and sites",
		Long: `Removes the responses that meet all conditions. Those of shared_paths belong to
every host, and to no tenant. A prefix is what clients ask for, so at an own host
it lacks the path of the target.`,
		Example: `  jetway cache purge --tenant acme
  jetway cache purge --host shop.example.com --prefix /static/
  jetway cache purge --all`,
	}
	cl := clientFlags(c)
	outputFlag(c, &output)
	conditions := map[string]*string{
		"tenant": c.Flags().String("tenant", "", "only those of the tenant with this `name`"),
		"host":   c.Flags().String("host", "", "only those of this host `name`"),
		"prefix": c.Flags().String("prefix", "", "only those whose `path` begins like this"),
	}
	c.Flags().BoolVar(&all, "all", false, "all responses")
	q := url.Values{}
	c.Args = func(c *cobra.Command, args []string) error {
		for name, value := range conditions {
			if *value != "" {
				q.Set(name, *value)
			} else if c.Flags().Changed(name) { // a variable of a script can be empty
				return fmt.Errorf("--%s is empty", name)
			}
		}
		if len(args) > 0 || all == (len(q) > 0) {
			return errors.New("expected --tenant, --host or --prefix, or else --all")
		}
		return nil
	}
	c.RunE = func(c *cobra.Command, _ []string) error {
		if all {
			q.Set("all", "true")
		}
		var v order.PurgeResult
		return cl.callAndPrint(c, output, http.MethodPost, withQuery("/api/v1/cache/purge", q), &v, func() error {
			fmt.Fprintf(c.OutOrStdout(), "purged; this load balancer had %d such responses\n", v.Removed)
			return nil
		})
	}
	return c
}
